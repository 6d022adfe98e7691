//! Access to jobs and delays in a provisional ring, which still trusts its LAN.

use roundel::base::access::Access;
use roundel::base::id::Id;
use roundel::security::key::Keyring;
use serde_json::json;

use super::{assert_unauthorised, from_local, harness_with, key, refusal, rpc_request};
use crate::fake::member;

#[tokio::test]
async fn an_unauthenticated_client_leaves_no_job_or_delay_through_another_board() {
    let harness = harness_with(Access::Provisional, Some(Keyring::new(key(1))), |_| {});
    let other = Id::of(b"another board");
    let member = member(other, "192.0.2.7:38400".parse().unwrap(), true);
    harness.unserved.board.state().members.push(member);
    let delay = json!({"name": "a", "duration": 60_000, "method": "echo"});
    for (method, params) in [
        ("post_job", json!({"code": "1"})),
        ("set_delay", delay.clone()),
        ("remove_delay", json!({"name": "a"})),
        ("get_delays", json!({})),
    ] {
        let mut call = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        assert_unauthorised(&harness.handle(&rpc_request(&call)).await);
        (call["dest"], call["forward"]) = (json!(other), json!(true));
        assert_unauthorised(&harness.handle(&rpc_request(&call)).await);
    }
    let call = json!({"jsonrpc": "2.0", "id": 1, "method": "set_delay", "params": delay,
        "dry": true});
    let (.., reason) = refusal(&harness.handle(&from_local(rpc_request(&call))).await);
    assert!(reason.contains("not confirmed yet"), "{reason}");
}
