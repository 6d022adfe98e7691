//! One problem of a ring, as every reader gets it.

use serde::Serialize;

use roundel_base::call::HealthProblem;

/// The kind of an alert. The web page chooses its buttons by this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertKind {
    BoardOffline,
    /// The ring has lost a board, and with it a replica.
    BoardRemoved,
    BoardReplaced,
    /// This board is out.
    BoardRevoked,
    /// A board waits for the owner to accept it. That may be this one.
    BoardWaiting,
    /// Another ring of this cluster name is on the LAN.
    OtherRing,
    /// One board of two waits for the other, or for the owner's word.
    BackupsStopped,
    /// The ring's address has changed, or cannot be used.
    RingAddress,
    /// The router, a cable or the internet connection has a fault.
    Network,
    /// No space is freed while a removed board may return.
    BoardAwaited,
    ReplicasMissing,
    /// A board is not in the ring, or cannot join it.
    Membership,
    /// This board waits for a ring that may have newer data.
    RingAwaited,
    OldRelease,
    UpdateFailed,
    /// A problem of the settings, or one that the image's scripts report.
    System,
    DiskFailed,
    DiskFull,
    /// Files lack a replica, or soon will, because a board's disk is too small.
    DiskSmall,
    /// A board keeps files on its SD card beside a blank disk.
    DiskUnused,
    RoomLow,
    RingFull,
    Repairing,
    RecordsLost,
    FilesDamaged,
    /// A bucket or some files were kept under another name.
    FilesRenamed,
    Unverified,
    BucketChanged,
    BackupOverdue,
    /// A computer's job has reported that its backup is not good.
    BackupFailed,
    StrongKeys,
    NearLimit,
    Script,
    /// A problem of a site, of a copy or of the council.
    Site,
    TargetFails,
    CertificateExpires,
    TokenExpires,
    TokenRefused,
}

/// The urgency of an alert. The verdict of a ring is that of its most urgent one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// The ring works, and nobody has to act at once.
    Degraded = 1,
    NeedsYou = 2,
}

/// The thing that an alert is about, by its name. This also decides who may read the text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Subject {
    Ring,
    /// The name ends in the short id.
    Board(String),
    Site(String),
    Bucket(String),
    /// A token or a target, which only administrators may list.
    Setting(String),
    /// The reader may not list it.
    Hidden,
}

/// A problem, with its remedy.
#[derive(Clone, Debug)]
pub struct Alert {
    /// Stays the same while the problem lasts, and is equal on all boards. Ledgers store and
    /// exchange it, so its spelling must not change.
    pub key: String,
    pub(crate) kind: AlertKind,
    pub subject: Subject,
    pub(crate) severity: Severity,
    /// The description and the remedy.
    pub text: String,
    /// The number of sentences before the remedy.
    pub(crate) fact_sentences: usize,
    /// The key of the alert whose remedy comes first.
    pub(super) cause: Option<String>,
    /// False if the notification of another alert covers this one.
    pub(crate) is_sent: bool,
    /// The board's problem that `text` describes.
    pub(super) source: Option<HealthProblem>,
    /// What the buttons of this kind need besides the subject.
    pub(super) details: Option<serde_json::Value>,
}

impl Alert {
    /// Creates an alert that needs the owner.
    pub fn new(kind: AlertKind, subject: Subject, key: String, text: String) -> Self {
        Alert {
            key,
            kind,
            subject,
            severity: Severity::NeedsYou,
            text,
            fact_sentences: 1,
            cause: None,
            is_sent: true,
            source: None,
            details: None,
        }
    }

    /// Creates one whose key is `PREFIX` and the first letters of a sentence from elsewhere.
    pub fn of_sentence(kind: AlertKind, subject: Subject, prefix: &str, text: String) -> Self {
        let letters = text.chars().filter(char::is_ascii_alphabetic).take(48);
        Alert::new(kind, subject, prefix.chars().chain(letters).collect(), text)
    }

    /// Returns the alert for a table that has reached four fifths of its limit.
    pub fn near_limit(table: &str, (used, max): (usize, usize), remedy: &str) -> Option<Self> {
        (used * 5 >= max * 4).then(|| {
            let text = format!("The ring has {used} {table}, and the limit is {max}. {remedy}");
            Alert::new(
                AlertKind::NearLimit,
                Subject::Ring,
                format!("limit {table}"),
                text,
            )
        })
    }

    pub(super) fn fact_and_remedy(&self) -> Option<(&str, &str)> {
        let (end, _) = self.text.match_indices(". ").nth(self.fact_sentences - 1)?;
        Some((&self.text[..=end], &self.text[end + 2..]))
    }

    /// Removes the subject's name.
    pub(super) fn hide(&mut self) {
        let fact = match self.kind {
            AlertKind::BucketChanged => "Many files of a bucket were replaced or removed",
            AlertKind::FilesRenamed => "Some files are kept under another name",
            AlertKind::BackupOverdue => "A backup is overdue",
            AlertKind::BackupFailed => "A backup has a problem",
            AlertKind::Site => "The copy of a bucket at another site has a problem",
            AlertKind::TargetFails => "Notifications fail",
            AlertKind::TokenExpires => "A token that is in use expires",
            AlertKind::TokenRefused => "A program is refused, because its token has expired",
            _ => "There is a problem",
        };
        self.text = format!("{fact}. Log in as the owner for the details.");
        (self.subject, self.source) = (Subject::Hidden, None);
    }
}
