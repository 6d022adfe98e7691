//! Reports the files that a board has kept under another name.

use roundel_base::program::Program;
use roundel_base::remark::Remark;
use roundel_base::text::counted;

use super::alert::{Alert, AlertKind, Subject};
use super::report::Report;

const DISMISS: &str = "Choose Dismiss or run `roundel check --dismiss renamed` to end this report.";

/// Adds an alert for each remark.
pub(super) fn add_alerts(report: &mut Report, program: &Program) {
    for (slot, remark) in Remark::all(program) {
        let (bucket, text) = describe(remark);
        let (subject, text) = (Subject::Bucket(bucket), format!("{text} {DISMISS}"));
        let key = slot.name.replace("token//", "");
        report
            .alerts
            .push(Alert::new(AlertKind::FilesRenamed, subject, key, text));
    }
}

/// Returns the bucket that has the files, and the text.
fn describe(remark: Remark) -> (String, String) {
    match remark {
        Remark::BucketRenamed { from, to, .. } => {
            let text = format!(
                "A board that joined has brought a second bucket {from}, which is now called \
                 {to}. Both are complete, so check which of them your programs and backups \
                 should use. A program that still names {from} reaches this ring's own bucket."
            );
            (to, text)
        }
        // The text is also sent as a notification, and those name no files.
        Remark::FilesKeptTwice { bucket, count, .. } => {
            let text = format!(
                "Two boards that were apart had different versions of {} in the bucket {bucket}, \
                 so both are kept. The second has \".conflict-\" in its name, and is in the same \
                 folder. Either may be the newer one, so compare them before you remove one.",
                counted(count, "file")
            );
            (bucket, text)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflict_names_the_bucket_but_no_file() {
        let (_, text) = describe(Remark::FilesKeptTwice {
            bucket: "papers".to_owned(),
            example: "will.conflict-1f3a9c02.odt".to_owned(),
            count: 1,
        });
        assert!(text.contains("of 1 file in the bucket papers") && !text.contains("will"));
    }
}
