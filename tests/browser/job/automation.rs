//! Writing, running and removing a script.

use roundel_test_support::browser::ENTER;
use serde_json::json;

use super::{as_owner, inspect, reload};
use crate::access::call;
use crate::file::{answer, press};

#[test]
fn script_is_run_and_neither_a_draft_nor_another_change_is_lost() {
    as_owner(&["attic"], |browser, _| {
        let set = |code| call(browser, "set_method", json!(["dim", code]));
        set("function dim() {}");
        browser.go("automations");
        press(browser, "Edit dim");
        let draft = "function dim(it) {\nring.put('lamp', it.to)\nprint('dimmed')\nreturn 7 }";
        browser.fill("#script-code", draft);
        assert_eq!(browser.text("#script-lines"), "1\n2\n3\n4");
        reload(browser);
        browser.wait_for_text("#script-editor[open]", "This is your draft");
        browser.fill("#script-params", r#"{"to": 1}"#);
        browser.click("#script-try");
        browser.wait_for_text("#script-result", "Dry run: nothing was written");
        inspect(browser, "script");

        set("function dim() { return 'theirs' }");
        browser.click("#script-save");
        browser.wait_for_text("#script-editor-fault", "changed elsewhere");
        browser.wait_for_text("#script-result", "theirs");
        assert_eq!(call(browser, "dim", json!({})), "theirs");
        browser.click("#script-save");
        browser.wait_for_text("#script-done", "dim is saved");
        browser.run(r#"document.querySelector("[aria-label='Run dim']").focus()"#);
        call(
            browser,
            "set_method",
            json!(["other", "function other() {}"]),
        );
        browser.wait_for_text("#script-rows", "other");
        browser.press(&[ENTER]);
        browser.fill("#field-params", r#"{"to": 3}"#);
        browser.save_form();
        browser.wait_for_text("#notice[open]", "Returns 7\nprints dimmed");
        assert_eq!(call(browser, "get", json!(["lamp"]))["value"], 3);
        browser.click("#notice-close");
        let is_back = "document.activeElement.ariaLabel === 'Run dim'";
        browser.wait("the focus is back on Run", is_back);

        let once = json!({"name": "once", "duration": 1_000, "method": "dim"});
        call(browser, "set_timer", once);
        browser.wait_for_text("#script-rows", "not again");
        browser.wait_for_text("[data-runs=once] .failure", "failed on attic: line 2");
        inspect(browser, "failed-run");
        press(browser, "Dismiss once");
        browser.wait("no row", "!document.querySelector('[data-runs=once]')");

        let trigger = json!({"name": "door", "prefix": "door/", "method": "dim"});
        call(browser, "set_trigger", trigger);
        let hook = json!({"name": "bell", "method": "dim"});
        call(browser, "create_hook", hook);
        press(browser, "Edit dim");
        browser.click("#script-remove");
        answer(browser, "the trigger door, the webhook bell", "#sure-go");
        browser.wait_for_text("#script-done", "dim is removed");
    });
}
