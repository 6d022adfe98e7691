//! One problem of a ring, described for a reader.

use serde::{Deserialize, Serialize};

use super::board::{Board, Reader};
use super::wording::Wording;

/// The group of a problem. A notification's link names it.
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
    /// The trash of a bucket takes much of the room.
    TrashLarge,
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
    /// The ring does not have the key of a backup.
    BackupStopped,
    SheetMissing,
    StrongKeys,
    NearLimit,
    Script,
    /// A problem of a site, of a copy or of the council.
    Site,
    TargetFails,
    CertificateExpires,
    TokenExpires,
    TokenRefused,
    KeyRefused,
    /// Unauthenticated clients try to read keys that are not published.
    ReadsRefused,
    /// A secret is older than a revocation.
    SecretExposed,
}

/// The urgency of an alert. The verdict of a ring is that of its most urgent one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The ring works, and nobody has to act at once.
    Degraded = 1,
    NeedsYou = 2,
}

/// The thing that an alert is about, by its name. This also decides who may read the text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Subject {
    Ring,
    Board(Board),
    Site(String),
    Bucket(String),
    /// A token or a target, which only administrators may list.
    Setting(String),
    /// The reader may not list it.
    Hidden,
}

/// What the owner can do about a problem. The web page chooses its buttons by this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Get a board running, or else remove it.
    GetRunning,
    /// The same where a removal could lose files.
    SwitchOn,
    AddBoard,
    RemoveBoard,
    /// Let a board hand its data over and leave.
    RetireBoard,
    AcceptBoard,
    ResetBoard,
    JoinRings,
    ContinueAlone,
    ContinueWithoutRing,
    ChangeAddress,
    RepeatUpdate,
    FixDisk,
    MoveDisk,
    UseDisk,
    GiveDisk,
    MakeRoom,
    /// Empty the trash of a bucket, or keep none there.
    LimitTrash,
    CheckFiles,
    CheckNow,
    ShowDamaged,
    ShowRenamed,
    UndoChanges,
    RepairBackup,
    /// Set a backup up again, or retire it.
    RenewBackup,
    PrintSheet,
    PublishKeys,
    ReplaceToken,
    ReplaceKeys,
    ReplaceTarget,
    /// Replace secrets of another kind, which the alert's data names.
    ReplaceSecrets,
    ShowAccess,
    ShowAutomations,
    ShowSettings,
    ShowSites,
    /// Also stands for an action that only a later release knows.
    #[serde(other)]
    ShowBoards,
}

/// A problem, with its remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    /// Names the variant of the problem in the API. It never changes.
    pub code: std::borrow::Cow<'static, str>,
    pub kind: AlertKind,
    /// Stays the same while the problem lasts, and is equal on all boards. Ledgers store and
    /// exchange it, so its spelling must not change.
    pub key: String,
    pub subject: Subject,
    pub severity: Severity,
    /// `None` if the remedy is outside the web page.
    pub action: Option<Action>,
    /// What the buttons need besides the subject.
    pub data: Option<serde_json::Value>,
    pub wording: Wording,
}

impl Alert {
    /// Creates an alert about the ring that needs the owner.
    pub fn new(
        code: &'static str,
        kind: AlertKind,
        key: impl Into<String>,
        wording: Wording,
    ) -> Self {
        Alert {
            code: code.into(),
            kind,
            key: key.into(),
            subject: Subject::Ring,
            severity: Severity::NeedsYou,
            action: None,
            data: None,
            wording,
        }
    }

    /// Creates one about a board. `word` tells the key from those of its other problems.
    pub fn of_board(
        code: &'static str,
        kind: AlertKind,
        (board, word): (&Board, &str),
        wording: Wording,
    ) -> Self {
        Alert::new(code, kind, board.key_prefix() + word, wording)
            .about(Subject::Board(board.clone()))
    }

    /// Creates one that only the board itself sees, and whose wording calls it "this board".
    pub fn own(
        code: &'static str,
        kind: AlertKind,
        (reader, word): (Reader<'_>, &str),
        wording: Wording,
    ) -> Self {
        Alert::of_board(code, kind, (reader.me, word), wording).naming_its_finder(reader)
    }

    pub fn about(self, subject: Subject) -> Self {
        Alert { subject, ..self }
    }

    pub fn with(self, action: Action) -> Self {
        Alert {
            action: Some(action),
            ..self
        }
    }

    pub fn degraded_if(mut self, is_degraded: bool) -> Self {
        if is_degraded {
            self.severity = Severity::Degraded;
        }
        self
    }

    pub fn degraded(self) -> Self {
        self.degraded_if(true)
    }

    /// Says which is "this board", to a reader who cannot know.
    pub fn naming_its_finder(mut self, reader: Reader<'_>) -> Self {
        if reader.labels.is_some() {
            self.wording.headline =
                format!("{}: {}", reader.name(reader.me), self.wording.headline);
        }
        self
    }

    /// Removes the subject's name.
    pub fn hide(&mut self) {
        let headline = match self.kind {
            AlertKind::BucketChanged => "Many files of a bucket were replaced or removed",
            AlertKind::TrashLarge => "The trash of a bucket takes much of the room",
            AlertKind::FilesRenamed => "Some files are kept under another name",
            AlertKind::BackupOverdue => "A backup is overdue",
            AlertKind::BackupFailed => "A backup has a problem",
            AlertKind::BackupStopped => "A backup has stopped",
            AlertKind::SheetMissing => "A backup needs a new recovery sheet",
            AlertKind::KeyRefused => "A program that has an S3 key is refused",
            AlertKind::ReadsRefused => "A device tries to read keys that are not published",
            AlertKind::Site => "The copy of a bucket at another site has a problem",
            AlertKind::TargetFails => "Notifications fail",
            AlertKind::TokenExpires => "A token that is in use expires",
            AlertKind::TokenRefused => "A program is refused, because its token has expired",
            _ => "There is a problem",
        };
        self.wording = Wording::new(headline, "Log in as the owner for the details.", "");
        (self.subject, self.action, self.data) = (Subject::Hidden, None, None);
    }
}
