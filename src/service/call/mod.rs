//! The typed entry into the service: a [`Client`] and a [`Call`] in, a [`Reply`] out.
//!
//! A front end authenticates its client, builds a [`Call`] and passes both to [`Service::execute`].
//! It then encodes the reply or the [`ExecuteError`] in its own protocol.
//!
//! JSON-RPC runs the same steps, with its own work in between. A document can hold a batch, so the
//! first two steps are taken once for the whole request. Aliases and scripts are resolved before
//! the third step, and parameters are parsed inside the fourth, so that a request with invalid
//! parameters is counted and audited too.
//!
//! | Step | Function | Module |
//! |---|---|---|
//! | 1. the rules of a private ring; secrets | `check_privacy`, `check_secret` | `access` |
//! | 2. the limits of the source | `charged`, `begin_work` | `charge` |
//! | 3. the caller's scope; the request counter | `run_authorized` | here |
//! | 4. the audit line | `run_audited` | `audit` |
//! | 5. the call, its waits and its triggers | `call_board` | here, `wait`, `watches` |

mod access;
mod audit;
mod charge;
mod error;
mod etcd;
mod method_name;
mod reach;
pub(crate) mod wait;
pub(crate) mod watches;

use std::net::IpAddr;
use std::sync::Arc;

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, Reply};

pub use crate::method::CallOptions;
pub use access::Denial;
pub(crate) use access::check_secret;
pub(crate) use error::ErrorCode;
pub use error::ExecuteError;
pub(crate) use reach::covers_range;

use self::charge::payload_bytes;

use self::method_name::method_name;
use crate::Service;
use crate::context::CallContext;
use crate::method::Method;
use crate::program::Callee;
use crate::quota::{Connection, Source};

/// The sender of a call, as its front end has authenticated it.
#[derive(Clone)]
pub struct Client {
    /// The sender's identity, which determines its scope.
    pub caller: Caller,
    /// The address that the call came from.
    pub address: IpAddr,
    /// How the call reached this board.
    pub channel: Channel,
    /// The sender's connection, if the front end can report that it was closed. A lock that is
    /// granted after that is released at once.
    pub connection: Option<Arc<dyn Connection>>,
}

impl Client {
    /// Returns the source that this client's calls are charged to. A front end charges the encoded
    /// answer to the same source, with [`Quota::hold_answer`](crate::quota::Quota::hold_answer).
    pub fn source(&self) -> Source {
        Source::new(
            self.address,
            self.channel == Channel::Local,
            Some(self.caller),
        )
    }

    /// Returns whether other hosts on the LAN cannot read the call or its reply.
    fn is_confidential(&self) -> bool {
        self.channel != Channel::ClearText
    }
}

/// How a call reached this board.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// From an account on this board that needs no credentials.
    Local,
    /// From any other account on this board.
    OtherAccount,
    /// From another host, over TLS.
    Tls,
    /// From another host, without encryption.
    ClearText,
}

impl Service {
    /// Runs a client's call on this board, under the rules that apply to every front end.
    ///
    /// The call is authorised, counted and audited as the built-in method that makes it: a
    /// [`Call::Put`] as `put`. Aliases, scripts and routes belong to JSON-RPC method names and take
    /// JSON parameters, so they do not apply.
    ///
    /// # Errors
    /// See [`ExecuteError`].
    pub async fn execute(
        &self,
        client: &Client,
        call: Call,
        options: CallOptions,
    ) -> Result<Reply, ExecuteError> {
        let method = method_name(&call).and_then(|name| self.table().find(name));
        let method = method.ok_or(ExecuteError::Unsupported)?;
        let callee = Callee::from(method);
        let (caller, is_confidential) = (client.caller, client.is_confidential());
        self.check_privacy(caller, is_confidential)?;
        if !is_confidential {
            check_secret(&callee)?;
        }

        let source = client.source();
        let mut memory = self.quota().body(source);
        memory.resize(payload_bytes(&call))?;
        let charged = self.charged(source, Some(memory), client.connection.clone());
        let service = &charged.0;
        service.begin_call(&call).await?;

        let sets_privacy = matches!(call, Call::SetPrivate(_));
        let context = &CallContext::of_client(caller, client.address);
        let run = move || service.call_board(method, call, options, context);
        let audited = move || service.run_audited(method, context, false, run);
        let result = service.run_authorized(&callee, context, audited).await;
        match self.may_see_result(caller, is_confidential, || sets_privacy) {
            true => result,
            false => Err(ExecuteError::Withheld),
        }
    }

    /// Takes steps 3 to 5 for an HTTP request that is already admitted and charged.
    pub async fn call_as(&self, context: &CallContext, call: Call) -> Result<Reply, ExecuteError> {
        let method = method_name(&call).and_then(|name| self.table().find(name));
        let method = method.ok_or(ExecuteError::Unsupported)?;
        let run = move || self.call_board(method, call, CallOptions::default(), context);
        let audited = move || self.run_audited(method, context, false, run);
        self.run_authorized(&method.into(), context, audited).await
    }

    /// Takes step 3 early for a request that is costly to parse, and will call the named built-in
    /// method or others of its scope. Only a refusal is counted.
    pub fn authorize_as(&self, name: &str, context: &CallContext) -> Result<(), ExecuteError> {
        let callee = Callee::from(self.table().find(name).ok_or(ExecuteError::Unsupported)?);
        let allowed = self.authorize_callee(context.caller, &callee);
        allowed.map_err(ExecuteError::from).inspect_err(|error| {
            self.audit_refusal(&callee, context, error.error_code());
            roundel_telemetry::count_request(callee.label(), error.error_code());
        })
    }

    /// Runs `run` if the caller has the scope of `callee`, and counts the request by its outcome.
    ///
    /// `run` is a closure, because a future that is passed by value is stored twice.
    pub(crate) async fn run_authorized<T, E, F>(
        &self,
        callee: &Callee,
        context: &CallContext,
        run: impl FnOnce() -> F,
    ) -> Result<T, E>
    where
        E: ErrorCode + From<Denial>,
        F: Future<Output = Result<T, E>>,
    {
        let result = match self.authorize_callee(context.caller, callee) {
            Ok(()) => run().await,
            Err(denial) => {
                let error = E::from(denial);
                self.audit_refusal(callee, context, error.error_code());
                Err(error)
            }
        };
        let code = result.as_ref().err().map_or(0, E::error_code);
        roundel_telemetry::count_request(callee.label(), code);
        result
    }

    /// Passes an authorised call to the board, and notifies the triggers of the keys it changed.
    pub(crate) async fn call_board(
        &self,
        method: &Method,
        call: Call,
        options: CallOptions,
        context: &CallContext,
    ) -> Result<Reply, ExecuteError> {
        if roundel_base::HAS_ASSERTIONS && !matches!(call, Call::Overview) {
            assert_eq!(
                method_name(&call),
                Some(method.name),
                "a call has one method"
            );
        }
        if let Some(reach) = self.reach(context.caller) {
            Box::pin(reach.check(&self.board, method, &call)).await?;
        }
        self.publication().check_call(context.caller, &call)?;
        if crate::health::is_concerned_by(&call)
            && !matches!(method.name, "get_cluster_state" | "get_network_state")
        {
            return Ok(Box::pin(self.health().call(call, context.caller)).await?);
        }
        let has_triggers = method.scope == Scope::Write && self.has_triggers();
        if has_triggers
            && options.skips_triggers
            && self.granted_scope(context.caller) < Scope::Admin
        {
            return Err(Denial::SkipsTriggers.into());
        }
        let write = (has_triggers && !options.skips_triggers).then(|| Box::new(call.clone()));
        let reply = match wait::may_wait(&call) {
            // Boxed, so that the future of every other call stays small.
            true => {
                Box::pin(self.call_waiting(call, options.watches_one_key, context.caller)).await?
            }
            false => self.board.call(call).await?,
        };
        if let Some(write) = &write {
            Box::pin(self.notify_triggers(write, &reply, context.hops)).await;
        }
        Ok(reply)
    }
}
