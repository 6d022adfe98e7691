//! What ends: the vote of a board that leaves, and a ring that has met another one.
//!
//! Of a ring that has ended the keys without a lease go to the ring that goes on, as far as that
//! lacks them. Each of those who voted hands on what its card has, and keeps it until that is done.
//! The keys there remember how late each log had ended.

use std::time::Duration;

use roundel_base::call::Event;
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::member::ClusterId;
use roundel_base::strong::Command;
use roundel_base::strong::request::{Legacy, LegacyEnd, Request, Revision, Standing};
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::{Body, Wish};

use super::Strong;
use super::card::Note;
use super::form::Form;
use crate::board::context::{Context, Notice};
use crate::consensus::Log;
use crate::consensus::state::State;

/// Keys that found nobody to take them are offered again after this.
const OFFER_TIME: Duration = Duration::from_secs(5);
/// Keys that did not fit are offered again after this.
const FULL_TIME: Duration = Duration::from_secs(600);
/// A board that leaves waits so long for others to vote in its place.
const LEAVE_TIME: Duration = Duration::from_secs(3);
/// Bytes of keys that are offered at once.
const OFFER_BYTES: usize = 256 * 1_024;

/// What the card has of a ring that has ended.
#[derive(Debug)]
struct Left {
    ring: ClusterId,
    end: LegacyEnd,
    /// The keys up to this one were taken over.
    after: Option<Key>,
    /// The others, in their order.
    items: Vec<(Key, Value, Revision)>,
}

impl Left {
    /// The next part, of so many bytes.
    fn part(&self, bytes_max: usize) -> Legacy {
        let mut bytes = 0;
        let fits = |(key, value, _): &&(Key, Value, Revision)| {
            bytes += key.as_str().len() + value.bytes().len();
            bytes <= bytes_max
        };
        let count = self.items.iter().take_while(fits).count().max(1);
        let items = self.items.iter().take(count);
        let items: Vec<_> = items.map(|it| (it.0.clone(), it.1.clone())).collect();
        let last = items.last().map(|(key, _)| key.clone());
        Legacy {
            ring: self.ring,
            end: self.end,
            after: self.after.clone(),
            until: last.filter(|_| items.len() < self.items.len()),
            items,
        }
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Past {
    left: Option<Left>,
    /// The part of it that is on its way ends with this key, or has all.
    offered: Option<Option<Key>>,
    again: Option<Time>,
    /// The ring that goes on had no room for it.
    is_full: bool,
    /// It was told that this board cannot vote until then.
    refused: Option<Id>,
    /// This board leaves once it has no vote, and at the latest then.
    leaves: Option<Time>,
    /// It may.
    may_leave: bool,
}

impl Past {
    pub(super) fn due(&self) -> Option<Time> {
        [self.again, self.leaves].into_iter().flatten().min()
    }
}

/// A board that leaves its ring.
impl Strong {
    /// The board has handed everything over, but for its vote: without that the others may not be
    /// able to decide. False: it may go.
    pub(in crate::board) fn keeps_vote(&mut self, cx: &mut Context, now: Now) -> bool {
        let is_done = std::mem::take(&mut self.past.may_leave);
        if is_done || !self.is_counted(cx) || cx.present_holders().is_empty() {
            return false;
        }
        if self.past.leaves.is_none() {
            self.past.leaves = Some(now.time + LEAVE_TIME);
            self.want_leader(cx, now);
            self.tend_soon(now);
            self.work(cx, now);
        }
        true
    }

    pub(super) fn vote_given_up(&mut self, cx: &mut Context, now: Now) {
        let is_late = |until: &mut Time| *until <= now.time;
        let has_vote = self.past.leaves.is_some() && self.is_counted(cx);
        if self
            .past
            .leaves
            .take_if(|until| !has_vote || is_late(until))
            .is_some()
        {
            self.past.may_leave = true;
            cx.notify(Notice::HandedOver);
        }
    }

    /// It has left, in order or not: it takes part in nothing.
    pub(in crate::board) fn left(&mut self, cx: &mut Context, now: Now) {
        self.lead = None;
        // Should it come back, its card is read again.
        self.is_read &= self.voter.take().is_none();
        self.hold = super::hold::Hold::default();
        self.search = super::search::Search::default();
        self.recovery.restart();
        self.past.leaves = None;
        self.give_up_wishes(cx, now);
        self.work(cx, now);
    }
}

/// Rings that meet.
impl Strong {
    /// The card has keys of a ring that has ended: until they are elsewhere it takes no others.
    pub(super) fn has_ended_log(&self) -> bool {
        self.past.left.is_some()
    }

    /// A leader wants this board to vote.
    pub(super) fn refuse_vote(&mut self, cx: &mut Context, now: Now, leader: Id) {
        self.past.refused = Some(leader);
        self.say(cx, now, leader, Body::Votes(false));
    }

    /// Nothing keeps this board from voting any longer.
    fn offer_vote(&mut self, cx: &mut Context, now: Now) {
        if let Some(leader) = self.past.refused.take() {
            self.say(cx, now, leader, Body::Votes(true));
        }
    }

    /// This board belongs to another ring than the one that its card speaks of.
    pub(super) fn meet_ring(&mut self, cx: &mut Context, now: Now) {
        let Some(ring) = self.ring(cx).filter(|_| self.is_read) else {
            return;
        };
        if self.card.note.ring != Some(ring) {
            self.card.note = Note {
                ring: Some(ring),
                ..Note::default()
            };
            self.hold = super::hold::Hold::default();
            self.search = super::search::Search::default();
            self.recovery.restart();
            self.strays.restart();
        }
        let Some(head) = self.card.head.as_ref().filter(|head| head.ring != ring) else {
            return;
        };
        let (ended, epoch) = (head.ring, head.epoch);
        if self.past.left.is_some() {
            return;
        }
        self.lead = None;
        let left = self.voter.take().and_then(|mut voter| {
            // What was not decided may not come to be, but nobody else will decide it.
            let entries = voter.group.log().clone();
            apply_all(&mut voter.state, &entries, epoch);
            let items = voter.state.free_items();
            let items = items.map(|(key, value, at)| (key.clone(), value.clone(), at));
            let left = Left {
                ring: ended,
                end: LegacyEnd {
                    epoch,
                    end: entries.end(),
                },
                after: None,
                items: items.collect(),
            };
            // Where several have voted, another one may bring what was removed since.
            let is_news = !left.items.is_empty() || entries.voters().0.now.len() > 1;
            is_news.then_some(left)
        });
        match left {
            None => {
                self.clear_card(cx);
            }
            Some(_) => self.past.again = Some(now.time + OFFER_TIME),
        }
        self.past.left = left;
    }

    /// All that is left of a ring that has ended, for the group that this board begins.
    pub(super) fn take_left(&mut self) -> Option<Legacy> {
        (self.past.again, self.past.offered) = (None, None);
        self.past.left.take().map(|left| left.part(usize::MAX))
    }

    pub(super) fn past_late(&mut self, cx: &mut Context, now: Now) {
        self.vote_given_up(cx, now);
        if self.past.again.take_if(|at| *at <= now.time).is_some() {
            self.offer(cx, now);
        }
    }

    fn offer(&mut self, cx: &mut Context, now: Now) {
        let Some(left) = &self.past.left else {
            return;
        };
        // Each try is written to the voters' logs: where there is no room it is one key.
        let part = left.part(if self.past.is_full { 0 } else { OFFER_BYTES });
        self.past.offered = Some(part.until.clone());
        self.past.again = Some(now.time + OFFER_TIME * 2);
        let wish = Wish::Act(Request::Inherit(part));
        let _ = self.wish(cx, now, None, Form::Inherited, wish, OFFER_TIME);
    }

    /// The ring that goes on has no room for what was offered.
    pub(super) fn nothing_inherited(&mut self, now: Now) {
        self.past.offered = None;
        // Of several keys perhaps the first fits.
        let wait = match std::mem::replace(&mut self.past.is_full, true) {
            true => FULL_TIME,
            false => Duration::ZERO,
        };
        self.past.again = Some(now.time + wait);
    }

    /// Keys of a ring that has ended for which there is no room.
    pub(super) fn waiting_keys(&self) -> Option<usize> {
        let left = self.past.left.as_ref().filter(|_| self.past.is_full);
        left.map(|left| left.items.len())
    }

    /// The ring that goes on has what was offered, but for keys of which it has others. None: it
    /// did not answer.
    pub(super) fn inherited(
        &mut self,
        cx: &mut Context,
        now: Now,
        standing: Option<Vec<Standing>>,
    ) {
        let offered = self.past.offered.take();
        let Some(left) = &mut self.past.left else {
            return;
        };
        let (Some(until), Some(standing)) = (offered, standing) else {
            self.past.again = Some(now.time + OFFER_TIME);
            return;
        };
        self.past.is_full = false;
        for Standing { key, kept } in standing {
            let lost = left.items.iter().find(|(name, ..)| *name == key);
            if let Some((_, _, lost)) = lost {
                let (kept, lost) = (kept.into(), (*lost).into());
                cx.counters.count("conflicts");
                let event = Event::Conflict { key, kept, lost };
                cx.out.events.push_back(event);
            }
        }
        match until {
            Some(until) => {
                left.items.retain(|(key, ..)| *key > until);
                left.after = Some(until);
                self.offer(cx, now);
            }
            None => {
                (self.past.again, self.past.left) = (None, None);
                self.clear_card(cx);
                self.offer_vote(cx, now);
            }
        }
    }
}

/// Has the keys follow the whole log, decided or not.
pub(super) fn apply_all(state: &mut State, log: &Log, epoch: u16) {
    let applied = state.revision();
    let start = log.start().end.place;
    for (place, entry) in (start + 1..).zip(log.after(start).into_iter().flatten()) {
        let revision = Revision::new(epoch, place);
        if let Command::Act(call) = &entry.command
            && revision > applied
        {
            // What this release cannot read it cannot hand on.
            let _ = state.apply(revision, call);
        }
    }
}
