//! The state of the ring's files, as `status`, `top`, `export` and `nodes` use it.

use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use crate::client::rpc::Client;
use crate::output::out::{escaped, format_bytes};

/// The method that returns a [`FileState`].
pub(crate) const METHOD: &str = "get_file_state";

/// The result of `get_file_state`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct FileState {
    pub(crate) bytes: u64,
    unfinished_bytes: u64,
    history_bytes: u64,
    room_bytes: u64,
    writable_bytes: u64,
    limited_by: Option<String>,
    under_replicated_bytes: u64,
    bytes_by_replicas: Vec<u64>,
    estimated: bool,
    room_by_replicas: Vec<u64>,
    full_boards: Vec<String>,
    accepts_two_replicas: bool,
    freeing_waits_for: Vec<String>,
    pub(crate) awaited: Vec<Awaited>,
    damaged_buckets: Vec<String>,
}

/// A board without which no space is freed.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Awaited {
    pub(crate) id: String,
    pub(crate) name: String,
}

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

/// Returns the member `files` with a leading comma, for `--json`. Empty for a ring without files.
pub(crate) fn json_member(result: Option<&RawValue>) -> String {
    let result = result.filter(|_| FileState::parse(result).has_files());
    result.map_or_else(String::new, |result| format!(",\"files\":{}", result.get()))
}

impl FileState {
    /// Parses a result. A missing one is the state of a ring without files.
    pub(crate) fn parse(result: Option<&RawValue>) -> Self {
        let state = result.and_then(|result| serde_json::from_str(result.get()).ok());
        state.unwrap_or_default()
    }

    pub(crate) fn has_files(&self) -> bool {
        self.bytes > 0 || !self.damaged_buckets.is_empty()
    }

    /// Describes the usage, and then anything that needs attention. Empty without files.
    pub(crate) fn describe(&self) -> Vec<(Severity, String)> {
        if !self.has_files() {
            return Vec::new();
        }
        let mut lines = vec![self.describe_room()];
        lines.extend(self.unfinished().map(|text| (Severity::Normal, text)));
        if self.history_bytes > 0 {
            let bytes = format_bytes(self.history_bytes);
            let text = format!("removed and replaced files take {bytes}; see `roundel history`");
            lines.push((Severity::Normal, text));
        }
        if self.under_replicated_bytes > 0 {
            lines.push(match self.lacks_replicas() {
                true => (Severity::Warning, self.describe_replicas()),
                false => (Severity::Normal, self.describe_replicas()),
            });
        }
        if !self.freeing_waits_for.is_empty() {
            let boards = escaped(&self.freeing_waits_for.join(", "));
            let text = format!("no space is freed until these boards return: {boards}");
            lines.push((Severity::Warning, text));
        }
        if !self.damaged_buckets.is_empty() {
            let text = format!(
                "damaged files in {}; if you have the originals, remove and upload them again",
                escaped(&self.damaged_buckets.join(", "))
            );
            lines.push((Severity::Problem, text));
        }
        lines
    }

    /// Returns whether files have fewer replicas than the owner wants.
    pub(crate) fn lacks_replicas(&self) -> bool {
        let has_two = self.bytes_by_replicas.first() == Some(&0) && self.awaited.is_empty();
        self.under_replicated_bytes > 0 && !(self.accepts_two_replicas && has_two)
    }

    /// Returns whether some files have two replicas, and the owner has accepted that.
    pub(crate) fn has_accepted_two(&self) -> bool {
        self.accepts_two_replicas && self.under_replicated_bytes > 0
    }

    fn describe_room(&self) -> (Severity, String) {
        let (stored, room) = (format_bytes(self.bytes), format_bytes(self.room_bytes));
        let limit = self.limited_by.as_deref().map(escaped);
        let limit = limit.map(|name| format!(", limited by {name}"));
        let mut text = format!("{stored} stored, {room} free{}", limit.unwrap_or_default());
        let is_unequal = self.writable_bytes - self.writable_bytes / 10 > self.room_bytes;
        let more = format_bytes(self.writable_bytes.saturating_sub(self.room_bytes));
        let is_single = match self.room_by_replicas[..] {
            [once, _, ..] => once == self.writable_bytes,
            _ => false,
        };
        if is_single && self.room_bytes > 0 {
            text = format!("{stored} stored, {room} free with one replica");
        } else if is_unequal {
            text += &format!("; {more} more with one replica");
        }
        match is_single || self.writable_bytes == 0 {
            true => (Severity::Warning, text),
            false => (Severity::Normal, text),
        }
    }

    fn describe_replicas(&self) -> String {
        let lacking = format_bytes(self.under_replicated_bytes);
        let counts =
            self.bytes_by_replicas
                .iter()
                .zip(["one replica", "two replicas", "three replicas"]);
        let counts = counts.rev().filter(|(bytes, _)| **bytes > 0);
        let counts =
            counts.map(|(bytes, replicas)| format!("{} with {replicas}", format_bytes(*bytes)));
        let mut text = match Vec::from_iter(counts).join(", ") {
            counts if counts.is_empty() => format!("a replica is missing for {lacking}"),
            counts if self.lacks_replicas() => {
                format!("a replica is missing for {lacking}: {counts}")
            }
            counts => counts,
        };
        if self.estimated {
            text += " (estimated)";
        }
        if !self.full_boards.is_empty() {
            text += &format!("; no room on {}", escaped(&self.full_boards.join(", ")));
        }
        text
    }

    /// Describes the bytes that no listing shows.
    pub(super) fn unfinished(&self) -> Option<String> {
        let bytes = format_bytes(self.unfinished_bytes);
        let text = format!("unfinished uploads take {bytes}; `roundel rm --unfinished` drops them");
        (self.unfinished_bytes > 0).then_some(text)
    }

    /// Describes the files as something that an export leaves out.
    pub(crate) fn omission(&self) -> Option<String> {
        let bytes = format_bytes(self.bytes);
        let text = format!("{bytes} of files (save them with `roundel cp -r ring:BUCKET FOLDER`)");
        self.has_files().then_some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(json: &str) -> Vec<String> {
        let state = FileState::parse(Some(serde_json::from_str(json).unwrap()));
        state.describe().into_iter().map(|line| line.1).collect()
    }

    #[test]
    fn a_ring_without_files_shows_nothing() {
        assert!(lines(r#"{"raised":false}"#).is_empty());
        assert!(lines(r#"{"raised":true,"bytes":0,"room_bytes":9}"#).is_empty());
        assert!(FileState::parse(None).omission().is_none());
    }

    fn describe(state: serde_json::Value) -> Vec<(Severity, String)> {
        let state: FileState = serde_json::from_value(state).unwrap();
        state.describe()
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
