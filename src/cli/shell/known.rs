//! The shell's directory of boards, for lookup by name, id or address.

use crate::client::roster::{address, short};
use crate::client::target::Found;
use crate::failure::{Failure, Kind};
use crate::output::out::escaped;
use roundel_config::valid::PORT_DEFAULT;
use roundel_service::method::state::NetworkState;

/// The minimum length of an id prefix that selects a board.
const ID_DIGITS_MIN: usize = 4;

/// A board that the shell has learned of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownBoard {
    /// The board's name, if known.
    pub name: Option<String>,
    /// The board's id, as 64 hex digits.
    pub id: String,
    /// The board's cluster name.
    pub cluster: String,
    /// The board's address, as `ip:port`.
    pub address: Option<String>,
    /// The board's state, in the terms of the Round API.
    pub state: String,
}

/// All known boards, sorted by cluster name and id.
#[derive(Clone, Debug, Default)]
pub struct Boards(Vec<KnownBoard>);

impl Boards {
    /// Adds the boards that one board has discovered.
    pub fn learn(&mut self, network: NetworkState) {
        for node in network.clusters.into_iter().flat_map(|it| it.nodes) {
            self.add(KnownBoard {
                address: address(&node),
                name: node.name,
                id: node.hash,
                cluster: node.cluster,
                state: node.state,
            });
        }
    }

    /// Adds a board that replied to a search.
    pub fn add_found(&mut self, found: &Found) {
        self.add(KnownBoard {
            name: None,
            id: found.id.to_string(),
            cluster: found.cluster.clone(),
            address: Some(found.address.to_string()),
            state: "unknown".to_owned(),
        });
    }

    fn add(&mut self, mut board: KnownBoard) {
        match self.0.iter_mut().find(|known| known.id == board.id) {
            Some(known) => {
                board.name = board.name.or_else(|| known.name.take());
                board.address = board.address.or_else(|| known.address.take());
                *known = board;
            }
            None => self.0.push(board),
        }
        self.0
            .sort_by(|a, b| (&a.cluster, &a.id).cmp(&(&b.cluster, &b.id)));
    }

    /// Returns all known boards.
    pub fn all(&self) -> &[KnownBoard] {
        &self.0
    }

    /// Finds a board by name, id prefix, address or list index. Returns `None` if none matches.
    ///
    /// # Errors
    /// A usage error if several boards match.
    pub fn find(&self, query: &str) -> Result<Option<&KnownBoard>, Failure> {
        let lower = query.to_ascii_lowercase();
        let with_port = format!("{query}:{PORT_DEFAULT}");
        let is_match = |known: &&KnownBoard| {
            known.name.as_deref() == Some(query)
                || (lower.len() >= ID_DIGITS_MIN && known.id.starts_with(&lower))
                || known
                    .address
                    .as_ref()
                    .is_some_and(|it| it == query || *it == with_port)
        };
        let mut matching = self.0.iter().filter(is_match);
        match (matching.next(), matching.next()) {
            (found, None) => Ok(found.or_else(|| self.0.get(list_index(query)?))),
            _ => Err(Failure::usage(
                format!("more than one board matches '{}'", escaped(query)),
                "use the address or a longer id prefix; `list` shows both",
            )),
        }
    }
}

impl KnownBoard {
    /// Returns the board's name, or its shortened id if it has none.
    pub fn label(&self) -> String {
        self.name.clone().unwrap_or_else(|| short(&self.id))
    }
}

/// Parses a zero-based list index, by which Round's shell names a board. A longer number is an id
/// prefix.
pub fn list_index(query: &str) -> Option<usize> {
    query.parse().ok().filter(|_| query.len() < ID_DIGITS_MIN)
}

/// Returns the error for a query that matches no board.
pub fn no_such_board(query: &str) -> Failure {
    Failure::new(
        Kind::NotFound,
        format!("no board matches '{}'", escaped(query)),
        "`list` shows the known boards, and `search` looks for more on the LAN",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn boards() -> Boards {
        let node = |name: Option<&str>, digit: &str, port: u16| {
            serde_json::json!({"name": name, "cluster": "home", "hash": digit.repeat(64),
                "addr": "10.0.0.1", "port": port, "state": "active"})
        };
        let nodes = [
            node(Some("roof"), "b", 1),
            node(Some("attic"), "a", 38_400),
            node(Some("attic"), "c", 3),
        ];
        let state = serde_json::json!({"clusters": [{"nodes": nodes}]});
        let mut boards = Boards::default();
        boards.learn(serde_json::from_value(state).unwrap());
        boards
    }

    #[test]
    fn board_is_found_by_name_id_or_address() {
        let boards = boards();
        let id = |query: &str| {
            boards
                .find(query)
                .unwrap()
                .map(|known| known.id[..1].to_owned())
        };
        assert_eq!(id("roof").as_deref(), Some("b"));
        assert_eq!(id("CCCC").as_deref(), Some("c"));
        assert_eq!(id("10.0.0.1").as_deref(), Some("a"));
        assert_eq!(id("10.0.0.1:3").as_deref(), Some("c"));
        assert_eq!(id("bbb"), None);
        assert_eq!(boards.find("attic").unwrap_err().exit_code(), 2);
    }

    #[test]
    fn search_result_keeps_known_name() {
        let mut boards = boards();
        boards.add_found(&Found {
            id: "b".repeat(64).parse().unwrap(),
            cluster: "home".to_owned(),
            address: "10.0.0.7:5".parse().unwrap(),
        });
        assert_eq!(boards.all().len(), 3);
        let roof = boards.find("roof").unwrap().unwrap();
        assert_eq!(roof.address.as_deref(), Some("10.0.0.7:5"));
    }
}
