//! Watchers of etcd's API, one of them slow, while the leader is killed or cut off.
//!
//! Each put raises the version of one key by one, so a gap or a repetition shows at once. A watcher
//! whose board was killed resumes at another. Boards keep the history in memory, so after
//! restarts a watch may be cancelled as compacted. Only that excuses a gap.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use roundel_service::Service;
use roundel_service::stream::AnswerBody;
use serde_json::{Value, json};

use crate::client::{http, open, rpc, until};
use crate::executor::spawn;
use crate::world::{Board, add_ring, any_board, boards, log, pause, random};

const FAULTS: usize = 3;
/// The key `key`, in base64.
const KEY: &str = "a2V5";

/// The progress of one watcher.
#[derive(Default)]
struct Progress {
    /// The revisions of its events, and those that were reported as compacted.
    covered: Vec<Range<u64>>,
    /// The version in the last event, unless a compaction has followed.
    version: Option<u64>,
}

type SharedProgress = Rc<RefCell<Progress>>;

pub async fn run() {
    add_ring(random(2..5)).await;
    let first = until("the first put", put).await;
    let (fast, slow) = (SharedProgress::default(), SharedProgress::default());
    let written = Rc::new(RefCell::new(vec![first]));
    let _watchers = [(&fast, 1), (&slow, 15_000)]
        .map(|(seen, pause_ms)| spawn(watch(first, seen.clone(), pause_ms)));
    let acknowledged = written.clone();
    let writer = spawn(async move {
        loop {
            pause(0..800).await;
            let revision = put().await;
            acknowledged.borrow_mut().extend(revision);
        }
    });
    for _ in 0..FAULTS {
        pause(0..5_000).await;
        let leader = until("there is a leader", leader).await;
        match random(0..2) {
            0 => leader.restart().await,
            _ => leader.isolate().await,
        }
    }
    drop(writer);
    let last = until("the last put", put).await;
    for seen in [fast, slow] {
        let has = |revision| {
            seen.borrow()
                .covered
                .iter()
                .any(|it| it.contains(&revision))
        };
        until("the last event", async || has(last).then_some(())).await;
        for revision in written.borrow().iter() {
            assert!(has(*revision), "no event for {revision}");
        }
    }
}

fn number(value: &Value) -> u64 {
    value.as_str().unwrap().parse().unwrap()
}

async fn put() -> Option<u64> {
    let body = json!({"key": KEY, "value": "AAAA".repeat(random(1..1_000))});
    let response = http(0, "POST /v3/kv/put", body.to_string().into()).await?;
    let response: Value = serde_json::from_slice(&response).unwrap();
    Some(number(&response["header"]["revision"]))
}

async fn leader() -> Option<Board> {
    let state = rpc(0, "get_cluster_state", &json!({})).await?;
    let is_leader = |it: &Board| state["cluster"]["strong"]["leader"] == json!(it.id());
    boards(0).into_iter().find(is_leader)
}

async fn watch(first: u64, seen: SharedProgress, pause_ms: usize) {
    loop {
        let start = seen.borrow().covered.last().map_or(first, |it| it.end);
        let (board, seen) = (any_board(0).await, seen.clone());
        let _ = (board.spawn(async move |it| read(&it, start, &seen, pause_ms).await)).await;
        pause(100..1_000).await;
    }
}

/// Reads one stream, until it reports an error.
async fn read(service: &Service, mut next: u64, seen: &SharedProgress, pause_ms: usize) {
    let body = json!({"create_request": {"key": KEY, "start_revision": next.to_string()}});
    let answer = open(service, "POST /v3/watch", body.to_string().into()).await;
    let AnswerBody::Pieces(mut lines) = answer.body else {
        return assert_eq!(answer.status, 503);
    };
    loop {
        let line = lines
            .next()
            .await
            .unwrap()
            .expect("a stream ends with an error");
        let line: Value = serde_json::from_slice(&line).unwrap();
        let Some(result) = line.get("result").filter(|it| it["canceled"] != true) else {
            if let Some(end) = line["result"].get("compact_revision").map(number) {
                let mut seen = seen.borrow_mut();
                seen.covered.push(next..end);
                seen.version = None;
            }
            return log(format!("a watch ends: {line}"));
        };
        for event in result["events"].as_array().into_iter().flatten() {
            let (mut seen, revision) = (seen.borrow_mut(), number(&event["kv"]["mod_revision"]));
            log(format!("a watcher reads revision {revision}"));
            let version = number(&event["kv"]["version"]);
            let follows = seen
                .version
                .replace(version)
                .is_none_or(|it| it + 1 == version);
            assert!(
                follows && revision >= next,
                "an event is missing or repeated"
            );
            next = revision + 1;
            seen.covered.push(revision..next);
        }
        pause(0..pause_ms).await;
    }
}
