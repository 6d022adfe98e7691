//! The board's status report: members, health and counters.

use super::{Board, Phase, trust};
use crate::consensus::Log;
use crate::consensus::state::State;
use crate::keyring::Keys;
use roundel_base::call::{EVERY_ITEM, Health, MemberView, NodeState, Overview, Reply, Risk};
use roundel_base::health::{self, Disk, Membership, Offline, Outage, Problem};
use roundel_base::hint::HintMac;
use roundel_base::id::Id;
use roundel_base::member::Standing;

impl Board {
    /// Returns this board's log of the strong keys and the state to which it is applied, if it has
    /// them. They may lag behind the leader's; the simulator compares them between boards.
    pub fn strong_replica(&self) -> Option<(&Log, &State)> {
        self.strong.replica()
    }

    /// Returns the time until which calls wait for disks that may have been asleep.
    pub fn disks_awake_at(&self) -> roundel_base::time::Time {
        self.cx.spin_up.awake_at()
    }

    /// Returns the board's cluster keys.
    pub fn keys(&self) -> &Keys {
        self.trust.keys()
    }

    /// Returns the MAC for this board's discovery announcements, or `None` in an open cluster.
    pub fn hint_mac(&self) -> Option<HintMac> {
        self.trust.hint_mac(&self.cx)
    }

    /// Returns the address that this board announces.
    pub fn endpoint(&self) -> roundel_base::endpoint::SocketAddr {
        self.cx.settings.endpoint
    }

    pub(super) fn overview(&mut self) -> Reply {
        let (predecessor, successors) = self.chord.own_pointers(&mut self.cx);
        let roster = self
            .cx
            .roster
            .as_ref()
            .filter(|_| self.cx.phase != Phase::Alone);
        let members: Vec<MemberView> = roster
            .iter()
            .flat_map(|roster| roster.members())
            .map(|entry| self.member_view(&entry.id, entry.standing))
            .collect();
        let settled = roster.is_some_and(|roster| roster.is_settled());
        let cluster = roster.map(|roster| roster.cluster().clone());
        let mut counters: Vec<(&'static str, u64)> = self
            .cx
            .counters
            .counters
            .iter()
            .map(|(name, count)| (*name, *count))
            .collect();
        counters.push(("operations_running", self.bucket.operations.count() as u64));
        counters.push(("link_bytes_waiting", self.links.waiting_bytes() as u64));
        counters.push(("marks_refused", self.trust.refused_mark_count()));
        counters.push(("links_up", self.cx.linked_peers().len() as u64));
        counters.push(("keys_buffered", self.bucket.buffered_key_count() as u64));
        let health = self.health(&members, settled);
        Reply::Overview(Box::new(Overview {
            id: self.cx.me,
            name: self.cx.settings.name.clone(),
            endpoint: self.cx.settings.endpoint,
            cluster_name: self.cx.settings.cluster_name.clone(),
            cluster,
            state: self.state(),
            boot: self.cx.settings.boot,
            uptime: self.cx.now.time.since(self.cx.started),
            members,
            is_private: self.trust.keys().is_private(),
            activity: self.activity(),
            pair: self.cx.pair.state,
            router_misses: self.pair.router_misses(&self.cx),
            uplink: self.uplink.status(self.cx.now.time),
            admission: self.trust.admission_status(&self.cx),
            revoked_count: self.trust.keys().revoked().count(),
            fingerprint: self.trust.fingerprint_view(&self.cx),
            settled,
            successors,
            predecessor,
            health,
            strong: self.strong.voters_view(&self.cx),
            counters,
        }))
    }

    fn member_view(&self, id: &Id, standing: Standing) -> MemberView {
        let contact = self.cx.roster_contact(id);
        let node = self.cx.node_ref(id);
        let since = self
            .cx
            .counters
            .since
            .get(id)
            .copied()
            .unwrap_or(self.cx.started);
        MemberView {
            id: *id,
            name: node.name,
            endpoint: node.endpoint,
            version: contact.map(|contact| contact.release().to_owned()),
            standing,
            alive: node.alive,
            suspect: self.cx.detector.is_suspect(id),
            for_time: self.cx.now.time.since(since),
            boot: contact.map_or(0, |contact| contact.boot),
            giving_up: self.member.removal_status(&self.cx, id),
            clone: None,
        }
    }

    fn state(&self) -> NodeState {
        let standing = self.cx.standing_of(&self.cx.me);
        match (&self.cx.phase, standing) {
            (Phase::Starting | Phase::Alone, _) => NodeState::Activating,
            (Phase::Failed(_) | Phase::Departed, _) => NodeState::Stop,
            (Phase::Joined, Some(Standing::Member | Standing::Diskless)) => NodeState::Active,
            (Phase::Joined, Some(Standing::Leaving)) => NodeState::Terminating,
            (Phase::Joined, _) => NodeState::Activating,
        }
    }

    fn phase_problems(&self) -> Vec<Problem> {
        match &self.cx.phase {
            Phase::Failed(reason) => vec![Disk::StoreUnusable(reason.clone()).into()],
            Phase::Alone if self.cx.is_diskless() => self.member.waiting_problems(),
            Phase::Alone if self.member.membership.is_quarantined() => {
                vec![Membership::Quarantined.into()]
            }
            Phase::Alone => vec![
                self.member
                    .awaited_ring(&self.cx)
                    .unwrap_or(Membership::NoRing)
                    .into(),
            ],
            Phase::Departed => {
                let has_handed_over = self.cx.has_handed_off();
                vec![Membership::Left { has_handed_over }.into()]
            }
            Phase::Starting | Phase::Joined => vec![],
        }
    }

    /// Builds the health report. The driver fills in the store's statistics.
    fn health(&self, members: &[MemberView], settled: bool) -> Health {
        let now = self.cx.now;
        let (handover_pending, under_replicated) = self.repair.handoff.pending();
        let mut problems = self.phase_problems();
        problems.extend(trust::release_problem(&self.cx));
        problems.extend(self.outages(members));
        problems.extend(self.integrity.problems(&self.cx));
        problems.extend(self.replaced(members));
        problems.extend(self.strong.problems(&self.cx));
        problems.extend(self.scheduler.problems(now));
        problems.extend(self.member.diskless_problems(&self.cx, members));
        problems.extend(self.links.unreachable_problems(&self.cx));
        problems.extend(self.files.problem(&self.cx));
        let refused = self.member.membership.recent_refusal(now.time);
        let refused = refused.filter(|_| !self.cx.is_diskless());
        problems.extend(refused.map(|reason| Membership::NotAdmitted(reason.to_owned()).into()));
        let roster = self.cx.counters.roster_problem.clone();
        problems.extend(roster.map(|it| Disk::RosterNotSaved(it).into()));
        let keys = self.trust.keyring_problem().map(ToString::to_string);
        problems.extend(keys.map(|it| Disk::KeysNotSaved(it).into()));
        let mut health = Health {
            handover_pending,
            under_replicated: under_replicated.keys,
            filling: self.resyncing(),
            risk: self.risk(members, settled),
            problems,
            store: match self.cx.is_diskless() {
                true => "diskless".to_owned(),
                false => String::new(),
            },
            kept_bytes: self.integrity.kept_bytes(&self.cx),
            has_broken_repository: self.integrity.has_broken_repository(),
            has_foreign_store: self.integrity.has_foreign_store(&self.cx),
            is_disk_slow: self.integrity.is_disk_slow(),
            wear_count: self.integrity.wear_count(),
            ..Health::default()
        };
        health.note_lacking();
        health
    }

    /// Returns a problem for each offline member. The service adds what it stops.
    fn outages(&self, members: &[MemberView]) -> Vec<Problem> {
        let offline = Vec::from_iter(members.iter().filter(|m| !m.alive));
        let holders = members
            .iter()
            .filter(|m| m.standing.is_storage_member())
            .count();
        let removals = offline.iter().filter_map(|m| m.giving_up);
        let stalled =
            (removals.min_by_key(|it| it.after)).filter(|it| it.present < it.needed && holders > 2);
        let outage = |member: &&MemberView| Offline {
            board: health::Board::of(member),
            stores_data: member.standing.is_storage_member(),
            is_minority: offline.len() * 2 <= holders,
            leaves_one: self.cx.may_write_alone(),
            votes: stalled.map(|it| [it.present, holders, it.needed]),
            ..Offline::default()
        };
        Vec::from_iter(offline.iter().map(|it| Outage::Offline(outage(it)).into()))
    }

    /// Returns the offline members at whose addresses other boards answer. A board that starts
    /// without its disk looks like that.
    fn replaced(&self, members: &[MemberView]) -> Vec<Problem> {
        let stores = |it: &&MemberView| it.standing.is_storage_member() && it.endpoint.is_some();
        let offline = members.iter().filter(stores).filter(|it| !it.alive);
        let replaced = offline.filter_map(|old| {
            let mut online = members.iter().filter(stores).filter(|it| it.alive);
            let new = online.find(|it| it.endpoint == old.endpoint)?;
            let [old, new] = [old, new].map(health::Board::of);
            Some(Outage::Replaced { old, new }.into())
        });
        replaced.collect()
    }

    /// Returns the names of online boards that may lack items that they should hold.
    fn resyncing(&self) -> Vec<String> {
        let others = self.cx.online_storage_peers();
        let mine = self.cx.phase == Phase::Joined && !self.cx.is_diskless() && !others.is_empty();
        let me = (mine && (self.cx.is_behind() || self.cx.is_resyncing)).then_some(self.cx.me);
        let lacks = |id: &Id| {
            self.repair.handoff.is_requested_by(id) || self.member.membership.is_resyncing(id)
        };
        let lacking = others.into_iter().filter(lacks);
        me.into_iter()
            .chain(lacking)
            .map(|id| self.cx.name_of(&id))
            .collect()
    }

    /// Returns the reason why this board should not be unplugged now, if any.
    fn risk(&self, members: &[MemberView], settled: bool) -> Option<Risk> {
        if self.cx.is_diskless() {
            return None;
        }
        match self.cx.phase {
            Phase::Departed if self.cx.has_handed_off() => return None,
            Phase::Departed => return Some(Risk::LeftAtOnce),
            Phase::Joined => {}
            _ => return Some(Risk::NoRing),
        }
        let storage_members = members.iter().filter(|m| m.standing.is_storage_member());
        let offline_boards = storage_members.clone().filter(|m| !m.alive);
        let offline_boards: Vec<String> = offline_boards.map(|m| self.cx.name_of(&m.id)).collect();
        let resyncing = self.resyncing();
        let (handover_pending, lacking) = self.repair.handoff.pending();
        let under_replicated = lacking.items;
        let left = handover_pending.saturating_add(under_replicated);
        let unproven = self.integrity.risk(&self.cx);
        if storage_members.count() < 2 {
            Some(Risk::OnlyHolder)
        } else if !offline_boards.is_empty() {
            Some(Risk::Absent(offline_boards))
        } else if matches!(unproven, Some(Risk::Unwritable(_))) {
            unproven
        } else if !settled {
            Some(Risk::Unsettled)
        } else if !resyncing.is_empty() {
            Some(Risk::Filling(resyncing))
        } else if under_replicated == EVERY_ITEM || self.strong.is_sole_voter(&self.cx) {
            Some(Risk::Copying(None))
        } else if self.repair.handoff.is_busy() || left > 0 {
            Some(Risk::Copying(Some(left)))
        } else {
            let unready = self.pair.unready_peer(&self.cx);
            unproven.or(unready.map(|it| Risk::Unconfirmed(vec![self.cx.name_of(&it)])))
        }
    }
}
