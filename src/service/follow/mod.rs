//! Following keys: the current values below a prefix, and then their changes.
//!
//! The method `watch_items` takes one step for a client that keeps the position. A [`Follower`]
//! keeps it for a front end. Strong keys have their changes in the leader's log, and ordinary keys
//! in that of `proto/board/follow`.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use roundel_base::call::{
    Call, CallError, Consistency, FollowRequest, PageRequest, Reply, StrongCall, StrongReply,
};
use roundel_base::item::{Item, Key, Record};
use roundel_base::limit;
use roundel_base::strong::request::Revision;
use roundel_base::strong::{PREFIX, bounds};

use crate::context::CallContext;
use crate::method::result::{content, is_default, present};
use crate::method::{
    CallOptions, Calls, Outcome, Part, Prefix, Required, Seconds, unexpected_reply,
};
use crate::{Failure, Service, methods, params};

methods! {
    /// Lists the keys with a prefix, or waits until one of them changes.
    watch_items: Read, Board, Reads, Plain;
}

params! {
    pub(crate) struct Watch {
        /// text that the keys begin with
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

/// A position among the changes below a prefix.
#[derive(Clone, Debug, Default)]
pub struct Follower {
    prefix: String,
    /// `prefix` is one complete key.
    is_exact: bool,
    since: Option<Revision>,
    /// The last key so far, while the current keys are being read.
    after: Option<Key>,
}

impl Follower {
    /// Creates a follower that begins with all current keys, unless `since` is still valid.
    pub fn new(prefix: String, is_exact: bool, since: Option<u64>) -> Self {
        Follower {
            prefix,
            is_exact,
            since: since.map(Revision),
            after: None,
        }
    }

    /// Makes the next step begin with all current keys again.
    pub fn restart(&mut self) {
        (self.since, self.after) = (None, None);
    }

    /// Returns whether the next step continues a listing of all keys.
    pub fn is_listing(&self) -> bool {
        self.after.is_some()
    }

    /// Returns the next page of current keys, or waits up to `wait` for changes. It has the rights
    /// and limits of `watch_items`.
    ///
    /// # Errors
    /// As `watch_items`. The position stays, so the step can be repeated.
    pub async fn next(
        &mut self,
        service: &Service,
        context: &CallContext,
        wait: Duration,
    ) -> Outcome<Changes> {
        service.authorize_as(METHODS[0].name, context)?;
        let calls = Calls::of(service, &METHODS[0]);
        let changes = self.step(&calls, context, wait).await?;
        self.since = Some(Revision(changes.since));
        self.after = changes.next.as_deref().and_then(|it| Key::new(it).ok());
        Ok(changes)
    }

    fn to_call(&self, wait: Duration) -> Call {
        let prefix = self.prefix.clone();
        if prefix.starts_with(PREFIX) {
            return Call::Strong(StrongCall::Watch {
                prefix,
                since: self.since,
                after: self.after.clone(),
                wait,
            });
        }
        let is_waiting = self.since.is_some() && self.after.is_none();
        Call::Follow(FollowRequest {
            prefix,
            is_exact: self.is_exact,
            since: self.since.map(|it| it.0),
            wait: if is_waiting { wait } else { Duration::ZERO },
        })
    }

    async fn step(
        &self,
        calls: &Calls<'_>,
        context: &CallContext,
        wait: Duration,
    ) -> Outcome<Changes> {
        let options = CallOptions {
            skips_triggers: false,
            watches_one_key: self.is_exact,
        };
        let call = calls.call_with(self.to_call(wait), options, context);
        let (items, since, whole, next) = match call.await? {
            Reply::Strong(StrongReply::Seen(page)) => {
                let items = page.items.into_iter().map(|(key, value, revision)| {
                    let version = revision.into();
                    let record = Record { version, value };
                    Item { key, record }
                });
                (items.collect(), page.since.0, page.whole, page.next)
            }
            Reply::Followed(followed) => match followed.changes.filter(|_| self.after.is_none()) {
                Some(items) => (items, followed.since, false, None),
                None => {
                    let (items, next) = self.read_current(calls).await?;
                    (items, followed.since, true, next)
                }
            },
            _ => return Err(unexpected_reply()),
        };
        // A key sorts before all keys that it is a prefix of, so it is on the first page.
        let is_wanted = |item: &&Item| !self.is_exact || item.key.as_str() == self.prefix;
        let items = items.iter().filter(is_wanted).map(Change::of);
        // Changes made while the pages are read are reported after the last page.
        let first_since = self.since.filter(|_| self.after.is_some());
        Ok(Changes {
            items: items.collect::<Outcome<_>>()?,
            since: first_since.map_or(since, |it| it.0),
            whole,
            next: next.filter(|_| !self.is_exact).map(Into::into),
        })
    }

    /// Reads a page of the current keys. The call before has checked the rights.
    async fn read_current(&self, calls: &Calls<'_>) -> Outcome<(Vec<Item>, Option<Key>)> {
        let exact = Key::new(&self.prefix).ok().filter(|_| self.is_exact);
        let call = match exact.clone() {
            Some(key) => Call::Get {
                key,
                consistency: Consistency::Quorum,
            },
            None => Call::ScanItems(PageRequest {
                prefix: self.prefix.clone(),
                after: self.after.clone(),
                limit: limit::PAGE_ITEMS_MAX,
                ..PageRequest::default()
            }),
        };
        match (calls.board().call(call).await, exact) {
            (Ok(Reply::Page { items, next, .. }), _) => Ok((items, next)),
            (Ok(Reply::Value { value, version, .. }), Some(key)) => {
                let value = Some(value);
                let record = Record { version, value };
                Ok((vec![Item { key, record }], None))
            }
            (Err(CallError::NotFound), _) => Ok((Vec::new(), None)),
            (Err(error), _) => Err(error.into()),
            _ => Err(unexpected_reply()),
        }
    }
}

impl Change {
    fn of(Item { key, record }: &Item) -> Outcome<Self> {
        let (value, value_base64) = record.value.as_ref().map_or(Ok((None, None)), content)?;
        Ok(Change {
            key: key.to_string(),
            value,
            value_base64,
            removed: record.value.is_none(),
            version: record.version.to_string(),
        })
    }
}

impl Watch {
    pub(crate) fn to_call(&self) -> Outcome<Call> {
        let (follower, wait) = self.to_follower()?;
        Ok(follower.to_call(wait))
    }

    fn to_follower(&self) -> Outcome<(Follower, Duration)> {
        if self.exact && self.after.is_some() {
            return Err(Failure::params(
                "a watch of one key has no further pages; leave 'after' or 'exact' out",
            ));
        }
        let follower = Follower {
            prefix: self.prefix.0.0.clone(),
            is_exact: self.exact,
            since: self.since,
            after: self.after.clone(),
        };
        Ok((follower, bounds::watch_wait(self.wait_s.0)?))
    }
}

async fn watch_items(calls: Calls<'_>, params: Watch, context: &CallContext) -> Outcome<Changes> {
    let (follower, wait) = params.to_follower()?;
    follower.step(&calls, context, wait).await
}
