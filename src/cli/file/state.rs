//! The state of the ring's files, as `status`, `top`, `export` and `nodes` use it.

use serde_json::json;
use serde_json::value::RawValue;

use crate::client::rpc::Client;
use crate::output::out::{escaped, format_bytes};
use roundel_service::file::bucket::FileSpace;

/// The method that returns a [`FileSpace`].
pub(crate) const METHOD: &str = "get_file_state";

/// How urgent a line about files is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Severity {
    Normal,
    Warning,
    Problem,
}

/// Fetches the state as the board sent it.
pub(crate) async fn fetch(client: &mut Client) -> Option<Box<RawValue>> {
    client.call(METHOD, &json!({})).await.ok()
}

/// Fetches the state. If that fails, it is that of a ring without files.
pub(crate) async fn space(client: &mut Client) -> FileSpace {
    parse(fetch(client).await.as_deref())
}

/// Returns the member `files` with a leading comma, for `--json`. Empty for a ring without files.
pub(crate) fn json_member(result: Option<&RawValue>) -> String {
    let result = result.filter(|_| has_files(&parse(result)));
    result.map_or_else(String::new, |result| format!(",\"files\":{}", result.get()))
}

/// Parses a result. A missing one is the state of a ring without files.
pub(crate) fn parse(result: Option<&RawValue>) -> FileSpace {
    let state = result.and_then(|result| serde_json::from_str(result.get()).ok());
    state.unwrap_or_default()
}

pub(crate) fn has_files(files: &FileSpace) -> bool {
    files.bytes > 0 || !files.damaged_buckets.is_empty()
}

/// Describes the usage, and then anything that needs attention. Empty without files.
pub(crate) fn describe(files: &FileSpace) -> Vec<(Severity, String)> {
    if !has_files(files) {
        return Vec::new();
    }
    let mut lines = vec![describe_room(files)];
    lines.extend(unfinished(files).map(|text| (Severity::Normal, text)));
    if files.history_bytes > 0 {
        let bytes = format_bytes(files.history_bytes);
        let text = format!("removed and replaced files take {bytes}; see `roundel history`");
        lines.push((Severity::Normal, text));
    }
    if files.under_replicated_bytes > 0 {
        lines.push(match lacks_replicas(files) {
            true => (Severity::Warning, describe_replicas(files)),
            false => (Severity::Normal, describe_replicas(files)),
        });
    }
    if !files.freeing_waits_for.is_empty() {
        let boards = escaped(&files.freeing_waits_for.join(", "));
        let text = format!("no space is freed until these boards return: {boards}");
        lines.push((Severity::Warning, text));
    }
    if !files.damaged_buckets.is_empty() {
        let text = format!(
            "damaged files in {}; if you have the originals, remove and upload them again",
            escaped(&files.damaged_buckets.join(", "))
        );
        lines.push((Severity::Problem, text));
    }
    lines
}

/// Returns whether files have fewer replicas than the owner wants.
pub(crate) fn lacks_replicas(files: &FileSpace) -> bool {
    let has_two = files.bytes_by_replicas.first() == Some(&0) && files.awaited.is_empty();
    files.under_replicated_bytes > 0 && !(files.accepts_two_replicas && has_two)
}

/// Returns whether some files have two replicas, and the owner has accepted that.
pub(crate) fn has_accepted_two(files: &FileSpace) -> bool {
    files.accepts_two_replicas && files.under_replicated_bytes > 0
}

fn describe_room(files: &FileSpace) -> (Severity, String) {
    let (mut stored, room) = (format_bytes(files.bytes), format_bytes(files.room_bytes));
    if files.includes_keys {
        stored += " of files and past values of keys";
    }
    let limit = files.limited_by.as_deref().map(escaped);
    let limit = limit.map(|name| format!(", limited by {name}"));
    let mut text = format!("{stored} stored, {room} free{}", limit.unwrap_or_default());
    let is_unequal = files.writable_bytes - files.writable_bytes / 10 > files.room_bytes;
    let more = format_bytes(files.writable_bytes.saturating_sub(files.room_bytes));
    let is_single = match files.room_by_replicas[..] {
        [once, _, ..] => once == files.writable_bytes,
        _ => false,
    };
    if is_single && files.room_bytes > 0 {
        text = format!("{stored} stored, {room} free with one replica");
    } else if is_unequal {
        text += &format!("; {more} more with one replica");
    }
    match is_single || files.writable_bytes == 0 {
        true => (Severity::Warning, text),
        false => (Severity::Normal, text),
    }
}

fn describe_replicas(files: &FileSpace) -> String {
    let lacking = format_bytes(files.under_replicated_bytes);
    let counts =
        files
            .bytes_by_replicas
            .iter()
            .zip(["one replica", "two replicas", "three replicas"]);
    let counts = counts.rev().filter(|(bytes, _)| **bytes > 0);
    let counts =
        counts.map(|(bytes, replicas)| format!("{} with {replicas}", format_bytes(*bytes)));
    let mut text = match Vec::from_iter(counts).join(", ") {
        counts if counts.is_empty() => format!("a replica is missing for {lacking}"),
        counts if lacks_replicas(files) => {
            format!("a replica is missing for {lacking}: {counts}")
        }
        counts => counts,
    };
    if files.estimated {
        text += " (estimated)";
    }
    if !files.full_boards.is_empty() {
        text += &format!("; no room on {}", escaped(&files.full_boards.join(", ")));
    }
    text
}

/// Describes the bytes that no listing shows.
pub(super) fn unfinished(files: &FileSpace) -> Option<String> {
    let bytes = format_bytes(files.unfinished_bytes);
    let text = format!("unfinished uploads take {bytes}; `roundel rm --unfinished` drops them");
    (files.unfinished_bytes > 0).then_some(text)
}

/// Describes the files as something that an export leaves out.
pub(crate) fn omission(files: &FileSpace) -> Option<String> {
    let what = match files.includes_keys {
        true => "any files".to_owned(),
        false => format!("{} of files", format_bytes(files.bytes)),
    };
    let text = format!("{what} (save them with `roundel cp -r ring:BUCKET FOLDER`)");
    has_files(files).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(json: &str) -> Vec<String> {
        let state = parse(Some(serde_json::from_str(json).unwrap()));
        super::describe(&state)
            .into_iter()
            .map(|line| line.1)
            .collect()
    }

    #[test]
    fn a_ring_without_files_shows_nothing() {
        assert!(lines(r#"{"raised":false}"#).is_empty());
        assert!(lines(r#"{"raised":true,"bytes":0,"room_bytes":9}"#).is_empty());
        assert!(omission(&parse(None)).is_none());
    }

    #[test]
    fn history_of_keys_is_not_called_files() {
        let json = r#"{"bytes":2048,"room_bytes":9,"writable_bytes":9,"includes_keys":true}"#;
        assert!(lines(json)[0].starts_with("2.0 KiB of files and past values of keys stored"));
        let omitted = omission(&serde_json::from_str(json).unwrap()).unwrap();
        assert!(omitted.starts_with("any files"), "{omitted}");
    }

    fn describe(state: serde_json::Value) -> Vec<(Severity, String)> {
        let state: FileSpace = serde_json::from_value(state).unwrap();
        super::describe(&state)
    }

    #[test]
    fn card_beside_two_disks_is_a_warning_only_if_the_owner_wants_three_replicas() {
        let lines = |accepts: bool| {
            describe(
                json!({"bytes": 5120, "room_bytes": 9216, "writable_bytes": 20480,
                "limited_by": "attic", "under_replicated_bytes": 4096, "full_boards": ["shed"],
                "bytes_by_replicas": [0, 4096, 1024], "room_by_replicas": [11264, 9216, 0],
                "accepts_two_replicas": accepts}),
            )
        };
        let room = "5.0 KiB stored, 9.0 KiB free, limited by attic; 11.0 KiB more with one replica";
        let replicas = "1.0 KiB with three replicas, 4.0 KiB with two replicas; no room on shed";
        assert_eq!(
            lines(true),
            [room, replicas].map(|it| (Severity::Normal, it.to_owned()))
        );
        let missing = format!("a replica is missing for 4.0 KiB: {replicas}");
        assert_eq!(lines(false)[1], (Severity::Warning, missing));
    }

    #[test]
    fn room_on_one_board_of_two_is_free_with_one_replica() {
        let state = json!({"bytes": 5120, "room_bytes": 9216, "writable_bytes": 9216,
            "limited_by": "attic", "room_by_replicas": [9216, 0]});
        let text = "5.0 KiB stored, 9.0 KiB free with one replica".to_owned();
        assert_eq!(describe(state), [(Severity::Warning, text)]);
    }

    #[test]
    fn every_concern_has_its_own_line() {
        let lines = lines(
            r#"{"bytes":2048,"room_bytes":1073741824,"limited_by":"at\u001btic",
                "under_replicated_bytes":1024,"freeing_waits_for":["shed (1a2b3c4d)"],
                "damaged_buckets":["photos"]}"#,
        );
        assert_eq!(
            lines[0],
            "2.0 KiB stored, 1.0 GiB free, limited by at\\u{1b}tic"
        );
        assert_eq!(lines[1], "a replica is missing for 1.0 KiB");
        assert!(lines[2].contains("shed (1a2b3c4d)") && lines[3].contains("photos"));
    }
}
