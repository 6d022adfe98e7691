//! The keys that a ring with an owner shows to unauthenticated clients: those below `public/`, and
//! those below a prefix that the owner has published.
//!
//! A listing or a watch that reaches further is refused and not filtered, because an export that
//! silently lacks keys would pass for a backup. Refused reads from the LAN are remembered, since
//! they usually come from the owner's own devices.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::access::Caller;
use roundel_base::call::{Call, StrongCall};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::strong::PREFIX as STRONG;
use roundel_base::strong::etcd::{EtcdCall, KeyRange, Op, Txn};
use roundel_base::sync::lock;
use roundel_base::time::Time;

use crate::call::{Denial, covers_range};
use crate::context::CallContext;
use crate::method::{Method, Outcome, Part, Prefix, Required};
use crate::setting::{PublishedPrefix, Setting, Table};
use crate::{Failure, Service, methods, params};

/// The prefix that is always published.
const PUBLIC: &str = "public/";
/// Published prefixes count as definitions, and must leave room for scripts.
const PUBLISHED_MAX: usize = limit::DEFINITIONS_MAX / 4;
/// The prefixes of refused reads that a board remembers. Anybody can cause them.
const REFUSED_MAX: usize = 16;
const REFUSED_BYTES_MAX: usize = 128;
/// A refused read is reported for this long. Some programs read only once a day.
const REFUSED_AGE_MAX: Duration = Duration::from_secs(25 * 3_600);
/// The prefixes that are no longer reported. The oldest is dropped first.
const WITHHELD_MAX: usize = 64;

/// The prefixes that the owner has decided to keep private, so that refused reads are no problem.
#[derive(Default, Serialize, Deserialize)]
struct Withheld {
    prefixes: Vec<String>,
}

impl Setting for Withheld {
    const TABLE: Table = Table::WITHHELD;
}

/// The time of the last refused read below each prefix.
pub(super) type RefusedReads = BTreeMap<String, Time>;

/// The published keys of a service's ring.
pub struct Publication<'a>(pub(crate) &'a Service);

impl Publication<'_> {
    /// Returns whether a caller may read only what is published.
    pub fn restricts(&self, caller: Caller) -> bool {
        matches!(caller, Caller::Stranger { .. }) && self.0.keys().access.has_owner()
    }

    /// Checks that a caller may read all keys that begin with `text`.
    ///
    /// # Errors
    /// [`Denial::Unpublished`].
    pub fn check_prefix(&self, caller: Caller, text: &str) -> Result<(), Denial> {
        match !self.restricts(caller) || self.is_published(text) {
            true => Ok(()),
            false => Err(self.refuse(caller, text)),
        }
    }

    /// Checks that a caller may read a range of etcd's keys. Returns a prefix that covers it,
    /// with which [`Publication::check_prefix`] can repeat the check.
    ///
    /// # Errors
    /// [`Denial::Unpublished`].
    pub fn check_range(&self, caller: Caller, range: &KeyRange) -> Result<String, Denial> {
        let covering = self.all().into_iter().find(|it| covers_range(it, range));
        match covering {
            None if self.restricts(caller) => {
                let key = String::from_utf8_lossy(&range.key);
                Err(self.refuse(caller, &format!("{STRONG}{key}")))
            }
            covering => Ok(covering.unwrap_or_default()),
        }
    }

    /// Checks a call that needs only the scope `read`.
    pub(crate) fn check_call(&self, caller: Caller, call: &Call) -> Result<(), Denial> {
        match call {
            _ if !self.restricts(caller) => Ok(()),
            Call::Get { key, .. } => self.check_prefix(caller, key.as_str()),
            Call::ListItems(page) | Call::ScanItems(page) | Call::ScanRecords(page) => {
                self.check_prefix(caller, &page.prefix)
            }
            Call::Follow(request) => self.check_prefix(caller, &request.prefix),
            Call::StrongTimes(keys) => {
                (keys.iter()).try_for_each(|key| self.check_prefix(caller, key.as_str()))
            }
            Call::Strong(StrongCall::Watch { prefix, .. }) => self.check_prefix(caller, prefix),
            Call::Strong(StrongCall::Etcd(EtcdCall::Txn(txn))) => self.check_txn(caller, txn),
            // Events reach a client only through its watches, which are checked themselves.
            Call::Strong(
                StrongCall::State
                | StrongCall::Etcd(
                    EtcdCall::Events(_)
                    | EtcdCall::Leases
                    | EtcdCall::TimeToLive { keys: false, .. },
                ),
            ) => Ok(()),
            Call::Strong(_) => Err(Denial::Unpublished),
            _ => Ok(()),
        }
    }

    /// Checks that a caller may read what can reveal any key.
    ///
    /// # Errors
    /// [`Denial::NeedsOwner`].
    pub fn check_unrestricted(&self, caller: Caller) -> Result<(), Denial> {
        match self.restricts(caller) {
            true => Err(Denial::NeedsOwner),
            false => Ok(()),
        }
    }

    /// Returns the prefixes of the recent refused reads at this board.
    pub(crate) fn refused(&self) -> Vec<String> {
        let (mut refused, now) = (lock(&self.0.shared.ownership.refused), self.0.now().time);
        refused.retain(|_, at| now.since(*at) < REFUSED_AGE_MAX);
        refused.keys().cloned().collect()
    }

    /// Returns those of these prefixes and of this board's about which the owner has yet to decide.
    pub(crate) fn undecided(&self, mut prefixes: BTreeSet<String>) -> Vec<String> {
        prefixes.extend(self.refused());
        if !prefixes.is_empty() {
            let withheld = self.withheld().prefixes;
            prefixes.retain(|it| !self.is_published(it) && !withheld.contains(it));
        }
        prefixes.into_iter().take(REFUSED_MAX).collect()
    }

    /// Returns the prefixes that unauthenticated clients may read. None begins with another.
    pub(crate) fn readable_by_guests(&self) -> Vec<String> {
        if !self.0.keys().access.has_owner() {
            return vec![String::new()];
        }
        let mut all = self.all();
        all.dedup_by(|longer, shorter| longer.starts_with(shorter.as_str()));
        all
    }

    fn all(&self) -> Vec<String> {
        let mut all = self.0.published_prefixes();
        all.push(PUBLIC.to_owned());
        all.sort();
        all
    }

    fn is_published(&self, text: &str) -> bool {
        text.starts_with(PUBLIC) || self.all().iter().any(|it| text.starts_with(it))
    }

    fn withheld(&self) -> Withheld {
        Withheld::get(&self.0.env().program.borrow(), "").unwrap_or_default()
    }

    fn check_txn(&self, caller: Caller, txn: &Txn) -> Result<(), Denial> {
        for compare in &txn.compare {
            self.check_range(caller, &compare.keys)?;
        }
        let mut steps = txn.success.iter().chain(&txn.failure);
        steps.try_for_each(|step| match step {
            Op::Range(range) => self.check_range(caller, &range.keys).map(drop),
            Op::Txn(nested) => self.check_txn(caller, nested),
            Op::Put(_) | Op::DeleteRange(_) => Err(Denial::NeedsOwner),
        })
    }

    /// Remembers a refused read. When the list is full, the oldest entry makes room.
    fn refuse(&self, caller: Caller, text: &str) -> Denial {
        if caller == (Caller::Stranger { on_link: true })
            && let Some(prefix) = prefix_to_offer(text)
        {
            let mut refused = lock(&self.0.shared.ownership.refused);
            refused.insert(prefix.to_owned(), self.0.now().time);
            if refused.len() > REFUSED_MAX {
                let oldest = refused.iter().min_by_key(|it| it.1).map(|it| it.0.clone());
                oldest.and_then(|it| refused.remove(&it));
            }
        }
        Denial::Unpublished
    }
}

/// Returns the prefix that the owner is offered to publish after a refused read: the key up to its
/// last slash, or else the whole key. It is never that of all keys or of all strong keys. A guest
/// chooses the text, so one that could be read as a sentence or a link is not offered.
fn prefix_to_offer(text: &str) -> Option<&str> {
    let folder = text.rfind('/').map(|end| &text[..=end]);
    let prefix = folder.filter(|it| *it != STRONG).unwrap_or(text);
    let is_plain = |it: char| it.is_alphanumeric() || "/_-.".contains(it);
    let is_narrow = !STRONG.starts_with(prefix) && prefix != "strong//";
    (is_narrow && prefix.len() <= REFUSED_BYTES_MAX && prefix.chars().all(is_plain))
        .then_some(prefix)
}

impl<'a> Part<'a> for Publication<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        Publication(service)
    }
}

methods! {
    /// Lists the prefixes of the keys that unauthenticated clients may read.
    get_published: Read, Ring, Reads, Plain;
    /// Lets unauthenticated clients read the keys with a prefix, or keeps those private.
    set_published: Admin, Ring, Changes, Plain;
}

params! {
    struct Publish {
        /// text that the keys begin with
        prefix: Required<Prefix>,
        /// true or false
        public: Required<bool>,
    }
}

/// The result of `get_published`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Published {
    pub prefixes: Vec<String>,
}

/// The result of `set_published`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PublishedChange {
    pub prefix: String,
    pub prefixes: Vec<String>,
    pub public: bool,
}

async fn get_published(
    publication: Publication<'_>,
    (): (),
    _: &CallContext,
) -> Outcome<Published> {
    Ok(Published {
        prefixes: publication.all(),
    })
}

async fn set_published(
    publication: Publication<'_>,
    params: Publish,
    context: &CallContext,
) -> Outcome<PublishedChange> {
    let (prefix, is_public) = (params.prefix.0.0, params.public.0);
    let (settings, name) = (
        publication.0.settings(),
        Id::of(prefix.as_bytes()).to_string(),
    );
    let mut others = publication.all();
    others.retain(|it| *it != prefix || it == PUBLIC);
    match (others.iter().find(|it| prefix.starts_with(*it)), is_public) {
        (Some(wider), true) if wider == PUBLIC => {}
        (Some(wider), false) if wider == PUBLIC => {
            return Err(Failure::params(format!(
                "the keys below '{PUBLIC}' are always published; give them other names"
            )));
        }
        (Some(wider), false) => {
            return Err(Failure::params(format!(
                "all keys that begin with {wider:?} are published; make that prefix private"
            )));
        }
        (_, true) if others.len() > PUBLISHED_MAX => {
            return Err(Failure::params(format!(
                "{PUBLISHED_MAX} prefixes are published, which is the limit; make some private"
            )));
        }
        (_, true) => {
            let prefix = prefix.clone();
            (settings.set(&name, &PublishedPrefix { prefix }, context)).await?;
        }
        (None, false) => {
            let mut withheld = publication.withheld();
            withheld.prefixes.retain(|it| *it != prefix);
            withheld.prefixes.insert(0, prefix.clone());
            withheld.prefixes.retain(|it| it.len() <= REFUSED_BYTES_MAX);
            withheld.prefixes.truncate(WITHHELD_MAX);
            publication.0.check_confirmed()?;
            let changes = [
                settings.removal::<PublishedPrefix>(&name),
                settings.change("", &withheld),
            ];
            (publication
                .0
                .define(changes.into_iter().flatten().collect(), context))
            .await?;
        }
    }
    Ok(PublishedChange {
        prefix,
        prefixes: publication.all(),
        public: is_public,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offered_prefix_is_narrow_and_plain() {
        for (text, expected) in [
            ("sensor/attic/temperature", Some("sensor/attic/")),
            ("sensor/", Some("sensor/")),
            ("lamp", Some("lamp")),
            ("strong/lamp", Some("strong/lamp")),
            ("strong/a/b", Some("strong/a/")),
            ("küche/licht", Some("küche/")),
            ("", None),
            ("s", None),
            ("strong/", None),
            ("strong/\0", None),
            ("visit http://example.org/", None),
            (&"a".repeat(REFUSED_BYTES_MAX + 1), None),
        ] {
            assert_eq!(prefix_to_offer(text), expected, "{text}");
        }
    }
}
