//! An example of every problem, and of every relation between problems.

use std::time::Duration;

use roundel_base::health::*;
use roundel_base::id::Id;
use roundel_base::member::ClusterId;
use roundel_base::object::BucketName;
use roundel_base::outsider::{MergeStep, OtherRing};
use roundel_base::problem::StartupProblem;
use roundel_base::remark::Remark;
use roundel_base::site::{CopyProblem, Share, SiteName};
use roundel_base::strong::capacity::Limit;
use roundel_council::problem::CouncilProblem;
use roundel_site::problem::{CopyName, SiteProblem};

/// Returns a board whose id follows from its name. The examples are those of "attic".
pub(super) fn board(name: &str) -> Board {
    Board::new(Id::of(name.as_bytes()), Some(name))
}

fn exposed(kind: SecretKind, names: &[&str]) -> Access {
    let secrets = names.iter().map(|name| ExposedSecret {
        outbox: (kind == SecretKind::Target).then(|| "2c3d".into()),
        ..ExposedSecret::new(kind, name)
    });
    let secrets = secrets.collect();
    Access::Exposed { kind, secrets }
}

fn all<T: Into<Problem>>(problems: impl IntoIterator<Item = T>) -> Vec<Problem> {
    problems.into_iter().map(Into::into).collect()
}

fn offline() -> Offline {
    let impact = Impact {
        since: Some("2027-01-04 18:30".into()),
        replicas_left: 1,
        replicas_wanted: 2,
        is_total: true,
        has_failed_over: true,
        stops_strong_keys: false,
    };
    Offline {
        board: board("shed"),
        stores_data: true,
        is_minority: true,
        impact: Some(impact),
        ..Offline::default()
    }
}

fn removed(is_awaited: bool, has_successor: bool, is_revoked: bool) -> Outage {
    Outage::Removed {
        board: board("shed"),
        replicas: Some(2),
        is_awaited,
        has_successor,
        is_revoked,
    }
}

fn separated(stops: &[&str], is_waiting: bool) -> Membership {
    let address = [192, 168, 1, 31].into();
    Membership::Separated {
        boards: vec![Waiter {
            board: board("shed"),
            address,
        }],
        stops: Vec::from_iter(stops.iter().map(|it| (*it).to_owned())),
        is_waiting,
    }
}

fn waiting(name: &str) -> Membership {
    let address = [192, 168, 1, 31].into();
    Membership::Waiting {
        boards: vec![Waiter {
            board: board(name),
            address,
        }],
        has_empty_disk: false,
    }
}

fn short(fullness: Fullness) -> Room {
    Room::Short(Shortage {
        fullness,
        left_bytes: Some(20_000_000),
        purchase: Some("A disk of 4 TB in attic adds 2 TB.".into()),
        trash: Some(Trash::Ordinary),
        kept_bytes: 0,
    })
}

fn trash(effect: TrashEffect) -> Room {
    Room::Trash(LargeTrash {
        bucket: "photos".into(),
        bytes: 412_000_000_000,
        effect,
    })
}

fn change() -> Backup {
    Backup::BucketChanged(Change {
        bucket: "photos".into(),
        id: Some(7),
        file_count: 412,
        authors: vec![],
        site: None,
        local_time: "Mon 2027-01-04 18:30".into(),
        exact_time: "2027-01-04T17:30:00Z".into(),
    })
}

fn overdue() -> Backup {
    Backup::Overdue {
        bucket: "laptop".into(),
        since: "2027-01-01 03:00".into(),
    }
}

#[rustfmt::skip]
fn outages() -> Vec<Problem> {
    all([
        Outage::Offline(offline()),
        Outage::Offline(Offline { is_minority: false, is_indispensable: true, votes: Some([1, 4,
            3]), impact: None, ..offline() }),
        removed(false, false, false), removed(false, true, false), removed(false, false, true),
        Outage::Awaited(board("shed")),
        Outage::Replaced { old: board("shed"), new: board("barn") },
        Outage::NoData(vec![board("shed")]), Outage::AwaitsPeer, Outage::Comparing,
        Outage::AllReplicasOffline, Outage::NoQuorum, Outage::KeysLackReplicas(30),
        Outage::FilesOffline(4),
    ])
}

#[rustfmt::skip]
fn membership() -> Vec<Problem> {
    use Membership::*;
    let endpoint = "192.168.1.31:38400".parse().unwrap();
    let other = |step| OtherRing(self::OtherRing {
        ring: ClusterId([1; 16]), board: Id::of(b"barn"), name: "barn".parse().unwrap(), endpoint,
        step,
    });
    all([
        NoRing, NoRingToFound, Left { has_handed_over: true }, Left { has_handed_over: false },
        NotAdmitted("its cluster key differs".into()), Unreached(board("barn"), endpoint),
        Cloned(endpoint), Quarantined, AwaitsRing(vec![board("shed")], Duration::from_secs(540)),
        AwaitsRingEmpty, Revoked, LacksKey, Asking { companions: vec![], is_left_behind: false },
        waiting("barn"), separated(&["laptop"], false), separated(&[], true),
        RevokedBoardRuns(board("barn")),
        OtherKey(board("shed")), other(MergeStep::JoinHere), other(MergeStep::ImportEverywhere),
    ])
}

#[rustfmt::skip]
fn storage() -> Vec<Problem> {
    let (error, shed) = (|| "Input/output error".to_owned(), || board("shed"));
    let disks = [
        Disk::Failed(shed(), error()),
        Disk::Missing { board: board("attic"), reason: Some(error()), former: None },
        Disk::Missing { board: shed(), reason: None, former: None }, Disk::StoreUnusable(error()),
        Disk::StoreLimited { state: "read-only", reason: error() }, Disk::RosterNotSaved(error()),
        Disk::KeysNotSaved(error()), Disk::Full(shed()),
        Disk::OwnFull { free_bytes: 9 << 20, needed_bytes: 64 << 20 },
        Disk::FullForFiles { board: shed(), costs_replicas: true }, Disk::Unused(shed()),
    ];
    let renamed = |remark| Data::Renamed { key: "remark/1".into(), remark };
    let (from, to) = ("photos".to_owned(), "photos-shed".to_owned());
    let data = [
        Data::Resynchronising { board: board("attic"), is_at_start: false },
        Data::Lost { board: shed(), is_at_start: false }, Data::Undecided(shed()),
        Data::Restored(shed(), 3), Data::Kept { board: shed(), count: 3, bytes: 5_000_000 },
        Data::Unverified(shed()), Data::Corrupt(2), Data::FilesDamaged(2),
        renamed(Remark::BucketRenamed { from, to, origin: 1 }),
        renamed(Remark::FilesKeptTwice { bucket: "papers".into(), example: "will.odt".into(),
            count: 1 }),
    ];
    let purchase = Some("A disk of 2 TB in shed gives every file another replica.".to_owned());
    let lacks = [Lack::Second(board("attic")), Lack::SecondSoon(9 << 30), Lack::Third,
        Lack::ThirdUnasked]
        .map(|lack| Room::Replicas { lack, board: shed(), purchase: purchase.clone() });
    let effects = [TrashEffect::WillStopBucket, TrashEffect::StopsBucket, TrashEffect::FillsRing];
    [all(disks), all(data), all([Fullness::Low, Fullness::Full].map(short)),
        all(effects.map(trash)), all(lacks),
        all([Room::NeedsFullBoards(vec![board("barn"), shed()]), Room::Readings(9 << 30)])].concat()
}

#[rustfmt::skip]
fn software() -> Vec<Problem> {
    let (shed, names) = (|| vec![board("shed")], || vec!["strong/door".to_owned()]);
    let releases = [
        Release::TooOld { boards: shed(), has_member: true },
        Release::TooOld { boards: vec![board("shed"), board("barn")], has_member: false },
        Release::WithoutFormat(board("barn")),
        Release::WithoutOwnership(shed()), Release::CannotMerge("shed is offline".into()),
    ];
    let strong = [
        Strong::VotersOffline { offline: shed(), voter_count: 2, needed: 1 },
        Strong::LogsOffline(shed()), Strong::Waiting(3), Strong::NotConverted(names(), 1),
        Strong::NotAdopted(names(), 1), Strong::NearLimit(Limit::Keys, 85),
    ];
    let scripts = [
        Script::Fails { name: "lamp".into(), failures: 5 },
        Script::FallsBehind("lamp".into()),
        Script::DropsChanges("lamp".into()),
        Script::NamesUnknown(vec![("lamp".into(), "switch".into())]),
        Script::NamesTaken(vec!["get_health".into()]),
    ];
    let token = |is_refused| Access::Token {
        name: "sensor".into(), id: "0a1b".into(), is_refused, is_login: false,
        end: TokenEnd::Expiry { time: "2027-01-09 12:00".into(), is_past: is_refused },
    };
    let refused = |refusal| Access::KeyRefused {
        name: "rclone".into(), access_key: "RK01".into(), bucket: None, refusal,
    };
    let access = [
        token(false), token(true), Access::Certificate { date: "2027-01-20".into(),
            has_expired: false },
        refused(Refusal::PrivateRing), refused(Refusal::PlainPassword),
        refused(Refusal::WrongClock),
        exposed(SecretKind::Password, &[""]),
        exposed(SecretKind::S3Key, &["laptop-48213", "rclone"]),
        exposed(SecretKind::Target, &["ntfy"]),
        exposed(SecretKind::Hook, &["doorbell", "shed"]),
        exposed(SecretKind::Link, &["panel"]),
        exposed(SecretKind::Device, &["heating"]),
        exposed(SecretKind::Site, &["aunt"]),
        exposed(SecretKind::Certificate, &[""]),
        Access::TargetFails { name: "ntfy".into(), id: "2c3d".into(), failures: 5 },
        Access::NearLimit { table: Table::S3Keys, used: 103, max: 128 },
    ];
    let guests = [
        Guest::Reads { prefixes: vec!["lamp".into(), "sensor/".into()] },
        Guest::OpenKey { buckets: vec!["laptop".into()] },
    ];
    [all(releases), all(strong), all(scripts), all(access), all(guests)].concat()
}

#[rustfmt::skip]
fn home() -> Vec<Problem> {
    let (address, pair) = ([192, 168, 1, 252].into(), || vec![board("attic"), board("shed")]);
    let network = [
        Network::NoRouter, Network::RouterSilent,
        Network::Unstable { boards: pair(), culprit: None },
        Network::Unstable { boards: pair(), culprit: Some(board("shed")) }, Network::NoTime,
        Network::AddressChanged { from: [10, 0, 0, 252].into(), to: address },
        Network::AddressUnheld { address, is_chosen: true },
        Network::AddressUnheld { address, is_chosen: false },
    ];
    let failed = |fault| Backup::Failed { bucket: "laptop".into(), fault };
    let backups = [
        Backup::Stopped { bucket: "laptop".into() },
        Backup::SheetMissing { bucket: "laptop".into() },
        Backup::SheetOutdated { bucket: "laptop".into() },
        overdue(), failed(JobFault::FolderMissing { path: "/home/anna/Dr. Müller".into() }),
        failed(JobFault::FilesUnreadable { count: 2 }), failed(JobFault::Shrunk),
        failed(JobFault::Unscheduled), failed(JobFault::Damaged), failed(JobFault::Failed),
        failed(JobFault::BucketRemoved), Backup::RepositoryBroken,
        change(),
    ];
    [all(network), all(backups)].concat()
}

#[rustfmt::skip]
fn system() -> Vec<Problem> {
    let line = |text: &str| System::Line(StartupProblem::from_line(text).unwrap());
    let relayed = Relayed {
        code: "disk_worn".into(), action: Some(Action::MoveDisk),
        wording: Wording::new("The disk is wearing out", "Move its data.", ""),
    };
    let own = [
        System::Line(StartupProblem::of_file("roundel.toml", Some(3), "port is not valid",
            "correct it")),
        line("the disk is odd; replace it"), System::NoScripts("there is no memory".into()),
        System::ForeignStore, System::DiskWorn { has_image: true },
            System::DiskSlow { has_image: false },
        System::UpdateRolledBack { version: "0.2.0".into(), reason: None,
            endpoint: "192.168.1.30:38400".parse().unwrap() },
        System::Relayed(board("shed"), relayed),
    ];
    let lines = System::line_codes().map(|code| line(&format!("[{code}] (the script's line)")));
    [all(lines), all(own)].concat()
}

#[rustfmt::skip]
fn front_ends() -> Vec<Problem> {
    let share = || Share::Bucket(BucketName::new("photos").unwrap());
    let copy = |copy, obstacle: Option<CopyProblem>, is_held| SiteProblem::Copy {
        copy, whole_ms: Some(1_798_000_000_000), is_held,
        obstacle: obstacle.map(|it| (it,
            "(The obstacle, as `roundel site list` gives it.)".into())),
    };
    let sites = [
        SiteProblem::Unlinked("Check that its boards and its server are on.".into()),
        SiteProblem::Stalled { is_inbound: false }, SiteProblem::Changed(share(),
            1_798_000_000_000),
        copy(CopyName::Remote(share()), Some(CopyProblem::LimitReached), false),
        copy(CopyName::Kept("4e5f".into()), Some(CopyProblem::Held(412)), true),
        copy(CopyName::Remote(share()), Some(CopyProblem::OtherRing), false),
        copy(CopyName::Restore("4e5f".into()), None, false),
        SiteProblem::NoKey, SiteProblem::Readable { waits_for_keeper: false }, SiteProblem::Waiting,
    ];
    let aunt = || "aunt".to_owned();
    let council = {
        use CouncilProblem::*;
        [NoState, NoSeat, Abstaining(2), Fork(9), Equivocated(aunt()), Muted(aunt()),
            Bottleneck(aunt()), StoreFails("no board has room".into()), Stalled(vec![aunt()]),
            BoardsChanged, Inactive("6a7b".into())]
    };
    [
        all(sites.map(|it| it.describe(&SiteName::new("aunt").unwrap()))),
        all(council.map(|it| it.describe())),
    ].concat()
}

/// Returns the problems by subject.
pub(super) fn problems() -> [(&'static str, Vec<Problem>); 7] {
    [
        ("Offline boards", outages()),
        ("Joining a ring", membership()),
        ("Disks, data and room", storage()),
        ("Network and backups", home()),
        ("A board's system", system()),
        ("Releases, strong keys, scripts and access", software()),
        ("Sites and councils", front_ends()),
    ]
}

/// Returns sets of problems to which a rule applies.
#[rustfmt::skip]
pub(super) fn combinations() -> Vec<(&'static str, Vec<Problem>)> {
    let offline = || Problem::from(Outage::Offline(offline()));
    let asking = |is_left_behind| Membership::Asking { companions: vec![], is_left_behind }.into();
    let full = || Disk::FullForFiles { board: board("shed"), costs_replicas: true }.into();
    let missing = Disk::Missing { board: board("barn"), reason: None, former: Some(board("shed")) };
    vec![
        ("A revoked board reports nothing else", vec![Membership::Revoked.into(), offline()]),
        ("A board that is left behind has no outage", vec![asking(true), offline()]),
        ("A board that waits accepts no other", vec![asking(false), waiting("barn").into()]),
        ("A removed board that waits is not missing, but another one is",
            vec![waiting("shed").into(), removed(true, false, false).into(),
                Outage::Awaited(board("barn")).into()]),
        ("A board with another key is not offline",
            vec![Membership::OtherKey(board("shed")).into(), offline()]),
        ("Nor is one without its disk", vec![missing.into(), offline(), removed(false,
            false, false).into()]),
        ("The ring's room stands for its disks", vec![full(), short(Fullness::Full).into()]),
        ("An outage has one notification", vec![offline(), Outage::KeysLackReplicas(30).into()]),
        ("So has a full disk", vec![Disk::Full(board("shed")).into(), short(Fullness::Low).into()]),
        ("An unused disk comes before a purchase", vec![Disk::Unused(board("shed")).into(),
            short(Fullness::Low).into()]),
        ("A large change is answered before its trash is emptied",
            vec![change().into(), trash(TrashEffect::StopsBucket).into()]),
        ("A chain of causes", vec![Network::NoRouter.into(), offline(),
            short(Fullness::Full).into(), overdue().into()]),
    ]
}
