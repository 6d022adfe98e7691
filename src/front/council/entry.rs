//! The methods that read, change and prove the keys of a council.

use std::time::Duration;

use serde_json::json;

use roundel_base::access::Scope;
use roundel_base::item::Value;
use roundel_base::limit;
use roundel_base::strong::bounds;
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::method::{Args, Outcome, put_value, seconds, unexpected_reply};
use roundel_service::program::to_json;
use roundel_wire::jsonrpc::Code;

use super::CouncilDriver;
use super::exchange::{Answer, Query};
use super::page::{Page, Selection};
use crate::machine as council;
use crate::wire::{Action, Octets, VALUE_BYTES_MAX};

/// Interval at which a watch reads again, in case a notice of the driving board was lost.
const WATCH_INTERVAL: Duration = Duration::from_secs(5);
/// A forwarded watch ends before its sender times out, and so does not outlast its client's charge.
const FORWARDED_WAIT_MAX: Duration = Duration::from_secs(1);
/// The largest height that JSON numbers hold exactly.
const HEIGHT_MAX: u64 = (1 << 53) - 1;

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

impl CouncilDriver<'_> {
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
        match self.query(Query::Read(selection)).await? {
            Answer::Page(page) => Ok(page),
            _ => Err(unexpected_reply()),
        }
    }

    /// Has an empty change decided if the parameter `consistency` asks for the latest state.
    async fn catch_up(&self, args: &Args<'_>, context: &CallContext) -> Result<(), Failure> {
        match args.text_of("consistency")?.as_deref() {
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
        (page.await?.render_key(key.as_str())).ok_or_else(not_found)?
    }

    /// Implements `list_entries`.
    pub(super) async fn list_entries(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let mut selection = selection(args)?;
        selection.limit = (args.number("limit", 1, selection.limit)?).unwrap_or(selection.limit);
        self.catch_up(args, context).await?;
        self.read_entries(selection).await?.render(None)
    }

    /// Implements `watch_entries`.
    pub(super) async fn watch_entries(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let (mut selection, since) = (selection(args)?, args.number("since", 0, HEIGHT_MAX)?);
        let is_further_page = !selection.after.is_empty();
        selection.since = since.filter(|_| !is_further_page);
        let (began, mut wait) = (
            self.service.now().time,
            bounds::watch_wait(seconds(args, "wait_s"))?,
        );
        if context.is_relayed {
            wait = wait.min(FORWARDED_WAIT_MAX);
        }
        let mut changes = self.state.changes.subscribe();
        loop {
            let page = self.read_entries(selection.clone()).await?;
            let left = wait.saturating_sub(self.service.now().time.since(began));
            if page.has_news() || left.is_zero() {
                // Changes made while the pages are read are reported after the last page.
                return page.render(since.filter(|_| is_further_page).or(Some(page.height)));
            }
            selection.since = Some(page.height);
            self.await_change(&mut changes, left.min(WATCH_INTERVAL))
                .await?;
        }
    }

    /// Implements `get_proof`.
    pub(super) async fn get_proof(&self, args: &Args<'_>) -> Outcome {
        let key = args.key_required("key")?.into();
        match self.query(Query::Prove(key)).await? {
            Answer::Proof(proof) => to_json(&proof.ok_or_else(not_found)?),
            _ => Err(unexpected_reply()),
        }
    }
}
