//! Probing for the host name and the service name, and conflicts over them.
//! Source: RFC 6762 §6.6, §8.1, §8.2 and §9.

use std::ops::RangeInclusive;
use std::time::Duration;

use roundel_base::time::Time;
use roundel_wire::mdns::{Data, DnsQuestion, Kind, Message, RawRecord, Received, Record, is_same};

use super::schedule::MULTICAST_INTERVAL;
use super::{ANNOUNCEMENTS, Origin, Phase, Responder, record};

/// The random delay before the first probe, for devices that are switched on together (§8.1).
const PROBE_DELAY_MS: RangeInclusive<u64> = 0..=250;
/// The interval between probes, and their number (§8.1).
const PROBE_PERIOD: Duration = Duration::from_millis(250);
const PROBES: u32 = 3;
/// The loser of a simultaneous probe retries after this time, when the winner holds the name
/// (§8.2).
const DEFERRAL: Duration = Duration::from_secs(1);
/// After this many conflicts, each within the window of the previous one, every attempt is delayed
/// (§8.1).
const CONFLICTS_MAX: u32 = 15;
const CONFLICT_WINDOW: Duration = Duration::from_secs(10);
const CONFLICT_DELAY: Duration = Duration::from_secs(5);

/// The current series of conflicts.
#[derive(Debug, Default)]
pub(super) struct Conflicts {
    count: u32,
    last: Option<Time>,
}

impl Conflicts {
    /// Counts a conflict, and returns the delay before the next attempt.
    fn count(&mut self, now: Time) -> Duration {
        let continues = self.last.is_some_and(|at| now.since(at) < CONFLICT_WINDOW);
        self.count = if continues {
            self.count.saturating_add(1)
        } else {
            1
        };
        self.last = Some(now);
        match self.count >= CONFLICTS_MAX {
            true => CONFLICT_DELAY,
            false => Duration::ZERO,
        }
    }
}

/// One of the two names that a board claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    Host,
    Service,
}

impl Responder {
    /// Starts probing after `delay` plus a random time. The service's SRV record contains the host
    /// name, so the service is probed whenever the host is.
    pub(super) fn start_probing(&mut self, now: Time, delay: Duration, holds_host: bool) {
        self.phase = Phase::Probing {
            sent: 0,
            holds_host,
        };
        self.due = Some(now + delay + self.random_delay(PROBE_DELAY_MS));
        self.schedule
            .cancel(|record| !holds_host || !matches!(record.data, Data::Address(_)));
    }

    /// Sends the next probe, or starts announcing after the last one.
    pub(super) fn probe(&mut self, now: Time, sent: u32, holds_host: bool) {
        if sent == PROBES {
            return self.announce(now, ANNOUNCEMENTS);
        }
        self.phase = Phase::Probing {
            sent: sent + 1,
            holds_host,
        };
        self.due = Some(now + PROBE_PERIOD);
        for link in self.link_indexes() {
            let mut probe = Message::default();
            for &claim in self.unconfirmed() {
                probe.questions.push(DnsQuestion {
                    name: self.name(claim),
                    kind: Kind::Any,
                    // A unicast reply could go to another responder on this machine (§15.1).
                    unicast: false,
                });
                probe.others.extend(self.proposed(claim, link));
            }
            probe.others.iter_mut().for_each(|it| it.unique = false);
            self.send(link, None, &probe);
        }
    }

    /// Looks for records in a response that contradict the board's.
    pub(super) fn check_response(&mut self, now: Time, origin: Origin, packet: &Received) {
        let mut claims = [Claim::Host, Claim::Service].into_iter();
        match claims.find(|claim| self.conflicts_with(*claim, origin, &packet.claims)) {
            Some(claim) => self.resolve_conflict(now, claim),
            None => self.refresh_expiring(now, origin.link, &packet.message.answers),
        }
    }

    /// Compares another host's probe with this board's for the same name. The lexicographically
    /// later data wins (§8.2).
    pub(super) fn break_tie(&mut self, now: Time, origin: Origin, proposed: &[RawRecord]) {
        let Phase::Probing {
            sent: 1..,
            holds_host,
        } = self.phase
        else {
            return;
        };
        // Only one name decides. Two boards that each lost one of the two would defer forever.
        let mut claims = self.unconfirmed().iter();
        let Some(&claim) = claims.find(|it| !self.foreign(**it, origin, proposed).is_empty())
        else {
            return;
        };
        let name = self.name(claim);
        let theirs = proposed.iter().filter(|it| is_same(&it.name, &name));
        let ours = self.proposed(claim, origin.link);
        if sorted(ours.iter().filter_map(Record::raw)) < sorted(theirs.cloned()) {
            self.start_probing(now, DEFERRAL, holds_host);
        }
    }

    /// Returns whether the records conflict with a claim. While probing, any foreign record of the
    /// name does, unless it arrives before the first probe and may be stale (§8.1). Later, only a
    /// record of a type that the board also has does (§9).
    fn conflicts_with(&self, claim: Claim, origin: Origin, records: &[RawRecord]) -> bool {
        let foreign = self.foreign(claim, origin, records);
        match self.phase {
            Phase::Waiting => false,
            Phase::Probing { sent, .. } if self.unconfirmed().contains(&claim) => {
                sent > 0 && !foreign.is_empty()
            }
            _ => foreign.iter().any(|theirs| {
                let ours = self.proposed(claim, origin.link);
                let mut ours = ours.iter().filter_map(Record::raw);
                ours.any(|it| it.type_code == theirs.type_code)
            }),
        }
    }

    /// Resolves a conflict. If the name was being probed, the next name is tried. A name that the
    /// board holds is probed again, and is lost only if the other device defends it.
    fn resolve_conflict(&mut self, now: Time, claim: Claim) {
        let holds_host = claim == Claim::Service && !self.unconfirmed().contains(&Claim::Host);
        if self.unconfirmed().contains(&claim) {
            let taken = self.name(claim).join(".");
            match claim {
                Claim::Host => self.names.rename_host(),
                Claim::Service => self.names.rename_service(),
            }
            let next = self.name(claim).join(".");
            tracing::debug!(%taken, %next, "another device uses this mDNS name");
        }
        let delay = self.conflicts.count(now);
        self.start_probing(now, delay, holds_host);
    }

    /// Repeats records that another responder sent with a short lifetime, as in its goodbye, so
    /// that they stay in caches (§6.6).
    fn refresh_expiring(&mut self, now: Time, link: u32, answers: &[Record]) {
        for ours in self.records(link) {
            let mut same = answers.iter().filter(|it| is_same(&it.name, &ours.name));
            if same.any(|it| it.data == ours.data && it.ttl < ours.ttl / 2) {
                self.schedule.add_paced(now, link, ours, MULTICAST_INTERVAL);
            }
        }
    }

    /// Returns the records of a name that are neither this board's nor withdrawn. The board also
    /// receives its own packets, including those from its other interfaces on the same LAN.
    fn foreign<'a>(
        &self,
        claim: Claim,
        origin: Origin,
        all: &'a [RawRecord],
    ) -> Vec<&'a RawRecord> {
        let name = self.name(claim);
        let named = all
            .iter()
            .filter(|it| it.ttl > 0 && is_same(&it.name, &name));
        // Another responder on this machine, such as Avahi, resolves to the same host.
        let is_same_host = claim == Claim::Host && self.is_own_address(origin.from.ip());
        if is_same_host || named.clone().next().is_none() {
            return Vec::new();
        }
        let links = self.link_indexes().into_iter();
        let ours = links.flat_map(|link| self.proposed(claim, link));
        let ours = sorted(ours.filter_map(|it| it.raw()));
        let is_ours = |it: &RawRecord| ours.contains(&(it.type_code, it.data.clone()));
        named.filter(|it| !is_ours(it)).collect()
    }

    /// Returns the names that are being probed.
    fn unconfirmed(&self) -> &'static [Claim] {
        match self.phase {
            Phase::Probing {
                holds_host: false, ..
            } => &[Claim::Host, Claim::Service],
            Phase::Probing { .. } => &[Claim::Service],
            _ => &[],
        }
    }

    fn name(&self, claim: Claim) -> Vec<String> {
        match claim {
            Claim::Host => self.names.host(),
            Claim::Service => self.names.service(),
        }
    }

    /// Returns the records that the board holds or proposes under a name.
    fn proposed(&self, claim: Claim, link: u32) -> Vec<Record> {
        let mut records = match claim {
            Claim::Host => record::addresses(&self.names.host(), self.addresses(link)),
            Claim::Service => self.names.service_records(),
        };
        records.retain(|record| record.unique);
        records
    }
}

/// Returns the types and data of the records in tie-breaking order (§8.2.1).
fn sorted(records: impl Iterator<Item = RawRecord>) -> Vec<(u16, Vec<u8>)> {
    let mut keys: Vec<_> = records.map(|it| (it.type_code, it.data)).collect();
    keys.sort();
    keys
}
