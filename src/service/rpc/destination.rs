//! Dispatches a request to the boards that its `dest` names: this one, another, one at random, or
//! all.
//!
//! A request for another board is answered with that board's address (-32001), unless it asks to be
//! passed on. The answers of several boards come as one result; a silent board has an entry of its
//! own. In mode `partial`, "one at random" and "all" mean the neighbourhood. Only the board that a
//! client asked sends a request to several; a relayed request is for one board.
//!
//! The client's scope is judged before a request is passed on, and goes with it. So a board runs
//! for another one only requests that the client itself may make.
//!
//! Source: Round's `dest`.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use serde::Serialize;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, CallError, MemberView, Reply, Target};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::member::RingMode;
use roundel_base::rng::RngExt;
use roundel_script::Later;
use roundel_wire::jsonrpc::{Code, Dest, Json, Request, Response};

use crate::asker::Asker;
use crate::call::wait::may_wait;
use crate::call::watches::Watch;
use crate::method::Outcome;
use crate::program::params_of;
use crate::{Backend, Failure, Service, race};

/// Room for the envelope of a relayed request in a frame.
const RELAY_BYTES_MAX: usize = limit::MESSAGE_BYTES_MAX - 1_024;

/// The data of -32001.
#[derive(Serialize)]
struct Moved {
    reason: String,
    hash: Id,
    addr: String,
    port: u16,
    location: String,
}

/// The data of -32003, where several boards were to do something.
#[derive(Serialize)]
struct TooFew {
    reason: String,
    entries: Vec<Entry>,
}

/// One board's entry in the answer of all.
#[derive(Serialize)]
struct Entry {
    dest: Id,
    #[serde(flatten)]
    outcome: EntryOutcome,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum EntryOutcome {
    Result(Box<RawValue>),
    Error(Box<RawValue>),
}

impl EntryOutcome {
    fn of(outcome: Outcome) -> Self {
        match outcome {
            Ok(result) => EntryOutcome::Result(result),
            Err(failure) => {
                let mut text = String::new();
                failure.error_object().emit_to(&mut text);
                let error = RawValue::from_string(text).expect("an error object is valid JSON");
                EntryOutcome::Error(error)
            }
        }
    }

    fn bytes(&self) -> usize {
        match self {
            EntryOutcome::Result(text) | EntryOutcome::Error(text) => text.get().len(),
        }
    }
}

impl<B: Backend> Service<B> {
    /// Runs a request on the boards that its destination names.
    pub(crate) async fn dispatch(&self, request: &Request<'_>, asker: &Asker) -> Outcome {
        let is_relayed = request.granted.is_some() || request.origin.is_some();
        if is_relayed && !matches!(asker.caller, Caller::Relayed(_)) {
            return Err(Failure::params(
                "member 'granted' or 'origin' is of boards among themselves; leave it out",
            ));
        }
        match &request.dest {
            Dest::Here => self.run_here(request, asker).await,
            Dest::Node(id) if *id == self.facts().id => self.run_here(request, asker).await,
            Dest::Node(id) => self.elsewhere(*id, request, asker).await,
            Dest::Random => self.anywhere(request, asker).await,
            Dest::Key(key) => {
                let id = self.keeper(key).await?;
                self.run_at(id, request, asker).await
            }
            Dest::All => self.everywhere(request, asker).await,
        }
    }

    /// The same, for whoever is called by what it calls.
    pub(crate) fn dispatch_boxed<'a>(
        &'a self,
        request: Request<'a>,
        asker: Asker,
    ) -> Later<'a, Outcome> {
        Box::pin(async move { self.dispatch(&request, &asker).await })
    }

    /// Runs a request that has a `dest` or a quorum.
    pub(super) async fn ask_other_boards(&self, request: &Request<'_>, asker: &Asker) -> Outcome {
        let is_redirected =
            matches!(request.dest, Dest::Node(_)) && !request.forward && !request.is_for_several();
        let call = self
            .waiting_call(request)
            .filter(|(call, _)| may_wait(call) && !is_redirected);
        let Some((call, is_exact)) = call else {
            return self.spread(request, asker).await;
        };
        self.permit_request(request, asker.caller)?;
        let Some(watch) = Watch::of(&call) else {
            self.keep_copies(&call);
            return self.waiting(self.spread(request, asker)).await;
        };
        // Every board sees the same changes. So the watch waits here, where its client is charged,
        // and the other boards are asked once there is something to tell.
        let mut params = json!({"prefix": watch.prefix, "since": watch.since.0, "wait_s": 0});
        if is_exact {
            params["exact"] = true.into();
        }
        let text = params.to_string();
        self.call_waiting(call, is_exact).await?;
        let params = Json::parse(&text).ok();
        let request = Request {
            params: params.map(params_of).unwrap_or_default(),
            params_text: params,
            ..request.clone()
        };
        self.spread(&request, asker).await
    }

    /// Runs a request on the boards that it names.
    async fn spread(&self, request: &Request<'_>, asker: &Asker) -> Outcome {
        if request.is_for_several() || request.dest == Dest::All {
            self.begin_heavy_work().await?;
        }
        match request.is_for_several() {
            true => self.several(request, asker).await,
            false => self.dispatch(request, asker).await,
        }
    }

    /// The first board that is there of those that keep a key.
    async fn keeper(&self, key: &Key) -> Result<Id, Failure> {
        let lookup = Call::FindSuccessor(Some(Target::Key(key.clone())));
        let Reply::Lookup { node, copies, .. } = self.board.call(lookup).await? else {
            return Err(CallError::Internal("the board found no copies".into()).into());
        };
        let mut there = copies.iter().filter(|copy| copy.alive);
        match there.next() {
            Some(copy) => Ok(copy.id),
            None if node.alive => Ok(node.id),
            None => Err(silent(node.id)),
        }
    }

    /// Runs a request on a board, whichever that is.
    async fn run_at(&self, id: Id, request: &Request<'_>, asker: &Asker) -> Outcome {
        match id == self.facts().id {
            true => self.run_here(request, asker).await,
            false => self.pass_on(id, request, asker).await,
        }
    }

    /// Runs a request on as many boards as it asks for: the one that it names, and those after it.
    pub(crate) async fn several(&self, request: &Request<'_>, asker: &Asker) -> Outcome {
        let overview = self.overview().await?;
        let belongs = |member: &&MemberView| member.standing.belongs();
        let there = overview.members.iter().filter(belongs);
        let mut boards: Vec<(Id, bool)> = there.map(|member| (member.id, member.alive)).collect();
        let first = match &request.dest {
            Dest::Node(id) => *id,
            Dest::Key(key) => self.keeper(key).await?,
            _ => self.facts().id,
        };
        if !boards.iter().any(|(id, _)| *id == self.facts().id) {
            boards.push((self.facts().id, true));
        }
        boards.sort();
        let quorum = request.quorum.unwrap_or(boards.len() / 2 + 1);
        if request.dest != Dest::All {
            boards.retain(|(id, is_there)| *is_there || *id == first);
            let at = boards.iter().position(|(id, _)| *id == first);
            boards.rotate_left(at.ok_or_else(|| unknown(first))?);
            boards.truncate(quorum);
        }
        let (entries, succeeded) = self.ask_each(&boards, request, asker).await;
        if succeeded >= quorum {
            return to_raw_value(&entries)
                .map_err(|error| CallError::Internal(error.to_string()).into());
        }
        let reason = format!("{succeeded} boards did it, and {quorum} were asked for");
        Err(Failure::with(
            Code::Unavailable,
            &TooFew { reason, entries },
        ))
    }

    /// Runs a request that another board passed on.
    pub(super) async fn dispatch_relayed(&self, request: &Request<'_>) -> Outcome {
        self.refuse_secret(&request.method)?;
        match request.dest {
            Dest::Random | Dest::All | Dest::Key(_) => Err(Failure::new(
                Code::BadDestination,
                "only the board a client asked can ask several; name one board as dest",
            )),
            // A board that does not say what its caller may do passes on reads only.
            _ => {
                let caller = Caller::Relayed(request.granted.unwrap_or(Scope::Read));
                let asker = Asker {
                    hops: request.hops,
                    dry: request.dry.then(Arc::default),
                    ..Asker::from(caller).with_origin(request.origin.as_deref())
                };
                let result = self.dispatch(request, &asker).await?;
                match &asker.dry {
                    Some(dry) => dry.wrap(&result),
                    None => Ok(result),
                }
            }
        }
    }

    async fn elsewhere(&self, id: Id, request: &Request<'_>, asker: &Asker) -> Outcome {
        let overview = self.overview().await?;
        let members = &overview.members;
        let member = members
            .iter()
            .find(|member| member.id == id && member.standing.belongs());
        let mode = overview.cluster.as_ref().map(|cluster| cluster.mode);
        let Some(member) = member else {
            let partial = mode == Some(RingMode::Partial);
            return match partial.then(|| self.beyond(id)) {
                Some(found) => match found.await? {
                    _ if request.forward => self.pass_on(id, request, asker).await,
                    endpoint => Err(moved(id, endpoint)),
                },
                None => Err(unknown(id)),
            };
        };
        if request.forward {
            return self.pass_on(id, request, asker).await;
        }
        match member.endpoint.filter(|_| member.alive) {
            None => Err(silent(id)),
            Some(endpoint) => Err(moved(id, endpoint)),
        }
    }

    /// Where a board is that is no neighbour, in mode `partial`.
    async fn beyond(&self, id: Id) -> Result<SocketAddr, Failure> {
        let lookup = Call::FindSuccessor(Some(Target::Id(id)));
        match self.board.call(lookup).await? {
            Reply::Lookup { node, .. } if node.id == id => node.endpoint.ok_or_else(|| silent(id)),
            _ => Err(unknown(id)),
        }
    }

    async fn anywhere(&self, request: &Request<'_>, asker: &Asker) -> Outcome {
        let overview = self.overview().await?;
        let alive: Vec<Id> = overview
            .members
            .iter()
            .filter(|member| member.alive && member.standing.belongs())
            .map(|member| member.id)
            .collect();
        if alive.is_empty() {
            return self.run_here(request, asker).await;
        }
        let id = alive[self.rng().random_range(0..alive.len())];
        self.run_at(id, request, asker).await
    }

    async fn everywhere(&self, request: &Request<'_>, asker: &Asker) -> Outcome {
        let overview = self.overview().await?;
        let mut boards: Vec<(Id, bool)> = overview
            .members
            .iter()
            .filter(|member| member.standing.belongs())
            .map(|member: &MemberView| (member.id, member.alive))
            .collect();
        if !boards.iter().any(|(id, _)| *id == self.facts().id) {
            boards.push((self.facts().id, true));
            boards.sort();
        }
        let (entries, _) = self.ask_each(&boards, request, asker).await;
        to_raw_value(&entries).map_err(|error| CallError::Internal(error.to_string()).into())
    }

    /// Runs a request on each of these boards. Returns an entry for each, and how many did it.
    async fn ask_each(
        &self,
        boards: &[(Id, bool)],
        request: &Request<'_>,
        asker: &Asker,
    ) -> (Vec<Entry>, usize) {
        let answers = boards.iter().map(|(id, alive)| async move {
            match *alive || *id == self.facts().id {
                true => self.run_at(*id, request, asker).await,
                false => Err(silent(*id)),
            }
        });
        let mut bytes = 0;
        let mut succeeded = 0;
        let mut entries = Vec::with_capacity(boards.len());
        for ((id, _), outcome) in boards.iter().zip(join_all(answers).await) {
            succeeded += usize::from(outcome.is_ok());
            let mut outcome = EntryOutcome::of(outcome);
            bytes += outcome.bytes();
            if bytes > limit::ANSWERS_BYTES_MAX {
                outcome = EntryOutcome::of(Err(Failure::new(
                    Code::TooLarge,
                    "the answers of all boards are too large together; ask the boards one by one",
                )));
            }
            entries.push(Entry { dest: *id, outcome });
        }
        (entries, succeeded)
    }

    /// Has one other board run the request, and waits for its answer within bounds.
    async fn pass_on(&self, id: Id, request: &Request<'_>, asker: &Asker) -> Outcome {
        self.permit_request(request, asker.caller)?;
        self.refuse_secret(&request.method)?;
        self.may_relay(&request.method, asker)?;
        let hops = request.hops.max(asker.hops);
        if hops >= limit::FORWARD_HOPS_MAX {
            return Err(Failure::new(
                Code::BadDestination,
                "the request was passed on 8 times and did not arrive; ask the board directly",
            ));
        }
        // Older boards refuse a member that they do not know.
        let names_origin = self.has_program() && self.outdated_members().await? == 0;
        let text = Request {
            origin: names_origin.then(|| asker.origin().into()),
            method: request.method.clone(),
            params_text: request.params_text,
            id: request.id,
            ts: request.ts.map(|_| self.clock().send()),
            vts: request.vts.as_ref().and_then(|_| self.tick()).map(Box::new),
            dest: Dest::Node(id),
            forward: true,
            hops: hops + 1,
            granted: Some(self.granted(asker.caller)),
            dry: asker.dry.is_some(),
            ..Request::default()
        }
        .emit();
        if text.len() > RELAY_BYTES_MAX {
            return Err(Failure::new(
                Code::TooLarge,
                "the request is too large to be passed on; ask the board directly",
            ));
        }
        let call = self.board.call(Call::Relay {
            dest: id,
            request: Bytes::from(text),
        });
        match race(call, self.board.sleep(limit::RELAY_TIME_MAX)).await {
            None => Err(silent(id)),
            Some(Err(CallError::UnknownNode(id))) => Err(unknown(id)),
            Some(Err(error)) => Err(error.into()),
            Some(Ok(Reply::Relayed(None))) if request.id.is_none() => Ok(RawValue::NULL.to_owned()),
            Some(Ok(Reply::Relayed(Some(answer)))) => self.take_over(request, &answer, asker),
            Some(Ok(_)) => Err(silent(id)),
        }
    }

    /// Another board's answer as the outcome here.
    fn take_over(&self, request: &Request<'_>, answer: &[u8], asker: &Asker) -> Outcome {
        let response = Response::parse(answer).map_err(|error| {
            CallError::Internal(format!("another board's answer cannot be read: {error}"))
        })?;
        if let (Some(_), Some(ts)) = (request.ts, response.ts) {
            self.clock().receive(ts);
        }
        if let (Some(vts), Some(mut vector)) = (&response.vts, self.vector()) {
            vector.receive(vts);
        }
        match (response.outcome, &asker.dry) {
            (Ok(result), Some(dry)) => dry.unwrap(result).unwrap_or_else(|| {
                let reason = "a board of an older release knows no dry runs";
                Err(CallError::Internal(reason.into()).into())
            }),
            (Ok(result), None) => Ok(Json::to_raw(result)),
            (Err(error), _) => Err(Failure::relayed(&error)),
        }
    }
}

fn unknown(id: Id) -> Failure {
    Failure::new(Code::BadDestination, CallError::UnknownNode(id).to_string())
}

fn silent(id: Id) -> Failure {
    let reason = format!("board {id} does not answer; wait, or see `roundel nodes`");
    Failure::absent(&reason, id)
}

fn moved(id: Id, endpoint: SocketAddr) -> Failure {
    let location = format!("http://{endpoint}/rpc");
    Failure::with(
        Code::MovedPermanently,
        &Moved {
            reason: format!("the request is for another board; ask {location}, or add forward"),
            hash: id,
            addr: endpoint.ip().to_string(),
            port: endpoint.port(),
            location,
        },
    )
}

/// Runs futures together and returns their outputs in order.
async fn join_all<T, F: Future<Output = T>>(futures: impl Iterator<Item = F>) -> Vec<T> {
    enum Slot<T, F> {
        Running(Pin<Box<F>>),
        Done(T),
    }
    let mut slots: Vec<Slot<T, F>> = futures.map(|f| Slot::Running(Box::pin(f))).collect();
    poll_fn(|context| {
        let mut running = false;
        for slot in &mut slots {
            if let Slot::Running(future) = slot {
                match future.as_mut().poll(context) {
                    Poll::Ready(output) => *slot = Slot::Done(output),
                    Poll::Pending => running = true,
                }
            }
        }
        if running {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    })
    .await;
    slots
        .into_iter()
        .filter_map(|slot| match slot {
            Slot::Done(output) => Some(output),
            Slot::Running(_) => None,
        })
        .collect()
}
