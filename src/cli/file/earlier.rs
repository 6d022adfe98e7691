//! The option `--as-of`, which several verbs share.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::session::{Earlier, failure_of};
use crate::client::rpc::Client;
use crate::failure::Failure;
use crate::output::out::{escaped, note};
use roundel_service::file::history::method::HistoryView;

/// Says that an earlier state may be inexact.
pub(super) const THINNED: &str = "some file was written so often in that hour that its version of \
    this time may have been thinned, and you get an earlier one; see `roundel ls --versions`";

/// The options that select an earlier state of a bucket.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct EarlierArgs {
    /// Use the files as they were then, in the ring's time zone: tuesday, "yesterday 18:00", 3d,
    /// 2026-12-22. A day without a time means its end.
    #[arg(long, value_name = "TIME")]
    pub(super) as_of: Option<String>,
    /// Accept a time whose files have partly expired.
    #[arg(long, requires = "as_of")]
    pub(super) partial: bool,
}

impl EarlierArgs {
    /// Has the board interpret the time, and prints how it did.
    pub(super) async fn resolve(&self, client: &mut Client) -> Result<Earlier, Failure> {
        let Some(text) = &self.as_of else {
            return Ok(Earlier::new());
        };
        let as_of = ("as_of", resolve(client, "as of", text).await?.into());
        let partial = self.partial.then_some(("partial", true.into()));
        Ok([as_of].into_iter().chain(partial).collect())
    }
}

/// Returns the milliseconds since 1970 of a time as the user typed it, and prints it after `label`.
pub(crate) async fn resolve(client: &mut Client, label: &str, text: &str) -> Result<u64, Failure> {
    let state: HistoryView = call(client, "get_history", json!({"time": text})).await?;
    let time = state
        .time
        .ok_or_else(|| Failure::failed("the board sent an invalid time"))?;
    note(&format!("{label} {}", escaped(&time.text)));
    Ok(time.time_ms)
}

/// Calls a method whose errors name their own next step. Members that are null are left out.
pub(crate) async fn call<T: DeserializeOwned>(
    client: &mut Client,
    method: &str,
    mut params: Value,
) -> Result<T, Failure> {
    if let Some(members) = params.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    client.call_as(method, &params).await.map_err(failure_of)
}
