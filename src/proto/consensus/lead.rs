//! The leader: it adds entries, counts their copies and confirms reads.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::strong::{Command, Entry, LogId, Voter, Voters};
use roundel_wire::peer::strong::Consensus;

use super::rule::{Rule, holds};
use super::voters::Quorum;
use super::{Event, Group, Role};

/// Entries in one message. What is left follows with the next one. Tests send one or two at a time.
const PART_BYTES_MAX: usize = match cfg!(test) {
    true => 100,
    false => limit::PAGE_BYTES_MAX,
};

/// A log that lacks no more than so many of the last entries is as good as whole: under a steady
/// load the others are always a little behind, and a vote changes nothing that is decided.
const LAG_MAX: u64 = match cfg!(test) {
    true => 0,
    false => 256,
};

/// What a leader knows of the others.
#[derive(Debug)]
pub(super) struct Lead {
    /// The last place that each log is known to share with this one.
    matched: BTreeMap<Voter, u64>,
    /// The log by which each board spoke last.
    logs: BTreeMap<Id, LogId>,
    /// The last place that was sent to each board.
    sent: BTreeMap<Id, u64>,
    /// Where the log ended when it began to lead.
    began: u64,
    /// The latest question whether it still leads.
    round: u64,
    /// The latest one that each voter has answered.
    answered: BTreeMap<Voter, u64>,
    /// Reads that wait, with the question that has to be answered first.
    reads: VecDeque<(u64, u64)>,
    /// Reads have come since the last question.
    asks: bool,
    /// The last decided place that the others were told of.
    told: u64,
}

impl Lead {
    pub(super) fn new(began: u64) -> Self {
        Lead {
            matched: BTreeMap::new(),
            logs: BTreeMap::new(),
            sent: BTreeMap::new(),
            began,
            round: 0,
            answered: BTreeMap::new(),
            reads: VecDeque::new(),
            asks: true,
            told: 0,
        }
    }

    /// The last place that a board is known to have. Until it has said so it is taken to have what
    /// was there before this leader.
    fn known(&self, board: &Id) -> u64 {
        let log = self.logs.get(board);
        let voter = log.map(|log| Voter {
            board: *board,
            log: *log,
        });
        let matched = voter.and_then(|voter| self.matched.get(&voter));
        matched.copied().unwrap_or_default().max(self.began)
    }
}

impl Group {
    /// Adds an entry that does this, and says at which place. None: another board leads.
    pub fn act(&mut self, change: Bytes) -> Option<u64> {
        self.is_leading()
            .then(|| self.propose(Command::Act(change)))
    }

    /// Asks for [`Event::Read`] with this number, after which the decided state may be read.
    /// False: another board leads. One that stops to lead forgets the reads that wait.
    pub fn read(&mut self, number: u64) -> bool {
        let Role::Leading(lead) = &mut self.role else {
            return false;
        };
        lead.reads.push_back((lead.round + 1, number));
        self.confirm_reads();
        if let Role::Leading(lead) = &mut self.role {
            lead.asks |= !lead.reads.is_empty();
        }
        true
    }

    /// The logs that have what is decided, and so may be given a vote. Of a board that has lost a
    /// log only the new one counts.
    pub fn able(&self) -> Vec<Voter> {
        let Role::Leading(lead) = &self.role else {
            return Vec::new();
        };
        let is_latest = |voter: &Voter| lead.logs.get(&voter.board) == Some(&voter.log);
        let matched = lead.matched.iter();
        let has_all =
            matched.filter(|(voter, place)| **place + LAG_MAX >= self.decided && is_latest(voter));
        let others = has_all.map(|(voter, _)| *voter);
        others.chain(std::iter::once(self.voter())).collect()
    }

    /// The voters whose logs lack nothing, while nothing is under way: each can lead at once.
    pub fn heirs(&self) -> Vec<Id> {
        let Role::Leading(lead) = &self.role else {
            return Vec::new();
        };
        let (end, voters) = (self.log.end().place, &self.log.voters().0.now);
        let matched = |voter: &&Voter| lead.matched.get(voter) == Some(&end);
        match self.decided == end {
            true => voters.iter().filter(matched).map(|it| it.board).collect(),
            false => Vec::new(),
        }
    }

    /// Begins a change of the voters; of two, the first has the casting vote. False: this board
    /// cannot change them now, or one of them lacks a part of the log.
    pub fn choose(&mut self, now: Vec<Voter>) -> bool {
        let (voters, _) = self.log.voters();
        let Role::Leading(lead) = &self.role else {
            return false;
        };
        // The entry that ends a change follows once the change is decided.
        let is_settled = voters.before.is_empty();
        // What a new leader knows to be decided may be old, so that nobody new is able yet.
        let able = match self.decided > lead.began {
            true => self.able(),
            false => Vec::new(),
        };
        let are_able = now
            .iter()
            .all(|voter| able.contains(voter) || voters.names(voter));
        if !is_settled || !are_able || now.is_empty() {
            return false;
        }
        if now != voters.now {
            let before = voters.now.clone();
            self.propose(Command::Voters(Voters { before, now }));
        }
        true
    }

    /// Of two voters the one with the casting vote goes on alone. The quorums stay the same, so
    /// this needs nothing decided first: without the second card nothing can be, not even the end
    /// of a change that is under way.
    pub fn drop_second(&mut self) {
        let (voters, _) = self.log.voters();
        if let (true, [casting, _]) = (self.is_leading(), &voters.now[..]) {
            let (before, now) = (voters.before.clone(), vec![*casting]);
            self.propose(Command::Voters(Voters { before, now }));
        }
    }

    /// This board leads and has decided something, so that it knows all that was decided before.
    pub fn is_current(&self) -> bool {
        matches!(&self.role, Role::Leading(lead) if self.decided > lead.began)
    }

    /// Logs that have everything up to a place on their cards, as far as the leader knows.
    pub fn copies(&self, place: u64) -> usize {
        let Role::Leading(lead) = &self.role else {
            return 0;
        };
        let others = lead.matched.values().filter(|matched| **matched >= place);
        others.count() + usize::from(self.card.end().place >= place)
    }

    /// Answers of others are due: to entries, to reads, or to a question of this board's own.
    pub fn waits(&self) -> bool {
        match &self.role {
            Role::Leading(lead) => self.log.end().place > self.decided || !lead.reads.is_empty(),
            Role::Standing(_) => true,
            Role::Following => self.asking.is_some(),
        }
    }

    /// Whoever has just started hears who leads, and stands against nobody.
    pub(super) fn say_who_leads(&mut self) {
        if let Role::Leading(lead) = &mut self.role {
            lead.asks = true;
        }
    }

    /// Answers are overdue: whatever was sent and not confirmed is sent again.
    pub fn send_again(&mut self) {
        if let Role::Leading(lead) = &mut self.role {
            lead.sent.clear();
            for (voter, place) in &lead.matched {
                let sent = lead.sent.entry(voter.board).or_default();
                *sent = (*sent).max(*place);
            }
            lead.asks = true;
        }
    }

    /// Sends the decided state to a board that lacks entries that are gone.
    pub fn install(&mut self, board: Id, state: Bytes) {
        let snapshot = self.log.snapshot(self.decided);
        let (Role::Leading(lead), Some(snapshot)) = (&mut self.role, snapshot) else {
            return;
        };
        lead.sent.insert(board, snapshot.end.place);
        let message = Consensus::Install {
            ballot: self.promised,
            voter: Voter {
                board: self.me,
                log: self.name,
            },
            snapshot,
            state,
            round: lead.round,
        };
        self.send(board, message);
    }

    pub(super) fn propose(&mut self, command: Command) -> u64 {
        self.push(Entry {
            ballot: self.promised,
            command,
        });
        self.log.end().place
    }

    /// Sends each board what it was not sent yet, if there is anything.
    pub fn replicate(&mut self) {
        let (end, others, voter) = (self.log.end().place, self.others(), self.voter());
        let Role::Leading(lead) = &mut self.role else {
            return;
        };
        if lead.asks {
            lead.round += 1;
        }
        // The last message of a burst tells what is decided.
        let is_news = lead.asks || self.decided > lead.told && self.decided == end;
        (lead.asks, lead.told) = (false, self.decided);
        for board in others {
            let sent = *lead.sent.entry(board).or_insert(lead.began);
            // What it would store one after the other goes as one, once it has stored the last.
            let is_busy = sent > lead.known(&board);
            if (sent >= end || is_busy) && !is_news {
                continue;
            }
            let Some(before) = self.log.end_at(sent) else {
                self.events.push_back(Event::Lacks(board));
                continue;
            };
            let entries = match is_busy {
                true => Vec::new(),
                false => self.log.part(sent, PART_BYTES_MAX),
            };
            lead.sent.insert(board, sent + entries.len() as u64);
            let message = Consensus::Append {
                ballot: self.promised,
                voter,
                kept: self.card.end(),
                before,
                entries,
                decided: self.decided,
                round: lead.round,
            };
            self.sends.push_back(super::Send {
                to: board,
                message,
                after: None,
            });
        }
    }

    pub(super) fn on_appended(
        &mut self,
        voter: Voter,
        matched: Option<u64>,
        hint: u64,
        round: u64,
    ) {
        let end = self.log.end().place;
        let place = matched.map(|place| place.min(end));
        let acked = place.and_then(|place| self.log.end_at(place));
        self.note(voter, self.promised, acked.unwrap_or_default());
        let Role::Leading(lead) = &mut self.role else {
            return;
        };
        lead.logs.insert(voter.board, voter.log);
        let answered = lead.answered.entry(voter).or_default();
        *answered = (*answered).max(round.min(lead.round));
        match place {
            Some(place) => {
                let known = lead.matched.entry(voter).or_default();
                *known = (*known).max(place);
                let sent = lead.sent.entry(voter.board).or_default();
                *sent = (*sent).max(place);
            }
            None => {
                lead.sent.insert(voter.board, hint.min(end));
            }
        }
        self.confirm_reads();
        self.advance();
    }

    /// Decides what a quorum has, beginning with an entry of its own.
    pub(super) fn advance(&mut self) {
        let Role::Leading(lead) = &self.role else {
            return;
        };
        let me = self.voter();
        let (end, card) = (self.log.end(), self.card.end());
        // Whatever else was on the card is not in this log.
        let is_kept = self.log.ballot(card.place) == Some(card.ballot);
        let own = match holds(Rule::OwnCopyKept) {
            true if is_kept => card.place,
            true => 0,
            false => end.place,
        };
        let copies = |voter: &Voter| match *voter == me {
            true => own,
            false => lead.matched.get(voter).copied().unwrap_or_default(),
        };
        let (voters, since) = self.log.voters();
        let is_change = !voters.before.is_empty();
        let mut places: Vec<_> = lead.matched.values().copied().chain([own]).collect();
        places.sort_unstable_by(|a, b| b.cmp(a));
        let decided = places.into_iter().find(|place| {
            let has = |voter: &Voter| copies(voter) >= *place;
            // An older entry can still be lost to a later ballot than its own.
            let is_own = self.log.ballot(*place) == Some(self.promised);
            let is_own = is_own || !holds(Rule::OwnBallotCounted);
            *place > self.decided && is_own && voters.is_quorum(has) && voters.is_safe(has)
        });
        let Some(decided) = decided else {
            return;
        };
        self.decided = decided;
        if since <= decided && is_change {
            let now = voters.now.clone();
            let before = Vec::new();
            self.propose(Command::Voters(Voters { before, now }));
        } else if since <= decided && !voters.names(&me) {
            // The others learn from whoever leads next that this is decided.
            self.replicate();
            self.role = Role::Following;
        }
        self.confirm_reads();
    }

    /// Ends the reads that a quorum has confirmed. What a new leader knows to be decided may be old
    /// until it has decided something of its own.
    fn confirm_reads(&mut self) {
        let me = self.voter();
        let Role::Leading(lead) = &mut self.role else {
            return;
        };
        let voters = self.log.voters().0;
        while let Some((round, number)) = lead.reads.front().copied() {
            let answered = |voter: &Voter| lead.answered.get(voter) >= Some(&round);
            let is_confirmed = voters.is_quorum(|voter| *voter == me || answered(voter));
            let is_current = self.decided > lead.began && is_confirmed;
            if !is_current && holds(Rule::ReadsConfirmed) {
                break;
            }
            lead.reads.pop_front();
            self.events.push_back(Event::Read(number));
        }
    }
}
