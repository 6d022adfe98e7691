//! The messages around deltas: batches and sync requests.

use std::borrow::Cow;

use roundel_base::item::Key;
use roundel_base::limit::BATCH_MAX;
use roundel_wire::jsonrpc::Json;

use super::object::{MessageError, Object, Shape, wrong};
use super::signature::{self, Signed};

const BATCH: Shape = Shape {
    subject: "a batch",
    members: "operations, public_key, signature, token",
};
const SYNC_REQUEST: Shape = Shape {
    subject: "a sync request",
    members: "prefix, merkle_root, after, node_id, vector_clock, token",
};

/// Several deltas in one frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch<'a> {
    /// At most [`BATCH_MAX`] deltas. They are not parsed yet, because each is judged alone.
    pub operations: Vec<Json<'a>>,
    /// The signature of the whole batch, if there is one.
    pub signed: Option<Signed>,
}

/// A request for the deltas of all keys under a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncRequest {
    /// Empty, or no longer than a key.
    pub prefix: String,
    /// The last key of the previous page, or `None` for the first page.
    pub after: Option<Key>,
    /// The root of the peer's copy. `None` also for a root of another length, which equals none of
    /// a ring's.
    pub merkle_root: Option<u128>,
}

impl<'a> Batch<'a> {
    /// Parses a batch.
    ///
    /// # Errors
    /// The first rule that it breaks.
    pub fn parse(json: Json<'a>) -> Result<Self, MessageError> {
        let batch = Object::parse(json, &BATCH)?;
        let list = batch.get("operations").unwrap_or(Json::NULL);
        Ok(Batch {
            operations: operations(list)?,
            signed: Signed::parse(&batch, &|| signature::of_batch(list.text()))?,
        })
    }
}

impl SyncRequest {
    /// Parses a sync request.
    ///
    /// # Errors
    /// The first rule that it breaks.
    pub fn parse(json: Json<'_>) -> Result<Self, MessageError> {
        let request = Object::parse(json, &SYNC_REQUEST)?;
        request.text("node_id")?;
        request.numbers("vector_clock")?;
        let key = |name| -> Result<_, MessageError> {
            let text = request.text(name)?.filter(|text| !text.is_empty());
            Ok(text.map(|text| Key::new(&text)).transpose()?)
        };
        let root = request.bytes("merkle_root")?.unwrap_or_default();
        Ok(SyncRequest {
            prefix: key("prefix")?.map(String::from).unwrap_or_default(),
            after: key("after")?,
            merkle_root: root.try_into().ok().map(u128::from_be_bytes),
        })
    }
}

/// Splits an array of deltas.
///
/// # Errors
/// The value is not an array, or has more than [`BATCH_MAX`] elements.
pub fn operations(list: Json<'_>) -> Result<Vec<Json<'_>>, MessageError> {
    match list.elements(BATCH_MAX + 1) {
        Some(operations) if operations.len() > BATCH_MAX => Err(MessageError::TooMany),
        Some(operations) => Ok(operations),
        None => Err(wrong("operations", "an array of deltas")),
    }
}

/// Returns the token in the message of a frame, if it has one.
///
/// # Errors
/// The member is not text.
pub fn token(message: Json<'_>) -> Result<Option<Cow<'_, str>>, MessageError> {
    let mut members = message.members().unwrap_or_default().into_iter();
    let token = members.find(|(name, value)| name == "token" && !value.is_null());
    let token = token.map(|(_, value)| value.as_string().ok_or(wrong("token", "text")));
    Ok(token.transpose()?.filter(|token| !token.is_empty()))
}
