//! The replica's side of operations: serves other boards' reads, writes and version comparisons.
//!
//! A read or write that is based on a different roster is refused (`OtherView`), so that two
//! operations on one key always share a replica. The two boards then exchange rosters and the
//! operation is retried. A timestamp too far ahead of this board's clock is refused before it can
//! drag the ring's clock forward.

use std::collections::BTreeMap;

use super::*;
use roundel_base::id::Id;
use roundel_base::item::{Head, Key, Record};
use roundel_base::store::{Load, Loaded, Outcome, StoreError};
use roundel_base::version::Version;
use roundel_wire::peer::{
    Message, PlacementDigest, RangePage, ReadResult, ReplicaWrite, WriteResult,
};

/// A board that has sent no requested block for this long is replaced by another that offers it.
const BLOCK_SOURCE_TIME: Duration = Duration::from_secs(5);

/// A comparison of another board's list of versions with the local store.
#[derive(Debug)]
struct VersionCheck {
    from: Id,
    operation: u64,
    /// Report keys that are stored here under another version. A missing key is fine.
    exact: bool,
    items: Vec<(Key, Version)>,
    missing: Vec<u32>,
    remaining: usize,
    failed: bool,
}

/// Version comparisons in progress.
#[derive(Debug, Default)]
pub(in crate::board) struct VersionChecks {
    tasks: BTreeMap<u64, VersionCheck>,
    /// The blocks that each board was last asked for, and when it last sent one.
    requested: BTreeMap<Id, (BTreeSet<Key>, Time)>,
}

impl VersionChecks {
    /// Records that the missing blocks of an offer are requested. Returns false if another board is
    /// sending one of them. The offer is then refused and repeated later, so that a board that
    /// returns does not receive each block from every replica.
    fn request_blocks(&mut self, now: Time, check: &VersionCheck) -> bool {
        let missing = check.missing.iter().map(|at| &check.items[*at as usize].0);
        let blocks: BTreeSet<Key> = missing
            .filter(|key| object::key::is_block(key))
            .cloned()
            .collect();
        self.requested
            .retain(|id, (_, at)| *id != check.from && now.since(*at) < BLOCK_SOURCE_TIME);
        let is_new = self
            .requested
            .values()
            .all(|(others, _)| others.is_disjoint(&blocks));
        if is_new && !blocks.is_empty() {
            self.requested.insert(check.from, (blocks, now));
        }
        is_new
    }
}

/// Converts the store's result into the result for the coordinator.
pub(in crate::board) fn write_result(result: Result<Outcome, StoreError>) -> WriteResult {
    match result {
        Ok(Outcome::Stored) => WriteResult::Stored,
        Ok(Outcome::Newer(version)) => WriteResult::Newer(version),
        Err(error) if error.is_clean() => WriteResult::Refused(error.to_string()),
        Err(_) => WriteResult::Unknown,
    }
}

impl Bucket {
    /// Handles a write from another board. `is_full` means that this board accepts no more hints.
    pub(in crate::board) fn handle_write(
        &mut self,
        cx: &mut Context,
        from: Id,
        write: ReplicaWrite,
        is_full: bool,
    ) {
        let operation = write.operation;
        let is_lone = cx.check_request(&write.item.key, write.agreement);
        let refused = if write.hint && is_full {
            let reason = "this board has reached its limit of writes held for offline boards";
            Some(WriteResult::Refused(reason.into()))
        } else if cx.phase != Phase::Joined
            || is_lone.is_none()
            || !(write.hint || cx.knows_replicas(&write.item.key))
        {
            Some(WriteResult::OtherView)
        } else if !write.taken && cx.is_future(write.item.record.version.stamp) {
            cx.counters.count("stamps_refused");
            let peers_ms = cx.median_ms();
            let wall_ms = peers_ms.unwrap_or(cx.now.wall.0);
            Some(WriteResult::Future { wall_ms })
        } else {
            None
        };
        if let Some(result) = refused {
            cx.send(&from, &Message::WriteAck { operation, result });
            return;
        }
        cx.clock.observe(write.item.record.version.stamp);
        if let Some((blocks, at)) = self.version_checks.requested.get_mut(&from)
            && blocks.contains(&write.item.key)
        {
            *at = cx.now.time;
        }
        let mut accepted = AcceptedWrite {
            key: write.item.key.clone(),
            stamp: write.item.record.version.stamp,
            hint: write.hint,
            agreement: write.agreement,
        };
        let mut batch = cx.item_batch(write.item, write.patient);
        (batch.changes).splice(..0, write.segment.map(|it| Change::Merge(*it)));
        if is_lone == Some(true) {
            accepted.agreement = cx.placement_digest();
            cx.note_lone_write(&accepted.key, &mut batch);
        }
        let purpose = StorePurpose::PeerWrite {
            from,
            operation,
            accepted,
        };
        cx.store(batch, purpose);
    }

    pub(in crate::board) fn answer_write(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        result: Result<Outcome, StoreError>,
    ) {
        let result = write_result(result);
        cx.send(&from, &Message::WriteAck { operation, result });
    }

    /// Wraps a record as a read result, marked `Behind` if this replica has not caught up.
    pub(in crate::board) fn read_result(&self, cx: &Context, record: Option<Record>) -> ReadResult {
        match cx.is_behind() {
            true => ReadResult::Behind(record),
            false => ReadResult::Found(record),
        }
    }

    pub(in crate::board) fn handle_read(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        agreement: PlacementDigest,
        key: Key,
        whole: bool,
    ) {
        if cx.phase != Phase::Joined || cx.check_request(&key, agreement).is_none() {
            let result = ReadResult::OtherView;
            cx.send(&from, &Message::ReadReply { operation, result });
            return;
        }
        cx.pace.note_client(cx.now.time);
        let load = match whole {
            true => Load::Item(key),
            false => Load::Head(key),
        };
        cx.load(load, LoadPurpose::PeerRead { from, operation });
    }

    pub(in crate::board) fn answer_read(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        result: Result<Loaded, StoreError>,
    ) {
        let result = match result {
            Ok(Loaded::Item(record)) => self.read_result(cx, record),
            Ok(Loaded::Head(head)) => self.read_result(cx, head.map(Head::into_bare)),
            Ok(_) => ReadResult::Failed("unexpected reply from the store: expected an item".into()),
            Err(StoreError::Corrupt(_)) => ReadResult::Corrupt,
            Err(error) => ReadResult::Failed(error.to_string()),
        };
        cx.send(&from, &Message::ReadReply { operation, result });
    }

    /// Compares another board's list of versions with the local store. The reply lists the
    /// positions that are missing or older here or, with `exact`, those stored with a different
    /// version.
    pub(in crate::board) fn check_versions(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        agreement: PlacementDigest,
        exact: bool,
        items: Vec<(Key, Version)>,
    ) {
        let keys = items.iter().map(|(key, _)| key);
        let agreed = match exact {
            true => cx.may_confirm(agreement, &items),
            false => {
                let known = items.iter().all(|(key, _)| cx.knows_replicas(key));
                known && agreement == cx.agreement(keys)
            }
        };
        let is_valid = cx.phase == Phase::Joined && agreed;
        if !is_valid || items.is_empty() {
            let positions = is_valid.then(Vec::new);
            let message = Message::RangePage(RangePage::Missing {
                operation,
                positions,
            });
            cx.send(&from, &message);
            if !is_valid {
                cx.compare_rosters(&from);
            }
            return;
        }
        let task = cx.out.next_id();
        for (position, (key, _)) in items.iter().enumerate() {
            let position = position as u32;
            let purpose = LoadPurpose::VersionCheck { task, position };
            cx.load(Load::Head(key.clone()), purpose);
        }
        let remaining = items.len();
        let check = VersionCheck {
            from,
            operation,
            exact,
            items,
            missing: vec![],
            remaining,
            failed: false,
        };
        self.version_checks.tasks.insert(task, check);
    }

    pub(in crate::board) fn on_version_loaded(
        &mut self,
        cx: &mut Context,
        task: u64,
        position: u32,
        result: Result<Loaded, StoreError>,
    ) {
        let Some(check) = self.version_checks.tasks.get_mut(&task) else {
            return;
        };
        check.remaining -= 1;
        let (key, wanted) = check.items[position as usize].clone();
        check.failed |= cx.data.is_taking_blocks && roundel_base::object::key::is_block(&key);
        let stored = match result {
            Ok(Loaded::Head(head)) => Ok(head.map(|head| head.version)),
            Ok(_) => Err(StoreError::Closed("unexpected reply from the store".into())),
            Err(error) => Err(error),
        };
        if let Ok(Some(stored)) = stored
            && stored != wanted
        {
            cx.notify(Notice::VersionsDiffer {
                key,
                one: stored,
                other: wanted,
            });
        }
        match stored {
            Ok(None) if check.exact => {}
            Ok(Some(stored)) if stored == wanted => {}
            Ok(Some(stored)) if !check.exact && merge::includes(&stored, &wanted) => {}
            Ok(_) | Err(StoreError::Corrupt(_)) => check.missing.push(position),
            Err(_) => check.failed = true,
        }
        if check.remaining > 0 {
            return;
        }
        let Some(mut check) = self.version_checks.tasks.remove(&task) else {
            return;
        };
        check.missing.sort_unstable();
        // A board without room is sent no blocks, so it waits for none.
        let is_full = cx.data.without_room.contains(&cx.me);
        let is_accepted =
            !check.failed && (is_full || self.version_checks.request_blocks(cx.now.time, &check));
        let positions = is_accepted.then_some(check.missing);
        let operation = check.operation;
        let message = Message::RangePage(RangePage::Missing {
            operation,
            positions,
        });
        cx.send(&check.from, &message);
    }
}
