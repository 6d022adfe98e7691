//! Adds each write below a prefix with history to this board's open segment for its key.
//!
//! The segment travels in the write's own message and commit. A segment is closed when it is full
//! or an hour old, when the settings change, and by a restart. A closed one stays in memory while
//! an operation may still repeat its write.

mod buffer;

use super::*;
use roundel_base::call::Call;
use roundel_base::program::{Program, When};
use roundel_base::reading::segment::{self, Reading, SegmentName};
use roundel_base::reading::{PURGES, RULES, Rules};
use roundel_base::strong::is_strong;

/// A segment is written again with each reading, so it is closed at either of these sizes.
const READINGS_MAX: usize = 64;
const SEGMENT_BYTES_MAX: usize = 1_024;
/// Beyond this many open segments, the oldest is closed.
const OPEN_MAX: usize = 1_024;

/// The place of a reading: the number of its segment, and its position there.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place(u64, usize);

#[derive(Debug)]
struct Segment {
    /// The client's key.
    key: Key,
    /// The segment's own key.
    name: Key,
    opened: Stamp,
    opened_at: Time,
    /// `None` for a reading that has moved to another segment.
    readings: Vec<Option<Reading>>,
    bytes: usize,
    /// Further readings of the key are appended to it.
    is_open: bool,
    /// The timestamp of the latest change.
    changed: Stamp,
    /// The running operations that write it.
    writers: usize,
    /// The record of its latest buffered reading, until that is durable.
    buffered: Option<Record>,
}

/// The segments that this board writes.
#[derive(Debug, Default)]
pub(super) struct Readings {
    rules: Rules,
    /// The versions of the settings that the rules were read from, and of the last purge.
    settings: Vec<Version>,
    /// The prefixes of the triggers. A trigger reads its key at once, so that is never buffered.
    watched: Vec<String>,
    segments: BTreeMap<u64, Segment>,
    /// The number of each key's open segment.
    open: BTreeMap<Key, u64>,
    buffer: buffer::Buffer,
}

impl Segment {
    /// Returns whether a change with this timestamp would give a valid and later version.
    fn may_change(&self, stamp: Stamp) -> bool {
        stamp > self.changed && stamp.wall_ms() - self.opened.wall_ms() < segment::SPAN_MS
    }

    fn to_item(&self, me: Id) -> Box<Item> {
        let readings = self.readings.iter().flatten();
        let record = Record {
            version: Version {
                stamp: self.changed,
                node: me,
            },
            value: Some(segment::encode(self.opened, readings)),
        };
        let key = self.name.clone();
        Box::new(Item { key, record })
    }
}

impl Readings {
    /// Returns whether the writes of a key are kept.
    pub(super) fn is_kept(&self, key: &Key) -> bool {
        self.rules.find(key.as_str()).is_some() && !key.is_own()
    }

    /// Notes that an operation has ended.
    pub(super) fn release(&mut self, Place(number, _): Place) {
        if let Some(segment) = self.segments.get_mut(&number) {
            segment.writers -= 1;
        }
        self.drop_if_done(number);
    }

    fn drop_if_done(&mut self, number: u64) {
        let is_done = |it: &Segment| it.writers == 0 && it.buffered.is_none() && !it.is_open;
        if self.segments.get(&number).is_some_and(is_done) {
            self.segments.remove(&number);
        }
    }

    /// Closes a segment that has been taken out of `open`.
    fn close(&mut self, number: u64) {
        self.segments.get_mut(&number).expect("it was open").is_open = false;
        self.drop_if_done(number);
    }

    /// Appends a reading, whose timestamp was just drawn.
    fn append(&mut self, cx: &mut Context, key: &Key, stamp: Stamp, value: &Value) -> Place {
        let span = Duration::from_millis(segment::SPAN_MS);
        let is_usable = |number: &u64| {
            let segment = &self.segments[number];
            segment.may_change(stamp) && cx.now.time.since(segment.opened_at) < span
        };
        let number = self.open.get(key).copied().filter(is_usable);
        let number = number.unwrap_or_else(|| self.open_segment(cx, key, stamp));
        let segment = self.segments.get_mut(&number).expect("it is open");
        let value = value.detached();
        (segment.changed, segment.bytes) = (stamp, segment.bytes + value.bytes().len());
        segment.readings.push(Some(Reading { stamp, value }));
        let place = Place(number, segment.readings.len() - 1);
        if segment.readings.len() >= READINGS_MAX || segment.bytes >= SEGMENT_BYTES_MAX {
            // The caller is about to hold the segment.
            segment.is_open = false;
            self.open.remove(key);
        }
        place
    }

    fn open_segment(&mut self, cx: &mut Context, key: &Key, opened: Stamp) -> u64 {
        let name = SegmentName::new(key, opened, &cx.me).to_key();
        // Computed before the key is cloned, so that all writes of the segment share one hash.
        name.cell();
        let segment = Segment {
            key: key.clone(),
            name,
            opened,
            opened_at: cx.now.time,
            readings: Vec::new(),
            bytes: 0,
            is_open: true,
            changed: opened,
            writers: 0,
            buffered: None,
        };
        let number = cx.out.next_id();
        self.segments.insert(number, segment);
        let mut former = self.open.insert(key.clone(), number);
        if self.open.len() > OPEN_MAX {
            let oldest = self.segments.values().find(|it| it.is_open);
            former = oldest.and_then(|it| self.open.remove(&it.key));
        }
        former.inspect(|it| self.close(*it));
        number
    }

    /// Gives the reading of a repeated write its new timestamp. If its segment cannot hold that,
    /// the reading leaves it, and the result is false.
    fn restamp(&mut self, Place(number, index): Place, stamp: Stamp) -> bool {
        let segment = self.segments.get_mut(&number).expect("its writer holds it");
        let fits = segment.may_change(stamp);
        let reading = segment.readings[index].take().filter(|_| fits);
        segment.readings[index] = reading.map(|it| Reading { stamp, ..it });
        if fits {
            segment.changed = stamp;
        }
        fits
    }
}

impl Bucket {
    pub(in crate::board) fn on_program(&mut self, cx: &mut Context, program: &Program) {
        let readings = &mut self.operations.readings;
        let schedules = program.definitions().filter_map(|it| it.1.duty.as_ref());
        readings.watched = Vec::from_iter(schedules.filter_map(|it| match &it.when {
            When::Touched { prefix, .. } | When::Changed { prefix, .. } => Some(prefix.clone()),
            _ => None,
        }));
        let settings = program.settings(RULES).chain(program.settings(PURGES));
        let settings = Vec::from_iter(settings.map(|it| it.1));
        if settings != readings.settings {
            (readings.settings, readings.rules) = (settings, Rules::of(program));
            // The next write of an open segment would bring purged readings back.
            while let Some((_, number)) = readings.open.pop_first() {
                readings.close(number);
            }
            self.flush_readings(cx);
        }
    }

    /// Returns whether the ring must be raised before this call.
    pub(in crate::board) fn needs_format_5(&self, cx: &Context, call: &Call) -> bool {
        match call {
            _ if cx.files.has_readings => false,
            Call::Put { ttl_s: Some(_), .. } => cx.is_partial() || cx.median_ms().is_some(),
            Call::Put { key, .. } | Call::Mutate { key, .. } => {
                self.operations.readings.is_kept(key) && !is_strong(key)
            }
            _ => false,
        }
    }

    /// Returns the segment that an attempt to write this item carries, if the key has a history.
    pub(super) fn segment_for(
        &mut self,
        cx: &mut Context,
        id: u64,
        Item { key, record }: &Item,
    ) -> Option<Box<Item>> {
        let operation = self.operations.running.get_mut(&id)?;
        let readings = &mut self.operations.readings;
        let stamp = match operation.kind {
            OperationKind::WriteAt(_) => None,
            _ if !readings.is_kept(key) => return None,
            OperationKind::Put(..) => Some(record.version.stamp),
            // The version of a merged value may be another board's.
            OperationKind::Mutate(_) => Some(cx.next_version().stamp),
            _ => return None,
        };
        if let Some(stamp) = stamp
            && !(operation.reading).is_some_and(|it| readings.restamp(it, stamp))
        {
            (operation.reading.take()).inspect(|it| readings.release(*it));
            let value = merge::shown(record.value.clone()?, &record.version);
            let place = readings.append(cx, key, stamp, &value);
            readings.segments.get_mut(&place.0)?.writers += 1;
            operation.reading = Some(place);
        }
        Some(readings.segments.get(&operation.reading?.0)?.to_item(cx.me))
    }
}
