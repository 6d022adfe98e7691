//! The ring's side of a sync: the Merkle root of a prefix, and pages of signed deltas.
//!
//! Both come from scans of the ring, and no more than one page of a scan is in memory at a time.

use std::net::IpAddr;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use roundel_base::call::{Call, CallError, PageRequest, Reply};
use roundel_base::item::{Item, Key};
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_base::tree::item_digest;
use roundel_security::identity::Signer;
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::method::unexpected_reply;
use roundel_service::quota::{Class, Source};
use roundel_wire::jsonrpc::Code;

use super::Deltas;
use crate::wire::{Sender, SyncRequest, emit_deltas};

/// The time that another host must leave between two syncs, each of which reads a whole prefix.
const SYNC_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// The most keys with a value under the prefix of a sync.
const SYNC_KEYS_MAX: usize = 65_536;
/// The most unauthenticated hosts that may sync in one interval, and as many authenticated ones.
const SYNC_SOURCES_MAX: usize = 32;
/// Signatures that are made or verified before other tasks get a turn. One takes some milliseconds
/// on the slowest boards.
const SIGNATURES_PER_TURN: usize = 16;

/// The state that syncs share.
#[derive(Default)]
pub(crate) struct SyncState {
    signer: OnceLock<Box<dyn Signer + Sync>>,
    recent: Mutex<RecentSyncs>,
}

/// The syncs that began within the last [`SYNC_INTERVAL_MIN`].
#[derive(Default)]
struct RecentSyncs(Vec<(IpAddr, Class, Time)>);

/// The deltas of some keys, in key order.
pub(crate) struct DeltaPage {
    /// A JSON array.
    pub(crate) deltas: String,
    /// The key after which the next page begins, or `None` on the last page.
    pub(crate) next: Option<Key>,
    /// A board was offline, so keys may be missing.
    pub(crate) degraded: bool,
}

impl Deltas<'_> {
    /// Makes the service sign the deltas that it sends. Only the first call has an effect.
    pub fn sign_deltas_with(&self, signer: Box<dyn Signer + Sync>) {
        let _ = self.state.syncs.signer.set(signer);
    }

    /// Answers a sync request.
    pub(super) async fn sync(
        &self,
        request: SyncRequest,
        source: Source,
        context: &CallContext,
    ) -> Result<String, Failure> {
        let page = PageRequest {
            prefix: request.prefix,
            after: request.after,
            limit: limit::PAGE_ITEMS_MAX,
            ..PageRequest::default()
        };
        let (mut root, mut degraded) = (None, false);
        if page.after.is_none() {
            let now = (self.service.env().entrance.now)().time;
            lock(&self.state.syncs.recent).admit(source, now)?;
            let (sum, is_partial) = self.merkle_root(page.clone(), context).await?;
            (root, degraded) = (Some(sum), is_partial);
        }
        let full_sync = root.is_none() || root != request.merkle_root;
        let (mut deltas, mut next) = ("[]".to_owned(), None);
        if full_sync {
            let page = self.delta_page(page, context).await?;
            (deltas, next, degraded) = (page.deltas, page.next, degraded || page.degraded);
        }
        let root = Value::from(root.map(|root| STANDARD.encode(root.to_be_bytes())));
        let next_json = Value::from(next.clone().map(String::from));
        let response = format!(
            "{{\"deltas\":{deltas},\"merkle_root\":{root},\"full_sync\":{full_sync},\
             \"next\":{next_json},\"degraded\":{degraded}}}"
        );
        match next {
            // One byte is left for the flag of version 1.1.
            Some(key) if response.len() >= limit::MESSAGE_BYTES_MAX => Err(too_large(&key)),
            _ => Ok(response),
        }
    }

    /// Returns the sum of the digests of all values under a prefix, and whether a board was
    /// offline.
    async fn merkle_root(
        &self,
        mut page: PageRequest,
        context: &CallContext,
    ) -> Result<(u128, bool), Failure> {
        let (mut root, mut keys, mut is_partial) = (0_u128, 0, false);
        loop {
            let (items, next, degraded) = self.scan_records(page.clone(), context).await?;
            is_partial |= degraded;
            for item in items.into_iter().filter(|it| it.record.value.is_some()) {
                root = root.wrapping_add(item_digest(&item.key, item.record.version));
                keys += 1;
            }
            if keys > SYNC_KEYS_MAX {
                let reason = "a sync is limited to 65,536 keys; use a longer prefix, or read the \
                    pages of GET /crdt/delta";
                return Err(Failure::new(Code::TooLarge, reason));
            }
            if next.is_none() {
                return Ok((root, is_partial));
            }
            page.after = next;
            self.service.requeue().await;
        }
    }

    /// Returns the deltas of a page of keys. The page ends early at [`limit::PAGE_BYTES_MAX`], but
    /// not before its first key. A key that exceeds this size alone is always named as `next`.
    pub(crate) async fn delta_page(
        &self,
        page: PageRequest,
        context: &CallContext,
    ) -> Result<DeltaPage, Failure> {
        let (items, mut next, degraded) = self.scan_records(page, context).await?;
        let mut deltas = String::from("[");
        for (index, item) in items.iter().enumerate() {
            self.pace_signatures(index).await;
            let text = self.deltas_of(item)?;
            let is_full = deltas.len() + text.len() + 2 > limit::PAGE_BYTES_MAX;
            if index == 0 || !is_full {
                deltas.push_str(if index == 0 { "" } else { "," });
                deltas.push_str(&text);
            }
            if is_full {
                next = Some(items[index.saturating_sub(1)].key.clone());
                break;
            }
        }
        deltas.push(']');
        Ok(DeltaPage {
            deltas,
            next,
            degraded,
        })
    }

    fn deltas_of(&self, item: &Item) -> Result<String, Failure> {
        let signer = self.state.syncs.signer.get();
        let sender = Sender {
            id: self.service.env().id,
            public_key: signer.map_or(&[], |signer| signer.public_key()),
            sign: &|message| signer.map(|signer| signer.sign(message)),
        };
        let about = |error| Failure::from(CallError::Merge(error)).about(item.key.as_str());
        emit_deltas(item, sender).map_err(about)
    }

    /// Returns the items of a page, the key after which the next begins, and whether a board was
    /// offline.
    async fn scan_records(
        &self,
        page: PageRequest,
        context: &CallContext,
    ) -> Result<(Vec<Item>, Option<Key>, bool), Failure> {
        match Box::pin(self.service.call_as(context, Call::ScanRecords(page))).await? {
            Reply::Page {
                items,
                next,
                degraded,
                ..
            } => Ok((items, next, degraded)),
            _ => Err(unexpected_reply()),
        }
    }

    /// Lets the board's other work run between the signatures of one request, of which `done` are
    /// made or verified so far.
    pub(super) async fn pace_signatures(&self, done: usize) {
        if (done + 1).is_multiple_of(SIGNATURES_PER_TURN) {
            self.service.sleep(Duration::from_millis(1)).await;
        }
    }
}

impl RecentSyncs {
    /// Counts a sync, unless it comes too soon.
    fn admit(&mut self, source: Source, now: Time) -> Result<(), Failure> {
        let recent = &mut self.0;
        recent.retain(|(_, _, began)| now.since(*began) < SYNC_INTERVAL_MIN);
        if source.class == Class::Exempt {
            return Ok(());
        }
        let of_class = || recent.iter().filter(|(_, class, _)| *class == source.class);
        if of_class().any(|(address, _, _)| *address == source.address)
            || of_class().count() >= SYNC_SOURCES_MAX
        {
            let reason = "a board accepts one sync from each host in ten seconds, from up to 32 \
                hosts; try again in ten seconds";
            return Err(Failure::new(Code::Unavailable, reason));
        }
        recent.push((source.address, source.class, now));
        Ok(())
    }
}

fn too_large(key: &Key) -> Failure {
    let reason = "the deltas of one key do not fit in a frame; fetch them with GET /crdt/delta, \
        and continue after that key";
    let data = json!({"reason": reason, "key": key.as_str()});
    Failure::with(Code::TooLarge, &data)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(number: u8, class: Class) -> Source {
        let address = [10, 0, 0, number].into();
        Source { address, class }
    }

    #[test]
    fn syncs_are_limited_for_each_host_and_in_total() {
        let (mut recent, start) = (RecentSyncs::default(), Time(0));
        let mut admits = |number, class, now| recent.admit(host(number, class), now).is_ok();
        let admitted = (0..=255).filter(|number| admits(*number, Class::Unauthenticated, start));
        assert_eq!(admitted.count(), SYNC_SOURCES_MAX);
        let almost = start + (SYNC_INTERVAL_MIN - Duration::from_millis(1));
        assert!(!admits(0, Class::Unauthenticated, almost));
        // Unauthenticated hosts take nothing from the others.
        assert!(admits(0, Class::Authenticated, almost));
        assert!(!admits(0, Class::Authenticated, almost));
        assert!((0..100).all(|_| admits(0, Class::Exempt, almost)));
        assert!(admits(0, Class::Unauthenticated, start + SYNC_INTERVAL_MIN));
        assert_eq!(recent.0.len(), 2);
    }
}
