//! Finds the problems of each board's settings, image and hardware.

use roundel_base::call::Overview;
use roundel_base::problem::StartupProblem;

use super::Health;
use super::report::Report;
use roundel_base::health::Board;
use roundel_base::health::{Disk, System};

impl Health<'_> {
    /// Returns the problems of this board's system, which the other boards repeat.
    pub(super) fn system_problems(&self, overview: &Overview) -> Vec<System> {
        let env = self.service.env();
        let has_image = env.installer.machine().is_some();
        let network = (self.service.shared.network_problem.get()).and_then(|it| it());
        let lines = env
            .system_problems()
            .into_iter()
            .chain(network.and_then(|it| StartupProblem::from_line(&it)));
        let last_update = env.installer.image().and_then(|it| it.last_update);
        let rolled_back =
            last_update.filter(|it| it.outcome == "back" && !self.state().is_update_dismissed);
        let others = [
            env.engine
                .trouble()
                .map(|it| System::NoScripts(it.to_string())),
            // On an SD card, the scripts for disks report old stores.
            (overview.health.has_foreign_store && !has_image).then_some(System::ForeignStore),
            overview
                .health
                .wear_count
                .map(|_| System::DiskWorn { has_image }),
            overview
                .health
                .is_disk_slow
                .then_some(System::DiskSlow { has_image }),
            rolled_back.map(|it| System::UpdateRolledBack {
                version: it.version,
                reason: it.reason,
                endpoint: overview.endpoint,
            }),
        ];
        lines
            .map(System::Line)
            .chain(others.into_iter().flatten())
            .collect()
    }

    pub(super) fn has_unused_disk(&self) -> bool {
        let machine = self.service.env().installer.machine();
        machine.is_some_and(|it| it.report().storage.has_unused_disk())
    }

    /// Adds what the other boards have reported of themselves, and the disks that nobody uses.
    pub(super) fn add_peer_problems(&self, report: &mut Report) {
        let (has_unused_disk, state) = (self.has_unused_disk(), self.state());
        for member in report.overview.members.clone().iter().filter(|it| it.alive) {
            let (board, peer) = (Board::of(member), state.peers.get(&member.id));
            if let Some(peer) = peer.filter(|_| member.standing.is_storage_member()) {
                report.add_all(peer.problems_of(&board));
            }
            let is_unused = match peer {
                Some(peer) => peer.has_unused_disk,
                None => member.id == report.overview.id && has_unused_disk,
            };
            if is_unused && report.room.bytes().is_some() {
                report.add(Disk::Unused(board));
            }
        }
    }
}
