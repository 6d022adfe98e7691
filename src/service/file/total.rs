//! The number, size and age of the files in a bucket or folder.

use serde::Serialize;

use roundel_base::limit;
use roundel_base::object::{BucketName, Object};
use roundel_proto::object::{ListRequest, ObjectError, Objects, Ring};

/// A file that is dated later than this after now was written under a wrong clock.
const SKEW_MS_MAX: u64 = 3_600_000;

/// The sums of the pages that were listed so far.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Total {
    pub(super) files: u64,
    pub(super) bytes: u64,
    /// The time at which the newest file was stored.
    pub(crate) written_ms: Option<u64>,
    /// The key after which the next page begins.
    pub(super) next: Option<String>,
}

impl Total {
    /// Adds the next page. Returns whether another follows.
    pub(crate) async fn add_page<R: Ring>(
        &mut self,
        objects: &Objects<R>,
        bucket: &BucketName,
        prefix: &str,
        now_ms: u64,
    ) -> Result<bool, ObjectError> {
        let request = ListRequest {
            prefix: prefix.to_owned(),
            after: self.next.take(),
            ..ListRequest::first(limit::PAGE_ITEMS_MAX)
        };
        let entry = |key: &str, object: Object| {
            // restic writes a lock even for a backup that fails.
            let is_lock = key.rsplit('/').nth(1) == Some("locks");
            let counts = !is_lock && object.time_ms <= now_ms.saturating_add(SKEW_MS_MAX);
            (object.size(), counts.then_some(object.time_ms))
        };
        let page = objects.list_with(bucket, &request, entry).await?;
        for (size, time_ms) in page.entries {
            self.files += 1;
            self.bytes = self.bytes.saturating_add(size);
            self.written_ms = self.written_ms.max(time_ms);
        }
        self.next = page.next;
        Ok(self.next.is_some())
    }
}
