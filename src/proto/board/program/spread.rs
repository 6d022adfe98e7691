//! How the program reaches every board.
//!
//! A change goes to all who are there. Two boards that meet, and now and then two that have met
//! long ago, compare digests; where those differ, each sends what the other lacks. Whoever
//! learnt something so compares with others in turn.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{ANSWER_TIME, Keeper};
use crate::board::context::{Context, Phase, Timer};
use crate::program::pages;
use roundel_base::id::Id;
use roundel_base::rng::RngExt;
use roundel_wire::peer::Message;
use roundel_wire::peer::program::{Body, Entry, Program as Wire};

/// With one board at a time it is sorted out who lacks what: a newcomer meets all others at once,
/// and is to hear everything from one of them. Whoever has not ended after this is passed over.
const COMPARE_TIME: Duration = Duration::from_secs(2);
/// So many others hear that there is news: each of them tells as many, and who is left out hears of
/// it in a round of gossip.
const PASSED_ON_MAX: usize = 8;

/// Inputs.
impl Keeper {
    /// A member speaks of the program.
    pub(in crate::board) fn handle(&mut self, cx: &mut Context, from: Id, body: Body) {
        self.speaks.insert(from);
        self.is_news |= self.older.remove(&from);
        self.take(cx, from, body);
        self.work(cx);
    }

    /// The board answers that it does not know such messages.
    pub(in crate::board) fn refused_by(&mut self, cx: &mut Context, from: Id) {
        self.speaks.remove(&from);
        self.is_news |= cx.is_member(&from) && self.older.insert(from);
        self.work(cx);
    }

    /// The board cannot be reached, or is down. It may come back with another release.
    pub(in crate::board) fn gone(&mut self, cx: &mut Context, id: &Id) {
        self.speaks.remove(id);
        self.comparing.take_if(|(with, _)| with == id);
        if !self.wants.is_empty() {
            self.work(cx);
        }
    }

    /// A link to the board is up, or it is new in the roster: programs are compared.
    pub(in crate::board) fn met(&mut self, cx: &mut Context, id: &Id) {
        if !self.held.is_empty() && cx.is_member(id) && cx.is_linked(id) {
            self.say(cx, id, Body::Compare(self.held.digest()));
        }
    }

    /// The same now and then, for what was missed.
    pub(in crate::board) fn remind(&mut self, cx: &mut Context, id: &Id) {
        if !self.older.contains(id) {
            self.met(cx, id);
        }
    }

    /// Boards came into the roster or left it.
    pub(in crate::board) fn members_changed(&mut self, cx: &mut Context) {
        let older = self.older.len();
        self.older.retain(|id| cx.is_member(id));
        self.speaks.retain(|id| cx.is_member(id));
        self.is_news |= self.older.len() != older;
        if self.held.is_empty() || cx.phase != Phase::Joined {
            return;
        }
        let members: BTreeSet<Id> = cx.member_ids().into_iter().collect();
        let before = std::mem::replace(&mut self.members, members.clone());
        // This board has no link to itself.
        for new in members.difference(&before) {
            self.met(cx, new);
        }
    }
}

/// What the inputs share.
impl Keeper {
    fn take(&mut self, cx: &mut Context, from: Id, body: Body) {
        match body {
            Body::Compare(theirs) => {
                let since = self.comparing.filter(|(with, _)| *with != from);
                let is_busy = since.is_some_and(|(_, at)| cx.now.time.since(at) < COMPARE_TIME);
                let answer = match theirs == self.held.digest() || is_busy {
                    true => Body::Heard,
                    false => {
                        self.comparing = Some((from, cx.now.time));
                        Body::Held(self.held.held())
                    }
                };
                self.say(cx, &from, answer);
            }
            Body::Heard | Body::Duty(_) => {}
            Body::Held(theirs) => {
                let (news, lacks) = self.held.compare(theirs);
                self.send(cx, &from, news, false);
                if !lacks.is_empty() {
                    self.say(cx, &from, Body::Want(lacks));
                }
            }
            Body::Want(places) => {
                let entries = self.held.entries(places);
                self.send(cx, &from, entries, false);
                self.comparing.take_if(|(with, _)| *with == from);
            }
            Body::Entries {
                entries,
                told_all,
                more,
            } => {
                let news = self.held.merge(entries);
                if !news.is_empty() {
                    (self.is_unkept, self.has_to_pass_on) = (true, !told_all);
                    self.note_change(cx);
                }
                if !more {
                    self.comparing.take_if(|(with, _)| *with == from);
                    self.pass_on(cx, &from);
                }
            }
        }
    }

    /// An owner has changed the program here: whoever is there hears of it.
    pub(super) fn changed_here(&mut self, cx: &mut Context, news: &[Entry]) {
        self.note_change(cx);
        for member in cx.present_others() {
            if !self.older.contains(&member) {
                self.send(cx, &member, news.to_vec(), true);
            }
        }
    }

    fn note_change(&mut self, cx: &Context) {
        self.is_news = true;
        if self.members.is_empty() {
            self.members = cx.member_ids().into_iter().collect();
        }
    }

    /// Two boards found that they differed, so others may lack the same.
    fn pass_on(&mut self, cx: &mut Context, teller: &Id) {
        if !std::mem::take(&mut self.has_to_pass_on) {
            return;
        }
        let mut others = cx.present_others();
        others.retain(|id| id != teller);
        for _ in 0..PASSED_ON_MAX.min(others.len()) {
            let pick = cx.rng.random_range(0..others.len());
            let other = others.swap_remove(pick);
            self.remind(cx, &other);
        }
    }

    fn send(&self, cx: &mut Context, to: &Id, entries: Vec<Entry>, told_all: bool) {
        let pages = pages(entries);
        let last = pages.len();
        for (place, entries) in pages.into_iter().enumerate() {
            let body = Body::Entries {
                entries,
                told_all,
                more: place + 1 < last,
            };
            self.say(cx, to, body);
        }
    }

    fn say(&self, cx: &mut Context, to: &Id, body: Body) {
        if let Some(ring) = cx.ring() {
            let message = Message::Program(Wire { ring, body });
            // Whoever has just been let in hears of that before.
            let after = cx.roster_storing;
            cx.send_after(to, &message, after);
        }
    }

    /// Asks those who are there and have not said whether they know of programs.
    pub(super) fn ask_unknown(&mut self, cx: &mut Context) {
        let unknown = cx.present_others();
        let unknown = unknown.into_iter().filter(|id| !self.speaks.contains(id));
        let unknown: Vec<Id> = unknown.collect();
        if unknown.is_empty() {
            return;
        }
        for id in &unknown {
            self.older.remove(id);
            self.say(cx, id, Body::Compare(self.held.digest()));
        }
        self.asking_until = Some(cx.now.time + ANSWER_TIME);
        cx.arm(cx.now.time + ANSWER_TIME, Timer::Program);
    }

    /// Somebody who is there has not said whether it knows of programs.
    pub(super) fn is_waiting(&mut self, cx: &Context) -> bool {
        let is_late = self.asking_until.is_none_or(|until| until <= cx.now.time);
        let has_said = |id: &Id| self.speaks.contains(id) || self.older.contains(id);
        let waits = !is_late && !cx.present_others().iter().all(has_said);
        if !waits {
            self.asking_until = None;
        }
        waits
    }
}
