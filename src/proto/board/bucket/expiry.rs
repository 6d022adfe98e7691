//! Removes the values whose deadline has passed. Reads hide them from the deadline on.
//!
//! Each replica queues the nearest deadlines of what it commits. A pass over its store finds the
//! others: after a start, and when one that did not fit the queue is due. The first online replica
//! of a key writes the tombstone, and the others wait their turn in case it does not.
//!
//! One wrong clock must remove nothing. So a board that has heard no other board's clock also waits
//! until it has run for the value's whole time to live, unless it is the only one in its ring.
//!
//! Followers are told at the deadline, because the tombstone may have to wait for a quorum.
//!
//! The tombstone's version is directly above the value's (`base/expiry`), so it is the same from
//! every board, and removes no later write.

use super::background::BackgroundKind;
use super::*;
use crate::board::context::{Rejoin, Timer};
use roundel_base::expiry::{deadline_ms, tombstone_of, with_deadline};
use roundel_base::store::ItemFilter;
use roundel_wire::peer::follow::Commit;

/// The deadlines that are kept in memory.
const QUEUED_MAX: usize = 8_192;
/// Each replica waits this much longer than the one before it. A failed removal is repeated after
/// the same time.
const TURN_MS: u64 = 10_000;
/// Removals that are due within this time share their commits.
const BATCH_MS: u64 = 200;
/// A value is committed within this time of its timestamp.
const COMMIT_MS: u64 = 1_000;
/// The clocks may be set at any time, so they are read again after this long.
const CHECK_MS_MAX: u64 = 10_000;
/// After a start, the other boards have this long to report their clocks.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The pause after a pass, and what each of its pages adds.
const PASS_PAUSE: Duration = Duration::from_secs(5);
const PAUSE_PER_PAGE: Duration = Duration::from_millis(100);

/// The deadlines of the values in this board's store.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// The time at which each key is looked at next, in milliseconds since 1970.
    queue: BTreeSet<(u64, Key)>,
    queued: BTreeMap<Key, Queued>,
    /// The earliest deadline that the store may have outside the queue.
    unqueued_ms: Option<u64>,
    pass: Option<Pass>,
    next_pass: Time,
    /// The time for which the timer is armed.
    armed: Option<Time>,
}

#[derive(Clone, Copy, Debug)]
struct Queued {
    version: Version,
    /// The key's time in the queue.
    due_ms: u64,
    /// When this board first saw the version.
    seen: Time,
}

#[derive(Debug, Default)]
struct Pass {
    after: Option<Key>,
    pages: u32,
    is_loading: bool,
}

impl Deadlines {
    /// Notes a version that the store has had. Commits may arrive out of order.
    fn note(&mut self, seen: Time, key: &Key, version: Version) {
        if self.queued.get(key).is_some_and(|it| it.version >= version) {
            return;
        }
        self.remove(key);
        if let Some(due_ms) = deadline_ms(&version) {
            self.insert(
                key.clone(),
                Queued {
                    version,
                    due_ms,
                    seen,
                },
            );
        }
    }

    fn insert(&mut self, key: Key, queued: Queued) {
        self.queue.insert((queued.due_ms, key.clone()));
        self.queued.insert(key, queued);
        if self.queue.len() > QUEUED_MAX
            && let Some((last_ms, key)) = self.queue.pop_last()
        {
            self.queued.remove(&key);
            self.unqueued_ms = Some(self.unqueued_ms.map_or(last_ms, |it| it.min(last_ms)));
        }
    }

    fn remove(&mut self, key: &Key) -> Option<Queued> {
        let (key, queued) = self.queued.remove_entry(key)?;
        self.queue.remove(&(queued.due_ms, key));
        Some(queued)
    }

    /// Loads the next page of a pass, if one is running or due.
    fn continue_pass(&mut self, cx: &mut Context, now_ms: u64) {
        let is_due = self.unqueued_ms.is_some_and(|it| it <= now_ms);
        if self.pass.is_none() && is_due && self.next_pass <= cx.now.time {
            (self.pass, self.unqueued_ms) = (Some(Pass::default()), None);
        }
        if let Some(pass) = self.pass.as_mut().filter(|it| !it.is_loading) {
            pass.is_loading = true;
            let load = Load::Heads {
                after: pass.after.clone(),
                prefix: String::new(),
                which: ItemFilter::Client,
                items_max: limit::PAGE_ITEMS_MAX,
                whole_max: 0,
            };
            cx.load(load, LoadPurpose::Expiry);
        }
    }

    /// Arms the timer for the next deadline, unless it fires earlier.
    fn arm(&mut self, cx: &mut Context) {
        let queued_ms = self.queue.first().map(|it| it.0);
        let pass_ms = self.pass.as_ref().map(|_| 0);
        let Some(due_ms) = [queued_ms, pass_ms, self.unqueued_ms]
            .into_iter()
            .flatten()
            .min()
        else {
            return;
        };
        let wait_ms = cx.median_ms().map(|now_ms| due_ms.saturating_sub(now_ms));
        let wait_ms = wait_ms.map_or(CHECK_MS_MAX, |it| it.clamp(BATCH_MS, CHECK_MS_MAX));
        let at = cx.now.time + Duration::from_millis(wait_ms);
        if self.armed.is_none_or(|armed| at < armed) {
            self.armed = Some(at);
            cx.rearm(at, Timer::Expiry);
        }
    }
}

impl Bucket {
    /// Drops the queue, and has a pass find the deadlines that the store holds.
    pub(in crate::board) fn find_deadlines(&mut self, cx: &mut Context) {
        if cx.files.has_readings {
            self.deadlines = Deadlines {
                unqueued_ms: Some(0),
                ..Deadlines::default()
            };
            self.deadlines.arm(cx);
        }
    }

    pub(in crate::board) fn track_deadlines(&mut self, cx: &mut Context, commits: &[Commit]) {
        if cx.files.has_readings {
            (commits.iter()).for_each(|it| self.deadlines.note(cx.now.time, &it.key, it.version));
            self.deadlines.arm(cx);
        }
    }

    pub(in crate::board) fn on_expiry_page(
        &mut self,
        cx: &mut Context,
        loaded: Result<Loaded, StoreError>,
    ) {
        let deadlines = &mut self.deadlines;
        let Some(Pass { pages, .. }) = deadlines.pass.take_if(|it| it.is_loading) else {
            return;
        };
        deadlines.next_pass = cx.now.time + PASS_PAUSE + PAUSE_PER_PAGE * pages;
        match loaded {
            Ok(Loaded::Heads { heads, next }) => {
                (heads.iter())
                    .for_each(|(key, head)| deadlines.note(cx.now.time, key, head.version));
                deadlines.pass = next.map(|after| Pass {
                    after: Some(after),
                    pages: pages + 1,
                    is_loading: false,
                });
            }
            _ => deadlines.unqueued_ms = Some(0),
        }
        self.start_removals(cx);
    }

    /// Handles the timer.
    pub(in crate::board) fn remove_expired(&mut self, cx: &mut Context) {
        self.deadlines.armed = None;
        self.start_removals(cx);
    }

    fn start_removals(&mut self, cx: &mut Context) {
        let is_settled = cx.phase == Phase::Joined
            && cx.now.time >= cx.started + SETTLE_TIME
            && !(cx.is_discarding || cx.rejoin != Rejoin::No);
        if let Some(now_ms) = cx.median_ms().filter(|_| is_settled) {
            let mut removals = Vec::new();
            while !self.operations.background.is_full() {
                let Some((_, key)) = self.deadlines.queue.first().filter(|it| it.0 <= now_ms)
                else {
                    self.deadlines.continue_pass(cx, now_ms);
                    break;
                };
                let Queued {
                    version, due_ms, ..
                } = self.deadlines.queued[key];
                removals.extend((Some(due_ms) == deadline_ms(&version)).then(|| Commit {
                    key: key.clone(),
                    version: tombstone_of(version),
                    is_removal: true,
                }));
                self.remove_value(cx, key.clone(), now_ms);
            }
            if !removals.is_empty() {
                cx.notify(Notice::DeadlinesPassed(removals));
            }
        }
        self.deadlines.arm(cx);
    }

    /// Removes a value that is due, if it is this board's turn. A hinted write is left to the
    /// replica that receives it.
    fn remove_value(&mut self, cx: &mut Context, key: Key, now_ms: u64) {
        let Some(queued) = self.deadlines.remove(&key) else {
            return;
        };
        let replicas = cx.view().map(|view| view.target(&key.point()));
        let mut online = replicas.into_iter().flatten().filter(|id| cx.is_online(id));
        let Some(turn) = online.position(|id| id == cx.me) else {
            return;
        };
        let (version, due_ms) = (queued.version, now_ms + TURN_MS * turn.max(1) as u64);
        self.deadlines
            .insert(key.clone(), Queued { due_ms, ..queued });
        let deadline = deadline_ms(&version).unwrap_or_default();
        let lived_ms = cx.now.time.since(queued.seen).as_millis() as u64;
        let is_certain = has_other_clocks(cx)
            || cx.storage_members().count() == 1
            || lived_ms + COMMIT_MS >= deadline.saturating_sub(version.stamp.wall_ms());
        if is_certain && (turn == 0 || queued.due_ms != deadline) {
            // The median of the clocks has passed the deadline of exactly this version.
            let tombstone = Record {
                version: tombstone_of(version),
                value: None,
            };
            let (kind, write) = (
                BackgroundKind::ExpiredValue,
                OperationKind::WriteAt(tombstone),
            );
            self.start_background(cx, kind, write, key, version);
        }
    }

    /// Handles the result of a removal, and fires the triggers unless a later write came first.
    pub(super) fn on_expired(
        &mut self,
        cx: &mut Context,
        key: Key,
        version: Version,
        result: Result<Reply, CallError>,
    ) {
        if let Ok(Reply::Written { existed, .. }) = result {
            let version = tombstone_of(version);
            self.deadlines.note(cx.now.time, &key, version);
            if existed {
                let keys = vec![key];
                cx.notify(Notice::KeysExpired { keys, version });
            }
            self.start_removals(cx);
        }
    }
}

fn has_other_clocks(cx: &Context) -> bool {
    !cx.peer_clocks.times_ms(cx.now.time).is_empty()
}

/// Returns whether the board has just started, and has yet to hear the other boards' clocks.
pub(super) fn awaits_clocks(cx: &Context) -> bool {
    cx.now.time < cx.started + SETTLE_TIME
        && cx.storage_members().count() > 1
        && !has_other_clocks(cx)
}

/// Draws the version of a put. Returns `None` if it needs a deadline, and no clock is set.
pub(super) fn next_version(cx: &mut Context, ttl_s: Option<u32>) -> Option<Version> {
    let version = cx.next_version();
    match ttl_s {
        Some(ttl_s) => Some(with_deadline(
            version,
            cx.median_ms()? + u64::from(ttl_s) * 1_000,
        )),
        None => Some(version),
    }
}

/// Returns a record without its value, if that has expired.
pub(super) fn hidden(cx: &Context, mut record: Record) -> Record {
    record.value.take_if(|_| cx.is_expired(&record.version));
    record
}
