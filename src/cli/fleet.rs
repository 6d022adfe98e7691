//! A client that goes on with another board of the ring when its own falls silent.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::args::ClientArgs;
use super::failure::{Failure, Kind};
use super::rpc::{Client, RpcError};
use super::shape::ClusterState;
use super::target;

/// A board that has not answered an urgent call after this is not the only one that is asked.
const PATIENCE: Duration = Duration::from_millis(300);

/// See the module.
pub struct Fleet {
    args: ClientArgs,
    client: Client,
    answer_time_max: Duration,
    /// The boards of the ring, as its own board told them.
    addresses: Vec<SocketAddr>,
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
        };
        fleet.learn().await?;
        Ok(fleet)
    }

    async fn learn(&mut self) -> Result<(), RpcError> {
        let none = serde_json::Map::new();
        let told: ClusterState = self.client.call_as("get_cluster_state", &none).await?;
        for node in told.cluster.nodes {
            let host: Option<IpAddr> = node.addr.as_deref().and_then(|host| host.parse().ok());
            let address = host.zip(node.port).map(SocketAddr::from);
            if let Some(address) = address.filter(|it| !self.addresses.contains(it)) {
                self.addresses.push(address);
            }
        }
        Ok(())
    }

    /// Calls a method. A board that does not answer is passed over, each once.
    ///
    /// # Errors
    /// The last [`RpcError`]; after `Silent` and `Broken` the call may have been carried out.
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

    /// Calls a method that is urgent and may be done twice. While no board has answered, more and
    /// more are asked: one that lost its power refuses nothing. Whoever answers is asked first
    /// the next time.
    ///
    /// # Errors
    /// That something is not there, from any board; else the first [`Failure`], once all failed.
    pub async fn call_any(&mut self, method: &'static str, params: &Value) -> Result<(), Failure> {
        let spare = self.client.another();
        let own = std::mem::replace(&mut self.client, spare);
        let here = own.address();
        let others = self.addresses.iter().filter(|it| **it != here);
        let others = others.filter_map(|it| target::client(&self.args, *it).ok());
        let mut clients = std::iter::once(own).chain(others);
        let (mut asked, mut failed) = (JoinSet::new(), None);
        loop {
            if let Some(client) = clients.next() {
                let mut client = client.with_answer_time_max(self.answer_time_max);
                let params = params.clone();
                asked.spawn(async move { (client.call(method, &params).await, client) });
            }
            let ended = tokio::select! {
                ended = asked.join_next() => ended,
                () = sleep(PATIENCE) => continue,
            };
            let Some(ended) = ended else {
                return Err(failed.expect("a board was asked"));
            };
            let (answer, client) = ended.expect("a call does not panic");
            match answer.map_err(Failure::from) {
                Ok(_) => {
                    self.client = client;
                    return Ok(());
                }
                Err(failure) if failure.kind() == Kind::NotFound => return Err(failure),
                Err(failure) => failed = failed.or(Some(failure)),
            }
        }
    }

    /// Has the next board asked from now on.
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
