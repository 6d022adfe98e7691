//! The arguments and the result of `watch_items`.

use serde::Serialize;

use crate::{Environment, Failure};
use roundel_base::call::{Call, Reply, StrongCall, StrongReply};
use roundel_base::item::Key;
use roundel_base::strong::{PREFIX, bounds};
use roundel_base::version::Version;

use super::Outcome;
use super::argument::{Args, revision, seconds};
use super::shape::{Content, json, unexpected_reply};

pub(super) fn call(args: &Args<'_>) -> Result<Call, Failure> {
    let prefix = args.prefix()?;
    if !prefix.starts_with(PREFIX) {
        return Err(Failure::params(format!(
            "only strong keys can be watched; use '{PREFIX}{prefix}' for the keys and for \
             parameter 'prefix'"
        )));
    }
    if is_exact(args)? && args.key("after")?.is_some() {
        return Err(Failure::params(
            "a watch of one key has no further pages; leave 'after' or 'exact' out",
        ));
    }
    let wait = bounds::watch_wait(seconds(args, "wait_s"))?;
    Ok(Call::Strong(StrongCall::Watch {
        prefix,
        since: revision(args, "since")?,
        after: args.key("after")?,
        wait,
    }))
}

/// Returns whether a call, made from these arguments, watches one key instead of a prefix.
pub(crate) fn watches_one_key(call: &Call, args: &Args<'_>) -> bool {
    matches!(call, Call::Strong(StrongCall::Watch { .. })) && is_exact(args).unwrap_or(false)
}

/// Returns whether the arguments of `watch_items` name one key instead of a prefix.
fn is_exact(args: &Args<'_>) -> Result<bool, Failure> {
    let Some(value) = args.raw("exact").filter(|value| !value.is_null()) else {
        return Ok(false);
    };
    let exact = value.as_bool();
    exact.ok_or_else(|| Failure::params("parameter 'exact' must be true or false"))
}

#[derive(Serialize)]
struct WatchResult<'a> {
    items: Vec<ChangeRow<'a>>,
    since: u64,
    whole: bool,
    next: Option<&'a Key>,
}

#[derive(Serialize)]
struct ChangeRow<'a> {
    key: &'a Key,
    #[serde(flatten)]
    content: Option<Content<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    removed: Option<bool>,
    version: Version,
}

pub(super) fn result(_: &Environment, args: &Args<'_>, reply: Reply) -> Outcome {
    let Reply::Strong(StrongReply::Seen(page)) = reply else {
        return Err(unexpected_reply());
    };
    // A key sorts before all keys that it is a prefix of, so it is on the first page.
    let only = is_exact(args)?.then_some(args.prefix()?);
    let is_wanted = |key: &Key| only.as_ref().is_none_or(|only| key.as_str() == only);
    let items = page.items.iter().filter(|(key, ..)| is_wanted(key));
    let items = items.map(|(key, value, revision)| {
        Ok(ChangeRow {
            key,
            content: value.as_ref().map(Content::of).transpose()?,
            removed: value.is_none().then_some(true),
            version: (*revision).into(),
        })
    });
    // Changes made while the pages are read are reported after the last page.
    let since = match args.key("after")? {
        Some(_) => revision(args, "since")?.unwrap_or(page.since),
        None => page.since,
    };
    json(&WatchResult {
        items: items.collect::<Result<_, Failure>>()?,
        since: since.0,
        whole: page.whole,
        next: page.next.as_ref().filter(|_| only.is_none()),
    })
}
