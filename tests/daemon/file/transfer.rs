//! Large transfers: their memory, their slots, paused clients and lost blocks.

use std::fs;
use std::io::{BufRead, Read};
use std::time::Duration;

use roundel::base::limit;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::wait::{is_long, until};
use serde_json::json;

use super::connection::{BLOCK, Connection, content, expect, with_board, with_disk};
use crate::process::{DEADLINE, assert_memory_bounded};

/// A file of this size does not fit into the buffers of a connection.
const FILM_BYTES: usize = 16 * BLOCK;

fn publish_film(board: &Daemon) {
    expect(board, 201, "PUT /files/box/film", &[], &content(FILM_BYTES));
    expect(board, 201, "PUT /files/box/small", &[], b"hello");
    let public = board.call("set_bucket", json!({"bucket": "box", "public": true}));
    public.unwrap();
}

fn request_film(board: &Daemon, host: u8) -> Connection {
    let mut connection = Connection::remote(board, host);
    connection.send_head("GET /files/box/film", &[]);
    connection
}

#[track_caller]
fn assert_waits(connection: &mut Connection) {
    let timeout = |it: &Connection, time| it.0.get_ref().set_read_timeout(Some(time)).unwrap();
    timeout(connection, Duration::from_millis(300));
    assert!(connection.0.fill_buf().is_err(), "it is answered");
    timeout(connection, DEADLINE * 4);
}

fn has_checksum_thread(board: &Daemon) -> bool {
    let threads = fs::read_dir(format!("/proc/{}/task", board.pid())).unwrap();
    let mut names = threads.flat_map(|it| fs::read_to_string(it?.path().join("comm")));
    names.any(|name| name.trim() == "checksum")
}

#[test]
fn memory_does_not_grow_with_the_size_of_a_file() {
    with_board(|board| {
        expect(board, 201, "PUT /files/box/small", &[], &content(60_000));
        assert!(!has_checksum_thread(board));
        let (before, piece, count) = (board.anonymous_bytes(), content(BLOCK + 1), 128);
        let mut connection = Connection::local(board);
        connection.send_head("PUT /files/box/a", &["Transfer-Encoding: chunked"]);
        connection.send(format!("{:x}\r\n", count * piece.len()).as_bytes());
        for _ in 0..count {
            connection.send(&piece);
            assert_memory_bounded(board, before);
        }
        connection.send(b"\r\n0\r\n\r\n");
        assert_eq!(connection.read().status, 201);
        assert!(has_checksum_thread(board));

        connection.send_head("GET /files/box/a", &[]);
        assert_eq!(connection.read_head().status, 200);
        let mut got = vec![0; piece.len()];
        for number in 0..count {
            connection.0.read_exact(&mut got).unwrap();
            assert!(got == piece, "piece {number}");
            assert_memory_bounded(board, before);
        }
    });
}

#[test]
fn unauthenticated_clients_share_eight_slots_and_block_nobody_else() {
    with_board(|board| {
        publish_film(board);
        let play = |host| {
            let mut player = request_film(board, host);
            assert_eq!(player.read_head().status, 200);
            player
        };
        let mut players = vec![play(1), play(1), play(1), play(1), play(1), play(1)];
        let mut seventh_of_source = request_film(board, 1);
        assert_waits(&mut seventh_of_source);
        drop(seventh_of_source);
        players.extend([play(2), play(2)]);
        let mut ninth = request_film(board, 3);
        assert_waits(&mut ninth);

        let small = Connection::remote(board, 1).request("GET /files/box/small", &[], b"");
        assert_eq!(small.text(), "hello");
        expect(board, 201, "PUT /files/box/b", &[], &content(BLOCK));
        // The address without a slot gets the newest one of the address that has most.
        assert_eq!(ninth.read_head().status, 200);
        let mut received = Vec::new();
        let _reset = players[5].0.read_to_end(&mut received);
        assert!(received.len() < FILM_BYTES);
        players[6].0.read_exact(&mut vec![0; FILM_BYTES]).unwrap();
    });
}

#[test]
fn private_download_may_pause_while_slots_are_free() {
    with_board(|board| {
        expect(board, 201, "PUT /files/own/film", &[], &content(FILM_BYTES));
        let mut paused = Connection::local(board);
        paused.send_head("GET /files/own/film", &[]);
        std::thread::sleep(2 * limit::UNREAD_TIME_MAX);
        if is_long() {
            let mut stalled = Connection::local(board);
            stalled.send_head("PUT /files/own/a", &["Content-Length: 1000000"]);
            let timeout = Some(limit::IDLE_TIME_MAX + DEADLINE);
            stalled.0.get_ref().set_read_timeout(timeout).unwrap();
            assert_eq!(stalled.read().status, 408);
        }
        assert!(paused.read().body == content(FILM_BYTES));
    });
}

#[test]
fn lost_block_cuts_the_download_and_names_the_bucket() {
    with_disk(600, |board, data| {
        let size = 2 * BLOCK + 100_000;
        expect(board, 201, "PUT /files/box/a", &[], &content(size));
        let folders = fs::read_dir(data.join("store/large")).unwrap();
        let files = folders.flat_map(|it| fs::read_dir(it?.path())).flatten();
        let mut paths = files.map(|it| it.unwrap().path());
        let last = paths.find(|it| (100_000..200_000).contains(&it.metadata().unwrap().len()));
        fs::remove_file(last.unwrap()).unwrap();

        let cut = expect(board, 200, "GET /files/box/a", &[], b"");
        assert!(cut.body.len() < size && content(size).starts_with(&cut.body));
        let tail = expect(
            board,
            500,
            "GET /files/box/a",
            &["Range: bytes=-90000"],
            b"",
        );
        assert!(tail.text().contains("upload it again"), "{}", tail.text());
        let damaged = || board.call("get_file_state", json!({})).unwrap()["damaged_buckets"].take();
        assert_eq!(damaged(), json!(["box"]));
        expect(board, 201, "PUT /files/box/a", &[], &content(size));
        until("the bucket is whole", DEADLINE, || match damaged() {
            buckets if buckets == json!([]) => Ok(()),
            buckets => Err(buckets.to_string()),
        });
    });
}
