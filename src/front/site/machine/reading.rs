//! The history of keys as files.
//!
//! A file has consecutive segments of one key that were opened within one period: an hour, or a
//! whole day once that is over. The source does not store it. Its name states the first and the
//! last segment, so the source can read it again, and names sort as the segments do.

use std::collections::VecDeque;

use bytes::Bytes;
use futures_util::future::try_join_all;

use roundel_base::call::{Call, Consistency, PageRequest};
use roundel_base::item::{Key, Value};
use roundel_base::limit::PAGE_ITEMS_MAX;
use roundel_base::object::{BLOCK_BYTES, Object, key};
use roundel_base::reading::segment::{self, LETTER, SegmentName};
use roundel_base::reading::{BUFFER_S_MAX, VALUE_BYTES_MAX};
use roundel_base::version::Stamp;
use roundel_proto::object::detector::HOUR_MS;
use roundel_proto::object::{ObjectError, Ring};

use super::value::{file_of, scan};

const DAY_MS: u64 = 24 * HOUR_MS;
/// This long after its opening, a segment has all its readings, also the buffered ones.
const CLOSING_MS: u64 = segment::SPAN_MS + 2 * BUFFER_S_MAX * 1_000;
/// A file ends once it has this many bytes. With the largest segment, it still fits into one read.
const FILE_BYTES: usize = BLOCK_BYTES - VALUE_BYTES_MAX - 8 * 1_024;
/// The segments that are read ahead, and those that are written together.
const SEGMENTS_MAX: usize = 64;
/// The digits at the end of a segment's key.
const DIGITS: usize = 32;
/// In a name, this and every lower character is escaped, which keeps the order.
const ESCAPE: char = '%';
/// Precedes the digits of the last segment. It sorts before everything else in a name.
const UNTIL: char = '!';

/// A stored segment.
pub(super) struct Segment {
    key: Key,
    bytes: Bytes,
}

/// The period in which the segments of a file were opened, in milliseconds since 1970.
#[derive(Clone, Copy)]
pub(super) struct Period {
    start_ms: u64,
    pub(super) end_ms: u64,
    /// No board writes these segments any more.
    pub(super) is_closed: bool,
}

/// Reads the segments in order, and few beyond those that are taken.
pub(super) struct Walk<'a, R> {
    ring: &'a R,
    /// `None` after the last page.
    after: Option<Key>,
    limit: usize,
    page: VecDeque<Segment>,
}

/// The segments that a file's name stands for.
struct Range {
    first: Key,
    last: Key,
}

impl Segment {
    fn name(&self) -> SegmentName<'_> {
        SegmentName::of(&self.key).expect("the walk has checked it")
    }

    /// Returns how the name of a file begins that has this segment first.
    pub(super) fn stem(&self) -> String {
        let mut stem = String::new();
        for it in self.key.as_str()[LETTER.len()..].chars() {
            match it <= ESCAPE {
                true => stem += &format!("{ESCAPE}{:02x}", u32::from(it)),
                false => stem.push(it),
            }
        }
        format!("{stem}{UNTIL}")
    }

    pub(super) fn period(&self, now_ms: u64) -> Period {
        let opened_ms = self.name().opened.wall_ms();
        let [day, hour] = [DAY_MS, HOUR_MS].map(|length_ms| {
            let start_ms = opened_ms - opened_ms % length_ms;
            Period {
                start_ms,
                end_ms: start_ms + length_ms,
                is_closed: start_ms + length_ms + CLOSING_MS <= now_ms,
            }
        });
        if day.is_closed { day } else { hour }
    }
}

impl Range {
    fn parse(name: &str) -> Option<Self> {
        let (stem, digits) = name.split_once(UNTIL)?;
        let mut pieces = stem.split(ESCAPE);
        let mut text = format!("{LETTER}{}", pieces.next()?);
        for piece in pieces {
            let (code, rest) = piece.split_at_checked(2)?;
            text.push(u8::from_str_radix(code, 16).ok()?.into());
            text += rest;
        }
        let first = Key::own(&text).ok()?;
        let client_key = Key::new(SegmentName::of(&first)?.key).ok()?;
        let last = Key::own(&(segment::prefix_of(client_key.as_str()) + digits)).ok()?;
        Some(Range { first, last })
    }

    fn name(&self) -> SegmentName<'_> {
        SegmentName::of(&self.first).expect("it was parsed")
    }

    async fn read(&self, ring: &impl Ring) -> Result<Vec<Segment>, ObjectError> {
        let name = self.name();
        let mut walk = Walk::new(ring, segment::start_at(name.key, name.opened));
        while walk.peek().await?.is_some_and(|it| it.key < self.first) {
            walk.page.pop_front();
        }
        walk.take(name.key, |it| it.key <= self.last).await
    }
}

impl<'a, R: Ring> Walk<'a, R> {
    fn new(ring: &'a R, after: Key) -> Self {
        Walk {
            ring,
            after: Some(after),
            limit: 1,
            page: VecDeque::new(),
        }
    }

    /// Begins after the file with this name, or at the first segment.
    pub(super) fn after(ring: &'a R, name: Option<&str>) -> Self {
        let last = name.and_then(Range::parse).map(|it| it.last);
        Walk::new(ring, last.unwrap_or_else(|| key::before(LETTER)))
    }

    pub(super) async fn peek(&mut self) -> Result<Option<&Segment>, ObjectError> {
        while self.page.is_empty() && self.after.is_some() {
            let request = PageRequest {
                prefix: LETTER.to_owned(),
                after: self.after.clone(),
                limit: self.limit,
                ..PageRequest::default()
            };
            let (items, next) = scan(self.ring, request).await?;
            // Ageing and purges leave long runs of tombstones.
            let limit_max = items.first().map_or(PAGE_ITEMS_MAX, |_| SEGMENTS_MAX);
            (self.after, self.limit) = (next, limit_max.min(self.limit * 4));
            self.page.extend(items.into_iter().filter_map(|it| {
                let bytes = SegmentName::of(&it.key)
                    .and(it.record.value)?
                    .bytes()
                    .clone();
                Some(Segment { key: it.key, bytes })
            }));
        }
        Ok(self.page.front())
    }

    /// Takes the next segments of a key, as long as they are wanted and fit into a file.
    async fn take(
        &mut self,
        key: &str,
        is_wanted: impl Fn(&Segment) -> bool,
    ) -> Result<Vec<Segment>, ObjectError> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while bytes < FILE_BYTES
            && let Some(next) = self.peek().await?
            && next.name().key == key
            && is_wanted(next)
        {
            bytes += DIGITS + next.bytes.len();
            taken.extend(self.page.pop_front());
        }
        Ok(taken)
    }

    /// Reads the file that begins with the next segment, which was opened in this period.
    pub(super) async fn next_file(
        &mut self,
        period: Period,
    ) -> Result<(String, Object), ObjectError> {
        let first = self.peek().await?.ok_or(ObjectError::NoSuchKey)?;
        let (stem, key) = (first.stem(), first.name().key.to_owned());
        let is_within = |it: &Segment| it.name().opened.wall_ms() >= period.start_ms;
        let segments = self.take(&key, is_within).await?;
        let last = segments.last().ok_or(ObjectError::NoSuchKey)?.key.as_str();
        Ok((stem + &last[last.len() - DIGITS..], encode(&segments)))
    }
}

/// Returns whether the ring has any history of keys.
pub(crate) async fn exists(ring: &impl Ring) -> Result<bool, ObjectError> {
    Ok(Walk::after(ring, None).peek().await?.is_some())
}

/// Returns the file with the segments that the ring now has in the range of a name.
pub(super) async fn read(ring: &impl Ring, name: &str) -> Result<Object, ObjectError> {
    let range = Range::parse(name).ok_or(ObjectError::NoSuchKey)?;
    Ok(encode(&range.read(ring).await?))
}

/// Adds the segments of a file that the ring lacks. Returns false if the file is malformed.
pub(super) async fn restore(
    ring: &impl Ring,
    name: &str,
    content: &[u8],
) -> Result<bool, ObjectError> {
    let (Some(range), Ok(records)) = (
        Range::parse(name),
        postcard::from_bytes::<Vec<(u64, u64, &[u8])>>(content),
    ) else {
        return Ok(false);
    };
    // This needs all boards, and a ring that has a segment has the format for more.
    if !exists(ring).await? {
        ring.call(Call::PrepareReadings).await?;
    }
    let key = range.name().key;
    for batch in records.chunks(SEGMENTS_MAX) {
        let writes = batch.iter().map(|&(opened, writer, bytes)| {
            let opened = Stamp(opened);
            let name = SegmentName {
                key,
                opened,
                writer,
            };
            add(ring, name.to_key(), bytes)
        });
        try_join_all(writes).await?;
    }
    Ok(true)
}

/// A segment only grows, so the longer of two versions has all readings of the other.
async fn add(ring: &impl Ring, key: Key, bytes: &[u8]) -> Result<(), ObjectError> {
    match super::value::read(ring, key.clone()).await {
        Ok(present) if present.size() >= bytes.len() as u64 => return Ok(()),
        Ok(_) | Err(ObjectError::NoSuchKey) => {}
        Err(error) => return Err(error),
    }
    let put = Call::Put {
        key,
        value: Value::Binary(Bytes::copy_from_slice(bytes)),
        consistency: Consistency::Quorum,
        ttl_s: None,
    };
    Ok(ring.call(put).await.map(drop)?)
}

/// The content has no versions, so a restored ring makes the same files again.
fn encode(segments: &[Segment]) -> Object {
    let records = segments.iter().map(|it| {
        let SegmentName { opened, writer, .. } = it.name();
        (opened.0, writer, &it.bytes)
    });
    let content = postcard::to_vec(&Vec::from_iter(records)).expect("its lengths are known");
    Object {
        metadata: Vec::new(),
        ..file_of(&Value::Binary(content.into()), None, 0)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn names_round_trip_and_sort_as_their_segments(
            keys in prop::array::uniform2("[\0 !%&/0fé]{1,4}"), numbers: [(u64, u64); 2]
        ) {
            let [one, other] = [0, 1].map(|at| {
                let (opened, writer) = (Stamp(numbers[at].0), numbers[at].1);
                let key = SegmentName { key: &keys[at], opened, writer }.to_key();
                Segment { key, bytes: Bytes::new() }
            });
            prop_assert_eq!(one.stem().cmp(&other.stem()), one.key.cmp(&other.key));
            let text = one.key.as_str();
            let range = Range::parse(&(one.stem() + &text[text.len() - DIGITS..])).unwrap();
            prop_assert_eq!([&range.first, &range.last], [&one.key; 2]);
        }
    }
}
