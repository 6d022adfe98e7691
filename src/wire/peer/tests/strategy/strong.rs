//! Proptest strategies for messages about strong keys.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::etcd;
use super::{bytes, id, key, text};
use crate::peer::strong::{
    Body, ClientOp, ClientReply, ClientRequest, Consensus, LogReport, LogSummary, Part, Stats,
    Strong, Voters,
};
use roundel_base::item::Value;
use roundel_base::member::ClusterId;
use roundel_base::strong::capacity::{Limit, Usage};
use roundel_base::strong::request::{
    Answer, Condition, LeaseBinding, LeaseInfo, Outcome, Request, Revision, Step, Transaction,
    WatchPage,
};
use roundel_base::strong::{
    self as base, Ballot, Command, Entry, LogId, LogPosition, Snapshot, Voter,
};

fn revision() -> impl Strategy<Value = Revision> {
    any::<u64>().prop_map(Revision)
}

fn value() -> impl Strategy<Value = Value> {
    bytes(100).prop_map(Value::Json)
}

fn ballot() -> impl Strategy<Value = Ballot> {
    (any::<u64>(), id()).prop_map(|(round, board)| Ballot { round, board })
}

fn end() -> impl Strategy<Value = LogPosition> {
    (ballot(), any::<u64>()).prop_map(|(ballot, place)| LogPosition { ballot, place })
}

fn voter() -> impl Strategy<Value = Voter> {
    (id(), any::<[u8; 8]>()).prop_map(|(board, log)| Voter {
        board,
        log: LogId(log),
    })
}

fn voters() -> impl Strategy<Value = base::Voters> {
    (vec(voter(), 0..3), vec(voter(), 0..3)).prop_map(|(before, now)| base::Voters { before, now })
}

fn entry() -> impl Strategy<Value = Entry> {
    let command = prop_oneof![
        Just(Command::Begin),
        voters().prop_map(Command::Voters),
        bytes(100).prop_map(Command::Act),
    ];
    (ballot(), command).prop_map(|(ballot, command)| Entry { ballot, command })
}

fn consensus() -> impl Strategy<Value = Consensus> {
    let numbers = any::<[u64; 2]>();
    prop_oneof![
        (ballot(), voter(), end(), any::<u64>()).prop_map(|(ballot, voter, end, decided)| {
            Consensus::RequestVote {
                ballot,
                voter,
                end,
                decided,
            }
        }),
        (ballot(), voter(), end(), any::<u64>(), vec(entry(), 0..4)).prop_map(
            |(ballot, voter, end, from, tail)| Consensus::Vote {
                ballot,
                voter,
                end,
                from,
                tail,
            }
        ),
        (
            ballot(),
            voter(),
            [end(), end()],
            vec(entry(), 0..4),
            numbers
        )
            .prop_map(
                |(ballot, voter, [kept, before], entries, [decided, round])| Consensus::Append {
                    ballot,
                    voter,
                    kept,
                    before,
                    entries,
                    decided,
                    round,
                }
            ),
        (ballot(), voter(), option::of(any::<u64>()), numbers).prop_map(
            |(ballot, voter, matched, [hint, round])| Consensus::Appended {
                ballot,
                voter,
                matched,
                hint,
                round,
            }
        ),
        (ballot(), voter(), end(), voters(), bytes(200)).prop_map(
            |(ballot, voter, end, voters, state)| Consensus::Install {
                ballot,
                voter,
                snapshot: Snapshot { end, voters },
                state,
                round: 1,
            }
        ),
        voter().prop_map(|voter| Consensus::CheckIn { voter }),
        (voter(), ballot(), end(), end()).prop_map(|(voter, promised, acked, end)| {
            Consensus::Known {
                voter,
                promised,
                acked,
                end,
            }
        }),
        ballot().prop_map(|promised| Consensus::Refused { promised }),
    ]
}

fn condition() -> impl Strategy<Value = Condition> {
    prop_oneof![
        (key(), option::of(revision())).prop_map(|(key, at)| Condition::Version(key, at)),
        revision().prop_map(Condition::Held),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let binding = prop_oneof![
        Just(LeaseBinding::Free),
        any::<u32>().prop_map(LeaseBinding::Granted),
        revision().prop_map(LeaseBinding::Lease),
    ];
    prop_oneof![
        (key(), value(), binding).prop_map(|(key, value, binding)| Step::Put(key, value, binding)),
        key().prop_map(Step::Get),
        key().prop_map(Step::Remove),
    ]
}

fn request() -> impl Strategy<Value = Request> {
    let parts = (vec(condition(), 0..3), vec(step(), 0..3), vec(step(), 0..3));
    let adopted = (vec((key(), value()), 0..3), any::<bool>());
    prop_oneof![
        parts.prop_map(|(conditions, then, otherwise)| {
            Request::Transact(Transaction {
                conditions,
                then,
                otherwise,
            })
        }),
        vec(revision(), 0..4).prop_map(Request::End),
        Just(Request::Raise),
        etcd::call().prop_map(Request::Etcd),
        adopted.prop_map(|(items, is_last)| Request::Adopt { items, is_last }),
    ]
}

fn client_op() -> impl Strategy<Value = ClientOp> {
    let watched = (
        text(40),
        option::of(revision()),
        option::of(key()),
        any::<u32>(),
    );
    prop_oneof![
        request().prop_map(ClientOp::Act),
        (key(), any::<bool>()).prop_map(|(key, may_be_old)| ClientOp::Read { key, may_be_old }),
        watched.prop_map(|(prefix, since, after, wait_ms)| ClientOp::Watch {
            prefix,
            since,
            after,
            wait_ms,
        }),
        revision().prop_map(ClientOp::Renew),
        Just(ClientOp::Figures),
        (text(40), option::of(key()))
            .prop_map(|(prefix, before)| ClientOp::ListReverse { prefix, before }),
        etcd::call().prop_map(ClientOp::Etcd),
        (etcd::large_reply(), any::<u32>())
            .prop_map(|(reply, offset)| ClientOp::Chunk { reply, offset }),
        (key(), id(), any::<u32>()).prop_map(|(key, holder, wait_ms)| ClientOp::Queue {
            key,
            holder,
            wait_ms
        }),
    ]
}

fn client_request() -> impl Strategy<Value = ClientRequest> {
    (id(), any::<[u64; 3]>(), any::<u8>(), client_op()).prop_map(
        |(board, [start, number, heard], hops, wish)| ClientRequest {
            board,
            start,
            number,
            heard,
            hops,
            wish,
        },
    )
}

fn answer() -> impl Strategy<Value = Answer> {
    let found = option::of((value(), revision()));
    let outcome = prop_oneof![
        Just(Outcome::Put),
        found.prop_map(Outcome::Found),
        any::<bool>().prop_map(Outcome::Removed),
    ];
    let unmet = option::of((condition(), option::of(revision())));
    prop_oneof![
        (revision(), unmet, vec(outcome, 0..3)).prop_map(|(revision, unmet, results)| {
            Answer::Done {
                revision,
                unmet,
                results,
            }
        }),
        revision().prop_map(Answer::Over),
        Just(Answer::Full),
        (revision(), etcd::result()).prop_map(|(at, result)| Answer::Etcd(at, result)),
        (0..9usize).prop_map(Answer::Ended),
    ]
}

fn client_reply() -> impl Strategy<Value = ClientReply> {
    let items = vec((key(), option::of(value()), revision()), 0..3);
    let page = (items, any::<bool>(), revision(), option::of(key()));
    prop_oneof![
        (answer(), any::<u8>()).prop_map(|(answer, copies)| ClientReply::Done { answer, copies }),
        (revision(), etcd::result()).prop_map(|(at, result)| ClientReply::Etcd(at, result)),
        (etcd::large_reply(), any::<u32>(), bytes(40)).prop_map(|(reply, offset, bytes)| {
            ClientReply::Chunk {
                reply,
                offset,
                bytes,
            }
        }),
        (option::of((value(), revision())), any::<u8>())
            .prop_map(|(found, copies)| ClientReply::Value { found, copies }),
        page.prop_map(|(items, whole, since, next)| {
            let lease_info = LeaseInfo {
                ttl_s: since.0 as u32,
                is_locked: whole,
            };
            ClientReply::Seen(WatchPage {
                leased: next.iter().cloned().zip([lease_info]).collect(),
                ordinary: next.iter().cloned().collect(),
                items,
                whole,
                since,
                next,
            })
        }),
        option::of(any::<u32>()).prop_map(ClientReply::Lease),
        (revision(), any::<[u64; 3]>()).prop_map(|(revision, [items, bytes, leases])| {
            ClientReply::Figures(Stats {
                revision,
                items,
                bytes,
                leases,
            })
        }),
        text(80).prop_map(ClientReply::Refused),
        Just(ClientReply::Ordinary),
        Just(ClientReply::Turn),
        proptest::sample::select(Limit::ALL.to_vec()).prop_map(ClientReply::NoRoom),
    ]
}

fn log_report() -> impl Strategy<Value = LogReport> {
    let name = option::of(voter().prop_map(|voter| voter.log));
    let log =
        (name, end(), voters()).prop_map(|(name, end, voters)| LogSummary { name, end, voters });
    let parts = (any::<u64>(), option::of(log), vec(id(), 0..3));
    parts.prop_map(|(number, log, lost)| LogReport { number, log, lost })
}

pub(super) fn strong() -> impl Strategy<Value = Strong> {
    let part = (any::<u64>(), any::<[u32; 2]>(), bytes(200));
    let voters = (vec(id(), 0..4), any::<u64>(), option::of(id()));
    let number = any::<u64>();
    let body = prop_oneof![
        consensus().prop_map(|message| Body::Consensus(Box::new(message))),
        part.prop_map(|(number, [from, length], bytes)| {
            Body::Part(Part {
                number,
                from,
                length,
                bytes,
            })
        }),
        (number, any::<u32>()).prop_map(|(number, from)| Body::Taken { number, from }),
        Just(Body::Who),
        voters.prop_map(|(boards, since, leader)| {
            Body::Voters(Voters {
                boards,
                since,
                leader,
            })
        }),
        vec(id(), 0..4).prop_map(|with| Body::Begin { with }),
        id().prop_map(Body::Granted),
        Just(Body::Found),
        Just(Body::Recover),
        number.prop_map(Body::Inquire),
        log_report().prop_map(|account| Body::Account(Box::new(account))),
        any::<[u64; 3]>().prop_map(|[keys, bytes, leases]| Body::Usage(Usage {
            keys,
            bytes,
            leases
        })),
        Just(Body::Pauses),
        Just(Body::Lead),
        any::<bool>().prop_map(Body::Votes),
        client_request().prop_map(|ask| Body::Ask(Box::new(ask))),
        client_request().prop_map(|ask| Body::Ask(Box::new(ask))),
        (id(), number).prop_map(|(board, number)| Body::Heard { board, number }),
        (id(), number, client_reply()).prop_map(|(board, number, told)| Body::Told {
            board,
            number,
            told: Box::new(told),
        }),
        (id(), number, client_reply()).prop_map(|(board, number, told)| Body::Told {
            board,
            number,
            told: Box::new(told),
        }),
    ];
    (any::<[u8; 16]>(), any::<u16>(), body).prop_map(|(ring, epoch, body)| Strong {
        ring: ClusterId(ring),
        epoch,
        body,
    })
}
