//! The requests of a client that runs on a board.

use std::sync::Arc;

use bytes::Bytes;
use roundel_service::Service;
use roundel_service::exchange::{Fields, Request, Transport};
use roundel_service::stream::{
    AnswerBody, Carrier, Headers, PieceFuture, Pieces, StreamAnswer, StreamRequest,
};
use serde_json::{Value, json};

use crate::executor::sleep;
use crate::world::{SECOND, any_board, log};

/// Attempts, a second apart, after which a request must have succeeded.
const ATTEMPTS_MAX: usize = 200;

struct Body(Option<Bytes>);

impl Pieces for Body {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async { Ok(self.0.take()) })
    }
}

struct Loopback;

impl Carrier for Loopback {
    fn is_exempt(&self) -> bool {
        true
    }

    fn authenticate(&self) {}

    fn offload(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

/// Builds a request from a line such as `GET /files/a/b`.
pub fn request(line: &str, body: Bytes) -> Request {
    let (method, target) = line.split_once(' ').unwrap();
    Request {
        method: method.into(),
        target: target.into(),
        minor: 1,
        fields: Ok(Fields {
            host: Some("127.0.0.1:38400".into()),
            content_type: Some("application/json".into()),
            ..Fields::default()
        }),
        body,
        from: "127.0.0.1:9".parse().unwrap(),
        local: "127.0.0.1:38400".parse().unwrap(),
        secure: false,
        is_privileged: true,
        transport: Transport::Tcp,
    }
}

/// Sends a request for a file or to etcd's gateway.
pub async fn open(service: &Service, line: &str, body: Bytes) -> StreamAnswer {
    let body = Some(body).filter(|it| !it.is_empty());
    send(service, request(line, Bytes::new()), Vec::new(), body).await
}

pub async fn send(
    service: &Service,
    head: Request,
    fields: Vec<(String, String)>,
    body: Option<Bytes>,
) -> StreamAnswer {
    let length = Some(body.as_ref().map_or(0, |it| it.len() as u64));
    let body = Box::new(Body(body));
    let request = StreamRequest::new(head, Headers(fields), length, body, Arc::new(Loopback));
    Box::pin(service.handle_stream(request)).await
}

/// Does the same at any board, and returns the body of a successful response.
pub async fn http(ring: usize, line: &str, body: Bytes) -> Option<Bytes> {
    let line = line.to_owned();
    let response = any_board(ring).await.spawn(async move |service| {
        let answer = open(&service, &line, body).await;
        log(format!("ring {ring}: {line}: {}", answer.status));
        let mut body = Vec::new();
        match answer.body {
            AnswerBody::Whole(bytes) => body = bytes.into(),
            AnswerBody::Pieces(mut pieces) => {
                while let Some(piece) = pieces.next().await.ok()? {
                    body.extend_from_slice(&piece);
                }
            }
        }
        (answer.status < 300).then(|| body.into())
    });
    response.await.ok()?
}

/// Calls a method at any board, and returns its result.
pub async fn rpc(ring: usize, method: &str, params: &Value) -> Option<Value> {
    let body = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
    let request = request("POST /rpc", body.to_string().into());
    let board = any_board(ring).await;
    let answer = board.spawn(async move |it| Box::pin(it.handle(&request)).await);
    let response: Value = serde_json::from_slice(&answer.await.ok()?.body).unwrap();
    log(format!(
        "{board:?}: {method} {params}: {}",
        response["error"]
    ));
    response.get("result").cloned()
}

/// Repeats an attempt until it succeeds.
pub async fn until<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    for _ in 0..ATTEMPTS_MAX {
        match attempt().await {
            Some(result) => return result,
            None => sleep(SECOND).await,
        }
    }
    panic!("timed out: {what}");
}

/// Repeats a call until it succeeds.
pub async fn insist(ring: usize, method: &str, params: Value) -> Value {
    until(method, async || rpc(ring, method, &params).await).await
}
