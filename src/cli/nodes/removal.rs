//! Asks before `roundel nodes --forget` removes a board that may have the only replica of data.

use std::io::{IsTerminal, stdin};

use crate::client::roster::{is_diskless, label};
use crate::client::rpc::Client;
use crate::failure::Failure;
use crate::output::out::note;
use crate::remove::ask;
use roundel_service::health::HealthView;
use roundel_service::method::state::{Cluster, Member};

/// The problems that show that some data is only on offline boards.
const DATA_OFFLINE: [&str; 3] = ["all_replicas_offline", "data_offline", "files_offline"];

/// What the boards that are online lack without the offline ones.
#[derive(Debug, PartialEq, Eq)]
enum Lack {
    Nothing,
    /// They cannot tell whether they have the latest writes.
    Unknown,
    Data,
}

/// `offline` and `all` count the boards with storage, and `codes` are the ring's problems.
fn lack(offline: usize, all: usize, copies: usize, codes: &[&str]) -> Lack {
    if (all > copies && offline >= copies) || codes.iter().any(|it| DATA_OFFLINE.contains(it)) {
        Lack::Data
    } else if offline > 1 || codes.contains(&"peer_awaited") {
        Lack::Unknown
    } else {
        Lack::Nothing
    }
}

/// Asks whether to remove the board `id`, if that could lose data.
pub(super) async fn confirm(
    client: &mut Client,
    cluster: &Cluster,
    id: &str,
) -> Result<(), Failure> {
    // Boards that fail together are found offline one after the other.
    let is_offline = |it: &Member| !it.alive || it.suspect;
    let stores = Vec::from_iter(cluster.nodes.iter().filter(|it| !is_diskless(it)));
    let Some(board) = stores
        .iter()
        .find(|it| it.node.hash == id && is_offline(it))
    else {
        return Ok(());
    };
    let health: HealthView = client.fetch("get_health").await.unwrap_or_default();
    let codes = Vec::from_iter(health.alerts.iter().map(|it| it.code.as_str()));
    let offline = stores.iter().filter(|it| is_offline(it)).count();
    let copies = cluster.copies.unwrap_or(1).into();
    let risk = match lack(offline, stores.len(), copies, &codes) {
        Lack::Data => "some keys or files are only on boards that are offline",
        // The manual's steps for a dead board must work in a script.
        Lack::Unknown if stdin().is_terminal() => {
            "the latest writes may be only on a board that is offline"
        }
        _ => return Ok(()),
    };
    note(&format!(
        "{risk}. If it can still run, switch it on, and retire it with `roundel leave`"
    ));
    let name = label(&board.node);
    ask(&format!("Remove {name}, and give that data up?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_ring_that_has_everything_removes_a_board_unasked() {
        assert_eq!(lack(1, 5, 3, &["board_offline"]), Lack::Nothing);
        assert_eq!(lack(1, 2, 3, &["board_offline"]), Lack::Nothing);
        assert_eq!(lack(1, 2, 3, &["peer_awaited"]), Lack::Unknown);
        assert_eq!(lack(2, 3, 3, &[]), Lack::Unknown);
        assert_eq!(lack(3, 5, 3, &[]), Lack::Data);
        assert_eq!(lack(1, 3, 3, &["files_offline"]), Lack::Data);
    }
}
