//! Entry points for calls on strong keys, which become requests of the client.

use std::time::Duration;

use roundel_base::call::{
    Call, CallError, CallId, PageRequest, Rejection, StrongCall, Unavailability,
};
use roundel_base::strong::PREFIX;
use roundel_base::strong::request::Revision;
use roundel_wire::peer::strong::ClientOp;

use super::Strong;
use super::client::{self, ReplyKind, Submission};
use crate::board::context::{Context, Notice};

/// How long a scan waits for a page of strong keys.
const SCAN_TIMEOUT: Duration = Duration::from_secs(3);

impl Strong {
    /// Starts a put, get or remove of a strong key.
    pub(in crate::board) fn handle_key_call(
        &mut self,
        cx: &mut Context,
        id: CallId,
        call: &Call,
    ) -> Result<(), CallError> {
        let submission = Submission::for_key_call(id, call)?;
        self.check_available(cx)?;
        self.follow_ring(cx);
        self.check_merged(cx)?;
        self.submit(cx, submission)?;
        self.process(cx);
        Ok(())
    }

    /// Starts a call that exists only for strong keys, such as a transaction, a watch or a lock.
    pub(in crate::board) fn handle_strong_call(
        &mut self,
        cx: &mut Context,
        id: CallId,
        call: StrongCall,
    ) -> Result<(), CallError> {
        self.check_available(cx)?;
        self.follow_ring(cx);
        if cx.is_partial() {
            return Err(Rejection::StrongKeysNeedFullMode.into());
        }
        if !matches!(call, StrongCall::State) {
            self.check_merged(cx)?;
        }
        match call {
            // Without a quorum the request would only time out, so the local state is reported.
            StrongCall::State if !self.voters_view(cx).can_decide => {
                let stats = self.voter.as_ref().map(|voter| voter.stats());
                let reply = self.state_reply(cx, stats.unwrap_or_default());
                cx.out.answer(id, Ok(reply));
            }
            StrongCall::Etcd(call) if let Err(error) = call.check() => {
                let reply = client::etcd_reply(cx, Revision::default(), Err(error));
                cx.out.answer(id, reply);
            }
            call => {
                let submission = Submission::for_strong_call(cx, id, call)?;
                self.submit(cx, submission)?;
                self.process(cx);
            }
        }
        Ok(())
    }

    /// Returns whether a page of a scan has to include strong keys. This board's own scans for
    /// ordinary items below `strong/` do not.
    pub(in crate::board) fn covers_page(&self, call: CallId, page: &PageRequest) -> bool {
        let has_group = self.storage.meta.is_founded || !self.known_voters().boards.is_empty();
        let prefix = page.prefix.as_str();
        let overlaps = prefix.starts_with(PREFIX) || PREFIX.starts_with(prefix);
        has_group && overlaps && ![self.adoption_scan, self.strays.scan()].contains(&Some(call))
    }

    /// Requests the strong keys for a page of a scan. They arrive as [`Notice::StrongPage`].
    pub(in crate::board) fn scan_page(&mut self, cx: &mut Context, scan: u64, page: PageRequest) {
        let is_below = page.prefix.starts_with(PREFIX);
        let prefix = if is_below { page.prefix } else { PREFIX.into() };
        let op = match page.is_reverse {
            true => ClientOp::ListReverse {
                prefix,
                before: page.before,
            },
            false => ClientOp::Watch {
                prefix,
                since: None,
                after: page.after,
                wait_ms: 0,
            },
        };
        let submission = Submission::internal(ReplyKind::Scan(scan), op, SCAN_TIMEOUT);
        if self.check_merged(cx).is_err() || self.submit(cx, submission).is_err() {
            cx.notify(Notice::StrongPage { scan, page: None });
        }
        self.process(cx);
    }

    /// Refuses a call while the keys of this board's former ring are on their way into the new one.
    /// They would seem to be missing, and a write on that condition would replace them.
    fn check_merged(&self, cx: &Context) -> Result<(), CallError> {
        let is_merging = self.retirement.has_keys() && self.retirement.blocked_keys().is_none();
        match is_merging && !cx.is_partial() {
            true => Err(Unavailability::Busy.into()),
            false => Ok(()),
        }
    }

    fn check_available(&self, cx: &Context) -> Result<(), CallError> {
        cx.check_ring()?;
        match self.needs_update {
            true => Err(Unavailability::StrongKeysTooNew.into()),
            false => Ok(()),
        }
    }
}
