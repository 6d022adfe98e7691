//! A stream of the changes that a watch method reports, with failover between boards.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;

use serde::de::DeserializeOwned;
use serde_json::json;

use super::args::ClientArgs;
use super::fleet::Fleet;
use crate::failure::Failure;
use roundel_service::follow::Changes;

/// An item in the result of a watch method: a key with its value, or its removal.
pub(crate) trait Watched: Sized {
    /// The method, which has the parameters of `watch_items`.
    const METHOD: &str;
    /// The method's result.
    type Result: DeserializeOwned + Send + 'static;

    /// Returns the items of a result, and its position.
    fn changes(result: Self::Result) -> Changes<Self>;

    /// Returns the item for a key that a full listing no longer has.
    fn removal(key: String, since: u64) -> Self;

    /// Returns the item's key.
    fn key(&self) -> &str;

    /// Returns the version of the value, or `None` if the key was removed.
    fn live_version(&self) -> Option<String>;
}

/// The changes of the keys with a prefix, or of one key. The first ones are the current values.
pub(crate) struct Feed<'a, T> {
    fleet: Fleet,
    prefix: &'a str,
    /// Whether `prefix` is one complete key.
    is_exact: bool,
    since: Option<u64>,
    after: Option<String>,
    reported: Reported,
    item: PhantomData<T>,
}

/// The key versions that have been reported so far. A watcher that has fallen behind receives a
/// full listing, and derives the changes by comparing it with these.
#[derive(Debug, Default)]
struct Reported {
    versions: BTreeMap<String, String>,
    /// The keys seen so far in the pages of a full listing.
    listed: BTreeSet<String>,
}

impl<'a, T: Watched> Feed<'a, T> {
    /// Connects, and retries for as long as no board can be reached.
    pub(crate) async fn connect(
        client: &ClientArgs,
        prefix: &'a str,
        is_exact: bool,
    ) -> Result<Self, Failure> {
        Ok(Feed {
            fleet: Fleet::connect_until(client, None).await?,
            prefix,
            is_exact,
            since: None,
            after: None,
            reported: Reported::default(),
            item: PhantomData,
        })
    }

    /// Waits for the next reply and returns the changes in it.
    pub(crate) async fn next(&mut self) -> Result<Vec<T>, Failure> {
        let prefix = self.prefix;
        loop {
            let mut params = json!({"prefix": prefix, "since": self.since, "after": self.after});
            if self.is_exact {
                params["exact"] = true.into();
            }
            match self.fleet.poll(T::METHOD, params).await.map(T::changes) {
                Ok(page) => {
                    (self.since, self.after) = (Some(page.since), page.next.clone());
                    return Ok(self.reported.changes(page));
                }
                Err(failure) if failure.is_transient() => self.fleet.recover(&failure).await,
                Err(failure) => return Err(failure),
            }
        }
    }
}

impl Reported {
    /// Records a page and returns the items that have changed.
    fn changes<T: Watched>(&mut self, page: Changes<T>) -> Vec<T> {
        let mut items = page.items;
        if page.whole {
            let keys = items.iter().map(|it| it.key().to_owned());
            self.listed.extend(keys);
        }
        if page.whole && page.next.is_none() {
            let listed = std::mem::take(&mut self.listed);
            let removed = self.versions.keys().filter(|key| !listed.contains(*key));
            items.extend(removed.map(|key| T::removal(key.clone(), page.since)));
        }
        items.retain(|item| {
            let Some(version) = item.live_version() else {
                self.versions.remove(item.key());
                return true;
            };
            self.versions.insert(item.key().to_owned(), version.clone()) != Some(version)
        });
        items
    }
}
