//! A client that continues with another board of the ring when its own stops answering.
//!
//! A board that loses its cable or its power refuses nothing, and a board that is cut off from the
//! voters answers late. So calls are hedged: when an answer is overdue, the other boards are asked
//! too. The client moves only to a board that has answered.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::args::ClientArgs;
use super::rpc::{Client, RpcError};
use super::shape::ClusterState;
use super::target;
use super::tls::Tls;
use crate::failure::{Failure, Kind};
use crate::output::out::note;
use roundel_wire::jsonrpc::Code;

/// While an urgent call has no answer, one more board is asked after each such interval.
const HEDGE_INTERVAL: Duration = Duration::from_millis(300);
/// A board answers a watch after this many seconds even if nothing has changed.
const POLL_S: u64 = 2;
/// The answer to a watch is overdue this long after its wait has ended.
const POLL_MARGIN: Duration = Duration::from_secs(1);
/// A call fails this long after its wait has ended. A busy board may delay a connection by 10 s.
const ANSWER_MARGIN: Duration = Duration::from_secs(12);
/// The board of a waiting call is checked once the call has lasted this long.
const PROBE_DELAY: Duration = Duration::from_millis(1_500);
/// No key begins with this in practice, so watching it only shows that a board reaches the voters.
const PROBE_PREFIX: &str = "strong/\0";
/// The pause between attempts while no board answers.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The list of boards is read again after this, or after each poll while it has only one.
const REFRESH_PERIOD: Duration = Duration::from_secs(10);
/// The list is only a precaution, so it is not waited for any longer.
const REFRESH_TIME_MAX: Duration = Duration::from_millis(700);

/// See the module.
pub struct Fleet {
    args: ClientArgs,
    client: Client,
    answer_time_max: Duration,
    /// The board that the arguments led to, then the boards of its ring, online ones first.
    addresses: Vec<SocketAddr>,
    /// The name of the ring's cluster.
    cluster: String,
    refresh_due: Instant,
    /// The user has been told of the current outage.
    has_warned: bool,
}

impl Fleet {
    /// Asks the board that the arguments name who else is there. Answers are waited for so long.
    ///
    /// # Errors
    /// [`Failure`] of the target or the call.
    pub async fn connect(args: &ClientArgs, answer_time_max: Duration) -> Result<Self, Failure> {
        let client = target::connect(args).await?;
        let mut fleet = Fleet {
            args: args.clone(),
            addresses: vec![client.address()],
            client: client.with_answer_time_max(answer_time_max),
            answer_time_max,
            cluster: String::new(),
            refresh_due: Instant::now(),
            has_warned: false,
        };
        fleet.learn().await?;
        Ok(fleet)
    }

    /// Connects, and retries until `give_up` (none: for ever) while no board can be reached.
    pub(crate) async fn connect_until(
        args: &ClientArgs,
        give_up: Option<Instant>,
    ) -> Result<Self, Failure> {
        let connect = || Fleet::connect(args, Duration::from_secs(POLL_S) + ANSWER_MARGIN);
        let is_waiting = give_up.is_none_or(|it| Instant::now() < it);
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
        match give_up {
            Some(give_up) => timeout_at(give_up, retries).await.unwrap_or(Err(failure)),
            None => retries.await,
        }
    }

    async fn learn(&mut self) -> Result<(), RpcError> {
        let none = serde_json::Map::new();
        let told: ClusterState = self.client.call_as("get_cluster_state", &none).await?;
        let mut nodes = told.cluster.nodes;
        self.cluster = told.cluster.name;
        self.refresh_due = Instant::now() + REFRESH_PERIOD;
        // `--tls` names one board, and the others would be refused.
        if self.args.tls != Tls::Off {
            return Ok(());
        }
        if nodes.len() < 2 {
            self.refresh_due = Instant::now() + Duration::from_secs(POLL_S);
        }
        nodes.sort_by_key(|node| !node.alive);
        self.addresses.truncate(1);
        for node in nodes {
            let host: Option<IpAddr> = node.addr.as_deref().and_then(|host| host.parse().ok());
            let address = host.zip(node.port).map(SocketAddr::from);
            if let Some(address) = address.filter(|it| !self.addresses.contains(it)) {
                self.addresses.push(address);
            }
        }
        Ok(())
    }

    /// Reads the list of boards again if it is old, to know those that have joined since.
    pub(crate) async fn refresh(&mut self) {
        if Instant::now() >= self.refresh_due {
            self.refresh_due = Instant::now() + REFRESH_PERIOD;
            let _ = timeout(REFRESH_TIME_MAX, self.learn()).await;
        }
    }

    /// Prepares the next attempt after no known board could answer. The boards may have new
    /// addresses, so the name is resolved, or the LAN searched, again.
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
            && let Ok(found) = Fleet::connect(&args, self.answer_time_max).await
            && found.cluster == self.cluster
        {
            *self = Fleet {
                has_warned: true,
                ..found
            };
        }
    }

    /// Calls a method that is urgent and may be done twice. While no board has answered, more and
    /// more are asked. The one that answers is asked first the next time.
    ///
    /// # Errors
    /// That something is not there, from any board; else the [`Failure`] of the current board, once
    /// all have failed.
    pub async fn call_any(&mut self, method: &'static str, params: &Value) -> Result<(), Failure> {
        self.call_hedged::<IgnoredAny>(method, params).await?;
        Ok(())
    }

    /// As [`Fleet::call_any`], with the result.
    pub(crate) async fn call_hedged<T: DeserializeOwned + Send + 'static>(
        &mut self,
        method: &'static str,
        params: &Value,
    ) -> Result<T, Failure> {
        self.hedge(method, [params, params], HEDGE_INTERVAL).await
    }

    /// Calls `watch_items` with a short wait, so that a board that has failed is soon noticed.
    pub(crate) async fn poll<T: DeserializeOwned + Send + 'static>(
        &mut self,
        params: Value,
    ) -> Result<T, Failure> {
        self.refresh().await;
        let waits = !params["since"].is_null() && params["after"].is_null();
        let wait_s = if waits { POLL_S } else { 0 };
        let (mut own, mut others) = (params.clone(), params);
        (own["wait_s"], others["wait_s"]) = (wait_s.into(), 0.into());
        let overdue = Duration::from_secs(wait_s) + POLL_MARGIN;
        self.hedge("watch_items", [&own, &others], overdue).await
    }

    /// Sends `params[0]` to the current board and, after `overdue`, `params[1]` to the others.
    async fn hedge<T: DeserializeOwned + Send + 'static>(
        &mut self,
        method: &'static str,
        params: [&Value; 2],
        overdue: Duration,
    ) -> Result<T, Failure> {
        let own = self.take_client();
        let here = own.address();
        let others = self.addresses.iter().filter(|it| **it != here);
        let others = others.filter_map(|it| target::client(&self.args, *it).ok());
        let others = others.map(|client| (client, params[1], HEDGE_INTERVAL));
        let mut attempts = std::iter::once((own, params[0], overdue)).chain(others);
        let (mut asked, mut failed) = (JoinSet::new(), None);
        loop {
            let delay = attempts.next().map(|(client, params, delay)| {
                let mut client = client.with_answer_time_max(self.answer_time_max);
                let params = params.clone();
                asked.spawn(async move { (client.call_as(method, &params).await, client) });
                delay
            });
            let ended = tokio::select! {
                ended = asked.join_next() => ended,
                () = sleep(delay.unwrap_or_default()), if delay.is_some() => continue,
            };
            let Some(ended) = ended else {
                return Err(failed.expect("a board was asked"));
            };
            let (answer, client) = ended.expect("a call does not panic");
            let is_own = client.address() == here;
            let invalid = Code::InvalidParams.number();
            let is_invalid = matches!(&answer, Err(RpcError::Answer(it)) if it.code == invalid);
            match answer.map_err(Failure::from) {
                Err(failure) if failure.kind() == Kind::NotFound => {
                    self.client = client;
                    return Err(failure);
                }
                Err(failure) if is_own && is_invalid => return Err(failure),
                // Another board may refuse a client that its own board accepts.
                Err(failure) if is_own => failed = Some(failure),
                Err(failure) => failed = failed.or(Some(failure)),
                Ok(result) => {
                    (self.client, self.has_warned) = (client, false);
                    return Ok(result);
                }
            }
        }
    }

    /// Calls a method that waits for `wait_s()` seconds, and must not wait at two boards at once.
    /// Polls check the board meanwhile. If another answers in its place, the call moves there.
    pub(crate) async fn call_waiting<T: DeserializeOwned>(
        &mut self,
        method: &str,
        wait_s: impl Fn() -> u64,
        params: impl Fn(u64) -> Value,
    ) -> Result<T, Failure> {
        let mut moves_left = self.addresses.len();
        loop {
            let wait_s = wait_s();
            let (params, time_max) = (params(wait_s), Duration::from_secs(wait_s) + ANSWER_MARGIN);
            let mut own = self.take_client().with_answer_time_max(time_max);
            let here = own.address();
            let answer = tokio::select! {
                biased;
                answer = own.call_as(method, &params) => answer,
                () = self.until_replaced(here), if moves_left > 0 => {
                    moves_left -= 1;
                    continue;
                }
            };
            let is_answered = matches!(answer, Ok(_) | Err(RpcError::Answer(_)));
            let answer = answer.map_err(Failure::from);
            let is_unavailable = answer.as_ref().is_err_and(Failure::is_transient);
            if is_answered && !is_unavailable {
                self.client = own.with_answer_time_max(self.answer_time_max);
                return answer;
            }
            // Without a wait, a board's own word that it cannot decide is final.
            if !is_unavailable || is_answered && wait_s == 0 || moves_left == 0 {
                return answer;
            }
            let probe = json!({"prefix": PROBE_PREFIX});
            if self.call_any("watch_items", &probe).await.is_err() || self.client.address() == here
            {
                return answer;
            }
            moves_left -= 1;
        }
    }

    /// Returns once another board has become the current one, or the board at `here` is back from
    /// an outage that its connections may not have survived.
    async fn until_replaced(&mut self, here: SocketAddr) {
        #[derive(serde::Deserialize)]
        struct Position {
            since: u64,
        }
        sleep(PROBE_DELAY).await;
        let (mut since, mut has_failed) = (None, false);
        loop {
            match self
                .poll(json!({"prefix": PROBE_PREFIX, "since": since}))
                .await
            {
                Ok(_) if has_failed || self.client.address() != here => return,
                Ok(Position { since: next }) => since = Some(next),
                Err(failure) if failure.is_transient() => {
                    (since, has_failed) = (None, true);
                    self.recover(&failure).await;
                }
                Err(_) => sleep(Duration::from_secs(POLL_S)).await,
            }
        }
    }

    /// Takes the current client with its connection, and leaves one for the same board.
    fn take_client(&mut self) -> Client {
        let spare = self.client.another();
        std::mem::replace(&mut self.client, spare)
    }

    /// Calls a method. A board that does not answer is passed over, each once.
    ///
    /// # Errors
    /// The last [`RpcError`]; after `Silent` and `Broken` the call may have been carried out.
    #[doc(hidden)]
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

    /// Has the next board asked from now on.
    #[doc(hidden)]
    pub fn go_on(&mut self) {
        let here = self.client.address();
        let place = self.addresses.iter().position(|it| *it == here);
        let next = place.map_or(0, |place| (place + 1) % self.addresses.len());
        // The same arguments made a client before.
        if let Ok(client) = target::client(&self.args, self.addresses[next]) {
            self.client = client.with_answer_time_max(self.answer_time_max);
        }
    }
}

fn warn(failure: &Failure) {
    note(&format!("{}; it is asked again", failure.what()));
}
