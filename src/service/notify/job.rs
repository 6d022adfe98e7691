//! The report that a computer's backup job stores in its bucket after each run.
//!
//! It has lines `NAME=VALUE`; `web/assets/backup/job.sh` writes them.

use crate::health::problem::JobFault;

/// The characters of a folder's path that a problem repeats.
const PATH_CHARS_MAX: usize = 80;

/// A run that has made no good backup.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) cause: JobFault,
    /// The time of the last good backup by the computer's clock, if there was one.
    pub(super) good_ms: Option<u64>,
}

/// Returns the fault that a report describes, if any.
pub(super) fn fault_of(report: &[u8]) -> Option<Fault> {
    let report = String::from_utf8_lossy(report);
    let lines = report.trim_start_matches('\u{feff}').lines();
    let value = |name| {
        lines
            .clone()
            .find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
    };
    let number = |name| {
        value(name)
            .and_then(|it| it.parse::<u64>().ok())
            .filter(|it| *it > 0)
    };
    let cause = match value("state")? {
        "good" => return None,
        "missing" => {
            let path = value("missing").unwrap_or_default().chars();
            let path = String::from_iter(
                path.filter(|it| !it.is_control() && *it != '`')
                    .take(PATH_CHARS_MAX),
            );
            JobFault::FolderMissing { path }
        }
        "incomplete" => match number("closed") {
            Some(count) => JobFault::FoldersUnreadable { count },
            None => JobFault::FilesUnreadable {
                count: number("locked").unwrap_or(0),
            },
        },
        "shrunk" => JobFault::Shrunk,
        "unscheduled" => JobFault::Unscheduled,
        "damaged" => JobFault::Damaged,
        _ => JobFault::Failed,
    };
    let good_ms = number("good_s").map(|it| it.saturating_mul(1_000));
    Some(Fault { cause, good_ms })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_good_state_or_another_kind_of_file_is_no_fault() {
        assert_eq!(
            [
                fault_of(b"\xef\xbb\xbfstate=good\r\nlocked=3\r\n"),
                fault_of(b"\xff")
            ],
            [None, None]
        );
        let fault = fault_of(b"state=incomplete\nlocked=3\nclosed=1\ngood_s=7").unwrap();
        assert_eq!(fault.cause, JobFault::FoldersUnreadable { count: 1 });
        assert_eq!(fault.good_ms, Some(7_000));
        assert_eq!(fault_of(b"state=new").unwrap().cause, JobFault::Failed);
    }
}
