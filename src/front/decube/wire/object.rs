//! Typed access to the members of a JSON object, and the errors of messages.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use roundel_base::item::KeyError;
use roundel_base::limit::BATCH_MAX;
use roundel_base::merge::MergeError;
use roundel_base::version::Stamp;
use roundel_wire::jsonrpc::Json;

const NANOS_PER_MS: u64 = 1_000_000;
/// The nanoseconds that one step of a timestamp's counter stands for. All 65,536 steps fit in a
/// millisecond.
const NANOS_PER_STEP: u64 = 15;
/// DeCube's timestamps are signed.
const NANOS_MAX: u64 = i64::MAX as u64;

/// Why valid JSON is not a valid message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// A value is not an object.
    #[error("{} must be a JSON object with members from: {}", .0.subject, .0.members)]
    NotObject(&'static Shape),
    /// An object has a member that its shape lacks.
    #[error("{} has no member '{name}'; it takes {}", .shape.subject, .shape.members)]
    Unknown {
        /// The member's name, truncated to 64 characters.
        name: String,
        /// The expected object.
        shape: &'static Shape,
    },
    /// A member is missing, or breaks its rule.
    #[error("member '{name}' must be {rule}")]
    Member {
        /// The member's name.
        name: &'static str,
        /// A description of its valid values.
        rule: &'static str,
    },
    /// The key is empty or too long.
    #[error("{0}; choose another key")]
    Key(#[from] KeyError),
    /// The state of a merged value is inconsistent.
    #[error(transparent)]
    State(#[from] MergeError),
    /// A list has too many deltas.
    #[error("a request is limited to {BATCH_MAX} deltas; send several requests")]
    TooMany,
}

/// The members that one kind of object may have.
#[derive(Debug, PartialEq, Eq)]
pub struct Shape {
    /// The object's name in errors.
    pub(super) subject: &'static str,
    /// The names of the members, separated by a comma and a space.
    pub(super) members: &'static str,
}

/// An object that has only known members.
pub(super) struct Object<'a>(Vec<(Cow<'a, str>, Json<'a>)>);

pub(super) type Parsed<T> = Result<T, MessageError>;

impl<'a> Object<'a> {
    pub(super) fn parse(json: Json<'a>, shape: &'static Shape) -> Parsed<Self> {
        let members = json.members().ok_or(MessageError::NotObject(shape))?;
        for (name, _) in &members {
            if !shape.members.split(", ").any(|known| known == name) {
                let name = name.chars().take(64).collect();
                return Err(MessageError::Unknown { name, shape });
            }
        }
        Ok(Object(members))
    }

    /// Returns a member, even if it is null.
    pub(super) fn value(&self, name: &str) -> Option<Json<'a>> {
        let member = self.0.iter().find(|(known, _)| known == name);
        member.map(|(_, value)| *value)
    }

    /// Returns a member unless it is null, which Go writes for an empty map or slice.
    pub(super) fn get(&self, name: &str) -> Option<Json<'a>> {
        self.value(name).filter(|value| !value.is_null())
    }

    pub(super) fn text(&self, name: &'static str) -> Parsed<Option<Cow<'a, str>>> {
        let text = |json: Json<'a>| json.as_string().ok_or(wrong(name, "text"));
        self.get(name).map(text).transpose()
    }

    pub(super) fn required_text(&self, name: &'static str) -> Parsed<Cow<'a, str>> {
        self.text(name)?.ok_or(wrong(name, "given, as text"))
    }

    pub(super) fn bytes(&self, name: &'static str) -> Parsed<Option<Vec<u8>>> {
        let decode = |text: Cow<'_, str>| STANDARD.decode(&*text);
        let decoded = self.text(name)?.map(decode).transpose();
        decoded.map_err(|_| wrong(name, "base64 with padding"))
    }

    pub(super) fn number(&self, name: &'static str) -> Parsed<Option<u64>> {
        let rule = "a whole number from 0 to 2^64 - 1, without a fraction or an exponent";
        let number = |json: Json<'a>| json.as_u64().ok_or(wrong(name, rule));
        self.get(name).map(number).transpose()
    }

    pub(super) fn required_number(&self, name: &'static str) -> Parsed<u64> {
        let rule = "given, as a whole number";
        self.number(name)?.ok_or(wrong(name, rule))
    }

    /// Returns a time in nanoseconds. Zero counts as absent.
    pub(super) fn nanos(&self, name: &'static str) -> Parsed<Option<u64>> {
        match self.get(name).map(|json| json.as_u64()) {
            None | Some(Some(0)) => Ok(None),
            Some(Some(nanos @ 1..=NANOS_MAX)) => Ok(Some(nanos)),
            Some(_) => Err(wrong(name, "whole nanoseconds since 1970, below 2^63")),
        }
    }

    pub(super) fn stamp_or(&self, name: &'static str, default: Stamp) -> Parsed<Stamp> {
        Ok(self.nanos(name)?.map_or(default, stamp_of))
    }

    /// Returns the members of an object of whole numbers, sorted by name; none if it is absent.
    pub(super) fn numbers(&self, name: &'static str) -> Parsed<Vec<(Cow<'a, str>, u64)>> {
        let Some(json) = self.get(name) else {
            return Ok(Vec::new());
        };
        let invalid = || wrong(name, "an object of up to 1,024 whole numbers");
        let members = json.members().filter(|members| members.len() <= 1_024);
        let mut numbers: Vec<(Cow<'a, str>, u64)> = Vec::new();
        for (node, number) in members.ok_or_else(invalid)? {
            let at = numbers.partition_point(|(other, _)| *other < node);
            numbers.insert(at, (node, number.as_u64().ok_or_else(invalid)?));
        }
        Ok(numbers)
    }
}

pub(super) fn wrong(name: &'static str, rule: &'static str) -> MessageError {
    MessageError::Member { name, rule }
}

pub(super) fn stamp_of(nanos: u64) -> Stamp {
    let steps = nanos % NANOS_PER_MS / NANOS_PER_STEP;
    Stamp::new(nanos / NANOS_PER_MS, steps.try_into().unwrap_or(u16::MAX))
}

pub(super) fn nanos_of(stamp: Stamp) -> u64 {
    let nanos = stamp.wall_ms().saturating_mul(NANOS_PER_MS);
    let steps = u64::from(stamp.counter()) * NANOS_PER_STEP;
    nanos.saturating_add(steps).min(NANOS_MAX)
}

/// Returns a text as a JSON string.
pub(super) fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("text can always be written as JSON")
}
