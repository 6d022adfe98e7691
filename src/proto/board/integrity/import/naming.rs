//! Gives the buckets of an import their names in the ring.
//!
//! The boards of one ring bring the same buckets, and must choose the same names, however far apart
//! they arrive. Boards of two rings must never choose the same name, even at the same moment. So a
//! board tries `NAME`, `NAME-LABEL`, `NAME-LABEL-2` and so on:
//!
//! ```text
//! Is it in use? ──no──▶ writes a claim ──▶ lists the claims ──none by others──▶ writes the grant
//!       │ yes                                ▲  │  ╰──a grant for this bucket──▶ takes that name
//!       ╰────────────────────────────────────╯  ╰─────otherwise────────────────▶ the next name
//! ```
//!
//! Claims are written by quorum and listed completely, so of two boards at least one sees the
//! other's. A grant is written before any file, and stays for the boards that arrive later.
//! They pass it over if the ring has other files of the same names there by then.
//!
//! | Own key | Meaning |
//! |---|---|
//! | `a` name `/` ring, bucket | that bucket of that ring claims the name |
//! | the same, then `/` | it has been granted the name |

use std::time::Duration;

use bytes::Bytes;

use super::bucket_key::with_label;
use super::{Evidence, Integrity, Plan, RingTag, Source};
use crate::board::context::{Context, Notice};
use roundel_base::call::{Call, CallError, CallId, Consistency, PageRequest, Reply};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::object::history::{BucketRecord, Counter, RECORDS};
use roundel_base::object::key;
use roundel_base::remark::Remark;

/// The first letter of the keys of claims and grants.
pub(super) const CLAIMS: &str = "a";

/// The time from the service's last check of a file's bucket until the write of its record.
const WRITE_TIME_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The name is in use if the ring has a bucket, a history or files under it.
    CheckingBucket,
    CheckingHistory,
    CheckingFiles,
    Claiming,
    Listing,
    Granting,
}

/// The search for the names of a plan's buckets, beginning with the first.
#[derive(Debug)]
pub(in crate::board::integrity) struct Naming {
    plan: Plan,
    /// The number of names that were not free.
    attempt: u32,
    step: Step,
    /// The name is in use, or another bucket claims it.
    is_taken: bool,
    call: Option<CallId>,
}

/// The result of a step.
enum Progress {
    Pending,
    /// The bucket's name, and whether it is new to the ring.
    Named(String, bool),
}

impl Naming {
    pub(in crate::board::integrity) fn start(cx: &mut Context, plan: Plan) -> Self {
        let mut naming = Naming {
            plan,
            attempt: 0,
            step: Step::CheckingBucket,
            is_taken: false,
            call: None,
        };
        naming.begin_step(cx, Step::CheckingBucket, None);
        naming
    }

    fn current(&self) -> Option<(&Source, Evidence, String)> {
        let (source, (evidence, _)) = self.plan.0.first_key_value()?;
        let name = match self.attempt {
            0 => source.name.clone(),
            number => with_label(&source.name, &source.label, number),
        };
        Some((source, *evidence, name))
    }

    fn begin_step(&mut self, cx: &mut Context, step: Step, after: Option<Key>) {
        let Some((source, _, name)) = self.current() else {
            return;
        };
        let scan = |prefix: String, limit| {
            let after = after.or_else(|| Some(key::before(&prefix[..1])));
            Call::ScanItems(PageRequest {
                prefix,
                after,
                limit,
                ..PageRequest::default()
            })
        };
        let put = |end| Call::Put {
            key: key::before(&format!("{CLAIMS}{name}/{}{end}", claimant(source))),
            value: Value::Binary(Bytes::new()),
            consistency: Consistency::Quorum,
            ttl_s: None,
        };
        let call = match step {
            Step::CheckingBucket => scan(bucket_key(&name), 1),
            Step::CheckingHistory => scan(history_key(&name), 1),
            // More than one item, so that a run of tombstones does not take a scan each.
            Step::CheckingFiles => scan(format!("{}{name}/", key::OBJECTS), 64),
            Step::Claiming => put(""),
            Step::Listing => scan(CLAIMS.to_owned(), limit::PAGE_ITEMS_MAX),
            Step::Granting => put("/"),
        };
        let (id, call) = (cx.out.internal_call(), Box::new(call));
        (self.step, self.call) = (step, Some(id));
        cx.notify(Notice::Resume { id, call });
    }

    fn handle_reply(&mut self, cx: &mut Context, reply: Reply) -> Progress {
        let Some((source, evidence, name)) = self.current() else {
            return Progress::Pending;
        };
        let keeps_name = self.attempt == 0 && evidence.may_share();
        let reused = evidence.has_clash.then(|| source.name.clone());
        let (own, (items, next)) = match reply {
            Reply::Page { items, next, .. } => (claimant(source), (items, next)),
            _ => Default::default(),
        };
        let mut after = None;
        // A scan also finds longer names, which sort after the name itself.
        let has = |key: String| items.iter().any(|it| it.key.as_str() == key);
        let step = match self.step {
            Step::CheckingBucket => {
                self.is_taken = keeps_name || has(bucket_key(&name));
                self.unless_taken(Step::CheckingHistory)
            }
            Step::CheckingHistory => {
                self.is_taken = has(history_key(&name));
                self.unless_taken(Step::CheckingFiles)
            }
            Step::CheckingFiles => {
                self.is_taken = !items.is_empty();
                after = next.filter(|_| !self.is_taken);
                self.unless_taken(after.as_ref().map_or(Step::Claiming, |_| self.step))
            }
            Step::Claiming => Step::Listing,
            Step::Listing => {
                let claims = items.iter().filter_map(|it| key::rest(&it.key, CLAIMS));
                for (claimed, by) in claims.filter_map(|it| it.split_once('/')) {
                    if by.strip_suffix('/') == Some(&own) && reused.as_deref() != Some(claimed) {
                        return Progress::Named(claimed.to_owned(), true);
                    }
                    self.is_taken |= claimed == name && by != own;
                }
                after = next;
                if after.is_some() {
                    Step::Listing
                } else if keeps_name {
                    return Progress::Named(name, false);
                } else if self.is_taken {
                    // Two boards with one label would otherwise block each other at every number.
                    let skips = Id::of(format!("{own}/{name}").as_bytes()).as_bytes()[0] & 1;
                    self.attempt += 1 + u32::from(self.attempt > 1) * u32::from(skips);
                    Step::CheckingBucket
                } else {
                    Step::Granting
                }
            }
            Step::Granting => return Progress::Named(name, true),
        };
        self.begin_step(cx, step, after);
        Progress::Pending
    }

    /// A name that is in use may have been granted to this very bucket, which the claims show.
    fn unless_taken(&self, next: Step) -> Step {
        if self.is_taken { Step::Listing } else { next }
    }
}

fn bucket_key(name: &str) -> String {
    format!("{}{name}", key::BUCKETS)
}

fn history_key(name: &str) -> String {
    format!("{RECORDS}{}{name}", Counter::KIND)
}

fn claimant(source: &Source) -> String {
    format!("{:08x}{}", source.ring.0, source.name)
}

impl Integrity {
    /// Continues the search for names, if the answer to its call has arrived.
    pub(in crate::board) fn poll_calls(&mut self, cx: &mut Context) {
        let call = self.review.naming.as_ref().and_then(|it| it.call);
        if let Some(result) = call.and_then(|it| cx.out.take_answer(it)) {
            self.on_naming_reply(cx, result);
            self.advance(cx);
        }
    }

    fn on_naming_reply(&mut self, cx: &mut Context, result: Result<Reply, CallError>) {
        let reply = result.ok();
        let reply = reply.filter(|it| !matches!(it, Reply::Page { degraded: true, .. }));
        let (Some(mut naming), Some(reply), Some(ring)) =
            (self.review.naming.take(), reply, cx.ring_id())
        else {
            return self.review.retry.schedule(cx.now.time);
        };
        if let Progress::Named(name, is_claimed) = naming.handle_reply(cx, reply)
            && let Some((source, (_, staged))) = naming.plan.0.pop_first()
        {
            if name != source.name {
                cx.data.renamed_until = cx.now.time + WRITE_TIME_MAX;
                let (from, to, origin) = (source.name, name.clone(), source.ring.0);
                cx.notify(Notice::Tell(Remark::BucketRenamed { from, to, origin }));
            }
            let (ring, label) = (RingTag::of(ring), source.label);
            let named = Source {
                ring,
                name,
                label,
                is_claimed,
            };
            let buckets = &mut self.ledger.import.buckets;
            buckets.extend(staged.into_iter().map(|it| (it, named.clone())));
            if naming.plan.is_empty() {
                self.review.named_in = Some(ring);
                return self.save(cx);
            }
            naming = Naming::start(cx, naming.plan);
        }
        self.review.naming = Some(naming);
    }
}
