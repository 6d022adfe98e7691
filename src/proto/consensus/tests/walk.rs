//! The random steps of a walk.

use roundel_base::rng::RngExt;
use roundel_base::strong::{Voter, Voters};

use super::world::{NODES, Node, Stats, World, id};
use crate::consensus::voters::Quorum;
use crate::consensus::{Election, Group};

const STEPS: usize = 1_500;
/// Bounds on the entries and ballots of a walk. More of them would show nothing new.
const INDEX_MAX: u64 = 25;
const ROUNDS_MAX: u64 = 40;

/// Describes a board's state, for debugging a seed.
fn summary(group: &Group) -> String {
    let (voters, since) = group.log().voters();
    let boards = |voters: &[Voter]| -> Vec<_> {
        let name = |voter: &Voter| format!("{}/{:x?}", voter.board.short(), &voter.log.0[..2]);
        voters.iter().map(name).collect()
    };
    let (end, start) = (group.log().end(), group.log().start().end);
    format!(
        "{:?} has {} to {} by {}.{}, decided {}; voters of {since}: {:?} after {:?}",
        boards(&[group.voter()]),
        start.place,
        end.place,
        end.ballot.round,
        end.ballot.board.short(),
        group.commit_index(),
        boards(&voters.now),
        boards(&voters.before),
    )
}

impl World {
    /// Runs random steps, then ends all faults and checks that the group makes progress.
    pub fn walk(mut self) -> Stats {
        for _ in 0..STEPS {
            self.step();
        }
        self.settle();
        self.stats
    }

    fn campaign(&mut self, node: usize) {
        let round = |node: &Node| node.group.as_ref().map(|group| group.promised.round);
        if self.calm || round(&self.nodes[node]) < Some(ROUNDS_MAX) {
            self.group(node, Group::campaign);
        }
    }

    fn is_full(&self, node: usize) -> bool {
        let group = self.nodes[node].group.as_ref();
        !self.calm && group.is_some_and(|group| group.log().end().place > INDEX_MAX)
    }

    fn propose(&mut self, node: usize) {
        if !self.is_full(node) {
            self.next += 1;
            let change = self.next.to_be_bytes().to_vec();
            self.group(node, |group| group.propose(change.into()));
        }
    }

    fn read(&mut self, node: usize) {
        self.next += 1;
        let (number, acked) = (self.next, self.acked);
        let is_leading = self.nodes[node]
            .group
            .as_ref()
            .is_some_and(Group::is_leading);
        if is_leading {
            self.nodes[node].reads.insert(number, acked);
            self.group(node, |group| assert!(group.read(number), "it leads"));
        }
    }

    /// Picks new voters among the boards that have caught up or that vote now.
    fn change_voters(&mut self, node: usize) {
        let Some(group) = self.nodes[node]
            .group
            .as_ref()
            .filter(|_| !self.is_full(node))
        else {
            return;
        };
        let mut eligible = group.eligible_voters();
        let now = &group.log().voters().0.now;
        eligible.extend(
            now.iter()
                .filter(|voter| !eligible.contains(voter))
                .copied()
                .collect::<Vec<_>>(),
        );
        // An entry on a disk that lies about syncs must also be on two others.
        let least = if self.liar.is_some() { 2 } else { 1 };
        if least == 1 && self.below(4) == 0 {
            self.group(node, Group::drop_second_voter);
            return;
        }
        let want = self.rng.random_range(least..=NODES);
        let mut chosen: Vec<Voter> = Vec::new();
        while chosen.len() < want && !eligible.is_empty() {
            let index = self.below(eligible.len());
            let voter = eligible.swap_remove(index);
            if chosen.iter().all(|other| other.board != voter.board) {
                chosen.push(voter);
            }
        }
        if chosen.len() >= least
            && self.group(node, |group| group.change_voters(chosen)) == Some(true)
        {
            self.stats.changes += 1;
        }
    }

    fn compact(&mut self, node: usize) {
        let applied = self.nodes[node].applied;
        if applied > 0 {
            let index = self.rng.random_range(1..=applied);
            self.group(node, |group| group.compact(index));
        }
    }

    /// Whether every committed entry is also on another disk, and the group can do without this
    /// log.
    fn may_lose_log(&self, node: usize) -> bool {
        let end = self.decided.len() as u64;
        let ballot = self.decided.last().map(|(entry, _)| entry.ballot);
        let others = (0..NODES).filter(|other| *other != node);
        let mut others = others.map(|other| &self.nodes[other].disk.entries);
        let voters = self.nodes[node].disk.entries.voters().0;
        let is_casting = voters.now.len() == 2 && voters.now[0].board == id(node);
        others.any(|log| log.ballot(end) == ballot || log.start().end.place > end)
            && voters.before.is_empty()
            && !is_casting
    }

    fn step(&mut self) {
        let node = self.below(NODES);
        match self.below(1_000) {
            0..600 => self.deliver(),
            600..790 if self.campaigns_often && self.below(12) == 0 => self.campaign(node),
            600..790 => self.sync(node),
            790..810 => self.campaign(node),
            810..860 => self.propose(node),
            860..885 => self.change_voters(node),
            885..910 => self.read(node),
            910..940 => {
                self.group(node, Group::retransmit);
            }
            // Only the lying board crashes in such a walk; the others keep running.
            940..950 if self.liar.is_none_or(|liar| liar == node) => {
                let loses_log = self.loses_logs && self.below(6) == 0 && self.may_lose_log(node);
                self.crash(node, loses_log);
            }
            950..975 => self.start(node),
            975..980 => {
                let other = self.below(NODES);
                self.cut.insert((node, other));
            }
            980..990 => self.cut.clear(),
            990..993 if self.liar == Some(node) => {
                (self.nodes[node].lies, self.nodes[node].lied) = (true, true);
            }
            993..996 if !self.net.is_empty() => {
                let index = self.below(self.net.len());
                self.net.swap_remove(index);
            }
            996..998 => self.compact(node),
            998.. => self.check_in(node),
            _ => {}
        }
    }

    fn check_in(&mut self, node: usize) {
        let voters = self.voters();
        self.group(node, |group| group.send_check_in(voters));
    }

    /// Ends all faults. Writes must then commit, unless so many logs were lost that there is no
    /// quorum.
    fn settle(&mut self) {
        self.calm = true;
        self.cut.clear();
        for node in 0..NODES {
            self.start(node);
        }
        let before = self.acked;
        for round in 0..120 {
            if round == 40 {
                (0..NODES).for_each(|node| {
                    self.group(node, Group::end_check_in);
                });
            }
            if round == 60 {
                let groups = self.nodes.iter_mut().filter_map(|node| node.group.as_mut());
                groups.for_each(|group| group.election = Election::Paxos);
            }
            for _ in 0..300 {
                let node = self.below(NODES);
                match self.below(100) {
                    0..65 => self.deliver(),
                    65..95 => self.sync(node),
                    95..97 => {
                        self.group(node, Group::retransmit);
                    }
                    97 => self.propose(node),
                    _ => self.check_in(node),
                }
            }
            if self.acked > before + 2 {
                return;
            }
            let leads = |node: &Node| node.group.as_ref().is_some_and(Group::is_leading);
            if !self.nodes.iter().any(leads) || self.below(3) == 0 {
                let node = self.below(NODES);
                self.campaign(node);
            }
        }
        let groups = self.nodes.iter().filter_map(|node| node.group.as_ref());
        let boards: Vec<_> = groups.map(summary).collect();
        assert!(
            self.has_lost_quorum(),
            "stuck although a quorum is there: {boards:#?}"
        );
        self.stats.stopped += 1;
    }

    /// Whether the remaining logs are no quorum of the voters, or of a change in progress.
    fn has_lost_quorum(&self) -> bool {
        let groups: Vec<_> = self
            .nodes
            .iter()
            .filter_map(|node| node.group.as_ref())
            .collect();
        let left: Vec<_> = groups.iter().map(|group| group.voter()).collect();
        let has = |voter: &Voter| left.contains(voter);
        let mut voters = groups.iter().map(|group| group.log().voters().0);
        let decide = |voters: &Voters| voters.is_quorum(has) && voters.is_redundant(has);
        !voters.all(|voters| voters.now.is_empty() || decide(voters))
    }
}
