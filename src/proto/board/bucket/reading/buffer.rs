//! Holds readings in memory where the owner has allowed that, and writes them together.
//!
//! A buffered put draws its version and joins its segment at once. A flush writes each segment with
//! its last record, under that version, so a later write through another board still wins. Until
//! then only gets through this board see the value. While a flush fails, puts are not buffered, so
//! their clients learn of the fault. The boards of a ring are often switched off in turn, so each
//! board that goes offline causes a flush, and without a quorum one replica suffices.

use super::*;
use crate::board::bucket::outcome::primary_of;
use crate::board::context::{Leaving, Timer};

/// With this many segments waiting, further puts are written at once.
const SEGMENTS_MAX: usize = 1_024;
/// Delay before a failed flush is repeated.
const RETRY_TIME: Duration = Duration::from_secs(5);

/// The state of the buffered readings.
#[derive(Debug, Default)]
pub(super) struct Buffer {
    /// The numbers of the segments with a buffered reading.
    waiting: BTreeSet<u64>,
    /// The latest buffered record of each key.
    latest: BTreeMap<Key, Record>,
    /// The running writes, each with its segment and the version that it makes durable.
    flushes: BTreeMap<CallId, (u64, Version)>,
    flush_at: Option<Time>,
    has_failed: bool,
    is_stopping: bool,
    /// The call that announced the stop, while it waits for the flush.
    stop: Option<CallId>,
}

impl Readings {
    /// Returns whether some board may hold a value of this key in memory.
    pub(in crate::board::bucket) fn may_buffer(&self, key: &Key) -> bool {
        !key.is_own() && (self.rules.find(key.as_str())).is_some_and(|it| it.buffer_s > 0)
    }

    pub(in crate::board::bucket) fn buffered(&self, key: &Key) -> Option<&Record> {
        self.buffer.latest.get(key)
    }

    /// Returns the buffered record of a key if that is newer than the stored one.
    pub(in crate::board::bucket) fn newest(&self, key: &Key, stored: Record) -> Record {
        let newer = self.buffered(key).filter(|it| it.version > stored.version);
        newer.cloned().unwrap_or(stored)
    }

    /// Returns the segment that the operation of this call writes, if it is a flush.
    pub(in crate::board::bucket) fn take_flushed(&mut self, call: CallId) -> Option<Place> {
        let (number, _) = *self.buffer.flushes.get(&call)?;
        self.segments.get_mut(&number)?.writers += 1;
        Some(Place(number, 0))
    }

    fn flush_within(&mut self, cx: &mut Context, time: Duration) {
        let at = cx.now.time + time;
        if self.buffer.flush_at.is_none_or(|armed| at < armed) {
            self.buffer.flush_at = Some(at);
            cx.rearm(at, Timer::Readings);
        }
    }

    /// Ends the buffering of a segment's readings, unless it has one after `version`.
    fn mark_written(&mut self, number: u64, version: Version) {
        if let Some(segment) = self.segments.get_mut(&number)
            && (segment.buffered.take_if(|it| it.version == version)).is_some()
        {
            self.buffer.waiting.remove(&number);
            let latest = &mut self.buffer.latest;
            if (latest.get(&segment.key)).is_some_and(|it| it.version == version) {
                latest.remove(&segment.key);
            }
            self.drop_if_done(number);
        }
    }
}

impl Bucket {
    /// Returns how many keys have readings that are only in memory.
    pub(in crate::board) fn buffered_key_count(&self) -> usize {
        self.operations.readings.buffer.latest.len()
    }

    /// Buffers a put if its rule allows that, and a flush is likely to succeed.
    pub(in crate::board::bucket) fn buffer(
        &mut self,
        cx: &mut Context,
        key: &Key,
        value: &Value,
        ttl_s: Option<u32>,
    ) -> Option<Reply> {
        let readings = &mut self.operations.readings;
        let buffer_s = readings.rules.find(key.as_str())?.buffer_s;
        let buffer = &readings.buffer;
        let is_allowed = readings.may_buffer(key)
            && !(readings.watched.iter()).any(|it| key.as_str().starts_with(it))
            && value.bytes().len() <= SEGMENT_BYTES_MAX
            && !(buffer.has_failed || buffer.is_stopping || buffer.waiting.len() >= SEGMENTS_MAX)
            && cx.phase == Phase::Joined
            && cx.leaving == Leaving::No
            && !(cx.may_repeat_stamps() || expiry::awaits_clocks(cx));
        let replicas = cx.view().filter(|_| is_allowed)?.target(&key.point());
        let degraded = !replicas.iter().all(|id| cx.is_online(id));
        let version = has_quorum(cx, key).then(|| expiry::next_version(cx, ttl_s))?;
        let version = version.filter(|it| !cx.is_future(it.stamp))?;
        let Place(number, _) = readings.append(cx, key, version.stamp, value);
        let value = Some(value.detached());
        let record = Record { version, value };
        readings.segments.get_mut(&number)?.buffered = Some(record.clone());
        readings.buffer.waiting.insert(number);
        readings.buffer.latest.insert(key.clone(), record);
        readings.flush_within(cx, Duration::from_secs(buffer_s));
        Some(Reply::Written {
            node: primary_of(cx, key),
            version,
            existed: false,
            coverage: Coverage {
                degraded,
                is_buffered: true,
                ..Coverage::default()
            },
        })
    }

    /// Starts the writes of all buffered readings.
    pub(in crate::board) fn flush_readings(&mut self, cx: &mut Context) {
        self.operations.readings.buffer.flush_at = None;
        for number in self.operations.readings.buffer.waiting.clone() {
            let readings = &mut self.operations.readings;
            let segment = &readings.segments[&number];
            let key = segment.key.clone();
            let Some(record) = segment.buffered.clone() else {
                continue;
            };
            if cx.phase != Phase::Joined || readings.buffer.flushes.len() >= SEGMENTS_MAX {
                return readings.flush_within(cx, RETRY_TIME);
            }
            let call = cx.out.internal_call();
            (readings.buffer.flushes).insert(call, (number, record.version));
            let consistency = match has_quorum(cx, &key) {
                true => Consistency::Quorum,
                false => Consistency::One,
            };
            self.launch(cx, call, OperationKind::WriteAt(record), key, consistency);
        }
    }

    /// Handles the results of flushes, which it takes out of the outbox.
    pub(in crate::board::bucket) fn finish_flushes(&mut self, cx: &mut Context) {
        let readings = &mut self.operations.readings;
        if readings.buffer.flushes.is_empty() {
            return;
        }
        let done = cx
            .out
            .take_answers(|call| readings.buffer.flushes.contains_key(&call));
        for (call, result) in done {
            let (number, version) = readings.buffer.flushes.remove(&call).expect("it was found");
            // The replicas would refuse a timestamp of a clock that has been corrected since.
            let is_lost = result.is_err() && cx.is_future(version.stamp);
            readings.buffer.has_failed = result.is_err() && !is_lost;
            if is_lost {
                cx.counters.count("buffers_lost");
            }
            match readings.buffer.has_failed {
                true => readings.flush_within(cx, RETRY_TIME),
                false => readings.mark_written(number, version),
            }
            // A later flush of the same readings may have succeeded first.
            readings.buffer.has_failed &= !readings.buffer.waiting.is_empty();
        }
        let is_done = readings.buffer.flushes.is_empty();
        if let Some(id) = readings.buffer.stop.take_if(|_| is_done) {
            let call = Box::new(Call::Pause);
            cx.notify(Notice::Resume { id, call });
        }
    }

    /// Flushes, and buffers nothing more, because the board is about to stop.
    pub(in crate::board) fn stop_buffering(&mut self, cx: &mut Context) {
        if !std::mem::replace(&mut self.operations.readings.buffer.is_stopping, true) {
            self.flush_readings(cx);
        }
    }

    /// Like [`Bucket::stop_buffering`]. Returns true if the call is repeated after a flush.
    pub(in crate::board) fn flush_before_stop(&mut self, cx: &mut Context, call: CallId) -> bool {
        self.stop_buffering(cx);
        let buffer = &mut self.operations.readings.buffer;
        buffer.stop = (!buffer.flushes.is_empty()).then_some(call);
        buffer.stop.is_some()
    }
}

/// Returns whether enough replicas of a key are online for a write.
fn has_quorum(cx: &mut Context, key: &Key) -> bool {
    let replicas = cx.view().map(|view| view.target(&key.point()));
    let has_majority = replicas.is_some_and(|replicas| {
        let online = replicas.iter().filter(|id| cx.is_online(id)).count();
        online >= crate::replication::needed(replicas.len(), Consistency::Quorum)
    });
    has_majority || cx.lone().is_some()
}
