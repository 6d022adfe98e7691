//! What happens in a walk, step by step.

use roundel_base::rng::RngExt;
use roundel_base::strong::{Voter, Voters};

use super::world::{NODES, Node, Stats, World, id};
use crate::consensus::voters::Quorum;
use crate::consensus::{Election, Group};

const STEPS: usize = 1_500;
/// Entries and ballots of a walk: more of them show nothing new.
const PLACES_MAX: u64 = 25;
const ROUNDS_MAX: u64 = 40;

/// What a board has, for whoever looks into a seed.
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
        group.decided(),
        boards(&voters.now),
        boards(&voters.before),
    )
}

impl World {
    /// Random steps, then rest: does it go on?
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
        !self.calm && group.is_some_and(|group| group.log().end().place > PLACES_MAX)
    }

    fn act(&mut self, node: usize) {
        if !self.is_full(node) {
            self.next += 1;
            let change = self.next.to_be_bytes().to_vec();
            self.group(node, |group| group.act(change.into()));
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

    /// Other voters: any boards whose logs have caught up, or that vote now.
    fn choose(&mut self, node: usize) {
        let Some(group) = self.nodes[node]
            .group
            .as_ref()
            .filter(|_| !self.is_full(node))
        else {
            return;
        };
        let mut able = group.able();
        let now = &group.log().voters().0.now;
        able.extend(
            now.iter()
                .filter(|voter| !able.contains(voter))
                .copied()
                .collect::<Vec<_>>(),
        );
        // What a lying card has must be on two others.
        let least = if self.liar.is_some() { 2 } else { 1 };
        if least == 1 && self.below(4) == 0 {
            self.group(node, Group::drop_second);
            return;
        }
        let want = self.rng.random_range(least..=NODES);
        let mut chosen: Vec<Voter> = Vec::new();
        while chosen.len() < want && !able.is_empty() {
            let index = self.below(able.len());
            let voter = able.swap_remove(index);
            if chosen.iter().all(|other| other.board != voter.board) {
                chosen.push(voter);
            }
        }
        if chosen.len() >= least && self.group(node, |group| group.choose(chosen)) == Some(true) {
            self.stats.changes += 1;
        }
    }

    fn compact(&mut self, node: usize) {
        let applied = self.nodes[node].applied;
        if applied > 0 {
            let place = self.rng.random_range(1..=applied);
            self.group(node, |group| group.compact(place));
        }
    }

    /// Everything decided is on another card as well, and the group can do without this log.
    fn may_forget(&self, node: usize) -> bool {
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
            600..790 if self.restless && self.below(12) == 0 => self.campaign(node),
            600..790 => self.sync(node),
            790..810 => self.campaign(node),
            810..860 => self.act(node),
            860..885 => self.choose(node),
            885..910 => self.read(node),
            910..940 => {
                self.group(node, Group::send_again);
            }
            // A liar is damaged alone: the others run then.
            940..950 if self.liar.is_none_or(|liar| liar == node) => {
                let forgets = self.forgets && self.below(6) == 0 && self.may_forget(node);
                self.crash(node, forgets);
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
            998.. => self.ask(node),
            _ => {}
        }
    }

    fn ask(&mut self, node: usize) {
        let voters = self.voters();
        self.group(node, |group| group.ask(voters));
    }

    /// Every fault ends: writes go on, unless so many logs were lost that nobody may decide.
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
                    self.group(node, Group::stop_asking);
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
                        self.group(node, Group::send_again);
                    }
                    97 => self.act(node),
                    _ => self.ask(node),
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
            self.is_lost(),
            "stuck although a quorum is there: {boards:#?}"
        );
        self.stats.stopped += 1;
    }

    /// The logs that are left are no quorum of those who vote, or of a change under way.
    fn is_lost(&self) -> bool {
        let groups: Vec<_> = self
            .nodes
            .iter()
            .filter_map(|node| node.group.as_ref())
            .collect();
        let left: Vec<_> = groups.iter().map(|group| group.voter()).collect();
        let has = |voter: &Voter| left.contains(voter);
        let mut voters = groups.iter().map(|group| group.log().voters().0);
        let decide = |voters: &Voters| voters.is_quorum(has) && voters.is_safe(has);
        !voters.all(|voters| voters.now.is_empty() || decide(voters))
    }
}
