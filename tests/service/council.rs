//! A council whose driving board is killed or cut off around the write that stores a vote.
//!
//! There are two sites, so each decision needs the votes of the ring that has the faults. No site
//! may sign two messages for one step, and both must end with every acknowledged key.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use roundel_base::call::{Call, StrongCall};
use roundel_council::wire::Message;
use serde_json::json;
use tokio::sync::oneshot;

use crate::client::{insist, rpc, until};
use crate::executor::spawn;
use crate::line;
use crate::world::{self, Board, add_ring, log, pause, random};

const FAULTS: usize = 3;

pub async fn run() {
    let sites = [add_ring(random(2..5)).await, add_ring(1).await];
    let inviting = random(0..2);
    line::pair(inviting, 1 - inviting).await;
    let id = &insist(0, "found_council", json!({"as": "site0"})).await["id"];
    insist(1, "join_council", json!({"site": "site0", "id": id})).await;
    insist(0, "move_council", json!({"admit": "site1"})).await;
    let signed = check_signatures();
    let acknowledged = Rc::new(RefCell::new(Vec::new()));
    let clients = [0, 0, 1].map(|site| spawn(write_keys(site, acknowledged.clone())));
    for _ in 0..FAULTS {
        let (board, _write) = hold_write().await;
        match random(0..3) {
            0 => board.restart().await,
            _ => board.isolate().await,
        }
        pause(0..4_000).await;
    }
    drop(clients);
    for site in sites {
        let key = format!("last{site}");
        insist(site, "put_entry", json!({"key": key, "value": 1})).await;
        acknowledged.borrow_mut().push(key);
    }
    let list = until("both sites have the same entries", async || {
        let one = rpc(0, "list_entries", &json!({})).await?;
        rpc(1, "list_entries", &json!({}))
            .await
            .filter(|it| *it == one)
    })
    .await;
    for key in acknowledged.take() {
        let mut items = list["items"].as_array().unwrap().iter();
        assert!(items.any(|it| it["key"] == key), "{key} is lost");
    }
    assert!(signed() >= 8, "the votes were not seen");
}

async fn write_keys(site: usize, acknowledged: Rc<RefCell<Vec<String>>>) {
    loop {
        pause(0..8_000).await;
        let key = format!("key{}", random(0..1 << 30));
        let result = rpc(site, "put_entry", &json!({"key": key, "value": 1})).await;
        acknowledged.borrow_mut().extend(result.map(|_| key));
    }
}

/// Checks every proposal and vote from now on. The result counts the steps so far.
fn check_signatures() -> impl Fn() -> usize {
    let signed = Rc::new(RefCell::new(BTreeMap::new()));
    let seen = signed.clone();
    let check = move |frame: &bytes::Bytes| {
        let statements = match Message::decode(frame).unwrap() {
            Message::Votes(votes) => votes
                .iter()
                .map(|it| (Some(it.seat), it.statement))
                .collect(),
            // A step has one proposer.
            Message::Propose(proposal) => vec![(None, proposal.statement())],
            _ => Vec::new(),
        };
        for (seat, statement) in statements {
            log(format!("seat {seat:?} signs {statement:?}"));
            let mut seen = seen.borrow_mut();
            let first = seen.entry((seat, statement.step())).or_insert(statement);
            assert_eq!(
                *first, statement,
                "a site has signed two messages for one step"
            );
        }
    };
    world::with(|it| it.on_council_frame = Rc::new(check));
    move || signed.borrow().len()
}

/// Waits for one of the next writes of the first ring's driving board. Holds it, or its reply,
/// until the returned sender is dropped.
async fn hold_write() -> (Board, oneshot::Sender<()>) {
    let ((report, reported), (release, released)) = (oneshot::channel(), oneshot::channel());
    let (trap, is_stored) = (Cell::new(Some((report, released))), random(0..2) == 0);
    let on_call = move |board: Board, call: Call| -> world::CallFuture {
        let is_write = board.ring == 0 && matches!(call, Call::Strong(StrongCall::Transact(_)));
        let trap = (is_write && random(0..3) == 0).then(|| trap.take());
        let Some((report, released)) = trap.flatten() else {
            return Box::pin(board.execute(call));
        };
        let hold = async move {
            report.send(board).unwrap();
            let _ = released.await;
        };
        Box::pin(async move {
            if is_stored {
                let reply = board.execute(call).await;
                hold.await;
                return reply;
            }
            hold.await;
            board.execute(call).await
        })
    };
    world::with(|it| it.on_call = Rc::new(on_call));
    (reported.await.unwrap(), release)
}
