//! A network whose hosts have only link-local IPv6 addresses, with the client on another host.

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::json;
use std::time::Duration;

use crate::ROUNDEL;
use crate::keys::give_key;
use crate::login::run_on_laptop;

const LAPTOP: usize = 3;

/// Builds three boards at `fe80::1` to `fe80::3`, and a laptop. Its `eth0` has another index than
/// theirs, because it also has `wlan0`, which is down.
fn lab(test: &str) -> Lab {
    let lab = Lab::unplugged(ROUNDEL, test, 4);
    lab.board(LAPTOP)
        .ip("link add wlan0 type veth peer name veth0\n");
    lab.plug(0..4);
    for host in 0..4 {
        let address = format!("fe80::{}/64 dev eth0 nodad", host + 1);
        lab.board(host).ip(&format!(
            "link set eth0 down\nlink set eth0 addrgenmode none\naddr flush dev eth0\n\
             link set eth0 up\naddr add {address}\n"
        ));
    }
    lab
}

/// Connects the laptop to a second network, which has its default route and no board.
fn add_wifi(lab: &Lab) {
    lab.board(LAPTOP).ip(
        "link set veth0 up\nlink set wlan0 up\naddr add fe80::99/64 dev wlan0 nodad\n\
         addr add 192.0.2.9/24 dev wlan0\nroute add default dev wlan0\n",
    );
    wait::until("wlan0 has a carrier", Duration::from_secs(10), || {
        let link = lab.board(LAPTOP).output("ip", &["link", "show", "wlan0"]);
        link.contains("state UP").then_some(()).ok_or(link)
    });
}

/// Starts a board, which the test calls on its own host.
fn start(lab: &Lab, board: usize) -> Node<'_> {
    let mut node = Node::start(lab, board);
    node.set_endpoint(([127, 0, 0, 1], node.endpoint().port()).into());
    node
}

fn form(lab: &Lab) -> Vec<Node<'_>> {
    let nodes = Vec::from_iter((0..3).map(|board| start(lab, board)));
    ring::wait_for_ring(&nodes, Duration::from_secs(60));
    ring::wait_until_settled(&nodes);
    nodes
}

const SPELLINGS: &str = r#"
index=$(ip -o link show eth0 | cut -d: -f1)
for node in '[fe80::1%eth0]:38400' '[fe80::1%eth0]' fe80::1%eth0 fe80::1%eth0:38400 \
    "fe80::1%$index" "[fe80::1%$index]:38400" 'http://[fe80::1%25eth0]:38400/presentation'; do
    roundel get lamp --node "$node" | grep on
done
(export ROUNDEL_NODE=fe80::2%eth0; roundel status | grep -F 'at http://[fe80::2%eth0]:38400')
roundel get lamp --node fe80::1%eth7 2>&1 | tr '\n' ' ' | grep "no network interface 'eth7'.*%eth0"
roundel search | grep -F 'http://[fe80::3%25eth0]:38400'
for node in $(roundel search | grep -o 'http://[^ ]*') $(roundel nodes | grep -o '\[fe80[^ ]*'); do
    roundel get lamp --node "$node" >>answers
done
test "$(grep -c on answers)" = 6; rm answers
roundel doctor --node fe80::1%eth0 | grep -F 'ok   n1 of cluster lab responds'
printf 'use n2\nget lamp\n' | roundel shell --node fe80::1%eth0 | grep 'using n2'
"#;

#[test]
fn commands_find_boards_and_accept_each_spelling_of_their_addresses() {
    let lab = lab("link-local");
    let _nodes = form(&lab);
    run_on_laptop(
        &lab,
        "roundel put lamp on; roundel get lamp --node fe80::1 | grep on",
    );
    add_wifi(&lab);
    run_on_laptop(&lab, &format!("set -f; {SPELLINGS}"));
    run_on_laptop(
        &lab,
        "roundel get lamp --node fe80::1 2>error || test $? = 2
         grep -F '[fe80::1%eth0]:38400' error; grep -F '[fe80::1%wlan0]:38400' error",
    );
}

#[test]
fn login_and_files_follow_the_addresses_that_a_board_reports() {
    let lab = lab("link-local-login");
    add_wifi(&lab);
    (0..3).for_each(|board| give_key(&lab, board, 1));
    let mut nodes = form(&lab);
    run_on_laptop(
        &lab,
        r#"printf 12345 >a; roundel cp a ring:box/a --key data1/cluster.key --node fe80::1%eth0
        roundel login --key data1/cluster.key --node fe80::1%eth0
        test "$(grep -c 'fe80::.%' roundel/login.json)" = 3
        roundel key s3 --name laptop --bucket box | grep -F 'https://[fe80::1%25eth0]:38400'"#,
    );
    nodes[0].kill();
    run_on_laptop(
        &lab,
        "roundel put lamp on; roundel cp ring:box/a - | grep 12345
         sed -i 's/%[0-9]*]/%999]/' roundel/login.json
         roundel get lamp | grep on",
    );
}

#[test]
fn boards_that_discover_nothing_join_by_address() {
    let lab = lab("link-local-join");
    add_wifi(&lab);
    let rules = "add table inet t; add chain inet t c { type filter hook input priority 0; }; \
        add rule inet t c udp dport { 1900, 5353 } drop";
    let nodes = Vec::from_iter((0..3).map(|board| {
        give_key(&lab, board, 1);
        lab.board(board).output("nft", &[rules]);
        start(&lab, board)
    }));
    // The boards have a second interface too, so only their own addresses show the right one.
    for node in &nodes {
        node.board().ip(
            "link add eth1 type veth peer name veth1\nlink set eth1 up\nlink set veth1 up\n\
             addr add fe80::77/64 dev eth1 nodad\n",
        );
        assert_eq!(node.members().unwrap().len(), 1);
    }
    run_on_laptop(
        &lab,
        "export ROUNDEL_KEY_FILE=data1/cluster.key
         roundel join fe80::1%eth0 --node fe80::2%eth0
         roundel join fe80::1 --node fe80::3%eth0",
    );
    ring::wait_for_ring(&nodes, Duration::from_secs(60));
    let put = json!({"key": "lamp", "value": "on", "consistency": "all"});
    wait::until("all boards store", Duration::from_secs(30), || {
        let result = nodes[2].call("put", put.clone());
        result.map_err(|error| error.message)
    });
}
