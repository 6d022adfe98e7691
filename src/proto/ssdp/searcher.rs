//! The SSDP searcher: searches for boards on each link when it comes up, on request and
//! periodically.
//!
//! The cache handles the responses. A round is three searches a few hundred ms apart. Afterwards,
//! single searches at long, random intervals find boards whose advertisements were lost, for
//! example when two LANs are joined or a switch drops the group. The interval grows with the number
//! of discovered boards, so that response traffic grows no faster than the number of boards.
//! Source: UDA 2.0 §1.3.2.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use super::Transmit;
use super::link::{LinkKey, Links};
use roundel_base::limit;
use roundel_base::rng::{Rng, RngExt};
use roundel_base::time::Time;
use roundel_wire::description::RING_NODE;
use roundel_wire::ssdp::{Search, Target, Text};

/// The delay between the searches of one round, in milliseconds.
const REPEAT_DELAY: std::ops::Range<u64> = 250..500;
/// The number of boards whose responses fit in one second of MX.
const BOARDS_PER_MX_SECOND: usize = 128;

/// The search schedule of one board.
#[derive(Debug)]
pub struct Searcher {
    friendly_name: Text,
    user_agent: Text,
    /// For each link, the time of the next search and the searches left in its round.
    due: BTreeMap<LinkKey, (Time, u32)>,
}

impl Searcher {
    /// Creates a searcher with a friendly name. It is silent until a link comes up.
    pub fn new(friendly_name: Text, user_agent: Text) -> Self {
        Searcher {
            friendly_name,
            user_agent,
            due: BTreeMap::new(),
        }
    }

    /// Starts a round on a link.
    pub fn handle_link_up(&mut self, now: Time, key: LinkKey) {
        self.due.insert(key, (now, limit::SSDP_REPEATS - 1));
    }

    /// Stops searching on a link.
    pub fn handle_link_down(&mut self, key: LinkKey) {
        self.due.remove(&key);
    }

    /// Starts a round on every link.
    pub fn handle_search(&mut self, now: Time) {
        for due in self.due.values_mut() {
            *due = (now, limit::SSDP_REPEATS - 1);
        }
    }

    /// Delays the next search on every link.
    pub(super) fn postpone(&mut self, delay: Duration) {
        for (time, _) in self.due.values_mut() {
            *time = *time + delay;
        }
    }

    /// Sends a unicast search to one board, which responds immediately (UDA 2.0 §1.3.2).
    pub fn probe(&self, key: LinkKey, to: SocketAddr, out: &mut VecDeque<Transmit>) {
        let message = self.message(SocketAddr::new(to.ip(), to.port()), None);
        out.push_back(Transmit::new(key, to, message.emit()));
    }

    /// Sends the searches that are due. `discovered` is the number of known boards.
    pub fn handle_timeout(
        &mut self,
        now: Time,
        links: &Links,
        discovered: usize,
        rng: &mut Rng,
        out: &mut VecDeque<Transmit>,
    ) {
        let mx_max = limit::SSDP_MX_SECONDS_MAX as usize;
        let mx = (discovered / BOARDS_PER_MX_SECOND + 1).min(mx_max) as u32;
        let mut sent = Vec::new();
        for (key, (time, left)) in self.due.iter_mut() {
            if *time > now {
                continue;
            }
            if links.get(key).is_some_and(|link| link.searches) {
                sent.push(*key);
            }
            (*time, *left) = match left.checked_sub(1) {
                Some(left) => {
                    let delay = Duration::from_millis(rng.random_range(REPEAT_DELAY));
                    (now + delay, left)
                }
                None => (now + interval(discovered, rng), 0),
            };
        }
        for key in sent {
            let to = key.destination();
            let host = SocketAddr::new(to.ip(), to.port());
            let message = self.message(host, NonZeroU32::new(mx));
            out.push_back(Transmit::new(key, to, message.emit()));
        }
    }

    /// Returns when the next search is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.due.values().map(|(time, _)| *time).min()
    }

    fn message(&self, host: SocketAddr, mx: Option<NonZeroU32>) -> Search {
        Search {
            host: Some(host),
            mx,
            st: Target::urn(RING_NODE),
            friendly_name: Some(self.friendly_name.clone()),
            user_agent: Some(self.user_agent.clone()),
        }
    }

    /// Panics unless the scheduled links are exactly the given ones.
    pub fn check_invariants(&self, links: &Links) {
        assert!(
            self.due.keys().eq(links.keys()),
            "each link searches, no other"
        );
    }
}

/// Returns the random delay before an idle board searches again: half a second to one second per
/// discovered board, within fixed bounds.
pub fn interval(discovered: usize, rng: &mut Rng) -> Duration {
    let seconds = Duration::from_secs(discovered as u64).clamp(
        limit::SSDP_SEARCH_INTERVAL_MIN,
        limit::SSDP_SEARCH_INTERVAL_MAX,
    );
    let ms = seconds.as_millis() as u64;
    Duration::from_millis(rng.random_range(ms / 2..ms))
}
