//! Runs `roundel council` at a member site, and forms a council.

use std::sync::mpsc::Receiver;

use roundel_test_support::client::Client;
use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, binary};
use roundel_test_support::lab::router::Internet;
use roundel_test_support::process::{Process, bound_command};
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::site::home::{Home, TIMEOUT, until};

/// The names of the sites, in the order of their seats.
const NAMES: [&str; 4] = ["ann", "bob", "cem", "dan"];

/// Builds one LAN for each number of boards.
pub fn labs<const N: usize>(test: &str, boards: [usize; N]) -> [Lab; N] {
    std::array::from_fn(|site| Home::lab(&format!("{test}-{}", NAMES[site]), boards[site]))
}

/// Starts a ring in each LAN. Calls and links go to the board with the highest id, which is the
/// last one to run the council.
pub fn start<'a, const N: usize>(internet: &Internet, labs: &'a [Lab; N]) -> [Home<'a>; N] {
    std::array::from_fn(|site| {
        let mut home = Home::start(internet, &labs[site], NAMES[site], site as u8 + 1);
        home.nodes.sort_by(|one, other| other.id.cmp(&one.id));
        home.forward_site_port();
        home
    })
}

/// Starts `roundel` on a board's host, as a client of that board.
pub fn spawn(node: &Node, line: &str) -> Process {
    let mut command = bound_command(binary(ROUNDEL));
    command.args(line.split_whitespace());
    command.env("ROUNDEL_NODE", node.endpoint().to_string());
    let spawn = move || Process::spawn(&mut command);
    node.board().agent().run(spawn)
}

/// Runs `roundel` at a site, and asserts its exit code. Returns the ended process.
#[track_caller]
pub fn run_with_code(home: &Home, line: &str, code: i32) -> Process {
    let mut process = spawn(&home.nodes[0], line);
    let status = process.wait_exit(TIMEOUT);
    let (name, output, log) = (home.name, process.stdout(), process.log());
    assert_eq!(status.code(), Some(code), "{name}$ {line}\n{output}{log}");
    process
}

/// Runs a command that must succeed, and returns its standard output.
#[track_caller]
pub fn run(home: &Home, line: &str) -> String {
    run_with_code(home, line, 0).stdout()
}

/// Begins a call that may wait for a long time. The board's host makes no other call meanwhile.
pub fn submit(node: &Node, method: &'static str, params: Value) -> Receiver<Result<Value, Value>> {
    let client = Client::new(node.endpoint(), TIMEOUT);
    let call = move || client.call(method, params);
    node.board().agent().submit(call)
}

/// Puts a value, and returns its version.
#[track_caller]
pub fn put(home: &Home, key: &str, value: &str) -> u64 {
    let result = home.call("put_entry", json!({"key": key, "value": value}));
    result["version"].as_u64().unwrap()
}

/// Waits until `get_council` at a site satisfies `condition`, and returns the result.
pub fn wait_for_council(home: &Home, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
    until(&format!("{what} at {}", home.name), || {
        match home.try_call("get_council", json!({})) {
            Ok(council) if condition(&council) => Ok(council),
            Ok(other) | Err(other) => Err(other.to_string()),
        }
    })
}

/// Returns the objects in a list, or none if it is null.
pub fn elements(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Waits until the sites have the same entries at the same height. Returns that listing.
pub fn wait_for_equal_state(homes: &[&Home]) -> Value {
    until("the sites have one state", || {
        let list = |home: &&Home| home.try_call("list_entries", json!({"limit": 1_000}));
        let lists: Result<Vec<Value>, Value> = homes.iter().map(list).collect();
        let lists = lists.map_err(|error| error.to_string())?;
        if lists.iter().any(|it| it["height"] != lists[0]["height"]) {
            return Err(json!(lists).to_string());
        }
        assert!(lists.iter().all(|it| *it == lists[0]), "{lists:?}");
        Ok(lists[0].clone())
    })
}

/// Founds a council, and returns its id.
pub fn found(founder: &Home) -> String {
    let output = run(founder, &format!("council found --as {}", founder.name));
    let council = founder.call("get_council", json!({}));
    let id = council["id"].as_str().unwrap();
    assert!(output.contains(id), "{output}");
    id.to_owned()
}

/// Asks a paired member for admission, and waits until it has the request.
pub fn join(newcomer: &Home, sponsor: &Home, id: &str) {
    run(newcomer, &format!("council join {} {id}", sponsor.name));
    wait_for_council(sponsor, "the applicant", |council| {
        elements(&council["applicants"]).contains(&json!(newcomer.name))
    });
}

/// Has the first site open a motion with `verb`, and all others agree to it.
pub fn pass_motion(sites: &[&Home], verb: &str, name: &str) {
    run(sites[0], &format!("council {verb} {name}"));
    for site in &sites[1..] {
        let is_open = |council: &Value| council["motions"][0][verb] == name;
        let council = wait_for_council(site, "the motion", is_open);
        let number = &council["motions"][0]["number"];
        run(site, &format!("council agree {number}"));
    }
}

/// Waits until each of the sites lists exactly these members.
pub fn wait_for_members(members: &[&Home]) {
    for member in members {
        wait_for_council(member, "the members", |council| {
            let names = elements(&council["sites"]).iter().map(|it| &it["name"]);
            council["name"] == member.name && names.eq(members.iter().map(|it| &it.name))
        });
    }
}

/// Pairs the sites in a line, and makes them a council. Each site dials the one before it. Returns
/// the council's id.
pub fn form(homes: &[Home]) -> String {
    homes.windows(2).for_each(|pair| pair[0].pair(&pair[1]));
    let id = found(&homes[0]);
    for (count, newcomer) in homes.iter().enumerate().skip(1) {
        let members: Vec<&Home> = homes[..count].iter().rev().collect();
        join(newcomer, members[0], &id);
        pass_motion(&members, "admit", newcomer.name);
        wait_for_members(&homes[..=count].iter().collect::<Vec<_>>());
    }
    id
}
