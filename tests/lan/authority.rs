//! Third-party clients on a laptop that verify the boards with the ring's certificate authority.

use std::time::Duration;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use serde_json::json;

use crate::ROUNDEL;
use crate::keys::give_key;
use crate::login::run_on_laptop;

/// `trusts FILE HOST [OPTION...]` succeeds if curl verifies a board with only that file, and
/// `soon COMMAND...` repeats a command for up to 20 seconds.
const FUNCTIONS: &str = r#"
unset SSL_CERT_FILE SSL_CERT_DIR REQUESTS_CA_BUNDLE CURL_CA_BUNDLE https_proxy HTTPS_PROXY
export HOME=$PWD AWS_EC2_METADATA_DISABLED=true
trusts() {
    file=$1 host=$2; shift 2
    curl -gsS -m 10 -o /dev/null --cacert "$file" "$@" "https://$host:38400/healthz"
}
soon() { for _ in $(seq 40); do "$@" && return; sleep 0.5; done; return 1; }
"#;

fn run(lab: &Lab, script: &str) {
    run_on_laptop(lab, &format!("{FUNCTIONS}{script}"));
}

fn log_in(lab: &Lab, node: &Node, name: &str) {
    let token = node.call("create_token", json!({"name": name, "scope": "admin"}));
    let token = token.unwrap()["token"].as_str().unwrap().to_owned();
    run(lab, &format!("roundel login --token {token}"));
}

#[test]
fn authority_outlasts_rotation_new_boards_and_addresses_but_not_a_revocation() {
    let lab = Lab::new(ROUNDEL, "authority", 4);
    (0..3).for_each(|board| give_key(&lab, board, 1));
    let mut nodes = ring::form(&lab, 0..2);
    log_in(&lab, &nodes[0], "first");
    run(
        &lab,
        r#"roundel key s3 >s3.env; roundel certificate authority >ca.crt
        test "$(grep -c BEGIN ca.crt)" = 1
        . ./s3.env; echo "$AWS_ENDPOINT_URL" | grep '^https://10.77.0'
        RESTIC_PASSWORD=secret restic -r "s3:$AWS_ENDPOINT_URL/laptop" init
        rclone config create nas s3 provider=Other env_auth=true endpoint="$AWS_ENDPOINT_URL"
        rclone copy ca.crt nas:photos
        env -u SSL_CERT_FILE rclone lsf nas:photos --low-level-retries 1 2>&1 | grep x509"#,
    );
    nodes.push(Node::start(&lab, 2));
    ring::wait_for_ring(&nodes, Duration::from_secs(60));
    nodes[1].call("rotate_key", json!({})).unwrap();
    nodes[0].terminate();
    nodes[0] = Node::start(&lab, 0);
    ring::wait_for_ring(&nodes, Duration::from_secs(60));
    log_in(&lab, &nodes[1], "second");
    lab.board(1).ip("address add 10.77.9.9/16 dev eth0");
    let pin = roundel::runtime::tls::Pin(nodes[1].id.parse().unwrap()).to_curl();
    run(
        &lab,
        &format!(
            r#"for host in 0.1 0.2 0.3 9.9; do soon trusts ca.crt 10.77.$host; done
            trusts ca.crt n2.local --connect-to ::10.77.0.2: --pinnedpubkey {pin}
            roundel certificate authority | cmp - ca.crt
            . ./s3.env; rclone cat nas:photos --s3-endpoint https://10.77.9.9:38400 | cmp - ca.crt"#
        ),
    );
    let revoked = json!({"node": nodes[2].id});
    nodes[0].call("revoke_node", revoked).unwrap();
    let fails = "fails() { trusts ca.crt $1 || return 0; return 1; }";
    run(
        &lab,
        &format!("{fails}; soon fails 10.77.0.1; soon fails 10.77.0.2"),
    );
    let new = nodes[1].call("get_authority", json!({})).unwrap();
    std::fs::write(
        lab.directory().join("new.crt"),
        new["pem"].as_str().unwrap(),
    )
    .unwrap();
    nodes[0].call("rotate_key", json!({})).unwrap();
    assert_eq!(nodes[0].call("get_authority", json!({})).unwrap(), new);
    run(
        &lab,
        "trusts new.crt 10.77.0.1; trusts new.crt 10.77.0.2
        trusts new.crt 10.77.0.3 2>&1 | grep 'SSL certificate'",
    );
}

#[test]
fn public_address_and_the_rings_own_hosts_are_verified_too() {
    let lab = Lab::new(ROUNDEL, "authority-public", 4);
    give_key(&lab, 0, 1);
    lab.board(0).ip("address add 198.51.100.1/24 dev eth0");
    lab.board(0).ip("address add 10.77.9.9/16 dev eth0");
    lab.board(3).ip("address add 198.51.100.4/24 dev eth0");
    let _node = Node::start(&lab, 0);
    run(
        &lab,
        r#"export ROUNDEL_KEY_FILE=data1/cluster.key ROUNDEL_NODE=10.77.0.1
        roundel certificate authority >ca.crt; trusts ca.crt 10.77.0.1
        (eval "$(roundel key s3 --node 198.51.100.1)"; curl -sS "$AWS_ENDPOINT_URL/healthz")
        shared() { roundel nodes --failover | grep SHA-256; }
        roundel nodes --address 10.77.9.9; soon shared; trusts ca.crt 10.77.9.9
        roundel nodes --address nas.example.net; soon shared
        roundel certificate authority >more.crt
        trusts more.crt nas.example.net --connect-to ::10.77.0.1:
        trusts ca.crt 10.77.0.1"#,
    );
}

#[test]
fn certificate_that_a_client_has_stored_works_until_the_owner_drops_it() {
    let lab = Lab::new(ROUNDEL, "authority-stored", 4);
    (0..2).for_each(|board| give_key(&lab, board, 1));
    drop(ring::form(&lab, 0..2));
    // This leaves the data directories as 583784b does.
    run(
        &lab,
        "for n in 1 2; do
            rm data$n/certificates
            openssl req -x509 -key data$n/identity.pk8 -keyform der -subj /CN=n$n \
                -addext basicConstraints=critical,CA:FALSE \
                -addext subjectAltName=IP:10.77.0.$n | tee -a boards.pem |
                openssl x509 -outform der >data$n/certificate.der
        done",
    );
    let _nodes = ring::form(&lab, 0..2);
    run(
        &lab,
        "export ROUNDEL_KEY_FILE=data1/cluster.key ROUNDEL_NODE=10.77.0.1
        roundel certificate authority >all.crt
        for n in 1 2; do trusts boards.pem 10.77.0.$n; trusts all.crt 10.77.0.$n; done
        roundel certificate authority --drop-old >ca.crt
        test \"$(grep -c BEGIN ca.crt)\" = 1
        for n in 1 2; do soon trusts ca.crt 10.77.0.$n; trusts all.crt 10.77.0.$n; done",
    );
}

#[test]
fn token_is_not_sent_to_a_board_of_another_ring() {
    let lab = Lab::new(ROUNDEL, "authority-token", 4);
    (0..2).for_each(|board| give_key(&lab, board, board as u8 + 1));
    let _node = Node::start(&lab, 0);
    run(
        &lab,
        r#"token=$(roundel key token --scope admin --expires never --key data2/cluster.key)
        roundel login --token "$token" 2>&1 | grep 'so it was not sent'
        roundel login --token nonsense 2>&1 | grep 'not a token'
        test ! -e roundel/login.json"#,
    );
}
