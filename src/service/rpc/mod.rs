//! Runs one JSON-RPC document, a request or a batch, and produces the response text.
//!
//! `run_message` → `run_request`, for each request → `run_on_boards`, which selects the boards
//! (`destination`) → `run_here` (`local`) → name resolution (`program`) → `run_method`.
//!
//! The requests of a batch run sequentially, so that a get sees the put before it. Each is
//! authorised separately: one that the caller may not make is refused, and the rest of the batch
//! runs. The Lamport clock advances only for a request that carries `ts`.
//!
//! At `/rpc` every response has a `ts`, and each error has its own HTTP status; clients rely on
//! both. `/jsonrpc` follows the specification strictly (`Dialect`), because some libraries reject
//! unknown members, or ignore errors whose status is not 200.
//!
//! Source: JSON-RPC 2.0 §4 to §6.

mod destination;
mod local;
mod response;
mod retry;

use std::borrow::Cow;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use serde_json::value::RawValue;

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{CallError, WriteOutcome};
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_proto::clock::lamport::Lamport;
use roundel_proto::clock::vector::Vector;
use roundel_script::BoxFuture;
use roundel_security::rnd1::{Party, body_digest};
use roundel_wire::jsonrpc::{
    BOARDS_MAX, Code, Dest, Invalid, Json, Message, Params, Request, Stamps,
};

use super::call::{Denial, check_secret};
use super::context::CallContext;
use super::method::{Outcome, parse_message};
use super::principal::Principal;
use super::{Failure, Service};
use crate::Environment;
use crate::method::merge::ADD_COUNT;
use response::{Completed, emit};

pub(crate) use response::{Dialect, RpcResponse};

/// The clocks that requests carry, and the responses that a retry may get again.
pub(crate) struct RpcState {
    clock: Mutex<Lamport>,
    /// `None` if the vector clock is disabled.
    vector: Option<Mutex<Vector>>,
    retries: Mutex<retry::RetryCache>,
}

impl RpcState {
    pub(crate) fn new(env: &Environment) -> Self {
        let vector = || Mutex::new(Vector::new(env.id, env.boot, BOARDS_MAX));
        RpcState {
            clock: Mutex::default(),
            vector: env.has_vector_clock.then(vector),
            retries: Mutex::default(),
        }
    }
}

/// The part of a service that runs JSON-RPC requests.
#[derive(Clone, Copy)]
pub struct Rpc<'a> {
    service: &'a Service,
    state: &'a RpcState,
}

impl Rpc<'_> {
    /// Locks the Lamport clock. Poisoning is ignored, since a panic elsewhere leaves it valid.
    pub(crate) fn clock(&self) -> MutexGuard<'_, Lamport> {
        lock(&self.state.clock)
    }

    pub(crate) fn vector(&self) -> Option<MutexGuard<'_, Vector>> {
        let vector = self.state.vector.as_ref()?;
        Some(lock(vector))
    }

    /// Advances the vector clock for a local event and returns its value, if it is enabled.
    pub(crate) fn tick_vector(&self) -> Option<Stamps> {
        self.vector().map(|mut vector| vector.tick().clone())
    }

    /// Handles a client's document. `is_confidential` means that nobody on the LAN can read the
    /// connection.
    pub(super) async fn handle_rpc(
        self,
        body: &[u8],
        principal: &Principal,
        is_confidential: bool,
        dialect: Dialect,
    ) -> RpcResponse {
        let message = match parse_message(body) {
            Ok(message) => message,
            Err(fault) => {
                let failure = Failure::new(fault.code(), fault.to_string());
                return RpcResponse::from_failure(&failure, self.clock().now(), dialect);
            }
        };
        if !is_confidential && let Err(failure) = self.refuse_secrets(&message) {
            return self.refuse_message(&message, &failure, dialect);
        }
        self.service
            .retain_bytes(requests(&message).iter().flatten().map(parsed_bytes).sum());
        let client = &principal.into();
        let seal = principal.seal.as_ref();
        match seal.and_then(|seal| Some((seal.session(), self.write_ids(&message)?))) {
            Some(key) => Box::pin(self.run_once(key, body, message, client, dialect)).await,
            None => self.run_message(message, client, dialect).await,
        }
    }

    /// Runs a signed document that modifies something, or returns the response to its first
    /// attempt. `key` holds its session and the ids of its modifying requests.
    async fn run_once(
        self,
        key: (Party, String),
        body: &[u8],
        message: Message<'_>,
        client: &CallContext,
        dialect: Dialect,
    ) -> RpcResponse {
        let pending = {
            let now = (self.service.env().entrance.now)().time;
            let mut retries = lock(&self.state.retries);
            retries.answer(now, key.clone(), body_digest(body))
        };
        let run = || async {
            if pending.has_started.swap(true, Ordering::Relaxed)
                && let Err(failure) = self.check_repeatable(&message)
            {
                return self.refuse_message(&message, &failure, dialect);
            }
            self.run_message(message, client, dialect).await
        };
        let response = pending.response.get_or_init(run).await.clone();
        let bytes = response.text.as_ref().map_or(0, String::len);
        if bytes > limit::RETRY_BYTES_MAX {
            lock(&self.state.retries).drop_response(&key);
        }
        response
    }

    /// Returns whether a document is a single read-only request for this board itself. Only such a
    /// request may be multicast to all boards.
    pub fn is_question(&self, body: &[u8]) -> bool {
        let Ok(Message::Single(Ok(request))) = Message::parse(body) else {
            return false;
        };
        let callee = self.service.scripts().resolve(&request.method);
        let is_read = callee.is_some_and(|callee| callee.allows_get());
        request.id.is_some() && is_plain(&request) && is_read
    }

    /// Returns the response that fails a whole document.
    fn refuse_message(
        &self,
        message: &Message<'_>,
        failure: &Failure,
        dialect: Dialect,
    ) -> RpcResponse {
        let id = match message {
            Message::Single(Ok(request)) => request.id,
            _ => None,
        };
        let ts = dialect.ts(self.clock().now(), false);
        RpcResponse {
            status: dialect.status(failure),
            text: Some(emit(id.unwrap_or(Json::NULL), ts, None, Err(failure))),
            location: None,
        }
    }

    /// Checks that a document can run a second time without counting twice.
    fn check_repeatable(&self, message: &Message<'_>) -> Result<(), Failure> {
        let requests = requests(message).iter().flatten();
        let mut methods =
            requests.filter_map(|it| self.service.scripts().resolve(&it.method)?.built_in());
        if !methods.any(|method| method.name == ADD_COUNT) {
            return Ok(());
        }
        Err(Failure::from(CallError::Unavailable {
            reason: "an earlier attempt of this request may have counted, and its response is \
                     lost; read the counter before you count again"
                .into(),
            outcome: Some(WriteOutcome::Unknown),
            acks: 0,
            needed: 0,
            absent: Vec::new(),
        }))
    }

    fn refuse_secrets(&self, message: &Message<'_>) -> Result<(), Failure> {
        let mut requests = requests(message).iter().flatten();
        requests.try_for_each(|request| self.refuse_secret(&request.method))
    }

    /// Refuses a method that takes or returns a secret. Called where others could read the request.
    ///
    /// # Errors
    /// -32002 with the next step.
    pub fn refuse_secret(&self, method: &str) -> Result<(), Failure> {
        match self.service.scripts().resolve(method) {
            Some(callee) => Ok(check_secret(&callee)?),
            None => Ok(()),
        }
    }

    /// Returns the ids of a document's modifying requests, if there are any and each has an id.
    fn write_ids(&self, message: &Message<'_>) -> Option<String> {
        let mut ids = String::new();
        for request in requests(message).iter().flatten() {
            let callee = self.service.scripts().resolve(&request.method);
            if callee.is_some_and(|callee| callee.scope() > Scope::Read) {
                ids.push_str(request.id?.text());
                ids.push(',');
            }
        }
        Some(ids).filter(|ids| !ids.is_empty())
    }

    /// Runs the request or batch of a document, and encodes the response.
    async fn run_message(
        self,
        message: Message<'_>,
        client: &CallContext,
        dialect: Dialect,
    ) -> RpcResponse {
        match message {
            Message::Single(request) => {
                let done = self.run_request(request, client, None).await;
                let failure = done.outcome.as_ref().err();
                let text = done.text(dialect);
                RpcResponse {
                    status: match (&text, failure) {
                        (None, _) => 204,
                        (_, None) => 200,
                        (_, Some(failure)) => dialect.status(failure),
                    },
                    location: text.as_ref().and(failure).and_then(location),
                    text,
                }
            }
            Message::Batch(requests) => {
                let text = Box::pin(self.run_batch(requests, client, dialect)).await;
                RpcResponse {
                    status: if text.is_some() { 200 } else { 204 },
                    text,
                    location: None,
                }
            }
        }
    }

    fn refusal(&self, code: Code, reason: &str) -> Bytes {
        let failure = Failure::new(code, reason);
        emit(Json::NULL, Some(self.clock().now()), None, Err(&failure)).into()
    }

    /// Runs a batch in order. Returns `None` if it holds only notifications.
    async fn run_batch(
        self,
        requests: Vec<Result<Request<'_>, Invalid<'_>>>,
        client: &CallContext,
        dialect: Dialect,
    ) -> Option<String> {
        let mut out = String::from("[");
        let mut previous_result = None::<Box<RawValue>>;
        let (generation, kid) = (self.service.generation(), self.service.keys().newest_kid());
        for request in requests {
            let limited =
                (self.service.keys().newest_kid() != kid).then(|| client.with_replaced_key(kid));
            let client = limited.as_ref().unwrap_or(client);
            let done = if out.len() > limit::ANSWERS_BYTES_MAX {
                let reason = "this request was not run because the batch's response is full; \
                              send fewer requests at a time";
                self.skip_request(request, Failure::new(Code::TooLarge, reason))
            } else if let Err(failure) = self.service.check_generation(generation) {
                self.skip_request(request, failure)
            } else {
                self.run_request(request, client, previous_result.as_deref())
                    .await
            };
            previous_result = done.outcome.as_ref().ok().cloned();
            self.service.retain_bytes(
                previous_result
                    .as_ref()
                    .map_or(0, |result| result.get().len()),
            );
            if let Some(text) = done.text(dialect) {
                if out.len() > 1 {
                    out.push(',');
                }
                out.push_str(&text);
                self.service.retain_bytes(text.len());
            }
        }
        out.push(']');
        (out.len() > 2).then_some(out)
    }

    /// Returns the result for a request of a batch that is not run.
    fn skip_request<'a>(
        &self,
        request: Result<Request<'a>, Invalid<'a>>,
        failure: Failure,
    ) -> Completed<'a> {
        Completed {
            id: match request {
                Ok(request) => request.id,
                Err(invalid) => invalid.id,
            },
            ts: self.clock().now(),
            has_ts: false,
            vts: None,
            outcome: Err(failure),
        }
    }

    /// Runs one client request. `previous_result` is the result of the request before it in its
    /// batch.
    async fn run_request<'a>(
        self,
        request: Result<Request<'a>, Invalid<'a>>,
        client: &CallContext,
        previous_result: Option<&RawValue>,
    ) -> Completed<'a> {
        let request = match request {
            Ok(request) => request,
            Err(invalid) => return self.answer_invalid(invalid),
        };
        if request.vts.is_some() && self.state.vector.is_none() {
            let reason =
                "vector clocks are off on this board; leave vts out, or set clock = \"vector\"";
            return self.finish(&request, Err(Failure::params(reason)));
        }
        // Other boards, conditions and dry runs know only the scope.
        if matches!(client.caller, Caller::Limited(..)) && (request.dry || !is_plain(&request)) {
            return self.finish(&request, Err(Denial::Limited.into()));
        }
        self.merge_clocks(&request);
        let context = CallContext {
            dry: request.dry.then(Arc::default),
            ..client.clone()
        };
        self.service
            .scripts()
            .raise_request_event("message_received", client)
            .await;
        let mut outcome = self
            .run_conditional(&request, previous_result, &context)
            .await;
        self.service
            .scripts()
            .raise_request_event("message_executed", client)
            .await;
        if let (Ok(result), Some(dry)) = (&outcome, &context.dry) {
            outcome = dry.wrap(result);
        }
        self.finish(&request, outcome)
    }

    /// Runs a request if its condition is met.
    async fn run_conditional(
        self,
        request: &Request<'_>,
        previous_result: Option<&RawValue>,
        context: &CallContext,
    ) -> Outcome {
        let mut limited = None;
        if let Some(condition) = &request.cond {
            let params = request.params_text;
            let (generation, kid) = (self.service.generation(), self.service.keys().newest_kid());
            let met =
                self.service
                    .scripts()
                    .check_condition(condition, params, previous_result, context);
            Box::pin(met).await?;
            self.service.check_generation(generation)?;
            if self.service.keys().newest_kid() != kid {
                limited = Some(Box::new(context.with_replaced_key(kid)));
            }
        }
        self.run_on_boards(request, limited.as_deref().unwrap_or(context))
            .await
    }

    /// Runs a request on the boards that its `dest` and `quorum` select.
    pub(super) async fn run_on_boards(
        self,
        request: &Request<'_>,
        context: &CallContext,
    ) -> Outcome {
        match request.dest == Dest::Here && !request.is_for_several() {
            true => self.dispatch(request, context).await,
            false => Box::pin(self.run_on_other_boards(request, context)).await,
        }
    }

    /// Runs one request that another board forwarded.
    async fn run_forwarded_request<'a>(
        self,
        request: Result<Request<'a>, Invalid<'a>>,
    ) -> Completed<'a> {
        let request = match request {
            Ok(request) => request,
            Err(invalid) => return self.answer_invalid(invalid),
        };
        self.merge_clocks(&request);
        let outcome = self.dispatch_forwarded(&request).await;
        self.finish(&request, outcome)
    }

    fn answer_invalid<'a>(&self, invalid: Invalid<'a>) -> Completed<'a> {
        Completed {
            id: invalid.id,
            ts: self.clock().now(),
            has_ts: false,
            vts: None,
            outcome: Err(Failure::new(invalid.code, invalid.reason)),
        }
    }

    fn merge_clocks(&self, request: &Request<'_>) {
        if let Some(ts) = request.ts {
            self.clock().receive(ts);
        }
        if let (Some(vts), Some(mut vector)) = (&request.vts, self.vector()) {
            vector.receive(vts);
        }
    }

    fn finish<'a>(&self, request: &Request<'a>, outcome: Outcome) -> Completed<'a> {
        let mut clock = self.clock();
        Completed {
            id: request.id,
            ts: match request.ts {
                Some(_) => clock.send(),
                None => clock.now(),
            },
            has_ts: request.ts.is_some(),
            vts: self.tick_vector(),
            outcome,
        }
    }
}

/// Returns whether a request has no condition, and is for this board alone.
fn is_plain(request: &Request<'_>) -> bool {
    request.dest == Dest::Here && request.cond.is_none() && !request.is_for_several()
}

fn requests<'m, 'a>(message: &'m Message<'a>) -> &'m [Result<Request<'a>, Invalid<'a>>] {
    match message {
        Message::Single(request) => std::slice::from_ref(request),
        Message::Batch(requests) => requests,
    }
}

/// Returns the `location` of a redirect failure.
fn location(failure: &Failure) -> Option<String> {
    if failure.code != Code::MovedPermanently.number() {
        return None;
    }
    let members = Json::from_raw(failure.data.as_deref()?).members()?;
    let (_, location) = members.into_iter().find(|(name, _)| name == "location")?;
    Some(location.as_string()?.into_owned())
}

/// Returns the memory of a parsed request.
fn parsed_bytes(request: &Request<'_>) -> usize {
    let params = match &request.params {
        Params::Named(members) => members.capacity() * size_of::<(Cow<'_, str>, Json<'_>)>(),
        Params::Positional(elements) => elements.capacity() * size_of::<Json<'_>>(),
        Params::None | Params::Bare(_) => 0,
    };
    size_of_val(request) + params
}

impl Service {
    /// Returns the part that runs JSON-RPC requests.
    pub fn rpc(&self) -> Rpc<'_> {
        Rpc {
            service: self,
            state: &self.shared.rpc,
        }
    }

    /// Handles a request that another board of the ring forwarded. Returns `None` for a
    /// notification.
    ///
    /// The driver calls this when a forwarded call arrives on a link, never for a client's bytes.
    pub fn handle_relayed(&self, request: Bytes) -> BoxFuture<'_, Option<Bytes>> {
        Box::pin(async move {
            if let Some(answer) = self
                .front_ends()
                .iter()
                .find_map(|front_end| front_end.answer_board(self, &request))
            {
                return Some(answer);
            }
            if let Some(answer) = self.failover().answer(&request) {
                return Some(answer);
            }
            if let Some(answer) = self.health().answer(&request).await {
                return Some(answer);
            }
            if let Some(answer) = self.ownership().answer(&request).await {
                return Some(answer);
            }
            if let Some(answer) = self.notifier().answer(&request).await {
                return Some(answer);
            }
            let service = self.charged_as_forwarded(request.len());
            let done = match parse_message(&request) {
                Ok(Message::Single(request)) => service.rpc().run_forwarded_request(request).await,
                Ok(Message::Batch(_)) => {
                    let reason = "a batch cannot be relayed; send its requests one by one";
                    return Some(self.rpc().refusal(Code::InvalidRequest, reason));
                }
                Err(fault) => return Some(self.rpc().refusal(fault.code(), &fault.to_string())),
            };
            done.text(Dialect::Extended).map(Bytes::from)
        })
    }
}
