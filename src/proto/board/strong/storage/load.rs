//! The card of this board is read at the start, and again when a store has failed.

use std::time::Duration;

use bytes::Bytes;

use roundel_base::limit;
use roundel_base::store::{Batch, Change, Load, Loaded, StoreError, StoreId};
use roundel_base::time::Now;

use super::card::{self, Card, Reading};
use super::voter::Voter;
use super::{ASKING_TIME, Strong};
use crate::board::context::{Context, LoadPurpose, StorePurpose};
use crate::consensus::state::Damaged;

/// A store that failed is read again after this.
pub(super) const REREAD_TIME: Duration = Duration::from_secs(1);

impl Strong {
    /// The store is open. A damaged one may hold the past of a log that others have a newer one of.
    pub(in crate::board) fn begin(
        &mut self,
        cx: &mut Context,
        note: Option<&Bytes>,
        is_void: bool,
    ) {
        let Some(note) = note.filter(|_| cx.supports_strong_keys()) else {
            return;
        };
        match Card::read(note) {
            Err(card::Later) => self.is_later = true,
            Ok(card) => {
                self.card = card;
                if is_void {
                    let mark = self.card.void();
                    self.store(cx, vec![mark], StorePurpose::StrongNote);
                }
                self.is_read = false;
                self.read(cx);
            }
        }
    }

    /// Reads the card.
    pub(super) fn read(&mut self, cx: &mut Context) {
        if !self.is_read && self.reading.is_none() && self.read_again.is_none() {
            self.reading = Some(Reading::default());
            self.read_page(cx);
        }
    }

    pub(super) fn read_page(&mut self, cx: &mut Context) {
        let after = self.reading.as_ref().and_then(|it| it.after.clone());
        let bytes_max = limit::PAGE_BYTES_MAX;
        let load = cx.out.load(Load::Rows { after, bytes_max });
        cx.loads.insert(load, LoadPurpose::StrongRows);
    }

    pub(in crate::board) fn rows_read(
        &mut self,
        cx: &mut Context,
        now: Now,
        result: Result<Loaded, StoreError>,
    ) {
        let Some(mut reading) = self.reading.take() else {
            return;
        };
        let Ok(Loaded::Rows { rows, more }) = result else {
            self.read_again = Some(now.time + REREAD_TIME);
            return self.rearm(cx);
        };
        let is_whole = reading.take(rows).is_ok();
        if is_whole && more {
            self.reading = Some(reading);
            return self.read_page(cx);
        }
        self.is_read = true;
        let read = match is_whole {
            true => reading.finish(&mut self.card),
            false => Err(Damaged),
        };
        let is_old = |head: &card::Head| {
            let note = &self.card.note;
            note.ring == Some(head.ring) && head.epoch < note.epoch
        };
        // Others have gone on since in a later epoch.
        let read = match self.card.head.as_ref().is_some_and(is_old) {
            true => Err(Damaged),
            false => read,
        };
        // A store that failed may have kept the group that began with it.
        let note = &mut self.card.note;
        if let Some(head) = self
            .card
            .head
            .as_ref()
            .filter(|it| note.ring == Some(it.ring))
        {
            (note.is_founded, note.epoch) = (true, note.epoch.max(head.epoch));
        }
        match read {
            Ok(None) => {}
            Ok(Some(log)) => {
                let others = cx.member_ids();
                let epoch = self.card.head.as_ref().map_or(0, |head| head.epoch);
                let rng = self.rng(cx);
                let election = cx.settings.election;
                let voter = Voter::new(cx.me, election, log, epoch, others, now.time, rng);
                self.voter = Some(Box::new(voter));
                self.asking_until = Some(now.time + ASKING_TIME);
                // Clients may have asked by now.
                self.send_waiting(cx, now);
            }
            Err(error) => {
                tracing::debug!(%error, "the log of the strong keys begins anew");
                self.clear_card(cx);
            }
        }
        self.work(cx, now);
    }

    pub(super) fn store(
        &self,
        cx: &mut Context,
        changes: Vec<Change>,
        purpose: StorePurpose,
    ) -> StoreId {
        let store = cx.out.store(Batch {
            changes,
            ..Batch::default()
        });
        cx.stores.insert(store, purpose);
        store
    }

    pub(super) fn clear_card(&mut self, cx: &mut Context) {
        let changes = self.card.clear();
        self.store(cx, changes, StorePurpose::StrongNote);
    }

    pub(super) fn keep_note(&self, cx: &mut Context, purpose: StorePurpose) -> StoreId {
        self.store(cx, vec![self.card.note()], purpose)
    }
}
