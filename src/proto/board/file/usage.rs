//! Asks every online storage member how much space files take, and derives the ring's figures.
//! Calls that arrive meanwhile share the answer.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Files;
use crate::board::context::{Context, LoadPurpose};
use roundel_base::call::{CallError, CallId, Reply};
use roundel_base::id::Id;
use roundel_base::object::{FileReply, StoreUsage, Usage};
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_wire::peer::file::FileMessage;

/// A board that has not answered after this is left out.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// A survey of the boards' usage.
#[derive(Debug, Default)]
pub(super) struct Survey {
    calls: Vec<CallId>,
    waiting: BTreeSet<Id>,
    answers: Vec<(Id, StoreUsage)>,
    deadline: Time,
}

impl Survey {
    pub(super) fn is_busy(&self) -> bool {
        !self.calls.is_empty()
    }
}

/// Loads this board's usage for the board that asked.
pub(super) fn load(cx: &mut Context, from: Id) {
    cx.load(Load::Usage, LoadPurpose::Usage { from });
}

impl Files {
    /// Starts a survey for a client, unless one is running.
    pub(in crate::board) fn ask_usage(
        &mut self,
        cx: &mut Context,
        call: CallId,
    ) -> Result<Option<Reply>, CallError> {
        if !cx.files.is_raised {
            return Ok(Some(Reply::File(FileReply::Usage(Box::default()))));
        }
        cx.check_ring()?;
        self.usage.calls.push(call);
        if self.usage.calls.len() == 1 {
            let mut boards = cx.storage_member_ids();
            boards.retain(|id| *id == cx.me || cx.is_online(id));
            self.usage.waiting = boards.iter().copied().collect();
            self.usage.deadline = cx.now.time + ANSWER_TIME_MAX;
            for board in boards {
                self.send(cx, board, FileMessage::AskUsage);
            }
            self.tick_soon(cx);
        }
        Ok(None)
    }

    pub(in crate::board) fn on_usage_loaded(
        &mut self,
        cx: &mut Context,
        from: Id,
        result: Result<Loaded, StoreError>,
    ) {
        if let Ok(Loaded::Usage(usage)) = result {
            self.send(cx, from, FileMessage::Usage(usage));
        }
    }

    /// Handles a board's answer, or `None` if it cannot answer.
    pub(super) fn on_usage(&mut self, cx: &mut Context, from: Id, usage: Option<StoreUsage>) {
        if self.usage.waiting.remove(&from) {
            self.usage.answers.extend(usage.map(|usage| (from, usage)));
            self.tick_usage(cx);
        }
    }

    /// Answers the calls if the survey is over.
    pub(super) fn tick_usage(&mut self, cx: &mut Context) {
        let is_over = self.usage.waiting.is_empty() || cx.now.time >= self.usage.deadline;
        if !self.usage.is_busy() || !is_over {
            return;
        }
        let survey = std::mem::take(&mut self.usage);
        let missing = cx
            .offline_members()
            .into_iter()
            .chain(self.awaited.active(cx));
        let usage = Usage {
            freeing_waits_for: missing.map(|id| (id, cx.name_of(&id))).collect(),
            ..summarise(cx, survey.answers)
        };
        for call in survey.calls {
            cx.out.answer(
                call,
                Ok(Reply::File(FileReply::Usage(Box::new(usage.clone())))),
            );
        }
    }
}

/// Derives the ring's figures. Placement knows no sizes, so every board fills at the same rate.
fn summarise(cx: &Context, mut answers: Vec<(Id, StoreUsage)>) -> Usage {
    answers.sort_by_key(|(_, usage)| usage.room_bytes);
    let boards = cx.storage_member_ids().len().max(1) as u64;
    let copies = cx
        .roster
        .as_ref()
        .map_or(1, |it| u64::from(it.cluster().copies))
        .min(boards);
    let silent = boards.saturating_sub(answers.len() as u64);
    let for_ring = |bytes: u64| bytes.saturating_mul(boards) / copies;
    let stored = || answers.iter().map(|(_, usage)| usage.bytes);
    let (most, least) = (stored().max().unwrap_or(0), stored().min().unwrap_or(0));
    let bytes = match boards == copies {
        true => most,
        false => for_ring(stored().fold(0, u64::saturating_add) / answers.len().max(1) as u64),
    };
    let under_replicated_bytes = match silent {
        0 if boards == copies => most - least,
        _ => bytes.saturating_mul((silent * copies).min(boards)) / boards,
    };
    // A write succeeds without the boards that have the least room, or that are silent.
    let spare = match cx.may_write_alone() {
        true => 1,
        false => copies.saturating_sub(cx.write_quorum() as u64),
    };
    let room = |rank: u64| {
        answers
            .get(rank as usize)
            .map_or(0, |it| for_ring(it.1.room_bytes))
    };
    Usage {
        is_raised: true,
        bytes,
        room_bytes: room(0),
        writable_bytes: room(spare.saturating_sub(silent)),
        limited_by: answers.first().map(|(id, _)| cx.name_of(id)),
        under_replicated_bytes,
        freeing_waits_for: Vec::new(),
    }
}
