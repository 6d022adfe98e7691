//! A sensor's readings: the live list, expiry, and a history from its start to its purge.

use roundel_test_support::browser::Browser;
use serde_json::{Value, json};

use super::{as_owner, inspect};
use crate::access::call;
use crate::file::{answer, press};

const ARROW_LEFT: &str = "\u{e012}";
const MARKUP: &str = "<img src=x>";

/// Records the page's calls in `calls`, and the follows that are running in `follows`. While
/// `isRefused` is set, a follow gets an error.
const RECORD_CALLS: &str = "const send = fetch;
    Object.assign(window, {calls: [], follows: 0, isRefused: false});
    window.fetch = (path, options) => {
      const {method} = JSON.parse(options?.body ?? '{}');
      calls.push(method);
      if (method !== 'watch_items') return send(path, options);
      if (isRefused) return Promise.resolve(Response.json({error: {code: -32602}}));
      follows += 1;
      return send(path, options).finally(() => { follows -= 1; });
    }";

fn put(browser: &Browser, key: &str, value: Value) {
    call(browser, "put", json!({"key": key, "value": value}));
}

/// Waits until one follow runs, and the page has listed no keys for two seconds.
fn wait_until_quiet(browser: &Browser) {
    browser.run("window.quietSince = performance.now()");
    let is_quiet = "(calls.splice(0).includes('scan_items') && (quietSince = performance.now()),
        follows === 1 && performance.now() - quietSince > 2000)";
    browser.wait("one follow and no polling", is_quiet);
}

fn wait_for_chart(browser: &Browser, text: &str) {
    let label = "document.querySelector('.chart:not([hidden]) svg')?.ariaLabel";
    browser.wait(text, &format!("{label}?.includes({text:?})"));
}

#[test]
fn list_follows_keys_while_it_is_shown_and_polls_if_that_is_refused() {
    as_owner(&["attic", "cellar"], |browser, boards| {
        browser.run(RECORD_CALLS);
        browser.go("data");
        wait_until_quiet(browser);
        let brief = json!({"key": "motion", "value": "seen", "ttl_s": 5});
        call(browser, "put", brief);
        browser.wait_for_text("#items", "expires in");
        browser.wait_for_text("#items-empty", "Nothing is stored yet");

        browser.click("#browse-new");
        browser.fill("#editor-key", "public/door");
        browser.fill("#editor-value", "open");
        browser.fill("#editor-ttl", "900");
        browser.click("#editor-save");
        browser.wait_for_text("#items", "expires in 14 min");
        browser.wait_for_text("#items", "by attic");

        browser.go("overview");
        browser.wait("no follow", "follows === 0");
        browser.run("isRefused = true");
        browser.go("data");
        for value in ["first", "second"] {
            put(browser, "lamp", json!(value));
            browser.wait_for_text("#items", value);
        }

        put(browser, "public/door", json!("shut"));
        browser.open("http://10.0.0.1:38400/presentation");
        browser.run(RECORD_CALLS);
        browser.go("data");
        browser.wait_for_text("#items", "shut");
        wait_until_quiet(browser);
        let shown = browser.text("#view-data");
        assert!(
            !shown.contains("lamp") && !shown.contains("History"),
            "{shown}"
        );

        let on_board = |method: &'static str, params: Value| {
            boards.with(move |ring| ring.board(1).call(method, params).unwrap())
        };
        on_board("set_published", json!(["lamp", true]));
        on_board("put", json!(["public/door", "ajar"]));
        browser.wait_for_text("#items", "second");
        on_board("set_published", json!(["lamp", false]));
        on_board("put", json!(["lamp", "third"]));
        let text = "document.querySelector('#items').innerText";
        browser.wait("no private key", &format!("!{text}.includes('lamp')"));
    });
}

#[test]
fn history_is_switched_on_charted_live_downloaded_and_purged() {
    as_owner(&["attic", "cellar"], |browser, _| {
        browser.go("data");
        browser.click("#histories-new");
        browser.fill("#field-prefix", "sensor/");
        browser.save_form();
        browser.wait_for_text("#histories-rows", "Kept for 30 d");
        put(browser, "sensor/door", json!(MARKUP));
        put(
            browser,
            "sensor/attic",
            json!({"t": 20, "wall": {"rh": 55}}),
        );
        press(browser, "History of sensor/door");
        browser.wait_for_text("#readings-values", MARKUP);
        assert!(
            !browser.text("#readings").contains("Hour"),
            "it has no chart"
        );
        browser.click("#readings-close");
        inspect(browser, "histories");

        press(browser, "History of sensor/attic");
        wait_for_chart(browser, "from 20 to 20");
        put(
            browser,
            "sensor/attic",
            json!({"t": 23, "wall": {"rh": 41}}),
        );
        wait_for_chart(browser, "from 20 to 23");
        browser.click("#readings-field [value='wall.rh']");
        for range in ["day", "month", "hour"] {
            browser.click(&format!("#readings [value={range}]"));
            wait_for_chart(browser, "from 41 to 55");
        }
        browser.run("document.querySelector('.chart input').focus()");
        browser.press(&[ARROW_LEFT]);
        let spoken = "document.activeElement.ariaValueText";
        browser.wait("the first step", &format!("{spoken}.endsWith(' 55')"));
        inspect(browser, "chart");

        browser.capture_downloads();
        browser.click("#readings-csv");
        browser.wait("the file", "window.saved !== undefined");
        let cells = "return saved.trim().split('\\n').map((it) => it.split(',')[1])";
        assert_eq!(browser.run(cells), json!(["value", "55", "41"]));

        browser.click("#readings-purge");
        let destroyed = "all past values of the key sensor/attic";
        answer(browser, destroyed, "#sure-go");
        browser.wait_for_text("#readings-note", "No values yet");
        browser.click("#readings-close");
        press(browser, "Change the history of sensor/");
        browser.click("#field-buffer_s [value='60']");
        browser.save_form();
        browser.wait_for_text("#histories-rows", "buffered for 1 min");
        press(browser, "Stop the history of sensor/");
        answer(browser, "no longer added", "#sure-go");
        browser.wait("no rule", "!document.querySelector('#histories-rows li')");
        let door = call(browser, "get_key_history", json!({"key": "sensor/door"}));
        assert_eq!(door["readings"][0]["value"], MARKUP);
    });
}
