//! The warnings and the changes of a bucket, as `roundel history` and `roundel undo` show them.

use std::time::Duration;

use serde_json::{Value, json};

use super::earlier::call;
use crate::client::rpc::{Client, Parsed};
use crate::failure::Failure;
use crate::output::out::{counted, escaped};
use roundel_service::file::exact_time;
use roundel_service::file::history::author::AuthorView;
use roundel_service::file::history::method::{BucketHistory, HistoryView, Warning};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A command waits for a count for at most ten minutes.
const POLLS_MAX: u32 = 3_000;

/// The result of `get_history`.
pub(super) type State = Parsed<HistoryView>;

/// Returns the history of one bucket, or of all.
pub(super) async fn fetch(client: &mut Client, bucket: Option<&str>) -> Result<State, Failure> {
    call(client, "get_history", json!({"bucket": bucket})).await
}

/// Like [`fetch`], once the count that was requested has ended.
pub(super) async fn counted_state(
    client: &mut Client,
    bucket: Option<&str>,
) -> Result<State, Failure> {
    let mut state = fetch(client, bucket).await?;
    for _ in 1..POLLS_MAX {
        if !state.typed.buckets.first().is_some_and(|it| it.counting) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        state = fetch(client, bucket).await?;
    }
    Ok(state)
}

/// Like [`counted_state`], with the changes of the last hour. Only the owner may ask for those.
pub(super) async fn fresh_state(client: &mut Client, bucket: &str) -> Result<State, Failure> {
    let params = json!({"bucket": bucket, "now": true});
    let _ = call::<Value>(client, "set_history", params).await;
    counted_state(client, Some(bucket)).await
}

/// Returns the first bucket of a result. Without one, the row is that of a bucket without history.
pub(super) fn first(state: &State) -> BucketHistory {
    state.typed.buckets.first().cloned().unwrap_or_default()
}

/// Names the authors in a result, after " by ". The text is empty if there are none.
pub(super) fn by(authors: &[AuthorView]) -> String {
    let each = authors.iter().map(|it| match escaped(&it.text) {
        name if name.ends_with(&escaped(&it.id)) => name,
        name => format!("{name} ({})", escaped(&it.id)),
    });
    match Vec::from_iter(each).join(" and ") {
        names if names.is_empty() => names,
        names => format!(" by {names}"),
    }
}

/// Describes a warning with its remedies.
fn remedies(warning: &Warning, bucket: &str) -> Vec<String> {
    let (files, by) = (counted(warning.files, "file"), by(&warning.by));
    let (time, shown) = (exact_time(warning.time_ms), escaped(&warning.text));
    let verb = if warning.files == 1 { "was" } else { "were" };
    let mut lines = vec![format!(
        "warning: {files} {verb} replaced or removed after {shown}{by}"
    )];
    for author in warning.by.iter().filter(|it| it.revocable) {
        let command = match author.kind == "key" {
            true => format!("s3 --remove {}", escaped(&author.id)),
            false => format!(
                "token --remove={}",
                escaped(author.name.as_deref().unwrap_or_default())
            ),
        };
        lines.push(format!("  to shut it out:  `roundel key {command}`"));
    }
    let ids = Vec::from_iter(warning.by.iter().map(|it| escaped(&it.id)));
    let choice = "  if one of these keys did no harm, leave it out after --by, and dismiss the \
                  warning afterwards";
    lines.extend((ids.len() > 1).then(|| choice.to_owned()));
    let ids = ids.join(",");
    let by = if ids.is_empty() {
        ids
    } else {
        format!(" --by {ids}")
    };
    lines.extend([
        format!("  to undo that:    `roundel undo {bucket} --as-of {time} --remove-new{by}`"),
        format!("  if it was meant: `roundel history {bucket} --dismiss --as-of {time}`"),
        format!("  if it is normal: `roundel history {bucket} --normal --as-of {time}`"),
    ]);
    lines
}

/// Describes the warnings of a bucket with their remedies, and what an undo has left in the trash.
pub(super) fn advice(row: &BucketHistory) -> Vec<String> {
    let (name, mut lines) = (format!("ring:{}", escaped(&row.name)), Vec::new());
    for warning in &row.warnings {
        lines.extend(remedies(warning, &name));
    }
    let order = "dismiss the changes that you meant, and undo the earliest of the others";
    lines.extend((row.warnings.len() > 1).then(|| order.to_owned()));
    let is_displaced = lines.is_empty() && row.unwanted_after_ms.is_none();
    lines.extend(row.needed_until_ms.filter(|_| is_displaced).map(|needed| {
        format!(
            "the undo has also taken back later files, which may be yours. They stay in the \
             history for the usual time. `roundel cp -r {name} later --as-of {}` saves only the \
             last of them, which may be damaged; `roundel history {name} --changes` shows the \
             times of the others. A purge would delete them for good",
            exact_time(needed)
        )
    }));
    lines.extend(row.unwanted_after_ms.map(|time_ms| {
        format!(
            "if you need room, check your files, and then drop the old versions that were written \
             since the undone change began: `roundel history {name} --purge --written-after {}`",
            exact_time(time_ms)
        )
    }));
    lines
}

/// Returns a table of the last hours with changes, each with the time before its first loss.
pub(super) fn changes(state: &HistoryView, hours_max: usize) -> Vec<String> {
    let all = &state.changes;
    let (omitted, shown) = all.split_at(all.len().saturating_sub(hours_max));
    let rows = shown.iter().map(|it| {
        let (written, replaced, removed) = (it.written, it.replaced, it.removed);
        let (time, by) = (escaped(&it.text), by(&it.by));
        format!("{written:>8}  {replaced:>8}  {removed:>8}  {time}{by}")
    });
    let head = shown.first().map(|_| {
        " WRITTEN  REPLACED   REMOVED  BY HOUR, AND THE TIME BEFORE ITS FIRST LOSS".to_owned()
    });
    let more = omitted
        .first()
        .map(|_| "--changes shows earlier hours too".to_owned());
    head.into_iter().chain(rows).chain(more).collect()
}
