//! Reports the files that a board has kept under another name.

use roundel_base::program::Program;
use roundel_base::remark::Remark;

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
        Remark::FilesKeptTwice {
            bucket,
            example,
            count,
        } => {
            let text = format!(
                "Files in the bucket {bucket} were saved on both boards while they were apart. \
                 Both versions are kept, so compare them and remove the one that you do not \
                 need. This concerns {count} files, such as {example}."
            );
            (bucket, text)
        }
    }
}
