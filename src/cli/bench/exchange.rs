//! A minimal HTTP/1.1 client for one persistent connection. It has to be cheap, because the load
//! generator shares the machine with the server.
//!
//! Only one request is in flight at a time, and each response must have a Content-Length.
//! Redirects, chunked bodies and anything else that boards do not send are unsupported. Source: RFC
//! 9112 §§4, 5, 6.3.

use std::io::{self, Write};

use httparse::{EMPTY_HEADER, Response};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use roundel_base::limit;

/// The maximum number of header fields in a response.
const FIELDS_MAX: usize = 32;
/// The maximum size of a response.
const RESPONSE_BYTES_MAX: usize = 2 * limit::MESSAGE_BYTES_MAX;
/// The buffer space reserved for each read.
const READ_BYTES: usize = 4_096;

/// An HTTP connection and its buffers.
#[derive(Debug)]
pub struct Exchange<S> {
    stream: S,
    host: String,
    sent: Vec<u8>,
    received: Vec<u8>,
}

/// An HTTP request.
#[derive(Clone, Copy, Debug)]
pub struct HttpRequest<'a> {
    /// The HTTP method, such as `GET` or `POST`.
    pub method: &'a str,
    /// The request path.
    pub target: &'a str,
    /// The `Authorization` header, if any.
    pub shown: Option<&'a str>,
    /// The JSON body.
    pub body: &'a [u8],
}

/// An HTTP response, borrowed from the receive buffer.
#[derive(Clone, Copy, Debug)]
pub struct HttpResponse<'a> {
    /// The status code.
    pub status: u16,
    /// The response body.
    pub body: &'a [u8],
    head: &'a [u8],
}

impl<S: AsyncRead + AsyncWrite + Unpin> Exchange<S> {
    /// Wraps a stream that is connected to `host`.
    pub fn new(stream: S, host: String) -> Self {
        Exchange {
            stream,
            host,
            sent: Vec::new(),
            received: Vec::new(),
        }
    }

    /// Returns the `Host` header of each request.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Sends a request and waits for the response.
    ///
    /// # Errors
    /// Any I/O error; `InvalidData` for a malformed response; `UnexpectedEof` if the connection
    /// closes before it is complete. The connection is unusable afterwards.
    pub async fn send(&mut self, request: HttpRequest<'_>) -> io::Result<HttpResponse<'_>> {
        self.sent.clear();
        let HttpRequest { method, target, .. } = request;
        write!(
            self.sent,
            "{method} {target} HTTP/1.1\r\nHost: {}\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\n",
            self.host,
            request.body.len()
        )?;
        if let Some(shown) = request.shown {
            write!(self.sent, "Authorization: {shown}\r\n")?;
        }
        self.sent.extend_from_slice(b"\r\n");
        self.sent.extend_from_slice(request.body);
        self.stream.write_all(&self.sent).await?;
        self.stream.flush().await?;
        self.received.clear();
        let (status, head_end, end) = loop {
            self.read_some().await?;
            if let Some(head) = parse(&self.received)? {
                break head;
            }
        };
        while self.received.len() < end {
            self.read_some().await?;
        }
        if self.received.len() > end {
            return Err(invalid_data("more than one response to a request"));
        }
        let (head, body) = self.received.split_at(head_end);
        Ok(HttpResponse { status, body, head })
    }

    async fn read_some(&mut self) -> io::Result<()> {
        self.received.reserve(READ_BYTES);
        match self.stream.read_buf(&mut self.received).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ if self.received.len() > RESPONSE_BYTES_MAX => {
                Err(invalid_data("an incomplete response"))
            }
            _ => Ok(()),
        }
    }
}

impl<'a> HttpResponse<'a> {
    /// Returns the value of a header field, or an empty string if it is missing.
    pub fn field(&self, name: &str) -> &'a str {
        let mut fields = [EMPTY_HEADER; FIELDS_MAX];
        let mut response = Response::new(&mut fields);
        // Cannot fail: the header has been parsed once before.
        let _ = response.parse(self.head);
        let found = response
            .headers
            .iter()
            .find(|field| field.name.eq_ignore_ascii_case(name));
        found.map_or("", |field| std::str::from_utf8(field.value).unwrap_or(""))
    }
}

/// Returns the status and the end offsets of header and body, or `None` if the header is
/// incomplete.
fn parse(received: &[u8]) -> io::Result<Option<(u16, usize, usize)>> {
    let mut fields = [EMPTY_HEADER; FIELDS_MAX];
    let mut response = Response::new(&mut fields);
    let parsed = response
        .parse(received)
        .map_err(|_| invalid_data("the response is not HTTP"))?;
    let httparse::Status::Complete(head_end) = parsed else {
        return Ok(None);
    };
    let status = response.code.unwrap_or(0);
    let length = response
        .headers
        .iter()
        .find(|field| field.name.eq_ignore_ascii_case("content-length"));
    let length = length.and_then(|field| std::str::from_utf8(field.value).ok()?.parse().ok());
    let length: usize = length.ok_or_else(|| invalid_data("a response without Content-Length"))?;
    match length <= RESPONSE_BYTES_MAX {
        true => Ok(Some((status, head_end, head_end + length))),
        false => Err(invalid_data("the response is too large")),
    }
}

fn invalid_data(message: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receive(pieces: &'static [&'static str]) -> io::Result<(u16, String, String)> {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.expect("an event loop").block_on(async {
            let (client, mut server) = tokio::io::duplex(16);
            tokio::spawn(async move {
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n{}") {
                    server.read_buf(&mut request).await.unwrap();
                }
                for piece in pieces {
                    server.write_all(piece.as_bytes()).await.unwrap();
                }
            });
            let mut exchange = Exchange::new(client, "board".to_owned());
            let ask = HttpRequest {
                method: "POST",
                target: "/rpc",
                shown: None,
                body: b"{}",
            };
            let response = exchange.send(ask).await?;
            let body = String::from_utf8_lossy(response.body).into_owned();
            Ok((response.status, body, response.field("X-Proof").to_owned()))
        })
    }

    #[test]
    fn response_may_arrive_in_pieces() {
        let pieces = &[
            "HTTP/1.1 200 OK\r\nx-pro",
            "of: p\r\ncontent-length: 3\r\n\r\na",
            "bc",
        ];
        let (status, body, proof) = receive(pieces).unwrap();
        assert_eq!((status, &*body, &*proof), (200, "abc", "p"));
    }

    #[test]
    fn malformed_response_is_refused() {
        for (pieces, kind) in [
            (&["SSH-2.0-x\r\n"][..], io::ErrorKind::InvalidData),
            (&["HTTP/1.1 200 OK\r\n\r\n"], io::ErrorKind::InvalidData),
            (
                &["HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\nab"],
                io::ErrorKind::InvalidData,
            ),
            (
                &["HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\na"],
                io::ErrorKind::UnexpectedEof,
            ),
        ] {
            assert_eq!(receive(pieces).unwrap_err().kind(), kind, "{pieces:?}");
        }
    }
}
