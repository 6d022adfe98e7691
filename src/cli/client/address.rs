//! Chooses the address that is handed out to other programs.

use std::net::SocketAddr;

use super::rpc::Client;
use super::{roster, zone};
use crate::failure::Failure;
use crate::output::out::{escaped, note};
use roundel_runtime::discovery::scope;
use roundel_service::failover::method::FailoverView;

/// Returns the ring's host and port. Without those it returns `board`, and says what that means.
pub(crate) async fn of_ring_or(client: &mut Client, board: SocketAddr) -> String {
    // A limited token may not read this.
    let state: FailoverView = client.fetch("get_failover").await.unwrap_or_default();
    if let Some(address) = &state.address {
        return escaped(address);
    }
    let ring = client.cluster().await;
    if !board.ip().is_loopback() && ring.is_ok_and(|it| it.nodes.len() > 1) {
        let name = state
            .name
            .map(|it| format!("use {} where it resolves, or ", escaped(&it)));
        let remedy = match client.node_state().await.is_ok_and(|it| it.image.is_none()) {
            true => {
                "use another board's address then. \
                 docs/operating/when-a-board-fails.md shows how to automate that"
            }
            false => "give the ring an address with `roundel nodes --address ADDRESS`",
        };
        note(&format!(
            "{board} is one board, and fails when that does; {}{remedy}",
            name.unwrap_or_default()
        ));
    }
    if scope::of(board) != 0 {
        note(
            "this link-local address names a network interface of this machine, after the %25. On \
             another machine, use the name of that one's interface. Browsers and most backup \
             programs cannot use it: connect the boards to a router, so that they get other \
             addresses",
        );
    }
    zone::in_url(board)
}

/// Returns the address at which other machines reach the client's board.
pub(crate) async fn of_board(client: &mut Client) -> Result<SocketAddr, Failure> {
    let address = client.address();
    if !address.ip().is_loopback() {
        return Ok(address);
    }
    Ok(roster::endpoint(&client.node_state().await?.node).unwrap_or(address))
}

/// Returns the host and port at which other machines reach the ring.
pub(crate) async fn for_others(client: &mut Client) -> Result<String, Failure> {
    let address = of_board(client).await?;
    Ok(of_ring_or(client, address).await)
}

/// Returns the start of a ring's URLs. Only public data, and loopback, need no TLS.
pub(crate) fn origin(address: &str, needs_tls: bool) -> String {
    let parsed = address.parse::<SocketAddr>().ok();
    let is_local = parsed.is_some_and(|it| it.ip().to_canonical().is_loopback());
    let address = parsed.map_or_else(|| address.to_owned(), zone::in_url);
    format!(
        "http{}://{address}",
        if needs_tls && !is_local { "s" } else { "" }
    )
}
