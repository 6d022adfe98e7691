//! The methods that read, change and prove the keys of a council.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;

use roundel_base::access::Scope;

use roundel_base::item::Value;
use roundel_base::limit;
use roundel_base::site::SiteName;
use roundel_base::strong::bounds;
use roundel_proto::council::{self, Ledger};
use roundel_wire::council::{Action, Entry, Octets, VALUE_BYTES_MAX};
use roundel_wire::jsonrpc::{Code, Json};

use super::exchange::{Answer, Query};
use super::state::Driving;
use crate::context::CallContext;
use crate::method::{Args, Outcome, put_value, seconds, unexpected_reply};
use crate::program::to_json;
use crate::{Backend, Failure, Service};

/// Bytes of the keys and values in one page.
const PAGE_BYTES_MAX: usize = 128 * 1_024;
/// Interval at which a watch reads again, in case a notice of the driving board was lost.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);
/// The largest height that JSON numbers hold exactly.
const HEIGHT_MAX: u64 = (1 << 53) - 1;

/// The entries that a client asks for.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Selection {
    prefix: String,
    after: String,
    limit: usize,
    /// Only the changes after this height, if they are known and fit into a page.
    since: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Page {
    height: u64,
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
        let removed = (self.removals.iter()).filter(|it| since.is_some() && is_wanted(it.0, *it.1));
        let removed: Vec<_> = removed.map(|(key, at)| (key.clone(), *at)).collect();
        let mut bytes: usize = removed.iter().map(|it| it.0.len()).sum();
        let (mut entries, mut has_more) = (Vec::new(), bytes > PAGE_BYTES_MAX);
        for entry in (ledger.entries(&selection.after)).filter(|it| is_wanted(&it.key, it.version))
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
    /// Returns the result of a list, or with `since` that of a watch.
    fn render(&self, since: Option<u64>) -> Outcome {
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

fn not_found() -> Failure {
    let reason = "the council has no such key; list its keys with `roundel council list`";
    Failure::new(Code::NotFound, reason)
}

fn selection(args: &Args<'_>) -> Result<Selection, Failure> {
    Ok(Selection {
        prefix: args.prefix()?,
        after: args.key("after")?.map(String::from).unwrap_or_default(),
        limit: limit::PAGE_ITEMS_MAX,
        since: None,
    })
}

impl<B: Backend> Service<B> {
    /// Implements `put_entry` and `remove_entry`.
    pub(super) async fn write_entry(&self, args: &Args<'_>, is_put: bool) -> Outcome {
        let key = String::from(args.key_required("key")?);
        let value = is_put.then(|| put_value(args)).transpose()?;
        let (got, max) = (
            value.as_ref().map_or(0, |it| it.bytes().len()),
            VALUE_BYTES_MAX,
        );
        if got > max {
            return Err(Failure::new(
                Code::TooLarge,
                format!(
                    "the value has {got} bytes, but a council's limit is {max}; put a hash of it, \
                     and share the rest as a file"
                ),
            ));
        }
        let expect = args.number("expect", 1, HEIGHT_MAX)?;
        let action = Action::Write {
            key: key.clone(),
            value: value.map(|it| (matches!(it, Value::Json(_)), Octets(it.bytes().clone()))),
            expect: args.raw("expect").map(|_| expect.unwrap_or(0)),
        };
        let decision = self.decide(action).await?;
        let (signers, sites) = decision.signers.unzip();
        let mut result =
            json!({"key": key, "version": decision.height, "signers": signers, "sites": sites});
        if !is_put {
            result["removed"] = json!(decision.outcome == council::Outcome::Done);
        }
        to_json(&result)
    }

    async fn read_entries(&self, selection: Selection) -> Result<Page, Failure> {
        match self.query_council(Query::Read(selection)).await? {
            Answer::Page(page) => Ok(page),
            _ => Err(unexpected_reply()),
        }
    }

    /// Has an empty change decided if the parameter `consistency` asks for the latest state.
    async fn catch_up(&self, args: &Args<'_>, context: &CallContext) -> Result<(), Failure> {
        match args.text_of("consistency")?.as_deref() {
            Some("all") if context.dry.is_none() => {
                self.authorize(context.caller, Scope::Write)?;
                self.decide(Action::Nothing).await.map(drop)
            }
            None | Some("one" | "quorum" | "all") => Ok(()),
            Some(_) => Err(Failure::params(
                "parameter 'consistency' must be \"all\" for the latest state, or left out",
            )),
        }
    }

    /// Implements `get_entry`.
    pub(super) async fn get_entry(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let key = args.key_required("key")?;
        self.catch_up(args, context).await?;
        // A key sorts before all keys that it is a prefix of.
        let page = self.read_entries(Selection {
            prefix: key.as_str().to_owned(),
            after: String::new(),
            limit: 1,
            since: None,
        });
        let page = page.await?;
        let entry = page.entries.iter().find(|it| it.key == key.as_str());
        to_json(&Row {
            height: Some(page.height),
            ..Row::of(entry.ok_or_else(not_found)?)
        })
    }

    /// Implements `list_entries`.
    pub(super) async fn list_entries(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let mut selection = selection(args)?;
        selection.limit = (args.number("limit", 1, selection.limit)?).unwrap_or(selection.limit);
        self.catch_up(args, context).await?;
        self.read_entries(selection).await?.render(None)
    }

    /// Implements `watch_entries`.
    pub(super) async fn watch_entries(&self, args: &Args<'_>) -> Outcome {
        let (mut selection, since) = (selection(args)?, args.number("since", 0, HEIGHT_MAX)?);
        let is_further_page = !selection.after.is_empty();
        selection.since = since.filter(|_| !is_further_page);
        let (began, wait) = (
            self.now().time,
            bounds::watch_wait(seconds(args, "wait_s"))?,
        );
        let mut changes = self.council_state().changes.subscribe();
        loop {
            let page = self.read_entries(selection.clone()).await?;
            let left = wait.saturating_sub(self.now().time.since(began));
            if page.is_whole
                || !page.entries.is_empty()
                || !page.removed.is_empty()
                || left.is_zero()
            {
                // Changes made while the pages are read are reported after the last page.
                return page.render(since.filter(|_| is_further_page).or(Some(page.height)));
            }
            selection.since = Some(page.height);
            self.await_change(&mut changes, left.min(WATCH_INTERVAL))
                .await;
        }
    }

    /// Implements `get_proof`.
    pub(super) async fn get_proof(&self, args: &Args<'_>) -> Outcome {
        let key = args.key_required("key")?.into();
        match self.query_council(Query::Prove(key)).await? {
            Answer::Proof(proof) => to_json(&proof.ok_or_else(not_found)?),
            _ => Err(unexpected_reply()),
        }
    }
}
