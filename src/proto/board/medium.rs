//! What the store answers, handed to the part that asked.

use super::Board;
use super::context::{LoadPurpose, StorePurpose};
use roundel_base::store::{LoadId, Loaded, Outcome, StoreError, StoreId};
use roundel_base::time::Now;

impl Board {
    /// The answer to a [`Load`].
    pub fn handle_loaded(&mut self, now: Now, id: LoadId, result: Result<Loaded, StoreError>) {
        self.cx.now = now;
        let Some(purpose) = self.cx.loads.remove(&id) else {
            return;
        };
        match purpose {
            LoadPurpose::LocalRead(operation) => {
                self.bucket.local_read(&mut self.cx, operation, result)
            }
            LoadPurpose::PeerRead { from, operation } => {
                self.bucket
                    .answer_read(&mut self.cx, from, operation, result);
            }
            LoadPurpose::List(call) => self.bucket.listed(&mut self.cx, call, result),
            LoadPurpose::PeerList { from, call } => {
                self.bucket.answer_list(&mut self.cx, from, call, result)
            }
            LoadPurpose::PeerDiffering { from, call, held } => {
                self.bucket
                    .list_differing(&mut self.cx, from, call, held, result)
            }
            LoadPurpose::PeerDiffers {
                task,
                position,
                key,
            } => self
                .bucket
                .listed_value(&mut self.cx, task, position, key, result),
            LoadPurpose::ScanLocal(scan) => self.bucket.scanned_here(&mut self.cx, scan, result),
            LoadPurpose::HandoverPage => self.repair.handover_page(&mut self.cx, result),
            LoadPurpose::HandoverItem(operation) => {
                self.repair.handover_item(&mut self.cx, operation, result)
            }
            LoadPurpose::Discard => self.repair.discard_page(&mut self.cx, result),
            LoadPurpose::Compare { task, position } => {
                self.bucket.compared(&mut self.cx, task, position, result)
            }
            LoadPurpose::SyncBegin(operation) => {
                self.repair.sync_begins(&mut self.cx, operation, result)
            }
            LoadPurpose::SyncAnswer {
                from,
                operation,
                body,
            } => self
                .repair
                .answer_sync(&mut self.cx, from, operation, &body, result),
            LoadPurpose::TombstoneCount => self.repair.tombstones_counted(&mut self.cx, result),
            LoadPurpose::TombstonePage => self.repair.tombstones_loaded(&mut self.cx, result),
            LoadPurpose::Renewal(key) => self.bucket.renewal_loaded(&mut self.cx, key, result),
            LoadPurpose::Sweep => self.duty.swept(&mut self.cx, result),
            LoadPurpose::StrongRows => self.strong.handle_rows(&mut self.cx, result),
        }
        self.settle();
    }

    /// The answer to a [`Batch`].
    pub fn handle_stored(
        &mut self,
        now: Now,
        id: StoreId,
        result: Result<Vec<Outcome>, StoreError>,
    ) {
        self.cx.now = now;
        let Some(purpose) = self.cx.stores.remove(&id) else {
            return;
        };
        if result.is_err() {
            self.links.drop_waiting_for(id);
        }
        // A write is its batch's last change: one that takes another's place drops that first.
        let outcome = result.map(|outcomes| outcomes.last().copied().unwrap_or(Outcome::Stored));
        self.bucket.look_for_ahead(&mut self.cx, &purpose, &outcome);
        match purpose {
            StorePurpose::LocalWrite {
                operation,
                attempt,
                accepted,
            } => {
                self.repair.item_stored(&mut self.cx, accepted);
                self.bucket
                    .local_write(&mut self.cx, operation, attempt, outcome);
            }
            StorePurpose::PeerWrite {
                from,
                operation,
                accepted,
            } => {
                self.repair.item_stored(&mut self.cx, accepted);
                self.bucket
                    .answer_write(&mut self.cx, from, operation, outcome);
            }
            StorePurpose::Roster => {
                self.member
                    .roster_stored(&mut self.cx, id, outcome.map(|_| ()))
            }
            StorePurpose::Dropped(count) => {
                self.repair.dropped(&mut self.cx, outcome.is_ok(), count)
            }
            StorePurpose::Discarded => self.repair.page_discarded(&mut self.cx, outcome.is_ok()),
            StorePurpose::Collected
            | StorePurpose::Mark
            | StorePurpose::StrongNote
            | StorePurpose::DutyNote => {}
            StorePurpose::Strong(ticket) => {
                self.strong
                    .handle_log_stored(&mut self.cx, ticket, outcome.is_ok())
            }
            StorePurpose::StrongWord(to) => {
                self.strong
                    .handle_grant_stored(&mut self.cx, to, outcome.is_ok())
            }
            StorePurpose::StrongFounded => self
                .strong
                .handle_group_stored(&mut self.cx, outcome.is_ok()),
            StorePurpose::Program => self.program.stored(&mut self.cx, id, outcome.is_ok()),
        }
        self.settle();
    }
}
