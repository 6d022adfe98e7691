//! Offering the items of a page: versions are compared first, what a board lacks is sent at a pace
//! that leaves clients theirs, and what it took is noted.

use super::*;

impl Repair {
    pub(super) fn offer_page(&mut self, cx: &mut Context) {
        let Some(pass) = self.handover.pass.as_ref() else {
            return;
        };
        let view = pass.view.clone();
        let mut lists: Table<Id, Vec<usize>> = Table::new();
        for (position, offered) in pass.page.iter().enumerate() {
            for peer in &offered.unconfirmed {
                if cx.is_present(peer) && !pass.failed.contains(peer) {
                    lists.entry(*peer).or_default().push(position);
                }
            }
        }
        for (peer, positions) in lists {
            let operation = cx.out.draw();
            let Some(pass) = self.handover.pass.as_mut() else {
                return;
            };
            let items = positions
                .iter()
                .map(|at| (pass.page[*at].key.clone(), pass.page[*at].head.version))
                .collect();
            let keys = positions.iter().map(|at| &pass.page[*at].key);
            let points: Vec<Id> = keys.map(Key::point).collect();
            pass.offers.insert(operation, (peer, positions));
            let message = RangePage::Versions {
                operation,
                agreement: view.agreement(&points),
                items,
            };
            cx.send(&peer, &Message::RangePage(message));
        }
    }

    /// The other has compared: what it does not lack is confirmed, the rest is sent.
    pub(in crate::board) fn compared_there(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        missing: Option<Vec<u32>>,
    ) {
        let Some(pass) = self.handover.pass.as_mut() else {
            return;
        };
        if pass
            .offers
            .get(&operation)
            .is_none_or(|(peer, _)| *peer != from)
        {
            return;
        }
        let Some((_, positions)) = pass.offers.remove(&operation) else {
            return;
        };
        pass.moved = cx.now.time;
        match missing {
            None => {
                pass.failed.insert(from);
                pass.other_view = true;
            }
            Some(missing) => {
                for (index, position) in positions.into_iter().enumerate() {
                    if missing.binary_search(&(index as u32)).is_ok() {
                        pass.queue.push_back((from, position));
                    } else {
                        pass.page[position].unconfirmed.remove(&from);
                    }
                }
                self.handover.takers.insert(from);
            }
        }
        self.advance_pass(cx);
    }

    /// A write of this pass was answered. False: the answer is not for a hand-over.
    pub(in crate::board) fn handover_written(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        result: &WriteResult,
    ) -> bool {
        let Some(pass) = self.handover.pass.as_mut() else {
            return false;
        };
        let Some((peer, position)) = pass.pushes.remove(&operation) else {
            return false;
        };
        if peer != from {
            return true;
        }
        pass.moved = cx.now.time;
        match result {
            WriteResult::Stored | WriteResult::Newer(_) => {
                pass.page[position].unconfirmed.remove(&from);
                cx.counters.count("items_handed_over");
            }
            WriteResult::OtherView => {
                pass.failed.insert(from);
                pass.other_view = true;
            }
            WriteResult::Future { .. } => {
                // Stamped by a clock that ran ahead: it stays here until it is stamped anew, and
                // everything else goes on.
                pass.refusing.insert(from);
                let key = pass.page[position].key.clone();
                cx.counters.count("stamps_quarantined");
                cx.notify(Notice::StampAhead(key));
            }
            _ => {
                pass.failed.insert(from);
            }
        }
        self.advance_pass(cx);
        true
    }

    /// The board cannot be reached: the pass goes on without it.
    pub(in crate::board) fn handover_failed(&mut self, cx: &mut Context, peer: &Id) {
        let Some(pass) = self.handover.pass.as_mut() else {
            return;
        };
        pass.offers.retain(|_, (other, _)| other != peer);
        pass.pushes.retain(|_, (other, _)| other != peer);
        pass.queue.retain(|(other, _)| other != peer);
        pass.failed.insert(*peer);
        pass.moved = cx.now.time;
        self.advance_pass(cx);
    }

    /// Sends the item that this write is about.
    fn push_item(&self, cx: &mut Context, operation: u64, record: Record) {
        let Some(pass) = &self.handover.pass else {
            return;
        };
        let Some((peer, position)) = pass.pushes.get(&operation) else {
            return;
        };
        let key = pass.page[*position].key.clone();
        let write = ReplicaWrite {
            operation,
            agreement: pass.view.agreement([&key.point()]),
            hint: false,
            taken: cx.is_taken(&record.version),
            patient: false,
            item: Item { key, record },
        };
        cx.send(peer, &Message::ReplicaWrite(write));
    }

    /// A value that a copy lacks is read, in the version that is here now.
    pub(in crate::board) fn handover_item(
        &mut self,
        cx: &mut Context,
        operation: u64,
        result: Result<Loaded, StoreError>,
    ) {
        let Some(pass) = &mut self.handover.pass else {
            return;
        };
        let Some((peer, position)) = pass.pushes.get(&operation).copied() else {
            return;
        };
        match result {
            Ok(Loaded::Item(Some(record))) => {
                pass.moved = cx.now.time;
                self.push_item(cx, operation, record);
                return;
            }
            Ok(Loaded::Item(None)) => {
                pass.page[position].unconfirmed.remove(&peer);
            }
            Err(StoreError::Corrupt(_)) => {
                // Nobody can be given it; it keeps no board from leaving.
                pass.page[position].unconfirmed.clear();
                pass.page[position].displaced = false;
            }
            Ok(_) | Err(_) => {
                self.pass_unreadable(cx);
                return;
            }
        }
        pass.pushes.remove(&operation);
        self.advance_pass(cx);
    }

    /// Sends what may be sent; when the page is dealt with, drops, and goes on to the next.
    pub(in crate::board) fn advance_pass(&mut self, cx: &mut Context) {
        loop {
            let Some(pass) = self.handover.pass.as_mut() else {
                return;
            };
            let unconfirmed = pass.pushes.values().map(|(_, at)| pass.page[*at].bytes());
            if pass.pushes.len() >= limit::HANDOVER_WINDOW
                || unconfirmed.sum::<usize>() >= limit::HANDOVER_WINDOW_BYTES
            {
                return;
            }
            let Some((peer, position)) = pass.queue.pop_front() else {
                break;
            };
            if pass.failed.contains(&peer) {
                continue;
            }
            let bytes = pass.page[position].bytes();
            if let Err(at) = cx.pace.take(cx.now.time, bytes) {
                // Clients come first: the rest follows at its share.
                pass.queue.push_front((peer, position));
                pass.moved = cx.now.time;
                cx.rearm(at, Timer::Pace);
                return;
            }
            let operation = cx.out.draw() << 8;
            pass.pushes.insert(operation, (peer, position));
            let Offered { key, head, .. } = &pass.page[position];
            if head.value.is_none() && head.size.is_some() {
                let purpose = LoadPurpose::HandoverItem(operation);
                cx.load(Load::Item(key.clone()), purpose);
                continue;
            }
            let record = Record {
                version: head.version,
                value: head.value.clone(),
            };
            self.push_item(cx, operation, record);
        }
        let digest = cx.roster_digest();
        let Some(pass) = self.handover.pass.as_ref() else {
            return;
        };
        let asked = cx
            .loads
            .values()
            .any(|purpose| matches!(purpose, LoadPurpose::HandoverPage));
        if pass.offers.is_empty() && pass.pushes.is_empty() && !pass.dropping && !asked {
            match pass.view.digest() == digest {
                true => self.end_page(cx),
                false => {
                    self.abandon_pass();
                    self.handover.wanted = true;
                    cx.rearm(cx.now.time + GATHER_TIME, Timer::Handover);
                }
            }
        }
    }
}
