//! A scan of the whole ring in mode `partial`: the boards are found first, by walking from the last
//! successor known to its successors, until the walk is round. A ring of more boards than mode
//! `full` allows is too large to be scanned.

use super::{Board, CallPurpose};
use roundel_base::call::{CallError, CallId, PageRequest, Reply, Unavailability};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::pointer;
use roundel_wire::peer::RingReply;

/// A walk round the ring before a scan.
#[derive(Debug)]
pub(super) struct Walk {
    call: CallId,
    page: PageRequest,
    /// In ring order from this board.
    boards: Vec<Id>,
    degraded: bool,
}

impl Board {
    pub(super) fn scan(
        &mut self,
        call: CallId,
        page: PageRequest,
    ) -> Result<Option<Reply>, CallError> {
        self.cx.check_ring()?;
        let id = self.cx.out.draw();
        let degraded = !self.cx.absent_holders().is_empty();
        if self.cx.is_partial() {
            let (_, boards) = self.own_pointers();
            let walk = Walk {
                call,
                page,
                boards,
                degraded,
            };
            self.routing.walks.insert(id, walk);
            self.walk_on(id);
        } else {
            let others = self.cx.present_holders();
            let has_strong = self.strong.covers_page(call, &page);
            let (cx, bucket) = (&mut self.cx, &mut self.bucket);
            bucket.scan_of(cx, id, call, &page, others, (degraded, has_strong));
            if has_strong {
                self.strong.scan_page(cx, id, page);
            }
        }
        Ok(None)
    }

    /// Asks the last board the walk has come to for its successors.
    fn walk_on(&mut self, id: u64) {
        let Some(walk) = self.routing.walks.get(&id) else {
            return;
        };
        let too_many = walk.boards.len() > limit::ROSTER_MAX;
        match walk.boards.last().copied() {
            Some(last) if last != self.cx.me && !too_many => {
                let purpose = CallPurpose::Walk { scan: id };
                self.ask_pointers(&last, pointer::Request::State, purpose);
            }
            Some(last) if last == self.cx.me => self.end_walk(id),
            _ => {
                let reason = match too_many {
                    true => Unavailability::TooManyToScan,
                    false => Unavailability::NoSuccessorAnswers,
                };
                if let Some(walk) = self.routing.walks.remove(&id) {
                    self.cx.out.answer(walk.call, Err(reason.into()));
                }
            }
        }
    }

    /// The walk heard from the board it had come to, or did not.
    pub(super) fn walked(&mut self, from: Id, id: u64, reply: Option<RingReply>) {
        let reply = self.learn_told(reply);
        let me = self.cx.me;
        let Some(walk) = self.routing.walks.get_mut(&id) else {
            return;
        };
        let Some(pointer::Reply::State { successors, .. }) = reply else {
            // It failed; the one before knows who follows it, if this board does not.
            walk.degraded = true;
            walk.boards.retain(|board| *board != from);
            return self.walk_on(id);
        };
        let before = walk.boards.len();
        let ahead = |board: &Id| board.is_in_open(&from, &me);
        walk.boards
            .extend(successors.iter().take_while(|board| ahead(board)));
        let round = successors.len() > walk.boards.len() - before;
        match round || walk.boards.len() == before {
            true => self.end_walk(id),
            false => self.walk_on(id),
        }
    }

    fn end_walk(&mut self, id: u64) {
        if let Some(mut walk) = self.routing.walks.remove(&id) {
            walk.boards.retain(|board| *board != self.cx.me);
            self.bucket.scan_of(
                &mut self.cx,
                id,
                walk.call,
                &walk.page,
                walk.boards,
                (walk.degraded, false),
            );
        }
    }
}
