//! The connections of an import. Each carries one put at a time.
//!
//! Concurrent puts share an fsync, so on an SD card the rate grows with the number of connections.
//! A board limits that number by source address, and the address that it sees may be that of a
//! tunnel. Beyond [`INITIAL_CONNECTIONS`], a connection therefore carries puts only after it has
//! answered a probe. If a probe fails, the pool returns to its initial size and stays there.

use serde_json::Map;
use tokio::task::JoinSet;

use crate::client::rpc::Client;
use roundel_base::limit;

/// Connections that are opened without a probe. They leave an unauthenticated host as many again
/// for its other programs.
const INITIAL_CONNECTIONS: usize = limit::CONNECTIONS_PER_SOURCE_MAX / 2;
/// The limit for an authenticated client on another host. Further puts would only wait for the
/// board's work permits.
const AUTHENTICATED_CONNECTIONS_MAX: usize = 64;
/// The limit for a client on the board itself. Each connection takes about 30 kB of its memory.
const LOCAL_CONNECTIONS_MAX: usize = 128;
/// Puts that complete before the pool grows. A shorter import would not repay the handshakes.
const PUTS_BEFORE_GROWTH: u64 = 256;
/// Concurrent probes: the number of TLS handshakes that a board accepts without a pause.
const PROBES_MAX: usize = 8;
/// A method that changes nothing.
const PROBE: &str = "get_node_state";

/// Clients for one board, each with its own connection.
pub(super) struct Pool {
    /// The client from which the others are made.
    template: Client,
    idle: Vec<Client>,
    /// Each yields its client, or `None` if the board did not serve it.
    probes: JoinSet<Option<Client>>,
    /// The number of clients that are idle or in use.
    size: usize,
    size_max: usize,
    completed_puts: u64,
}

impl Pool {
    /// Creates an empty pool for the board and the credential of `client`.
    pub(super) fn new(client: &Client) -> Self {
        let size_max = if client.address().ip().to_canonical().is_loopback() {
            LOCAL_CONNECTIONS_MAX
        } else if client.has_credential() {
            AUTHENTICATED_CONNECTIONS_MAX
        } else {
            INITIAL_CONNECTIONS
        };
        Pool {
            template: client.another(),
            idle: Vec::new(),
            probes: JoinSet::new(),
            size: 0,
            size_max,
            completed_puts: 0,
        }
    }

    /// Returns a client for one put, or `None` if all are in use.
    pub(super) fn take(&mut self) -> Option<Client> {
        self.collect_probes();
        if let Some(client) = self.idle.pop() {
            return Some(client);
        }
        if self.size < INITIAL_CONNECTIONS {
            self.size += 1;
            return Some(self.template.another());
        }
        if self.completed_puts >= PUTS_BEFORE_GROWTH
            && self.probes.len() < PROBES_MAX
            && self.size + self.probes.len() < self.size_max
        {
            let mut client = self.template.another();
            self.probes.spawn(async move {
                let is_served = client.call(PROBE, &Map::new()).await.is_ok();
                is_served.then_some(client)
            });
        }
        None
    }

    /// Takes back a client whose put has completed.
    pub(super) fn release(&mut self, client: Client) {
        self.completed_puts += 1;
        match self.size > self.size_max {
            true => self.size -= 1,
            false => self.idle.push(client),
        }
    }

    fn collect_probes(&mut self) {
        while let Some(probe) = self.probes.try_join_next() {
            if let Ok(Some(client)) = probe {
                self.size += 1;
                self.idle.push(client);
            } else {
                self.size_max = INITIAL_CONNECTIONS;
                // Dropping the set aborts the other probes.
                self.probes = JoinSet::new();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;
    use crate::client::credential::Credential;

    #[test]
    fn pool_of_an_unauthenticated_host_does_not_grow() {
        let mut pool = Pool::new(&Client::new("192.0.2.1:38400".parse().unwrap()));
        for _ in 0..PUTS_BEFORE_GROWTH {
            let client = pool.take().unwrap();
            pool.release(client);
        }
        let taken = (0..100).filter_map(|_| pool.take()).count();
        assert_eq!((taken, pool.probes.len()), (INITIAL_CONNECTIONS, 0));
    }

    #[test]
    fn credential_or_loopback_raises_the_limit() {
        let client = |address: &str| Client::new(address.parse().unwrap());
        let token = Credential::Token(HeaderValue::from_static("Bearer t"));
        let remote = client("192.0.2.1:38400").with_credential(token);
        assert_eq!(Pool::new(&remote).size_max, AUTHENTICATED_CONNECTIONS_MAX);
        let local = client("[::ffff:127.0.0.1]:38400");
        assert_eq!(Pool::new(&local).size_max, LOCAL_CONNECTIONS_MAX);
    }
}
