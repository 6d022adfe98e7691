//! Asks every online storage member how much space files take, and derives the ring's figures.
//! Calls that arrive meanwhile share the answer.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Files;
use crate::board::context::{Context, LoadPurpose};
use roundel_base::call::{CallError, CallId, Reply};
use roundel_base::id::Id;
use roundel_base::integrity::FileReplicas;
use roundel_base::internal::InternalReply;
use roundel_base::object::{FileReply, StoreUsage, Usage};
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_wire::peer::file::FileMessage;

/// A board that has not answered after this is left out.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
/// Small files cannot fill the space that blocks leave free within this time.
const RECENT_TIME: Duration = Duration::from_secs(1);

/// A survey of the boards' usage.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The calls, each with whether it also asks about replicas.
    calls: Vec<(CallId, bool)>,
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
        wants_replicas: bool,
    ) -> Result<Option<Reply>, CallError> {
        if !cx.files.is_raised {
            return Ok(Some(reply(FileReplicas::default(), wants_replicas)));
        }
        cx.check_ring()?;
        self.usage.calls.push((call, wants_replicas));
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

    /// Like [`Files::ask_usage`], unless the last result is recent.
    pub(in crate::board) fn recent_usage(
        &mut self,
        cx: &mut Context,
        call: CallId,
    ) -> Result<Option<Reply>, CallError> {
        match &self.last_usage {
            Some((usage, at)) if cx.now.time.since(*at) < RECENT_TIME => {
                Ok(Some(Reply::File(FileReply::Usage(usage.clone().into()))))
            }
            _ => self.ask_usage(cx, call, false),
        }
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
        let mut replicas = summarise(cx, survey.answers);
        replicas.usage.freeing_waits_for = missing.map(|id| (id, cx.name_of(&id))).collect();
        self.last_usage = Some((replicas.usage.clone(), cx.now.time));
        for (call, wants_replicas) in survey.calls {
            cx.out
                .answer(call, Ok(reply(replicas.clone(), wants_replicas)));
        }
    }
}

fn reply(replicas: FileReplicas, wants_replicas: bool) -> Reply {
    match wants_replicas {
        true => Reply::Check(InternalReply::Replicas(Box::new(replicas))),
        false => Reply::File(FileReply::Usage(Box::new(replicas.usage))),
    }
}

/// Derives the ring's figures. Placement knows no sizes, so every board fills at the same rate.
fn summarise(cx: &Context, mut answers: Vec<(Id, StoreUsage)>) -> FileReplicas {
    answers.sort_by_key(|(_, usage)| usage.room_bytes);
    let boards = cx.storage_member_ids().len().max(1) as u64;
    let copies = cx
        .roster
        .as_ref()
        .map_or(1, |it| u64::from(it.cluster().copies))
        .min(boards);
    let silent = boards.saturating_sub(answers.len() as u64);
    let for_ring = |bytes: u64| bytes.saturating_mul(boards) / copies;
    let stored = |(id, usage): &(Id, StoreUsage)| match cx.data.without_room.contains(id) {
        // A larger ring gives its boards unequal shares, so only a full one is known to lack any.
        false if boards > copies => None,
        _ => Some(usage.bytes),
    };
    let whole = Vec::from_iter(
        answers
            .iter()
            .filter(|it| stored(it).is_none())
            .map(|it| it.1.bytes),
    );
    let share = match whole.len() as u64 {
        0 => answers.iter().map(|it| it.1.bytes).max().unwrap_or(0),
        count => whole.into_iter().fold(0, u64::saturating_add) / count,
    };
    let bytes = for_ring(share);
    let lacking = answers
        .iter()
        .filter_map(stored)
        .map(|it| share.saturating_sub(it));
    let lacking = lacking.chain((0..silent).map(|_| share)).collect();
    let bytes_by_replicas = by_replicas(bytes, lacking, boards, copies);
    let under_replicated_bytes = bytes - bytes_by_replicas.last().copied().unwrap_or(0);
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
    let usage = Usage {
        is_raised: true,
        bytes,
        room_bytes: room(0),
        writable_bytes: room(spare.saturating_sub(silent)),
        limited_by: answers.first().map(|(id, _)| cx.name_of(id)),
        under_replicated_bytes,
        freeing_waits_for: Vec::new(),
    };
    FileReplicas {
        usage,
        bytes_by_replicas,
        accepts_two: cx.data.accepts_two_replicas,
    }
}

/// Divides `bytes` by their number of replicas, given the bytes that boards lack. Disks fill in the
/// same order, so a block that a larger one lacks is missing from the smaller ones too, if they are
/// its replicas.
fn by_replicas(bytes: u64, mut lacking: Vec<u64>, boards: u64, copies: u64) -> Vec<u64> {
    lacking.sort_unstable_by(|one, other| other.cmp(one));
    // The bytes that lack at least this many replicas.
    let at_least = |count: u64| match count {
        0 => bytes,
        1 if boards > copies => lacking.iter().fold(0, |sum, it| it.saturating_add(sum)),
        _ => {
            let lacked = lacking.get(count as usize - 1).copied().unwrap_or(0);
            (1..count).fold(lacked, |it, nth| {
                it.saturating_mul(copies - nth) / (boards - nth)
            })
        }
    };
    let mut counted = 0;
    let with = |replicas: u64| {
        let at_most = at_least(copies - replicas).clamp(counted, bytes);
        at_most - std::mem::replace(&mut counted, at_most)
    };
    (1..=copies).map(with).collect()
}

#[cfg(test)]
mod tests {
    use super::by_replicas;

    #[test]
    fn bytes_are_divided_by_what_the_boards_lack() {
        assert_eq!(by_replicas(100, vec![0, 0, 0], 3, 3), [0, 0, 100]);
        assert_eq!(by_replicas(100, vec![0, 90, 0], 3, 3), [0, 90, 10]);
        assert_eq!(by_replicas(100, vec![20, 90, 0], 3, 3), [20, 70, 10]);
        assert_eq!(by_replicas(100, vec![0, 70], 2, 2), [70, 30]);
        assert_eq!(by_replicas(100, vec![0], 1, 1), [100]);
        assert_eq!(by_replicas(100, vec![60], 5, 3), [0, 60, 40]);
        assert_eq!(by_replicas(100, vec![60, 60], 5, 3), [30, 70, 0]);
    }
}
