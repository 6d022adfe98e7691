//! The copy's side: what other boards may write and read here, and how they are brought up to
//! date.
//!
//! A write or read that was laid out over another roster than this board's is refused
//! (`OtherView`), so that two operations on one key always share a copy; the two boards then
//! exchange rosters and the operation is tried again. A stamp too far ahead of this board's clock
//! is refused before it can drag the cluster's clock along.

use std::collections::BTreeMap;

use super::*;
use roundel_base::id::Id;
use roundel_base::item::{Head, Key, Record};
use roundel_base::store::{Load, Loaded, Outcome, StoreError};
use roundel_base::version::Version;
use roundel_wire::peer::{Agreement, Message, RangePage, ReadResult, ReplicaWrite, WriteResult};

/// A comparison of a holder's list with what is here.
#[derive(Debug)]
struct Compare {
    from: Id,
    operation: u64,
    /// Report keys that are stored here under another version. A missing key is fine.
    exact: bool,
    items: Vec<(Key, Version)>,
    missing: Vec<u32>,
    left: usize,
    failed: bool,
}

/// Comparisons under way.
#[derive(Debug, Default)]
pub(in crate::board) struct Compares {
    tasks: BTreeMap<u64, Compare>,
}

/// What the store made of a write, as it is told to whoever wrote.
pub(in crate::board) fn write_result(result: Result<Outcome, StoreError>) -> WriteResult {
    match result {
        Ok(Outcome::Stored) => WriteResult::Stored,
        Ok(Outcome::Newer(version)) => WriteResult::Newer(version),
        Err(error) if error.is_clean() => WriteResult::Refused(error.to_string()),
        Err(_) => WriteResult::Unknown,
    }
}

impl Bucket {
    /// Another board writes to this copy. `is_full`: no more is kept here for absent boards.
    pub(in crate::board) fn write_for(
        &mut self,
        cx: &mut Context,
        from: Id,
        write: ReplicaWrite,
        is_full: bool,
    ) {
        let operation = write.operation;
        let refused = if write.hint && is_full {
            let reason = "this board keeps as many writes for absent ones as it may";
            Some(WriteResult::Refused(reason.into()))
        } else if cx.phase != Phase::Joined
            || write.agreement != cx.agreement([&write.item.key])
            || !(write.hint || cx.knows_copies(&write.item.key))
        {
            Some(WriteResult::OtherView)
        } else if !write.taken && cx.is_future(write.item.record.version.stamp) {
            cx.counters.count("stamps_refused");
            let told_ms = cx.clock.told_ms(cx.now, &cx.peer_clocks);
            let wall_ms = told_ms.unwrap_or(cx.now.wall.0);
            Some(WriteResult::Future { wall_ms })
        } else {
            None
        };
        if let Some(result) = refused {
            cx.send(&from, &Message::WriteAck { operation, result });
            return;
        }
        cx.clock.observe(write.item.record.version.stamp);
        let accepted = Accepted {
            key: write.item.key.clone(),
            hint: write.hint,
            agreement: write.agreement,
        };
        let batch = cx.item_batch(write.item, write.patient);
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

    /// What this copy says of a key: while it has not caught up it says so.
    pub(in crate::board) fn vote(&self, cx: &Context, record: Option<Record>) -> ReadResult {
        match cx.is_behind() {
            true => ReadResult::Behind(record),
            false => ReadResult::Found(record),
        }
    }

    pub(in crate::board) fn read_for(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        agreement: Agreement,
        key: Key,
        whole: bool,
    ) {
        if cx.phase != Phase::Joined || agreement != cx.agreement([&key]) {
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
            Ok(Loaded::Item(record)) => self.vote(cx, record),
            Ok(Loaded::Head(head)) => self.vote(cx, head.map(Head::into_bare)),
            Ok(_) => ReadResult::Failed("the store did not answer an item".into()),
            Err(StoreError::Corrupt(_)) => ReadResult::Corrupt,
            Err(error) => ReadResult::Failed(error.to_string()),
        };
        cx.send(&from, &Message::ReadReply { operation, result });
    }

    /// A holder lists what should be here; the answer names what is not, or with `exact` under
    /// which keys there is something else.
    pub(in crate::board) fn compare(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        agreement: Agreement,
        exact: bool,
        items: Vec<(Key, Version)>,
    ) {
        let keys = items.iter().map(|(key, _)| key);
        let agreed = match exact {
            true => cx.may_confirm(agreement, &items),
            false => {
                let known = items.iter().all(|(key, _)| cx.knows_copies(key));
                known && agreement == cx.agreement(keys)
            }
        };
        let mine = cx.phase == Phase::Joined && agreed;
        if !mine || items.is_empty() {
            let positions = mine.then(Vec::new);
            let message = Message::RangePage(RangePage::Missing {
                operation,
                positions,
            });
            cx.send(&from, &message);
            if !mine {
                cx.compare_rosters(&from);
            }
            return;
        }
        let task = cx.out.draw();
        for (position, (key, _)) in items.iter().enumerate() {
            let position = position as u32;
            let purpose = LoadPurpose::Compare { task, position };
            cx.load(Load::Head(key.clone()), purpose);
        }
        let left = items.len();
        let compare = Compare {
            from,
            operation,
            exact,
            items,
            missing: vec![],
            left,
            failed: false,
        };
        self.compares.tasks.insert(task, compare);
    }

    pub(in crate::board) fn compared(
        &mut self,
        cx: &mut Context,
        task: u64,
        position: u32,
        result: Result<Loaded, StoreError>,
    ) {
        let Some(compare) = self.compares.tasks.get_mut(&task) else {
            return;
        };
        compare.left -= 1;
        let (key, wanted) = compare.items[position as usize].clone();
        let held = match result {
            Ok(Loaded::Head(head)) => Ok(head.map(|head| head.version)),
            Ok(_) => Err(StoreError::Closed("it answered something else".into())),
            Err(error) => Err(error),
        };
        if let Ok(Some(held)) = held
            && held != wanted
        {
            cx.notify(Notice::VersionsMet {
                key,
                one: held,
                other: wanted,
            });
        }
        match held {
            Ok(None) if compare.exact => {}
            Ok(Some(held)) if held == wanted => {}
            Ok(Some(held)) if !compare.exact && held > wanted => {}
            Ok(_) | Err(StoreError::Corrupt(_)) => compare.missing.push(position),
            Err(_) => compare.failed = true,
        }
        if compare.left > 0 {
            return;
        }
        let Some(mut compare) = self.compares.tasks.remove(&task) else {
            return;
        };
        compare.missing.sort_unstable();
        let positions = (!compare.failed).then_some(compare.missing);
        let operation = compare.operation;
        let message = Message::RangePage(RangePage::Missing {
            operation,
            positions,
        });
        cx.send(&compare.from, &message);
    }
}
