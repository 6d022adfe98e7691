//! Dispatches the calls that serve files: those on own keys, and [`FileCall`]s.

use crate::board::Board;
use crate::board::context::LoadPurpose;
use crate::session::Format;
use roundel_base::call::{
    Call, CallError, CallId, Consistency, Coverage, Rejection, Reply, Unavailability,
};
use roundel_base::id::Id;
use roundel_base::item::{Key, Record};
use roundel_base::object::history::{self, HistoryCall};
use roundel_base::object::{FileCall, FileReply, key};
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::version::{Stamp, Version};

/// Returns whether a call reads or writes own keys.
pub(super) fn uses_own_keys(call: &Call) -> bool {
    match call {
        Call::Put { key, .. } | Call::Get { key, .. } | Call::Remove { key, .. } => key.is_own(),
        Call::ScanItems(page) => page.after.as_ref().is_some_and(Key::is_own),
        Call::File(FileCall::ReadStrictly(_) | FileCall::WriteStrictly(_)) => true,
        Call::File(FileCall::History(HistoryCall::WriteAt(_))) => true,
        _ => false,
    }
}

/// Returns whether a get asks the nearest replica about the history of a bucket.
pub(super) fn reads_history_record(key: &Key, consistency: Consistency) -> bool {
    consistency == Consistency::One && key::rest(key, history::RECORDS).is_some()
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
            FileCall::History(call) => return self.call_history(id, call),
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

    fn call_history(&mut self, id: CallId, call: HistoryCall) -> Result<Option<Reply>, CallError> {
        let cx = &mut self.cx;
        match call {
            HistoryCall::Raise => self.files.raise_for_history(cx, id, Format::History),
            HistoryCall::RecentUsage => self.files.recent_usage(cx, id),
            HistoryCall::Role(key) => {
                let role = self.files.role(cx, &key);
                Ok(Some(Reply::File(FileReply::Role(role))))
            }
            HistoryCall::WriteAt(item) => {
                if let Some(value) = &item.record.value {
                    self.files.note_write(cx, &item.key, value);
                }
                self.bucket.write_at(cx, id, item)
            }
            HistoryCall::ReadAlone(key) if cx.may_write_alone() => {
                self.bucket.read_alone(cx, id, key)
            }
            HistoryCall::ReadAlone(_) => Err(Unavailability::FilesUnknown.into()),
        }
    }

    /// Reads a record about the history of a bucket. Such a record is written to all its replicas,
    /// so one that has lost nothing can tell that there is none.
    pub(super) fn read_nearest(
        &mut self,
        id: CallId,
        key: Key,
    ) -> Result<Option<Reply>, CallError> {
        let cx = &mut self.cx;
        if !cx.files.has_history {
            return Err(CallError::NotFound);
        }
        let sets = cx.view().map(|view| view.copy_sets(&key.point()).sets);
        let is_replica = sets.is_some_and(|sets| sets.iter().all(|set| set.contains(&cx.me)));
        let may_lack = cx.is_behind() || cx.is_resyncing || cx.is_discarding || cx.data.is_in_doubt;
        if cx.may_write_alone() {
            return self.bucket.read_alone(cx, id, key);
        } else if is_replica && !may_lack && !cx.data.has_failed {
            cx.load(Load::Item(key.clone()), LoadPurpose::OwnRecord(id, key));
            return Ok(None);
        }
        self.bucket.get(cx, id, key, Consistency::Quorum)
    }

    /// Answers a read from this board's store. If that has failed, the replicas are asked.
    pub(super) fn on_own_record(
        &mut self,
        id: CallId,
        key: Key,
        loaded: Result<Loaded, StoreError>,
    ) {
        let Ok(Loaded::Item(record)) = loaded else {
            let consistency = Consistency::Quorum;
            return self.run_call(id, Call::Get { key, consistency });
        };
        let found = record.and_then(|Record { version, value }| {
            if !self.cx.is_future(version.stamp) {
                self.cx.clock.observe_high_water(version.stamp);
            }
            Some(Reply::Value {
                value: value?,
                version,
                coverage: Coverage::default(),
            })
        });
        self.cx.out.answer(id, found.ok_or(CallError::NotFound));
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
