//! Layout and accessibility of the page: screen sizes, colour schemes, keyboard use and disabled
//! scripts.

use std::fs;
use std::path::Path;

use roundel_test_support::inbox::Inbox;
use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::process::{DEADLINE, Ring};
use roundel_test_support::browser::{Browser, ENTER, TAB};

fn ring_with_items() -> Ring {
    let mut ring = Ring::of(&["calm-heron", "brave-otter", "attic"]);
    for number in 0..30 {
        let value = json!({"t": 20.5 + f64::from(number), "ok": true});
        let item = json!({"key": format!("attic/{number:02}"), "value": value});
        ring.board(0).call("put", item).unwrap();
    }
    ring.board(0)
        .call("put", json!({"key": "lamp", "value": "on"}))
        .unwrap();
    let program = json!({
        "methods": [{"name": "report", "code": "function report() {}"}],
        "timers": [{"name": "nightly", "at": "03:00", "loop": true, "method": "report"}],
        "triggers": [{"name": "door", "prefix": "door/", "method": "report"}],
        "zone": "Europe/Berlin",
    });
    let board = &ring.boards()[0];
    let code = board
        .client()
        .send_json("POST", "/presentation/owner-code", b"{}");
    let claim = json!({"code": code.unwrap().json()["code"], "password": "correct horse"});
    let claim = claim.to_string();
    let claimed = board
        .client()
        .send_json("POST", "/presentation/claim", claim.as_bytes());
    assert_eq!(claimed.unwrap().status, 200);
    for (method, params) in [
        ("confirm_cluster", json!({})),
        ("set_program", program),
        (
            "add_notification",
            json!(["http://127.0.0.1:9/topic", "phone", "ntfy"]),
        ),
        ("set_label", json!({"label": "Küche"})),
        ("create_token", json!({"name": "laptop", "scope": "write"})),
        (
            "create_hook",
            json!({"name": "thermometer", "prefix": "attic/"}),
        ),
    ] {
        until(method, DEADLINE, || {
            let result = board.call(method, params.clone());
            result.map_err(|error| error.to_string())
        });
    }
    ring
}

/// Each view, with a selector that matches once it has its data.
const VIEWS: [(&str, &str); 8] = [
    ("overview", "#verdict[data-tone=good]"),
    ("data", "#items tr"),
    ("automations", "#script-rows tr"),
    ("backups", "#computer-empty"),
    ("boards", "#machines progress"),
    ("sites", ".site li b"),
    ("access", "#hook-rows li"),
    ("settings", "#zone-actions button"),
];

/// Returns the ring of [`ring_with_items`], with files, an S3 key and an invited site.
fn ring_with_files() -> Ring {
    let ring = ring_with_items();
    let board = &ring.boards()[0];
    let key = json!({"name": "restic", "scope": "write", "bucket": "backup"});
    until("the ring is raised", DEADLINE, || {
        let made = board.call("make_s3_key", key.clone());
        made.map_err(|error| error.to_string())
    });
    let long = format!("2026/{}.jpg", "panorama".repeat(20));
    for key in ["2026/beach.jpg", "2026/Ünï/a+b (1).txt", &long] {
        let file = json!({"bucket": "photos", "key": key, "text": "picture"});
        board.call("put_object", file).unwrap();
    }
    let public = json!({"bucket": "photos", "public": true});
    board.call("set_bucket", public).unwrap();
    let site = json!({"name": "aunt", "reach": "127.0.0.1"});
    board.call("invite_site", site).unwrap();
    let share = json!({"name": "aunt", "share": "photos"});
    board.call("set_site", share).unwrap();
    ring
}

/// Calls `check` for each view and for the Files tab, in both colour schemes, with a name for that
/// combination.
fn in_each_view(browser: &Browser, mut check: impl FnMut(&str)) {
    for (view, ready) in VIEWS.into_iter().chain([("files", "#file-rows .file")]) {
        if view == "files" {
            browser.run("location.hash = '#/data/files/photos/2026/'");
        } else {
            browser.go(view);
        }
        let is_ready = format!("document.querySelector({ready:?})?.checkVisibility()");
        browser.wait(view, &is_ready);
        for scheme in ["light", "dark"] {
            browser.emulate_media("prefers-color-scheme", scheme);
            let query = format!("matchMedia('(prefers-color-scheme: {scheme})').matches");
            browser.wait("the colours", &query);
            check(&format!("{view}-{scheme}"));
        }
    }
}

/// Returns the controls that extend beyond the screen's width or are too small to tap.
pub const OUT_OF_REACH: &str = "
    const controls = [...document.querySelectorAll('button, input, textarea, a, select')];
    return controls.filter((it) => it.checkVisibility() && !it.closest('dialog:not([open])')
        && !it.matches('.skip')).filter((it) => {
      const box = it.getBoundingClientRect();
      const inline = it.matches('td a');
      return box.left < 0 || box.right > innerWidth + 0.5 || box.width < 16
        || (!inline && !it.matches('[type=radio], [type=checkbox]') && box.height < 24);
    }).map((it) => `${it.tagName} ${it.id} ${it.innerText}`)";

/// Returns the texts with too little contrast to their background (WCAG 2.2 §1.4.3, AA).
pub const LOW_CONTRAST: &str = "
    const parse = (color) => (color.match(/[\\d.]+/g) ?? []).map(Number);
    const light = ([r, g, b]) => [r, g, b].map((c) => (c /= 255) <= 0.03928 ? c / 12.92
      : ((c + 0.055) / 1.055) ** 2.4)
      .reduce((sum, c, at) => sum + c * [0.2126, 0.7152, 0.0722][at], 0);
    const ground = (it) => {
      for (; it; it = it.parentElement) {
        const color = parse(getComputedStyle(it).backgroundColor);
        if (color.length === 3 || color[3] > 0) return color;
      }
      return [255, 255, 255];
    };
    const texts = [...document.querySelectorAll('body *')].filter((it) => it.checkVisibility()
      && [...it.childNodes].some((node) => node.nodeType === 3 && node.data.trim())
      && !it.matches(':disabled, .unseen, .skip, title'));
    return texts.filter((it) => {
      const style = getComputedStyle(it);
      const color = parse(it instanceof SVGElement ? style.fill : style.color);
      const [a, b] = [light(color), light(ground(it))].sort((x, y) => y - x);
      return (a + 0.05) / (b + 0.05) < 4.5;
    }).map((it) => `${it.tagName} ${it.textContent.slice(0, 30)}`)";

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn page_fits_all_screen_sizes_in_light_and_dark() {
    exclusive(|| {
        let mut ring = ring_with_files();
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        browser.resize(1_440, 900);
        let is_cut = "const name = document.getElementById('cluster');
            name.textContent = 'adventurous-woodpecker';
            return name.scrollWidth > name.clientWidth";
        assert_eq!(browser.run(is_cut), false);
        for (width, height) in [(1_440, 900), (768, 1_024), (390, 844), (360, 740)] {
            browser.resize(width, height);
            in_each_view(&browser, |name| {
                if matches!(width, 1_440 | 390) {
                    browser.capture_page(&format!("{width}-{name}"), None);
                }
                assert_eq!(browser.run(LOW_CONTRAST), json!([]), "{width} {name}");
                let scroll_width = browser.run("return document.documentElement.scrollWidth");
                assert_eq!(scroll_width, width, "{name} needs no scrolling sideways");
                assert_eq!(browser.run(OUT_OF_REACH), json!([]), "{width} {name}");
            });
        }
        browser.go("data");
        browser.run("document.documentElement.style.setProperty('--quiet', '#555')");
        assert_ne!(
            browser.run(LOW_CONTRAST),
            json!([]),
            "what is faint is found"
        );
        browser.run("document.documentElement.style.removeProperty('--quiet')");
        browser.click("#browse-new");
        assert_eq!(
            browser.run(OUT_OF_REACH),
            json!([]),
            "the editor on a phone"
        );
        browser.capture_viewport("phone-editor");
        browser.assert_console_clean();
    });
}

/// Runs axe-core and returns the serious and critical violations, each with rule, impact and
/// elements.
pub const AXE_VIOLATIONS: &str = "const done = arguments[0];
    axe.run(document, {resultTypes: ['violations']}).then(({violations}) => done(violations
      .filter((it) => ['serious', 'critical'].includes(it.impact))
      .map((it) => `${it.id} (${it.impact}): ${it.nodes.map((node) => node.target).join('; ')}`)),
      (error) => done(String(error)))";

/// Returns the script that [`AXE_VIOLATIONS`] needs in the page.
pub fn axe_source() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/library/node_modules/axe-core");
    let axe = fs::read_to_string(path.join("axe.min.js"));
    axe.expect("axe-core is installed; tests/install.sh does that")
}

#[test]
fn axe_finds_no_serious_violations_in_light_and_dark() {
    let axe = axe_source();
    exclusive(|| {
        let mut ring = ring_with_files();
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        browser.run(&axe);
        // A wide screen, and a laptop at 200 % zoom.
        for (width, height) in [(1_280, 800), (640, 400)] {
            browser.resize(width, height);
            in_each_view(&browser, |name| {
                assert_eq!(
                    browser.run_async(AXE_VIOLATIONS),
                    json!([]),
                    "{width} {name}"
                );
            });
        }
        browser.go("automations");
        browser.click("#timer-new");
        for scheme in ["light", "dark"] {
            browser.emulate_media("prefers-color-scheme", scheme);
            for dialog in [
                "form",
                "editor",
                "script-editor",
                "door",
                "sure",
                "confirm",
                "notice",
            ] {
                let dialog = format!("document.getElementById({dialog:?})");
                browser.run(&format!("{dialog}.showModal()"));
                assert_eq!(
                    browser.run_async(AXE_VIOLATIONS),
                    json!([]),
                    "{scheme} {dialog}"
                );
                browser.run(&format!("{dialog}.close()"));
            }
        }
        // An offline board colours the verdict, its card and the strip on the other views.
        ring.board(2).kill();
        browser.wait_for_text("#strip", "Degraded: attic is offline");
        for (view, scheme) in [
            ("data", "light"),
            ("overview", "light"),
            ("overview", "dark"),
        ] {
            browser.go(view);
            browser.emulate_media("prefers-color-scheme", scheme);
            assert_eq!(
                browser.run_async(AXE_VIOLATIONS),
                json!([]),
                "{view} {scheme}"
            );
        }
        browser.run("document.documentElement.removeAttribute('lang')");
        assert_ne!(
            browser.run_async(AXE_VIOLATIONS),
            json!([]),
            "what is wrong is found"
        );
    });
}

/// The screenshot `readme` is copied to page.png for the README, and that file must stay small.
#[test]
fn readme_screenshot_is_generated_and_committed_one_is_small() {
    const BYTES_MAX: u64 = 200 * 1_000;
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/browser/page.png");
    let bytes = fs::metadata(path).expect("the picture is kept").len();
    assert!((10_000..=BYTES_MAX).contains(&bytes), "{bytes} bytes");
    exclusive(|| {
        let mut ring = ring_with_items();
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        browser.wait_for_text("#verdict", "Healthy");
        for (bucket, files) in [("laptop", 24), ("photos", 60)] {
            for key in 0..files {
                let file =
                    json!({"bucket": bucket, "key": format!("{key}"), "text": "x".repeat(500_000)});
                ring.board(0).call("put_object", file).unwrap();
            }
        }
        ring.board(0)
            .call("expect_writes", json!(["laptop", 3 * 86_400]))
            .unwrap();
        ring.board(0).call("check_data", json!(["scrub"])).unwrap();
        until("the scrub", DEADLINE, || {
            let state = ring.board(0).call("get_data_state", json!({})).unwrap();
            state["verified_ms"].as_u64().ok_or(state.to_string())
        });
        let inbox = Inbox::serve(std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        ring.board(0)
            .call("add_notification", json!([inbox.url, "phone"]))
            .unwrap();
        ring.board(0)
            .call("test_notification", json!(["phone"]))
            .unwrap();
        browser.command("POST", "/refresh", &json!({}));
        browser.wait(
            "the cards",
            "document.getElementById('cards').innerText.split('MB used').length === 4",
        );
        for text in [
            "Healthy",
            "60 files",
            "was checked",
            "42 MB stored",
            "go to phone",
        ] {
            browser.wait_for_text("#view-overview", text);
        }
        browser.wait_for_text("#setup button.strong", "Back up this computer");
        browser.click("#setup button.plain");
        let is_set_up = "!document.querySelector('main').innerText.includes('Set up your ring')";
        browser.wait("the end of the set-up", is_set_up);
        browser.capture_page("readme", Some(584));
    });
}

#[test]
fn controls_are_keyboard_accessible_and_labelled() {
    exclusive(|| {
        let mut ring = ring_with_items();
        let browser = Browser::start();
        browser.open(&ring.board(0).view("data"));
        browser.wait(
            "items",
            "document.querySelectorAll('#items tr').length === 20",
        );
        let mut reached = Vec::new();
        let focus = "const it = document.activeElement; \
            return [it.id || it.hash || it.tagName, \
            getComputedStyle(it).outlineStyle]";
        // Each item has four tab stops.
        for _ in 0..24 + 4 * 20 {
            browser.press(&[TAB]);
            let now = browser.run(focus);
            if now[0] == "BODY" {
                break;
            }
            assert_ne!(now[1], "none", "the focus is seen on {}", now[0]);
            reached.push(now[0].as_str().unwrap_or_default().to_owned());
        }
        for id in [
            "#content",
            "#/automations",
            "browse-text",
            "browse-get",
            "browse-new",
        ] {
            assert!(reached.iter().any(|it| it == id), "{id}: {reached:?}");
        }
        for (view, _) in VIEWS.iter().chain(&VIEWS[1..2]) {
            let tab = format!("nav [href$={view}]");
            browser.run(&format!("document.querySelector('{tab}').focus()"));
            browser.press(&[ENTER]);
            browser.wait(view, &format!("document.body.dataset.view === {view:?}"));
        }
        browser.run("document.getElementById('browse-new').focus()");
        browser.press(&[ENTER]);
        browser.wait("the editor", "document.getElementById('editor').open");
        for _ in 0..12 {
            browser.press(&[TAB]);
            let inside = browser.run(
                "return document.activeElement === document.body \
                || document.getElementById('editor').contains(document.activeElement)",
            );
            assert_eq!(inside, true, "the focus stays in the dialog");
        }

        let nodes = browser.devtools("Accessibility.getFullAXTree", json!({}));
        let nodes = nodes["nodes"].as_array().expect("a tree").clone();
        let nameless: Vec<&Value> = nodes
            .iter()
            .filter(|node| node["ignored"] == false)
            .filter(|node| {
                let role = node["role"]["value"].as_str().unwrap_or_default();
                matches!(
                    role,
                    "button" | "textbox" | "link" | "radio" | "table" | "img" | "log"
                ) && node["name"]["value"]
                    .as_str()
                    .unwrap_or_default()
                    .is_empty()
            })
            .collect();
        assert!(nameless.is_empty(), "{nameless:#?}");
        browser.assert_console_clean();
    });
}

#[test]
fn page_without_scripts_shows_status_table() {
    exclusive(|| {
        let mut ring = ring_with_items();
        let browser = Browser::start();
        browser.devtools(
            "Emulation.setScriptExecutionDisabled",
            json!({"value": true}),
        );
        browser.open(&ring.board(0).page());
        let text = browser.text("body");
        for words in [
            "calm-heron",
            concat!("roundel ", env!("CARGO_PKG_VERSION")),
            "brave-otter",
            "attic",
            "127.0.0.1:38401",
            "active",
            "3 boards, all present",
            "load it again",
        ] {
            assert!(text.contains(words), "{words}: {text}");
        }
        for words in [
            "Which boards store a key",
            "New item",
            "connecting",
            "Memory",
        ] {
            assert!(!text.contains(words), "{words}: {text}");
        }
        browser.capture_page("no-script", None);
        browser.assert_console_clean();
    });
}
