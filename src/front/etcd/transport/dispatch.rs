//! Admits a call, passes its messages to their handlers, and encodes the responses.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;

use roundel_service::principal::{NEEDS_CREDENTIALS, is_forwarded};
use roundel_service::quota::{Overload, RequestMemory};
use roundel_service::stream::StreamRequest;
use roundel_service::{Service, race};

use super::inbox::{Inbox, Timer};
use crate::EtcdServer;
use crate::error::RpcError;
use crate::session::Session;
use crate::watch::WatchStream;
use crate::wire::{Code, Framed, Message, Method, Unary, decode, parse_timeout};

/// The time in which a message of a stream must arrive once it has begun. Such messages are small,
/// and an unfinished one holds memory.
const MESSAGE_TIME_MAX: Duration = Duration::from_secs(20);

/// The names of the header fields that hold a call's metadata.
pub(super) struct MetadataNames {
    pub token: &'static str,
    pub has_leader: &'static str,
}

/// A call whose sender is identified, and whose body has not been read yet.
pub(super) struct AdmittedCall {
    pub method: Method,
    service: Service,
    pub session: Session,
    /// Completes when the client's `grpc-timeout` has elapsed.
    deadline: Option<Timer>,
}

/// The responses of a streaming call.
pub(super) struct Responses {
    pub call: AdmittedCall,
    inbox: Inbox,
    /// `None` for `LeaseKeepAlive`.
    watch: Option<WatchStream>,
}

impl EtcdServer<'_> {
    /// Turns etcd's API off, for the setting `etcd = false`. Its calls are then refused.
    pub fn disable_etcd(&self) {
        self.state.is_disabled.store(true, Ordering::Relaxed);
    }

    pub(super) fn check_etcd_enabled(&self) -> Result<(), RpcError> {
        let reason = "etcd's API is turned off on this board; remove `etcd = false` from its \
            configuration, or use another board";
        match self.state.is_disabled.load(Ordering::Relaxed) {
            true => Err(RpcError::new(Code::Unimplemented, reason)),
            false => Ok(()),
        }
    }

    /// Finds the call at a gRPC path, and authenticates its sender.
    pub(super) fn admit_etcd_call(
        &self,
        request: &StreamRequest,
        grpc_path: &str,
        names: &MetadataNames,
    ) -> Result<AdmittedCall, RpcError> {
        let method = Method::at(grpc_path).ok_or_else(|| RpcError::unimplemented(grpc_path))?;
        let mut tokens = [names.token, "authorization"].into_iter();
        let token = tokens.find_map(|name| request.header(name).filter(|token| !token.is_empty()));
        // Clients send their expired token along when they ask for a new one.
        let token = token.filter(|_| method != Method::Unary(Unary::Authenticate));
        let requires_leader = request.header(names.has_leader) == Some("true");
        let session = Session::open(self.service, &request.head, token, requires_leader)?;
        if session.is_authenticated() {
            request.account.carrier.authenticate();
        } else if is_forwarded(request.head.from.ip())
            && method != Method::Unary(Unary::Authenticate)
        {
            return Err(RpcError::new(Code::Unauthenticated, NEEDS_CREDENTIALS));
        }
        let deadline = match request.header("grpc-timeout").map(parse_timeout) {
            None => None,
            Some(Some(timeout)) => Some(self.timer(timeout)),
            Some(None) => {
                let reason =
                    "grpc-timeout is not valid; send at most 8 digits and a unit, as in 5S";
                return Err(RpcError::new(Code::InvalidArgument, reason));
            }
        };
        Ok(AdmittedCall {
            method,
            service: self.service.clone(),
            session,
            deadline,
        })
    }

    /// Returns a timeout that starts when it is first polled.
    fn timer(&self, duration: Duration) -> Timer {
        let board = self.service.board().clone();
        Box::pin(async move { board.sleep(duration).await })
    }
}

impl AdmittedCall {
    /// Returns an empty charge for the call's body.
    pub fn body_memory(&self) -> RequestMemory {
        self.service.quota().body(self.session.source())
    }

    /// Charges an encoded response until it is sent.
    pub fn hold(&self, response: Bytes) -> Result<Bytes, Overload> {
        let source = self.session.source();
        self.service.quota().hold_answer(source, response)
    }

    /// Reads the request of a unary call, and runs it.
    ///
    /// The client's deadline does not interrupt a call that has started: its write would take
    /// effect without firing triggers. The board limits the time of every call itself.
    pub async fn answer(&mut self, method: Unary, inbox: Inbox) -> Result<Framed, RpcError> {
        let message = within(&mut self.deadline, pin!(inbox.into_only_message())).await?;
        run_unary(&self.session, method, message).await
    }

    /// Opens a stream of watches or of lease renewals.
    pub fn into_responses(self, mut inbox: Inbox) -> Result<Responses, RpcError> {
        let service = self.service.clone();
        inbox.limit_time(Box::new(move || {
            EtcdServer::of(&service).timer(MESSAGE_TIME_MAX)
        }));
        let watch = (self.method == Method::Watch).then(|| self.session.watch());
        Ok(Responses {
            watch: watch.transpose()?,
            call: self,
            inbox,
        })
    }
}

impl Responses {
    /// Returns the next response, or `None` at the end of the stream. It must not be called again
    /// after the end or an error.
    pub async fn next(&mut self) -> Result<Option<Framed>, RpcError> {
        let (session, inbox, watch) = (&self.call.session, &mut self.inbox, &mut self.watch);
        let work = pin!(async move {
            if let Some(watch) = watch {
                return next_of_watch(watch, inbox).await;
            }
            let Some(request) = inbox.next().await?.map(parse).transpose()? else {
                return Ok(None);
            };
            Ok(Some(Framed::new(&session.lease_keep_alive(request).await?)))
        });
        within(&mut self.call.deadline, work).await
    }
}

/// Runs `work` until the call's deadline.
async fn within<T>(
    deadline: &mut Option<Timer>,
    work: impl Future<Output = Result<T, RpcError>>,
) -> Result<T, RpcError> {
    match deadline {
        None => work.await,
        Some(deadline) => {
            let result = race(work, deadline).await;
            result.unwrap_or_else(|| Err(RpcError::deadline_exceeded()))
        }
    }
}

async fn run_unary(session: &Session, method: Unary, message: Bytes) -> Result<Framed, RpcError> {
    Ok(match method {
        Unary::Range => Framed::new(&session.range(parse(message)?).await?),
        Unary::Put => Framed::new(&session.put(parse(message)?).await?),
        Unary::DeleteRange => Framed::new(&session.delete_range(parse(message)?).await?),
        Unary::Txn => Framed::new(&session.txn(parse(message)?).await?),
        Unary::Compact => Framed::new(&session.compact(parse(message)?).await?),
        Unary::LeaseGrant => Framed::new(&session.lease_grant(parse(message)?).await?),
        Unary::LeaseRevoke => Framed::new(&session.lease_revoke(parse(message)?).await?),
        Unary::LeaseTimeToLive => Framed::new(&session.lease_time_to_live(parse(message)?).await?),
        Unary::LeaseLeases => Framed::new(&session.lease_leases(parse(message)?).await?),
        Unary::MemberList => Framed::new(&session.member_list(parse(message)?).await?),
        Unary::Status => Framed::new(&session.status(parse(message)?).await?),
        Unary::Alarm => Framed::new(&session.alarm(parse(message)?).await?),
        Unary::Authenticate => Framed::new(&session.authenticate(parse(message)?).await?),
    })
}

/// Passes the client's requests to `watch` until it has a response. Watches go on after the client
/// has ended its half of the stream, which then ends with the last of them.
async fn next_of_watch(
    watch: &mut WatchStream,
    inbox: &mut Inbox,
) -> Result<Option<Framed>, RpcError> {
    let mut has_ended = false;
    while !(has_ended && watch.is_empty()) {
        let mut request = pin!(inbox.next());
        let response = poll_fn(|context| {
            // Requests come first, so that a busy watch can still be cancelled.
            let was_accepting = watch.accepts_requests();
            if was_accepting
                && !has_ended
                && let Poll::Ready(received) = request.as_mut().poll(context)
            {
                match received? {
                    Some(message) => watch.handle(parse(message)?),
                    None => has_ended = true,
                }
                return Poll::Ready(Ok(None));
            }
            let response = watch.poll_next(context);
            if response.is_pending() && !was_accepting && watch.accepts_requests() {
                context.waker().wake_by_ref();
            }
            response.map_ok(Some)
        });
        if let Some(response) = response.await? {
            return Ok(Some(Framed::new(&response)));
        }
    }
    Ok(None)
}

/// Decodes a message, and frees its bytes before the call waits.
fn parse<M: Message>(message: Bytes) -> Result<M, RpcError> {
    Ok(decode(&message)?)
}
