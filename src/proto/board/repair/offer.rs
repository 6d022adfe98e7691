//! Offers the items of a page. Versions are compared first, missing items are sent at a rate that
//! leaves room for clients, and confirmations are recorded.

use super::*;
use crate::board::tag::tag;
use roundel_base::integrity::shown_name;

impl Repair {
    pub(super) fn offer_page(&mut self, cx: &mut Context) {
        let Some(pass) = self.handoff.pass.as_ref() else {
            return;
        };
        let view = pass.view.clone();
        let mut lists: BTreeMap<Id, Vec<usize>> = BTreeMap::new();
        for (position, offered) in pass.page.iter().enumerate() {
            for peer in &offered.unconfirmed {
                if cx.is_online(peer) && !pass.failed.contains(peer) {
                    lists.entry(*peer).or_default().push(position);
                }
            }
        }
        for (peer, positions) in lists {
            let operation = cx.out.next_id();
            let Some(pass) = self.handoff.pass.as_mut() else {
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

    /// Handles the reply to an offer. Missing items are queued for sending, and the others count as
    /// confirmed.
    pub(in crate::board) fn on_offer_reply(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        missing: Option<Vec<u32>>,
    ) {
        let Some(pass) = self.handoff.pass.as_mut() else {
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
        pass.last_progress = cx.now.time;
        let may_repeat = positions.iter().any(|at| is_block(&pass.page[*at].key))
            && pass.is_long
            && pass.reoffer.1 < REOFFERS_MAX;
        match missing {
            None if may_repeat && !cx.is_leaving() => {
                pass.reoffer.0 = Some(cx.now.time + REOFFER_TIME);
            }
            None => {
                pass.failed.insert(from);
                pass.other_view = true;
            }
            Some(missing) => {
                for (index, position) in positions.into_iter().enumerate() {
                    let item = &mut pass.page[position];
                    let is_missing = missing.binary_search(&(index as u32)).is_ok();
                    if is_missing && !cx.lacks_room_for(&from, &item.key) {
                        pass.queue.push_back((from, position));
                    } else if item.unconfirmed.remove(&from) && is_missing {
                        pass.has_overflow |= item.replace_full_board(&cx.me);
                    }
                }
                self.handoff.recipients.insert(from);
            }
        }
        self.advance_pass(cx);
    }

    /// Handles the reply to a handoff write. Returns false if the reply belongs to no handoff.
    pub(in crate::board) fn on_handoff_ack(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        result: &WriteResult,
    ) -> bool {
        let Some(pass) = self.handoff.pass.as_mut() else {
            return false;
        };
        let Some((peer, position)) = pass.pushes.remove(&operation) else {
            return false;
        };
        if peer != from {
            return true;
        }
        pass.last_progress = cx.now.time;
        match result {
            WriteResult::Stored | WriteResult::Newer(_) => {
                pass.page[position].unconfirmed.remove(&from);
                cx.counters.count("items_handed_over");
                let item = &mut pass.page[position];
                let is_lacked = item.head.size.is_some() && *result == WriteResult::Stored;
                // One replica spreads the item, even if the others do not answer.
                if cx.is_rejoining()
                    && is_lacked
                    && !std::mem::replace(&mut item.is_brought_back, true)
                    && shown_name(&item.key).is_some()
                {
                    let stamp = item.head.version.stamp;
                    cx.notify(Notice::Data(DataEvent::BroughtBack(from, stamp)));
                }
                if cx.is_leaving() {
                    cx.notify(Notice::LeaveProgress);
                }
                if is_block(&pass.page[position].key) {
                    cx.notify(Notice::Garbage);
                }
            }
            WriteResult::OtherView => {
                pass.failed.insert(from);
                pass.other_view = true;
            }
            WriteResult::Future { .. } => {
                // The timestamp comes from a clock that ran ahead. The item stays here until it is
                // restamped, and the pass continues.
                pass.refusing.insert(from);
                let key = pass.page[position].key.clone();
                cx.counters.count("stamps_quarantined");
                cx.notify(Notice::FutureStamp(key));
            }
            // A removed board gets no reports, so it cannot know of a small disk. It keeps its
            // blocks, and offers them again as a member.
            _ if cx.is_rejoining() && is_block(&pass.page[position].key) => {
                pass.page[position].unconfirmed.remove(&from);
            }
            _ => {
                if pass.failed.insert(from) && is_block(&pass.page[position].key) {
                    cx.notify(Notice::Data(DataEvent::BlockRefused(from)));
                }
            }
        }
        self.advance_pass(cx);
        true
    }

    /// Continues the pass without an unreachable board.
    pub(in crate::board) fn on_handoff_peer_failed(&mut self, cx: &mut Context, peer: &Id) {
        let Some(pass) = self.handoff.pass.as_mut() else {
            return;
        };
        pass.offers.retain(|_, (other, _)| other != peer);
        pass.pushes.retain(|_, (other, _)| other != peer);
        pass.queue.retain(|(other, _)| other != peer);
        pass.failed.insert(*peer);
        pass.last_progress = cx.now.time;
        self.advance_pass(cx);
    }

    /// Sends the item of a pending handoff write.
    fn push_item(&self, cx: &mut Context, operation: u64, record: Record) {
        let Some(pass) = &self.handoff.pass else {
            return;
        };
        let Some((peer, position)) = pass.pushes.get(&operation) else {
            return;
        };
        let key = pass.page[*position].key.clone();
        let write = ReplicaWrite {
            segment: None,
            operation,
            agreement: pass.view.agreement([&key.point()]),
            hint: false,
            taken: cx.is_accepted_elsewhere(&record.version),
            // The receiver may wait for more blocks, so that they share its syncs.
            patient: is_block(&key) && window_blocks(cx, pass) > WINDOW_BLOCKS,
            item: Item { key, record },
        };
        cx.send(peer, &Message::ReplicaWrite(write));
    }

    /// Sends a value that was loaded for a replica that lacks it, in its current version.
    pub(in crate::board) fn on_handoff_item(
        &mut self,
        cx: &mut Context,
        operation: u64,
        result: Result<Loaded, StoreError>,
    ) {
        let Some(pass) = &mut self.handoff.pass else {
            return;
        };
        let Some((peer, position)) = pass.pushes.get(&operation).copied() else {
            return;
        };
        match result {
            Ok(Loaded::Item(Some(record))) => {
                pass.last_progress = cx.now.time;
                self.push_item(cx, operation, record);
                return;
            }
            Ok(Loaded::Item(None)) => {
                pass.page[position].unconfirmed.remove(&peer);
            }
            Err(StoreError::Corrupt(_)) => {
                // A corrupt item cannot be sent, and must not block a leave.
                pass.page[position].unconfirmed.clear();
                pass.page[position].displaced = false;
            }
            Ok(_) | Err(_) => {
                self.on_pass_load_failed(cx);
                return;
            }
        }
        pass.pushes.remove(&operation);
        self.advance_pass(cx);
    }

    /// Sends queued items within the window and rate limit. Ends the page once all are dealt with.
    pub(in crate::board) fn advance_pass(&mut self, cx: &mut Context) {
        loop {
            let Some(pass) = self.handoff.pass.as_mut() else {
                return;
            };
            let in_flight = pass.pushes.values().map(|(_, at)| &pass.page[*at]);
            let discount = window_blocks(cx, pass) * BLOCK_BYTES / limit::HANDOVER_WINDOW_BYTES;
            let unconfirmed = in_flight.map(|item| item.bytes(discount));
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
            let bytes = pass.page[position].bytes(BLOCK_DISCOUNT);
            if let Err(at) = cx.pace.take(cx.now.time, bytes) {
                // Clients have priority. The remaining items follow at the limited rate.
                pass.queue.push_front((peer, position));
                pass.last_progress = cx.now.time;
                cx.rearm(at, Timer::Pace);
                return;
            }
            let operation = tag(cx.out.next_id(), 0);
            pass.pushes.insert(operation, (peer, position));
            let OfferedItem { key, head, .. } = &pass.page[position];
            if head.value.is_none() && head.size.is_some() {
                let purpose = LoadPurpose::HandoffItem(operation);
                cx.load(Load::Item(key.clone()), purpose);
                continue;
            }
            let record = Record {
                version: head.version,
                value: head.value.clone(),
            };
            self.push_item(cx, operation, record);
        }
        self.end_page_if_done(cx);
    }

    /// Once nothing is in flight, makes the offers that are left or ends the page.
    fn end_page_if_done(&mut self, cx: &mut Context) {
        let digest = cx.placement_digest();
        let Some(pass) = self.handoff.pass.as_mut() else {
            return;
        };
        let is_loading = cx
            .loads
            .values()
            .any(|purpose| matches!(purpose, LoadPurpose::HandoffPage));
        if pass.offers.is_empty() && pass.pushes.is_empty() && !is_loading {
            match (pass.view.digest() == digest, pass.reoffer) {
                (true, (None, _)) if std::mem::take(&mut pass.has_overflow) => {
                    self.offer_page(cx);
                    self.end_page_if_done(cx);
                }
                (true, (None, _)) => self.end_page(cx),
                (true, (Some(at), _)) if cx.now.time < at => cx.rearm(at, Timer::Pace),
                (true, (Some(_), count)) => {
                    pass.reoffer = (None, count + 1);
                    self.offer_page(cx);
                    self.end_page_if_done(cx);
                }
                (false, _) => {
                    self.abandon_pass();
                    self.handoff.wanted = true;
                    cx.rearm(cx.now.time + DEBOUNCE_TIME, Timer::Handoff);
                }
            }
        }
    }
}

/// Returns the number of blocks that a pass may have in flight.
fn window_blocks(cx: &Context, pass: &Pass) -> usize {
    let senders = pass.view.new_boards().len().max(2) - 1;
    match cx.pace.is_idle_since(cx.now.time, pass.started) {
        true => (IDLE_WINDOW_BLOCKS.1 / senders).clamp(WINDOW_BLOCKS, IDLE_WINDOW_BLOCKS.0),
        false => WINDOW_BLOCKS,
    }
}
