//! Faults of the router, a cable, the clock or the ring's address.

use std::net::Ipv4Addr;

use crate::health::alert::{Action, Alert, AlertKind as K, Subject};
use crate::health::board::{Board, Reader};
use crate::health::wording::Wording;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Network {
    /// A card that has had a router gets no address from one.
    NoRouter,
    /// The router does not answer two boards, so neither could take over.
    RouterSilent,
    /// The boards keep losing each other. One of `boards` is the cause.
    Unstable {
        boards: Vec<Board>,
        /// The one of two that has lost the router as well.
        culprit: Option<Board>,
    },
    /// No board knows the time, and something needs it.
    NoTime,
    AddressChanged {
        from: Ipv4Addr,
        to: Ipv4Addr,
    },
    /// No board holds the ring's address. `is_chosen`: the owner has chosen it.
    AddressUnheld {
        address: Ipv4Addr,
        is_chosen: bool,
    },
}

impl Network {
    // Long function: one arm for each problem.
    pub(super) fn describe(&self, reader: Reader<'_>) -> Alert {
        match self {
            Network::NoRouter => {
                let wording = Wording::new(
                    "The router is missing",
                    "Check this board's network cable, and that the router is on.",
                    "This board has no address from it, so programs may not reach the ring. The \
                     ring waits for it, and keeps its address.",
                );
                Alert::new("router_missing", K::Network, "no router", wording)
            }
            Network::RouterSilent => {
                let wording = Wording::new(
                    "The router does not answer the boards",
                    "Check that the router is on, and that its firewall allows ping from your own \
                     network.",
                    "If one of the two dies now, the other cannot take over by itself, and backups \
                     stop.",
                );
                Alert::new("router_silent", K::Network, "router", wording).degraded()
            }
            Network::Unstable { boards, culprit } => {
                let either = |name: &dyn Fn(&Board) -> String| {
                    Vec::from_iter(boards.iter().map(name)).join(" or ")
                };
                let name = culprit
                    .as_ref()
                    .map_or_else(|| either(&|it| reader.name(it)), |it| reader.name(it));
                let wording = Wording::new(
                    format!("{name} keeps dropping out of the network"),
                    "Replace its cable, try another port of the router, or improve its Wi-Fi \
                     signal.",
                    "If every board reports this of itself, check the router. This report ends \
                     after 15 minutes without a dropout.",
                );
                let key = format!("unstable {}", either(&Board::to_string));
                let named = culprit
                    .as_ref()
                    .or(boards.first().filter(|_| boards.len() == 1));
                let subject = named.cloned().map_or(Subject::Ring, Subject::Board);
                Alert::new("board_unstable", K::Network, key, wording)
                    .about(subject)
                    .degraded()
            }
            Network::NoTime => {
                let wording = Wording::new(
                    "The boards do not know the time, because no time server has answered since \
                     they started",
                    "Check the router's internet connection.",
                    "Backups work, but tokens and share links that expire are refused, timers for \
                     a time of day wait, overdue backups are not noticed, and history dates \
                     changes too early.",
                );
                Alert::new("time_unknown", K::Network, "clock", wording)
            }
            Network::AddressChanged { from, to } => {
                let wording = Wording::new(
                    format!("The ring's address has changed from {from} to {to}"),
                    "Unless a cable has only come loose, enter the new one in each backup program \
                     and drive.",
                    "The old network is out of reach, or another device has taken the address. \
                     Programs that have the old one fail. Once you have changed them, confirm the \
                     address on the web page, or run `roundel nodes --address auto`. Until then, \
                     the ring returns to the old network if that comes back.",
                );
                // Each new address needs a notification of its own.
                Alert::new(
                    "address_changed",
                    K::RingAddress,
                    format!("address {to}"),
                    wording,
                )
                .with(Action::ChangeAddress)
            }
            Network::AddressUnheld { address, is_chosen } => {
                let headline = format!(
                    "No board can take the ring's address {address}, so programs that use it fail"
                );
                let wording = match is_chosen {
                    true => Wording::new(
                        headline,
                        "Change the address on the web page: enter auto to let the ring choose \
                         one.",
                        "Either another device has it, or it is not in this network. To let the \
                         ring choose, you can also run `roundel nodes --address auto`. It then \
                         reports the new one.",
                    ),
                    false => Wording::new(
                        headline,
                        "Restart the boards.",
                        "The ring has found no other address either. You can choose a free one on \
                         the web page, or with `roundel nodes --address ADDRESS`.",
                    ),
                };
                Alert::new("address_unheld", K::RingAddress, "address", wording)
                    .with(Action::ChangeAddress)
            }
        }
    }
}
