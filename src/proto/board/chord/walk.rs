//! Finds the boards for a scan in mode `partial`. The walk asks the last known board for its
//! successors until it has gone round the ring. A ring with more boards than mode `full` allows is
//! too large to scan.

use super::{Chord, Output};
use crate::board::context::{CallPurpose, Context};
use roundel_base::call::{CallId, PageRequest, Unavailability};
use roundel_base::id::Id;
use roundel_base::{limit, pointer};
use roundel_wire::peer::RingReply;

/// A walk round the ring that precedes a scan.
#[derive(Debug)]
pub(in crate::board) struct Walk {
    pub(in crate::board) call: CallId,
    pub(in crate::board) page: PageRequest,
    /// The boards found so far, in ring order from this board.
    pub(in crate::board) boards: Vec<Id>,
    pub(in crate::board) degraded: bool,
}

impl Chord {
    /// Starts the walk for the scan `id`, at this board's successors.
    pub(in crate::board) fn start_walk(
        &mut self,
        cx: &mut Context,
        id: u64,
        mut walk: Walk,
    ) -> Option<Output> {
        (_, walk.boards) = self.own_pointers(cx);
        self.walks.insert(id, walk);
        self.continue_walk(cx, id)
    }

    /// Requests the successors of the last board found.
    fn continue_walk(&mut self, cx: &mut Context, id: u64) -> Option<Output> {
        let walk = self.walks.get(&id)?;
        let too_many = walk.boards.len() > limit::ROSTER_MAX;
        match walk.boards.last().copied() {
            Some(last) if last != cx.me && !too_many => {
                let purpose = CallPurpose::Walk { scan: id };
                Some(Output::Ask(last, pointer::Request::State, purpose))
            }
            Some(last) if last == cx.me => self.end_walk(cx, id),
            _ => {
                let reason = match too_many {
                    true => Unavailability::TooManyToScan,
                    false => Unavailability::NoSuccessorAnswers,
                };
                cx.out.answer(walk.call, Err(reason.into()));
                self.walks.remove(&id);
                None
            }
        }
    }

    /// Handles the reply to a step of the walk, or its timeout.
    pub(in crate::board) fn on_walk_reply(
        &mut self,
        cx: &mut Context,
        from: Id,
        id: u64,
        reply: Option<RingReply>,
    ) -> Option<Output> {
        let reply = self.learn_contacts(cx, reply);
        let me = cx.me;
        let walk = self.walks.get_mut(&id)?;
        let Some(pointer::Reply::State { successors, .. }) = reply else {
            // The board failed. Its predecessor knows who follows it, even if this board does not.
            walk.degraded = true;
            walk.boards.retain(|board| *board != from);
            return self.continue_walk(cx, id);
        };
        let before = walk.boards.len();
        let ahead = |board: &Id| board.is_in_open(&from, &me);
        walk.boards
            .extend(successors.iter().take_while(|board| ahead(board)));
        let wrapped = successors.len() > walk.boards.len() - before;
        match wrapped || walk.boards.len() == before {
            true => self.end_walk(cx, id),
            false => self.continue_walk(cx, id),
        }
    }

    fn end_walk(&mut self, cx: &Context, id: u64) -> Option<Output> {
        let mut walk = self.walks.remove(&id)?;
        walk.boards.retain(|board| *board != cx.me);
        walk.boards.push(cx.me);
        Some(Output::Walked(id, walk))
    }
}
