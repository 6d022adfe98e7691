//! Dispatches a request to the boards that its `dest` names: this one, another, one at random,
//! all, or those of a site.
//!
//! A request for another board is redirected to that board's address (-32001), unless it sets
//! `forward`. The responses of several boards are combined into one result, in which an offline
//! board also has an entry. In mode `partial`, "one at random" and "all" refer to the
//! neighbourhood. Only the board that received the client's request fans it out; a forwarded
//! request is for one board.
//!
//! The client's scope is checked before a request is forwarded, and travels with it. A board
//! therefore runs only forwarded requests that the client itself may make.
//!
//! Source: Round's `dest`.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use serde::Serialize;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use super::Rpc;
use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, CallError, MemberView, Reply, Target};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::member::RingMode;
use roundel_base::rng::RngExt;
use roundel_script::BoxFuture;
use roundel_wire::jsonrpc::{Code, Dest, Json, Request, Response};

use crate::call::wait::may_wait;
use crate::call::watches::Watch;
use crate::context::CallContext;
use crate::front::not_served;
use crate::method::Outcome;
use crate::program::params_of;
use crate::quota::Source;
use crate::{Failure, race};

/// The largest forwarded request. It leaves room for the envelope in a frame.
const FORWARD_BYTES_MAX: usize = limit::MESSAGE_BYTES_MAX - 1_024;

/// The data of -32001.
#[derive(Serialize)]
struct Moved {
    reason: String,
    hash: Id,
    addr: String,
    port: u16,
    location: String,
}

/// The data of -32003 when too few of several boards succeeded.
#[derive(Serialize)]
struct TooFew {
    reason: String,
    entries: Vec<BoardResult>,
}

/// One board's entry in the combined result of several boards.
#[derive(Serialize)]
struct BoardResult {
    dest: Id,
    #[serde(flatten)]
    outcome: BoardOutcome,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum BoardOutcome {
    Result(Box<RawValue>),
    Error(Box<RawValue>),
}

impl BoardOutcome {
    fn of(outcome: Outcome) -> Self {
        match outcome {
            Ok(result) => BoardOutcome::Result(result),
            Err(failure) => {
                let mut text = String::new();
                failure.error_object().emit_to(&mut text);
                let error = RawValue::from_string(text).expect("an error object is valid JSON");
                BoardOutcome::Error(error)
            }
        }
    }

    fn bytes(&self) -> usize {
        match self {
            BoardOutcome::Result(text) | BoardOutcome::Error(text) => text.get().len(),
        }
    }
}

impl Rpc<'_> {
    /// Runs a request on the boards that its destination names.
    pub(crate) async fn dispatch(self, request: &Request<'_>, context: &CallContext) -> Outcome {
        let is_forwarded = request.granted.is_some() || request.origin.is_some();
        if is_forwarded && !context.is_relayed {
            return Err(Failure::params(
                "members 'granted' and 'origin' are reserved for requests between boards; leave \
                 them out",
            ));
        }
        match &request.dest {
            Dest::Here => self.run_here(request, context).await,
            Dest::Node(id) if *id == self.service.env().id => self.run_here(request, context).await,
            // Boxed, so that the future of a request for this board stays small.
            Dest::Node(id) => Box::pin(self.forward_or_redirect(*id, request, context)).await,
            Dest::Random => Box::pin(self.run_on_random(request, context)).await,
            Dest::Key(key) => {
                let id = Box::pin(self.first_online_replica(key)).await?;
                Box::pin(self.run_at(id, request, context)).await
            }
            Dest::All => Box::pin(self.run_on_all(request, context)).await,
            Dest::Site(name, boards) => {
                let sites = self.service.site_links().ok_or_else(not_served)?;
                sites.call((name, boards), request, context).await
            }
        }
    }

    /// Runs a request of `bytes` bytes within the limits of its source.
    pub async fn run_charged(
        self,
        (source, bytes): (Source, usize),
        request: &Request<'_>,
        context: &CallContext,
    ) -> Outcome {
        let service = self.service.charged(source, None, None);
        service.retain_bytes(bytes);
        service.begin_work(false).await?;
        service.rpc().run_on_boards(request, context).await
    }

    /// As [`Rpc::dispatch`], boxed for recursive callers.
    pub(crate) fn dispatch_boxed<'a>(
        &'a self,
        request: Request<'a>,
        context: CallContext,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move { self.dispatch(&request, &context).await })
    }

    /// Runs a request that has a `dest` or a quorum.
    pub(super) async fn run_on_other_boards(
        self,
        request: &Request<'_>,
        context: &CallContext,
    ) -> Outcome {
        if matches!(request.dest, Dest::Site(..)) {
            return self.dispatch(request, context).await;
        }
        let is_redirected =
            matches!(request.dest, Dest::Node(_)) && !request.forward && !request.is_for_several();
        let call = self
            .service
            .scripts()
            .waiting_call(request)
            .filter(|(call, _)| may_wait(call) && !is_redirected);
        let Some((call, is_exact)) = call else {
            return self.fan_out(request, context).await;
        };
        self.authorize_request(request, context.caller)?;
        self.service
            .publication()
            .check_call(context.caller, &call)?;
        let Some(watch) = Watch::of(&call) else {
            self.service.charge_copies(&call);
            return self
                .service
                .run_waiting(self.fan_out(request, context))
                .await;
        };
        // Every board sees the same changes. So the watch waits here, where its client is charged,
        // and the other boards are queried once there is a change to report.
        let mut params = json!({"prefix": watch.prefix, "since": watch.since.0, "wait_s": 0});
        if is_exact {
            params["exact"] = true.into();
        }
        let text = params.to_string();
        self.service
            .call_waiting(call, is_exact, context.caller)
            .await?;
        let params = Json::parse(&text).ok();
        let request = Request {
            params: params.map(params_of).unwrap_or_default(),
            params_text: params,
            ..request.clone()
        };
        self.fan_out(&request, context).await
    }

    /// Runs a request on the boards that it names.
    async fn fan_out(self, request: &Request<'_>, context: &CallContext) -> Outcome {
        if request.is_for_several() || request.dest == Dest::All {
            self.service.begin_heavy_work().await?;
        }
        match request.is_for_several() {
            true => self.run_on_quorum(request, context).await,
            false => self.dispatch(request, context).await,
        }
    }

    /// Returns the first online board among the replicas of a key.
    async fn first_online_replica(self, key: &Key) -> Result<Id, Failure> {
        let lookup = Call::FindSuccessor(Some(Target::Key(key.clone())));
        let Reply::Lookup { node, copies, .. } = self.service.board.call(lookup).await? else {
            return Err(CallError::Internal("the board found no replicas".into()).into());
        };
        let mut candidates = copies.iter().filter(|copy| copy.alive);
        match candidates.next() {
            Some(copy) => Ok(copy.id),
            None if node.alive => Ok(node.id),
            None => Err(board_offline(node.id)),
        }
    }

    /// Runs a request on the given board, which may be this one.
    async fn run_at(self, id: Id, request: &Request<'_>, context: &CallContext) -> Outcome {
        match id == self.service.env().id {
            true => self.run_here(request, context).await,
            false => self.forward(id, request, context).await,
        }
    }

    /// Runs a request on as many boards as its quorum needs: the named board and its successors.
    pub(crate) async fn run_on_quorum(
        self,
        request: &Request<'_>,
        context: &CallContext,
    ) -> Outcome {
        let overview = self.service.overview().await?;
        let belongs = |member: &&MemberView| member.standing.belongs();
        let candidates = overview.members.iter().filter(belongs);
        let mut boards: Vec<(Id, bool)> =
            candidates.map(|member| (member.id, member.alive)).collect();
        let first = match &request.dest {
            Dest::Node(id) => *id,
            Dest::Key(key) => self.first_online_replica(key).await?,
            _ => self.service.env().id,
        };
        if !boards.iter().any(|(id, _)| *id == self.service.env().id) {
            boards.push((self.service.env().id, true));
        }
        boards.sort();
        let quorum = request.quorum.unwrap_or(boards.len() / 2 + 1);
        if request.dest != Dest::All {
            boards.retain(|(id, is_online)| *is_online || *id == first);
            let at = boards.iter().position(|(id, _)| *id == first);
            boards.rotate_left(at.ok_or_else(|| unknown_board(first))?);
            boards.truncate(quorum);
        }
        let (entries, succeeded) = self.run_on_each(&boards, request, context).await;
        if succeeded >= quorum {
            return to_raw_value(&entries)
                .map_err(|error| CallError::Internal(error.to_string()).into());
        }
        let reason = format!("too few boards succeeded: {succeeded} of the {quorum} required");
        Err(Failure::with(
            Code::Unavailable,
            &TooFew { reason, entries },
        ))
    }

    /// Runs a request that another board forwarded.
    pub(super) async fn dispatch_forwarded(self, request: &Request<'_>) -> Outcome {
        self.refuse_secret(&request.method)?;
        match request.dest {
            Dest::Random | Dest::All | Dest::Key(_) => Err(Failure::new(
                Code::BadDestination,
                "a forwarded request cannot be sent on to several boards; name one board as dest",
            )),
            // A request that does not state its caller's scope may only read.
            _ => {
                let caller = Caller::Relayed(request.granted.unwrap_or(Scope::Read));
                let context = CallContext {
                    is_relayed: true,
                    hops: request.hops,
                    dry: request.dry.then(Arc::default),
                    ..CallContext::from(caller).with_origin(request.origin.as_deref())
                };
                let result = self.dispatch(request, &context).await?;
                match &context.dry {
                    Some(dry) => dry.wrap(&result),
                    None => Ok(result),
                }
            }
        }
    }

    async fn forward_or_redirect(
        self,
        id: Id,
        request: &Request<'_>,
        context: &CallContext,
    ) -> Outcome {
        let overview = self.service.overview().await?;
        let members = &overview.members;
        let member = members
            .iter()
            .find(|member| member.id == id && member.standing.belongs());
        let mode = overview.cluster.as_ref().map(|cluster| cluster.mode);
        let Some(member) = member else {
            let partial = mode == Some(RingMode::Partial);
            return match partial.then(|| self.locate_distant(id)) {
                Some(found) => match found.await? {
                    _ if request.forward => self.forward(id, request, context).await,
                    endpoint => Err(redirect(id, endpoint)),
                },
                None => Err(unknown_board(id)),
            };
        };
        if request.forward {
            return self.forward(id, request, context).await;
        }
        match member.endpoint.filter(|_| member.alive) {
            None => Err(board_offline(id)),
            Some(endpoint) => Err(redirect(id, endpoint)),
        }
    }

    /// Looks up the address of a board outside the neighbourhood, in mode `partial`.
    async fn locate_distant(self, id: Id) -> Result<SocketAddr, Failure> {
        let lookup = Call::FindSuccessor(Some(Target::Id(id)));
        match self.service.board.call(lookup).await? {
            Reply::Lookup { node, .. } if node.id == id => {
                node.endpoint.ok_or_else(|| board_offline(id))
            }
            _ => Err(unknown_board(id)),
        }
    }

    async fn run_on_random(self, request: &Request<'_>, context: &CallContext) -> Outcome {
        let overview = self.service.overview().await?;
        let alive: Vec<Id> = overview
            .members
            .iter()
            .filter(|member| member.alive && member.standing.belongs())
            .map(|member| member.id)
            .collect();
        if alive.is_empty() {
            return self.run_here(request, context).await;
        }
        let id = alive[self.service.rng().random_range(0..alive.len())];
        self.run_at(id, request, context).await
    }

    async fn run_on_all(self, request: &Request<'_>, context: &CallContext) -> Outcome {
        let overview = self.service.overview().await?;
        let mut boards: Vec<(Id, bool)> = overview
            .members
            .iter()
            .filter(|member| member.standing.belongs())
            .map(|member: &MemberView| (member.id, member.alive))
            .collect();
        if !boards.iter().any(|(id, _)| *id == self.service.env().id) {
            boards.push((self.service.env().id, true));
            boards.sort();
        }
        let (entries, _) = self.run_on_each(&boards, request, context).await;
        to_raw_value(&entries).map_err(|error| CallError::Internal(error.to_string()).into())
    }

    /// Runs a request on each board. Returns one entry per board, and the number of successes.
    async fn run_on_each(
        self,
        boards: &[(Id, bool)],
        request: &Request<'_>,
        context: &CallContext,
    ) -> (Vec<BoardResult>, usize) {
        let answers = boards.iter().map(|(id, alive)| async move {
            match *alive || *id == self.service.env().id {
                true => self.run_at(*id, request, context).await,
                false => Err(board_offline(*id)),
            }
        });
        let mut bytes = 0;
        let mut succeeded = 0;
        let mut entries = Vec::with_capacity(boards.len());
        for ((id, _), outcome) in boards.iter().zip(join_all(answers).await) {
            succeeded += usize::from(outcome.is_ok());
            let mut outcome = BoardOutcome::of(outcome);
            bytes += outcome.bytes();
            if bytes > limit::ANSWERS_BYTES_MAX {
                outcome = BoardOutcome::of(Err(Failure::new(
                    Code::TooLarge,
                    "the combined responses of all boards are too large; query the boards one by \
                     one",
                )));
            }
            entries.push(BoardResult { dest: *id, outcome });
        }
        (entries, succeeded)
    }

    /// Forwards a request to one other board, and waits for the response with a timeout.
    async fn forward(self, id: Id, request: &Request<'_>, context: &CallContext) -> Outcome {
        self.authorize_request(request, context.caller)?;
        self.refuse_secret(&request.method)?;
        self.service
            .scripts()
            .check_forwardable(&request.method, context)?;
        let hops = request.hops.max(context.hops);
        if hops >= limit::FORWARD_HOPS_MAX {
            return Err(Failure::new(
                Code::BadDestination,
                "the request was forwarded 8 times without reaching its destination; send it to \
                 that board directly",
            ));
        }
        let text = Request {
            origin: Some(context.origin().into()),
            method: request.method.clone(),
            params_text: request.params_text,
            id: request.id,
            ts: request.ts.map(|_| self.clock().send()),
            vts: request
                .vts
                .as_ref()
                .and_then(|_| self.tick_vector())
                .map(Box::new),
            dest: Dest::Node(id),
            forward: true,
            hops: hops + 1,
            granted: Some(self.service.granted_scope(context.caller)),
            dry: context.dry.is_some(),
            ..Request::default()
        }
        .emit();
        if text.len() > FORWARD_BYTES_MAX {
            return Err(Failure::new(
                Code::TooLarge,
                "the request is too large to forward; send it to that board directly",
            ));
        }
        let call = self.service.board.call(Call::Relay {
            dest: id,
            request: Bytes::from(text),
        });
        match race(call, self.service.board.sleep(limit::RELAY_TIME_MAX)).await {
            None => Err(board_offline(id)),
            Some(Err(CallError::UnknownNode(id))) => Err(unknown_board(id)),
            Some(Err(error)) => Err(error.into()),
            Some(Ok(Reply::Relayed(None))) if request.id.is_none() => Ok(RawValue::NULL.to_owned()),
            Some(Ok(Reply::Relayed(Some(answer)))) => {
                self.accept_response(request, &answer, context)
            }
            Some(Ok(_)) => Err(board_offline(id)),
        }
    }

    /// Converts another board's response into the local outcome, and merges its clocks.
    fn accept_response(
        &self,
        request: &Request<'_>,
        answer: &[u8],
        context: &CallContext,
    ) -> Outcome {
        let response = Response::parse(answer).map_err(|error| {
            CallError::Internal(format!("another board's response cannot be read: {error}"))
        })?;
        if let (Some(_), Some(ts)) = (request.ts, response.ts) {
            self.clock().receive(ts);
        }
        if let (Some(vts), Some(mut vector)) = (&response.vts, self.vector()) {
            vector.receive(vts);
        }
        match (response.outcome, &context.dry) {
            (Ok(result), Some(dry)) => dry.unwrap(result).unwrap_or_else(|| {
                let reason = "the other board did not answer as in a dry run";
                Err(CallError::Internal(reason.into()).into())
            }),
            (Ok(result), None) => Ok(Json::to_raw(result)),
            (Err(error), _) => Err(Failure::relayed(&error)),
        }
    }
}

fn unknown_board(id: Id) -> Failure {
    Failure::new(Code::BadDestination, CallError::UnknownNode(id).to_string())
}

fn board_offline(id: Id) -> Failure {
    let reason = format!("board {id} does not answer; wait, or see `roundel nodes`");
    Failure::absent(&reason, id)
}

fn redirect(id: Id, endpoint: SocketAddr) -> Failure {
    let location = format!("http://{endpoint}/rpc");
    Failure::with(
        Code::MovedPermanently,
        &Moved {
            reason: format!(
                "the request is for another board; send it to {location}, or add forward"
            ),
            hash: id,
            addr: endpoint.ip().to_string(),
            port: endpoint.port(),
            location,
        },
    )
}
