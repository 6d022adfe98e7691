//! The driver's share in a failover: it asks the router, publishes which board serves the ring's
//! address, and keeps requests away from a disk that hangs or fails.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};

use super::{Command, Driver};
use crate::gateway;
use crate::store::StoreReply;
use crate::store::failing::FailingStore;
use roundel_base::call::Call;
use roundel_base::pair::{Front, META_FORMER_RING};
use roundel_base::store::{Batch, Load, LoadId, META_PROGRAM, StoreError, StoreId};
use roundel_base::time::Time;

/// The shortest interval between two elections. The board does not wake for them.
const ELECTION_INTERVAL: Duration = Duration::from_millis(20);

/// The start of a board waits this long for the S3 keys and settings in a failing store.
const OPENING_TIME_MAX: Duration = Duration::from_secs(15);

/// The state of that share.
pub(super) struct Failover {
    commands: mpsc::WeakUnboundedSender<Command>,
    front: watch::Sender<Front>,
    elected: Time,
    /// A file in the directory that a card's scripts share with the daemon.
    shared_file: Option<PathBuf>,
    /// The store on a failing disk, while it opens and afterwards.
    opening: Option<oneshot::Receiver<FailingStore>>,
    failing: Option<FailingStore>,
}

impl Failover {
    pub(super) fn new(commands: &mpsc::UnboundedSender<Command>) -> (Self, watch::Receiver<Front>) {
        let (front, receiver) = watch::channel(Front::default());
        let (commands, elected) = (commands.downgrade(), Time::ZERO);
        (
            Failover {
                commands,
                front,
                elected,
                shared_file: None,
                opening: None,
                failing: None,
            },
            receiver,
        )
    }
}

fn hung() -> StoreError {
    StoreError::Closed("its disk does not respond".into())
}

impl Driver {
    /// Probes the router by ARP too, if the card's script has its pipe beside this file.
    pub fn use_scripts_beside(&mut self, file: Option<PathBuf>) {
        self.failover.shared_file = file;
    }

    /// Lets a diskless board read the store at `path`, if there is one.
    pub async fn open_failing_store(&mut self, path: PathBuf, scratch: PathBuf) {
        let mut opening = FailingStore::open(path, scratch);
        match tokio::time::timeout(OPENING_TIME_MAX, &mut opening).await {
            Ok(opened) => self.failover.failing = opened.ok(),
            Err(_) => self.failover.opening = Some(opening),
        }
    }

    /// Returns the metas that the board takes from a failing store. A reset cannot remove the
    /// former ring's program from such a store, so it is then left there.
    pub(super) fn failing_metas(&mut self, own: &[(String, Bytes)]) -> Option<(String, Bytes)> {
        if own.iter().any(|(name, _)| name == META_FORMER_RING) {
            return None;
        }
        Some((
            META_PROGRAM.to_owned(),
            self.failover.failing.as_mut()?.program.take()?,
        ))
    }

    /// Returns the failing store, if nothing better can answer this call.
    pub(super) fn failing_store_for(&mut self, call: &Call) -> Option<&FailingStore> {
        let Failover {
            opening, failing, ..
        } = &mut self.failover;
        if let Some(Ok(store)) = opening.as_mut().map(oneshot::Receiver::try_recv) {
            (*opening, *failing) = (None, Some(store));
        }
        failing
            .as_ref()
            .filter(|_| FailingStore::answers(call) && self.board.is_stranded())
    }

    pub(super) fn advance_failover(&mut self, now: Time) {
        if let Some(query) = self.board.poll_router() {
            let commands = self.failover.commands.clone();
            let shared_file = self.failover.shared_file.clone();
            tokio::spawn(async move {
                let reply = gateway::answer(query, shared_file.as_deref()).await;
                commands
                    .upgrade()
                    .map(|it| it.send(Command::Router(reply)).is_ok())
            });
        }
        // A board that yields answers unknown S3 keys with 503, which must end with its cause.
        if now.since(self.failover.elected) >= ELECTION_INTERVAL
            || *self.failover.front.borrow() == Front::Yielding
        {
            self.failover.elected = now;
            let front = self.board.front();
            (self.failover.front).send_if_modified(|it| std::mem::replace(it, front) != front);
        }
    }

    pub(super) fn commit(&self, id: StoreId, batch: Batch) {
        match self.board.is_disk_hung() {
            [true, _] => self.store.reply(StoreReply::Stored(id, Err(hung()))),
            _ => self.store.commit(id, batch),
        }
    }

    pub(super) fn load(&self, id: LoadId, load: Load) {
        match self.board.is_disk_hung() {
            [_, true] => self.store.reply(StoreReply::Loaded(id, Err(hung()))),
            _ => self.store.load(id, load),
        }
    }
}
