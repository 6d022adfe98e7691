//! Four rings in a circle agree, while one runs twice from a copied card and the board that runs
//! the council in another is killed.
//!
//! ```text
//! ann (three boards) ── bob ── cem
//!  │                            │
//! dan                    dan's copied card
//! ```

use std::process::Command;
use std::sync::mpsc;

use roundel_test_support::client::Client;
use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::ring::UNAVAILABLE;
use roundel_test_support::lab::router::Internet;
use roundel_test_support::wait;
use serde_json::{Value, json};

use super::member::{self, elements, put, run, run_with_code, submit};
use super::member::{wait_for_council, wait_for_equal_state};
use super::proof;
use crate::ROUNDEL;
use crate::site::home::{Home, TIMEOUT};

/// The position of `dan` in the charter.
const LIAR_SEAT: u64 = 3;
/// The puts of each of two sites while a board is killed.
const PUTS: usize = 8;

#[test]
fn four_rings_agree_while_one_runs_twice_and_a_driving_board_is_killed() {
    let internet = Internet::new(ROUNDEL, "council-four");
    let labs = member::labs("council-four", [3, 1, 1, 1]);
    let twin_lab = Home::lab("council-four-twin", 1);
    let homes = member::start(&internet, &labs);
    homes[0].pair(&homes[3]);
    let id = member::form(&homes);
    let [mut ann, bob, cem, mut dan] = homes;
    check_ownership(&ann, &bob);
    check_every_board(&ann, &id);
    put(&dan, "tools/drill", "dan");

    // The twins can contradict each other only at a height at which their site proposes.
    assert!((0..4).any(|_| (put(&bob, "filler", "bob") + 1) % 4 == LIAR_SEAT));
    wait_for_equal_state(&[&ann, &bob, &cem, &dan]);
    let mut twin = Home::start(&internet, &twin_lab, "dan", 5);
    copy_card((&mut dan, &labs[3]), (&mut twin, &twin_lab), [&ann, &cem]);
    put_at_both_twins([&dan, &twin], [&ann, &cem], &bob);
    for honest in [&ann, &bob, &cem] {
        check_liar_is_named(honest);
    }

    let acknowledged = kill_driving_board_during_puts(&mut ann, &bob);
    let state = wait_for_equal_state(&[&ann, &bob, &cem]);
    let has = |key: &str| elements(&state["items"]).iter().any(|it| it["key"] == key);
    assert!(acknowledged.iter().all(|key| has(key)), "{state}");

    run_with_code(&cem, "council put tools/drill cem", 6);
    member::pass_motion(&[&bob, &cem, &ann], "dismiss", "dan");
    member::wait_for_members(&[&ann, &bob, &cem]);
    // The last block has amended the charter.
    proof::assert_valid(&run(&bob, "council prove filler"), &id);
    run_with_code(&cem, "council get tools/drill", 3);
    run(&cem, "council put tools/drill cem");
    proof::assert_valid(&run(&cem, "council prove tools/drill"), &id);
    wait_for_equal_state(&[&ann, &bob, &cem]);
}

/// Runs the manual's example: a key belongs to the site that created it, until that removes it.
fn check_ownership(ann: &Home, bob: &Home) {
    run(ann, "council put charger/friday-18 ann");
    let refused = run_with_code(bob, "council put charger/friday-18 bob", 6);
    assert!(refused.log().contains("ann"), "{}", refused.log());
    run_with_code(bob, "council remove charger/friday-18", 6);
    assert!(run(bob, "council get charger/friday-18").contains("ann"));
    assert!(run(bob, "council list charger/").contains("charger/friday-18"));
    run(ann, "council remove charger/friday-18");
    run(bob, "council put charger/friday-18 bob");
    let latest = json!({"key": "charger/friday-18", "consistency": "all"});
    let entry = ann.call("get_entry", latest);
    assert!(entry["by"] == "bob" && entry["value"] == "bob", "{entry}");
}

/// Returns the position of the board that runs the council.
fn driving_board(home: &Home) -> usize {
    let council = home.call("get_council", json!({}));
    let mut names = home.nodes.iter().map(|node| &node.name);
    let position = names.position(|name| council["board"] == *name);
    position.unwrap_or_else(|| panic!("{council}"))
}

/// Puts and proves a key at each board, and watches it at the next one.
fn check_every_board(home: &Home, id: &str) {
    assert_ne!(driving_board(home), 0, "another board holds the links");
    for (index, node) in home.nodes.iter().enumerate() {
        let (watcher, key) = (&home.nodes[(index + 1) % 3], format!("board/{index}"));
        let before = watcher.call("watch_entries", json!({"prefix": key}));
        let params = json!({"prefix": key, "since": before.unwrap()["since"]});
        let watch = submit(watcher, "watch_entries", params);
        let stored = node.call("put_entry", json!({"key": key, "value": index}));
        let version = &stored.unwrap()["version"];
        let expected = json!([{"key": key, "value": index, "by": home.name, "version": version}]);
        assert_eq!(watch.recv().unwrap().unwrap()["items"], expected);
        let proof = node.call("get_proof", json!({"key": key})).unwrap();
        proof::assert_valid(&proof.to_string(), id);
    }
}

/// Runs a copy of a ring's only card in a second home. Each twin reaches one of the neighbours.
fn copy_card<'a>(
    original: (&mut Home<'a>, &'a Lab),
    copy: (&mut Home<'a>, &'a Lab),
    neighbours: [&Home; 2],
) {
    assert!(original.0.nodes[0].terminate().success());
    copy.0.nodes.clear();
    let [from, to] = [original.1, copy.1].map(|lab| lab.directory().join("data1"));
    std::fs::remove_dir_all(&to).unwrap();
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.unwrap().success());
    for (index, (twin, lab)) in [original, copy].into_iter().enumerate() {
        let other = neighbours[1 - index].router.address();
        lab.board(0).ip(&format!("route add unreachable {other}\n"));
        twin.nodes = vec![Node::start(lab, 0)];
        wait_for_council(twin, "the link to the neighbour", |council| {
            let mut sites = elements(&council["sites"]).iter();
            sites.any(|it| it["name"] == neighbours[index].name && it["linked"] == true)
        });
    }
}

/// Has each twin propose its own value. The site between their neighbours is paused meanwhile, or
/// the faster twin's block would be decided before the other twin has signed anything.
fn put_at_both_twins(twins: [&Home; 2], neighbours: [&Home; 2], between: &Home) {
    between.nodes[0].set_paused(true);
    let mut puts = Vec::new();
    for (index, (twin, neighbour)) in twins.into_iter().zip(neighbours).enumerate() {
        let written = || neighbour.nodes[0].usage().write_bytes;
        let before = written();
        let line = format!("council put debt twin-{index}");
        puts.push(member::spawn(&twin.nodes[0], &line));
        wait::until_true("the neighbour stores its prevote", TIMEOUT, || {
            written() > before
        });
    }
    between.nodes[0].set_paused(false);
    wait::until_true("a twin's value is decided", TIMEOUT, || {
        let entry = between.try_call("get_entry", json!({"key": "debt"}));
        entry.is_ok_and(|entry| entry["by"] == "dan")
    });
}

fn check_liar_is_named(honest: &Home) {
    let has_lied = |site: &&Value| site["lied"].is_object();
    let council = wait_for_council(honest, "the evidence", |council| {
        elements(&council["sites"]).iter().any(|it| has_lied(&it))
    });
    let liars: Vec<_> = elements(&council["sites"])
        .iter()
        .filter(has_lied)
        .collect();
    assert!(liars.len() == 1 && liars[0]["name"] == "dan", "{council}");
    let signed = &liars[0]["lied"]["signed"];
    assert_ne!(signed[0][0], signed[1][0]);
    honest.wait_for_problem(&["dan", "dismiss"]);
    let mut status = member::spawn(&honest.nodes[0], "status");
    status.wait_exit(TIMEOUT);
    assert!(status.stdout().contains("dismiss"), "{}", status.stdout());
}

/// Kills the board that runs the council at `home`, while both sites put keys. Returns the keys
/// that were acknowledged.
fn kill_driving_board_during_puts(home: &mut Home, other: &Home) -> Vec<String> {
    let driver = driving_board(home);
    let (sender, outcomes) = mpsc::channel();
    for site in [&*home, other] {
        let (client, name) = (Client::new(site.nodes[0].endpoint(), TIMEOUT), site.name);
        let sender = sender.clone();
        site.nodes[0].board().agent().submit(move || {
            for number in 0..PUTS {
                let params = json!({"key": format!("{name}/{number}"), "value": number});
                sender.send(client.call("put_entry", params)).unwrap();
            }
        });
    }
    drop(sender);
    let mut all: Vec<_> = outcomes.iter().take(3).collect();
    home.nodes.remove(driver).kill();
    all.extend(outcomes);
    assert_eq!(all.len(), 2 * PUTS);
    // Only the put that the killed board was handling may fail.
    let errors: Vec<_> = all.iter().filter_map(|it| it.as_ref().err()).collect();
    let is_unavailable = errors.iter().all(|error| error["code"] == UNAVAILABLE);
    assert!(errors.len() <= 1 && is_unavailable, "{errors:?}");
    assert_eq!(driving_board(home), 1);
    let key = |result: Value| result["key"].as_str().unwrap().to_owned();
    all.into_iter().flatten().map(key).collect()
}
