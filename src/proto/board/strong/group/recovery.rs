//! Recovery: too many logs are lost for any board to lead, and the best one goes on in a new epoch.
//!
//! A board whose clients get no answer asks every board for an outline of its log. Nothing follows
//! while some log can win an election. Nothing follows either while a board is unheard that may
//! have a log: it may be deciding elsewhere. Only the owner can vouch that such a board is off.
//!
//! The answers of a round are of different moments, so two rounds have to agree. The board with the
//! best log runs them itself before it goes on: no late message begins an epoch.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::rng::RngExt;
use roundel_base::strong::request::Revision;
use roundel_base::strong::{Ballot, End, LogId, Salvage};
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::{Account, Body, Outline};

use super::Strong;
use super::origin::first_index;
use super::past::apply_all;
use crate::board::context::Context;
use crate::consensus::state::State;
use crate::consensus::{Kept, Log, Logs};

/// A board that has not answered after this is unheard.
const ROUND_TIME: Duration = Duration::from_secs(1);
/// Clients that wait make a board ask at most this often.
const AGAIN_TIME: Duration = Duration::from_secs(2);
/// Boards that are remembered as given up by the owner.
const LOST_MAX: usize = 64;

/// The answers of boards, each with its epoch.
type Accounts = BTreeMap<Id, (u16, Account)>;

#[derive(Debug)]
struct Round {
    number: u64,
    until: Time,
    accounts: Accounts,
    /// Boards of a release that knows no strong keys.
    older: BTreeSet<Id>,
    /// The answers of the round that this one has to confirm.
    first: Option<Accounts>,
}

#[derive(Debug)]
enum Verdict {
    /// The voters can decide.
    Sound,
    /// They can once this board stands for election, which no client asks it to.
    Stand(Id),
    /// They cannot without these boards.
    Unheard(Vec<Id>),
    /// They never can. The board goes on in this epoch.
    Heir(Id, u16),
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    round: Option<Round>,
    again: Time,
    /// Boards that the owner has given up for lost, by a call to this board.
    lost: BTreeSet<Id>,
    /// Boards without which the last round found no leader.
    unheard: Vec<Id>,
}

impl Recovery {
    pub(super) fn due(&self) -> Option<Time> {
        self.round.as_ref().map(|round| round.until)
    }

    /// The absent boards that the strong keys wait for.
    pub(super) fn unheard(&self) -> &[Id] {
        &self.unheard
    }

    /// The voters have decided something.
    pub(super) fn end(&mut self) {
        self.unheard.clear();
    }

    /// This board has left the ring that it asked.
    pub(super) fn restart(&mut self) {
        self.round = None;
        self.unheard.clear();
    }

    /// A board that is back is neither lost nor waited for.
    pub(super) fn follow_roster(&mut self, cx: &Context) {
        self.lost.retain(|id| !cx.is_member(id));
        if self.unheard.iter().any(|id| cx.is_present(id)) {
            self.unheard.clear();
        }
    }
}

impl Round {
    /// Both rounds found the same logs with the same voters. A leader that decides nothing still
    /// adds entries, so their ends do not count.
    fn confirms(&self, first: &Accounts) -> bool {
        fn logs(of: &Accounts) -> impl Iterator<Item = impl PartialEq> {
            of.iter().map(|(board, (epoch, account))| {
                let log = account.log.as_ref();
                (board, epoch, log.map(|log| (log.name, &log.voters)))
            })
        }
        logs(&self.accounts).eq(logs(first))
    }

    fn logs(&self, epoch: u16) -> Logs<'_> {
        let mut logs = BTreeMap::new();
        for (board, (of, account)) in &self.accounts {
            let log = account.log.as_ref().filter(|_| *of == epoch);
            logs.extend(log.map(|log| (*board, log)));
        }
        Logs(logs)
    }

    /// `rumoured` are the voters that this board was told of.
    fn judge(&self, cx: &Context, rumoured: Vec<Id>) -> Verdict {
        let epochs = || self.accounts.values().map(|(epoch, _)| *epoch);
        let epoch = epochs().max().unwrap_or_default();
        let logs = self.logs(epoch);
        if epoch == 0 || logs.electable().any(|board| logs.votes(&board)) {
            return Verdict::Sound;
        }
        if let Some(board) = logs.electable().next() {
            return Verdict::Stand(board);
        }
        let lost = self.accounts.values().flat_map(|(_, it)| &it.lost);
        let lost: Vec<Id> = lost.copied().filter(|id| !cx.is_member(id)).collect();
        let holders = cx.holder_ids();
        let mut needed = BTreeSet::new();
        needed.extend(holders.iter().filter(|id| !self.older.contains(id)));
        match logs.best() {
            Some(best) => needed.extend(logs.named_by(&best)),
            // Any board that the ring has ever had may have the only log.
            None if rumoured.is_empty() && lost.is_empty() => {
                let entries = cx.roster.iter().flat_map(|roster| roster.state().entries);
                needed.extend(entries.map(|entry| entry.id));
            }
            None => needed.extend(rumoured),
        }
        needed.retain(|id: &Id| !self.accounts.contains_key(id) && !lost.contains(id));
        if !needed.is_empty() {
            return Verdict::Unheard(needed.into_iter().collect());
        }
        let bests = epochs().filter_map(|epoch| Some((epoch, self.logs(epoch).best()?)));
        let first = holders.iter().find(|id| self.accounts.contains_key(id));
        let heir = bests.max().map(|(_, board)| board).or(first.copied());
        let next = epoch.saturating_add(1);
        heir.map_or(Verdict::Sound, |heir| Verdict::Heir(heir, next))
    }
}

impl Strong {
    /// The strong keys may wait for this board, though the roster has given it up.
    pub(in crate::board) fn counts_on(&self, id: &Id) -> bool {
        self.word().boards.contains(id) || self.recovery.unheard.contains(id)
    }

    /// The owner has given a board up for lost, and so vouches that it is off.
    pub(in crate::board) fn forget(&mut self, cx: &mut Context, now: Now, id: &Id) {
        if self.recovery.lost.len() >= LOST_MAX {
            self.recovery.lost.pop_first();
        }
        self.recovery.lost.insert(*id);
        self.recovery.unheard.retain(|board| board != id);
        if self.card.note.is_founded {
            self.begin_round(cx, now, None);
            self.want_leader(cx, now);
            self.work(cx, now);
        }
    }

    /// A wish is without an answer for too long.
    pub(super) fn suspect_loss(&mut self, cx: &mut Context, now: Now) {
        if self.recovery.again <= now.time {
            self.inquire(cx, now);
        }
    }

    /// Asks for all logs, unless that is under way.
    pub(super) fn inquire(&mut self, cx: &mut Context, now: Now) {
        if self.recovery.round.is_none() {
            self.begin_round(cx, now, None);
        }
    }

    fn begin_round(&mut self, cx: &mut Context, now: Now, first: Option<Accounts>) {
        let number = cx.rng.random();
        self.recovery.again = now.time + AGAIN_TIME;
        self.recovery.round = Some(Round {
            number,
            until: now.time + ROUND_TIME,
            accounts: Accounts::new(),
            older: BTreeSet::new(),
            first,
        });
        for board in cx.present_others().into_iter().chain([cx.me]) {
            self.say(cx, now, board, Body::Inquire(number));
        }
    }

    /// This board knows what its card has.
    fn is_accountable(&self) -> bool {
        self.is_read && !self.is_later && self.search.founding.is_none()
    }

    pub(super) fn give_account(&mut self, cx: &mut Context, now: Now, to: Id, number: u64) {
        if !self.is_accountable() {
            return self.read(cx);
        }
        let group = self.voter.as_ref().map(|voter| &voter.group);
        let whole = group.map(|group| (Some(group.voter().log), group.log()));
        let damaged = self.card.remnant.as_ref().map(|it| (None, &it.0));
        let log = whole.or(damaged).map(|(name, log)| Outline {
            name,
            end: log.end(),
            voters: log.voters().0.clone(),
        });
        let lost = self.recovery.lost.iter().copied().collect();
        let account = Box::new(Account { number, log, lost });
        self.say(cx, now, to, Body::Account(account));
    }

    /// A board has answered. None: its release knows no strong keys.
    pub(super) fn take_account(
        &mut self,
        cx: &mut Context,
        now: Now,
        from: Id,
        account: Option<(u16, Account)>,
    ) {
        let Some(round) = &mut self.recovery.round else {
            return;
        };
        match account {
            Some(it) if it.1.number == round.number => drop(round.accounts.insert(from, it)),
            Some(_) => {}
            None => drop(round.older.insert(from)),
        }
        self.end_round(cx, now);
    }

    /// Acts on the answers, once all boards that are there have given one or had the time to.
    pub(super) fn end_round(&mut self, cx: &mut Context, now: Now) {
        let is_over = |round: &mut Round| {
            let has_said = |id: &Id| round.accounts.contains_key(id) || round.older.contains(id);
            round.until <= now.time || cx.present_others().iter().chain([&cx.me]).all(has_said)
        };
        let Some(round) = self.recovery.round.take_if(is_over) else {
            return;
        };
        self.recovery.unheard.clear();
        let is_confirmed = round.first.as_ref().map(|first| round.confirms(first));
        match (round.judge(cx, self.word().boards), is_confirmed) {
            (Verdict::Unheard(mut boards), _) => {
                boards.retain(|id| *id != cx.me && !cx.is_present(id));
                self.recovery.unheard = boards;
            }
            (Verdict::Sound, _) | (_, Some(false)) => {}
            (_, None) => self.begin_round(cx, now, Some(round.accounts)),
            (Verdict::Stand(board), _) => self.say(cx, now, board, Body::Lead),
            (Verdict::Heir(heir, epoch), _) if heir == cx.me => self.rise(cx, now, epoch),
            (Verdict::Heir(heir, _), _) => self.say(cx, now, heir, Body::Recover),
        }
    }

    /// Goes on alone with what this board has.
    fn rise(&mut self, cx: &mut Context, now: Now, epoch: u16) {
        let before = self.card.note.epoch;
        if epoch <= before || !self.is_accountable() || self.has_ended_log() {
            return;
        }
        let whole = self.voter.take();
        let whole = whole.map(|voter| (voter.group.log().clone(), voter.state));
        let damaged = self.card.remnant.take().map(|remnant| *remnant);
        let is_whole = whole.is_some();
        let nothing = || (Log::default(), State::new(Revision::new(before, 0)));
        let (entries, mut state) = whole.or(damaged).unwrap_or_else(nothing);
        let salvage = match (entries.end().place, is_whole) {
            (0, _) => Salvage::Nothing,
            (_, true) => Salvage::Whole,
            (_, false) => Salvage::Damaged,
        };
        apply_all(&mut state, &entries, before);
        self.search.known = None;
        self.lose_lead(cx, now);
        let (board, log) = (cx.me, LogId(cx.rng.random()));
        let End { ballot, place } = entries.end();
        let round = ballot.round + 1;
        let ballot = Ballot { round, board };
        let place = match salvage {
            Salvage::Nothing => first_index(now.wall, log),
            Salvage::Whole | Salvage::Damaged => place,
        };
        let kept = Kept::sole_voter(log, End { ballot, place });
        state.begin_epoch(Revision::new(epoch, place));
        self.begin_group(cx, epoch, kept, state, Some(salvage));
    }

    /// Others have gone on in a later epoch: what this board has is void.
    pub(super) fn follow_epoch(&mut self, cx: &mut Context, now: Now, epoch: u16) {
        self.lose_lead(cx, now);
        self.voter = None;
        self.search.known = None;
        let note = &mut self.card.note;
        (note.epoch, note.is_founded) = (epoch, true);
        self.clear_card(cx);
    }
}
