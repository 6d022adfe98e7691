//! The history of keys and its ageing, and followers over HTTP.

use bytes::Bytes;
use roundel_service::stream::AnswerBody;
use serde_json::{Value, json};

use crate::client::{insist, request, rpc, send};
use crate::executor::sleep;
use crate::world::{Board, SECOND, add_ring, boards, run};

const FIRST: Board = Board { ring: 0, index: 0 };

async fn put(key: &str, value: impl Into<Value>) -> Value {
    insist(0, "put", json!({"key": key, "value": value.into()})).await
}

async fn keep(prefix: &str, keep_s: u64) {
    insist(0, "set_key_history", json!([prefix, keep_s])).await;
    sleep(SECOND).await;
}

/// Returns the past values of a key, or `None` if it has no history.
async fn past(mut params: Value) -> Option<Vec<Value>> {
    let mut all = Vec::new();
    loop {
        let page = rpc(0, "get_key_history", &params).await?;
        let values = page["readings"]
            .as_array()?
            .iter()
            .map(|it| it["value"].clone());
        all.splice(..0, values);
        params["before"] = page["next"].clone();
        if page["next"].is_null() {
            return Some(all);
        }
    }
}

async fn get(line: &'static str) -> (u16, String) {
    let answer =
        FIRST.spawn(async move |it| Box::pin(it.handle(&request(line, Bytes::new()))).await);
    let answer = answer.await.unwrap();
    (
        answer.status,
        String::from_utf8(answer.body.to_vec()).unwrap(),
    )
}

fn numbers(range: impl IntoIterator<Item = u64>) -> Option<Vec<Value>> {
    Some(range.into_iter().map(Value::from).collect())
}

#[test]
fn past_is_read_by_range_as_the_last_values_and_in_steps() {
    for size in [1, 2, 3, 5] {
        run(size as u64, 1, async move {
            add_ring(size).await;
            assert_eq!(past(json!({"key": "s/t"})).await, None);
            keep("s/", 86_400).await;
            assert_eq!(past(json!({"key": "s/t"})).await, numbers([]));
            let mut times = Vec::new();
            for value in 0..100 {
                put("s/t", value).await;
                times.push(insist(0, "get", json!(["s/t"])).await["written_ms"].clone());
                sleep(SECOND).await;
            }
            put("s/t2", json!({"in": {"t": 5}})).await;
            put("s/t\0", 1).await;
            assert_eq!(past(json!({"key": "s/t"})).await, numbers(0..100));
            assert_eq!(
                past(json!({"key": "s/t", "last": 3})).await,
                numbers(97..100)
            );
            let range = json!({"key": "s/t", "from_ms": times[10], "to_ms": times[20]});
            assert_eq!(past(range).await, numbers(10..20));
            assert_eq!(
                past(json!({"key": "s/t2", "field": "in.t"})).await,
                numbers([5])
            );
            let params = json!({"key": "s/t", "step_ms": 1_u64 << 47});
            let steps = insist(0, "get_key_history", params).await["steps"].clone();
            let (mean, step) = (steps[0]["mean"].as_f64().unwrap(), &steps[0]);
            assert_eq!(
                json!([step["count"], step["min"], step["max"]]),
                json!([100, 0.0, 99.0])
            );
            assert!((mean - 49.5).abs() < 1e-9, "{mean}");
            let (status, csv) = get("GET /kv/s/t?history=csv&last=1").await;
            assert!(status == 200 && csv.starts_with("time,value\n") && csv.ends_with("Z,99\n"));
            assert_eq!(get("GET /kv/s/t?history&last=0").await.0, 400);
            assert_eq!(get("GET /kv/none?history").await.0, 404);
        });
    }
}

#[test]
fn past_that_exceeds_a_reply_comes_in_pages() {
    run(1, 1, async {
        add_ring(3).await;
        keep("s/", 86_400).await;
        let values = Vec::from_iter((0..9).map(|it| json!(it.to_string().repeat(200_000))));
        for value in &values {
            put("s/photo", value.clone()).await;
        }
        assert!(past(json!({"key": "s/photo"})).await == Some(values));
    });
}

#[test]
fn removal_keeps_the_past_and_a_purge_is_final() {
    run(1, 1, async {
        add_ring(5).await;
        keep("s/", 86_400).await;
        for value in 0..20 {
            put("s/a", value).await;
            put("s/ab", value).await;
        }
        insist(0, "remove", json!(["s/a"])).await;
        assert_eq!(past(json!({"key": "s/a"})).await, numbers(0..20));
        let purged = insist(0, "purge_key_history", json!(["s/a", true])).await;
        assert_eq!(purged, json!({"purged": 20, "more": false}));
        for value in 20..40 {
            put("s/a", value).await;
        }
        assert_eq!(past(json!({"key": "s/a"})).await, numbers(20..40));
        keep("s/", 0).await;
        put("s/ab", 20).await;
        assert_eq!(past(json!({"key": "s/ab"})).await, numbers(0..20));
        assert_eq!(
            insist(0, "purge_key_history", json!(["s/"])).await["purged"],
            40
        );
        assert_eq!(past(json!({"key": "s/ab"})).await, None);
    });
}

#[test]
fn readings_age_in_running_time_only() {
    run(1, 5, async {
        add_ring(1).await;
        keep("s/", 3_600).await;
        keep("s/long/", 86_400).await;
        put("s/a", 1).await;
        put("s/long/a", 1).await;
        // A year without power.
        boards(0).into_iter().for_each(Board::kill);
        FIRST.with_ring(|it| it.nodes[0].wall_ahead_ms = 365 * 86_400_000);
        FIRST.start();
        sleep(SECOND * 3_000).await;
        assert_eq!(past(json!({"key": "s/a"})).await, numbers([1]));
        put("s/a", 2).await;
        sleep(SECOND * 3_000).await;
        assert_eq!(past(json!({"key": "s/a"})).await, numbers([2]));
        sleep(SECOND * 5_000).await;
        assert_eq!(past(json!({"key": "s/long/a"})).await, numbers([1]));
        let kept = FIRST.with_ring(|it| {
            let items = it.nodes[0].storage.items.iter();
            let live = items.filter(|(_, record)| record.value.is_some());
            Vec::from_iter(live.filter_map(|(key, _)| Some(key.client_key()?.to_owned())))
        });
        assert_eq!(kept, ["s/long/a"]);
    });
}

#[test]
fn event_stream_has_the_current_values_and_then_the_changes() {
    run(1, 1, async {
        add_ring(5).await;
        put("s/a", json!("line\nbreak")).await;
        // A replica that commits after the listing would repeat the value.
        sleep(SECOND * 2).await;
        let stream = FIRST.spawn(async |service| {
            let head = request("GET /kv/?prefix=s/", Bytes::new());
            let accept = vec![("accept".into(), "text/event-stream".into())];
            let AnswerBody::Pieces(mut pieces) = send(&service, head, accept, None).await.body
            else {
                panic!("it is a stream");
            };
            let mut text = String::new();
            while !text.contains("removed") {
                text += str::from_utf8(&pieces.next().await.unwrap().unwrap()).unwrap();
            }
            text
        });
        sleep(SECOND * 2).await;
        put("other", 1).await;
        insist(0, "put", json!({"key": "s/b", "value": 2, "ttl_s": 50})).await;
        let text = stream.await.unwrap();
        let lines = text
            .lines()
            .filter(|it| it.starts_with("event") || it.contains("key"));
        let lines = Vec::from_iter(lines.map(|it| it.split(",\"version").next().unwrap()));
        let expected = [
            "event: reset",
            r#"data: {"key":"s/a","value":"line\nbreak""#,
            "event: synced",
            r#"data: {"key":"s/b","value":2"#,
            r#"data: {"key":"s/b","removed":true"#,
        ];
        assert_eq!(lines, expected);
    });
}

#[test]
fn history_that_fills_the_ring_is_reported_until_it_is_purged() {
    let is_reported = async || {
        sleep(SECOND * 150).await;
        let health = insist(0, "get_health", json!({})).await;
        let mut alerts = health["alerts"].as_array().unwrap().iter();
        alerts.any(|it| it["code"] == "history_fills_ring")
    };
    run(1, 2, async move {
        add_ring(2).await;
        FIRST.with_ring(|ring| {
            (ring.nodes.iter_mut()).for_each(|it| it.capacity_bytes = Some(20 << 20));
        });
        keep("camera/", 86_400).await;
        assert!(!is_reported().await);
        for _ in 0..100 {
            put("camera/door", "x".repeat(200_000)).await;
        }
        assert!(is_reported().await);
        insist(0, "purge_key_history", json!(["camera/"])).await;
        assert!(!is_reported().await);
    });
}
