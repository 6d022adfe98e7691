//! Dispatches the results of loads and stores to the parts that requested them.

use crate::board::context::{LoadPurpose, StorePurpose};
use crate::board::{Board, trust};
use roundel_base::integrity::DiskEvent;
use roundel_base::store::{LoadId, Loaded, Outcome, StoreError, StoreId};
use roundel_base::time::Now;

impl Board {
    /// Handles something that the store has noticed by itself.
    pub fn handle_disk_event(&mut self, now: Now, event: DiskEvent) {
        self.cx.now = now;
        self.integrity.handle_disk_event(&mut self.cx, event);
        self.settle();
    }

    /// Handles the result of a `Load`.
    // Long function: one arm for each purpose.
    pub fn handle_loaded(&mut self, now: Now, id: LoadId, result: Result<Loaded, StoreError>) {
        self.cx.now = now;
        let cx = &mut self.cx;
        let Some(purpose) = cx.loads.remove(&id) else {
            return;
        };
        match purpose {
            LoadPurpose::LocalRead(operation) => self.bucket.on_local_read(cx, operation, result),
            LoadPurpose::PeerRead { from, operation } => {
                self.bucket.answer_read(cx, from, operation, result);
            }
            LoadPurpose::List(call) => self.bucket.on_list_loaded(cx, call, result),
            LoadPurpose::PeerList { from, call } => self.bucket.answer_list(cx, from, call, result),
            LoadPurpose::PeerDiffering {
                from,
                call,
                peer_page,
            } => self
                .bucket
                .on_heads_loaded(cx, from, call, peer_page, result),
            LoadPurpose::PeerValue {
                task,
                position,
                key,
            } => self.bucket.on_value_loaded(cx, task, position, key, result),
            LoadPurpose::ScanLocal(scan) => self.bucket.on_local_page(cx, scan, result),
            LoadPurpose::HandoffPage => self.repair.on_handoff_page(cx, result),
            LoadPurpose::HandoffItem(operation) => {
                self.repair.on_handoff_item(cx, operation, result)
            }
            LoadPurpose::Discard => self.repair.discard_page(cx, result),
            LoadPurpose::VersionCheck { task, position } => {
                self.bucket.on_version_loaded(cx, task, position, result)
            }
            LoadPurpose::SyncBegin(operation) => self.repair.on_tree_loaded(cx, operation, result),
            LoadPurpose::SyncAnswer {
                from,
                operation,
                request,
                names_ranges,
            } => {
                let asked = (from, operation, names_ranges);
                self.repair.answer_sync(cx, asked, &request, result)
            }
            LoadPurpose::TombstoneCount => self.repair.on_tombstone_count(cx, result),
            LoadPurpose::TombstonePage => self.repair.on_tombstone_page(cx, result),
            LoadPurpose::Restamp(key) => self.bucket.on_restamp_loaded(cx, key, result),
            LoadPurpose::Expiry => self.bucket.on_expiry_page(cx, result),
            LoadPurpose::Sweep => self.scheduler.on_sweep_page(cx, result),
            LoadPurpose::Scan { leader, cycle } => {
                self.files.on_scan_loaded(cx, (leader, cycle), result)
            }
            LoadPurpose::OwnRecord(call, key) => self.on_own_record(call, key, result),
            LoadPurpose::Usage { from } => self.files.on_usage_loaded(cx, from, result),
            LoadPurpose::Data(purpose) => self.integrity.handle_loaded(cx, purpose, result),
            LoadPurpose::Rescue(number) => self.pair.rescue.on_loaded(cx, number, result),
            LoadPurpose::Weight => self.on_weight_loaded(result),
            LoadPurpose::StrongRows => self.strong.handle_rows(cx, result),
        }
        self.settle();
    }

    /// Handles the result of a `Batch`.
    // Long function: one arm for each purpose.
    pub fn handle_stored(
        &mut self,
        now: Now,
        id: StoreId,
        result: Result<Vec<Outcome>, StoreError>,
    ) {
        self.cx.now = now;
        let cx = &mut self.cx;
        let Some(purpose) = cx.stores.remove(&id) else {
            return;
        };
        let commits = cx.commits.remove(&id);
        if let Some(commits) = commits.filter(|_| !result.as_ref().is_err_and(|it| it.is_clean())) {
            self.bucket.track_deadlines(cx, &commits);
            self.follow.on_commits(cx, commits);
        }
        let write = match &purpose {
            StorePurpose::LocalWrite { accepted, .. }
            | StorePurpose::PeerWrite { accepted, .. } => Some(accepted),
            _ => None,
        };
        if result.is_ok() {
            self.integrity.note_commit(cx);
            if write.is_some() {
                cx.spin_up.note_write(now.time);
            }
        }
        if let Err(error) = &result {
            if !error.is_clean() {
                self.pair.start_waiting(cx);
            }
            self.links.drop_waiting_for(id);
            self.integrity.on_store_failed(cx, write.map(|it| it.stamp));
        } else if write.is_some_and(|it| it.key.is_own()) {
            self.integrity.on_file_item(cx);
        }
        // The write is the last change of its batch. A restamped write first drops the old version.
        let outcome = result.map(|outcomes| outcomes.last().copied().unwrap_or(Outcome::Stored));
        self.bucket.check_future_stamp(cx, &purpose, &outcome);
        match purpose {
            StorePurpose::LocalWrite {
                operation,
                attempt,
                accepted,
            } => {
                self.repair.on_item_stored(cx, accepted);
                self.bucket.on_local_write(cx, operation, attempt, outcome);
            }
            StorePurpose::PeerWrite {
                from,
                operation,
                accepted,
            } => {
                self.repair.on_item_stored(cx, accepted);
                self.bucket.answer_write(cx, from, operation, outcome);
            }
            StorePurpose::Roster => self.member.on_roster_stored(cx, id, outcome.map(|_| ())),
            StorePurpose::Dropped(count) => {
                self.repair.on_items_dropped(cx, outcome.is_ok(), count)
            }
            StorePurpose::Discarded => self.repair.on_page_discarded(cx, outcome.is_ok()),
            StorePurpose::Lineage(Some(it)) if outcome.is_ok() => {
                self.member.lineage.on_durable(*it)
            }
            StorePurpose::Identity(Some(clone)) => trust::on_yield_stored(cx, *clone),
            StorePurpose::Reset => self.trust.on_reset_stored(cx, outcome.is_ok()),
            StorePurpose::Collected
            | StorePurpose::Identity(None)
            | StorePurpose::Lineage(_)
            | StorePurpose::DamageFlag
            | StorePurpose::StrongMeta
            | StorePurpose::Awaited
            | StorePurpose::Schedule => {}
            StorePurpose::Strong(ticket) => {
                self.strong.handle_log_stored(cx, ticket, outcome.is_ok())
            }
            StorePurpose::StrongGrant(to) => {
                self.strong.handle_grant_stored(cx, to, outcome.is_ok())
            }
            StorePurpose::StrongFounded => self.strong.handle_group_stored(cx, outcome.is_ok()),
            StorePurpose::Raise => self.files.on_raise_stored(cx, outcome.err()),
            StorePurpose::Scan { leader, cycle } => {
                self.files
                    .on_scan_stored(cx, (leader, cycle), outcome.is_ok())
            }
            StorePurpose::Data(purpose) => {
                self.integrity.handle_stored(cx, purpose, outcome.is_ok())
            }
            StorePurpose::Pair => self.pair.on_stored(cx, id, outcome.is_ok()),
            StorePurpose::Rescue(number) => self.pair.rescue.on_stored(cx, number, outcome.is_ok()),
            StorePurpose::Program => self.program.on_stored(cx, id, outcome.is_ok()),
        }
        self.settle();
    }
}
