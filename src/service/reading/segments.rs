//! Reads the segments of readings page by page, and removes them.

use bytes::Bytes;
use futures_util::future::try_join_all;

use roundel_base::call::{Call, CallError, Consistency, PageRequest, Reply};
use roundel_base::item::{Item, Key};
use roundel_base::limit;
use roundel_base::object::key;
use roundel_base::reading::segment::{self, SegmentName};
use roundel_base::version::Stamp;

use crate::BoardHandle;

/// The segments of a first page. Most queries need no more, and each further page is larger.
const FIRST_PAGE_ITEMS: usize = 32;
/// The removals that share their commits.
const REMOVALS_MAX: usize = 64;

/// A stored segment.
#[derive(Clone, Debug)]
pub struct Segment {
    /// Its own key.
    pub name: Key,
    /// The timestamp of its opening.
    pub opened: Stamp,
    /// The timestamp of its last change.
    pub changed: Stamp,
    /// The encoded readings.
    pub bytes: Bytes,
}

/// A walk over segments: by key, and for each key from the newest to the oldest.
#[derive(Debug)]
pub struct Segments {
    request: PageRequest,
    /// The text that the clients' keys begin with.
    prefix: String,
    is_exact: bool,
    /// Too many boards were offline to be sure that a page was complete.
    pub is_degraded: bool,
}

impl Segment {
    /// Returns the key whose readings it holds.
    pub fn key(&self) -> &str {
        self.name.client_key().unwrap_or_default()
    }
}

impl Segments {
    /// Begins a walk over the segments of the keys with a prefix.
    pub fn below(prefix: &str) -> Self {
        Segments {
            request: PageRequest {
                prefix: format!("{}{prefix}", segment::LETTER),
                after: Some(key::before(segment::LETTER)),
                limit: FIRST_PAGE_ITEMS,
                ..PageRequest::default()
            },
            prefix: prefix.to_owned(),
            is_exact: false,
            is_degraded: false,
        }
    }

    /// Begins a walk over the segments of one key.
    pub fn of_key(key: &Key) -> Self {
        let mut walk = Segments::below(key.as_str());
        (walk.request.prefix, walk.is_exact) = (segment::prefix_of(key.as_str()), true);
        walk
    }

    /// Skips the segments of a key that were opened after `latest`.
    pub fn skip_to(&mut self, key: &str, latest: Stamp) {
        let start = segment::start_at(key, latest);
        if let Some(after) = self.request.after.as_mut().filter(|it| **it < start) {
            (*after, self.request.limit) = (start, FIRST_PAGE_ITEMS);
        }
    }

    /// Returns whether the last page has been read.
    pub fn is_done(&self) -> bool {
        self.request.after.is_none()
    }

    /// Returns the next page, which may be empty, or `None` after the last.
    ///
    /// # Errors
    /// Those of a scan.
    pub async fn next(&mut self, board: &BoardHandle) -> Result<Option<Vec<Segment>>, CallError> {
        if self.is_done() {
            return Ok(None);
        }
        let Reply::Page {
            items,
            next,
            degraded,
            ..
        } = board.call(Call::ScanItems(self.request.clone())).await?
        else {
            return Err(CallError::Internal("a scan returned no page".into()));
        };
        self.is_degraded |= degraded;
        self.request.after = next;
        self.request.limit = (self.request.limit * 8).min(limit::PAGE_ITEMS_MAX);
        Ok(Some(Vec::from_iter(
            items.into_iter().filter_map(|it| self.select(it)),
        )))
    }

    /// Like [`Segments::next`], but fails if the page may lack a segment.
    ///
    /// # Errors
    /// Those of a scan.
    pub async fn next_complete(
        &mut self,
        board: &BoardHandle,
    ) -> Result<Option<Vec<Segment>>, CallError> {
        let page = self.next(board).await?;
        let reason = "too many boards are offline to find all readings; see `roundel status`";
        (!self.is_degraded)
            .then_some(page)
            .ok_or_else(|| CallError::unavailable(reason))
    }

    /// Returns whether the walk has no segment.
    pub(super) async fn finds_none(mut self, board: &BoardHandle) -> Result<bool, CallError> {
        while let Some(page) = self.next_complete(board).await? {
            if !page.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A client's key may contain NUL, so the scan's prefix alone can match other keys.
    fn select(&self, Item { key, record }: Item) -> Option<Segment> {
        let name = SegmentName::of(&key)?;
        let rest = name.key.strip_prefix(&self.prefix)?;
        let (opened, is_wanted) = (name.opened, rest.is_empty() || !self.is_exact);
        is_wanted.then_some(Segment {
            name: key,
            opened,
            changed: record.version.stamp,
            bytes: record.value?.bytes().clone(),
        })
    }
}

/// Removes segments.
pub(super) async fn remove(board: &BoardHandle, segments: &[Segment]) -> Result<(), CallError> {
    for batch in segments.chunks(REMOVALS_MAX) {
        let removals = batch.iter().map(|it| Call::Remove {
            key: it.name.clone(),
            consistency: Consistency::Quorum,
        });
        try_join_all(removals.map(|call| board.call(call))).await?;
    }
    Ok(())
}
