//! The problems that boards report to each other about their data and disks.

use super::{Data, Disk, Outage, Problem};
use crate::health::Board;
use crate::integrity::Finding;

impl Problem {
    /// Returns the problem that a finding of this board amounts to.
    pub fn of_finding(board: Board, finding: Finding) -> Problem {
        let is_at_start = false;
        match finding {
            Finding::BoardRemoved(name) => {
                let board = Board::parse(&name);
                Outage::Removed {
                    board,
                    replicas: None,
                    is_awaited: false,
                    has_successor: false,
                    is_revoked: false,
                }
                .into()
            }
            Finding::FilesOffline(count) => Outage::FilesOffline(count).into(),
            Finding::FilesDamaged(count) => Data::FilesDamaged(count).into(),
            Finding::Kept(count, bytes) => Data::Kept {
                board,
                count,
                bytes,
            }
            .into(),
            Finding::Repairing => Data::Resynchronising { board, is_at_start }.into(),
            Finding::RecordsLost => Data::Lost { board, is_at_start }.into(),
            Finding::Undecided => Data::Undecided(board).into(),
            Finding::Restored(count) => Data::Restored(board, count).into(),
            Finding::Unverified => Data::Unverified(board).into(),
            Finding::DiskFailed(reason) => Disk::Failed(board, reason).into(),
            Finding::DiskFull => Disk::Full(board).into(),
            Finding::DiskFullForFiles => Disk::FullForFiles {
                board,
                costs_replicas: true,
            }
            .into(),
            Finding::FullAsAccepted => Disk::FullForFiles {
                board,
                costs_replicas: false,
            }
            .into(),
        }
    }
}
