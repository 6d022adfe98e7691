//! Dispatches the calls that serve files: those on own keys, and [`FileCall`]s.

use super::Board;
use roundel_base::call::{Call, CallError, CallId, Coverage, Rejection, Reply, Unavailability};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::object::{FileCall, FileReply};
use roundel_base::version::{Stamp, Version};

/// Returns whether a call reads or writes own keys.
pub(super) fn uses_own_keys(call: &Call) -> bool {
    match call {
        Call::Put { key, .. } | Call::Get { key, .. } | Call::Remove { key, .. } => key.is_own(),
        Call::ScanItems(page) => page.after.as_ref().is_some_and(Key::is_own),
        Call::File(FileCall::ReadStrictly(_) | FileCall::WriteStrictly(_)) => true,
        _ => false,
    }
}

impl Board {
    pub(super) fn call_file(
        &mut self,
        id: CallId,
        call: FileCall,
    ) -> Result<Option<Reply>, CallError> {
        let cx = &mut self.cx;
        let reply = match call {
            FileCall::Raise => return self.files.raise_ring(cx, id, None),
            FileCall::Usage => return self.files.ask_usage(cx, id, false),
            FileCall::Hold { extents, last } => {
                return self.files.hold(cx, &extents, last).map(Some);
            }
            FileCall::ReadStrictly(key) => return self.bucket.read_strictly(cx, id, key),
            FileCall::WriteStrictly(item) => {
                if let Some(value) = &item.record.value {
                    self.files.note_write(cx, &item.key, value);
                }
                return self.bucket.write_strictly(cx, id, item);
            }
            FileCall::NoteGarbage => {
                self.files.note_garbage(cx);
                return Ok(Some(Reply::Done));
            }
            FileCall::NextVersion(floor) => {
                let floor = floor.map_or(Stamp(0), |floor| floor.stamp);
                if !cx.is_future(floor) {
                    cx.clock.observe_high_water(floor);
                }
                let version = cx.next_version();
                let stamp = version.stamp.max(floor.next());
                FileReply::Version(Version { stamp, ..version })
            }
            FileCall::PeerTime => FileReply::PeerTime(cx.peer_clocks.median_ms(cx.now.time, None)),
        };
        Ok(Some(Reply::File(reply)))
    }

    /// Answers a call on own keys in a ring that is not raised. It has none, and its boards may not
    /// understand them.
    pub(super) fn answer_without_files(&mut self, call: &Call) -> Result<Reply, CallError> {
        let cx = &mut self.cx;
        cx.check_ring()?;
        if cx.is_partial() {
            return Err(Rejection::FilesNeedFullMode.into());
        }
        let is_certain =
            !cx.is_behind() && cx.offline_storage_peers().len() <= cx.missing_boards_max();
        match call {
            Call::Get { .. } if is_certain => Err(CallError::NotFound),
            Call::File(FileCall::ReadStrictly(_)) if is_certain => {
                Ok(Reply::File(FileReply::Record(None)))
            }
            Call::Remove { .. } if is_certain => Ok(Reply::Written {
                node: cx.me,
                version: Version {
                    stamp: Stamp(0),
                    node: Id::ZERO,
                },
                existed: false,
                coverage: Coverage::default(),
            }),
            Call::ScanItems(_) if is_certain => Ok(Reply::Page {
                items: Vec::new(),
                next: None,
                degraded: false,
                leased: Default::default(),
            }),
            _ => Err(Unavailability::FilesUnknown.into()),
        }
    }
}
