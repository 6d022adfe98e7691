//! The access control matrix for sites: every method, called at another ring with `dest`.

use std::collections::{BTreeMap, BTreeSet};

use roundel::base::access::Scope;
use roundel_test_support::lab::Board;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::router::Internet;
use serde_json::json;

use super::{NEEDS, SECRET, UNAUTHORIZED, grants};
use crate::ROUNDEL;
use crate::site::home::{Home, call_from, until};

/// The scope at the other ring, by the caller's scope in its own ring (rows) and by the other
/// owner's `allow` (columns). No cell includes the secret methods.
const GRANTS: &str = "
caller  none  read  write  admin
read    -     -     -      -
write   -     read  write  write
admin   -     read  write  admin
";

/// Returns the methods that a caller on `host` may call at the site `home`, through `node`.
fn allowed(host: &Board, node: &Node, needs: &BTreeMap<&'static str, Scope>) -> BTreeSet<String> {
    let is_allowed = |method: &&&str| {
        let outcome = call_from(host, node, "@home", method, json!({"no-such": 1}));
        match outcome.map_err(|error| (error["code"].as_i64(), error)) {
            Ok(_) | Err((Some(-32_602), _)) => true,
            Err((Some(UNAUTHORIZED), _)) => false,
            Err((_, error)) => panic!("{method}: {error}"),
        }
    };
    let allowed = needs.keys().filter(is_allowed);
    allowed.map(|method| (*method).to_owned()).collect()
}

#[test]
fn site_access_matches_table_for_every_method_and_allow() {
    let needs = NEEDS.iter().flat_map(|(scope, names)| {
        let names = names.split_whitespace();
        names.map(|name| (name, *scope))
    });
    let needs: BTreeMap<&str, Scope> = needs.collect();
    let internet = Internet::new(ROUNDEL, "table-site");
    let labs = [Home::lab("table-home", 1), Home::lab("table-aunt", 2)];
    let settings = labs[1].directory().join("n2.toml");
    std::fs::write(settings, "loopback = \"write\"\n").expect("there is room");
    let home = Home::start(&internet, &labs[0], "home", 1);
    let aunt = Home::start(&internet, &labs[1], "aunt", 2);
    home.forward_site_port();
    home.pair(&aunt);
    let [first, second] = [&aunt.nodes[0], &aunt.nodes[1]];
    let callers = BTreeMap::from([
        ("read", (aunt.laptop, first)),
        ("write", (second.board(), second)),
        ("admin", (first.board(), first)),
    ]);
    until("the second board knows the link", || {
        let sites = second.call("get_sites", json!({})).unwrap();
        let is_linked = sites["sites"][0]["linked"] == true;
        is_linked.then_some(()).ok_or_else(|| sites.to_string())
    });

    let mut wrong = Vec::new();
    for (caller, cells) in grants(GRANTS) {
        for (allow, cell) in cells {
            home.call("set_site", json!({"name": "aunt", "allow": allow}));
            let expected = needs.iter().filter(|(name, needed)| {
                !SECRET.contains(name) && Some(**needed) <= Scope::from_word(cell)
            });
            let expected: BTreeSet<_> = expected.map(|(name, _)| (*name).to_owned()).collect();
            let (host, node) = callers[caller];
            let allowed = allowed(host, node, &needs);
            if allowed != expected {
                let (more, less) = (&allowed - &expected, &expected - &allowed);
                wrong.push(format!(
                    "{caller} with allow {allow}: may {more:?}, may not {less:?}"
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
