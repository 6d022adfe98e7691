//! The warnings and the changes of a bucket, as `roundel history` and `roundel undo` show them.

use std::time::Duration;

use serde_json::{Value, json};

use super::earlier::call;
use crate::client::rpc::Client;
use crate::failure::Failure;
use crate::output::out::{counted, escaped};
use roundel_base::time::WallTime;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A command waits for a count for at most ten minutes.
const POLLS_MAX: u32 = 3_000;

/// Returns the result of `get_history`, once the count that was requested has ended.
pub(super) async fn counted_state(
    client: &mut Client,
    bucket: Option<&str>,
) -> Result<Value, Failure> {
    let mut state = Value::Null;
    for _ in 0..POLLS_MAX {
        state = call(client, "get_history", json!({"bucket": bucket})).await?;
        if state["buckets"][0]["counting"] != true {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(state)
}

/// Like [`counted_state`], with the changes of the last hour. Only the owner may ask for those.
pub(super) async fn fresh_state(client: &mut Client, bucket: &str) -> Result<Value, Failure> {
    let _ = call(
        client,
        "set_history",
        json!({"bucket": bucket, "now": true}),
    )
    .await;
    counted_state(client, Some(bucket)).await
}

/// Returns the warnings in a row of `get_history`, from the oldest.
pub(super) fn warnings(row: &Value) -> &[Value] {
    row["warnings"].as_array().map_or(&[], Vec::as_slice)
}

/// Returns a time in RFC 3339, which needs no quotes in a command.
pub(super) fn exact_time(time: &Value) -> String {
    let time_ms = time.as_u64().unwrap_or(0);
    format!("{}.{:03}Z", WallTime(time_ms), time_ms % 1_000).replace(' ', "T")
}

fn authors(row: &Value) -> impl Iterator<Item = &Value> {
    row["by"].as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    escaped(value.as_str().unwrap_or_default())
}

/// Names the authors in a result, after " by ". The text is empty if there are none.
pub(super) fn by(row: &Value) -> String {
    let each = authors(row).map(|it| match text(&it["text"]) {
        name if name.ends_with(&text(&it["id"])) => name,
        name => format!("{name} ({})", text(&it["id"])),
    });
    match Vec::from_iter(each).join(" and ") {
        names if names.is_empty() => names,
        names => format!(" by {names}"),
    }
}

/// Describes a warning with its remedies.
fn remedies(warning: &Value, bucket: &str) -> Vec<String> {
    let files = counted(warning["files"].as_u64().unwrap_or(0), "file");
    let (time, shown, by) = (
        exact_time(&warning["time_ms"]),
        text(&warning["text"]),
        by(warning),
    );
    let verb = if warning["files"] == 1 { "was" } else { "were" };
    let mut lines = vec![format!(
        "warning: {files} {verb} replaced or removed after {shown}{by}"
    )];
    for author in authors(warning).filter(|it| it["revocable"] == true) {
        let command = match author["kind"] == "key" {
            true => format!("s3 --remove {}", text(&author["id"])),
            false => format!("token --remove={}", text(&author["name"])),
        };
        lines.push(format!("  to shut it out:  `roundel key {command}`"));
    }
    let ids = Vec::from_iter(authors(warning).map(|it| text(&it["id"])));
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
    ]);
    let normal = format!("  if it is normal: `roundel history {bucket} --normal --as-of {time}`");
    lines.extend(warning["by"].is_array().then_some(normal));
    lines
}

/// Describes the warnings of a bucket with their remedies, and what an undo has left in the trash.
pub(super) fn advice(row: &Value) -> Vec<String> {
    let (name, mut lines) = (format!("ring:{}", text(&row["name"])), Vec::new());
    for warning in warnings(row) {
        lines.extend(remedies(warning, &name));
    }
    let order = "dismiss the changes that you meant, and undo the earliest of the others";
    lines.extend((warnings(row).len() > 1).then(|| order.to_owned()));
    let needed = &row["needed_until_ms"];
    let is_displaced = lines.is_empty() && needed.is_u64() && row["unwanted_after_ms"].is_null();
    lines.extend(is_displaced.then(|| {
        format!(
            "the undo has also taken back later files, which may be yours. They stay in the \
             history for the usual time. `roundel cp -r {name} later --as-of {}` saves only the \
             last of them, which may be damaged; `roundel history {name} --changes` shows the \
             times of the others. A purge would delete them for good",
            exact_time(needed)
        )
    }));
    lines.extend(row["unwanted_after_ms"].is_u64().then(|| {
        format!(
            "if you need room, check your files, and then drop the old versions that were written \
             since the undone change began: `roundel history {name} --purge --written-after {}`",
            exact_time(&row["unwanted_after_ms"])
        )
    }));
    lines
}

/// Returns a table of the last hours with changes, each with the time before its first loss.
pub(super) fn changes(state: &Value, hours_max: usize) -> Vec<String> {
    let all = state["changes"].as_array().map_or(&[][..], Vec::as_slice);
    let (omitted, shown) = all.split_at(all.len().saturating_sub(hours_max));
    let rows = shown.iter().map(|it| {
        let [written, replaced, removed] =
            ["written", "replaced", "removed"].map(|name| it[name].as_u64().unwrap_or(0));
        format!(
            "{written:>8}  {replaced:>8}  {removed:>8}  {}{}",
            text(&it["text"]),
            by(it)
        )
    });
    let head = shown.first().map(|_| {
        " WRITTEN  REPLACED   REMOVED  BY HOUR, AND THE TIME BEFORE ITS FIRST LOSS".to_owned()
    });
    let more = omitted
        .first()
        .map(|_| "--changes shows earlier hours too".to_owned());
    head.into_iter().chain(rows).chain(more).collect()
}
