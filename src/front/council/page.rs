//! Selects the entries for a read or a watch on the driving board, and renders them for a client.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use roundel_base::site::SiteName;
use roundel_service::method::Outcome;
use roundel_service::program::to_json;
use roundel_wire::jsonrpc::Json;

use super::state::Driving;
use crate::machine::Ledger;
use crate::wire::{Entry, Octets};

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

/// An entry or a removal in a result.
#[derive(Default, Serialize)]
struct Row<'a> {
    key: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<&'a Octets>,
    #[serde(skip_serializing_if = "Option::is_none")]
    removed: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<&'a SiteName>,
    version: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    height: Option<u64>,
}

impl<'a> Row<'a> {
    /// Shows a value that is not valid JSON as bytes, whatever its site has claimed.
    fn of(entry: &'a Entry) -> Self {
        let value = Json::parse_bytes(&entry.value)
            .ok()
            .filter(|_| entry.is_json);
        Row {
            key: &entry.key,
            value: value.map(Json::to_raw),
            value_base64: value.is_none().then_some(&entry.value),
            by: Some(&entry.by),
            version: entry.version,
            ..Row::default()
        }
    }
}

#[derive(Serialize)]
struct Listing<'a> {
    items: Vec<Row<'a>>,
    next: Option<&'a str>,
    height: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    whole: Option<bool>,
}

impl Page {
    /// Returns whether a watch has anything to report.
    pub(super) fn has_news(&self) -> bool {
        self.is_whole || !self.entries.is_empty() || !self.removed.is_empty()
    }

    /// Returns the result of a get, if the page has the key.
    pub(super) fn render_key(&self, key: &str) -> Option<Outcome> {
        let entry = self.entries.iter().find(|it| it.key == key)?;
        Some(to_json(&Row {
            height: Some(self.height),
            ..Row::of(entry)
        }))
    }

    /// Returns the result of a list, or with `since` that of a watch.
    pub(super) fn render(&self, since: Option<u64>) -> Outcome {
        let removed = self.removed.iter().map(|(key, version)| Row {
            key,
            removed: Some(true),
            version: *version,
            ..Row::default()
        });
        let mut items: Vec<Row<'_>> = self.entries.iter().map(Row::of).chain(removed).collect();
        if !self.is_whole {
            items.sort_by_key(|it| it.version);
        }
        to_json(&Listing {
            next: items.last().map(|it| it.key).filter(|_| self.has_more),
            items,
            height: self.height,
            since,
            whole: since.map(|_| self.is_whole),
        })
    }
}
