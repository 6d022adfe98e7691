//! The query of the four requests that list a bucket, and the continuation token.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use roundel_wire::form;

use super::error::Error;
use super::head::{Head, number};

/// The most entries that a page has, as in S3.
const ENTRIES_MAX: usize = 1_000;

/// The request that lists, with the parameters that only it has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListKind {
    /// ListObjects.
    Objects,
    /// ListObjectsV2.
    ObjectsV2 {
        /// The continuation token as it was sent.
        token: Option<String>,
        /// Each entry names its owner.
        has_owner: bool,
    },
    /// ListObjectVersions.
    Versions,
    /// ListMultipartUploads.
    Uploads {
        /// The `upload-id-marker`; may be empty.
        id_marker: String,
    },
}

/// A request for a page of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListQuery {
    /// The request.
    pub kind: ListKind,
    /// Keys start with this; may be empty.
    pub prefix: String,
    /// Separates folders; empty for none.
    pub delimiter: String,
    /// The `marker`, `start-after` or `key-marker`, which the response repeats.
    pub marker: Option<String>,
    /// The page starts after this key: the one in the token, or else the marker.
    pub after: Option<String>,
    /// The number of entries and folders, 0 to 1,000.
    pub limit: usize,
    /// Keys in the response are percent-encoded.
    pub is_encoded: bool,
}

impl ListQuery {
    /// Returns the continuation token for the page after this key.
    pub fn token(key: &str) -> String {
        URL_SAFE_NO_PAD.encode(key)
    }

    /// Returns a key, prefix or delimiter as the response shows it.
    pub fn shown(&self, key: &str) -> String {
        match self.is_encoded {
            true => form::encode(key),
            false => key.to_owned(),
        }
    }

    pub(super) fn parse(head: &Head, kind: ListKind) -> Result<Self, Error> {
        let text = |name| head.parameter(name).map(str::to_owned);
        let (marker, limit_name, token) = match &kind {
            ListKind::Objects => ("marker", "max-keys", None),
            ListKind::ObjectsV2 { token, .. } => ("start-after", "max-keys", token.as_deref()),
            ListKind::Versions => ("key-marker", "max-keys", None),
            ListKind::Uploads { .. } => ("key-marker", "max-uploads", None),
        };
        let is_encoded = match head.parameter("encoding-type") {
            None | Some("") => false,
            Some("url") => true,
            Some(other) => return Err(Error::invalid_argument("encoding-type", other, "'url'")),
        };
        let after = key_of_token(token)?.or(text(marker));
        Ok(ListQuery {
            prefix: text("prefix").unwrap_or_default(),
            delimiter: text("delimiter").unwrap_or_default(),
            marker: text(marker),
            after: after.filter(|after| !after.is_empty()),
            limit: count(head, limit_name)?.map_or(ENTRIES_MAX, |limit| limit.min(ENTRIES_MAX)),
            is_encoded,
            kind,
        })
    }
}

/// Returns the number in a parameter, if it is there and not empty.
pub(super) fn count(head: &Head, name: &str) -> Result<Option<usize>, Error> {
    let parse = |text| match number(text) {
        Some(count) => Ok(usize::try_from(count).unwrap_or(usize::MAX)),
        None => Err(Error::invalid_argument(name, text, "a number from 0")),
    };
    let text = head.parameter(name).filter(|text| !text.is_empty());
    text.map(parse).transpose()
}

/// Reverses [`ListQuery::token`]. An empty token counts as none.
pub(super) fn key_of_token(token: Option<&str>) -> Result<Option<String>, Error> {
    let parse = |token| {
        let bytes = URL_SAFE_NO_PAD.decode(token).ok();
        let key = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        let expected = "the token of the previous page";
        key.ok_or_else(|| Error::invalid_argument("continuation-token", token, expected))
    };
    token.filter(|it| !it.is_empty()).map(parse).transpose()
}
