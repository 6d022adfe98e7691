//! Remembers the files in which a download found a block that no board has.
//!
//! The list is kept in memory by the board that served the download. Each entry is checked again
//! when it is reported, since the file may have been deleted, replaced or repaired.

use std::collections::VecDeque;
use std::sync::Mutex;

use roundel_base::call::Call;
use roundel_base::object::{BucketName, ObjectName};
use roundel_base::sync::lock;
use roundel_proto::object::ObjectError;

use crate::Service;

/// Files that are remembered. The oldest entry makes room for a new one.
const DAMAGED_FILES_MAX: usize = 16;

/// Damaged files, each with the position of a lost byte.
#[derive(Default)]
pub(super) struct Damaged(Mutex<VecDeque<(ObjectName, u64)>>);

impl Service {
    /// Returns the buckets with a file that is known to be damaged, sorted by name.
    pub(crate) async fn damaged_buckets(&self) -> Vec<BucketName> {
        let (objects, damaged) = (self.objects(), &self.shared.files.damaged.0);
        let suspects = lock(damaged).clone();
        let mut buckets = Vec::new();
        for (name, offset) in suspects {
            let read = match objects.get(&name).await {
                Ok(object) => objects.reader(&object, offset..offset + 1).next(1).await,
                Err(error) => Err(error),
            };
            match read {
                Ok(_) | Err(ObjectError::NoSuchKey | ObjectError::NoSuchBucket) => {
                    lock(damaged).retain(|(known, _)| *known != name);
                }
                Err(_) => buckets.push(name.bucket().clone()),
            }
        }
        buckets.sort();
        buckets.dedup();
        buckets
    }

    /// Records that no board has the byte of a file at `offset`, and starts an audit of all files.
    pub async fn report_lost_block(&self, name: &ObjectName, offset: u64) {
        let _ = self.board.call(Call::Audit).await;
        let mut damaged = lock(&self.shared.files.damaged.0);
        damaged.retain(|(known, _)| known != name);
        if damaged.len() == DAMAGED_FILES_MAX {
            damaged.pop_front();
        }
        damaged.push_back((name.clone(), offset));
    }
}
