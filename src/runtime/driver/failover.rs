//! The driver's share in a failover: it asks the router, publishes which board serves the ring's
//! address, and keeps requests away from a disk that hangs.

use std::time::Duration;

use tokio::sync::{mpsc, watch};

use super::{Command, Driver};
use crate::gateway;
use crate::store::StoreReply;
use roundel_base::pair::Front;
use roundel_base::store::{Batch, Load, LoadId, StoreError, StoreId};
use roundel_base::time::Time;

/// The shortest interval between two elections. The board does not wake for them.
const ELECTION_INTERVAL: Duration = Duration::from_millis(20);

/// The state of that share.
pub(super) struct Failover {
    commands: mpsc::WeakUnboundedSender<Command>,
    front: watch::Sender<Front>,
    elected: Time,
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
            },
            receiver,
        )
    }
}

fn hung() -> StoreError {
    StoreError::Closed("its disk does not respond".into())
}

impl Driver {
    pub(super) fn advance_failover(&mut self, now: Time) {
        if let Some(query) = self.board.poll_router() {
            let commands = self.failover.commands.clone();
            tokio::spawn(async move {
                let reply = gateway::answer(query).await;
                commands
                    .upgrade()
                    .map(|it| it.send(Command::Router(reply)).is_ok())
            });
        }
        if now.since(self.failover.elected) >= ELECTION_INTERVAL {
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
