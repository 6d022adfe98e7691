//! Answering queries: which records to send, to whom and when. Source: RFC 6762 §5.4, §5.5, §6, §7,
//! §11.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use roundel_base::time::Time;
use roundel_wire::mdns::{DnsQuestion, Kind, Message, Received, Record, is_same};

use super::record::{additional_to, negative};
use super::schedule::DEFENCE_INTERVAL;
use super::{Origin, PORT, Responder, Subnet, response};

/// The limit on unicast replies to one address per second. A resolver needs a few for each lookup.
pub(super) const REPLIES_PER_SOURCE_MAX: u32 = 32;
/// The limit on all unicast replies per second.
pub(super) const REPLIES_MAX: u32 = 256;
/// The TTL in seconds for legacy unicast DNS clients (§6.7).
pub(super) const LEGACY_TTL: u32 = 10;
/// The random delay of an answer when other responders may answer too (§6).
const SHARED_DELAY_MS: RangeInclusive<u64> = 20..=120;
/// The random delay when the query is truncated and more known answers follow (§7.2).
const TRUNCATED_DELAY_MS: RangeInclusive<u64> = 400..=500;

impl Responder {
    pub(super) fn answer(&mut self, now: Time, origin: Origin, packet: &Received) {
        let (Origin { link, from, .. }, query) = (origin, &packet.message);
        let needs_unicast = origin.is_direct || from.port() != PORT;
        let is_on_link = self.is_on_link(link, from.ip());
        if needs_unicast && !is_on_link {
            return;
        }
        self.schedule
            .cancel_for(from.ip(), |record| is_known(query, record));
        let records = self.records(link);
        let mut answers = Vec::new();
        let mut is_only_responder = true;
        for question in &query.questions {
            let found = answers_to(question, &records);
            is_only_responder &= found.first().is_some_and(|record| record.unique);
            for record in found {
                if !answers.contains(&record) && !is_known(query, &record) {
                    answers.push(record);
                }
            }
        }
        if answers.is_empty() {
            return;
        }
        // Only multicast reaches a host in another subnet of the link (§11), or a program that
        // shares the port on this machine (§15.1).
        let unicast_reaches = is_on_link && !self.is_own_address(from.ip());
        let is_probe = !packet.claims.is_empty();
        let wants_unicast = query.questions.iter().all(|question| question.unicast);
        if needs_unicast || wants_unicast && unicast_reaches && !is_probe {
            let others = additional_to(&answers, &records);
            self.reply_directly(now, origin, query, response(answers, others));
        } else if is_probe {
            // Always defend by multicast, because the name is lost if the prober misses the reply.
            for record in answers {
                self.schedule.add_paced(now, link, record, DEFENCE_INTERVAL);
            }
        } else {
            let delay = match (packet.is_truncated, is_only_responder) {
                (true, _) => self.random_delay(TRUNCATED_DELAY_MS),
                (false, false) => self.random_delay(SHARED_DELAY_MS),
                (false, true) => Duration::ZERO,
            };
            answers.retain(|record| !self.schedule.is_recent(now, link, record));
            for record in answers {
                self.schedule
                    .add(now + delay, link, record, Some(from.ip()));
            }
        }
    }

    fn reply_directly(&mut self, now: Time, origin: Origin, query: &Message, mut reply: Message) {
        if !self.limiter.admit(now, (origin.from.ip(), 0).into(), 1) {
            return;
        }
        reply.id = query.id;
        if origin.from.port() != PORT {
            reply.questions = query.questions.clone();
            for record in reply.answers.iter_mut().chain(&mut reply.others) {
                (record.unique, record.ttl) = (false, record.ttl.min(LEGACY_TTL));
            }
        }
        self.send(origin.link, Some(origin.from), &reply);
    }

    fn is_on_link(&self, link: u32, source: IpAddr) -> bool {
        let is_link_local = match source {
            IpAddr::V4(v4) => v4.is_link_local(),
            IpAddr::V6(v6) => v6.is_unicast_link_local(),
        };
        let usual = |at: &IpAddr| (*at, if at.is_ipv4() { 24 } else { 64 });
        is_link_local
            || self.is_own_address(source)
            || match self.subnets.get(&link) {
                Some(subnets) => subnets.iter().any(|subnet| contains(*subnet, source)),
                None => self
                    .addresses(link)
                    .iter()
                    .any(|at| contains(usual(at), source)),
            }
    }
}

/// Returns the records that answer a question, or else the NSEC record that saves the querier a
/// timeout.
fn answers_to(question: &DnsQuestion, records: &[Record]) -> Vec<Record> {
    let named = records
        .iter()
        .filter(|it| is_same(&it.name, &question.name));
    let wanted = |it: &&Record| question.kind == Kind::Any || it.data.kind() == Some(question.kind);
    let mut found: Vec<Record> = named.filter(wanted).cloned().collect();
    if found.is_empty() {
        found.extend(negative(&question.name, records));
    }
    found
}

/// Returns whether the querier already has the record with at least half of its TTL left (§7.1).
fn is_known(query: &Message, record: &Record) -> bool {
    let mut known = query
        .answers
        .iter()
        .filter(|it| is_same(&it.name, &record.name));
    known.any(|it| it.data == record.data && it.ttl >= record.ttl / 2)
}

fn contains((network, bits): Subnet, address: IpAddr) -> bool {
    let common_bits = match (network, address) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        _ => return false,
    };
    common_bits >= u32::from(bits)
}
