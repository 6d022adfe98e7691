//! A laptop that logs in once, and then works with files and tokens without options.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use roundel_test_support::lab::node::{Node, leave_on_terminate};
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::{namespace, process};

use crate::ROUNDEL;
use crate::keys::give_key;

const EVERYDAY: &str = r#"
mkdir in; printf 12345 >in/a; printf 67 >'in/ä b'
roundel cp -r in ring:box/in
roundel mv ring:box/in ring:box/out | grep 'moved 2 files'
roundel mv ring:box/out/a ring:box/
roundel mv ring:box/a ring:box/ 2>&1 | grep 'onto itself'
roundel mv in ring:box/ 2>&1 | grep 'roundel cp'
test "$(roundel ls -s ring:box | cut -f2- | xargs)" = '5 a 2 out/'
test "$(roundel ls -s | cut -f2- | xargs)" = 'private 7 ring:box'
roundel get ring:box/a 2>&1 | grep 'roundel cp'
roundel remove ring:box/a 2>&1 | grep 'roundel rm'
roundel key token --name tv --scope read --bucket box
roundel key token --list | grep 'tv .* read .* box'
roundel key token --remove tv
roundel nodes --address nas.example.net 2>&1 | grep keepalived
roundel nodes --address none
roundel notify add ntfy.sh 2>&1 | grep 'must begin with'
"#;

/// Keeps what `grep` reads, so that a failure shows what the command has printed.
const GREP: &str = r#"grep() { tee /dev/stderr | command grep "$@"; }"#;

pub fn run_on_laptop(lab: &Lab, script: &str) {
    let mut shell = process::command("sh");
    shell.args([
        "-exc",
        &format!("roundel() {{ '{ROUNDEL}' \"$@\"; }}; {GREP}; {script}"),
    ]);
    shell
        .current_dir(lab.directory())
        .env("XDG_CONFIG_HOME", lab.directory());
    shell.env_remove("ROUNDEL_NODE");
    let output = lab.board(3).agent().run(move || shell.output().unwrap());
    assert!(output.status.success(), "{}", namespace::text(&output));
}

#[test]
fn login_outlasts_boards_that_leave_and_return_in_turn() {
    let lab = Lab::new(ROUNDEL, "login-restart", 4);
    (0..2).for_each(|board| leave_on_terminate(&lab, board));
    (0..2).for_each(|board| give_key(&lab, board, 1));
    let mut nodes = ring::form(&lab, 0..2);
    let login = format!(
        "roundel login --key data1/cluster.key --node {}",
        nodes[0].endpoint()
    );
    run_on_laptop(&lab, &login);
    for board in 0..2 {
        assert!(nodes[board].terminate().success());
        run_on_laptop(&lab, "roundel put lamp on");
        nodes[board] = Node::start(&lab, board);
        ring::wait_for_ring(&nodes, Duration::from_secs(60));
        ring::wait_until_settled(&nodes);
    }
}

#[test]
fn login_works_on_a_board_that_joins_later_but_not_on_another_ring() {
    let lab = Lab::new(ROUNDEL, "login-later", 4);
    (0..2).for_each(|board| give_key(&lab, board, 1));
    give_key(&lab, 2, 2);
    let mut nodes = ring::form(&lab, 0..1);
    let first = nodes[0].endpoint();
    run_on_laptop(
        &lab,
        &format!("roundel login --key data1/cluster.key --node {first}"),
    );
    nodes.push(Node::start(&lab, 1));
    ring::wait_for_ring(&nodes, Duration::from_secs(60));
    ring::wait_until_settled(&nodes);
    let strangers = ring::form(&lab, 2..3);
    let (later, stranger) = (nodes[1].endpoint(), strangers[0].endpoint());
    let script = format!(
        "roundel put lamp on --node {later}
         roundel put lamp on --node {stranger} 2>&1 | grep 'needs the owner'
         ! grep -F {stranger} roundel/login.json"
    );
    run_on_laptop(&lab, &script);
}

#[test]
fn login_outlasts_its_board_and_new_addresses_and_ends_with_logout() {
    let lab = Lab::new(ROUNDEL, "login", 4);
    (0..3).for_each(|board| give_key(&lab, board, 1));
    let mut nodes = ring::form(&lab, 0..3);
    let laptop = |script: &str| run_on_laptop(&lab, script);
    let login = format!("roundel login --node {}", nodes[0].endpoint());
    laptop(&format!(
        "{login} 2>&1 | grep 'add --key'; {login} --key data1/cluster.key"
    ));
    let file = lab.directory().join("roundel/login.json");
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    laptop(EVERYDAY);

    lab.set_cable(0, false);
    nodes[0].kill();
    laptop("roundel put lamp on; roundel cp ring:box/a - | grep 12345");
    laptop(
        "sed -i s/:38400/:9/ roundel/login.json
         roundel put lamp off --interface eth0
         cp roundel/login.json stolen
         roundel logout; test ! -e roundel/login.json
         cp stolen roundel/login.json
         roundel put lamp on 2>&1 | grep 'roundel login'",
    );
}
