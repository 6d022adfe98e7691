//! The service Watch: streams of events for ranges of keys.
//!
//! A board has one read open at the leader for all its watches, and none while it has no watch. The
//! results form a window of recent changes. A watch is only a position in the history: it has no
//! queue, and a response is built when its client can take one. A watch that falls behind the
//! window reads for itself until it has caught up. So a slow client costs no memory and delays no
//! other client, and a change of leader ends no stream.
//!
//! - A watch gets every event of its keys once and in order, or is cancelled as compacted.
//! - The events of one revision are in one response.
//! - A header never names a revision whose events are still to come, since clients resume from it.
//! - When the ring or its epoch changes, all watches are cancelled as compacted.
//!
//! | Module | Purpose |
//! |---|---|
//! | `stream` | the requests, reads and responses of one stream |
//! | `hub` | the shared read, and the changes of ring and epoch |
//! | `sleepers` | the waiting streams, which poll the shared read |
//! | `subscriber`, `cursor` | the watches of one stream; the selection of one watch |
//! | `window` | the recent changes |
//! | `host` | the interface to the board and the session |

mod cursor;
mod host;
mod hub;
mod sleepers;
mod stream;
mod subscriber;
#[cfg(test)]
mod tests;
mod window;

use std::time::Duration;

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, CallError, Reply, StrongCall, Unavailability};
use roundel_base::limit;
use roundel_base::strong::etcd::{EtcdCall, EtcdReply, EventQuery, KeyRange};
use roundel_base::sync::lock;
use roundel_script::BoxFuture;

pub(crate) use hub::Hub;
pub(crate) use stream::WatchStream;

use self::host::{Host, ReadError, ReadFuture};
use super::error::RpcError;
use super::session::{Session, etcd_reply};
use crate::EtcdServer;
use roundel_service::call::ExecuteError;
use roundel_service::quota::Charge;

impl Session {
    /// Begins a Watch call.
    ///
    /// # Errors
    /// If the client may not read.
    pub(crate) fn watch(&self) -> Result<WatchStream, RpcError> {
        self.check_access(Scope::Read)?;
        let (host, hub) = (
            Box::new(self.clone()),
            &EtcdServer::of(&self.service).state.watches,
        );
        Ok(WatchStream::new(host, hub.clone(), self.requires_leader))
    }
}

impl Host for Session {
    fn read_shared(&self, query: EventQuery, delay: Duration) -> ReadFuture {
        let board = self.service.board().clone();
        Box::pin(async move {
            if !delay.is_zero() {
                board.sleep(delay).await;
            }
            let call = Call::Strong(StrongCall::Etcd(EtcdCall::Events(query)));
            leader_reply(board.call(call).await.map_err(ExecuteError::from))
        })
    }

    fn read(&self, call: EtcdCall) -> ReadFuture {
        let session = self.clone();
        Box::pin(async move {
            let slots = session.service.quota().watch_slots(session.source());
            let _slot = match call {
                EtcdCall::Events(_) => slots.fetching.acquire().await.ok(),
                _ => None,
            };
            leader_reply(session.execute(Call::Strong(StrongCall::Etcd(call))).await)
        })
    }

    fn member_id(&self) -> u64 {
        Session::member_id(self)
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        let board = self.service.board().clone();
        Box::pin(async move { board.sleep(duration).await })
    }

    fn check_access(&self) -> Result<(), RpcError> {
        for prefix in lock(&self.watched).iter() {
            (self.service.publication()).check_prefix(self.client.caller, prefix)?;
        }
        Session::check_access(self, Scope::Read)
    }

    fn may_watch(&self, keys: &KeyRange) -> bool {
        let caller = self.client.caller;
        if matches!(caller, Caller::Stranger { .. }) {
            let prefix = self.service.publication().check_range(caller, keys);
            return prefix.map(|it| lock(&self.watched).insert(it)).is_ok();
        }
        self.service
            .reach(caller)
            .is_none_or(|it| it.has_range(keys))
    }

    fn admit_watch(&self) -> Option<Charge> {
        self.service.quota().etcd_watch(self.source())
    }

    fn has_room_for(&self, bytes: usize) -> bool {
        // Base64 adds a third. A response that can never fit is left for the transport to refuse.
        let encoded = (bytes + bytes / 3).min(limit::ANSWERS_BYTES_MAX);
        self.service
            .quota()
            .has_room_for_answer(self.source(), encoded)
    }
}

fn leader_reply(reply: Result<Reply, ExecuteError>) -> Result<EtcdReply, ReadError> {
    let reply = reply.map_err(|error| match error {
        ExecuteError::Overloaded(_)
        | ExecuteError::Board(CallError::NotServed {
            reason: Unavailability::Busy,
            ..
        }) => ReadError::Busy,
        ExecuteError::Board(error) if error.is_unavailable() => {
            ReadError::NoLeader(error.to_string())
        }
        error => ReadError::Refused(error.into()),
    });
    match etcd_reply(reply?).map_err(ReadError::Refused)? {
        // The call has not reached the leader, so the reply says nothing about the epoch.
        EtcdReply {
            revision,
            result: Err(error),
            ..
        } if revision.0 == 0 => Err(ReadError::Refused(error.into())),
        reply => Ok(reply),
    }
}
