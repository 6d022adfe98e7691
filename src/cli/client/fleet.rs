//! A client that fails over to another board of the ring when its current board stops responding.
//!
//! A board that loses its cable or power does not refuse connections, and a board that is cut off
//! from the voters replies late. Calls are therefore hedged: when a reply is overdue, the request
//! is sent to the other boards too. The client only moves to a board that has replied.

use std::net::SocketAddr;
use std::time::Duration;

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::args::ClientArgs;
use super::rpc::{Client, RpcError};
use super::{roster, target};
use crate::failure::{Failure, Kind};
use crate::output::out::note;
use roundel_runtime::client::Tls;
use roundel_service::follow::Changes;
use roundel_wire::jsonrpc::Code;

/// While an urgent call has no reply, it is sent to one more board after each such interval.
const HEDGE_INTERVAL: Duration = Duration::from_millis(300);
/// A board replies to a watch after this many seconds even if nothing has changed.
const POLL_S: u64 = 2;
/// The reply to a watch is overdue this long after its wait has ended.
const POLL_MARGIN: Duration = Duration::from_secs(1);
/// A call fails this long after its wait has ended. A busy board may delay a connection by 10 s.
const REPLY_MARGIN: Duration = Duration::from_secs(12);
/// The board of a waiting call is checked once the call has lasted this long.
const PROBE_DELAY: Duration = Duration::from_millis(1_500);
/// No key has this prefix in practice, so watching it only tests whether a board reaches the
/// voters.
const PROBE_PREFIX: &str = "strong/\0";
/// The delay between attempts while no board responds.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The list of boards is refreshed at this interval, or after each poll while it has only one
/// board.
const REFRESH_PERIOD: Duration = Duration::from_secs(10);
/// Timeout for refreshing the list of boards. Short, because the list is only a precaution.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(700);

/// A JSON-RPC client with hedged calls and failover between the boards of one ring.
pub struct Fleet {
    args: ClientArgs,
    client: Client,
    reply_timeout: Duration,
    /// The board that the arguments selected, then the other boards of its ring, online ones first.
    addresses: Vec<SocketAddr>,
    /// The ring's cluster name.
    cluster: String,
    refresh_due: Instant,
    /// Whether the user has been warned of the current outage.
    has_warned: bool,
}

impl Fleet {
    /// Connects to the board that the arguments name and fetches the list of boards.
    /// `reply_timeout` applies to each call.
    ///
    /// # Errors
    /// Fails if no board is found or the call fails.
    pub async fn connect(args: &ClientArgs, reply_timeout: Duration) -> Result<Self, Failure> {
        let client = target::connect(args).await?;
        let mut fleet = Fleet {
            args: args.clone(),
            addresses: vec![client.address()],
            client: client.with_answer_time_max(reply_timeout),
            reply_timeout,
            cluster: String::new(),
            refresh_due: Instant::now(),
            has_warned: false,
        };
        fleet.fetch_boards().await?;
        Ok(fleet)
    }

    /// Connects, and retries until `deadline` (`None`: forever) while no board can be reached.
    pub(crate) async fn connect_until(
        args: &ClientArgs,
        deadline: Option<Instant>,
    ) -> Result<Self, Failure> {
        let connect = || Fleet::connect(args, Duration::from_secs(POLL_S) + REPLY_MARGIN);
        let is_waiting = deadline.is_none_or(|it| Instant::now() < it);
        let mut failure = match connect().await {
            Err(failure) if is_waiting && failure.is_transient() => failure,
            result => return result,
        };
        warn(&failure);
        let retries = async {
            loop {
                sleep(RETRY_DELAY).await;
                match connect().await {
                    Err(next) if next.is_transient() => failure = next,
                    result => return result,
                }
            }
        };
        match deadline {
            Some(deadline) => timeout_at(deadline, retries).await.unwrap_or(Err(failure)),
            None => retries.await,
        }
    }

    async fn fetch_boards(&mut self) -> Result<(), RpcError> {
        let cluster = self.client.cluster().await?;
        let mut nodes = cluster.nodes;
        self.cluster = cluster.name;
        self.refresh_due = Instant::now() + REFRESH_PERIOD;
        // `--tls` pins one board, so the certificates of the others would be refused.
        if self.args.tls != Tls::Off {
            return Ok(());
        }
        if nodes.len() < 2 {
            self.refresh_due = Instant::now() + Duration::from_secs(POLL_S);
        }
        nodes.sort_by_key(|node| !node.alive);
        self.addresses.truncate(1);
        for address in nodes.iter().filter_map(|it| roster::endpoint(&it.node)) {
            if !self.addresses.contains(&address) {
                self.addresses.push(address);
            }
        }
        Ok(())
    }

    /// Refreshes the list of boards if it is stale, to learn of boards that have joined.
    pub(crate) async fn refresh(&mut self) {
        if Instant::now() >= self.refresh_due {
            self.refresh_due = Instant::now() + REFRESH_PERIOD;
            let _ = timeout(REFRESH_TIMEOUT, self.fetch_boards()).await;
        }
    }

    /// Prepares the next attempt after all known boards have failed. The boards may have new
    /// addresses, so the host name is resolved, or the LAN searched, again.
    pub(crate) async fn recover(&mut self, failure: &Failure) {
        if !std::mem::replace(&mut self.has_warned, true) {
            warn(failure);
        }
        sleep(RETRY_DELAY).await;
        let mut args = self.args.clone();
        args.cluster = args.cluster.or(self.cluster.parse().ok());
        let Ok(client) = target::connect(&args).await else {
            return;
        };
        if !self.addresses.contains(&client.address())
            && let Ok(found) = Fleet::connect(&args, self.reply_timeout).await
            && found.cluster == self.cluster
        {
            *self = Fleet {
                has_warned: true,
                ..found
            };
        }
    }

    /// Calls an urgent method that is safe to repeat. The request is sent to more and more boards
    /// until one replies. That board becomes the current one.
    ///
    /// # Errors
    /// "Not found" from any board. Otherwise the current board's [`Failure`], once all have failed.
    pub async fn call_any(&mut self, method: &'static str, params: &Value) -> Result<(), Failure> {
        self.call_hedged::<IgnoredAny>(method, params).await?;
        Ok(())
    }

    /// Like [`Fleet::call_any`], but returns the result.
    pub(crate) async fn call_hedged<T: DeserializeOwned + Send + 'static>(
        &mut self,
        method: &'static str,
        params: &Value,
    ) -> Result<T, Failure> {
        self.hedge(method, [params, params], HEDGE_INTERVAL).await
    }

    /// Calls a watch method with a short wait, so that a board that has failed is soon noticed.
    pub(crate) async fn poll<T: DeserializeOwned + Send + 'static>(
        &mut self,
        method: &'static str,
        params: Value,
    ) -> Result<T, Failure> {
        self.refresh().await;
        let waits = !params["since"].is_null() && params["after"].is_null();
        let wait_s = if waits { POLL_S } else { 0 };
        let (mut own, mut others) = (params.clone(), params);
        (own["wait_s"], others["wait_s"]) = (wait_s.into(), 0.into());
        let overdue = Duration::from_secs(wait_s) + POLL_MARGIN;
        self.hedge(method, [&own, &others], overdue).await
    }

    /// Sends `params[0]` to the current board and, after `overdue`, `params[1]` to the others.
    async fn hedge<T: DeserializeOwned + Send + 'static>(
        &mut self,
        method: &'static str,
        params: [&Value; 2],
        overdue: Duration,
    ) -> Result<T, Failure> {
        let own = self.take_client();
        let current = own.address();
        let others = self.addresses.iter().filter(|it| **it != current);
        let others = others.filter_map(|it| target::client(&self.args, *it).ok());
        let others = others.map(|client| (client, params[1], HEDGE_INTERVAL));
        let mut attempts = std::iter::once((own, params[0], overdue)).chain(others);
        let (mut calls, mut failed) = (JoinSet::new(), None);
        loop {
            let delay = attempts.next().map(|(client, params, delay)| {
                let mut client = client.with_answer_time_max(self.reply_timeout);
                let params = params.clone();
                calls.spawn(async move { (client.call_as(method, &params).await, client) });
                delay
            });
            let finished = tokio::select! {
                finished = calls.join_next() => finished,
                () = sleep(delay.unwrap_or_default()), if delay.is_some() => continue,
            };
            let Some(finished) = finished else {
                return Err(failed.expect("at least one call was made and has failed"));
            };
            let (answer, client) = finished.expect("a call does not panic");
            let is_own = client.address() == current;
            let invalid = Code::InvalidParams.number();
            let is_invalid = matches!(&answer, Err(RpcError::Answer(it)) if it.code == invalid);
            match answer.map_err(Failure::from) {
                Err(failure) if failure.kind() == Kind::NotFound => {
                    self.client = client;
                    return Err(failure);
                }
                Err(failure) if is_own && is_invalid => return Err(failure),
                // Prefer the current board's error: another board may refuse a client that the
                // current one accepts.
                Err(failure) if is_own => failed = Some(failure),
                Err(failure) => failed = failed.or(Some(failure)),
                Ok(result) => {
                    (self.client, self.has_warned) = (client, false);
                    return Ok(result);
                }
            }
        }
    }

    /// Calls a method that blocks for `wait_s()` seconds and must not block on two boards at once.
    /// Meanwhile polls check the board. If another board replies to a poll instead, the call moves
    /// there.
    pub(crate) async fn call_waiting<T: DeserializeOwned>(
        &mut self,
        method: &str,
        wait_s: impl Fn() -> u64,
        params: impl Fn(u64) -> Value,
    ) -> Result<T, Failure> {
        let mut moves_left = self.addresses.len();
        loop {
            let wait_s = wait_s();
            let (params, time_max) = (params(wait_s), Duration::from_secs(wait_s) + REPLY_MARGIN);
            let mut own = self.take_client().with_answer_time_max(time_max);
            let current = own.address();
            let answer = tokio::select! {
                biased;
                answer = own.call_as(method, &params) => answer,
                () = self.until_replaced(current), if moves_left > 0 => {
                    moves_left -= 1;
                    continue;
                }
            };
            let is_answered = matches!(answer, Ok(_) | Err(RpcError::Answer(_)));
            let answer = answer.map_err(Failure::from);
            let is_unavailable = answer.as_ref().is_err_and(Failure::is_transient);
            if is_answered && !is_unavailable {
                self.client = own.with_answer_time_max(self.reply_timeout);
                return answer;
            }
            // For a call that does not wait, the board's own "unavailable" reply is final.
            if !is_unavailable || is_answered && wait_s == 0 || moves_left == 0 {
                return answer;
            }
            let probe = json!({"prefix": PROBE_PREFIX});
            if self.call_any("watch_items", &probe).await.is_err()
                || self.client.address() == current
            {
                return answer;
            }
            moves_left -= 1;
        }
    }

    /// Returns once another board has become the current one, or the board at `current` is back
    /// from an outage that its connections may not have survived.
    async fn until_replaced(&mut self, current: SocketAddr) {
        sleep(PROBE_DELAY).await;
        let (mut since, mut has_failed) = (None, false);
        loop {
            let params = json!({"prefix": PROBE_PREFIX, "since": since});
            match self.poll::<Changes>("watch_items", params).await {
                Ok(_) if has_failed || self.client.address() != current => return,
                Ok(changes) => since = Some(changes.since),
                Err(failure) if failure.is_transient() => {
                    (since, has_failed) = (None, true);
                    self.recover(&failure).await;
                }
                Err(_) => sleep(Duration::from_secs(POLL_S)).await,
            }
        }
    }

    /// Takes the current client with its connection, and leaves a new client for the same board.
    fn take_client(&mut self) -> Client {
        let spare = self.client.another();
        std::mem::replace(&mut self.client, spare)
    }

    /// Calls a method, and moves on to the next board when one does not respond. Each board is
    /// tried once.
    ///
    /// # Errors
    /// The last [`RpcError`]. After `Silent` or `Broken` the call may have been executed.
    pub async fn call<T: DeserializeOwned>(
        &mut self,
        method: &str,
        params: &(impl Serialize + ?Sized),
    ) -> Result<T, RpcError> {
        for _ in 1..self.addresses.len() {
            match self.client.call_as(method, params).await {
                Err(
                    RpcError::Connect { .. } | RpcError::Silent { .. } | RpcError::Broken { .. },
                ) => self.go_on(),
                answer => return answer,
            }
        }
        self.client.call_as(method, params).await
    }

    /// Makes the next board of the list the current one.
    pub fn go_on(&mut self) {
        let current = self.client.address();
        let position = self.addresses.iter().position(|it| *it == current);
        let next = position.map_or(0, |position| (position + 1) % self.addresses.len());
        // Not expected to fail: a client has been built from the same arguments before.
        if let Ok(client) = target::client(&self.args, self.addresses[next]) {
            self.client = client.with_answer_time_max(self.reply_timeout);
        }
    }
}

fn warn(failure: &Failure) {
    note(&format!("{}; retrying", failure.what()));
}
