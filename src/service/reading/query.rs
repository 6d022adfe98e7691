//! The method `get_key_history`: a key's past, as readings or as statistics for each step.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use roundel_base::item::Key;
use roundel_base::reading::segment::SPAN_MS;
use roundel_base::strong::is_strong;
use roundel_base::version::Stamp;
use roundel_wire::jsonrpc::Code;

use super::Segments;
use super::window::Window;
use crate::call::Denial;
use crate::context::CallContext;
use crate::method::Outcome;
use crate::method::result::{content, is_default, present};
use crate::{Failure, Service, methods, params};

/// The last millisecond that a timestamp can hold.
pub const TIME_MS_MAX: u64 = (1 << 48) - 1;

methods! {
    /// Reads the past values of a key, or their minimum, mean and maximum for each step.
    get_key_history: Read, Board, Reads, Plain;
}

params! {
    pub struct Past {
        /// text of 1 to 1,024 bytes
        key: Key,
        /// the earliest time, in milliseconds since 1970
        from_ms: Option<u64> = 0..=TIME_MS_MAX,
        /// the time before which the range ends
        to_ms: Option<u64> = 0..=TIME_MS_MAX,
        /// only this many of the newest values or steps
        last: Option<u64> = 1..=u32::MAX as u64,
        /// the length of a step, in milliseconds
        step_ms: Option<u64> = 1..=TIME_MS_MAX,
        /// a member of JSON objects, such as temperature or sensor.temperature
        field: Option<String>,
        /// `next` from the previous response
        before: Option<String>,
    }
}

/// The result of `get_key_history`. It has `readings` or `steps`, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyPast {
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readings: Option<Vec<PastValue>>,
    /// The steps that have a number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub steps: Option<Vec<PastStep>>,
    /// How many of the values that were read have no number, or lack the field.
    #[serde(skip_serializing_if = "is_default")]
    pub skipped: u64,
    /// If older values did not fit: the parameter `before` with which to ask for them.
    pub next: Option<String>,
    /// Whether so many boards were offline that values may be missing.
    pub degraded: bool,
}

/// One past value.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PastValue {
    /// The time of the write, in milliseconds since 1970.
    pub time_ms: u64,
    #[serde(deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
}

/// The numbers of one step.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PastStep {
    /// The start of the step: a multiple of `step_ms` since 1970.
    pub time_ms: u64,
    pub count: u64,
    pub min: f64,
    pub mean: f64,
    pub max: f64,
}

impl Past {
    fn window(&self) -> Outcome<Window> {
        let at = |time_ms: u64| Stamp::new(time_ms, 0);
        let (from, to) = (self.from_ms.unwrap_or(0), self.to_ms.unwrap_or(TIME_MS_MAX));
        if from > to {
            return Err(Failure::params(
                "the range ends before it begins; swap 'from_ms' and 'to_ms'",
            ));
        }
        let before = self.before.as_deref().map(|it| u64::from_str_radix(it, 16));
        let reason = "parameter 'before' must be the member 'next' of the previous response";
        let before = before.transpose().map_err(|_| Failure::params(reason))?;
        let end = before.map_or(at(to), |it| Stamp(it).min(at(to)));
        let last = self.last.map_or(usize::MAX, |it| it as usize);
        let field = self.field.clone().filter(|it| !it.is_empty());
        Ok(Window::new(at(from)..end, last, self.step_ms, field))
    }
}

/// Reads a key's past, for a caller that has the scope `read`.
///
/// # Errors
/// -32002 unless the caller's credentials cover the key, and -32001 if the key has no history.
pub async fn get_key_history(
    service: &Service,
    params: Past,
    context: &CallContext,
) -> Outcome<KeyPast> {
    let (key, mut window) = (&params.key, params.window()?);
    service.publication().check_unrestricted(context.caller)?;
    if (service.reach(context.caller)).is_some_and(|it| !it.has_key(key)) {
        return Err(Denial::Limited.into());
    } else if is_strong(key) {
        return Err(Failure::params(
            "strong keys have no history; use a name that does not begin with 'strong/'",
        ));
    }
    service.begin_heavy_work().await?;
    let mut segments = Segments::of_key(key);
    segments.skip_to(key.as_str(), window.range.end);
    while let Some(page) = segments.next(service.board()).await? {
        for stored in &page {
            window.add(stored.opened, &stored.bytes);
        }
        window.trim();
        let start_ms = window.range.start.wall_ms();
        if (page.last()).is_some_and(|it| it.opened.wall_ms() + SPAN_MS <= start_ms) {
            break;
        }
        service.requeue().await;
    }
    if window.readings.is_empty()
        && window.steps.is_empty()
        && super::rules(service).find(key.as_str()).is_none()
        && Segments::of_key(key).finds_none(service.board()).await?
    {
        return Err(Failure::new(
            Code::NotFound,
            "this key has no history; keep one with `roundel history keys:PREFIX --keep 30d`, or \
             under Keys on the web page",
        ));
    }
    to_result(&params, window, segments.is_degraded)
}

fn to_result(params: &Past, window: Window, degraded: bool) -> Outcome<KeyPast> {
    let readings = window.readings.iter().map(|it| {
        let (value, value_base64) = content(&it.value)?;
        Ok(PastValue {
            time_ms: it.stamp.wall_ms(),
            value,
            value_base64,
        })
    });
    let steps = window.steps.iter().map(|(time_ms, it)| PastStep {
        time_ms: *time_ms,
        count: it.count,
        min: it.min,
        mean: it.mean.clamp(it.min, it.max),
        max: it.max,
    });
    let is_raw = params.step_ms.is_none();
    Ok(KeyPast {
        key: params.key.to_string(),
        readings: is_raw
            .then(|| readings.collect::<Outcome<_>>())
            .transpose()?,
        steps: (!is_raw).then(|| steps.collect()),
        skipped: window.skipped,
        next: window.is_cut.then(|| format!("{:x}", window.range.start.0)),
        degraded,
    })
}
