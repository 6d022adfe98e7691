//! Stray puts: values that this board accepted below `strong/` while it ran a release without
//! strong keys, although the ring had them. That release stored them as ordinary items.
//!
//! Once after each start, the board scans for ordinary items below `strong/` that it stamped
//! itself. It adopts each one whose strong key does not exist, and reports each one whose strong
//! key has another value.
//!
//! Items from before the ring had strong keys were adopted by the first leader, and are still
//! stored. They must not bring back a key that was removed since. So the board stores a mark: its
//! own stamps up to the mark are reconciled. A board without a mark cannot tell the two kinds
//! apart, and only reports.
//!
//! ```text
//! Idle ─the ring has strong keys─▶ Due ─▶ Scanning ⇄ Comparing ─▶ Done
//!                                   ▲────────a failure────╯
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundel_base::call::{CallId, Event, PageRequest, Reply, Trouble};
use roundel_base::item::{Item, Key};
use roundel_base::limit;
use roundel_base::member::ClusterId;
use roundel_base::store::{Batch, Change, META_RECONCILED};
use roundel_base::strong::request::{Answer, Condition, Request, Revision, Step, Tie, Transaction};
use roundel_base::strong::{LOCKS, PREFIX};
use roundel_base::time::{Now, Time};
use roundel_base::version::Stamp;
use roundel_wire::peer::strong::{Told, Wish};

use super::Strong;
use super::form::Form;
use super::tend::{INNER, take_answer};
use crate::board::context::{Context, Notice, StorePurpose};

/// The first scan waits this long, so that boards that start together have found each other.
const START_DELAY: Duration = Duration::from_secs(5);
/// The delay after a failure, and while a board that may have a stray put is offline.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Puts that were not adopted are listed among the board's problems for this long.
const SHOWN_TIME: Duration = Duration::from_secs(24 * 3_600);
/// Keys that are named in that problem.
const NAMED_MAX: usize = 8;
/// Keys that are remembered for it, and for which an event is raised.
const REJECTED_MAX: usize = 1_000;

/// This board's ordinary puts with stamps up to `stamp` are reconciled with the keys of `ring`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Mark {
    ring: ClusterId,
    stamp: Stamp,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Due(Time),
    Scanning(CallId),
    /// The last of `items` is being compared or adopted. The next page begins after `next`.
    Comparing {
        items: Vec<Item>,
        next: Option<Key>,
    },
    Done,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Strays {
    stage: Stage,
    mark: Option<Mark>,
    /// This board took part in founding the voters, whose first leader adopts all earlier puts.
    expects_adoption: bool,
    /// A stray put was found, so the mark has to advance.
    has_found: bool,
    /// The keys of the puts that were not adopted, and until when they are reported.
    rejected: BTreeSet<Key>,
    shown_until: Time,
}

impl Strays {
    pub(super) fn due(&self) -> Option<Time> {
        match self.stage {
            Stage::Due(at) => Some(at),
            _ => None,
        }
    }

    pub(super) fn is_scan(&self, call: CallId) -> bool {
        matches!(self.stage, Stage::Scanning(scan) if scan == call)
    }

    pub(super) fn expect_adoption(&mut self) {
        self.expects_adoption = true;
    }

    /// Starts over in another ring. A scan that is under way ends first.
    pub(super) fn restart(&mut self) {
        self.expects_adoption = false;
        if !matches!(self.stage, Stage::Scanning(_)) {
            self.stage = Stage::Idle;
        }
    }

    pub(super) fn retry(&mut self, now: Now) {
        self.stage = Stage::Due(now.time + RETRY_DELAY);
    }

    pub(super) fn trouble(&self, now: Now) -> Option<Trouble> {
        (now.time < self.shown_until).then(|| {
            let names = self.rejected.iter().take(NAMED_MAX).map(Key::to_string);
            Trouble::StrongPutsNotAdopted {
                names: names.collect(),
                count: self.rejected.len(),
            }
        })
    }

    fn marked_stamp(&self, cx: &Context) -> Option<Stamp> {
        let mark = self.mark.filter(|mark| cx.is_ring(&mark.ring));
        mark.map(|mark| mark.stamp)
    }

    /// Reports a put that is not adopted. `kept` is the version of the strong key, if it exists.
    fn reject(&mut self, cx: &mut Context, now: Now, item: Item, kept: Option<Revision>) {
        self.shown_until = now.time + SHOWN_TIME;
        if self.rejected.len() < REJECTED_MAX && self.rejected.insert(item.key.clone()) {
            cx.counters.count("conflicts");
            cx.out.events.push_back(Event::Conflict {
                key: item.key,
                kept: kept.unwrap_or_default().into(),
                lost: item.record.version,
            });
        }
    }

    fn store_mark(&mut self, cx: &mut Context) {
        let Some(ring) = cx.ring() else {
            return;
        };
        let stamp = cx.clock.high_water();
        let mark = Mark { ring, stamp };
        self.mark = Some(mark);
        let bytes = postcard::to_allocvec(&mark).expect("a mark has a plain form");
        let store = cx.out.store(Batch {
            changes: vec![Change::Meta {
                name: META_RECONCILED,
                value: Some(bytes.into()),
            }],
            // After a rollback the other release draws its stamps above this.
            high_water: Some(stamp),
            ..Batch::default()
        });
        cx.stores.insert(store, StorePurpose::StrongNote);
    }
}

impl Strong {
    /// Restores the mark from storage. One that cannot be read counts as missing.
    pub(in crate::board) fn restore_stray_mark(&mut self, bytes: &[u8]) {
        self.strays.mark = postcard::from_bytes(bytes).ok();
    }

    /// Schedules the scan once this board knows that its ring has strong keys.
    pub(super) fn plan_strays(&mut self, cx: &mut Context, now: Now) {
        let is_founded = self.card.note.is_founded && self.search.founding.is_none();
        if !matches!(self.strays.stage, Stage::Idle) || !is_founded {
            return;
        }
        self.strays.stage = if cx.is_diskless() {
            Stage::Done
        } else if self.strays.expects_adoption {
            self.strays.store_mark(cx);
            Stage::Done
        } else {
            Stage::Due(now.time + START_DELAY)
        };
    }

    pub(super) fn strays_late(&mut self, cx: &mut Context, now: Now) {
        if self.strays.due().is_none_or(|at| at > now.time) {
            return;
        }
        if cx.ring().is_none() || !self.card.note.is_founded {
            self.strays.stage = Stage::Idle;
        } else if cx.absent_holders().is_empty() {
            self.scan_strays(cx, None);
        } else {
            self.strays.retry(now);
        }
    }

    fn scan_strays(&mut self, cx: &mut Context, after: Option<Key>) {
        let call = CallId(INNER | cx.out.draw());
        self.strays.stage = Stage::Scanning(call);
        let page = PageRequest {
            prefix: PREFIX.into(),
            after,
            limit: limit::PAGE_ITEMS_MAX,
        };
        cx.notify(Notice::Scan { call, page });
    }

    /// Handles the page of the scan, if it has arrived.
    pub(super) fn end_stray_scan(&mut self, cx: &mut Context, now: Now) {
        let Stage::Scanning(call) = self.strays.stage else {
            return;
        };
        match take_answer(cx, call) {
            None => return,
            Some(Ok(Reply::Page {
                mut items,
                next,
                degraded: false,
                ..
            })) if self.card.note.is_founded => {
                let marked = self.strays.marked_stamp(cx);
                items.retain(|item| {
                    let version = item.record.version;
                    version.node == cx.me && Some(version.stamp) > marked
                });
                self.strays.has_found |= !items.is_empty();
                self.strays.stage = Stage::Comparing { items, next };
                self.compare_next_stray(cx, now);
            }
            Some(_) => self.strays.retry(now),
        }
        self.work(cx, now);
    }

    fn compare_next_stray(&mut self, cx: &mut Context, now: Now) {
        let Stage::Comparing { items, next } = &mut self.strays.stage else {
            return;
        };
        if let Some(item) = items.last() {
            let (key, may_be_old) = (item.key.clone(), false);
            self.ask_about_stray(cx, now, Wish::Read { key, may_be_old });
        } else if let Some(after) = next.take() {
            self.scan_strays(cx, Some(after));
        } else {
            if self.strays.has_found || self.strays.marked_stamp(cx).is_none() {
                self.strays.store_mark(cx);
            }
            self.strays.stage = Stage::Done;
        }
    }

    fn ask_about_stray(&mut self, cx: &mut Context, now: Now, wish: Wish) {
        let asked = self.wish(cx, now, None, Form::Stray, wish, limit::OPERATION_TIME_MAX);
        if asked.is_err() {
            self.strays.retry(now);
        }
    }

    /// Handles the voters' answer to the read, or to the adoption, of the current item.
    pub(super) fn stray_answered(&mut self, cx: &mut Context, now: Now, told: Told) {
        let has_mark = self.strays.marked_stamp(cx).is_some();
        let Stage::Comparing { items, .. } = &mut self.strays.stage else {
            return;
        };
        let Some(item) = items.pop() else {
            return;
        };
        // The key of a lock would never expire.
        let may_adopt = has_mark && !item.key.as_str().starts_with(LOCKS);
        match (told, item.record.value.clone()) {
            (Told::Value { found: None, .. }, Some(value)) if may_adopt => {
                let key = item.key.clone();
                items.push(item);
                let request = Request::Transact(Transaction {
                    conditions: vec![Condition::Version(key.clone(), None)],
                    then: vec![Step::Put(key, value, Tie::Free)],
                    ..Transaction::default()
                });
                return self.ask_about_stray(cx, now, Wish::Act(request));
            }
            (Told::Value { found, .. }, value) => {
                let (found, kept) = found.unzip();
                if found != value {
                    self.strays.reject(cx, now, item, kept);
                }
            }
            (Told::Done { answer, .. }, _) => match answer {
                Answer::Done { unmet: None, .. } => {}
                Answer::Done {
                    unmet: Some((_, kept)),
                    ..
                } => self.strays.reject(cx, now, item, kept),
                _ => self.strays.reject(cx, now, item, None),
            },
            (Told::NoRoom(_), _) => self.strays.reject(cx, now, item, None),
            // The key had no room among the strong keys, so the put is in effect.
            (Told::Ordinary, _) => {}
            _ => return self.strays.retry(now),
        }
        self.compare_next_stray(cx, now);
    }
}
