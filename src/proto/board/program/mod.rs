//! The ring's program on this board: kept on flash, changed by owners, and the same on every board.
//!
//! ```text
//! define ─▶ do all boards know of programs? ─▶ the medium ─▶ in force, told to all, answered
//! a link comes up, a round of gossip ─▶ compare digests ─▶ each sends what the other lacks
//! ```
//!
//! A change is durable here before anybody else hears of it. What another board tells is in force
//! at once, for it is durable there. Where nothing was ever defined, nobody sends, writes or waits
//! for anything.
//!
//! Boards of an older release answer such messages with an error. They are passed over, and nothing
//! new is defined while one of them is there. A board that takes over the key of another ring drops
//! what it held: whoever is let in plants no code there.

mod spread;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use super::context::{Context, Phase, StorePurpose, Timer};
use crate::program::Definitions;
use roundel_base::call::{CallError, CallId, Rejection, Reply, Trouble, Unavailability};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::program::{Definition, Program, Shelf, Slot};
use roundel_base::store::{Batch, Change, META_PROGRAM, StoreId};
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_wire::peer::program::Entry;

/// Boards that are there say within this whether they know of programs.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// A program that could not be written is written again after this.
const AGAIN_TIME: Duration = Duration::from_secs(10);

/// Changes that are wanted.
#[derive(Debug)]
enum Want {
    /// By an owner.
    Define(CallId, Vec<(Slot, Option<Definition>)>),
    /// By a timer that has fired for the last time: only what has this version goes.
    Expire(Slot, Version),
}

/// Changes on their way to the medium.
#[derive(Debug)]
struct Storing {
    id: StoreId,
    entries: Vec<Entry>,
    calls: Vec<CallId>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Keeper {
    /// What is in force.
    held: Definitions,
    storing: Option<Storing>,
    /// Wait for what is being stored, or for the word of others.
    wants: VecDeque<Want>,
    /// Others are waited for until then.
    asking_until: Option<Time>,
    /// The medium has something else than is in force.
    is_unkept: bool,
    /// The medium refused it, and is tried again then.
    again: Option<Time>,
    /// The driver is to hear of it.
    is_news: bool,
    /// What another board told came of a comparison: others may lack it as well.
    has_to_pass_on: bool,
    /// Boards that know of programs, and boards that do not.
    speaks: BTreeSet<Id>,
    older: BTreeSet<Id>,
    /// Members when they were last looked at; empty while nothing is defined.
    members: BTreeSet<Id>,
    /// What others lack is being sorted out with this board, since then.
    comparing: Option<(Id, Time)>,
}

/// Inputs.
impl Keeper {
    /// The store is open, and held this.
    pub(super) fn begin(&mut self, cx: &mut Context, kept: Option<&Bytes>) {
        match kept.map(|bytes| Definitions::from_bytes(bytes)) {
            Some(Ok(held)) => self.held = held,
            // Others have it as well, and what they tell is written over this.
            Some(Err(error)) => {
                tracing::debug!(%error, "program not read");
                cx.counters.count("programs_unreadable");
            }
            None => {}
        }
        self.is_news = !self.held.is_empty();
    }

    /// An owner changes the program.
    pub(super) fn define(
        &mut self,
        cx: &mut Context,
        call: CallId,
        changes: Vec<(Slot, Option<Definition>)>,
    ) -> Result<(), CallError> {
        cx.check_ring()?;
        if cx.is_partial() {
            return Err(Rejection::ProgramNeedsFullMode.into());
        }
        if self.wants.len() >= limit::DEFINES_WAITING_MAX {
            return Err(Unavailability::ProgramBusy.into());
        }
        self.wants.push_back(Want::Define(call, changes));
        self.ask_unknown(cx);
        self.work(cx);
        Ok(())
    }

    /// A timer of this version has fired for the last time.
    pub(super) fn expire(&mut self, cx: &mut Context, name: String, version: Version) {
        let shelf = Shelf::Named;
        let slot = Slot { shelf, name };
        let is_known = |want: &Want| matches!(want, Want::Expire(it, _) if *it == slot);
        if self.held.version(&slot) == Some(version) && !self.wants.iter().any(is_known) {
            self.wants.push_back(Want::Expire(slot, version));
            self.work(cx);
        }
    }

    /// The medium has answered.
    pub(super) fn stored(&mut self, cx: &mut Context, id: StoreId, is_durable: bool) {
        let Some(storing) = self.storing.take_if(|storing| storing.id == id) else {
            return;
        };
        if is_durable {
            let news = self.held.merge(storing.entries);
            if !news.is_empty() {
                self.changed_here(cx, &news);
            }
        } else {
            self.is_unkept = true;
            self.again = Some(cx.now.time + AGAIN_TIME);
            cx.arm(cx.now.time + AGAIN_TIME, Timer::Program);
        }
        for call in storing.calls {
            let result = match is_durable {
                true => Ok(Reply::Done),
                false => Err(Unavailability::ProgramNotStored.into()),
            };
            cx.out.answer(call, result);
        }
        self.work(cx);
    }

    /// This board takes over the key of others: what it held is of another ring.
    pub(super) fn drop_all(&mut self, cx: &mut Context) {
        let is_storing = self
            .storing
            .as_ref()
            .is_some_and(|it| !it.entries.is_empty());
        if self.held.is_empty() && !is_storing {
            return;
        }
        self.held = Definitions::default();
        self.members.clear();
        if let Some(storing) = &mut self.storing {
            storing.entries.clear();
        }
        (self.is_unkept, self.is_news) = (true, true);
        self.work(cx);
    }

    pub(super) fn timeout(&mut self, cx: &mut Context) {
        self.work(cx);
    }

    /// Boards that pass over the program that there is.
    pub(super) fn trouble(&self, cx: &Context) -> Option<Trouble> {
        let older = self.older.iter().filter(|id| cx.is_present(id));
        let names: Vec<String> = older.map(|id| cx.name_of(id)).collect();
        let is_missed = !self.held.is_empty() && !names.is_empty();
        is_missed.then_some(Trouble::ProgramPassedOver(names))
    }

    /// The program, if it has changed since this was last asked.
    pub(super) fn poll(&mut self) -> Option<Program> {
        let is_news = std::mem::take(&mut self.is_news);
        is_news.then(|| self.held.program(self.older.iter().copied().collect()))
    }
}

/// What the inputs share.
impl Keeper {
    /// Writes what is to be written, one batch at a time.
    fn work(&mut self, cx: &mut Context) {
        let is_due = self.is_unkept && self.again.is_none_or(|again| again <= cx.now.time);
        let is_wanted = !self.wants.is_empty() && !self.is_waiting(cx);
        if self.storing.is_some() || !(is_due || is_wanted) {
            return;
        }
        let mut next = self.held.clone();
        let (entries, calls) = match is_wanted {
            true => self.take_wants(cx, &mut next),
            false => (vec![], vec![]),
        };
        if entries.is_empty() && !is_due {
            return;
        }
        (self.is_unkept, self.again) = (false, None);
        let value = (!next.is_empty()).then(|| next.to_bytes());
        let batch = Batch {
            changes: vec![Change::Meta {
                name: META_PROGRAM,
                value,
            }],
            high_water: Some(cx.clock.high_water()),
            patient: false,
        };
        let id = cx.store(batch, StorePurpose::Program);
        self.storing = Some(Storing { id, entries, calls });
    }

    /// What owners want, made into entries; what cannot be is answered.
    fn take_wants(
        &mut self,
        cx: &mut Context,
        next: &mut Definitions,
    ) -> (Vec<Entry>, Vec<CallId>) {
        let refusal = self.refusal(cx);
        let mut made = BTreeMap::new();
        let mut calls = Vec::new();
        for want in std::mem::take(&mut self.wants) {
            let version = cx.draw_version();
            let (call, defined) = match want {
                Want::Define(call, changes) => match &refusal {
                    Some(refusal) => (Some(call), Err(refusal.clone())),
                    None => (Some(call), next.define(&changes, version)),
                },
                Want::Expire(slot, fired) if next.version(&slot) == Some(fired) => {
                    (None, next.define(&[(slot, None)], version))
                }
                Want::Expire(..) => continue,
            };
            match (call, defined) {
                (Some(call), Ok(entries)) if entries.is_empty() => {
                    cx.out.answer(call, Ok(Reply::Done));
                }
                (call, Ok(entries)) => {
                    made.extend(entries.into_iter().map(|it| (it.place.clone(), it)));
                    calls.extend(call);
                }
                (Some(call), Err(error)) => cx.out.answer(call, Err(error)),
                (None, Err(_)) => {}
            }
        }
        (made.into_values().collect(), calls)
    }

    /// Why nothing can be defined at this moment.
    fn refusal(&self, cx: &Context) -> Option<CallError> {
        if cx.phase != Phase::Joined {
            return cx.check_ring().err();
        }
        let mut there = self.older.iter().filter(|id| cx.is_present(id));
        let name = cx.name_of(there.next()?);
        Some(Rejection::ProgramNeedsUpdate(name).into())
    }
}
