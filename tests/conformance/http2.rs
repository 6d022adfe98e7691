//! HTTP/2 as the transport of gRPC: limits, floods, pings, idle connections and shutdown.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use roundel::runtime::reception::Options;
use roundel_test_support::http2::{
    ACK, CONTINUATION, GOAWAY, HEADERS, Http2, PING, RESET, SETTINGS, WINDOW_UPDATE, frame,
};
use tokio::time::timeout;

use crate::fake::{DEADLINE, ServedBoard, Setup, served_with};
use crate::http::ECHO;

/// A call that is answered without the board.
const UNSERVED: &str = "/etcdserverpb.Maintenance/Defragment";
/// A stream that stays open without the board.
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

async fn served(change: impl FnOnce(&mut Options)) -> ServedBoard {
    let mut setup = Setup::default();
    change(&mut setup.options);
    let served = served_with(setup).await;
    served.board.state().real_sleep = true;
    served
}

/// Runs blocking clients beside the board.
async fn run<T: Send + 'static>(
    served: &ServedBoard,
    clients: impl FnOnce(SocketAddr) -> T + Send + 'static,
) -> T {
    let at = served.at;
    let clients = tokio::task::spawn_blocking(move || clients(at));
    clients.await.unwrap()
}

fn connect(at: SocketAddr) -> Http2 {
    Http2::new(TcpStream::connect(at).unwrap())
}

fn open_stream(client: &mut Http2) -> u32 {
    let stream = client.open(KEEP_ALIVE);
    let head = client.next(|it| it.stream == stream).expect("a head");
    assert!(head.kind == HEADERS && !head.ends_stream(), "{head:?}");
    stream
}

fn assert_answers(client: &mut Http2) {
    let stream = client.call(UNSERVED, &[]);
    client.response(stream);
}

#[tokio::test]
async fn flood_ends_only_its_own_connection() {
    let floods: [fn(&mut Http2) -> Vec<u8>; 7] = [
        |_| frame(PING, 0, 0, &[0; 8]),
        |_| frame(SETTINGS, 0, 0, &[]),
        |_| frame(WINDOW_UPDATE, 0, 0, &1_u32.to_be_bytes()),
        |_| frame(0xee, 0, 0, &[]),
        |_| {
            [
                frame(HEADERS, 0, 1, &[0x83]),
                frame(CONTINUATION, 0, 1, &[]).repeat(9),
            ]
            .concat()
        },
        |client| client.head(KEEP_ALIVE, &[]).1,
        |client| {
            let (stream, head) = client.head(KEEP_ALIVE, &[]);
            [head, frame(RESET, 0, stream, &8_u32.to_be_bytes())].concat()
        },
    ];
    run(&served(|_| {}).await, move |at| {
        let mut bystander = connect(at);
        open_stream(&mut bystander);
        for flood in floods {
            let mut client = connect(at);
            let frames: Vec<_> = (0..6_000).map(|_| flood(&mut client)).collect();
            client.send(&frames.concat());
            assert!(client.next(|_| false).is_none());
            assert_answers(&mut bystander);
        }
    })
    .await;
}

#[tokio::test]
async fn ping_and_window_update_for_every_response_are_no_flood() {
    run(&served(|_| {}).await, |at| {
        let mut client = connect(at);
        let update = frame(WINDOW_UPDATE, 0, 0, &1_u32.to_be_bytes());
        let estimate = [update, frame(PING, 0, 0, &[0; 8])].concat();
        for _ in 0..40 {
            for _ in 0..64 {
                client.call(UNSERVED, &[]);
            }
            for _ in 0..64 {
                client.next(|it| it.ends_stream()).expect("a response");
            }
            client.send(&estimate.repeat(64));
        }
        assert_answers(&mut client);
    })
    .await;
}

#[tokio::test]
async fn client_may_cancel_all_its_calls_at_once() {
    run(&served(|_| {}).await, |at| {
        let mut client = connect(at);
        let heads: Vec<_> = (0..128).map(|_| client.head(KEEP_ALIVE, &[])).collect();
        let reset = |stream| frame(RESET, 0, stream, &8_u32.to_be_bytes());
        let resets = heads.iter().map(|(stream, _)| reset(*stream));
        let frames: Vec<_> = heads.iter().map(|it| it.1.clone()).chain(resets).collect();
        client.send(&frames.concat());
        open_stream(&mut client);
    })
    .await;
}

#[tokio::test]
async fn stream_beyond_the_limits_is_refused_and_the_connection_lives() {
    run(&served(|_| {}).await, |at| {
        let mut client = connect(at);
        let (long, many) = ("x".repeat(17 * 1_024), [("x", "y"); 65]);
        for fields in [&[("x", long.as_str())][..], &many] {
            let (stream, head) = client.head(KEEP_ALIVE, fields);
            client.send(&head);
            let answer = client.next(|it| it.stream == stream).unwrap();
            assert!(answer.ends_stream(), "{answer:?}");
        }
        let streams: Vec<_> = (0..128).map(|_| open_stream(&mut client)).collect();
        let stream = client.open(KEEP_ALIVE);
        assert!(client.next(|it| it.stream == stream).unwrap().ends_stream());
        client.send(&frame(RESET, 0, stream, &8_u32.to_be_bytes()));
        assert_answers(&mut client);
        // Calls whose messages never arrive take the remaining streams.
        let calls = (0..33).map(|_| client.open("/etcdserverpb.KV/Put"));
        let stream = calls.max().unwrap();
        let refused = client.next(|it| it.stream == stream).unwrap();
        assert_eq!((refused.kind, refused.payload), (RESET, vec![0, 0, 0, 7]));
        client.send(&frame(RESET, 0, streams[0], &8_u32.to_be_bytes()));
        assert_answers(&mut client);
    })
    .await;
}

#[tokio::test]
#[ignore = "depends on real time: ./tests/run lab"]
async fn call_whose_message_never_arrives_is_ended_but_an_open_stream_is_not() {
    let served = served(|options| options.header_time_max = Duration::from_secs(1)).await;
    run(&served, |at| {
        let mut client = connect(at);
        let open = open_stream(&mut client);
        for _ in 0..2 {
            let stream = client.open("/etcdserverpb.KV/Put");
            let ended = client.next(|it| it.stream == open || it.ends_stream());
            assert_eq!(ended.unwrap().stream, stream);
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "depends on real time: ./tests/run lab"]
async fn idle_connection_is_closed_with_goaway() {
    let served = served(|options| options.idle_time_max = Duration::from_millis(900)).await;
    run(&served, |at| {
        let mut client = connect(at);
        assert_answers(&mut client);
        let goaway = client.next(|it| it.kind == GOAWAY).expect("a GOAWAY");
        assert_eq!(goaway.payload[4..8], [0; 4], "NO_ERROR");
        assert!(client.next(|_| false).is_none());
    })
    .await;
}

#[tokio::test]
#[ignore = "depends on real time: ./tests/run lab"]
async fn connection_with_an_open_stream_lives_while_it_answers_pings() {
    let served = served(|options| options.idle_time_max = Duration::from_millis(1_800)).await;
    run(&served, |at| {
        let mut client = connect(at);
        open_stream(&mut client);
        // The third ping comes after twice the idle time.
        for is_answered in [true, true, false] {
            let ping = client.next(|it| matches!(it.kind, PING | GOAWAY)).unwrap();
            assert_eq!(ping.kind, PING);
            if is_answered {
                client.send(&frame(PING, ACK, 0, &ping.payload));
            }
        }
        assert!(client.next(|it| it.kind == PING).is_none());
    })
    .await;
}

#[tokio::test]
async fn connections_with_open_streams_leave_the_ordinary_slots_free() {
    let served = served(|options| {
        options.loopback_is_exempt = false;
        options.connections_per_source_max = 2;
    });
    let served = served.await;
    let mut clients = run(&served, |at| {
        [(); 6].map(|()| {
            let mut client = connect(at);
            open_stream(&mut client);
            client
        })
    })
    .await;
    assert_eq!(served.rpc(ECHO).await.0, 200);
    run(&served, move |_| {
        clients.iter_mut().for_each(assert_answers)
    })
    .await;
}

#[tokio::test]
async fn stopping_board_ends_open_streams_as_unavailable() {
    let served = served(|_| {}).await;
    let socket = tokio::net::TcpStream::connect(served.at).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    let connection = tokio::spawn(connection);
    let request = hyper::Request::post(format!("http://{}{KEEP_ALIVE}", served.at));
    let request = request.header("content-type", "application/grpc").body(());
    let (response, _sender) = client.send_request(request.unwrap(), false).unwrap();
    let mut body = response.await.unwrap().into_body();
    served.stop.send(true).unwrap();
    let trailers = timeout(DEADLINE, body.trailers()).await.unwrap();
    let trailers = trailers.unwrap().unwrap();
    assert_eq!(trailers["grpc-status"], "14");
    let message = trailers["grpc-message"].to_str().unwrap();
    assert!(message.contains("use another board"), "{message}");
    assert!(timeout(DEADLINE, connection).await.is_ok());
}
