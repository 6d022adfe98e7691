//! The types of arguments, and the errors that name their parameter.

use std::borrow::Cow;
use std::fmt::Display;
use std::ops::RangeInclusive;

use base64::Engine;
use bytes::Bytes;
use serde_json::value::RawValue;

use roundel_base::call::Consistency;
use roundel_base::code::JoinCode;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::object::BucketName;
use roundel_base::site::SiteName;
use roundel_base::strong::is_strong;
use roundel_base::strong::request::Revision;
use roundel_wire::jsonrpc::{Code, Json};

use super::Outcome;
use crate::Failure;
use crate::address::Address;

/// The largest revision: the largest integer that every JSON parser represents exactly.
const REVISION_MAX: u64 = (1 << 53) - 1;
const ANY: &str = "string number boolean array object null";

/// The type of a field of [`Params`](super::Params).
pub trait Argument: Sized {
    /// Its types in JSON Schema, separated by spaces.
    const TYPES: &'static str = "string";
    /// Whether a request must have the argument.
    const IS_REQUIRED: bool = true;

    /// Parses the argument of the parameter `name`. `value` is `None` if it was omitted.
    ///
    /// # Errors
    /// -32602 that names the parameter, or -32005 for a value past its limit.
    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self>;
}

/// An argument that may be omitted or null.
impl<T: Argument> Argument for Option<T> {
    const TYPES: &'static str = T::TYPES;
    const IS_REQUIRED: bool = false;

    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        given(value).map(|_| T::read(name, value)).transpose()
    }
}

/// An argument that must be given, although its type has a default.
pub struct Required<T>(pub T);

impl<T: Argument> Argument for Required<T> {
    const TYPES: &'static str = T::TYPES;

    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        T::read(name, Some(required(name, value)?)).map(Required)
    }
}

/// A flag, which is false by default.
impl Argument for bool {
    const TYPES: &'static str = "boolean";
    const IS_REQUIRED: bool = false;

    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        let flag = given(value).map_or(Some(false), |it| it.as_bool());
        flag.ok_or_else(|| must_be(name, "true or false"))
    }
}

impl Argument for u64 {
    const TYPES: &'static str = "integer";

    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        number(name, required(name, value)?, 0..=u64::MAX)
    }
}

impl Argument for u32 {
    const TYPES: &'static str = "integer";

    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        number(name, required(name, value)?, 0..=u32::MAX.into()).map(|it| it as u32)
    }
}

/// A revision or a lease.
impl Argument for Revision {
    const TYPES: &'static str = "integer";

    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        number(name, required(name, value)?, 0..=REVISION_MAX).map(Revision)
    }
}

/// Seconds whose range a constructor in `base/strong/bounds` checks. Any value other than a whole
/// number becomes `u64::MAX`, so that it is refused with the same message.
pub struct Seconds(pub Option<u64>);

impl Argument for Seconds {
    const TYPES: &'static str = "integer";
    const IS_REQUIRED: bool = false;

    fn read(_: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        Ok(Seconds(
            given(value).map(|it| it.as_u64().unwrap_or(u64::MAX)),
        ))
    }
}

impl Argument for String {
    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        text(name, value).map(Cow::into_owned)
    }
}

impl Argument for Vec<String> {
    const TYPES: &'static str = "array";

    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        serde_json::from_str(value.unwrap_or(Json::NULL).text())
            .map_err(|_| must_be(name, "an array of texts; write it like [\"a\", \"7\"]"))
    }
}

/// Bytes in base64.
impl Argument for Bytes {
    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        let bytes = base64::engine::general_purpose::STANDARD.decode(text(name, value)?.as_bytes());
        let expected = "base64 with padding (RFC 4648 §4); check its encoding";
        bytes.map(Bytes::from).map_err(|_| must_be(name, expected))
    }
}

impl Argument for Key {
    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        let text = text(name, value)?;
        Key::new(&text).map_err(|error| {
            let reason = format!("parameter '{name}': {error}; choose another key");
            match text.is_empty() {
                true => Failure::params(reason),
                false => Failure::new(Code::TooLarge, reason),
            }
        })
    }
}

/// The beginning of keys, which is empty by default.
#[derive(Default)]
pub struct Prefix(pub String);

impl Argument for Prefix {
    const IS_REQUIRED: bool = false;

    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        let prefix = Option::<String>::read(name, value)?.unwrap_or_default();
        if prefix.len() > limit::KEY_BYTES_MAX {
            let reason = format!("parameter '{name}' is longer than any key can be; shorten it");
            return Err(Failure::new(Code::TooLarge, reason));
        }
        Ok(Prefix(prefix))
    }
}

impl Argument for Id {
    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        let advise = |error| format!("{error}; list ids with `roundel nodes --json`");
        (text(name, value)?.parse()).map_err(|error| invalid(name, advise(error)))
    }
}

impl Argument for BucketName {
    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        BucketName::new(&text(name, value)?).map_err(|error| invalid(name, error))
    }
}

impl Argument for SiteName {
    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        SiteName::new(&text(name, value)?).map_err(|error| invalid(name, error))
    }
}

impl Argument for JoinCode {
    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        (text(name, value)?.parse()).map_err(|error| invalid(name, error))
    }
}

impl Argument for SocketAddr {
    fn read(name: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        let address = Address::parse(&text(name, value)?).map(|it| it.endpoint);
        address.ok_or_else(|| must_be(name, "a numeric address and port like 192.168.1.7:38400"))
    }
}

/// Any JSON, which the function parses. It is optional, and keeps a null.
#[derive(Clone, Default)]
pub struct Raw(pub Option<Box<RawValue>>);

impl Raw {
    /// Returns the argument as it was sent, including null.
    pub fn json(&self) -> Option<Json<'_>> {
        self.0.as_deref().map(Json::from_raw)
    }

    /// Returns the argument, unless it is omitted or null.
    pub fn given(&self) -> Option<Json<'_>> {
        given(self.json())
    }
}

impl Argument for Raw {
    const TYPES: &'static str = ANY;
    const IS_REQUIRED: bool = false;

    fn read(_: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        Ok(Raw(value.map(Json::to_raw)))
    }
}

/// Any JSON, including null, as the value of a key. It is optional.
pub struct StoredValue(pub Option<Value>);

impl Argument for StoredValue {
    const TYPES: &'static str = ANY;
    const IS_REQUIRED: bool = false;

    fn read(_: &str, value: Option<Json<'_>>) -> Outcome<Self> {
        let stored = |it: Json<'_>| Value::Json(Bytes::copy_from_slice(it.text().as_bytes()));
        Ok(StoredValue(value.map(stored)))
    }
}

/// Checks that an argument, if it is given, is a whole number in a range.
///
/// # Errors
/// -32602 that names the parameter.
pub fn check_range(name: &str, value: Option<Json<'_>>, range: RangeInclusive<u64>) -> Outcome<()> {
    given(value).map_or(Ok(()), |it| number(name, it, range).map(drop))
}

fn number(name: &str, value: Json<'_>, range: RangeInclusive<u64>) -> Outcome<u64> {
    within(name, value.as_u64(), range)
}

/// Returns the argument of the parameter `name`, if it is a number in the range.
pub fn within(name: &str, number: Option<u64>, range: RangeInclusive<u64>) -> Outcome<u64> {
    let (min, max) = (range.start(), range.end());
    let number = number.filter(|it| range.contains(it));
    number.ok_or_else(|| must_be(name, &format!("a whole number from {min} to {max}")))
}

fn text<'a>(name: &str, value: Option<Json<'a>>) -> Outcome<Cow<'a, str>> {
    let text = required(name, value)?.as_string();
    text.ok_or_else(|| must_be(name, "a string; put it in quotes"))
}

fn given(value: Option<Json<'_>>) -> Option<Json<'_>> {
    value.filter(|it| !it.is_null())
}

fn required<'a>(name: &str, value: Option<Json<'a>>) -> Outcome<Json<'a>> {
    let reason = || format!("parameter '{name}' is null; give it a value");
    given(value).ok_or_else(|| Failure::params(reason()))
}

fn must_be(name: &str, expected: &str) -> Failure {
    Failure::params(format!("parameter '{name}' must be {expected}"))
}

fn invalid(name: &str, error: impl Display) -> Failure {
    Failure::params(format!("parameter '{name}': {error}"))
}

/// Parses the parameter `consistency`: how many replicas must respond. Strong keys also accept
/// "strong", which is the level of all their operations except a read with "one".
pub(super) fn consistency(word: Option<String>, key: &Key) -> Outcome<Consistency> {
    match word.as_deref() {
        None | Some("quorum") => Ok(Consistency::Quorum),
        Some("one") => Ok(Consistency::One),
        Some("all") => Ok(Consistency::All),
        Some("strong") if is_strong(key) => Ok(Consistency::Quorum),
        Some("strong") => Err(Failure::params(
            "consistency \"strong\" applies only to keys that begin with strong/; rename the \
                 key, or use \"quorum\" or \"all\"",
        )),
        Some(_) => Err(Failure::params(
            "consistency must be \"one\", \"quorum\" or \"all\"; leave it out for \"quorum\"",
        )),
    }
}
