//! The timeouts and limits of an HTTP connection, and other protocols on its port.

use super::*;

fn quick_limits() -> Setup {
    let mut options = Options::new(|_| false);
    options.header_time_max = Duration::from_millis(200);
    Setup {
        options,
        ..Setup::default()
    }
}

#[tokio::test]
#[ignore = "depends on real time: ./tests/run lab"]
async fn header_timeout_closes_the_connection() {
    let served = served_with(quick_limits()).await;
    for text in ["", "P", "POST /rpc HTTP/1.1\r\nHost: loc"] {
        let start = Instant::now();
        let answer = exchange_raw(&served, text).await;
        assert!(
            answer.is_empty() || status(&answer) == 408,
            "{text:?}: {answer}"
        );
        assert!(start.elapsed() < DEADLINE);
    }
    assert_eq!(served.rpc(ECHO).await.0, 200);
}

#[tokio::test]
async fn refused_body_is_discarded_for_a_bounded_time() {
    let (short, long) = (Duration::from_secs(1), DEADLINE * 9);
    // One client sends without end, and the other pauses for too long.
    for (time_max, pause) in [(short, Duration::from_millis(1)), (long, short * 3 / 2)] {
        let mut setup = Setup::default();
        (
            setup.options.discard_time_max,
            setup.options.header_time_max,
        ) = (time_max, short);
        let served = served_with(setup).await;
        let mut stream = TcpStream::connect(served.at).await.unwrap();
        let head = "PUT /a#b HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000000000\r\n\r\n";
        let start = Instant::now();
        stream.write_all(head.as_bytes()).await.unwrap();
        assert_eq!(status(&read_to_end(&mut stream).await), 400);
        while stream.write_all(&[7; 16_384]).await.is_ok() {
            assert!(start.elapsed() < DEADLINE, "the board still reads");
            tokio::time::sleep(pause).await;
        }
        assert!(start.elapsed() >= short);
    }
}

/// Without this hint, clients that pool connections send their next request on one that is about to
/// be closed.
#[tokio::test]
#[ignore = "depends on real time: ./tests/run lab"]
async fn keep_alive_timeout_is_announced_and_exceeds_the_header_timeout() {
    let mut setup = quick_limits();
    setup.options.idle_time_max = Duration::from_millis(600);
    let served = served_with(setup).await;
    let mut stream = TcpStream::connect(served.at).await.unwrap();
    let ask = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
    for _ in 0..2 {
        stream.write_all(ask.as_bytes()).await.unwrap();
        let mut first = [0; 4_096];
        let read = timeout(DEADLINE, stream.read(&mut first)).await.unwrap();
        let answer = String::from_utf8_lossy(&first[..read.unwrap()]).into_owned();
        assert!(
            answer.contains("\r\nKeep-Alive: timeout=70\r\n"),
            "{answer}"
        );
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    assert_eq!(read_to_end(&mut stream).await, "");
    assert!(limit::IDLE_TIME_MAX > Duration::from_secs(limit::KEEP_ALIVE_SECONDS));
}

#[tokio::test]
async fn a_body_that_comes_too_slowly_is_refused_as_408() {
    let served = served_with(quick_limits()).await;
    let head =
        format!("POST /rpc HTTP/1.1\r\nHost: localhost\r\n{JSON}Content-Length: 50\r\n\r\n{{");
    let answer = exchange_raw(&served, &head).await;
    assert_eq!(status(&answer), 408, "{answer}");
    parse_error(408, body(&answer));
}

#[tokio::test]
async fn a_head_too_long_or_of_too_many_fields_is_refused() {
    let served = served().await;
    let ask = async |fields: String| {
        let text = format!(
            "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{fields}\r\n"
        );
        status(&exchange_raw(&served, &text).await)
    };
    let few = |count: usize| (0..count).map(|n| format!("X{n}: 1\r\n")).collect();
    assert_eq!(ask(few(limit::HEADERS_MAX - 2)).await, 200);
    assert_eq!(ask(few(limit::HEADERS_MAX + 1)).await, 431);
    let long = |bytes: usize| format!("X: {}\r\n", "x".repeat(bytes));
    assert_eq!(ask(long(limit::HEAD_BYTES_MAX - 200)).await, 200);
    assert_eq!(ask(long(limit::HEAD_BYTES_MAX)).await, 431);
    assert_eq!(served.rpc(ECHO).await.0, 200);
}

#[tokio::test]
async fn garbage_and_tls_close_only_their_connection() {
    let served = served().await;
    for text in [
        "\x16\x03\x01\x02\x00",
        "\x7f\x00",
        "\r\n\r\n",
        "GET\r\n\r\n",
        "get / http\r\n\r\n",
    ] {
        let answer = exchange_raw(&served, text).await;
        assert!(
            answer.is_empty() || status(&answer) == 400,
            "{text:?}: {answer}"
        );
    }
    let huge = format!(
        "GET / HTTP/1.1\r\nHost: localhost\r\nX: {}\r\n\r\n",
        "x".repeat(40_000)
    );
    let answer = exchange_raw(&served, &huge).await;
    assert!(answer.is_empty() || status(&answer) == 431, "{answer}");
    assert_eq!(served.rpc(ECHO).await.0, 200);
}

#[tokio::test]
async fn frame_connection_is_passed_on_with_all_its_bytes() {
    let mut served = served().await;
    for first in [1_u8, 2] {
        let mut stream = TcpStream::connect(served.at).await.unwrap();
        stream.write_all(&[first, 0x10, 9]).await.unwrap();
        let connection = timeout(DEADLINE, served.frames.recv()).await;
        let mut connection = connection.unwrap().unwrap();
        assert_eq!(connection.from, stream.local_addr().unwrap());
        let taken = &mut connection.stream;
        let mut bytes = [0; 3];
        timeout(DEADLINE, taken.read_exact(&mut bytes))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(bytes, [first, 0x10, 9]);
    }
}

#[tokio::test]
async fn connections_per_source_are_limited() {
    let mut setup = Setup::default();
    setup.options.loopback_is_exempt = false;
    setup.options.connections_per_source_max = 2;
    let served = served_with(setup).await;
    let mut first = Connection::new(served.at);
    let mut second = Connection::new(served.at);
    for connection in [&mut first, &mut second] {
        assert_eq!(connection.get("/healthz", DEADLINE).await.unwrap().0, 200);
    }
    let mut refused = TcpStream::connect(served.at).await.unwrap();
    let mut response = Vec::new();
    tokio::time::timeout(DEADLINE, refused.read_to_end(&mut response))
        .await
        .expect("it is closed at once")
        .unwrap();
    let response = String::from_utf8(response).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 503 ") && head.contains("Retry-After: 1"));
    assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())));
    let body: serde_json::Value = serde_json::from_str(body).unwrap();
    assert_eq!(body["error"]["code"], -32003);
    drop(first);
    // The connection slot is freed once the server has seen the close.
    let start = Instant::now();
    loop {
        let answer = Connection::new(served.at).get("/healthz", DEADLINE).await;
        if matches!(answer, Ok((200, ..))) {
            break;
        }
        assert!(start.elapsed() < DEADLINE, "the place was never given back");
    }
}

#[tokio::test]
async fn stopped_server_accepts_no_connections() {
    let served = served().await;
    assert_eq!(served.rpc(ECHO).await.0, 200);
    served.stop.send(true).unwrap();
    let start = Instant::now();
    while TcpStream::connect(served.at).await.is_ok() {
        assert!(start.elapsed() < DEADLINE, "it still listens");
        tokio::task::yield_now().await;
    }
}
