//! Starts a scan of the whole ring. In mode `partial` the boards must be discovered first: the walk
//! asks the last known board for its successors until it has gone round the ring. A ring with more
//! boards than mode `full` allows is too large to scan.

use crate::board::bucket::Form;
use crate::board::outbox::Outbox;
use crate::board::{Board, CallPurpose};
use roundel_base::call::{CallError, CallId, PageRequest, Reply, Unavailability};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::merge::MergeError;
use roundel_base::pointer;
use roundel_wire::peer::RingReply;

/// A walk round the ring that precedes a scan.
#[derive(Debug)]
pub(in crate::board) struct Walk {
    call: CallId,
    page: PageRequest,
    /// The boards found so far, in ring order from this board.
    boards: Vec<Id>,
    degraded: bool,
}

impl Board {
    pub(in crate::board) fn scan(
        &mut self,
        call: CallId,
        page: PageRequest,
        form: Form,
    ) -> Result<Option<Reply>, CallError> {
        self.cx.check_ring()?;
        if form == Form::Stored && self.cx.is_partial() {
            return Err(MergeError::NeedsFullMode.into());
        }
        let id = self.cx.out.next_id();
        let degraded = !self.cx.offline_storage_peers().is_empty() || self.cx.data.is_in_doubt;
        if self.cx.is_partial() {
            let (_, boards) = self.own_pointers();
            let walk = Walk {
                call,
                page,
                boards,
                degraded,
            };
            self.routing.walks.insert(id, walk);
            self.continue_walk(id);
        } else {
            let is_own = page.after.as_ref().is_some_and(Key::is_own);
            let mut boards = self.cx.online_storage_peers();
            boards.push(self.cx.me);
            if let Some(lone) = self.cx.pair.lone.filter(|_| is_own) {
                boards = vec![lone.survivor];
            }
            let has_strong = !is_own && form == Form::Shown && self.strong.covers_page(call, &page);
            let spare = match is_own {
                // The board's own scan is part of deciding about the records that are in doubt.
                true if self.cx.data.is_in_doubt && !Outbox::is_internal(call) => None,
                true => self.spare_boards(),
                false => (!degraded).then_some(0),
            };
            let (cx, bucket) = (&mut self.cx, &mut self.bucket);
            bucket.start_scan(cx, id, (call, form), &page, boards, (spare, has_strong));
            if has_strong {
                self.strong.scan_page(cx, id, page);
            }
        }
        Ok(None)
    }

    /// Returns how many more boards may fail before a scan could miss an acknowledged write, or
    /// `None` if it already could. A board that is being resynchronised counts as missing.
    fn spare_boards(&mut self) -> Option<usize> {
        let is_pair_online = self
            .cx
            .pair_boards()
            .iter()
            .flatten()
            .all(|it| self.cx.is_online(it));
        let mut emptied = self.cx.online_storage_peers();
        emptied.retain(|id| self.member.membership.is_resyncing(id));
        let missing = self.cx.offline_storage_peers().len()
            + emptied.len()
            + usize::from(self.cx.is_resyncing);
        let spare = match self.cx.pair.lone {
            Some(_) => self.cx.mandated_survivor().map(|_| 0),
            None if self.cx.pair.has_complete_replica && is_pair_online => Some(0),
            None => self.cx.missing_boards_max().checked_sub(missing),
        };
        spare.filter(|_| !self.cx.is_rejoining())
    }

    /// Requests the successors of the last board found.
    fn continue_walk(&mut self, id: u64) {
        let Some(walk) = self.routing.walks.get(&id) else {
            return;
        };
        let too_many = walk.boards.len() > limit::ROSTER_MAX;
        match walk.boards.last().copied() {
            Some(last) if last != self.cx.me && !too_many => {
                let purpose = CallPurpose::Walk { scan: id };
                self.send_pointer_request(&last, pointer::Request::State, purpose);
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

    /// Handles the reply to a step of the walk, or its timeout.
    pub(in crate::board) fn on_walk_reply(&mut self, from: Id, id: u64, reply: Option<RingReply>) {
        let reply = self.learn_contacts(reply);
        let me = self.cx.me;
        let Some(walk) = self.routing.walks.get_mut(&id) else {
            return;
        };
        let Some(pointer::Reply::State { successors, .. }) = reply else {
            // The board failed. Its predecessor knows who follows it, even if this board does not.
            walk.degraded = true;
            walk.boards.retain(|board| *board != from);
            return self.continue_walk(id);
        };
        let before = walk.boards.len();
        let ahead = |board: &Id| board.is_in_open(&from, &me);
        walk.boards
            .extend(successors.iter().take_while(|board| ahead(board)));
        let wrapped = successors.len() > walk.boards.len() - before;
        match wrapped || walk.boards.len() == before {
            true => self.end_walk(id),
            false => self.continue_walk(id),
        }
    }

    fn end_walk(&mut self, id: u64) {
        if let Some(mut walk) = self.routing.walks.remove(&id) {
            walk.boards.retain(|board| *board != self.cx.me);
            walk.boards.push(self.cx.me);
            self.bucket.start_scan(
                &mut self.cx,
                id,
                (walk.call, Form::Shown),
                &walk.page,
                walk.boards,
                ((!walk.degraded).then_some(0), false),
            );
        }
    }
}
