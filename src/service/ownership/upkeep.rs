//! Closes and confirms a ring that has an owner's data, but no confirmed cluster key.
//!
//! That happens after an update from a release that stored files or a password without an owner,
//! and when a board with such data joins a ring that has none.
//!
//! ```text
//! provisional ──a password, files, or a member that is closed──▶ closed
//! closed ──every member is online, has this release and is past its trial──▶ confirmed
//! ```
//!
//! A confirmation waits for that because it cannot be undone: it would leave out an offline board,
//! and stop the backups of a release that may yet return. A board that was stopped for its update
//! may have left the ring, so a ring with former members waits for `RETURN_TIME` more.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

use roundel_base::access::Access;
use roundel_base::call::{Call, CallError, Reply};
use roundel_base::id::Id;
use roundel_base::time::Time;

use super::Ownership;
use crate::{Service, Topic, race};

/// The interval of the steps. It also lets a confirmation end that another board has begun.
const PERIOD: Duration = Duration::from_secs(2);
/// A board that has joined has imported its first bucket by then.
const IMPORT_TIME: Duration = Duration::from_secs(120);
/// A board that has left the ring to be updated is back by then.
const RETURN_TIME: Duration = Duration::from_secs(3_600);
/// The answer of a member that is closed and may be confirmed.
const READY: &[u8] = &[1];

/// The progress of a closed board towards a confirmation.
struct Settling {
    closed_at: Time,
    /// All members have been ready since then.
    ready_at: Option<Time>,
    /// The board has asked to join a ring. It gets that ring's key before it is a member.
    is_joining: bool,
}

/// Runs the upkeep. It has no timer in a ring that is confirmed, or that cannot have files.
pub async fn run(service: Service, mut raised: watch::Receiver<bool>) {
    let (ownership, mut keys) = (Ownership(&service), service.env().entrance.keys.clone());
    let (state, now) = (ownership.state(), || service.now().time);
    let (mut event_at, mut settling) = (now(), None);
    state
        .is_searching
        .store(*raised.borrow(), Ordering::Relaxed);
    loop {
        let (access, is_raised) = (keys.borrow_and_update().access, *raised.borrow_and_update());
        settling = (access == Access::Closed).then(|| {
            settling.unwrap_or(Settling {
                closed_at: now(),
                ready_at: None,
                is_joining: false,
            })
        });
        let is_busy = match &mut settling {
            Some(settling) => ownership.settle(settling).await,
            None if access != Access::Provisional => Ok(false),
            None if service.env().owner.is_claimed() => ownership.close().await,
            None if is_raised => ownership.search(now().since(event_at) < IMPORT_TIME).await,
            None => Ok(false),
        };
        let pause = PERIOD + service.jitter(PERIOD / 2);
        tokio::select! {
            biased;
            Ok(()) = keys.changed() => {}
            Ok(()) = raised.changed() => {}
            () = state.wake.notified() => event_at = now(),
            () = service.sleep(pause), if is_busy != Ok(false) => {}
        }
    }
}

/// Each step returns whether it must be repeated without an event.
impl Ownership<'_> {
    /// Answers a member that is closed, if the request is one of this module.
    pub(crate) async fn answer(&self, request: &[u8]) -> Option<Bytes> {
        Topic::Ownership.payload(request)?;
        let is_ready = self.close().await.is_ok() && !self.is_on_trial();
        Some(Bytes::from_static(if is_ready { READY } else { &[0] }))
    }

    async fn close(&self) -> Result<bool, CallError> {
        self.call(Call::CloseRing).await.map(|()| false)
    }

    /// Closes the ring if it has files. A member of another release may create some at any time.
    async fn search(&self, may_import: bool) -> Result<bool, CallError> {
        match self.0.objects().has_files().await {
            Ok(true) => return self.close().await,
            Ok(false) => self.call(Call::ResumePairing).await?,
            Err(_) => return Ok(true),
        }
        self.state().is_searching.store(false, Ordering::Relaxed);
        let (overview, own) = (self.0.overview().await?, &self.0.env().version);
        let mut online = overview.members.iter().filter(|it| it.alive);
        Ok(may_import || online.any(|it| it.version.as_ref() != Some(own)))
    }

    /// Closes the other members. After a period, also confirms the ring or ends its pairing.
    async fn settle(&self, settling: &mut Settling) -> Result<bool, CallError> {
        let overview = self.0.overview().await?;
        let is_alone = overview.members.len() <= 1;
        settling.is_joining = overview.admission.is_released || (settling.is_joining && is_alone);
        if settling.is_joining {
            return Ok(!overview.admission.is_released);
        }
        let mut is_ready = overview.cluster.is_some() && !self.is_on_trial();
        for member in overview.members.iter().filter(|it| it.id != overview.id) {
            is_ready &= member.alive && self.close_member(member.id).await;
        }
        let now = self.0.now().time;
        if now.since(settling.closed_at) < PERIOD || self.0.keys().access != Access::Closed {
            return Ok(true);
        }
        settling.ready_at = is_ready.then(|| settling.ready_at.unwrap_or(now));
        if let Some(since) = settling.ready_at {
            if now.since(since) >= RETURN_TIME || !self.has_former_members().await? {
                self.confirm_with_all().await?;
            }
        } else if overview.admission.has_pairing_key && !is_alone {
            // A key of a closed board lets nobody pair, whatever release the members run.
            self.0.board.call(Call::Rotate { without: None }).await?;
        }
        Ok(true)
    }

    async fn has_former_members(&self) -> Result<bool, CallError> {
        let call = Call::Excluded;
        let reply = self.0.board.call(call).await?;
        Ok(matches!(reply, Reply::Excluded(boards) if !boards.is_empty()))
    }

    /// Returns whether the member is ready. An earlier release answers with an error.
    async fn close_member(&self, dest: Id) -> bool {
        let request = Topic::Ownership.request(&[]).into();
        let call = self.0.board.relay(dest, request);
        let reply = race(call, self.0.sleep(PERIOD)).await;
        matches!(reply, Some(Some(answer)) if answer == READY)
    }

    fn is_on_trial(&self) -> bool {
        self.0.env().installer.image().is_some_and(|it| it.trial)
    }
}
