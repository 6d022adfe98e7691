//! Who votes? This board asks the others, and if nobody has ever voted a group begins.
//!
//! Only one group may ever begin in a ring. So the board of the lowest id that is there asks all
//! for their word, and a majority of those that keep copies has to give it. Each gives it to one
//! board alone, and has that on its card before it says so. Two boards that ask at the same time do
//! not see the same ring yet: the higher id makes way.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundel_base::call::Event;
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::rng::RngExt;
use roundel_base::store::Batch;
use roundel_base::strong::capacity::Usage;
use roundel_base::strong::request::Revision;
use roundel_base::strong::{Ballot, End, LogId, Salvage};
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::{Body, Voters};

use super::Strong;
use super::card::Note;
use super::origin::first_index;
use super::voter::Voter;
use crate::board::context::{Context, StorePurpose};
use crate::consensus::Kept;
use crate::consensus::state::State;
use crate::roster::absence::majority;

/// Whoever has not said by then who votes is not waited for.
const ROUND_TIME: Duration = Duration::from_millis(500);
/// A ring with boards of an older release treats all keys alike for so long, then looks again.
const OLDER_TIME: Duration = Duration::from_secs(2);

/// What a board has said that knows of no group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Word {
    Nobody,
    /// Its release knows of no strong keys.
    Older,
}

/// A group that begins, until the card has its log.
#[derive(Debug)]
pub(super) struct Founding {
    /// The note that the card had.
    before: Note,
    log: (Kept, State),
    /// None: the group is the first of its ring.
    salvage: Option<Salvage>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// The newest word of who votes, with its epoch.
    pub(super) known: Option<(u16, Voters)>,
    /// How full the strong keys were when the leader last reported it.
    pub(super) usage: Usage,
    words: BTreeMap<Id, Word>,
    round: Option<Time>,
    /// Boards that let this one begin a group.
    pub(super) granted: Option<BTreeSet<Id>>,
    pub(super) founding: Option<Founding>,
    older_until: Time,
}

impl Search {
    pub(super) fn due(&self) -> Option<Time> {
        self.round.map(|began| began + ROUND_TIME)
    }

    /// Boards of an older release are there.
    pub(super) fn has_older(&self, now: Time) -> bool {
        now < self.older_until
    }
}

impl Strong {
    /// Whom to ask, rather another one than last time.
    pub(super) fn whom_to_ask(&self, cx: &Context, last: Option<Id>) -> Option<Id> {
        if self.has_vote(cx) {
            return Some(cx.me);
        }
        let (_, known) = self.search.known.as_ref()?;
        let leader = known.leader.into_iter();
        let there = leader.chain(known.boards.iter().copied());
        let mut there = there.filter(|id| *id != cx.me && cx.is_present(id));
        let first = there.next()?;
        match Some(first) == last {
            true => there.find(|id| Some(*id) != last).or(Some(first)),
            false => Some(first),
        }
    }

    /// This board votes, as far as it knows: one that was struck off may not have heard the end of
    /// that.
    pub(super) fn has_vote(&self, cx: &Context) -> bool {
        let votes = self.voter.as_ref().is_some_and(|voter| voter.votes());
        votes && self.word().boards.contains(&cx.me)
    }

    /// This board votes, or the change that takes its vote is not decided and may need it.
    pub(super) fn is_counted(&self, cx: &Context) -> bool {
        let voter = self.voter.as_ref().filter(|voter| voter.votes());
        let since = voter.map(|voter| voter.group.log().voters().1);
        self.has_vote(cx) || since == Some(self.word().since)
    }

    /// Asks everybody who keeps copies who votes.
    pub(super) fn search(&mut self, cx: &mut Context, now: Now) {
        if self.search.round.is_some() || self.search.founding.is_some() {
            return;
        }
        self.search.words.clear();
        self.search.round = Some(now.time);
        for id in cx.present_holders() {
            self.say(cx, now, id, Body::Who);
        }
        self.search_ends(cx, now);
    }

    /// What this board knows of who votes.
    pub(super) fn word(&self) -> Voters {
        let own = self.voter.as_ref().map(|voter| {
            let log = voter.group.log();
            let (voters, since) = log.voters();
            Voters {
                boards: voters.now.iter().map(|voter| voter.board).collect(),
                since,
                leader: voter.group.leader(),
            }
        });
        let own = own.filter(|own| !own.boards.is_empty());
        let known = self.search.known.as_ref().map(|(_, known)| known.clone());
        match (own, known) {
            (Some(own), Some(known)) if own.since < known.since => known,
            (own, known) => own.or(known).unwrap_or_default(),
        }
    }

    pub(super) fn voters_told(
        &mut self,
        cx: &mut Context,
        now: Now,
        from: Id,
        epoch: u16,
        word: Voters,
    ) {
        if word.boards.is_empty() {
            self.search.words.insert(from, Word::Nobody);
            return self.search_ends(cx, now);
        }
        if epoch < self.card.note.epoch {
            return;
        }
        let has_log = self.voter.is_some() || self.card.remnant.is_some();
        if epoch > self.card.note.epoch && has_log {
            self.follow_epoch(cx, now, epoch);
        }
        self.note_founded(cx, epoch);
        let age = |known: &(u16, Voters)| (known.0, known.1.since);
        let before = self.search.known.as_ref().map(age);
        let is_newer = before < Some((epoch, word.since));
        let has_led = self.search.known.as_ref().and_then(|(_, it)| it.leader);
        let is_led = word.leader.is_some() && word.leader != has_led;
        if is_newer || before == Some((epoch, word.since)) && is_led {
            self.search.known = Some((epoch, word));
            self.recovery.end();
            self.ask_others(cx, now, &from);
        }
        self.search.granted = None;
        // If none of them is there, the next round is begun by the time and not by this answer:
        // each round has an answer of everybody.
        if self.whom_to_ask(cx, None).is_some() {
            self.search.round = None;
            self.send_waiting(cx, now);
        }
    }

    /// A group has begun in this ring, so no other does.
    fn note_founded(&mut self, cx: &mut Context, epoch: u16) {
        let note = &mut self.card.note;
        if !note.is_founded || note.epoch < epoch && self.card.head.is_none() {
            (note.is_founded, note.epoch) = (true, epoch.max(note.epoch));
            self.keep_note(cx, StorePurpose::StrongNote);
        }
    }

    /// The board answers that it does not know such messages.
    pub(in crate::board) fn refused_by(&mut self, cx: &mut Context, now: Now, from: Id) {
        if self.search.round.is_some() {
            self.search.words.insert(from, Word::Older);
            self.search_ends(cx, now);
        }
        self.take_account(cx, now, from, None);
        // A voter that has just started need not wait for what this board remembers of it.
        if let Some(voter) = self.voter.as_ref().filter(|it| it.group.is_asking()) {
            let nothing = super::unknown(voter.group.voter());
            self.take(cx, now, from, self.card.note.epoch, nothing);
        }
        if self
            .lead
            .as_ref()
            .is_some_and(|it| !it.older.contains(&from))
        {
            self.tend_soon(now);
        }
        self.work(cx, now);
    }

    /// Everybody who is there has said what they know, or had the time to.
    pub(super) fn search_ends(&mut self, cx: &mut Context, now: Now) {
        let Some(began) = self.search.round else {
            return;
        };
        let others = cx.present_holders();
        let has_said = |id: &Id| self.search.words.contains_key(id);
        if !others.iter().all(has_said) && now.time.since(began) < ROUND_TIME {
            return;
        }
        self.search.round = None;
        let said = |id: &&Id, word| self.search.words.get(id) == Some(&word);
        let needed = majority(cx.holder_ids().len());
        if others.iter().any(|id| said(&id, Word::Older)) {
            // An ordinary put would be lost if voters exist, and a minority cannot rule that out.
            let answered = others.iter().filter(|id| has_said(id)).count();
            let answered = answered + usize::from(cx.is_holder(&cx.me));
            if !self.card.note.is_founded && answered >= needed {
                self.search.older_until = now.time + OLDER_TIME;
                self.hand_back(cx, now);
            }
            return;
        }
        let ready = others.iter().filter(|id| said(id, Word::Nobody)).copied();
        let mut ready: BTreeSet<Id> = ready.chain([cx.me]).collect();
        ready.retain(|id| cx.standing_of(id) == Some(Standing::Member));
        if self.card.note.is_founded || ready.len() < needed {
            return;
        }
        match ready.first() {
            Some(first) if *first == cx.me => self.ask_to_begin(cx, now),
            Some(first) => self.say(cx, now, *first, Body::Found),
            None => {}
        }
    }

    fn ask_to_begin(&mut self, cx: &mut Context, now: Now) {
        if self.search.granted.is_none() {
            self.search.granted = Some(BTreeSet::new());
            self.card.note.granted = Some(cx.me);
            self.strays.expect_adoption();
            self.keep_note(cx, StorePurpose::StrongWord(cx.me));
        }
        for id in cx.present_holders() {
            self.say(cx, now, id, Body::Begin { with: Vec::new() });
        }
    }

    /// Another board would begin a group. Whoever is let begin one has the lowest id, or those who
    /// were let before have made way.
    pub(super) fn asked_to_begin(&mut self, cx: &mut Context, now: Now, from: Id, with: &[Id]) {
        let is_founded = self.card.note.is_founded || self.search.founding.is_some();
        if is_founded || self.search.known.is_some() {
            return self.say(cx, now, from, Body::Voters(self.word()));
        }
        let is_free = match self.card.note.granted {
            None => true,
            Some(other) if other == cx.me => from < cx.me,
            Some(other) => other == from || with.contains(&other) || !cx.is_holder(&other),
        };
        match self.card.note.granted.filter(|_| !is_free) {
            Some(other) => self.say(cx, now, from, Body::Granted(other)),
            None => {
                self.search.granted = None;
                self.card.note.granted = Some(from);
                self.strays.expect_adoption();
                let store = self.keep_note(cx, StorePurpose::StrongNote);
                self.say_after(cx, now, from, Body::Granted(from), Some(store));
            }
        }
    }

    pub(super) fn granted(&mut self, cx: &mut Context, now: Now, by: Id, to: Id) {
        let Some(granted) = &mut self.search.granted else {
            return;
        };
        if to != cx.me {
            if granted.contains(&to) {
                let with = granted.iter().copied().collect();
                self.say(cx, now, by, Body::Begin { with });
            }
            return;
        }
        granted.insert(by);
        let holders = cx.holder_ids();
        let count = granted.iter().filter(|id| holders.contains(id)).count();
        // Its own word is on its card like that of all others.
        if granted.contains(&cx.me) && count >= majority(holders.len()) {
            self.found(cx, now);
        }
    }

    /// A group begins, with this board as its only voter.
    fn found(&mut self, cx: &mut Context, now: Now) {
        self.search.granted = None;
        let (board, log) = (cx.me, LogId(cx.rng.random()));
        let ballot = Ballot { round: 1, board };
        let place = first_index(now.wall, log);
        let kept = Kept::sole_voter(log, End { ballot, place });
        let epoch = self.card.note.epoch.saturating_add(1);
        let mut state = State::new(Revision::new(epoch, place));
        // In one commit with the log: the card has them from a ring that has ended.
        if let Some(legacy) = self.take_left() {
            let taken = state.inherit(legacy);
            assert!(
                taken.is_some(),
                "a new group has room for all keys of a ring"
            );
        }
        self.begin_group(cx, epoch, kept, state, None);
    }

    /// Nobody hears of the group before the card has it: others drop the logs of earlier epochs.
    pub(super) fn begin_group(
        &mut self,
        cx: &mut Context,
        epoch: u16,
        kept: Kept,
        mut state: State,
        salvage: Option<Salvage>,
    ) {
        let before = self.card.note.clone();
        (self.card.note.is_founded, self.card.note.epoch) = (true, epoch);
        let changes = self.card.begin(&kept, &mut state);
        self.search.founding = Some(Founding {
            before,
            log: (kept, state),
            salvage,
        });
        let store = cx.out.store(Batch {
            changes,
            ..Batch::default()
        });
        cx.stores.insert(store, StorePurpose::StrongFounded);
    }

    pub(in crate::board) fn founded(&mut self, cx: &mut Context, now: Now, is_stored: bool) {
        let Some(founding) = self.search.founding.take() else {
            return;
        };
        if !is_stored {
            self.card.note = founding.before;
            (self.card.head, self.is_read) = (None, false);
            return;
        }
        if let Some(from) = founding.salvage {
            let (keys, _) = founding.log.1.size();
            cx.out.events.push_back(Event::Recovered { from, keys });
        }
        let epoch = self.card.note.epoch;
        let rng = self.rng(cx);
        let election = cx.settings.election;
        let voter = Voter::new(cx.me, election, founding.log, epoch, [], now.time, rng);
        self.voter = Some(Box::new(voter));
        self.search.known = None;
        self.stand(cx, now);
        self.send_waiting(cx, now);
        self.work(cx, now);
    }
}
