//! Asks every online storage member how much space files take, and derives the ring's figures.
//! Calls that arrive meanwhile share the answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Files;
use crate::board::context::{Context, LoadPurpose};
use roundel_base::call::{CallError, CallId, Reply};
use roundel_base::capacity;
use roundel_base::id::Id;
use roundel_base::integrity::{BoardSpace, FileReplicaChoice, FileReplicas};
use roundel_base::object::{FileReply, StoreUsage};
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
    answers: BTreeMap<Id, StoreUsage>,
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
        if let Some(usage) = usage.filter(|_| cx.data.without_room.contains(&from)) {
            self.full_boards.insert(from, usage.bytes);
        }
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
        let boards = boards(cx, &survey.answers, &mut self.full_boards);
        let mut replicas = summarise(cx, &survey.answers, boards);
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
        true => Reply::Replicas(Box::new(replicas)),
        false => Reply::File(FileReply::Usage(Box::new(replicas.usage))),
    }
}

/// Returns the space on each storage member, and updates the bytes of those that are full.
fn boards(
    cx: &Context,
    answers: &BTreeMap<Id, StoreUsage>,
    full: &mut BTreeMap<Id, u64>,
) -> Vec<BoardSpace> {
    full.retain(|id, _| cx.is_member(id) && !answers.contains_key(id));
    let space = |id: Id| {
        let (usage, last_full_bytes) = (answers.get(&id).copied(), full.get(&id).copied());
        let is_full =
            cx.data.without_room.contains(&id) || usage.is_some_and(|it| it.room_bytes == 0);
        full.extend(usage.filter(|_| is_full).map(|it| (id, it.bytes)));
        BoardSpace {
            name: cx.name_of(&id),
            usage,
            is_full,
            last_full_bytes,
        }
    };
    cx.storage_members().map(space).collect()
}

/// Derives the ring's figures.
fn summarise(
    cx: &Context,
    answers: &BTreeMap<Id, StoreUsage>,
    boards: Vec<BoardSpace>,
) -> FileReplicas {
    let copies = cx.roster.as_ref().map_or(1, |it| it.cluster().copies);
    let replicas_min = if cx.may_store_once() { 1 } else { 2 };
    let mut files = capacity::figures(boards, copies.into(), replicas_min);
    if cx.has_removals() && files.boards.iter().all(|it| it.is_full) {
        // No board has had room for the replicas that a former member held.
        let bytes = files.bytes_by_replicas.iter_mut().map(std::mem::take).sum();
        files.bytes_by_replicas[0] = bytes;
    }
    let is_slow = |id: Id| cx.is_online(&id) && !answers.contains_key(&id);
    if files.usage.writable_bytes == 0 && cx.boards_with_room().any(is_slow) {
        // Only the full boards have answered in time, so the room is unknown.
        files.usage.limited_by = None;
    }
    files.choice = cx.data.file_replicas;
    files.accepts_two = files.bytes_by_replicas.len() >= 3
        && cx.boards_with_room().nth(1).is_some()
        && match files.choice {
            FileReplicaChoice::Unset => !cx.data.without_room.is_empty(),
            FileReplicaChoice::Two => true,
            FileReplicaChoice::Three => false,
        };
    files
}
