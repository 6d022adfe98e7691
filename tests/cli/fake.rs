//! A fake board for the subcommands to connect to.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Output;
use std::sync::{Arc, Mutex};

use serde_json::Value;

use super::roundel;

/// An HTTP server that answers JSON-RPC requests by calling a handler with the method and
/// parameters.
pub struct FakeBoard {
    pub address: SocketAddr,
    requests: Arc<Mutex<Vec<String>>>,
}

type Handler = Box<dyn Fn(&str, &Value) -> String + Send + Sync>;

impl FakeBoard {
    /// Starts the server. `handler` returns the response's `result` or `error` member as JSON text.
    pub fn new(handler: impl Fn(&str, &Value) -> String + Send + Sync + 'static) -> Self {
        FakeBoard::with_headers("", handler)
    }

    pub fn with_headers(
        headers: &'static str,
        handler: impl Fn(&str, &Value) -> String + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let handler: Arc<Handler> = Arc::new(Box::new(handler));
        let received = requests.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (handler, received) = (handler.clone(), received.clone());
                std::thread::spawn(move || serve(stream, headers, &handler, &received));
            }
        });
        FakeBoard { address, requests }
    }

    /// Runs a subcommand against this server.
    pub fn run(&self, args: &[&str]) -> Output {
        self.run_with(args, b"")
    }

    pub fn run_with(&self, args: &[&str], input: &[u8]) -> Output {
        let address = self.address.to_string();
        let args: Vec<&str> = args.iter().copied().chain(["--node", &address]).collect();
        roundel(&args, input)
    }

    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }
}

fn serve(mut stream: TcpStream, headers: &str, handler: &Handler, received: &Mutex<Vec<String>>) {
    // The head and the body are written separately.
    let _ = stream.set_nodelay(true);
    let mut reader = BufReader::new(stream.try_clone().unwrap());
    loop {
        let mut length = 0;
        let mut first = true;
        loop {
            let mut line = String::new();
            if reader.read_line(&mut line).unwrap_or(0) == 0 {
                return;
            }
            if std::mem::take(&mut first) {
                assert_eq!(line, "POST /rpc HTTP/1.1\r\n");
            }
            if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
                length = value.trim().parse().unwrap();
            }
            if line == "\r\n" {
                break;
            }
        }
        let mut body = vec![0; length];
        reader.read_exact(&mut body).unwrap();
        let request: Value = serde_json::from_slice(&body).unwrap();
        received
            .lock()
            .unwrap()
            .push(String::from_utf8(body).unwrap());
        let mut status = "200 OK";
        let mut respond = |request: &Value| {
            let member = handler(request["method"].as_str().unwrap(), &request["params"]);
            if member.starts_with("\"error\"") {
                status = "503 X";
            }
            format!("{{\"jsonrpc\":\"2.0\",\"id\":{},{member}}}", request["id"])
        };
        let body = match request.as_array() {
            Some(batch) => {
                let responses: Vec<String> = batch.iter().map(&mut respond).collect();
                status = "200 OK";
                format!("[{}]", responses.join(","))
            }
            None => respond(&request),
        };
        let head = format!(
            "HTTP/1.1 {status}\r\n{headers}Content-Length: {}\r\n\r\n",
            body.len()
        );
        // If the client has disconnected, the next read ends the loop.
        let _ = stream.write_all(head.as_bytes());
        let _ = stream.write_all(body.as_bytes());
    }
}
