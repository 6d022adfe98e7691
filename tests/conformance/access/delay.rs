//! Jobs and delays in a ring that still trusts its LAN.

use roundel::base::access::Access;
use roundel::base::id::Id;
use roundel::security::key::Keyring;
use serde_json::json;

use super::{assert_unauthorised, from_here, house, key, posted, refusal};
use crate::fake::member;

#[tokio::test]
async fn an_unauthenticated_client_leaves_no_job_or_delay_through_another_board() {
    let house = house(Access::Provisional, Some(Keyring::new(key(1))), |_| {});
    let other = Id::of(b"another board");
    let member = member(other, "192.0.2.7:38400".parse().unwrap(), true);
    house.alone.board.state().members.push(member);
    let delay = json!({"name": "a", "duration": 60_000, "method": "echo"});
    for (method, params) in [
        ("post_job", json!({"code": "1"})),
        ("set_delay", delay.clone()),
        ("remove_delay", json!({"name": "a"})),
        ("get_delays", json!({})),
    ] {
        let mut call = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        assert_unauthorised(&house.answer(&posted(&call)).await);
        (call["dest"], call["forward"]) = (json!(other), json!(true));
        assert_unauthorised(&house.answer(&posted(&call)).await);
    }
    let call = json!({"jsonrpc": "2.0", "id": 1, "method": "set_delay", "params": delay});
    let (.., reason) = refusal(&house.answer(&from_here(posted(&call))).await);
    assert!(reason.contains("confirm the ring first"), "{reason}");
}
