//! A delta: the state of one key, whole or in part.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Value};
use roundel_base::merge::{Kind, MergeError, Merged, Mutation, kind_of};
use roundel_wire::jsonrpc::Json;

use super::object::{MessageError, Object, Parsed, Shape, nanos_of, quoted, stamp_of, wrong};
use super::signature::{self, Sender, Signed};
use super::state;

const DELTA: Shape = Shape {
    subject: "a delta",
    members: "type, key, data, timestamp, node_id, vector_clock, public_key, signature, token",
};
const PLAIN_DATA: Shape = Shape {
    subject: "the data of a plain value",
    members: "value, value_base64, removed, key, version",
};
const PLAIN_TYPE: &str = "lww";

/// A delta from a foreign peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delta {
    /// The key to change. Never an own key.
    pub key: Key,
    /// The change.
    pub change: Change,
    /// The signature, if there is one. Its key is that of the delta's `node_id`.
    pub signed: Option<Signed>,
}

/// The effect of a delta.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A state to join, or a plain value with its timestamp.
    Merge(Mutation),
    /// A plain value without a timestamp, or `None` for a remove. The board gives it its time.
    Write(Option<Value>),
}

impl Delta {
    /// Parses a delta.
    ///
    /// # Errors
    /// The first rule that it breaks.
    pub fn parse(json: Json<'_>) -> Result<Self, MessageError> {
        let delta = Object::parse(json, &DELTA)?;
        let type_name = delta.required_text("type")?;
        let data = delta.get("data").ok_or(wrong("data", "an object"))?;
        let nanos = delta.nanos("timestamp")?;
        let (key, change) = match (Kind::from_name(&type_name), &*type_name) {
            (Some(kind), _) => {
                let nanos = nanos.ok_or(wrong("timestamp", "given, in nanoseconds since 1970"))?;
                let state = state::parse(kind, data, stamp_of(nanos))?;
                let change = Change::Merge(Mutation::Join(state));
                (delta.required_text("key")?, change)
            }
            (None, PLAIN_TYPE | "delta") => {
                let data = Object::parse(data, &PLAIN_DATA)?;
                let key = match (delta.text("key")?, data.text("key")?) {
                    (Some(outer), Some(inner)) if outer != inner => None,
                    (outer, inner) => outer.or(inner),
                };
                let value = plain_value(&data)?;
                let change = match nanos.map(stamp_of) {
                    Some(stamp) => Change::Merge(Mutation::Assign { value, stamp }),
                    None => Change::Write(value),
                };
                (key.ok_or(wrong("key", "given once, as text"))?, change)
            }
            _ => return Err(wrong("type", "lww, pncounter, orset or lwwmap")),
        };
        let node_id = delta.text("node_id")?.unwrap_or_default();
        let clock = delta.numbers("vector_clock")?;
        let texts = [&*node_id, &*type_name, &*key, data.text()];
        let message = || signature::of_delta(texts, nanos.unwrap_or(0), &clock);
        let signed = Signed::parse(&delta, &message)?;
        if (signed.as_ref()).is_some_and(|signed| Id::of(&signed.public_key).to_string() != node_id)
        {
            let rule = "the SHA-256 of public_key in lower-case hex, if the delta is signed";
            return Err(wrong("node_id", rule));
        }
        Ok(Delta {
            key: Key::new(&key)?,
            change,
            signed,
        })
    }
}

fn plain_value(data: &Object<'_>) -> Parsed<Option<Value>> {
    let removed = data.get("removed").map_or(Some(false), |it| it.as_bool());
    match (data.value("value"), data.bytes("value_base64")?, removed) {
        (Some(json), None, Some(false)) => {
            let text = Bytes::copy_from_slice(json.text().as_bytes());
            Ok(Some(Value::Json(text)))
        }
        (None, Some(bytes), Some(false)) => Ok(Some(Value::Binary(bytes.into()))),
        (None, None, Some(true)) => Ok(None),
        _ => Err(wrong(
            "data",
            "an object with exactly one of value, value_base64 and \"removed\": true",
        )),
    }
}

/// Returns the deltas of a stored item, separated by commas. A merged value has one for each type
/// that it was given; any other item has one.
///
/// # Errors
/// [`MergeError::Unreadable`].
pub fn emit_deltas(item: &Item, sender: Sender<'_>) -> Result<String, MergeError> {
    if kind_of(&item.record.version).is_none() {
        let members = match &item.record.value {
            Some(Value::Json(json)) => format!("\"value\":{}", String::from_utf8_lossy(json)),
            Some(Value::Binary(bytes)) => {
                format!("\"value_base64\":\"{}\"", STANDARD.encode(bytes))
            }
            None => "\"removed\":true".to_owned(),
        };
        return Ok(emit(item, PLAIN_TYPE, &members, sender));
    }
    let state = Merged::of(&item.record).ok_or(MergeError::Unreadable)?;
    let mut deltas = Vec::new();
    for parts in state.parts.chunk_by(|a, b| a.kind == b.kind) {
        let members = state::emit(state.since, parts);
        deltas.push(emit(item, parts[0].kind.as_str(), &members, sender));
    }
    Ok(deltas.join(","))
}

/// Returns one delta. `members` are those of its data, except the version.
fn emit(item: &Item, type_name: &str, members: &str, sender: Sender<'_>) -> String {
    let (key, version) = (item.key.as_str(), item.record.version);
    let data = format!("{{{members},\"version\":\"{version}\"}}");
    let (node_id, nanos) = (sender.id.to_string(), nanos_of(version.stamp));
    let message = signature::of_delta([&node_id, type_name, key, &data], nanos, &[]);
    let signed = (sender.sign)(&message).map_or_else(String::new, |signature| {
        format!(
            ",\"public_key\":\"{}\",\"signature\":\"{}\"",
            STANDARD.encode(sender.public_key),
            STANDARD.encode(signature)
        )
    });
    format!(
        "{{\"node_id\":\"{node_id}\",\"vector_clock\":{{}},\"type\":\"{type_name}\",\"key\":{},\
         \"data\":{data},\"timestamp\":{nanos}{signed}}}",
        quoted(key)
    )
}
