//! Polls one board, and fails over to another board of its ring when it goes offline.
//!
//! A first failure may be a restart, and is only reported. From the second on, the boards that were
//! online at the last poll are tried in turn. The first that replies with the same cluster name
//! becomes the polled board. Until then, each poll retries the current board first.

use std::net::SocketAddr;
use std::time::Duration;

use super::poll::{self, Poll};
use crate::client::roster::endpoint;
use crate::client::rpc::{Client, RpcError};

/// The number of consecutive failures after which other boards are tried.
const FAILURES_MAX: u32 = 2;
/// The maximum number of other boards tried before the current one is retried.
const OTHERS_MAX: usize = 8;
/// Timeout for the first poll of another board.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// The outcome of one poll.
#[derive(Debug)]
pub enum PollOutcome {
    /// The current board replied.
    Replied(Box<Poll>),
    /// The poller has failed over to this address, which sent this reply.
    FailedOver(SocketAddr, Box<Poll>),
    /// No board replied. Holds the current board's error.
    Failed(String),
}

/// The connection to the polled board, and the candidates for a failover.
pub struct Poller {
    client: Client,
    reply_timeout: Duration,
    /// Whether the ring is small enough to poll every board's statistics.
    all_boards: bool,
    failures: u32,
    /// The addresses of the other boards that were online at the last poll.
    others: Vec<SocketAddr>,
    cluster: String,
}

impl Poller {
    /// Creates a poller, without polling yet.
    pub fn new(client: Client, reply_timeout: Duration) -> Self {
        Poller {
            client: client.with_answer_time_max(reply_timeout),
            reply_timeout,
            all_boards: false,
            failures: 0,
            others: Vec::new(),
            cluster: String::new(),
        }
    }

    /// Polls the current board, and tries others if it keeps failing.
    pub async fn poll_once(&mut self) -> PollOutcome {
        match fetch_poll(&mut self.client, self.all_boards).await {
            Ok(poll) => {
                self.record_success(&poll);
                PollOutcome::Replied(Box::new(poll))
            }
            Err(error) => {
                self.failures += 1;
                match self.failures >= FAILURES_MAX {
                    true => self.fail_over(&error).await,
                    false => PollOutcome::Failed(error.to_string()),
                }
            }
        }
    }

    async fn fail_over(&mut self, error: &RpcError) -> PollOutcome {
        for _ in 0..self.others.len().min(OTHERS_MAX) {
            // Rotate through the candidates, also across polls.
            self.others.rotate_left(1);
            let address = *self
                .others
                .last()
                .expect("the loop only runs if `others` is not empty");
            let mut client = self
                .client
                .of_member(address)
                .with_answer_time_max(FAILOVER_TIMEOUT);
            let Ok(poll) = fetch_poll(&mut client, false).await else {
                continue;
            };
            if poll.node.cluster == self.cluster {
                self.client = client.with_answer_time_max(self.reply_timeout);
                self.record_success(&poll);
                return PollOutcome::FailedOver(address, Box::new(poll));
            }
        }
        PollOutcome::Failed(error.to_string())
    }

    fn record_success(&mut self, poll: &Poll) {
        self.failures = 0;
        self.all_boards = poll.should_poll_all();
        self.others = others(poll);
        self.cluster.clone_from(&poll.node.cluster);
    }
}

/// Returns the addresses of the online boards other than the polled one.
fn others(poll: &Poll) -> Vec<SocketAddr> {
    let nodes = poll.cluster.nodes.iter();
    let online = nodes.filter(|it| it.alive && it.node.hash != poll.node.hash);
    online.filter_map(|it| endpoint(&it.node)).collect()
}

async fn fetch_poll(client: &mut Client, all_boards: bool) -> Result<Poll, RpcError> {
    let raw = poll::fetch(client, all_boards).await?;
    raw.parse().map_err(|error| RpcError::Foreign {
        address: client.address(),
        status: 200,
        excerpt: error.to_string(),
    })
}
