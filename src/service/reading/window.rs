//! Collects the newest readings of a range, or their statistics, from segments in any order.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use serde_json::value::RawValue;

use roundel_base::reading::segment::{self, Reading};
use roundel_base::version::Stamp;

/// The text of a reply is limited to about this size.
const REPLY_BYTES_MAX: usize = 768 * 1_024;
/// The bytes of a reply that a reading takes besides its value, and those of a step.
const READING_BYTES: usize = 35;
const STEP_BYTES: usize = 150;

/// The statistics of the numbers in one step.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Summary {
    pub count: u64,
    pub min: f64,
    pub mean: f64,
    pub max: f64,
}

impl Summary {
    const EMPTY: Summary = Summary {
        count: 0,
        min: f64::INFINITY,
        mean: 0.0,
        max: f64::NEG_INFINITY,
    };

    fn add(&mut self, number: f64) {
        self.count += 1;
        // A sum could overflow.
        let weight = 1.0 / self.count as f64;
        self.mean += number * weight - self.mean * weight;
        (self.min, self.max) = (self.min.min(number), self.max.max(number));
    }
}

/// The newest part of a range of a key's history.
#[derive(Debug)]
pub struct Window {
    /// The timestamps that are wanted. The start rises once the window is full.
    pub range: Range<Stamp>,
    /// The readings, oldest first after [`Window::trim`]. Empty with steps.
    pub readings: Vec<Reading>,
    /// The steps that have a number, by their start in milliseconds since 1970.
    pub steps: BTreeMap<u64, Summary>,
    /// The readings that have no number, or lack the field.
    pub skipped: u64,
    /// Older entries were left out because the reply is full.
    pub is_cut: bool,
    step_ms: Option<u64>,
    field: Option<String>,
    last: usize,
}

impl Window {
    /// Creates a window for the `last` readings or steps. `field` selects a member of JSON objects.
    pub fn new(
        range: Range<Stamp>,
        last: usize,
        step_ms: Option<u64>,
        field: Option<String>,
    ) -> Self {
        Window {
            range,
            readings: Vec::new(),
            steps: BTreeMap::new(),
            skipped: 0,
            is_cut: false,
            step_ms,
            field,
            last,
        }
    }

    /// Adds the readings of a segment that are in the range.
    pub fn add(&mut self, opened: Stamp, segment: &Bytes) {
        // Consecutive readings mostly share their step.
        let mut current: Option<(Range<u64>, &mut Summary)> = None;
        for mut it in segment::decode(opened, segment).filter(|it| self.range.contains(&it.stamp)) {
            if let Some(path) = &self.field {
                let Some(bytes) = member(it.bytes, path).filter(|_| !it.is_binary) else {
                    self.skipped += 1;
                    continue;
                };
                it.bytes = bytes;
            }
            let (Some(step_ms), time_ms) = (self.step_ms, it.stamp.wall_ms()) else {
                self.readings.push(it.to_reading(segment));
                continue;
            };
            match (number(it.bytes), &mut current) {
                (None, _) => self.skipped += 1,
                (Some(number), Some((times, step))) if times.contains(&time_ms) => step.add(number),
                (Some(number), _) => {
                    let start_ms = time_ms - time_ms % step_ms;
                    let step = self.steps.entry(start_ms).or_insert(Summary::EMPTY);
                    step.add(number);
                    current = Some((start_ms..start_ms.saturating_add(step_ms), step));
                }
            }
        }
    }

    /// Drops the entries that are too old for the reply, and raises the start of the range.
    pub fn trim(&mut self) {
        let steps_max = REPLY_BYTES_MAX / STEP_BYTES;
        if self.steps.len() > self.last.min(steps_max) {
            self.is_cut = steps_max < self.last;
            while self.steps.len() > self.last.min(steps_max) {
                self.steps.pop_first();
            }
            let first = self.steps.first_key_value();
            self.range.start = first.map_or(self.range.end, |it| Stamp::new(*it.0, 0));
        }
        // Each segment is sorted already, which a stable sort makes use of.
        self.readings.sort_by_key(|it| it.stamp);
        let mut bytes = 0;
        let fitting = self.readings.iter().rev().take(self.last).take_while(|it| {
            bytes += READING_BYTES + it.value.bytes().len() * 4 / 3;
            bytes <= REPLY_BYTES_MAX
        });
        let count = fitting.count().max(1);
        if let Some(first @ 1..) = self.readings.len().checked_sub(count) {
            self.is_cut = count < self.last;
            self.range.start = self.readings[first].stamp;
            // The next page ends before that timestamp, which two boards may both have drawn.
            let is_older = |it: &Reading| it.stamp < self.range.start;
            let first = match self.is_cut {
                true => self.readings.partition_point(is_older),
                false => first,
            };
            self.readings.drain(..first);
        }
    }
}

/// Returns a member of a JSON object. Dots in `path` lead into nested objects.
fn member<'a>(json: &'a [u8], mut path: &str) -> Option<&'a [u8]> {
    let mut text = str::from_utf8(json).ok()?;
    loop {
        let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
        if let Some(found) = members.get(path) {
            return Some(found.get().as_bytes());
        }
        let (name, rest) = path.split_once('.')?;
        (text, path) = (members.get(name)?.get(), rest);
    }
}

/// Returns the number in a value. Devices also send it as text, and a switch sends true or false.
fn number(value: &[u8]) -> Option<f64> {
    let text = str::from_utf8(value).ok()?;
    let number = text.parse().ok();
    let number = number.or_else(|| match text.trim().trim_matches('"').trim() {
        "true" => Some(1.0),
        "false" => Some(0.0),
        text => text.parse().ok(),
    });
    number.filter(|it: &f64| it.is_finite())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use roundel_base::item::Value;

    use super::*;

    const ALL: Range<Stamp> = Stamp(0)..Stamp(u64::MAX);

    /// Adds one segment with these times and texts.
    fn add<'a>(window: &mut Window, readings: impl IntoIterator<Item = (u64, &'a str)>) {
        let readings = Vec::from_iter(readings.into_iter().map(|(time_ms, text)| Reading {
            stamp: Stamp::new(time_ms, 0),
            value: Value::Json(text.to_owned().into()),
        }));
        window.add(Stamp(0), segment::encode(Stamp(0), readings.iter()).bytes());
    }

    #[test]
    fn steps_summarise_numbers_however_devices_write_them() {
        let mut window = Window::new(ALL, usize::MAX, Some(10), None);
        let texts = [
            "1", "\"2.5\"", "true", "\"off\"", "\"NaN\"", "1e999", "{}", "-0.5",
        ];
        let texts = texts.map(|it| (19, it));
        add(
            &mut window,
            [&texts[..2], &[(20, "1e308")], &texts[2..]].concat(),
        );
        add(&mut window, [(21, "1e308")]);
        let summary = |count, min, mean, max| Summary {
            count,
            min,
            mean,
            max,
        };
        let expected = [
            (10, summary(4, -0.5, 1.0, 2.5)),
            (20, summary(2, 1e308, 1e308, 1e308)),
        ];
        assert_eq!((window.steps, window.skipped), (expected.into(), 4));
    }

    #[test]
    fn field_is_a_member_or_a_path() {
        let value = br#"{"a.b": 1, "c": {"d": [2]}, "\u0065": 3}"#;
        let found = ["a.b", "c.d", "e", "c.x", "a"].map(|it| member(value, it));
        let expected = [Some("1"), Some("[2]"), Some("3"), None, None];
        assert_eq!(found, expected.map(|it| it.map(str::as_bytes)));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        fn pages_have_every_reading_once(times in prop::collection::vec(0..40_u64, 0..60)) {
            let text = "1".repeat(REPLY_BYTES_MAX / 10);
            let (mut end, mut found) = (ALL.end, Vec::new());
            loop {
                let mut window = Window::new(ALL.start..end, usize::MAX, None, None);
                for page in times.chunks(7) {
                    add(&mut window, page.iter().map(|it| (*it, &*text)));
                    window.trim();
                }
                found.splice(..0, window.readings.iter().map(|it| it.stamp.wall_ms()));
                end = window.range.start;
                if !window.is_cut {
                    break;
                }
            }
            let mut times = times;
            times.sort_unstable();
            prop_assert_eq!(found, times);
        }
    }
}
