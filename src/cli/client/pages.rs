//! Pagination over the results of `list_items` and `scan_items`.

use serde::Serialize;

use super::item::{Text, TypedItem};
use super::rpc::Client;
use crate::failure::Failure;
use roundel_base::limit;
use roundel_service::method::bucket::{Item, Page};

/// Selects the items to page through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// The items in the board's own bucket.
    List,
    /// The items of the whole ring.
    Scan,
}

/// The bounds and the order of a listing.
#[derive(Debug, Default, Serialize, clap::Args)]
pub struct Range {
    /// List only the keys that sort after this one.
    #[arg(long, value_name = "KEY")]
    #[serde(skip_serializing_if = "Option::is_none")]
    after: Option<String>,
    /// List only the keys that sort before this one.
    #[arg(long, value_name = "KEY")]
    #[serde(skip_serializing_if = "Option::is_none")]
    before: Option<String>,
    /// Start with the last key, and list in descending order.
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    reverse: bool,
}

#[derive(Serialize)]
struct Params<'a> {
    prefix: &'a str,
    limit: usize,
    #[serde(flatten)]
    range: &'a Range,
}

/// A cursor over the pages of a list or a scan.
#[derive(Debug)]
pub struct Pages {
    method: Method,
    prefix: String,
    remaining: usize,
    range: Range,
    done: bool,
    /// Whether a board was offline for any page, so that items may be missing.
    pub degraded: bool,
}

impl Pages {
    /// Creates a cursor over at most `limit` items whose key starts with `prefix`.
    pub fn new(method: Method, prefix: String, limit: Option<usize>) -> Self {
        Pages {
            method,
            prefix,
            remaining: limit.unwrap_or(usize::MAX),
            range: Range::default(),
            done: false,
            degraded: false,
        }
    }

    /// Restricts the cursor to a range.
    #[must_use]
    pub fn within(self, range: Range) -> Self {
        Pages { range, ..self }
    }

    /// Fetches the items of the next page. Returns `None` after the last page.
    ///
    /// # Errors
    /// Fails if the call fails. Calling again retries the same page.
    pub(crate) async fn next(
        &mut self,
        client: &mut Client,
    ) -> Result<Option<Vec<TypedItem>>, Failure> {
        if self.done || self.remaining == 0 {
            return Ok(None);
        }
        let params = Params {
            prefix: &self.prefix,
            limit: self.remaining.min(limit::PAGE_ITEMS_MAX),
            range: &self.range,
        };
        let name = match self.method {
            Method::List => "list_items",
            Method::Scan => "scan_items",
        };
        let mut page: Page<Item<Text>> = client.call_as(name, &params).await?;
        page.items.truncate(self.remaining);
        self.remaining -= page.items.len();
        self.degraded |= page.degraded == Some(true);
        let cursor = match self.range.reverse {
            true => &mut self.range.before,
            false => &mut self.range.after,
        };
        // A cursor that does not advance would request the same page forever.
        self.done = page.next.is_none() || page.next == *cursor;
        *cursor = page.next;
        Ok(Some(page.items.into_iter().map(Into::into).collect()))
    }
}
