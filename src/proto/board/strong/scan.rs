//! Scans of the ordinary items below `strong/`, which this part requests from its own board.

use roundel_base::call::{CallId, PageRequest};
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::strong::PREFIX;

use crate::board::context::{Context, Notice};

/// Requests the page that follows `after`. Returns the id of the call.
pub(super) fn request_page(cx: &mut Context, after: Option<Key>) -> CallId {
    let call = cx.out.internal_call();
    let page = PageRequest {
        prefix: PREFIX.into(),
        after,
        limit: limit::PAGE_ITEMS_MAX,
        ..PageRequest::default()
    };
    cx.notify(Notice::Scan { call, page });
    call
}
