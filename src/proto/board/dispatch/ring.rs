//! Connects the `chord` part to the others, and starts scans of the whole ring.

use crate::board::Board;
use crate::board::bucket::Form;
use crate::board::chord::{Output, Walk};
use crate::board::outbox::Outbox;
use roundel_base::call::{CallError, CallId, PageRequest, Reply};
use roundel_base::item::Key;
use roundel_base::merge::MergeError;
use roundel_wire::peer::RingCall;

impl Board {
    pub(in crate::board) fn handle_chord_output(&mut self, output: Output) {
        let cx = &mut self.cx;
        match output {
            Output::Ask(to, request, purpose) => {
                if let Some(cluster) = cx.roster.as_ref().map(|it| it.cluster().id) {
                    let body = RingCall::Ask { cluster, request };
                    self.calls.begin(cx, &to, body, purpose);
                }
            }
            Output::Joined => self.member.check_coverage(cx),
            Output::PrimaryFound { operation, primary } => {
                self.bucket.on_primary_found(cx, operation, primary);
            }
            Output::Walked(id, walk) => {
                let (call, spare) = ((walk.call, Form::Shown), (!walk.degraded).then_some(0));
                self.bucket
                    .start_scan(cx, id, call, &walk.page, walk.boards, (spare, false));
            }
        }
    }

    /// Restricts the failure detector to the neighbourhood after a roster change.
    pub(super) fn watch_neighbourhood(&mut self) {
        if !self.cx.is_partial() {
            return;
        }
        for id in self.chord.watch_neighbourhood(&self.cx) {
            self.cx.detector.forget(self.cx.now.time, &id);
            self.member.check_caught_up(&mut self.cx);
        }
        for id in self.cx.online_peers() {
            self.chord.note_alive(id);
        }
    }

    pub(super) fn scan(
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
            let walk = Walk {
                call,
                page,
                boards: Vec::new(),
                degraded,
            };
            if let Some(output) = self.chord.start_walk(&mut self.cx, id, walk) {
                self.handle_chord_output(output);
            }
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
        }
        Ok(None)
    }

    /// Returns how many more boards may fail before a scan could miss an acknowledged write, or
    /// `None` if it already could. A board that is being resynchronised counts as missing.
    fn spare_boards(&mut self) -> Option<usize> {
        let cx = &mut self.cx;
        let is_pair_online = cx.pair_boards().iter().flatten().all(|it| cx.is_online(it));
        let mut emptied = cx.online_storage_peers();
        emptied.retain(|id| self.member.membership.is_resyncing(id));
        let missing =
            cx.offline_storage_peers().len() + emptied.len() + usize::from(cx.is_resyncing);
        let spare = match cx.pair.lone {
            Some(_) => cx.mandated_survivor().map(|_| 0),
            None if cx.pair.has_complete_replica && is_pair_online => Some(0),
            None => cx.missing_boards_max().checked_sub(missing),
        };
        spare.filter(|_| !cx.is_rejoining())
    }
}
