//! Loads the log and the keys from disk: at startup, and again after a failed write.

use std::time::Duration;

use bytes::Bytes;

use roundel_base::limit;
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::time::Time;

use super::reader::RowReader;
use super::{NewerLayout, Storage, Voter, store};
use crate::board::context::{Context, LoadPurpose, StorePurpose};
use crate::board::strong::client::Client;
use crate::board::strong::{CHECK_IN_TIMEOUT, Strong};
use crate::consensus::DurableState;
use crate::consensus::state::{Damaged, State};

/// The delay before loading again after a failed read or write.
const RELOAD_DELAY: Duration = Duration::from_secs(1);
/// The source of this module's log lines. Users filter by it, so it does not follow the file name.
const LOG_TARGET: &str = "roundel_proto::board::strong::read";

/// The state of a load after a page of rows.
#[derive(Debug)]
enum Progress {
    /// The next page is requested, or no load is running.
    Pending,
    /// The read failed, and the load starts again after a delay.
    Failed,
    /// All rows are read, or one of them was damaged.
    Finished(Result<Box<RowReader>, Damaged>),
}

/// Tracks whether the state on disk is known, and reads it page by page if it is not.
#[derive(Debug, Default)]
pub(in crate::board) struct Loader {
    /// The state on disk is unknown. Until it is loaded this board neither votes nor reports a log.
    is_stale: bool,
    /// The rows so far, while a load is running.
    reader: Option<Box<RowReader>>,
    retry_at: Option<Time>,
}

impl Loader {
    pub(in crate::board) fn is_loaded(&self) -> bool {
        !self.is_stale
    }

    /// Marks the state on disk as unknown. It is loaded when it is next needed.
    pub(in crate::board) fn invalidate(&mut self) {
        self.is_stale = true;
    }

    /// Marks the state on disk as unknown, and schedules a load.
    pub(in crate::board) fn reload_later(&mut self, now: Time) {
        self.is_stale = true;
        self.retry_at = Some(now + RELOAD_DELAY);
    }

    /// Starts a load if one is needed, and none is running or scheduled.
    pub(in crate::board) fn start(&mut self, cx: &mut Context) {
        if self.is_stale && self.reader.is_none() && self.retry_at.is_none() {
            self.request_page(cx, Box::default());
        }
    }

    pub(in crate::board) fn handle_timeout(&mut self, cx: &mut Context) {
        if self.retry_at.take_if(|at| *at <= cx.now.time).is_some() {
            self.start(cx);
        }
    }

    pub(in crate::board) fn due(&self) -> Option<Time> {
        self.retry_at
    }

    pub(in crate::board) fn check_invariants(&self) {
        assert!(
            self.is_stale || self.reader.is_none(),
            "a partial load is never used"
        );
    }

    fn request_page(&mut self, cx: &mut Context, reader: Box<RowReader>) {
        let (after, bytes_max) = (reader.last_row(), limit::PAGE_BYTES_MAX);
        cx.load(Load::Rows { after, bytes_max }, LoadPurpose::StrongRows);
        self.reader = Some(reader);
    }

    fn handle_page(&mut self, cx: &mut Context, result: Result<Loaded, StoreError>) -> Progress {
        let Some(mut reader) = self.reader.take() else {
            return Progress::Pending;
        };
        let Ok(Loaded::Rows { rows, more }) = result else {
            self.reload_later(cx.now.time);
            return Progress::Failed;
        };
        let added = reader.add_rows(rows);
        if added.is_ok() && more {
            self.request_page(cx, reader);
            return Progress::Pending;
        }
        self.is_stale = false;
        Progress::Finished(added.map(|()| reader))
    }
}

impl Storage {
    /// Reconciles the metadata with the header of the loaded log. Returns `false` if the log is
    /// from an earlier epoch, which makes it void.
    fn reconcile_epoch(&mut self) -> bool {
        let meta = &mut self.meta;
        let Some(header) = self.header.as_ref().filter(|it| meta.ring == Some(it.ring)) else {
            return true;
        };
        let is_current = header.epoch >= meta.epoch;
        // A write that reported a failure may still have stored the log of a new group.
        (meta.is_founded, meta.epoch) = (true, meta.epoch.max(header.epoch));
        is_current
    }
}

impl Strong {
    /// Restores the metadata once the store is open, and starts to load the log. A damaged store
    /// may hold an outdated log, which must not vote.
    pub(in crate::board) fn open(
        &mut self,
        cx: &mut Context,
        meta: Option<&Bytes>,
        is_damaged: bool,
    ) {
        let Some(meta) = meta else {
            return;
        };
        match Storage::from_meta(meta) {
            Err(NewerLayout) => self.needs_update = true,
            Ok(storage) => {
                self.storage = storage;
                if is_damaged {
                    store(
                        cx,
                        vec![self.storage.mark_damaged()],
                        StorePurpose::StrongMeta,
                    );
                }
                self.loader.invalidate();
                self.loader.start(cx);
            }
        }
    }

    /// Stops voting after a rollback, and loads the log again as that of a damaged store. The
    /// check-in does not suffice: it ends while this board has no links.
    pub(in crate::board) fn handle_rollback(&mut self, cx: &mut Context) {
        if self.storage.header.is_none() && self.loader.is_loaded() {
            return;
        }
        self.step_down(cx);
        self.voter = None;
        let mark = vec![self.storage.mark_damaged()];
        store(cx, mark, StorePurpose::StrongMeta);
        self.loader.reload_later(cx.now.time);
        self.process(cx);
    }

    /// Handles a page of rows from the store.
    pub(in crate::board) fn handle_rows(
        &mut self,
        cx: &mut Context,
        result: Result<Loaded, StoreError>,
    ) {
        let loaded = match self.loader.handle_page(cx, result) {
            Progress::Pending => return,
            Progress::Failed => return self.arm_timer(cx),
            Progress::Finished(reader) => reader.and_then(|it| it.finish(&mut self.storage)),
        };
        let is_current = self.storage.reconcile_epoch();
        match if is_current { loaded } else { Err(Damaged) } {
            Ok(None) => {}
            Ok(Some(log)) => match self.former {
                Some(former) => self.retire_former_log(cx, log, former),
                None => self.restore_voter(cx, log),
            },
            Err(error) => {
                tracing::debug!(
                    target: LOG_TARGET,
                    %error,
                    "resetting the log of the strong keys"
                );
                self.storage.clear(cx);
            }
        }
        if self.former.take().is_some() {
            // What the former identity has granted or seen does not bind this board.
            self.storage.meta = Default::default();
            self.storage.save_meta(cx, StorePurpose::StrongMeta);
        }
        if self.has_parted {
            self.retire_own_log_when_loaded(cx);
        }
        self.process(cx);
    }

    fn restore_voter(&mut self, cx: &mut Context, log: (DurableState, State)) {
        let epoch = self.storage.header.as_ref().map_or(0, |it| it.epoch);
        let others = cx.member_ids();
        self.voter = Some(Box::new(Voter::start(cx, log, epoch, others)));
        self.check_in_deadline = Some(cx.now.time + CHECK_IN_TIMEOUT);
        // Calls may have arrived during the load.
        self.with_client(cx, Client::send_unsent);
    }
}
