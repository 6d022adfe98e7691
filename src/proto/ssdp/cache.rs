//! The cache of discovered boards, with their addresses and expiry times. Its size is bounded,
//! whatever it receives.
//!
//! The cache only produces hints; it does not decide who belongs to the ring. An entry is created
//! by a board's first alive message or search response on a link, and refreshed by each later one
//! or by an update. A byebye marks the entry but does not remove it, because it can be forged. When
//! the advertisement expires, the board is probed, and dropped if it does not reply.
//!
//! A full cache evicts the least recently seen entry of the source with the most entries, so a
//! forger displaces only its own. Source: UDA 2.0 §1.2.1, §1.2.2 (CACHE-CONTROL).

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use super::link::LinkKey;
use roundel_base::endpoint::Name;
use roundel_base::hint::{Hint, HintKind, HintMac};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_wire::ssdp::BootId;

/// The content of one announcement from a board, with its source address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// The board's id.
    pub node: Id,
    /// The board's cluster name.
    pub cluster: Name,
    /// The board's boot count.
    pub boot: Option<u64>,
    /// Weak evidence that the board holds the cluster key.
    pub mac: Option<HintMac>,
    /// The board's BOOTID from now on.
    pub boot_id: Option<BootId>,
    /// The address in the LOCATION header.
    pub endpoint: SocketAddr,
    /// The address for unicast searches.
    pub search: SocketAddr,
    /// The validity in seconds; `None` leaves the previous expiry unchanged.
    pub max_age: Option<u32>,
}

/// A cached board.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The latest announcement.
    pub sighting: Sighting,
    /// When that announcement arrived.
    pub last_seen: Time,
    /// The board's last message was a byebye.
    pub farewell: bool,
    expires: Time,
    probed: bool,
    hinted_at: Time,
}

/// The discovered boards, by link and id.
#[derive(Debug, Default)]
pub struct Cache {
    entries: BTreeMap<(LinkKey, Id), Entry>,
    per_source: BTreeMap<IpAddr, usize>,
}

impl Cache {
    /// Returns all entries, ordered by link and id.
    pub fn entries(&self) -> impl Iterator<Item = (LinkKey, &Entry)> {
        self.entries.iter().map(|((key, _), entry)| (*key, entry))
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether the cache is empty.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Records an announcement. Returns a hint if something has changed or the last hint is old
    /// enough.
    pub fn handle_sighting(&mut self, now: Time, key: LinkKey, sighting: Sighting) -> Option<Hint> {
        let mut sighting = sighting;
        let entry_key = (key, sighting.node);
        let known = self.entries.get(&entry_key);
        sighting.boot_id = sighting
            .boot_id
            .or_else(|| known.and_then(|entry| entry.sighting.boot_id));
        let expires = match (sighting.max_age, known) {
            (Some(seconds), _) => {
                let seconds = seconds.clamp(1, limit::SSDP_MAX_AGE_SECONDS_MAX);
                now + std::time::Duration::from_secs(u64::from(seconds))
            }
            (None, Some(entry)) => entry.expires,
            // An update has no max-age, so it cannot create an entry.
            (None, None) => return None,
        };
        let needs_hint = known.is_none_or(|entry| {
            entry.farewell
                || entry.sighting.endpoint != sighting.endpoint
                || entry.sighting.cluster != sighting.cluster
                || entry.sighting.boot != sighting.boot
                || entry.sighting.boot_id != sighting.boot_id
                || now.since(entry.hinted_at) >= limit::SSDP_HINT_INTERVAL_MIN
        });
        let hinted_at = match known {
            Some(entry) if !needs_hint => entry.hinted_at,
            _ => now,
        };
        let hint = needs_hint.then(|| hint(&sighting, HintKind::Alive));
        self.remove(entry_key);
        if self.entries.len() == limit::SSDP_CACHE_MAX {
            self.make_room();
        }
        *self.per_source.entry(sighting.endpoint.ip()).or_default() += 1;
        let entry = Entry {
            sighting,
            last_seen: now,
            farewell: false,
            expires,
            probed: false,
            hinted_at,
        };
        self.entries.insert(entry_key, entry);
        hint
    }

    /// Records a byebye. Returns a hint for the first one, if it came from the board's own address.
    pub fn handle_farewell(&mut self, key: LinkKey, node: Id, from: IpAddr) -> Option<Hint> {
        let entry = self.entries.get_mut(&(key, node))?;
        if entry.farewell || entry.sighting.endpoint.ip() != from {
            return None;
        }
        entry.farewell = true;
        Some(hint(&entry.sighting, HintKind::ByeBye))
    }

    /// Drops the entries of a link that went down.
    pub fn handle_link_down(&mut self, removed: LinkKey) {
        let entry_keys: Vec<_> = self.entries.keys().copied().collect();
        for entry_key in entry_keys.into_iter().filter(|(key, _)| *key == removed) {
            self.remove(entry_key);
        }
    }

    /// Drops the entries whose probe timed out, and returns the addresses to probe.
    pub fn handle_timeout(&mut self, now: Time) -> Vec<(LinkKey, SocketAddr)> {
        let mut probes = Vec::new();
        let mut removed = Vec::new();
        for (entry_key, entry) in &mut self.entries {
            if entry.expires > now {
                continue;
            }
            if entry.probed {
                removed.push(*entry_key);
            } else {
                entry.probed = true;
                entry.expires = now + limit::SSDP_PROBE_TIME_MAX;
                probes.push((entry_key.0, entry.sighting.search));
            }
        }
        removed
            .into_iter()
            .for_each(|entry_key| self.remove(entry_key));
        probes
    }

    /// Returns when the next entry expires.
    pub fn poll_timeout(&self) -> Option<Time> {
        self.entries.values().map(|entry| entry.expires).min()
    }

    fn make_room(&mut self) {
        let largest = self.per_source.iter().max_by_key(|(_, count)| **count);
        let (source, _) = largest.expect("a full cache has a source");
        let oldest = self
            .entries
            .iter()
            .filter(|(_, entry)| entry.sighting.endpoint.ip() == *source)
            .min_by_key(|(_, entry)| entry.last_seen);
        let (entry_key, _) = oldest.expect("a source that is counted has entries");
        let entry_key = *entry_key;
        self.remove(entry_key);
    }

    fn remove(&mut self, entry_key: (LinkKey, Id)) {
        let Some(entry) = self.entries.remove(&entry_key) else {
            return;
        };
        let source = entry.sighting.endpoint.ip();
        let count = self.per_source.get_mut(&source);
        let count = count.expect("each entry is counted for its source");
        *count -= 1;
        if *count == 0 {
            self.per_source.remove(&source);
        }
    }

    /// Panics if the size limit is exceeded or the per-source counts are wrong.
    pub fn check_invariants(&self) {
        assert!(self.entries.len() <= limit::SSDP_CACHE_MAX);
        assert_eq!(self.per_source.values().sum::<usize>(), self.entries.len());
        assert!(self.per_source.values().all(|count| *count > 0));
    }
}

fn hint(sighting: &Sighting, kind: HintKind) -> Hint {
    Hint {
        endpoint: sighting.endpoint,
        cluster: sighting.cluster.clone(),
        node: sighting.node,
        boot: sighting.boot,
        mac: sighting.mac,
        kind,
    }
}
