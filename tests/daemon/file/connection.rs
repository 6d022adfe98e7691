//! An HTTP client on a raw socket, which controls when each byte is sent and read.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::{isolated, run};
use socket2::{Domain, Socket, Type};

use crate::keyed::keyed_with;
use crate::kv::Fetched;
use crate::process::{DEADLINE, assert_healthy, start_logging};

/// Bytes of a block.
pub const BLOCK: usize = roundel::base::object::BLOCK_BYTES;

/// One connection to a board.
pub struct Connection(pub BufReader<TcpStream>);

impl Connection {
    /// Connects as a process on the board.
    pub fn local(board: &Daemon) -> Self {
        Connection(BufReader::new(board.client().connect().unwrap()))
    }

    /// Connects from 192.0.2.`host`, with a small receive buffer.
    pub fn remote(board: &Daemon, host: u8) -> Self {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.set_recv_buffer_size(32 * 1_024).unwrap();
        let from = SocketAddr::from(([192, 0, 2, host], 0));
        socket.bind(&from.into()).unwrap();
        socket.connect(&board.address.into()).unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        Connection(BufReader::new(socket.into()))
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.0.get_mut().write_all(bytes).unwrap();
    }

    /// Sends the head of a request such as `GET /files/box/a`. Adds Host unless `fields` has it.
    pub fn send_head(&mut self, line: &str, fields: &[&str]) {
        let mut head = format!("{line} HTTP/1.1\r\n");
        let has_host = fields.iter().any(|field| field.starts_with("Host:"));
        for field in fields
            .iter()
            .chain((!has_host).then_some(&"Host: localhost"))
        {
            head += &format!("{field}\r\n");
        }
        self.send(format!("{head}\r\n").as_bytes());
    }

    /// Reads the head of a response, which may be `100 Continue`.
    pub fn read_head(&mut self) -> Fetched {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(self.0.read_line(&mut head).unwrap(), 0, "closed: {head:?}");
        }
        Fetched {
            status: head[9..12].parse().unwrap(),
            head: head.to_lowercase(),
            body: Vec::new(),
        }
    }

    /// Reads the body of a response. It is short if the board closes the connection.
    pub fn read_body(&mut self, mut response: Fetched) -> Fetched {
        let length = response.field("content-length").parse().unwrap_or(0);
        let mut body = (&mut self.0).take(length);
        body.read_to_end(&mut response.body).unwrap();
        response
    }

    pub fn read(&mut self) -> Fetched {
        let head = self.read_head();
        self.read_body(head)
    }

    /// Sends a request with its Content-Length, and reads the response.
    pub fn request(&mut self, line: &str, fields: &[&str], body: &[u8]) -> Fetched {
        let length = format!("Content-Length: {}", body.len());
        self.send_head(line, &[fields, &[&length]].concat());
        self.send(body);
        match line.starts_with("HEAD") {
            true => self.read_head(),
            false => self.read(),
        }
    }
}

/// Sends one request as a process on the board, checks its status, and returns the response.
#[track_caller]
pub fn expect(board: &Daemon, status: u16, line: &str, fields: &[&str], body: &[u8]) -> Fetched {
    let response = Connection::local(board).request(line, fields, body);
    let text = response.text();
    assert_eq!(response.status, status, "{line} {fields:?}: {text:.300}");
    response
}

/// Returns bytes in which no two blocks are equal.
pub fn content(length: usize) -> Vec<u8> {
    let mut bytes = Vec::from_iter(0..251).repeat(length / 251 + 1);
    bytes.truncate(length);
    bytes
}

fn add_remote_route() {
    run(
        "ip",
        &["route", "add", "local", "192.0.2.0/24", "dev", "lo"],
    );
}

/// Runs a test against a keyed board that has founded its ring, and that 192.0.2.0/24 can reach.
pub fn with_board(test: impl FnOnce(&Daemon) + Send) {
    keyed_with(add_remote_route, |board| {
        roundel_test_support::wait::until("the ring is founded", DEADLINE, || {
            let put = board.call("put", serde_json::json!({"key": "a", "value": 1}));
            put.map_err(|error| error.to_string())
        });
        test(board);
    });
}

/// Runs a test against a board on a disk of `mib` MiB. The test also gets the data directory.
pub fn with_disk(mib: u64, test: impl FnOnce(&Daemon, &std::path::Path) + Send) {
    isolated(|| {
        add_remote_route();
        let disk = tempfile::tempdir().unwrap();
        let (size, path) = (format!("size={mib}m"), disk.path().to_str().unwrap());
        run("mount", &["-t", "tmpfs", "-o", &size, "disk", path]);
        let data = disk.path().join("data");
        let mut board = start_logging(&data, &[], "roundel=info");
        assert_healthy(&mut board);
        test(&board, &data);
    });
}
