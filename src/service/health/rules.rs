//! The relations between problems: one may hide another, stand for it in notifications, or be its
//! cause.

use Relation::{Causes, Covers, Hides};
use roundel_base::health::{
    Access, Backup, Data, Disk, Fullness, Membership, Network, Offline, Outage, Problem as P,
    Release, Room, Strong, System, TrashEffect,
};

/// What a problem does to another.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Relation {
    /// The other is not reported, because it is untrue or its advice would mislead.
    Hides,
    /// The other is shown, but has no notification of its own.
    Covers,
    /// The other cannot be solved first, and shows this one's remedy after these words.
    Causes(&'static str),
}

/// A relation, and the test of whether the first problem has it to the second.
type Rule = (Relation, fn(&P, &P) -> bool);

pub(super) const BLOCKS_FREEING: &str = "Removing files frees no space until this is solved";

/// Of several causes of a problem, the first in this table counts.
const RULES: &[Rule] = &[
    // An excluded board knows nothing current about its ring.
    (Hides, |it, _| {
        matches!(
            it,
            P::Membership(Membership::Revoked | Membership::LacksKey)
        )
    }),
    // A member that another ring has accepted only seems offline.
    (Hides, |it, other| {
        matches!(
            it,
            P::Membership(Membership::Asking {
                is_left_behind: true,
                ..
            })
        ) && follows_from_outage(other)
    }),
    // The boards of the other ring run, and the owner's choice ends every wait for them.
    (Hides, |it, other| {
        let P::Membership(Membership::Separated {
            boards, is_waiting, ..
        }) = it
        else {
            return false;
        };
        match other {
            P::Outage(Outage::Offline(Offline { board, .. }))
            | P::Outage(Outage::Removed { board, .. } | Outage::Awaited(board))
                if boards.iter().any(|it| it.board == *board) =>
            {
                true
            }
            P::Outage(Outage::AwaitsPeer) => true,
            _ => *is_waiting && follows_from_outage(other),
        }
    }),
    // Boards that it accepted would form a second ring with it.
    (Hides, |it, other| {
        use Membership::{Asking, OtherKey, RevokedBoardRuns, Waiting};
        matches!(
            (it, other),
            (
                P::Membership(Asking { .. }),
                P::Membership(Waiting { .. } | RevokedBoardRuns(_) | OtherKey(_))
            )
        )
    }),
    // A board that waits is here, and needs no plugging in.
    (Hides, |it, other| match (it, other) {
        (
            P::Membership(Membership::Waiting { boards, .. }),
            P::Outage(Outage::Removed { board, .. } | Outage::Awaited(board)),
        ) => boards.iter().any(|it| it.board == *board),
        _ => false,
    }),
    (Hides, |it, other| match (it, other) {
        (P::Membership(Membership::OtherKey(board)), P::Outage(Outage::Offline(offline))) => {
            offline.board == *board
        }
        _ => false,
    }),
    // Such a board runs, and no key or choice of the owner lets it in.
    (Hides, |it, other| {
        let P::Release(Release::TooOld { boards, .. }) = it else {
            return false;
        };
        match other {
            P::Outage(Outage::Offline(Offline { board, .. }))
            | P::Outage(Outage::Removed { board, .. } | Outage::Awaited(board))
            | P::Membership(Membership::OtherKey(board)) => boards.contains(board),
            _ => false,
        }
    }),
    // A board without its disk runs under a temporary identity, so its own is offline or removed.
    (Hides, |it, other| match (it, other) {
        (P::Disk(Disk::Missing { former, .. }), P::Outage(Outage::Offline(offline))) => {
            former.as_ref() == Some(&offline.board)
        }
        (
            P::Disk(Disk::Missing { board, former, .. }),
            P::Outage(Outage::Removed { board: removed, .. }),
        ) => removed.name.is_some() && former.as_ref().unwrap_or(board).name == removed.name,
        _ => false,
    }),
    // One problem of the ring's room stands for all full boards.
    (Hides, |it, other| {
        matches!(
            (it, other),
            (
                P::Room(Room::Short(_) | Room::Replicas { .. }),
                P::Disk(Disk::FullForFiles { .. })
            )
        )
    }),
    // A job without a key cannot repair anything.
    (Hides, |it, other| match (it, other) {
        (P::Backup(Backup::Stopped { bucket }), P::Backup(other)) => {
            other.failing_bucket() == Some(bucket)
        }
        _ => false,
    }),
    (Covers, |it, other| {
        let follows = matches!(
            other,
            P::Outage(Outage::KeysLackReplicas(_))
                | P::Strong(Strong::VotersOffline { .. } | Strong::LogsOffline(_))
        );
        follows && is_store_offline(it)
    }),
    (Covers, |it, other| {
        is_disk_full(it)
            && matches!(other, P::Room(Room::Short(room)) if room.fullness == Fullness::Low)
    }),
    (
        Causes("Solve this first, because it can separate the boards"),
        |it, other| {
            matches!(
                (it, other),
                (
                    P::Network(Network::NoRouter),
                    P::Outage(Outage::Offline(_) | Outage::AwaitsPeer)
                )
            )
        },
    ),
    (Causes("More room is at hand"), |it, other| {
        matches!(it, P::Disk(Disk::Unused(_))) && (needs_room(other) || matches!(other, P::Room(_)))
    }),
    (Causes(BLOCKS_FREEING), |it, other| {
        blocks_freeing(it) && needs_room(other)
    }),
    (
        Causes("The trash may hold the only good files, so undo or accept this change first"),
        |it, other| match (it, other) {
            (P::Backup(Backup::BucketChanged(change)), P::Room(Room::Trash(trash))) => {
                change.bucket == trash.bucket
            }
            _ => false,
        },
    ),
    (
        Causes("Solve this first, because it can stop backups"),
        |it, other| {
            let P::Backup(other) = other else {
                return false;
            };
            other.failing_bucket().is_some_and(|failing| match it {
                P::Access(Access::KeyRefused { bucket, .. }) => bucket.as_ref() == Some(failing),
                P::Room(Room::Trash(trash)) => {
                    trash.bucket == *failing && trash.effect == TrashEffect::StopsBucket
                }
                _ => stops_backups(it),
            })
        },
    ),
];

/// The place of a problem among the others.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Links {
    /// It has a notification of its own.
    pub(super) is_sent: bool,
    /// The index of the problem to solve first, and the words that introduce it.
    pub(super) cause: Option<(usize, &'static str)>,
}

pub(super) fn is_hidden(index: usize, all: &[&P]) -> bool {
    related(index, all).any(|it| it.1 == Hides)
}

/// Returns the links of a problem among those that are not hidden.
pub(super) fn links(index: usize, all: &[&P]) -> Links {
    let is_covered = related(index, all).any(|it| it.1 == Covers);
    let cause = related(index, all).find_map(|(other, relation)| match relation {
        Causes(words) => Some((other, words)),
        _ => None,
    });
    Links {
        is_sent: !is_covered && is_news(all[index]),
        cause,
    }
}

/// Returns the problems that have a relation to this one, in the order of the table.
fn related(index: usize, all: &[&P]) -> impl Iterator<Item = (usize, Relation)> {
    RULES.iter().flat_map(move |(relation, applies)| {
        let others = (0..all.len()).filter(move |it| *it != index && applies(all[*it], all[index]));
        others.map(|it| (it, *relation))
    })
}

/// Returns false for a problem that another message always covers.
fn is_news(problem: &P) -> bool {
    match problem {
        P::Outage(Outage::Offline(it)) => it.stores_data,
        // The board itself sends these, and the second follows from its missing disk.
        P::System(System::Relayed(..)) | P::Membership(Membership::NoRingToFound) => false,
        _ => true,
    }
}

fn follows_from_outage(problem: &P) -> bool {
    match problem {
        P::Outage(Outage::Awaited(_) | Outage::Replaced { .. } | Outage::Comparing)
        | P::Strong(Strong::NearLimit(..)) => false,
        P::Outage(_)
        | P::Strong(_)
        | P::Backup(Backup::RepositoryBroken)
        | P::Release(Release::CannotMerge(_)) => true,
        P::Membership(it) => {
            use Membership::{Cloned, Left, NoRing, NoRingToFound, NotAdmitted, Unreached};
            matches!(
                it,
                NoRing | NoRingToFound | Left { .. } | NotAdmitted(_) | Unreached(..) | Cloned(_)
            )
        }
        _ => false,
    }
}

fn is_store_offline(problem: &P) -> bool {
    matches!(problem, P::Outage(Outage::Offline(it)) if it.stores_data)
}

fn is_disk_full(problem: &P) -> bool {
    matches!(
        problem,
        P::Disk(Disk::Full(_) | Disk::OwnFull { .. } | Disk::FullForFiles { .. })
    )
}

fn needs_room(problem: &P) -> bool {
    is_disk_full(problem)
        || matches!(
            problem,
            P::Room(Room::Short(_) | Room::Trash(_) | Room::Readings(_))
                | P::Data(Data::Kept { .. })
        )
}

pub(super) fn blocks_freeing(problem: &P) -> bool {
    is_store_offline(problem)
        || matches!(
            problem,
            P::Outage(
                Outage::Awaited(_)
                    | Outage::Removed {
                        is_awaited: true,
                        ..
                    }
            ) | P::Data(
                Data::Lost {
                    is_at_start: false,
                    ..
                } | Data::Undecided(_)
            )
        )
}

fn stops_backups(problem: &P) -> bool {
    use Outage::{AllReplicasOffline, AwaitsPeer, Comparing, NoQuorum};
    match problem {
        P::Room(Room::Short(room)) => room.fullness != Fullness::Low,
        P::Network(it) => matches!(
            it,
            Network::NoRouter | Network::AddressChanged { .. } | Network::AddressUnheld { .. }
        ),
        P::Outage(AwaitsPeer | Comparing | AllReplicasOffline | NoQuorum)
        | P::Backup(Backup::RepositoryBroken) => true,
        _ => false,
    }
}
