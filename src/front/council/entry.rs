//! The methods that read, change and prove the keys of a council.

use std::time::Duration;

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::access::Scope;
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::strong::bounds;
use roundel_service::context::CallContext;
use roundel_service::method::{
    Outcome, Prefix, Raw, Seconds, StoredValue, put_value, unexpected_reply,
};
use roundel_service::{Failure, methods, params};
use roundel_wire::jsonrpc::Code;

use super::exchange::{Answer, Query};
use super::page::{EntryView, Listing, Page, Selection};
use super::{CouncilDriver, refuse_dry_run};
use crate::machine as council;
use crate::wire::{Action, Octets, Proof, VALUE_BYTES_MAX};

/// Interval at which a watch reads again, in case a notice of the driving board was lost.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);
/// A forwarded watch ends before its sender times out, and so does not outlast its client's charge.
const FORWARDED_WAIT_MAX: Duration = Duration::from_secs(1);
/// The largest height that JSON numbers hold exactly.
const HEIGHT_MAX: u64 = (1 << 53) - 1;

methods! {
    /// Puts a value in the council, under a key that is free or belongs to this site.
    put_entry: Write, Ring, ChangesUnlessDry, Plain;
    /// Removes a key of this site from the council.
    remove_entry: Write, Ring, ChangesUnlessDry, Plain;
    /// Reads a key of the council.
    get_entry: Read, Ring, Reads, Plain;
    /// Lists the keys of the council.
    list_entries: Read, Ring, Reads, Plain;
    /// Waits until a key of the council changes.
    watch_entries: Read, Ring, Reads, Plain;
    /// Returns a proof of a key's value that anybody can verify.
    get_proof: Read, Ring, Reads, Plain;
}

params! {
    struct PutEntry {
        /// text
        key: Key,
        /// any JSON
        value: StoredValue,
        /// bytes in base64, instead of value
        value_base64: Option<Bytes>,
        /// the expected current version, or null if the key must not exist
        expect: Raw as "integer null" = 1..=HEIGHT_MAX,
    }

    struct RemoveEntry {
        /// text
        key: Key,
        /// the expected current version, or null if the key must not exist
        expect: Raw as "integer null" = 1..=HEIGHT_MAX,
    }

    struct GetEntry {
        /// text
        key: Key,
        /// "all" for the latest state; requires the scope write
        consistency: Option<String>,
    }

    struct ListEntries {
        /// text
        prefix: Prefix,
        /// 1 to 1,000
        limit: Option<u64> = 1..=limit::PAGE_ITEMS_MAX as u64,
        /// `next` from the previous response
        after: Option<Key>,
        /// "all" for the latest state; requires the scope write
        consistency: Option<String>,
    }

    struct WatchEntries {
        /// text
        prefix: Prefix,
        /// `since` from the previous response
        since: Option<u64> = 0..=HEIGHT_MAX,
        /// 0 to 60 seconds, 30 by default
        wait_s: Seconds,
        /// `next` from the previous response
        after: Option<Key>,
    }

    struct OfEntry {
        /// text
        key: Key,
    }
}

/// A put or a removal that the council has decided.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Decided {
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removed: Option<bool>,
    pub signers: Option<u8>,
    pub sites: Option<u8>,
    pub version: u64,
}

async fn put_entry(
    council: CouncilDriver<'_>,
    params: PutEntry,
    context: &CallContext,
) -> Outcome<Decided> {
    refuse_dry_run(context)?;
    let value = Some(put_value(params.value, params.value_base64)?);
    council.write_entry(params.key, value, params.expect).await
}

async fn remove_entry(
    council: CouncilDriver<'_>,
    params: RemoveEntry,
    context: &CallContext,
) -> Outcome<Decided> {
    refuse_dry_run(context)?;
    council.write_entry(params.key, None, params.expect).await
}

async fn get_entry(
    council: CouncilDriver<'_>,
    params: GetEntry,
    context: &CallContext,
) -> Outcome<EntryView> {
    let key = params.key;
    let mut selection = council.select(Prefix(key.as_str().to_owned()), None, context)?;
    council.catch_up(params.consistency, context).await?;
    // A key sorts before all keys that it is a prefix of.
    selection.limit = 1;
    let page = council.read_entries(selection).await?;
    page.render_key(key.as_str()).ok_or_else(not_found)
}

async fn list_entries(
    council: CouncilDriver<'_>,
    params: ListEntries,
    context: &CallContext,
) -> Outcome<Listing> {
    let mut selection = council.select(params.prefix, params.after, context)?;
    selection.limit = params.limit.map_or(selection.limit, |it| it as usize);
    council.catch_up(params.consistency, context).await?;
    Ok(council.read_entries(selection).await?.render(None))
}

async fn watch_entries(
    council: CouncilDriver<'_>,
    params: WatchEntries,
    context: &CallContext,
) -> Outcome<Listing> {
    let mut selection = council.select(params.prefix, params.after, context)?;
    let since = params.since;
    let is_further_page = !selection.after.is_empty();
    selection.since = since.filter(|_| !is_further_page);
    let (began, mut wait) = (
        council.service.now().time,
        bounds::watch_wait(params.wait_s.0)?,
    );
    if context.is_relayed {
        wait = wait.min(FORWARDED_WAIT_MAX);
    }
    let mut changes = council.state.changes.subscribe();
    loop {
        let page = council.read_entries(selection.clone()).await?;
        let left = wait.saturating_sub(council.service.now().time.since(began));
        if page.has_news() || left.is_zero() {
            // Changes made while the pages are read are reported after the last page.
            let since = since.filter(|_| is_further_page).or(Some(page.height));
            return Ok(page.render(since));
        }
        selection.since = Some(page.height);
        council
            .await_change(&mut changes, left.min(WATCH_INTERVAL))
            .await?;
    }
}

async fn get_proof(
    council: CouncilDriver<'_>,
    params: OfEntry,
    context: &CallContext,
) -> Outcome<Box<Proof>> {
    // A proof contains the council's last change, whatever its key.
    council
        .service
        .publication()
        .check_unrestricted(context.caller)?;
    let key = params.key.into();
    match council.query(Query::Prove(key)).await? {
        Answer::Proof(proof) => proof.ok_or_else(not_found),
        _ => Err(unexpected_reply()),
    }
}

fn not_found() -> Failure {
    let reason = "the council has no such key; list its keys with `roundel council list`";
    Failure::new(Code::NotFound, reason)
}

impl CouncilDriver<'_> {
    /// Puts a value, or without one removes the key.
    async fn write_entry(&self, key: Key, value: Option<Value>, expect: Raw) -> Outcome<Decided> {
        let is_put = value.is_some();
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

        let action = Action::Write {
            key: key.to_string(),
            value: value.map(|it| (matches!(it, Value::Json(_)), Octets(it.bytes().clone()))),
            expect: expect.json().map(|it| it.as_u64().unwrap_or(0)),
        };
        let decision = self.decide(action).await?;
        let (signers, sites) = decision.signers.unzip();
        Ok(Decided {
            key: key.into(),
            removed: (!is_put).then_some(decision.outcome == council::Outcome::Done),
            signers,
            sites,
            version: decision.height,
        })
    }

    /// Selects the first page after a key, if the caller may read the prefix.
    fn select(
        &self,
        Prefix(prefix): Prefix,
        after: Option<Key>,
        context: &CallContext,
    ) -> Outcome<Selection> {
        (self.service.publication()).check_prefix(context.caller, &prefix)?;
        Ok(Selection {
            prefix,
            after: after.map(String::from).unwrap_or_default(),
            limit: limit::PAGE_ITEMS_MAX,
            since: None,
        })
    }

    async fn read_entries(&self, selection: Selection) -> Result<Page, Failure> {
        match self.query(Query::Read(selection)).await? {
            Answer::Page(page) => Ok(page),
            _ => Err(unexpected_reply()),
        }
    }

    /// Has an empty change decided if the parameter `consistency` asks for the latest state.
    async fn catch_up(
        &self,
        consistency: Option<String>,
        context: &CallContext,
    ) -> Result<(), Failure> {
        match consistency.as_deref() {
            Some("all") if context.dry.is_none() => {
                self.service.authorize(context.caller, Scope::Write)?;
                self.decide(Action::Nothing).await.map(drop)
            }
            None | Some("one" | "quorum" | "all") => Ok(()),
            Some(_) => Err(Failure::params(
                "parameter 'consistency' must be \"all\" for the latest state, or left out",
            )),
        }
    }
}
