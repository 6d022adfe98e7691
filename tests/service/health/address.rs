//! The ring's address follows the network, and one that nobody holds is a problem.

use std::cell::RefCell;
use std::net::Ipv4Addr;

use roundel_base::owner::Credential;
use roundel_base::pair::Front;
use roundel_proto::ssdp::link::Prefix;
use roundel_service::failover::{self, System};
use serde_json::json;

use super::{FIRST, in_ring, read, settle};
use crate::client::insist;

/// The network of a card, and its script.
#[derive(Default)]
struct Card {
    /// The third byte of its subnet, if a router has given it one.
    subnet: Option<u8>,
    /// The same of a second interface.
    wifi: Option<u8>,
    is_script_dead: bool,
    /// The script's last order, and whether that was to hold the address.
    order: Option<(Ipv4Addr, bool)>,
}

thread_local!(static CARD: RefCell<Card> = RefCell::default());

struct Host;

impl System for Host {
    fn has_mdns(&self) -> bool {
        false
    }

    fn direct(&self, line: &str) -> bool {
        let words = Vec::from_iter(line.split(' '));
        CARD.with_borrow_mut(|it| {
            it.order = words
                .get(1)
                .map(|it| (it.parse().unwrap(), words[0] != "probe"))
        });
        true
    }

    fn offer(&self) -> Option<String> {
        Some(CARD.with_borrow(|it| {
            it.order
                .map_or(String::new(), |it| format!("{} free", it.0))
        }))
    }

    fn networks(&self) -> Vec<Prefix> {
        let prefix = |subnet| Prefix {
            address: [10, 0, subnet, 1].into(),
            bits: 24,
        };
        CARD.with_borrow(|it| it.subnet.into_iter().chain(it.wifi).map(prefix).collect())
    }

    fn holds(&self, address: Ipv4Addr) -> Option<bool> {
        Some(CARD.with_borrow(|it| {
            it.order == Some((address, true))
                && [it.subnet, it.wifi].contains(&Some(address.octets()[2]))
                && !it.is_script_dead
        }))
    }

    fn generate_key(&self) -> Option<Vec<u8>> {
        None
    }

    fn credential(&self) -> Option<Credential> {
        None
    }
}

/// Changes the card, and returns the codes of the problems that follow.
async fn codes_after(change: fn(&mut Card)) -> String {
    CARD.with_borrow_mut(change);
    settle().await;
    let health = read(FIRST).await;
    let alerts = health["alerts"].as_array().unwrap().iter();
    Vec::from_iter(alerts.map(|it| it["code"].as_str().unwrap())).join(" ")
}

#[test]
fn single_board_reports_a_new_address_a_missing_router_and_an_address_that_it_lacks() {
    in_ring(1, async || {
        let fronts = tokio::sync::watch::channel(Front::Serving).1;
        drop(FIRST.spawn(async |it| failover::run(it, Box::new(Host), fronts).await));
        assert_eq!(codes_after(|it| it.subnet = Some(0)).await, "");
        assert_eq!(codes_after(|it| it.subnet = None).await, "router_missing");
        assert_eq!(
            codes_after(|it| it.subnet = Some(7)).await,
            "address_changed"
        );
        let address = CARD.with_borrow(|it| it.order.unwrap().0);
        assert!(
            matches!(address.octets(), [10, 0, 7, 236..=251]),
            "{address}"
        );
        insist(0, "set_failover", json!({"address": "auto"})).await;
        assert_eq!(codes_after(|it| it.wifi = Some(9)).await, "");
        assert_eq!(codes_after(|it| it.subnet = None).await, "address_changed");
        assert_eq!(codes_after(|it| it.subnet = Some(7)).await, "");
        assert_eq!(Host.holds(address), Some(true));
        // A borrowed router.
        let borrowed = codes_after(|it| (it.subnet, it.wifi) = (Some(8), None)).await;
        assert_eq!(borrowed, "address_changed");
        assert_eq!(codes_after(|it| it.subnet = Some(7)).await, "");
        assert_eq!(Host.holds(address), Some(true));
        assert_eq!(
            codes_after(|it| it.is_script_dead = true).await,
            "address_unheld"
        );
        assert_eq!(codes_after(|it| it.is_script_dead = false).await, "");
    });
}
