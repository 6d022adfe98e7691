//! Backups that have stopped, are overdue, have failed, or were changed on a large scale.

use serde::{Deserialize, Serialize};

use crate::text::counted;

use crate::health::alert::{Action, Alert, AlertKind as K, Subject};
use crate::health::board::Reader;
use crate::health::wording::{Wording, when};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Backup {
    /// The ring does not have the S3 key that the backup uses.
    Stopped {
        bucket: String,
    },
    /// The owner has not confirmed that the password is written down.
    SheetMissing {
        bucket: String,
    },
    /// The owner's sheet does not name the sites that keep a copy.
    SheetOutdated {
        bucket: String,
    },
    /// No backup has finished in a bucket since this local time.
    Overdue {
        bucket: String,
        since: String,
    },
    Failed {
        bucket: String,
        fault: JobFault,
    },
    /// Snapshots of restic are refused.
    RepositoryBroken,
    BucketChanged(Change),
}

/// Why a backup is not good: what a computer's job has reported, or what the ring has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum JobFault {
    FolderMissing {
        path: String,
    },
    /// A chosen folder has files, but restic has stored none of them.
    FolderLeftOut {
        path: String,
    },
    FilesUnreadable {
        count: u64,
    },
    FoldersUnreadable {
        count: u64,
    },
    Shrunk,
    Unscheduled,
    Damaged,
    BucketRemoved,
    /// Also stands for a fault that only a later release knows.
    #[serde(other)]
    Failed,
}

/// Many files of a bucket that were replaced or removed at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub bucket: String,
    /// Tells several changes of a bucket apart. One that an older release has found has none.
    pub id: Option<u64>,
    pub file_count: u64,
    /// The time before the change, for people and for `--as-of`.
    pub local_time: String,
    pub exact_time: String,
    pub authors: Vec<String>,
    /// The site whose copy the bucket is.
    pub site: Option<String>,
}

impl Backup {
    /// The start of the keys of [`Backup::Stopped`].
    pub const STOPPED_PREFIX: &str = "stopped ";

    /// Returns the keys of the problems that [`Backup::Stopped`] hides without resolving them.
    pub fn hidden_keys(bucket: &str) -> [String; 2] {
        [format!("bucket {bucket}$"), format!("job {bucket}$")]
    }

    /// Returns the bucket, if the problem is that a backup does not arrive or is not good.
    pub fn failing_bucket(&self) -> Option<&String> {
        match self {
            Backup::Overdue { bucket, .. } | Backup::Failed { bucket, .. } => Some(bucket),
            _ => None,
        }
    }

    // Long function: one arm for each problem.
    pub(super) fn describe(&self, _: Reader<'_>) -> Alert {
        let failed = |bucket: &String, wording| {
            Alert::new(
                "backup_failed",
                K::BackupFailed,
                format!("job {bucket}"),
                wording,
            )
            .about(Subject::Bucket(bucket.clone()))
            .with(Action::RepairBackup)
        };
        match self {
            Backup::Stopped { bucket } => {
                let wording = Wording::new(
                    format!("The backup of {bucket} has stopped"),
                    "Set it up again under Backups on the web page, or retire it there.",
                    "The ring does not have its S3 key: that was revoked, or belongs to another \
                     ring. The earlier backups are kept in either case. If its program has a new \
                     key already, this ends when that uploads something new.",
                );
                let key = format!("{}{bucket}", Backup::STOPPED_PREFIX);
                Alert::new("backup_stopped", K::BackupStopped, key, wording)
                    .about(Subject::Bucket(bucket.clone()))
                    .with(Action::RenewBackup)
            }
            Backup::SheetMissing { bucket } => {
                let wording = Wording::new(
                    format!("The password of the backup {bucket} may be only on its computer"),
                    "Print its recovery sheet under Backups, write the password on it, and confirm \
                     that.",
                    "Without the password nothing can be restored, and the ring does not have it.",
                );
                let key = format!("sheet {bucket}");
                Alert::new("sheet_missing", K::SheetMissing, key, wording)
                    .about(Subject::Bucket(bucket.clone()))
                    .with(Action::PrintSheet)
            }
            Backup::SheetOutdated { bucket } => {
                let wording = Wording::new(
                    format!("The recovery sheet of {bucket} is out of date"),
                    "Print it again under Backups, copy the password onto it, and confirm that.",
                    "Its off-site copies have changed. After a fire, the sheet must lead to them.",
                );
                let key = format!("outdated sheet {bucket}");
                Alert::new("sheet_outdated", K::SheetMissing, key, wording)
                    .about(Subject::Bucket(bucket.clone()))
                    .with(Action::PrintSheet)
            }
            Backup::Overdue { bucket, since } => {
                let wording = Wording::new(
                    format!("The backup of {bucket} is overdue"),
                    "Check the computer and the program that write to it.",
                    format!("No backup has finished in the bucket {bucket} since {since}."),
                );
                Alert::new(
                    "backup_overdue",
                    K::BackupOverdue,
                    format!("bucket {bucket}"),
                    wording,
                )
                .about(Subject::Bucket(bucket.clone()))
                .with(Action::RepairBackup)
            }
            Backup::Failed { bucket, fault } => {
                let (state, cause) = fault.words();
                let headline = format!("The backup of {bucket} {state}");
                failed(
                    bucket,
                    match fault {
                        // A repair would accept the smaller backup.
                        JobFault::Shrunk => Wording::new(
                            headline,
                            cause,
                            format!("If it has, restore them. Otherwise: {REPAIR}"),
                        ),
                        JobFault::BucketRemoved => Wording::new(
                            headline,
                            "Choose Repair under Backups on the web page, or retire it there.",
                            cause,
                        ),
                        _ => Wording::new(headline, REPAIR, cause),
                    },
                )
            }
            Backup::RepositoryBroken => {
                let wording = Wording::new(
                    "Backups of restic are refused, because its repository lacks files",
                    "Get any offline board running, and otherwise follow the details on that \
                     computer.",
                    "Remove the files that `roundel check` lists as damaged. Then run `restic \
                     unlock` and `restic repair index --read-all-packs` (`rebuild-index` before \
                     0.16) on the computer, which ends this report.",
                );
                Alert::new(
                    "repository_broken",
                    K::ReplicasMissing,
                    "repository",
                    wording,
                )
                .with(Action::ShowBoards)
            }
            Backup::BucketChanged(change) => {
                let id = change.id.map(|it| format!(" {it}")).unwrap_or_default();
                let key = format!("history {}{id}", change.bucket);
                Alert::new("bucket_changed", K::BucketChanged, key, change.wording())
                    .about(Subject::Bucket(change.bucket.clone()))
                    .with(Action::UndoChanges)
            }
        }
    }
}

const REPAIR: &str = "On that computer, choose Repair under Backups on the web page.";

impl JobFault {
    /// Returns the words that continue "The backup of NAME", and a sentence with the details.
    pub fn words(&self) -> (&'static str, String) {
        let lacks = |what| {
            (
                "is incomplete",
                format!("It lacks {what} that the computer cannot read."),
            )
        };
        match self {
            JobFault::FolderMissing { path } => (
                "has stopped",
                format!("Its folder {path} is missing, empty or unreadable."),
            ),
            JobFault::FolderLeftOut { path } => (
                "is incomplete",
                format!("Its folder {path} is marked as a cache, or is only in the cloud."),
            ),
            JobFault::FilesUnreadable { count } => lacks(counted(*count, "file")),
            JobFault::FoldersUnreadable { count } => lacks(counted(*count, "folder")),
            JobFault::Shrunk => (
                "has shrunk by over a third",
                "If the computer is new or has lost files, first get them back with Open.".into(),
            ),
            JobFault::Unscheduled => (
                "does not run daily",
                "Start its scheduler, and set it up again.".into(),
            ),
            JobFault::Damaged => (
                "is damaged",
                "It cannot be fully restored until you repair it.".into(),
            ),
            JobFault::BucketRemoved => (
                "was removed",
                "Its bucket no longer exists, and the backup has not been retired.".into(),
            ),
            JobFault::Failed => ("has failed", "Newer files are not backed up.".into()),
        }
    }
}

impl Change {
    pub fn wording(&self) -> Wording {
        let Change {
            bucket,
            exact_time: time,
            ..
        } = self;
        let (advice, undo) = match &self.site {
            Some(site) => (
                format!(
                    "Ask the owner of site {site} whether that was meant, or was the undo of an \
                     earlier change."
                ),
                format!(
                    "If neither, `roundel site restore` with `--as-of {time}` brings them back \
                     there."
                ),
            ),
            None => (
                "If you did not mean that, stop the program that did it, and undo it.".to_owned(),
                format!(
                    "Choose Review and undo on the web page, or run `roundel undo ring:{bucket} \
                     --as-of {time}`, after an attack with --remove-new."
                ),
            ),
        };
        Wording::new(
            format!(
                "{} in the folder {bucket} were replaced or removed after {}{}",
                counted(self.file_count, "file"),
                self.local_time,
                when(
                    !self.authors.is_empty(),
                    format!(", by {}", self.authors.join(" and "))
                )
            ),
            advice,
            format!(
                "{undo} To accept the change, run `roundel history ring:{bucket} --dismiss --as-of \
                 {time}`, or with --normal if it happens regularly."
            ),
        )
    }
}
