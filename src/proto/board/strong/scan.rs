//! Scans of the ordinary items below `strong/`, which this part requests from its own board.

use roundel_base::call::{CallError, CallId, PageRequest, Reply};
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::strong::PREFIX;

use crate::board::context::{Context, Notice};

/// Set in the id of a call that no client made.
const INTERNAL_CALL_BIT: u64 = 1 << 63;

/// Requests the page that follows `after`. Returns the id for [`take_page`].
pub(super) fn request_page(cx: &mut Context, after: Option<Key>) -> CallId {
    let call = CallId(INTERNAL_CALL_BIT | cx.out.next_id());
    let page = PageRequest {
        prefix: PREFIX.into(),
        after,
        limit: limit::PAGE_ITEMS_MAX,
    };
    cx.notify(Notice::Scan { call, page });
    call
}

/// Removes the result of a request from the outbox, if it has arrived.
pub(super) fn take_page(cx: &mut Context, call: CallId) -> Option<Result<Reply, CallError>> {
    let answers = &mut cx.out.answers;
    let position = answers.iter().position(|answer| answer.call == call)?;
    answers.remove(position).map(|answer| answer.result)
}
