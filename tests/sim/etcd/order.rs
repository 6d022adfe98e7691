//! The clients' history, for the search for a linearization.
//!
//! The states of the search are the positions of the ledger, each of which has the model's keys
//! with all their metadata. A write fits where the next entry has its request and yields its reply,
//! and a read fits where the model gives its reply. The search fails if no order agrees with the
//! times of the calls, or if the log has an entry that no client has sent, or has one twice.

use std::time::Duration;

use roundel_base::call::{Call, CallError, Reply, StrongCall, StrongReply};
use roundel_base::strong::etcd::{EtcdCall, EtcdError, EtcdReply, EtcdResult, LeaseId, Op};
use roundel_base::strong::request::{
    Answer, LeaseBinding, Outcome, Request, Revision, Step, Transaction,
};
use roundel_base::time::Time;

use super::brief;
use super::ledger::{Applied, Ledger};
use crate::history::{HistoryEntry, Sequential, check_linearizable};

/// The positions at which an operation is possible.
#[derive(Clone, Debug)]
enum Fit {
    /// Moves the state to one of these positions from the one before it.
    Write(Vec<usize>),
    Read(Vec<usize>),
    /// A watcher has received the events of this position.
    Event(usize),
}

impl Sequential for Fit {
    type State = usize;
    type Observed = ();

    fn apply(&self, position: usize, _: Option<&()>) -> Option<usize> {
        let (is_possible, after) = match self {
            Fit::Write(fits) => (fits.contains(&(position + 1)), position + 1),
            Fit::Read(fits) => (fits.contains(&position), position),
            Fit::Event(seen) => (position >= *seen, position),
        };
        is_possible.then_some(after)
    }
}

/// The operations of all clients.
#[derive(Default)]
pub struct History {
    answered: Vec<HistoryEntry<Fit>>,
    /// The writes with an unknown outcome, and the times of their calls.
    unanswered: Vec<(Time, Request)>,
    /// Leases by the revision of their grant, each with a time before which it must not expire.
    promises: Vec<(Revision, Time)>,
}

impl History {
    pub fn add_unanswered(&mut self, called: Time, call: &Call) {
        let request = request_of(call);
        self.unanswered.extend(request.map(|it| (called, it)));
    }

    /// Records that a watcher has received an event.
    pub fn add_event(&mut self, ledger: &Ledger, times: (Time, Time), revision: Revision) {
        self.push(times, Fit::Event(ledger.position(revision)));
    }

    /// Records a call with a definite reply.
    ///
    /// # Panics
    /// If the model gives that reply at no position.
    pub fn add(
        &mut self,
        ledger: &Ledger,
        times: (Time, Time),
        call: &Call,
        reply: &Result<Reply, CallError>,
    ) {
        let request = request_of(call);
        let fits = match (&request, call, reply) {
            (Some(request), ..) => positions(ledger, |it| {
                yields(&it.answer, reply) && it.request == *request
            }),
            (_, Call::Get { key, .. }, reply) => {
                let found = match reply {
                    Ok(Reply::Value { value, version, .. }) => Some(((*version).into(), value)),
                    Err(CallError::NotFound) => None,
                    other => panic!("a get is answered by {}", brief(other)),
                };
                positions(ledger, |it| {
                    let item = it.after.items.get(key);
                    item.map(|it| (it.mod_revision, &it.value)) == found
                })
            }
            (_, Call::Strong(StrongCall::Etcd(call)), Ok(Reply::Strong(StrongReply::Etcd(it)))) => {
                check_read(ledger, call, it);
                if let (EtcdCall::KeepAlive(id), Ok(EtcdResult::KeptAlive(Some(_)))) =
                    (call, &it.result)
                {
                    self.promise(ledger, it.revision, *id, times.0);
                }
                vec![ledger.position(it.revision)]
            }
            _ => Vec::new(),
        };
        assert!(
            !fits.is_empty(),
            "the log does not explain that {}\n  is answered by {}",
            brief(call),
            brief(reply)
        );
        if let Some(granted) = granted_lease(call, reply) {
            let id = ledger.at(granted).leases[&granted].id;
            self.promise(ledger, granted, id, times.0);
        }
        match request {
            Some(_) => self.push(times, Fit::Write(fits)),
            None => self.push(times, Fit::Read(fits)),
        }
    }

    /// # Panics
    /// If the history is not linearizable, or a lease has expired early.
    pub fn check(&self, ledger: &Ledger) {
        let unanswered = |called, fits| HistoryEntry {
            called,
            answered: Time(u64::MAX),
            op: Fit::Write(fits),
            observed: None,
        };
        let mut entries = self.answered.clone();
        for (called, request) in &self.unanswered {
            let fits = positions(ledger, |it| it.request == *request);
            entries.extend((!fits.is_empty()).then(|| unanswered(*called, fits)));
        }
        for (position, entry) in ledger.applied.iter().enumerate().skip(1) {
            if let Request::End(leases) = &entry.request {
                let mut promises = self.promises.iter().filter(|it| leases.contains(&it.0));
                let broken = promises.find(|(_, until)| entry.at < *until);
                assert_eq!(broken, None, "a lease expires at {:?}", entry.at);
            }
            // The leader proposes the other entries by itself.
            if !matches!(entry.request, Request::Transact(_) | Request::Etcd(_)) {
                entries.push(unanswered(Time::ZERO, vec![position]));
            }
        }
        if let Err(why) = check_linearizable(&entries) {
            panic!("etcd's API, by positions in the ledger: {why}");
        }
    }

    fn push(&mut self, (called, answered): (Time, Time), op: Fit) {
        self.answered.push(HistoryEntry {
            called,
            answered,
            op,
            observed: Some(()),
        });
    }

    /// Records that a lease was granted or renewed at a revision, by a call sent at `called`.
    fn promise(&mut self, ledger: &Ledger, revision: Revision, id: LeaseId, called: Time) {
        let model = ledger.at(revision);
        let lease = model.granted_at(id).expect("the reply was checked");
        let ttl = Duration::from_secs(model.leases[&lease].ttl_s.into());
        self.promises.push((lease, called + ttl));
    }
}

fn positions(ledger: &Ledger, fits: impl Fn(&Applied) -> bool) -> Vec<usize> {
    let all = 0..ledger.applied.len();
    all.filter(|at| fits(&ledger.applied[*at])).collect()
}

/// The request with which a call enters the log, or `None` for a read.
fn request_of(call: &Call) -> Option<Request> {
    let (conditions, step) = match call.clone() {
        Call::Put { key, value, .. } => (Vec::new(), Step::Put(key, value, LeaseBinding::Free)),
        Call::Remove { key, .. } => (Vec::new(), Step::Remove(key)),
        Call::Strong(StrongCall::Write { conditions, step }) => (conditions, step),
        Call::Strong(StrongCall::Transact(it)) => return Some(Request::Transact(it)),
        Call::Strong(StrongCall::Etcd(it)) if it.is_write() => return Some(Request::Etcd(it)),
        _ => return None,
    };
    Some(Request::Transact(Transaction {
        conditions,
        then: vec![step],
        otherwise: Vec::new(),
    }))
}

/// Whether a write with this answer has this reply.
fn yields(answer: &Answer, reply: &Result<Reply, CallError>) -> bool {
    match (answer, reply) {
        (Answer::Etcd(revision, result), Ok(Reply::Strong(StrongReply::Etcd(reply)))) => {
            *revision == reply.revision && *result == reply.result
        }
        (_, Ok(Reply::Strong(StrongReply::Done { answer: got, .. }))) => answer == got,
        (
            Answer::Done {
                revision,
                unmet: None,
                results,
            },
            Ok(Reply::Written {
                version, existed, ..
            }),
        ) => *revision == (*version).into() && *existed == (*results == [Outcome::Removed(true)]),
        (Answer::Done { unmet, .. }, Err(CallError::Unmet { version, .. })) => {
            unmet.as_ref().map(|it| it.1) == Some(version.map(Revision::from))
        }
        (Answer::Over(lease), Err(CallError::Over(got))) => lease.0 == *got,
        _ => false,
    }
}

/// The revision at which a call has granted a lease, if it has.
fn granted_lease(call: &Call, reply: &Result<Reply, CallError>) -> Option<Revision> {
    match (call, reply.as_ref().ok()?) {
        (Call::Strong(StrongCall::Write { step, .. }), Reply::Written { version, .. }) => {
            matches!(step, Step::Put(_, _, LeaseBinding::Granted(_))).then(|| (*version).into())
        }
        (_, Reply::Strong(StrongReply::Etcd(it))) => {
            matches!(it.result, Ok(EtcdResult::Granted { .. })).then_some(it.revision)
        }
        _ => None,
    }
}

/// Checks that all of a reply, however many frames it took, is the model's at its one revision.
fn check_read(ledger: &Ledger, call: &EtcdCall, reply: &EtcdReply) {
    let past = match call {
        EtcdCall::Txn(txn) => match &txn.success[..] {
            [Op::Range(range)] if range.revision > 0 => Some(Revision(range.revision as u64)),
            _ => None,
        },
        _ => None,
    };
    let mut found = reply.result.clone();
    match (&mut found, past) {
        (Err(EtcdError::Compacted(first)), Some(past)) => {
            return ledger.check_compacted(Revision(past.0 + 1), *first, reply.revision);
        }
        // The leader no longer renews a lease whose expiry it has proposed.
        (Ok(EtcdResult::KeptAlive(None)), _) => return,
        (Ok(EtcdResult::TimeToLive(Some(status))), _) => {
            assert!(status.remaining_s <= status.granted_s, "{status:?}");
            status.remaining_s = 0;
        }
        _ => {}
    }
    let expected = match past.unwrap_or(reply.revision) {
        revision if revision > reply.revision => Err(EtcdError::FutureRevision),
        revision => ledger.at(revision).read(call),
    };
    assert!(
        found == expected,
        "at {:?}, {}\n  is answered by {}\n  instead of {}",
        reply.revision,
        brief(call),
        brief(&found),
        brief(&expected)
    );
}
