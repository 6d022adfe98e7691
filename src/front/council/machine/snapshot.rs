//! Catching up: a site that is more than one block behind fetches a snapshot, part by part.
//!
//! The site asks those that are ahead in turn. It keeps voting meanwhile, because any of them may
//! lie about its height. Nothing is stored before the whole snapshot is verified.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::time::Time;

use super::Council;
use super::message::{Invalid, ensure};
use super::row::Snapshot;
use crate::wire::{Fetch, Message, PART_BYTES, SNAPSHOT_BYTES_MAX};

/// The time that a site has to send one part.
const PART_TIME_MAX: Duration = Duration::from_secs(10);
/// A snapshot is dropped if its next part is not requested for this long.
const UPLOAD_PAUSE_MAX: Duration = Duration::from_secs(15);

/// A snapshot that another site is fetching.
pub(super) struct Upload {
    /// The request for its first part.
    fetch: Fetch,
    bytes: Bytes,
    deadline: Time,
}

/// The snapshot that this site is fetching.
pub(super) struct Download {
    pub(super) from: Id,
    fetch: Fetch,
    bytes: Vec<u8>,
    deadline: Time,
}

impl Council {
    pub(super) fn handle_fetch(&mut self, from: Id, fetch: Fetch) {
        let is_member = self
            .peers
            .get(&from)
            .is_some_and(|peer| peer.name.is_some());
        let Some(ledger) = self
            .ledger
            .clone()
            .filter(|ledger| is_member && ledger.height() > 0)
        else {
            return;
        };
        let first = Fetch { offset: 0, ..fetch };
        let upload = self
            .peers
            .get_mut(&from)
            .and_then(|peer| peer.upload.take());
        let bytes = match upload.filter(|it| it.fetch == first) {
            _ if !self.charge_request(from) => return,
            Some(upload) => upload.bytes,
            None if fetch == first => {
                let bytes = ledger.snapshot(&fetch);
                // Encoding is work too, even if the parts are never requested.
                self.charge(from, bytes.len() / 8);
                bytes
            }
            None => return,
        };
        let start = (fetch.offset as usize).min(bytes.len());
        let part = bytes.slice(start..(start + PART_BYTES).min(bytes.len()));
        if let Some(peer) = self
            .peers
            .get_mut(&from)
            .filter(|_| part.len() == PART_BYTES)
        {
            peer.upload = Some(Upload {
                fetch: first,
                bytes,
                deadline: self.now + UPLOAD_PAUSE_MAX,
            });
        }
        let size = self.send(from, &Message::Part(fetch.offset, part));
        self.charge(from, size);
    }

    /// Asks the next site that is far enough ahead for a snapshot.
    pub(super) fn begin_download(&mut self) {
        if self.download.is_some() || self.record.fork.is_some() {
            return;
        }
        let height = self.ledger.as_ref().map(|it| it.height());
        let next = Some(height.map_or(0, |height| height.saturating_add(1)));
        let later = self
            .peers
            .range((Bound::Excluded(self.last_source), Bound::Unbounded));
        let mut peers = later.chain(&self.peers);
        let source = peers.find(|(id, peer)| peer.is_ahead_of(next) && self.has_budget(**id));
        let Some(from) = source.map(|(id, _)| *id) else {
            return;
        };
        let amendments = self
            .chain
            .as_ref()
            .map(|chain| chain.charters.amendments.len());
        let fetch = Fetch {
            since: height.unwrap_or(0),
            amendments: amendments.unwrap_or(0) as u32,
            offset: 0,
        };
        self.last_source = from;
        self.charge_request(from);
        self.request_part(Download {
            from,
            fetch,
            bytes: Vec::new(),
            deadline: self.now,
        });
    }

    fn request_part(&mut self, mut download: Download) {
        download.fetch.offset = download.bytes.len() as u32;
        download.deadline = self.now + PART_TIME_MAX;
        self.send(download.from, &Message::Fetch(download.fetch));
        self.download = Some(download);
    }

    pub(super) fn handle_part(
        &mut self,
        from: Id,
        offset: u32,
        part: &[u8],
    ) -> Result<(), Invalid> {
        let is_requested =
            |download: &mut Download| (download.from, download.fetch.offset) == (from, offset);
        let Some(mut download) = self.download.take_if(is_requested) else {
            return Ok(());
        };
        self.charge(from, part.len());
        ensure(download.bytes.len() + part.len() <= SNAPSHOT_BYTES_MAX)?;
        download.bytes.extend_from_slice(part);
        if part.len() == PART_BYTES {
            self.request_part(download);
            return Ok(());
        }
        let snapshot = Snapshot::decode(&download.bytes).ok_or(Invalid)?;
        let known = self.ledger.as_deref();
        let is_stale = known.is_some_and(|ledger| snapshot.height <= ledger.height())
            || self
                .chain
                .as_ref()
                .is_some_and(|chain| snapshot.height < chain.height());
        if is_stale || self.record.fork.is_some() {
            self.forget_status(from);
            return Ok(());
        }
        let ledger = snapshot.verify(&self.verifier, self.chain.as_deref(), known);
        let ledger = Arc::new(ledger.ok_or(Invalid)?);
        self.outbox.note_change();
        self.adopt(ledger);
        self.ask_all();
        Ok(())
    }

    /// Stops relying on the height that a site has reported. It is requested again later.
    fn forget_status(&mut self, pairing: Id) {
        if let Some(peer) = self.peers.get_mut(&pairing) {
            peer.status = None;
        }
    }

    pub(super) fn snapshot_timeout(&self) -> Option<Time> {
        let uploads = self.peers.values().filter_map(|peer| peer.upload.as_ref());
        let download = self.download.as_ref().map(|it| it.deadline);
        uploads.map(|it| it.deadline).chain(download).min()
    }

    pub(super) fn expire_snapshots(&mut self) {
        for peer in self.peers.values_mut() {
            peer.upload.take_if(|it| it.deadline <= self.now);
        }
        if let Some(download) = self.download.take_if(|it| it.deadline <= self.now) {
            self.forget_status(download.from);
        }
    }

    /// Returns the bytes of the snapshots that are being sent or received.
    pub(super) fn snapshot_bytes(&self) -> usize {
        let uploads = self.peers.values().filter_map(|peer| peer.upload.as_ref());
        let download = self.download.as_ref().map(|it| it.bytes.len());
        uploads.map(|it| it.bytes.len()).chain(download).sum()
    }
}
