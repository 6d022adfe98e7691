//! A blocking HTTP/1.1 and JSON-RPC client: one request for each connection.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::{Value, json};

/// A client of one server. It connects from the network namespace of the calling thread.
#[derive(Clone, Copy, Debug)]
pub struct Client {
    to: SocketAddr,
    timeout: Duration,
    server_closes: bool,
}

impl Client {
    /// Creates a client. `timeout` limits the connection attempt, each read and each write.
    pub fn new(to: SocketAddr, timeout: Duration) -> Self {
        Client {
            to,
            timeout,
            server_closes: true,
        }
    }

    /// Reads each response only up to its `Content-Length`, for a server that ignores `Connection:
    /// close`.
    pub fn without_waiting_for_close(self) -> Self {
        Client {
            server_closes: false,
            ..self
        }
    }

    /// The address of the server.
    pub fn address(&self) -> SocketAddr {
        self.to
    }

    /// Opens a connection.
    ///
    /// # Errors
    /// The server does not accept it in time.
    pub fn connect(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect_timeout(&self.to, self.timeout)?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.set_write_timeout(Some(self.timeout))?;
        Ok(stream)
    }

    /// Sends raw bytes over a new connection and returns everything that the server sends back.
    ///
    /// # Errors
    /// The connection fails or a read times out.
    pub fn exchange(&self, bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut stream = self.connect()?;
        // The server may answer and close before it has read everything.
        let _ = stream.write_all(bytes);
        match self.server_closes {
            true => read_to_end(&mut stream),
            false => read_by_length(stream),
        }
    }

    /// Sends a request such as `GET /healthz` with these header fields. Adds only `Connection` and
    /// `Content-Length`.
    ///
    /// # Errors
    /// As for [`Client::exchange`], and `InvalidData` if the response is not HTTP.
    pub fn request(&self, line: &str, fields: &[&str], body: &[u8]) -> io::Result<Response> {
        let mut head = format!("{line} HTTP/1.1\r\nConnection: close\r\n");
        for field in fields {
            head += &format!("{field}\r\n");
        }
        head += &format!("Content-Length: {}\r\n\r\n", body.len());
        Response::parse(&self.exchange(&[head.as_bytes(), body].concat())?)
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// As for [`Client::request`].
    pub fn get(&self, path: &str) -> io::Result<Response> {
        let host = format!("Host: {}", self.to);
        self.request(&format!("GET {path}"), &[&host], b"")
    }

    /// Sends a body that is labelled as JSON, whatever it contains.
    ///
    /// # Errors
    /// As for [`Client::request`].
    pub fn send_json(&self, method: &str, path: &str, body: &[u8]) -> io::Result<Response> {
        let host = format!("Host: {}", self.to);
        let fields = [&host, "Content-Type: application/json"];
        self.request(&format!("{method} {path}"), &fields, body)
    }

    /// Posts a body to `/rpc`.
    ///
    /// # Panics
    /// If there is no HTTP response.
    pub fn post(&self, body: &[u8]) -> Response {
        let response = self.send_json("POST", "/rpc", body);
        response.unwrap_or_else(|error| panic!("{} does not answer: {error}", self.to))
    }

    /// Calls a method on a board that may be offline. The inner result is that of [`Client::call`].
    ///
    /// # Errors
    /// There is no complete JSON-RPC response.
    pub fn try_call(&self, method: &str, params: Value) -> io::Result<Result<Value, Value>> {
        let body = request(method, params).to_string();
        let response = self.send_json("POST", "/rpc", body.as_bytes())?;
        let mut response: Value = serde_json::from_str(&response.body)
            .map_err(|error| invalid(format!("{error}: {:?}", response.body)))?;
        Ok(match response.get("error") {
            Some(error) => Err(error.clone()),
            None => Ok(response["result"].take()),
        })
    }

    /// Calls a method and returns its result.
    ///
    /// # Errors
    /// The error object of the response.
    ///
    /// # Panics
    /// If there is no complete JSON-RPC response.
    pub fn call(&self, method: &str, params: Value) -> Result<Value, Value> {
        let response = self.try_call(method, params);
        response.unwrap_or_else(|error| panic!("{} does not answer {method}: {error}", self.to))
    }
}

/// An HTTP response.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The body, with invalid UTF-8 replaced.
    pub body: String,
}

impl Response {
    /// Parses a complete response.
    ///
    /// # Errors
    /// `InvalidData` if the bytes are not an HTTP response.
    pub fn parse(bytes: &[u8]) -> io::Result<Self> {
        let text = String::from_utf8_lossy(bytes);
        let response = text.split_once("\r\n\r\n").and_then(|(head, body)| {
            let status = head.strip_prefix("HTTP/1.")?.split(' ').nth(1)?;
            Some(Response {
                status: status.parse().ok()?,
                body: body.to_owned(),
            })
        });
        response.ok_or_else(|| {
            let start: String = text.chars().take(200).collect();
            invalid(format!("not an HTTP answer: {start:?}"))
        })
    }

    /// Parses the body as JSON.
    ///
    /// # Panics
    /// If the body is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// Builds a JSON-RPC request with id 1.
pub fn request(method: &str, params: Value) -> Value {
    json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
}

/// Reads until the server closes or resets the connection.
///
/// # Errors
/// A read times out.
pub fn read_to_end(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match stream.read_to_end(&mut bytes) {
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => Err(
            io::Error::new(error.kind(), "the connection was not closed in time"),
        ),
        _ => Ok(bytes),
    }
}

/// Reads the head of a response and as many bytes as its `Content-Length` gives.
fn read_by_length(stream: TcpStream) -> io::Result<Vec<u8>> {
    let mut reader = BufReader::new(stream);
    let (mut head, mut length) = (String::new(), 0);
    while !head.ends_with("\r\n\r\n") {
        let start = head.len();
        if reader.read_line(&mut head)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        if let Some((name, value)) = head[start..].split_once(':')
            && name.eq_ignore_ascii_case("content-length")
        {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    Ok([head.into_bytes(), body].concat())
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason)
}

#[test]
fn response_is_parsed_and_garbage_is_rejected() {
    let response = Response::parse(b"HTTP/1.1 503 Busy\r\nContent-Length: 2\r\n\r\nhi").unwrap();
    assert_eq!((response.status, response.body.as_str()), (503, "hi"));
    assert!(Response::parse(b"SSH-2.0\r\n\r\n").is_err());
}
