//! Recognises the rest of a set of advertisements without parsing it.
//!
//! A board sends one `ssdp:alive` for each of its devices and services, and they differ only in NT
//! and USN. Any one of them tells the cache everything. Thirty boards that start together would
//! otherwise parse tens of thousands of them while they try to join.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use super::link::LinkKey;
use roundel_base::time::Time;

/// The sets of this many boards may arrive interleaved.
const SETS_MAX: usize = 8;
/// A set is sent at once, and repeated only after a longer time than this.
const SET_TIME_MAX: Duration = Duration::from_millis(100);

/// The latest sets that have reached the cache, the newest first.
#[derive(Debug, Default)]
pub(super) struct RecentSets(VecDeque<Set>);

#[derive(Debug)]
struct Set {
    source: (LinkKey, SocketAddr),
    received: Time,
    /// The text before the value of NT, between it and the value of USN, and after that.
    common: [Vec<u8>; 3],
}

impl RecentSets {
    /// Remembers the set of an advertisement, in place of any other from its source.
    pub(super) fn insert(&mut self, now: Time, source: (LinkKey, SocketAddr), bytes: &[u8]) {
        self.0.retain(|set| set.source != source);
        if let Some((start, rest)) = around_value(bytes, b"\nNT: ")
            && let Some((middle, end)) = around_value(rest, b"\nUSN: ")
        {
            self.0.truncate(SETS_MAX - 1);
            self.0.push_front(Set {
                source,
                received: now,
                common: [start, middle, end].map(Vec::from),
            });
        }
    }

    /// Returns whether a datagram belongs to one of the sets.
    pub(super) fn contains(&self, now: Time, source: (LinkKey, SocketAddr), bytes: &[u8]) -> bool {
        let set = self.0.iter().find(|set| set.source == source);
        set.is_some_and(|set| {
            let [start, middle, end] = &set.common;
            let rest = bytes.strip_prefix(&start[..]).and_then(skip_value);
            let rest = rest.and_then(|rest| skip_value(rest.strip_prefix(&middle[..])?));
            rest == Some(end) && now.since(set.received) < SET_TIME_MAX
        })
    }

    /// Forgets all sets, because the cache may no longer agree with them.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

/// Returns the text before and after the value that follows `name`.
fn around_value<'a>(bytes: &'a [u8], name: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
    let mut windows = bytes.windows(name.len());
    let at = windows.position(|window| window[0] == name[0] && window == name)?;
    let (before, value) = bytes.split_at(at + name.len());
    Some((before, skip_value(value)?))
}

fn skip_value(bytes: &[u8]) -> Option<&[u8]> {
    Some(&bytes[bytes.iter().position(|byte| *byte == b'\n')?..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ssdp::link::Group;

    const ALIVE: &str = "NOTIFY * HTTP/1.1\r\nLocation: here\r\nNT: root\r\nNTS: ssdp:alive\r\n\
                         USN: uuid::root\r\nBOOTID.UPNP.ORG: 7\r\n\r\n";

    #[test]
    fn only_the_target_may_differ_within_a_set() {
        let (index, group) = (1, Group::V4);
        let source = |host| (LinkKey { index, group }, ([192, 0, 2, host], 1900).into());
        let (mut sets, now) = (RecentSets::default(), Time::ZERO);
        sets.insert(now, source(1), ALIVE.as_bytes());
        let has = |from, to| sets.contains(now, source(1), ALIVE.replace(from, to).as_bytes());
        assert!(has("root", "a longer target"));
        for (from, to) in [
            ("here", "there"),
            ("alive", "byebye"),
            ("7", "8"),
            ("root", "a\nB: c"),
        ] {
            assert!(!has(from, to), "{to}");
        }
        for length in 0..ALIVE.len() {
            assert!(!sets.contains(now, source(1), &ALIVE.as_bytes()[..length]));
        }
        assert!(!sets.contains(now, source(2), ALIVE.as_bytes()));
        assert!(!sets.contains(now + SET_TIME_MAX, source(1), ALIVE.as_bytes()));
    }
}
