//! gRPC's conventions, without sockets: content types, statuses, deadlines, and the memory that
//! unfinished messages take.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::Arc;
use std::task::{Context, Waker};

use bytes::Bytes;
use roundel::etcd::wire::{Framed, MESSAGE_BYTES_MAX, RangeRequest, RequestOp, TxnRequest};
use roundel::service::duplex::{DuplexAnswer, DuplexBody, FieldList, Frame};
use roundel::service::exchange::{Fields, Request, Transport};
use roundel::service::stream::{Carrier, Headers, PieceFuture, Pieces, StreamRequest};

use crate::fake::{Setup, UnservedBoard, unserved};

const RANGE: &str = "/etcdserverpb.KV/Range";
const TXN: &str = "/etcdserverpb.KV/Txn";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

/// Pieces of a body. `None` is its end; without one the client falls silent.
struct Body(VecDeque<Option<Bytes>>);

impl Pieces for Body {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async {
            match self.0.pop_front() {
                Some(piece) => Ok(piece),
                None => pending().await,
            }
        })
    }
}

struct Remote;

impl Carrier for Remote {
    fn is_exempt(&self) -> bool {
        false
    }

    fn authenticate(&self) {}

    fn offload(&self, job: Box<dyn FnOnce() + Send>) {
        job();
    }
}

/// The timeouts of this board elapse as soon as anything waits for them.
fn board() -> UnservedBoard {
    unserved(Setup::default(), "192.0.2.1:38400".parse().unwrap())
}

fn request(path: &str, fields: &[(&str, &str)], pieces: &[Option<&[u8]>]) -> StreamRequest {
    let head = Request {
        method: "POST".into(),
        target: path.into(),
        minor: 1,
        fields: Ok(Fields::default()),
        body: Bytes::new(),
        from: "192.0.2.7:50000".parse().unwrap(),
        local: "192.0.2.1:38400".parse().unwrap(),
        secure: false,
        is_privileged: false,
        transport: Transport::Tcp,
    };
    let mut headers = Headers::default();
    for (name, value) in [("content-type", "application/grpc")].iter().chain(fields) {
        headers.set(name, *value);
    }
    let pieces = pieces.iter().map(|it| it.map(Bytes::copy_from_slice));
    let body = Box::new(Body(pieces.collect()));
    StreamRequest::new(head, headers, None, body, Arc::new(Remote))
}

/// Returns the code and the message of a call that ends without a response.
async fn status_of(answer: DuplexAnswer) -> String {
    assert_eq!(answer.status, 200);
    let fields: FieldList = match answer.body {
        DuplexBody::Empty => answer.headers,
        DuplexBody::Frames(mut frames) => match frames.next().await {
            Frame::Trailers(trailers) => trailers,
            Frame::Data(data) => panic!("unexpected response {data:?}"),
        },
        DuplexBody::Whole(data, _) => panic!("unexpected response {data:?}"),
    };
    let value = |name| fields.iter().find(|it| it.0 == name).map_or("", |it| &it.1);
    format!("{} {}", value("grpc-status"), value("grpc-message"))
}

#[tokio::test]
async fn malformed_call_is_refused_before_it_reaches_the_board() {
    let board = board();
    let many = TxnRequest {
        success: vec![RequestOp::default(); 100_000],
        ..TxnRequest::default()
    };
    let many = Framed::new(&many).into_bytes();
    let cases: [(&str, &[u8], &str); 8] = [
        (RANGE, b"", "3 this call takes exactly one message"),
        (RANGE, &[0; 10], "3 this call takes exactly one message"),
        (RANGE, b"\0\0\0\0\x02a", "3 the request ends in the middle"),
        (
            RANGE,
            b"\0\0\0\0\x01\xff",
            "3 the request is not a valid RangeRequest",
        ),
        (RANGE, b"\x01\0\0\0\0", "12 compressed messages"),
        (
            RANGE,
            b"\0\xff\xff\xff\xff",
            "3 etcdserver: request is too large",
        ),
        (TXN, &many, "3 etcdserver: too many operations"),
        (
            "/etcdserverpb.KV/Other",
            &[0; 5],
            "12 roundel does not serve",
        ),
    ];
    for (path, body, expected) in cases {
        let request = request(path, &[], &[Some(body), None]);
        let status = status_of(board.service.handle_grpc(request).await).await;
        assert!(status.starts_with(expected), "{status}");
    }
    assert!(board.board.state().calls.is_empty());
}

#[tokio::test]
async fn request_that_is_not_grpc_gets_an_http_error() {
    let service = board().service;
    let json = request(RANGE, &[("content-type", "application/json")], &[None]);
    assert_eq!(service.handle_grpc(json).await.status, 415);
    let mut get = request(RANGE, &[], &[None]);
    get.head.method = "GET".into();
    assert_eq!(service.handle_grpc(get).await.status, 405);
}

#[tokio::test]
async fn waiting_for_the_client_ends_at_a_deadline() {
    let service = board().service;
    let begun: &[u8] = b"\0\0\0\0\x02\x08";
    let (timeout, invalid) = ([("grpc-timeout", "1S")], [("grpc-timeout", "soon")]);
    for (request, expected) in [
        (request(RANGE, &timeout, &[]), "4 context deadline exceeded"),
        (
            request(KEEP_ALIVE, &timeout, &[]),
            "4 context deadline exceeded",
        ),
        (
            request(KEEP_ALIVE, &[], &[Some(begun)]),
            "4 the request body arrived too slowly",
        ),
        (request(KEEP_ALIVE, &[], &[None]), "0 "),
        (request(RANGE, &invalid, &[]), "3 grpc-timeout is not valid"),
    ] {
        let status = status_of(service.handle_grpc(request).await).await;
        assert!(status.starts_with(expected), "{status}");
    }
}

#[tokio::test]
async fn unfinished_calls_are_charged_to_their_source() {
    let service = board().service;
    let large = RangeRequest {
        key: vec![b'k'; MESSAGE_BYTES_MAX - 8].into(),
        ..RangeRequest::default()
    };
    let large = Framed::new(&large).into_bytes();
    // Either the message is incomplete, or the body does not end after it.
    for sent in [&large[..large.len() - 1], &large] {
        let call = |from: &str| {
            let mut request = request(RANGE, &[], &[Some(sent)]);
            request.head.from = from.parse().unwrap();
            Box::pin(service.handle_grpc(request))
        };
        let context = &mut Context::from_waker(Waker::noop());
        let mut waiting: Vec<_> = (0..16).map(|_| call("192.0.2.7:1")).collect();
        waiting.retain_mut(|call| call.as_mut().poll(context).is_pending());
        // One address has 6 MiB.
        assert_eq!(waiting.len(), 10);
        let status = status_of(call("192.0.2.7:2").await).await;
        assert_eq!(status, "8 etcdserver: too many requests");
        assert!(call("192.0.2.8:1").as_mut().poll(context).is_pending());
    }
}
