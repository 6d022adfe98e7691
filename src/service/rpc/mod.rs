//! Runs one JSON-RPC document: a request or a batch in, the text of the answer out.
//!
//! `run_message` → `run_request`, for each request → `ask_boards`, which chooses them
//! (`destination`) → `run_here` → what the name stands for (`program`) → `run_method`.
//!
//! The requests of a batch run one after the other, so that a get sees the put before it. Each one
//! is judged by itself: a request that its caller may not make is refused, and the rest of the
//! batch runs. `ts` moves the Lamport clock only when the request carries one.
//!
//! At `/rpc` every answer has a `ts`, and each error an HTTP status of its own; programs rely on
//! both. At `/jsonrpc` the specification holds to the letter ([`Manner`]): some libraries refuse an
//! unknown member, or read no error whose status is not 200.
//!
//! Source: JSON-RPC 2.0 §4 to §6.

mod destination;
pub(crate) mod retry;

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::value::RawValue;

use roundel_base::access::{Caller, Scope};

use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_security::rnd1::body_digest;
use roundel_wire::jsonrpc::{
    Code, Dest, Invalid, Json, Message, Params, Request, Response, Stamps,
};

use super::asker::Asker;
use super::call::{CallOptions, check_secret};
use super::method::{Args, Method, Outcome, Run, Verb, watches_one_key};
use super::visitor::Visitor;
use super::{Backend, Failure, Service};

/// How an answer is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Manner {
    /// With a `ts`, and the status of its error.
    Own,
    /// No member that was not asked for, and 200 for every call that was answered.
    Plain,
}

impl Manner {
    /// The Lamport time to tell, where the request has one or has none.
    fn ts(self, ts: u64, is_asked: bool) -> Option<u64> {
        (self == Manner::Own || is_asked).then_some(ts)
    }

    fn status(self, failure: &Failure) -> u16 {
        match self {
            Manner::Own => failure.status(),
            Manner::Plain => 200,
        }
    }
}

/// The answer to a document.
#[derive(Clone, Debug)]
pub(super) struct Answered {
    /// The HTTP status.
    pub(super) status: u16,
    /// The text; none when nothing but notifications was asked.
    pub(super) text: Option<String>,
    /// Where to ask instead.
    pub(super) location: Option<String>,
}

impl Answered {
    /// One failure that answers the whole document, with a null id.
    pub(super) fn whole(failure: &Failure, ts: u64, manner: Manner) -> Self {
        Answered {
            status: manner.status(failure),
            text: Some(emit(Json::NULL, manner.ts(ts, false), None, Err(failure))),
            location: None,
        }
    }
}

/// One request's answer.
struct Done<'a> {
    id: Option<Json<'a>>,
    ts: u64,
    /// The request has a `ts` as well.
    asks_ts: bool,
    vts: Option<Stamps>,
    outcome: Outcome,
}

impl Done<'_> {
    /// The text; none for a notification.
    fn text(&self, manner: Manner) -> Option<String> {
        let ts = manner.ts(self.ts, self.asks_ts);
        let vts = self.vts.clone().filter(|_| ts.is_some());
        Some(emit(self.id?, ts, vts, self.outcome.as_ref().map(|r| &**r)))
    }
}

fn emit(
    id: Json<'_>,
    ts: Option<u64>,
    vts: Option<Stamps>,
    outcome: Result<&RawValue, &Failure>,
) -> String {
    let outcome = match outcome {
        Ok(result) => Ok(Json::from_raw(result)),
        Err(failure) => Err(failure.error_object()),
    };
    Response {
        id,
        ts,
        vts,
        outcome,
    }
    .emit()
}

impl<B: Backend> Service<B> {
    /// Answers a document of a client. `private` says that nobody on the LAN can read it.
    pub(super) async fn rpc(
        &self,
        body: &[u8],
        visitor: &Visitor,
        private: bool,
        manner: Manner,
    ) -> Answered {
        let message = match Message::parse(body) {
            Ok(message) => message,
            Err(fault) => {
                let failure = Failure::new(fault.code(), fault.to_string());
                return Answered::whole(&failure, self.clock().now(), manner);
            }
        };
        if !private && let Err(failure) = self.refuse_secrets(&message) {
            let id = match &message {
                Message::Single(Ok(request)) => request.id,
                _ => None,
            };
            let ts = manner.ts(self.clock().now(), false);
            let text = emit(id.unwrap_or(Json::NULL), ts, None, Err(&failure));
            return Answered {
                status: manner.status(&failure),
                text: Some(text),
                location: None,
            };
        }
        self.keep(requests(&message).iter().flatten().map(parsed_bytes).sum());
        let session = visitor.seal.as_ref().map(|seal| seal.session());
        let Some(key) = session.zip(self.names_of_writes(&message)) else {
            return self.run_message(message, &visitor.into(), manner).await;
        };
        let pending = {
            let now = (self.facts().entrance.now)().time;
            let mut retries = lock(&self.shared.retries);
            retries.answer(now, key.clone(), body_digest(body))
        };
        let answered = pending
            .get_or_init(|| async { self.run_message(message, &visitor.into(), manner).await })
            .await
            .clone();
        let bytes = answered.text.as_ref().map_or(0, String::len);
        if bytes > limit::RETRY_BYTES_MAX {
            lock(&self.shared.retries).forget(&key);
        }
        answered
    }

    /// A document of one request that changes nothing, for this board itself: what somebody may ask
    /// all boards at once.
    pub fn is_question(&self, body: &[u8]) -> bool {
        let Ok(Message::Single(Ok(request))) = Message::parse(body) else {
            return false;
        };
        let callee = self.resolve(&request.method);
        let is_plain = request.cond.is_none() && !request.is_for_several();
        let is_read = callee.is_some_and(|callee| callee.reads() && callee.scope() == Scope::Read);
        request.id.is_some() && request.dest == Dest::Here && is_plain && is_read
    }

    fn refuse_secrets(&self, message: &Message<'_>) -> Result<(), Failure> {
        let mut requests = requests(message).iter().flatten();
        requests.try_for_each(|request| self.refuse_secret(&request.method))
    }

    /// A method that takes or tells a secret is not for where others can read along.
    ///
    /// # Errors
    /// -32002 with the next step.
    pub(super) fn refuse_secret(&self, method: &str) -> Result<(), Failure> {
        match self.resolve(method) {
            Some(callee) => Ok(check_secret(&callee)?),
            None => Ok(()),
        }
    }

    /// The ids of a document's requests, if one of them changes something and each that does has
    /// an id.
    fn names_of_writes(&self, message: &Message<'_>) -> Option<String> {
        let mut names = String::new();
        for request in requests(message).iter().flatten() {
            let callee = self.resolve(&request.method);
            if callee.is_some_and(|callee| callee.scope() > Scope::Read) {
                names.push_str(request.id?.text());
                names.push(',');
            }
        }
        Some(names).filter(|names| !names.is_empty())
    }

    /// Runs the request or the batch of a document, and writes the answer.
    async fn run_message(&self, message: Message<'_>, client: &Asker, manner: Manner) -> Answered {
        match message {
            Message::Single(request) => {
                let done = self.run_request(request, client, None).await;
                let failure = done.outcome.as_ref().err();
                let text = done.text(manner);
                Answered {
                    status: match (&text, failure) {
                        (None, _) => 204,
                        (_, None) => 200,
                        (_, Some(failure)) => manner.status(failure),
                    },
                    location: text.as_ref().and(failure).and_then(location),
                    text,
                }
            }
            Message::Batch(requests) => {
                let text = self.run_batch(requests, client, manner).await;
                Answered {
                    status: if text.is_some() { 200 } else { 204 },
                    text,
                    location: None,
                }
            }
        }
    }

    /// Answers a request that another board of the cluster passed on; none for a notification.
    ///
    /// Called by the driver when a relayed call arrives on a link, never for a client's bytes.
    pub async fn handle_relayed(&self, request: Bytes) -> Option<Bytes> {
        let service = self.charged_as_relayed(request.len());
        let done = match Message::parse(&request) {
            Ok(Message::Single(request)) => service.0.run_relayed_request(request).await,
            Ok(Message::Batch(_)) => {
                let reason = "a batch cannot be relayed; send its requests one by one";
                return Some(self.refusal(Code::InvalidRequest, reason));
            }
            Err(fault) => return Some(self.refusal(fault.code(), &fault.to_string())),
        };
        done.text(Manner::Own).map(Bytes::from)
    }

    fn refusal(&self, code: Code, reason: &str) -> Bytes {
        let failure = Failure::new(code, reason);
        emit(Json::NULL, Some(self.clock().now()), None, Err(&failure)).into()
    }

    /// Runs requests in their order; none when all of them are notifications.
    async fn run_batch(
        &self,
        requests: Vec<Result<Request<'_>, Invalid<'_>>>,
        client: &Asker,
        manner: Manner,
    ) -> Option<String> {
        let mut out = String::from("[");
        let mut before = None::<Box<RawValue>>;
        let generation = self.generation();
        for request in requests {
            let done = if out.len() > limit::ANSWERS_BYTES_MAX {
                let reason =
                    "the batch's answer is full, this request was not run; send fewer at a time";
                self.unanswered(request, Failure::new(Code::TooLarge, reason))
            } else if let Err(failure) = self.check_generation(generation) {
                self.unanswered(request, failure)
            } else {
                self.run_request(request, client, before.as_deref()).await
            };
            before = done.outcome.as_ref().ok().cloned();
            self.keep(before.as_ref().map_or(0, |result| result.get().len()));
            if let Some(text) = done.text(manner) {
                if out.len() > 1 {
                    out.push(',');
                }
                out.push_str(&text);
                self.keep(text.len());
            }
        }
        out.push(']');
        (out.len() > 2).then_some(out)
    }

    /// Answers a request of a batch that is not run.
    fn unanswered<'a>(
        &self,
        request: Result<Request<'a>, Invalid<'a>>,
        failure: Failure,
    ) -> Done<'a> {
        Done {
            id: match request {
                Ok(request) => request.id,
                Err(invalid) => invalid.id,
            },
            ts: self.clock().now(),
            asks_ts: false,
            vts: None,
            outcome: Err(failure),
        }
    }

    /// Runs one request of a client. `before` is the result of the one before it in its batch.
    async fn run_request<'a>(
        &self,
        request: Result<Request<'a>, Invalid<'a>>,
        client: &Asker,
        before: Option<&RawValue>,
    ) -> Done<'a> {
        let request = match request {
            Ok(request) => request,
            Err(invalid) => return self.answer_invalid(invalid),
        };
        if request.vts.is_some() && self.shared.vector.is_none() {
            let reason =
                "this board tells no vector time; leave vts out, or set clock = \"vector\"";
            return self.finish(&request, Err(Failure::params(reason)));
        }
        self.receive(&request);
        let asker = Asker {
            dry: request.dry.then(Arc::default),
            ..client.clone()
        };
        self.note_request("message_received", client).await;
        let mut outcome = self.ask_if(&request, before, &asker).await;
        self.note_request("message_executed", client).await;
        if let (Ok(result), Some(dry)) = (&outcome, &asker.dry) {
            outcome = dry.wrap(result);
        }
        self.finish(&request, outcome)
    }

    /// Runs a request if its condition is met.
    async fn ask_if(
        &self,
        request: &Request<'_>,
        before: Option<&RawValue>,
        asker: &Asker,
    ) -> Outcome {
        if let Some(condition) = &request.cond {
            let params = request.params_text;
            let generation = self.generation();
            let met = self.check_condition(condition, params, before, asker);
            met.await?;
            self.check_generation(generation)?;
        }
        self.ask_boards(request, asker).await
    }

    /// Runs a request on as many boards as it asks for.
    pub(super) async fn ask_boards(&self, request: &Request<'_>, asker: &Asker) -> Outcome {
        match request.dest == Dest::Here && !request.is_for_several() {
            true => self.dispatch(request, asker).await,
            false => Box::pin(self.ask_other_boards(request, asker)).await,
        }
    }

    /// Runs one request that another board passed on.
    async fn run_relayed_request<'a>(&self, request: Result<Request<'a>, Invalid<'a>>) -> Done<'a> {
        let request = match request {
            Ok(request) => request,
            Err(invalid) => return self.answer_invalid(invalid),
        };
        self.receive(&request);
        let outcome = self.dispatch_relayed(&request).await;
        self.finish(&request, outcome)
    }

    fn answer_invalid<'a>(&self, invalid: Invalid<'a>) -> Done<'a> {
        Done {
            id: invalid.id,
            ts: self.clock().now(),
            asks_ts: false,
            vts: None,
            outcome: Err(Failure::new(invalid.code, invalid.reason)),
        }
    }

    fn receive(&self, request: &Request<'_>) {
        if let Some(ts) = request.ts {
            self.clock().receive(ts);
        }
        if let (Some(vts), Some(mut vector)) = (&request.vts, self.vector()) {
            vector.receive(vts);
        }
    }

    fn finish<'a>(&self, request: &Request<'a>, outcome: Outcome) -> Done<'a> {
        let mut clock = self.clock();
        Done {
            id: request.id,
            ts: match request.ts {
                Some(_) => clock.send(),
                None => clock.now(),
            },
            asks_ts: request.ts.is_some(),
            vts: self.tick(),
            outcome,
        }
    }

    /// Decides whether a request may run, here or where it is passed on to. A method that is not
    /// known here is for the board that knows it to judge.
    ///
    /// # Errors
    /// -32002 with the next step.
    pub(super) fn permit_request(
        &self,
        request: &Request<'_>,
        caller: Caller,
    ) -> Result<(), Failure> {
        match self.resolve(&request.method) {
            Some(callee) => Ok(self.permit(caller, callee.scope())?),
            None => Ok(()),
        }
    }

    /// Runs a request on this board, if its caller may make it.
    pub(super) async fn run_here(&self, request: &Request<'_>, asker: &Asker) -> Outcome {
        let Some(callee) = self.resolve(&request.method) else {
            return Err(self.unknown_method(&request.method));
        };
        let run = || self.call_name(&callee, request, asker);
        self.run_authorized(&callee, asker, run).await
    }

    /// Binds the parameters and carries the method out.
    pub(super) async fn run_method(
        &self,
        method: &Method,
        request: &Request<'_>,
        asker: &Asker,
    ) -> Outcome {
        let args = Args::bind(method, request)?;
        let is_dry = is_dry(method, &args, asker);
        let run = || self.run_bound(method, &args, asker);
        self.run_audited(method, asker, is_dry, run).await
    }

    async fn run_bound(&self, method: &Method, args: &Args<'_>, asker: &Asker) -> Outcome {
        match method.run {
            Run::Program(verb) => self.run_verb(verb, args, asker).await,
            Run::Here(answer) => answer(self.facts(), args),
            Run::Later(begin) => begin(self.facts(), args)?.await,
            Run::Board { call, result } => {
                let call = call(args)?;
                let options = CallOptions {
                    skips_triggers: args.skips_triggers()?,
                    watches_one_key: watches_one_key(&call, args),
                };
                let reply = self.call_board(method, call, options, asker).await?;
                result(self.facts(), args, reply)
            }
        }
    }

    fn unknown_method(&self, name: &str) -> Failure {
        let shown: String = name.chars().take(64).collect();
        if self.is_paused(name) {
            let reason = format!("'{shown}' is paused; `roundel script resume {shown}` ends that");
            return Failure::new(Code::MethodNotFound, reason);
        }
        let hint = match self.nearest(name) {
            // Methods of Round that are left out on purpose.
            _ if name == "exec" => {
                "a board runs no shell commands; post_job runs JavaScript".to_owned()
            }
            _ if name == "add_node" => {
                "start a board with `roundel run`; it joins by itself".to_owned()
            }
            Some(known) => format!("did you mean '{known}'?"),
            None => "docs/json-rpc.md lists the methods".to_owned(),
        };
        Failure::new(
            Code::MethodNotFound,
            format!("no method '{shown}' is known; {hint}"),
        )
    }
}

/// Any request can ask for a dry run, and `set_program` has a parameter of its own for it.
fn is_dry(method: &Method, args: &Args<'_>, asker: &Asker) -> bool {
    let has_parameter = matches!(method.run, Run::Program(Verb::SetProgram));
    asker.dry.is_some()
        || (has_parameter && args.raw("dry").and_then(|it| it.as_bool()) == Some(true))
}

fn requests<'m, 'a>(message: &'m Message<'a>) -> &'m [Result<Request<'a>, Invalid<'a>>] {
    match message {
        Message::Single(request) => std::slice::from_ref(request),
        Message::Batch(requests) => requests,
    }
}

/// The `location` of a failure that says to ask elsewhere.
fn location(failure: &Failure) -> Option<String> {
    if failure.code != Code::MovedPermanently.number() {
        return None;
    }
    let members = Json::from_raw(failure.data.as_deref()?).members()?;
    let (_, location) = members.into_iter().find(|(name, _)| name == "location")?;
    Some(location.as_string()?.into_owned())
}

/// The memory of a parsed request. A long list of short parameters takes many times its text.
fn parsed_bytes(request: &Request<'_>) -> usize {
    let params = match &request.params {
        Params::Named(members) => members.capacity() * size_of::<(Cow<'_, str>, Json<'_>)>(),
        Params::Positional(elements) => elements.capacity() * size_of::<Json<'_>>(),
        Params::None | Params::Bare(_) => 0,
    };
    size_of_val(request) + params
}
