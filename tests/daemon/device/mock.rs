//! A mock web server for devices, and real servers as child processes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::process::bound_command;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

/// Timeout for every wait, long enough for a loaded machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Records each request verbatim and responds with the result of a handler.
pub struct Mock {
    /// Base URL, without a trailing slash.
    pub url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    pub fn start(handler: impl Fn(&str) -> Vec<u8> + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let (recorded, handler) = (requests.clone(), Arc::new(handler));
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten().take(100) {
                let (recorded, handler) = (recorded.clone(), handler.clone());
                thread::spawn(move || {
                    let request = read_request(&stream);
                    recorded.lock().unwrap().push(request.clone());
                    let _ = stream.write_all(&handler(&request));
                });
            }
        });
        Mock { url, requests }
    }

    /// Returns the requests received since the last call.
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.requests.lock().unwrap())
    }

    pub fn define(&self, board: &Daemon, name: &str) {
        board
            .call("set_device", json!({"name": name, "url": self.url}))
            .unwrap();
    }
}

/// Reads a request. The body is decoded as ISO-8859-1, so any bytes are preserved.
fn read_request(stream: &TcpStream) -> String {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut head).is_ok_and(|bytes| bytes > 2) {}
    let length = head
        .lines()
        .find_map(|it| it.strip_prefix("Content-Length: "));
    let mut body = vec![0; length.map_or(0, |it| it.parse().unwrap())];
    reader.read_exact(&mut body).unwrap();
    head.extend(body.into_iter().map(char::from));
    head
}

/// Builds a response with status 200. Each line of `headers` must end with CRLF.
pub fn ok(headers: &str, body: impl AsRef<[u8]>) -> Vec<u8> {
    let body = body.as_ref();
    let length = body.len();
    let head = format!("HTTP/1.1 200 OK\r\n{headers}Content-Length: {length}\r\n\r\n");
    [head.as_bytes(), body].concat()
}

/// Runs `code` as a job, with a timeout long enough for a loaded machine.
pub fn run(board: &Daemon, code: &str) -> Result<Value, Value> {
    board.call("post_job", json!({"code": code, "timeout": 5_000}))
}

/// A server process that is killed on drop.
pub struct Server(Child);

impl Server {
    /// Starts a program and waits until it listens on this loopback port.
    pub fn start(program: &str, arguments: &[&str], port: u16) -> Self {
        let mut command = bound_command(program);
        command.args(arguments).stdin(Stdio::null());
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut server = Server(command.spawn().unwrap());
        until(program, TIMEOUT, || {
            let ended = server.0.try_wait().unwrap();
            assert_eq!(ended, None, "{program} runs; tests/install.sh brings it");
            TcpStream::connect(("127.0.0.1", port)).map_err(|it| it.to_string())
        });
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
