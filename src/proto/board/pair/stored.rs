//! The mark on disk. A board uses it only once it is stored, and admits to it until it is cleared.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Pair;
use crate::board::context::{Context, Notice, StorePurpose};
use crate::roster::Roster;
use crate::session::VERSION_FLOORS;
use roundel_base::id::Id;
use roundel_base::pair::{META_MARK, META_WRITTEN, MarkCause};
use roundel_base::store::{Batch, Change, StoreId};
use roundel_base::time::Time;

/// The delay before a failed store is repeated.
const RETRY_TIME: Duration = Duration::from_secs(1);

/// The value of the meta [`META_MARK`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mark {
    pub(super) peer: Id,
    pub(super) cause: MarkCause,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Durable,
    Storing(StoreId),
    /// The store is repeated at this time.
    Failed(Time),
}

/// The mark, and whether the disk agrees.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) mark: Option<Mark>,
    pub(super) may_be_on_disk: bool,
    progress: Progress,
}

impl Stored {
    /// Returns the mark if it may be used.
    pub(super) fn durable(&self) -> Option<Mark> {
        self.mark.filter(|_| self.progress == Progress::Durable)
    }

    /// Stores the mark and the board that lacks writes, if either changes.
    pub(super) fn save(&mut self, cx: &mut Context, mark: Option<Mark>, written: Option<Id>) {
        if (self.mark, cx.pair.written_without) == (mark, written) {
            return;
        }
        if std::mem::replace(&mut cx.pair.written_without, written) != written {
            cx.pair.compared.clear();
            // The end of a pass clears the record of the partition.
            cx.notify(Notice::HandoffWanted);
        }
        self.mark = mark;
        self.may_be_on_disk |= mark.is_some();
        self.store(cx);
    }

    pub(super) fn retry(&mut self, cx: &mut Context) {
        if matches!(self.progress, Progress::Failed(at) if at <= cx.now.time) {
            self.store(cx);
        }
    }

    fn store(&mut self, cx: &mut Context) {
        let value = self.mark.and_then(|it| postcard::to_allocvec(&it).ok());
        let (name, value) = (META_MARK, value.map(Bytes::from));
        let batch = Batch {
            changes: vec![Change::Meta { name, value }, cx.written_meta()],
            ..Batch::default()
        };
        self.progress = Progress::Storing(cx.store(batch, StorePurpose::Pair));
    }
}

impl Pair {
    /// Restores the stored state. The roster shows which release has last used the store.
    pub(in crate::board) fn open(
        &mut self,
        cx: &mut Context,
        metas: &BTreeMap<String, Bytes>,
        roster: Option<&Roster>,
    ) {
        self.checked = Some(cx.now);
        self.stored.mark = metas
            .get(META_MARK)
            .and_then(|it| postcard::from_bytes(it).ok());
        self.stored.may_be_on_disk = self.stored.mark.is_some();
        let written = metas
            .get(META_WRITTEN)
            .and_then(|it| it[..].try_into().ok());
        cx.pair.written_without = written.map(Id::from_bytes);
        let last = roster.and_then(|it| it.contact(&cx.me));
        if !last.is_some_and(|it| it.lists_protocol(VERSION_FLOORS)) {
            // An older release has ignored the mark, and may have met the peer since.
            self.stored.save(cx, None, written.map(Id::from_bytes));
        }
    }

    pub(in crate::board) fn on_stored(&mut self, cx: &mut Context, id: StoreId, is_durable: bool) {
        let stored = &mut self.stored;
        if stored.progress != Progress::Storing(id) {
            return;
        } else if is_durable {
            (stored.progress, stored.may_be_on_disk) = (Progress::Durable, stored.mark.is_some());
        } else {
            (stored.progress, stored.mark) = (Progress::Failed(cx.now.time + RETRY_TIME), None);
        }
        self.advance(cx);
    }
}
