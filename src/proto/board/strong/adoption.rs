//! Adoption: the first leader copies the ordinary items below `strong/` into the log, page by page,
//! before it serves any request. Such items date from before the ring had strong keys.
//!
//! This file also feeds the scans and the requests of [`StrayPuts`](super::stray::StrayPuts).

use roundel_base::call::{CallError, Reply};
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::strong::request::Request;
use roundel_wire::peer::strong::ClientOp;

use super::Strong;
use super::client::{ReplyKind, Submission};
use super::scan;
use crate::board::context::Context;

impl Strong {
    /// Handles the pages that have arrived for this part's scans of ordinary items.
    pub(in crate::board) fn poll_scans(&mut self, cx: &mut Context) {
        if let Some(result) = self.strays.scan().and_then(|call| cx.out.take_answer(call)) {
            let next = self
                .strays
                .handle_page(cx, result, self.storage.meta.is_founded);
            self.submit_stray_op(cx, next);
            self.process(cx);
        }
        if let Some(result) = self.adoption_scan.and_then(|call| cx.out.take_answer(call)) {
            self.adoption_scan = None;
            self.adopt_page(cx, result);
            self.process(cx);
        }
    }

    /// Restores the stored watermark up to which stray puts are reconciled.
    pub(in crate::board) fn restore_stray_watermark(&mut self, bytes: &[u8]) {
        self.strays.restore_watermark(bytes);
    }

    /// Requests the page of items to adopt that follows `after`, if this board is still the leader.
    pub(super) fn scan_for_adoption(&mut self, cx: &mut Context, after: Option<Key>) {
        if let Some(leader) = &mut self.leader {
            leader.begin_adoption();
            self.adoption_scan = Some(scan::request_page(cx, after));
        }
    }

    pub(super) fn submit_stray_op(&mut self, cx: &mut Context, op: Option<ClientOp>) {
        let Some(op) = op else {
            return;
        };
        let submission = Submission::internal(ReplyKind::Stray, op, limit::OPERATION_TIME_MAX);
        if self.submit(cx, submission).is_err() {
            self.strays.retry_later(cx.now.time);
        }
    }

    fn adopt_page(&mut self, cx: &mut Context, result: Result<Reply, CallError>) {
        let Ok(Reply::Page { items, next, .. }) = result else {
            if let Some(leader) = &mut self.leader {
                leader.retry_adoption_later(cx.now.time);
            }
            return;
        };
        let items = items.into_iter();
        let items = items.filter_map(|item| Some((item.key, item.record.value?)));
        let is_last = next.is_none();
        let request = Request::Adopt {
            items: items.collect(),
            is_last,
        };
        self.propose(cx, request);
        if !is_last {
            self.scan_for_adoption(cx, next);
        }
        self.process(cx);
    }
}
