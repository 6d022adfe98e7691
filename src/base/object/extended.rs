//! Appends members to a released record. Older releases ignore the bytes after those that they
//! know, and drop them if they write the record again.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::item::Value;
use crate::object::Stored;

#[derive(Serialize, Deserialize)]
struct Extended<T, X>(T, X);

impl<T: Stored, X: Serialize + DeserializeOwned> Stored for Extended<T, X> {}

/// Encodes a record, followed by its further members.
pub fn encode<T: Stored, X: Serialize + DeserializeOwned>(record: T, more: X) -> Value {
    Extended(record, more).to_value()
}

/// Returns a record and its further members, or their default if it has none.
pub fn decode<T, X>(value: &Value) -> Option<(T, X)>
where
    T: Stored,
    X: Serialize + DeserializeOwned + Default,
{
    match Extended::from_value(value) {
        Some(Extended(record, more)) => Some((record, more)),
        None => Extended::from_value(value).map(|Extended(record, ())| (record, X::default())),
    }
}
