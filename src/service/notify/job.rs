//! The report that a computer's backup job stores in its bucket after each run.
//!
//! It has lines `NAME=VALUE`; `web/assets/backup/job.sh` writes them.

use roundel_base::text::counted;

/// The characters of a folder's path that a problem repeats.
const PATH_CHARS_MAX: usize = 80;

/// A run that has made no good backup.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Fault {
    /// Continues "The backup of NAME" with a fact and a sentence of advice.
    pub(super) text: String,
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
    let text = match value("state")? {
        "good" => return None,
        "missing" => {
            let path = value("missing").unwrap_or_default().chars();
            let path = String::from_iter(
                path.filter(|it| !it.is_control() && *it != '`')
                    .take(PATH_CHARS_MAX),
            );
            format!("has stopped. Its folder {path} is missing, empty or unreadable.")
        }
        "incomplete" => {
            let files = counted(number("locked").unwrap_or(0), "file");
            let what = number("closed").map_or(files, |it| counted(it, "folder"));
            format!("is incomplete. It lacks {what} that the computer cannot read.")
        }
        "shrunk" => "has shrunk by over a third. Check whether the computer has lost files.".into(),
        "unscheduled" => "does not run daily. Start its scheduler, and set it up again.".into(),
        "damaged" => "is damaged. It cannot be fully restored until you repair it.".into(),
        _ => "has failed. Newer files are not backed up.".into(),
    };
    let good_ms = number("good_s").map(|it| it.saturating_mul(1_000));
    Some(Fault { text, good_ms })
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
        assert!(fault.text.contains("lacks 1 folder") && fault.good_ms == Some(7_000));
        assert!(fault_of(b"state=new").unwrap().text.contains("has failed"));
    }
}
