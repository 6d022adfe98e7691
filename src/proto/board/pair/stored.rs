//! The right to serve alone must survive a restart. After a power cut, for example, the survivor
//! must go on, and its outdated peer must wait.
//!
//! The mandate on disk. A board uses it only once it is stored, and admits to it until it is
//! cleared.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Pair;
use crate::board::context::{Context, Notice, StorePurpose};
use crate::migrate;
use crate::roster::Roster;
use roundel_base::id::Id;
use roundel_base::pair::{META_MANDATE, META_WRITTEN, MandateCause};
use roundel_base::store::{Batch, Change, StoreId};
use roundel_base::time::Time;

/// The delay before a failed store is repeated.
const RETRY_TIME: Duration = Duration::from_secs(1);

/// The value of the meta [`META_MANDATE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mandate {
    pub(super) peer: Id,
    pub(super) cause: MandateCause,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Durable,
    Storing(StoreId),
    /// The store is repeated at this time.
    Failed(Time),
}

/// The mandate, and whether the disk agrees.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) mandate: Option<Mandate>,
    pub(super) may_be_on_disk: bool,
    progress: Progress,
}

impl Stored {
    /// Returns the mandate if it may be used.
    pub(super) fn durable(&self) -> Option<Mandate> {
        self.mandate.filter(|_| self.progress == Progress::Durable)
    }

    /// Stores the mandate and the board that lacks writes, if either changes.
    pub(super) fn save(&mut self, cx: &mut Context, mandate: Option<Mandate>, written: Option<Id>) {
        if (self.mandate, cx.pair.written_without) == (mandate, written) {
            return;
        }
        if std::mem::replace(&mut cx.pair.written_without, written) != written {
            cx.pair.compared.clear();
            // The end of a pass clears the record of the partition.
            cx.notify(Notice::HandoffWanted);
        }
        self.mandate = mandate;
        self.may_be_on_disk |= mandate.is_some();
        self.store(cx);
    }

    pub(super) fn retry(&mut self, cx: &mut Context) {
        if matches!(self.progress, Progress::Failed(at) if at <= cx.now.time) {
            self.store(cx);
        }
    }

    fn store(&mut self, cx: &mut Context) {
        let value = self.mandate.and_then(|it| postcard::to_vec(&it).ok());
        let (name, value) = (META_MANDATE, value.map(Bytes::from));
        let batch = Batch::new(vec![Change::Meta { name, value }, cx.written_meta()]);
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
        self.stored.mandate = metas
            .get(META_MANDATE)
            .and_then(|it| postcard::from_bytes(it).ok());
        self.stored.may_be_on_disk = self.stored.mandate.is_some();
        let written = metas
            .get(META_WRITTEN)
            .and_then(|it| it[..].try_into().ok());
        cx.pair.written_without = written.map(Id::from_bytes);
        self.may_be_misdated = written.is_some();
        let last = roster.and_then(|it| it.contact(&cx.me));
        if !last.is_some_and(migrate::knew_mandates) {
            // An older release has ignored the mandate, and may have met the peer since.
            self.stored.save(cx, None, written.map(Id::from_bytes));
        }
    }

    pub(in crate::board) fn on_stored(&mut self, cx: &mut Context, id: StoreId, is_durable: bool) {
        let stored = &mut self.stored;
        if stored.progress != Progress::Storing(id) {
            return;
        } else if is_durable {
            (stored.progress, stored.may_be_on_disk) =
                (Progress::Durable, stored.mandate.is_some());
        } else {
            (stored.progress, stored.mandate) = (Progress::Failed(cx.now.time + RETRY_TIME), None);
        }
        self.advance(cx);
    }
}
