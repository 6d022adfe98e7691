//! Selects the entries for a read or a watch on the driving board, and renders them for a client.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use roundel_service::method::result::{is_default, present};
use roundel_wire::jsonrpc::Json;

use super::state::Driving;
use crate::machine::Ledger;
use crate::wire::Entry;

/// Bytes of the keys and values in one page.
const PAGE_BYTES_MAX: usize = 128 * 1_024;

/// The entries that a client asks for.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Selection {
    pub(super) prefix: String,
    pub(super) after: String,
    pub(super) limit: usize,
    /// Only the changes after this height, if they are known and fit into a page.
    pub(super) since: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Page {
    pub(super) height: u64,
    entries: Vec<Entry>,
    /// The removed keys, with their heights.
    removed: Vec<(String, u64)>,
    /// The page lists the current entries, not changes.
    is_whole: bool,
    has_more: bool,
}

impl Driving {
    pub(super) fn page(&self, ledger: &Ledger, selection: &Selection) -> Page {
        let known = self.removals_since..=ledger.height();
        let since = selection.since.filter(|it| known.contains(it));
        let is_wanted = |key: &str, at: u64| key.starts_with(&selection.prefix) && Some(at) > since;
        let removed =
            (self.removals.iter()).filter(|(key, at)| since.is_some() && is_wanted(key, **at));
        let removed: Vec<_> = removed.map(|(key, at)| (key.clone(), *at)).collect();
        let mut bytes: usize = removed.iter().map(|(key, _)| key.len()).sum();
        let (mut entries, mut has_more) = (Vec::new(), bytes > PAGE_BYTES_MAX);
        for entry in
            (ledger.entries(&selection.after)).filter(|entry| is_wanted(&entry.key, entry.version))
        {
            bytes += entry.key.len() + entry.value.len();
            has_more = bytes > PAGE_BYTES_MAX || entries.len() == selection.limit;
            if has_more {
                break;
            }
            entries.push(entry.clone());
        }
        if has_more && since.is_some() {
            let since = None;
            return self.page(
                ledger,
                &Selection {
                    since,
                    ..selection.clone()
                },
            );
        }
        Page {
            height: ledger.height(),
            entries,
            removed,
            is_whole: since.is_none(),
            has_more,
        }
    }
}

/// An entry, or the removal of one.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EntryView {
    pub key: String,
    #[serde(deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub removed: bool,
    /// The site that the key belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    pub version: u64,
    /// For `get_entry`: the height of the council.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub height: Option<u64>,
}

/// The result of `list_entries`, and with `since` and `whole` that of `watch_entries`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Listing {
    pub items: Vec<EntryView>,
    pub next: Option<String>,
    #[serde(default)]
    pub height: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub whole: Option<bool>,
}

impl EntryView {
    /// Shows a value that is not valid JSON as bytes, whatever its site has claimed.
    fn of(entry: &Entry) -> Self {
        let value = (Json::parse_bytes(&entry.value).ok()).filter(|_| entry.is_json);
        EntryView {
            key: entry.key.clone(),
            value: value.map(Json::to_raw),
            value_base64: value.is_none().then(|| STANDARD.encode(&entry.value.0)),
            by: Some(entry.by.to_string()),
            version: entry.version,
            ..EntryView::default()
        }
    }
}

impl Page {
    /// Returns whether a watch has anything to report.
    pub(super) fn has_news(&self) -> bool {
        self.is_whole || !self.entries.is_empty() || !self.removed.is_empty()
    }

    /// Returns the result of a get, if the page has the key.
    pub(super) fn render_key(&self, key: &str) -> Option<EntryView> {
        let entry = self.entries.iter().find(|it| it.key == key)?;
        Some(EntryView {
            height: Some(self.height),
            ..EntryView::of(entry)
        })
    }

    /// Returns the result of a list, or with `since` that of a watch.
    pub(super) fn render(self, since: Option<u64>) -> Listing {
        let removed = self.removed.into_iter().map(|(key, version)| EntryView {
            key,
            removed: true,
            version,
            ..EntryView::default()
        });
        let mut items = Vec::from_iter(self.entries.iter().map(EntryView::of).chain(removed));
        if !self.is_whole {
            items.sort_by_key(|it| it.version);
        }
        Listing {
            next: (items.last().filter(|_| self.has_more)).map(|it| it.key.clone()),
            items,
            height: self.height,
            since,
            whole: since.map(|_| self.is_whole),
        }
    }
}
