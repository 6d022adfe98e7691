//! The number, size and age of the files in a bucket or folder.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::limit;
use roundel_base::object::{BucketName, Object};
use roundel_proto::object::{ListRequest, ObjectError, Objects, Ring};

/// The key under which a computer's backup job reports its result, good or not.
pub const JOB_REPORT: &str = "roundel-report.txt";
/// A file that is dated later than this after now was written under a wrong clock.
pub(crate) const SKEW_MS_MAX: u64 = 3_600_000;

/// The sums of the pages that were listed so far.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Total {
    /// Folders do not count.
    pub files: u64,
    pub bytes: u64,
    /// The time at which the newest file was stored. Parts of backups do not count.
    pub written_ms: Option<u64>,
    /// The key after which the next page begins.
    pub next: Option<String>,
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
            let is_final = is_sign_of_backup(key) && !key.ends_with(".partial");
            let counts = is_final && object.time_ms <= now_ms.saturating_add(SKEW_MS_MAX);
            let is_file = !key.ends_with('/') || object.size() > 0;
            (is_file, object.size(), counts.then_some(object.time_ms))
        };
        let page = objects.list_with(bucket, &request, entry).await?;
        for (is_file, size, time_ms) in page.entries {
            self.files += u64::from(is_file);
            self.bytes = self.bytes.saturating_add(size);
            self.written_ms = self.written_ms.max(time_ms);
        }
        self.next = page.next;
        Ok(self.next.is_some())
    }
}

/// Returns whether a key is neither a folder nor a file that a file manager leaves in one.
pub(crate) fn is_content(key: &str) -> bool {
    let name = key.rsplit('/').next().unwrap_or_default();
    !(name.starts_with("._") || matches!(name, "" | ".DS_Store" | "Thumbs.db" | "desktop.ini"))
}

/// Returns whether the upload of this file shows that a backup has arrived. The files that a backup
/// program writes before its last one do not.
pub(super) fn is_sign_of_backup(key: &str) -> bool {
    let mut parts = key.rsplit('/');
    let [name, folder, parent] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let is_hash = |text: &str| text.len() >= 32 && text.bytes().all(|it| it.is_ascii_hexdigit());
    let is_part = matches!(folder, "index" | "keys") || matches!(parent, "data" | "chunks");
    let restic = folder == "locks" || name == "config" || (is_part && is_hash(name));
    let duplicati = name.contains(".dblock.") || name.contains(".dindex.");
    is_content(key) && !(restic || duplicati || key == JOB_REPORT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_file_of_a_backup_counts() {
        let is = |key: &str| is_sign_of_backup(&key.replace('#', &"0a".repeat(32)));
        let parts = [
            "data/0a/#",
            "pc/index/#",
            "keys/#",
            "locks/#",
            "chunks/0a/#",
            "b.dblock.zip",
            "trip/.DS_Store",
            "trip/",
        ];
        assert!(!parts.into_iter().any(is));
        let ends = [
            "pc/snapshots/#",
            "snapshots/pc/7",
            "d.dlist.zip",
            "data/26/a.jpg",
            "index/a",
        ];
        assert!(ends.into_iter().all(is));
    }
}
