//! Reads the keys that were committed, and appends their latest records to the log. Strong keys
//! come from a watch at their leader.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::log::Log;
use crate::board::context::{Context, Notice};
use roundel_base::call::{Call, CallError, CallId, Consistency, Reply, StrongCall, StrongReply};
use roundel_base::item::{Key, Record};
use roundel_base::strong::{self, request::Revision};
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_wire::peer::follow::Commit;

/// Followers cost the writers at most this many reads in a tick, whatever the rate of writes.
pub(super) const READS_PER_TICK: u32 = 500;
const RUNNING_MAX: usize = 16;
/// With more keys waiting to be read, the followers are better off with a scan.
const CHANGED_MAX: usize = 4_096;
/// The pause after a failed read or watch.
const RETRY_TIME: Duration = Duration::from_secs(1);
const WATCH_TIME: Duration = Duration::from_secs(10);

/// Says whether the log has every change since the last poll.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Progress {
    Continuous,
    Gap,
}

/// What the commits of a key since its last read have in common.
#[derive(Clone, Copy, Debug)]
struct Changed {
    /// Their version, if all have the same.
    version: Option<Version>,
    /// The latest tombstone among them.
    removal: Option<Version>,
    /// A read after that tombstone has failed.
    has_failed: bool,
}

#[derive(Debug)]
pub(super) struct Reader {
    changed: BTreeMap<Key, Changed>,
    /// The keys of `changed`, oldest first.
    order: VecDeque<Key>,
    /// Each read with the commits that caused it, or `None` if its result will be discarded.
    running: Vec<(CallId, Key, Option<Changed>)>,
    /// The reads that may still start in this tick.
    pub(super) budget: u32,
    paused_until: Time,
    strong: StrongWatch,
}

#[derive(Debug, Default)]
struct StrongWatch {
    call: Option<CallId>,
    since: Option<Revision>,
    /// A watch has ended, with or without a result.
    has_ended: bool,
    paused_until: Time,
}

impl Default for Reader {
    fn default() -> Self {
        Reader {
            changed: BTreeMap::new(),
            order: VecDeque::new(),
            running: Vec::new(),
            budget: READS_PER_TICK,
            paused_until: Time::ZERO,
            strong: StrongWatch::default(),
        }
    }
}

impl Reader {
    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty() && self.strong.call.is_none()
    }

    /// Returns whether a new follower of this prefix would not meet a gap at once.
    pub(super) fn is_ready(&self, prefix: &str) -> bool {
        self.strong.has_ended || !strong::PREFIX.starts_with(prefix)
    }

    /// Queues the reads for some commits. Returns false if it has dropped the queue instead.
    pub(super) fn note(&mut self, commits: Vec<Commit>) -> bool {
        for commit in commits {
            let version = Some(commit.version);
            let removal = version.filter(|_| commit.is_removal);
            let changed = Changed {
                version,
                removal,
                has_failed: false,
            };
            self.queue(commit.key, changed);
        }
        let fits = self.order.len() <= CHANGED_MAX;
        if !fits {
            self.changed.clear();
            self.order.clear();
        }
        fits
    }

    /// Discards the results of the running reads. They may be older than what the followers are
    /// about to list, and the commits that would correct them are lost.
    pub(super) fn on_gap(&mut self) {
        self.running.iter_mut().for_each(|it| it.2 = None);
    }

    fn queue(&mut self, key: Key, new: Changed) {
        let known = self.changed.entry(key).or_insert_with_key(|key| {
            self.order.push_back(key.clone());
            new
        });
        known.version = known.version.filter(|it| Some(*it) == new.version);
        (known.removal, known.has_failed) =
            (known.removal, known.has_failed).max((new.removal, new.has_failed));
    }

    /// Handles the results that have arrived, and starts further reads.
    pub(super) fn poll(&mut self, cx: &mut Context, log: &mut Log, has_strong: bool) -> Progress {
        let (mut index, mut progress) = (0, Progress::Continuous);
        while let Some((call, ..)) = self.running.get(index) {
            match cx.out.take_answer(*call) {
                Some(result) => progress = progress.max(self.on_read(cx, index, result, log)),
                None => index += 1,
            }
        }
        self.start_reads(cx, log, has_strong);
        progress.max(self.strong.poll(cx, log, has_strong))
    }

    fn start_reads(&mut self, cx: &mut Context, log: &Log, has_strong: bool) {
        let mut waiting = Vec::new();
        while self.running.len() < RUNNING_MAX
            && self.budget > 0
            && self.paused_until <= cx.now.time
            && let Some(key) = self.order.pop_front()
        {
            // Two reads of a key could end in the wrong order.
            if self.running.iter().any(|it| it.1 == key) {
                waiting.push(key);
                continue;
            }
            let changed = self.changed.remove(&key).expect("both have the same keys");
            let logged = log.record_of(&key).map(|it| it.version);
            if (logged.is_some() && logged == changed.version)
                || (has_strong && strong::is_strong(&key))
            {
                continue;
            }
            let (id, consistency) = (cx.out.internal_call(), Consistency::Quorum);
            self.running.push((id, key.clone(), Some(changed)));
            self.budget -= 1;
            let call = Box::new(Call::Get { key, consistency });
            cx.notify(Notice::Resume { id, call });
        }
        self.order.extend(waiting);
    }

    fn on_read(
        &mut self,
        cx: &Context,
        index: usize,
        result: Result<Reply, CallError>,
        log: &mut Log,
    ) -> Progress {
        let (_, key, Some(mut changed)) = self.running.swap_remove(index) else {
            return Progress::Continuous;
        };
        let (version, value) = match (result, changed.removal) {
            (Ok(Reply::Value { value, version, .. }), _) => (version, Some(value)),
            (Err(CallError::NotFound), Some(removal)) => (removal, None),
            // The value has not reached a quorum yet, or has expired. Another commit will follow.
            (Err(CallError::NotFound), None) => return Progress::Continuous,
            _ => {
                self.paused_until = cx.now.time + RETRY_TIME;
                // A listing needs no quorum, so the followers still learn that the value is gone.
                let is_first = changed.removal.is_some() && !changed.has_failed;
                changed.has_failed |= is_first;
                self.queue(key, changed);
                return if is_first {
                    Progress::Gap
                } else {
                    Progress::Continuous
                };
            }
        };
        log.push(key, Record { version, value });
        Progress::Continuous
    }
}

impl StrongWatch {
    fn poll(&mut self, cx: &mut Context, log: &mut Log, is_wanted: bool) -> Progress {
        let mut progress = Progress::Continuous;
        if let Some(result) = self.call.and_then(|call| cx.out.take_answer(call)) {
            match result {
                Ok(Reply::Strong(StrongReply::Seen(page))) if page.whole => {
                    (self.since, progress) = (Some(page.since), Progress::Gap);
                }
                Ok(Reply::Strong(StrongReply::Seen(page))) => {
                    self.since = Some(page.since);
                    for (key, value, revision) in page.items {
                        let version = revision.into();
                        log.push(key, Record { version, value });
                    }
                }
                _ => self.paused_until = cx.now.time + RETRY_TIME,
            }
            (self.call, self.has_ended) = (None, true);
        }
        if self.call.is_none() && !is_wanted {
            *self = StrongWatch::default();
        } else if self.call.is_none() && self.paused_until <= cx.now.time {
            let id = *self.call.insert(cx.out.internal_call());
            let call = Box::new(Call::Strong(StrongCall::Watch {
                prefix: strong::PREFIX.to_owned(),
                since: self.since,
                after: None,
                wait: WATCH_TIME,
            }));
            cx.notify(Notice::Resume { id, call });
        }
        progress
    }
}
