//! The report that a computer's backup job stores in its bucket after each run.
//!
//! It has lines `NAME=VALUE`; `web/assets/backup/job.sh` writes them. Whoever may write to the
//! bucket can write it, so every value is bounded.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::health::JobFault;

/// The characters of a value that are kept.
const TEXT_CHARS_MAX: usize = 200;
/// The characters of a folder's path that a problem repeats.
const PATH_CHARS_MAX: usize = 80;
const FOLDERS_MAX: usize = 32;

/// A job's account of its last run. Times are by the computer's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct JobReport {
    /// The reason why the run has made no good backup.
    #[serde(skip)]
    pub(crate) fault: Option<JobFault>,
    #[serde(skip)]
    pub(super) access_key: Option<String>,
    #[serde(skip)]
    pub(super) computer: Option<String>,
    /// The time of the last good backup, and its size.
    #[serde(skip)]
    pub(crate) good_ms: Option<u64>,
    #[serde(skip)]
    pub(super) files: Option<u64>,
    #[serde(skip)]
    pub(super) bytes: Option<u64>,
    /// The version of the job. The first one does not report it.
    version: u64,
    /// As `uname` prints it, or `Windows`.
    system: Option<String>,
    verified_ms: Option<u64>,
    folders: Vec<String>,
    /// What the backup leaves out.
    missing_folders: Vec<String>,
    unreadable_folders: u64,
    unreadable_files: u64,
    linked_folders: u64,
}

impl JobReport {
    /// Returns `None` for a file of another kind.
    pub(crate) fn parse(report: &[u8]) -> Option<Self> {
        let report = String::from_utf8_lossy(report);
        let lines = report.trim_start_matches('\u{feff}').lines();
        let values = |name: &'static str| {
            let own =
                (lines.clone()).filter_map(move |it| it.strip_prefix(name)?.strip_prefix('='));
            own.filter(|it| !it.is_empty())
        };
        let text = |name| values(name).next().map(|it| plain(it, TEXT_CHARS_MAX));
        let list = |name| {
            let all = values(name).take(FOLDERS_MAX);
            Vec::from_iter(all.map(|it| plain(it, TEXT_CHARS_MAX)))
        };
        let number = |name| values(name).next()?.parse::<u64>().ok();
        let count = |name| number(name).unwrap_or(0);
        let time_ms = |name| Some(count(name).saturating_mul(1_000)).filter(|it| *it > 0);
        let missing = values("missing").next().map(|it| plain(it, PATH_CHARS_MAX));
        let fault = match values("state").next()? {
            "good" => None,
            "missing" => Some(JobFault::FolderMissing {
                path: missing.unwrap_or_default(),
            }),
            "incomplete" => Some(match (missing, count("closed")) {
                (Some(path), _) => JobFault::FolderLeftOut { path },
                (None, 0) => JobFault::FilesUnreadable {
                    count: count("locked"),
                },
                (None, count) => JobFault::FoldersUnreadable { count },
            }),
            "shrunk" => Some(JobFault::Shrunk),
            "unscheduled" => Some(JobFault::Unscheduled),
            "damaged" => Some(JobFault::Damaged),
            _ => Some(JobFault::Failed),
        };
        Some(JobReport {
            verified_ms: time_ms("verified_s").filter(|_| fault != Some(JobFault::Damaged)),
            fault,
            access_key: text("key"),
            computer: text("computer"),
            good_ms: time_ms("good_s"),
            files: number("files"),
            bytes: number("bytes"),
            version: number("job").unwrap_or(1),
            system: text("system"),
            folders: list("folder"),
            missing_folders: list("missing"),
            unreadable_folders: count("closed"),
            // restic counts an unreadable folder as a file too.
            unreadable_files: count("locked").saturating_sub(count("closed")),
            linked_folders: count("links"),
        })
    }
}

/// Removes the characters that a terminal or the page would interpret.
fn plain(text: &str, chars_max: usize) -> String {
    let kept = text.chars().filter(|it| !it.is_control() && *it != '`');
    kept.take(chars_max).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_good_state_is_no_fault() {
        let fault = |text: &[u8]| JobReport::parse(text).map(|it| it.fault);
        assert_eq!(fault(b"\xef\xbb\xbfstate=good\r\nlocked=3\r\n"), Some(None));
        assert_eq!(fault(b"\xff"), None);
        assert_eq!(fault(b"state=new"), Some(Some(JobFault::Failed)));
        let left_out = Some(Some(JobFault::FolderLeftOut { path: "/a".into() }));
        assert_eq!(fault(b"state=incomplete\nmissing=/a"), left_out);
        let report = JobReport::parse(b"state=incomplete\nlocked=3\nclosed=1\ngood_s=7").unwrap();
        assert_eq!(report.fault, Some(JobFault::FoldersUnreadable { count: 1 }));
        assert_eq!((report.good_ms, report.unreadable_files), (Some(7_000), 2));
    }

    #[test]
    fn values_are_bounded_and_plain() {
        let text = format!("state=good\ncomputer=\x1b`{}\n", "x".repeat(999));
        let report = JobReport::parse((text + &"folder=a\n".repeat(99)).as_bytes()).unwrap();
        assert_eq!(report.computer, Some("x".repeat(TEXT_CHARS_MAX)));
        assert_eq!(report.folders.len(), FOLDERS_MAX);
    }
}
