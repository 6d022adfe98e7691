//! The method `watch_items`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::result::content;
use roundel_base::call::{Call, Reply, StrongCall, StrongReply};
use roundel_base::item::Key;
use roundel_base::strong::request::Revision;
use roundel_base::strong::{PREFIX, bounds};
use roundel_base::version::Version;

use super::result::{is_default, present};
use super::{CallOptions, Calls, Outcome, Prefix, Required, Seconds, unexpected_reply};
use crate::context::CallContext;
use crate::{Failure, methods, params};

methods! {
    /// Waits until a strong key, or any strong key with a prefix, changes.
    watch_items: Read, Board, Reads, Plain;
}

params! {
    pub(crate) struct Watch {
        /// text that begins with strong/
        prefix: Required<Prefix>,
        /// `since` from the previous response
        since: Option<Revision>,
        /// 0 to 60 seconds, 30 by default
        wait_s: Seconds,
        /// `next` from the previous response
        after: Option<Key>,
        /// true: `prefix` is one complete key
        exact: bool,
    }
}

/// The result of `watch_items`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Changes<C = Change> {
    pub items: Vec<C>,
    pub since: u64,
    /// The items are all current keys, not changes.
    pub whole: bool,
    pub next: Option<String>,
}

/// A key that was written or removed.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Change {
    pub key: String,
    #[serde(deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub removed: bool,
    pub version: String,
}

impl Watch {
    pub(crate) fn to_call(&self) -> Outcome<Call> {
        let Required(Prefix(prefix)) = &self.prefix;
        if !prefix.starts_with(PREFIX) {
            return Err(Failure::params(format!(
                "only strong keys can be watched; use '{PREFIX}{prefix}' for the keys and for \
                 parameter 'prefix'"
            )));
        } else if self.exact && self.after.is_some() {
            return Err(Failure::params(
                "a watch of one key has no further pages; leave 'after' or 'exact' out",
            ));
        }
        Ok(Call::Strong(StrongCall::Watch {
            prefix: prefix.clone(),
            since: self.since,
            after: self.after.clone(),
            wait: bounds::watch_wait(self.wait_s.0)?,
        }))
    }
}

async fn watch_items(calls: Calls<'_>, params: Watch, context: &CallContext) -> Outcome<Changes> {
    let options = CallOptions {
        skips_triggers: false,
        watches_one_key: params.exact,
    };
    let reply = calls.call_with(params.to_call()?, options, context).await?;
    let Reply::Strong(StrongReply::Seen(page)) = reply else {
        return Err(unexpected_reply());
    };
    // A key sorts before all keys that it is a prefix of, so it is on the first page.
    let is_wanted = |key: &Key| !params.exact || key.as_str() == params.prefix.0.0;
    let items = page.items.iter().filter(|(key, ..)| is_wanted(key));
    let items = items.map(|(key, stored, revision)| {
        let (value, value_base64) = stored.as_ref().map_or(Ok((None, None)), content)?;
        Ok(Change {
            key: key.to_string(),
            value,
            value_base64,
            removed: stored.is_none(),
            version: Version::from(*revision).to_string(),
        })
    });
    // Changes made while the pages are read are reported after the last page.
    let since = params.since.filter(|_| params.after.is_some());
    Ok(Changes {
        items: items.collect::<Outcome<_>>()?,
        since: since.unwrap_or(page.since).0,
        whole: page.whole,
        next: page.next.filter(|_| !params.exact).map(Into::into),
    })
}
