//! The list of boards: refusing, accepting, retiring, erasing and revoking.

use roundel_test_support::browser::Browser;
use roundel_test_support::wait::until;
use serde_json::json;

use super::{PAGE, as_owner, inspect, log_in};
use crate::client::{PASSWORD, shell};
use crate::file::{answer, press};
use crate::process::DEADLINE;
use crate::remote::OWNER_CODE;

/// Waits until the row of a board has this text.
#[track_caller]
fn wait_for_row(browser: &Browser, name: &str, text: &str) {
    let script = format!(
        "return [...document.querySelectorAll('#machines > li')]
            .find((it) => it.querySelector('h3').textContent === {name:?})?.innerText ?? ''"
    );
    until(text, DEADLINE * 3, || {
        let row = browser.run(&script).to_string();
        row.contains(text).then_some(()).ok_or(row)
    });
}

fn confirm_erasure(browser: &Browser, name: &str) {
    browser.wait_for_text("#form[open]", &format!("Erase {name} for good?"));
    browser.fill("#field-board", name);
    browser.click("#form-go");
}

#[test]
fn retired_board_is_erased_and_the_list_says_which_still_has_files() {
    as_owner(&["attic", "cellar", "shed"], |browser, _| {
        browser.go("boards");
        press(browser, "Retire shed");
        answer(browser, "still has your files", "#sure-go");
        browser.wait_for_text("#notice[open]", "It has left the ring");
        browser.click("#notice-close");
        wait_for_row(browser, "shed", "It still has your files");

        press(browser, "Retire cellar");
        answer(browser, "Retire and erase", "#sure-other");
        confirm_erasure(browser, "cellar");
        browser.wait_for_text("#notice[open]", "cellar is erased");
        browser.click("#notice-close");
        wait_for_row(browser, "cellar", "has reported that it is erased");
        wait_for_row(browser, "shed", "It still has your files");
        inspect(browser, "former");

        press(browser, "Erase shed");
        browser.wait_for_text("#notice[open] a", "Open the page of shed");
        let link = browser.run("return document.querySelector('#notice a').href");
        browser.open(link.as_str().unwrap());
        log_in(browser, PASSWORD);
        browser.go("overview");
        browser.wait_for_text("#banner", "This board has left its ring");
        let is_shown = "return document.getElementById('summary-facts').checkVisibility()";
        assert_eq!(browser.run(is_shown), false);
        browser.click("#account-password");
        for field in ["#door-password", "#door-new", "#door-again"] {
            browser.fill(field, PASSWORD);
        }
        browser.click("#door-go");
        browser.wait_for_text("#door-fault", "the password was not changed");
        browser.click("#door-cancel");
        browser.go("boards");
        press(browser, "Erase shed");
        let lists = "return machines.textContent + cards.textContent";
        assert!(!browser.run(lists).to_string().contains("attic"));
        confirm_erasure(browser, "shed");
        browser.wait_for_text("#notice[open]", "Show the progress");
        browser.open(&format!("{PAGE}?enter#/boards"));
        wait_for_row(browser, "attic", "this board");
        // A browser has one cookie for all ports of a host.
        if browser.text("#reader-act") != "Account" {
            log_in(browser, PASSWORD);
        }
        wait_for_row(browser, "shed", "has reported that it is erased");
    });
}

#[test]
fn refused_board_is_accepted_and_a_dead_board_leads_to_it() {
    as_owner(&["attic"], |browser, boards| {
        boards.with(|ring| ring.add_with_owner_code("lan0", "cellar", OWNER_CODE));
        browser.go("boards");
        press(browser, "Refuse cellar");
        answer(browser, "you can accept it under Boards", "#sure-go");
        wait_for_row(browser, "cellar", "refused");
        assert!(!browser.text("#strip").contains("asks to join"));
        press(browser, "Accept cellar");
        answer(browser, "same rights", "#sure-go");
        wait_for_row(browser, "cellar", "online");

        browser.go("overview");
        boards.with(|ring| ring.board(0).kill());
        browser.wait_for_text("#banner button", "Open cellar");
        // The code of this view has not been loaded.
        browser.go("files");
        browser.wait_for_text("#unloaded", "does not answer");
        browser.go("overview");
        browser.click("#banner button");
        browser.wait_for_text("footer", "on cellar");
    });
}

#[test]
fn erasure_of_a_new_board_at_its_address_does_not_clear_a_removed_one() {
    as_owner(&["attic", "cellar"], |browser, boards| {
        browser.go("boards");
        boards.with(|ring| ring.board(1).kill());
        press(browser, "Remove cellar");
        answer(browser, "powered off", "#sure-go");
        wait_for_row(browser, "cellar", "may still have your files");
        boards.with(|ring| ring.board(1).start());
        press(browser, "Refuse cellar");
        answer(browser, "not admitted", "#sure-go");
        wait_for_row(browser, "cellar", "refused");
        wait_for_row(browser, "cellar", "It was in your ring");
        until("it may be erased", DEADLINE, || {
            let erasure = boards.with(|ring| ring.board(1).call("get_erasure", json!({})));
            let plan = erasure.map_err(|it| it.to_string())?["plan"].take();
            let is_possible = plan["refusal"].is_null() && plan["discards"] == true;
            is_possible.then_some(()).ok_or(plan.to_string())
        });

        boards.with(|ring| ring.board(1).replace("shed"));
        press(browser, "Accept shed");
        answer(browser, "same rights", "#sure-go");
        press(browser, "Erase shed");
        confirm_erasure(browser, "shed");
        browser.wait_for_text("#notice[open]", "shed is erased");
        browser.click("#notice-close");
        wait_for_row(browser, "shed", "has reported that it is erased");
        wait_for_row(browser, "cellar", "may still have your files");
    });
}

#[test]
fn copy_of_an_erased_card_counts_as_not_erased() {
    as_owner(&["attic", "cellar"], |browser, boards| {
        browser.go("boards");
        let card = boards.with(|ring| ring.board(1).data_dir());
        boards.with(|ring| ring.board(1).kill());
        assert!(shell(&format!("cp -a {card:?} {card:?}.copy")).0);
        boards.with(|ring| ring.board(1).start());
        boards.with(|ring| ring.settle(2));
        press(browser, "Erase cellar");
        confirm_erasure(browser, "cellar");
        browser.wait_for_text("#notice[open]", "cellar is erased");
        browser.click("#notice-close");
        boards.with(|ring| ring.board(1).kill());
        assert!(shell(&format!("rm -r {card:?} && mv {card:?}.copy {card:?}")).0);
        boards.with(|ring| ring.board(1).start());
        wait_for_row(browser, "cellar", "online");
        boards.with(|ring| ring.settle(2));
        press(browser, "Retire cellar");
        answer(browser, "still has your files", "#sure-go");
        wait_for_row(browser, "cellar", "It still has your files");
    });
}

#[test]
fn advice_fits_a_stolen_board() {
    as_owner(&["attic", "cellar", "shed"], |browser, boards| {
        browser.go("boards");
        boards.with(|ring| (1..3).for_each(|at| ring.board(at).kill()));
        wait_for_row(browser, "cellar", "offline");
        wait_for_row(browser, "shed", "offline");
        press(browser, "Lost or stolen shed");
        browser.wait_for_text("#sure[open]", "Switch on cellar first");
        inspect(browser, "revoke");
        browser.click("#sure-cancel");
        boards.with(|ring| ring.board(1).start());
        wait_for_row(browser, "cellar", "online");
        press(browser, "Lost or stolen shed");
        browser.wait_for_text("#sure[open]", "Revoke shed?");
        assert!(!browser.text("#sure").contains("Switch on"));
        browser.click("#sure-go");
        browser.wait_for_text("#notice[open]", "shed is revoked");
        browser.click("#notice-close");
        wait_for_row(browser, "shed", "It cannot join again");
        browser.go("overview");
        let problem = "shed was revoked, so two copies are left of three\nAdd a new board.";
        browser.wait_for_text("#banner", problem);
    });
}
