//! Buffers the first bytes of a connection until they form a request head or a TLS record, and then
//! replays them to the protocol's handler.
//!
//! The protocol's full buffers are allocated only for clients that have sent a request, so a slow
//! or silent client costs a few hundred bytes. This module only finds the end of the head or of the
//! first TLS record. Input that can be neither is passed on unchanged for the protocol to reject.
//!
//! Source: RFC 9112 §2.1 and §2.2, RFC 8446 §5.1.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use roundel_base::limit;
use roundel_wire::foreign::is_version;

/// Initial buffer size of a connection. Most request heads are smaller.
const INITIAL_BUFFER_BYTES: usize = 512;
/// Size of a TLS record's header.
const RECORD_HEADER_BYTES: usize = 5;

/// A stream that replays its buffered first bytes before it reads on.
#[derive(Debug)]
pub struct Opened<S> {
    first: Bytes,
    stream: S,
}

impl<S> Opened<S> {
    /// Wraps a stream from which nothing has been read.
    pub fn fresh(stream: S) -> Self {
        Opened {
            first: Bytes::new(),
            stream,
        }
    }

    /// Returns the buffered bytes that have not been replayed yet.
    pub(crate) fn buffered(&self) -> &[u8] {
        &self.first
    }

    /// Returns the underlying stream.
    pub fn get_ref(&self) -> &S {
        &self.stream
    }
}

/// Reads until the request head is complete, or a frame has begun. The caller applies the timeout.
///
/// # Errors
/// Any error from the stream.
pub async fn head<S: AsyncRead + Unpin>(stream: S) -> io::Result<Opened<S>> {
    read_until(stream, |bytes, seen| {
        begins_frame(bytes) || is_head_complete(bytes, seen)
    })
    .await
}

/// Returns whether the first bytes of a connection are those of a frame.
pub(crate) fn begins_frame(bytes: &[u8]) -> bool {
    bytes.first().is_some_and(|first| is_version(*first))
}

/// Reads until the first TLS record is complete. The caller applies the timeout.
///
/// # Errors
/// Any error from the stream.
pub async fn record<S: AsyncRead + Unpin>(stream: S) -> io::Result<Opened<S>> {
    read_until(stream, |bytes, _| match bytes {
        // Not a record of any TLS version.
        [_, major, ..] if *major != 3 => true,
        [_, _, _, high, low, ..] => {
            bytes.len() >= RECORD_HEADER_BYTES + usize::from(u16::from_be_bytes([*high, *low]))
        }
        _ => false,
    })
    .await
}

/// Reads until `is_complete` returns true, the client closes, or the size limit of a head is
/// reached. `is_complete` receives all bytes and the number that it has already examined.
async fn read_until<S: AsyncRead + Unpin>(
    mut stream: S,
    is_complete: impl Fn(&[u8], usize) -> bool,
) -> io::Result<Opened<S>> {
    let mut first = BytesMut::with_capacity(INITIAL_BUFFER_BYTES);
    loop {
        let seen = first.len();
        let ended = stream.read_buf(&mut first).await? == 0;
        if ended || first.len() >= limit::HEAD_BYTES_MAX || is_complete(&first, seen) {
            let first = first.freeze();
            return Ok(Opened { first, stream });
        }
        if first.len() == first.capacity() {
            first.reserve(first.len());
        }
    }
}

/// Returns whether to stop waiting: an empty line has ended the head, or the first line is not a
/// request line. Line breaks before the first line are skipped.
fn is_head_complete(bytes: &[u8], seen: usize) -> bool {
    let start = bytes.iter().position(|byte| !b"\r\n".contains(byte));
    let Some(start) = start else {
        return false;
    };
    let from = seen.saturating_sub(2).max(start);
    let new = bytes.iter().enumerate().skip(from);
    for (offset, _) in new.filter(|(_, byte)| **byte == b'\n') {
        if matches!(&bytes[offset + 1..], [b'\n', ..] | [b'\r', b'\n', ..]) {
            return true;
        }
        let is_first = !bytes[start..offset].contains(&b'\n');
        let mut fields = [];
        let mut request = httparse::Request::new(&mut fields);
        if is_first && request.parse(&bytes[start..=offset]).is_err() {
            return true;
        }
    }
    false
}

impl<S: AsyncRead + Unpin> AsyncRead for Opened<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.first.is_empty() {
            return Pin::new(&mut this.stream).poll_read(context, buffer);
        }
        let length = this.first.len().min(buffer.remaining());
        buffer.put_slice(&this.first[..length]);
        this.first.advance(length);
        if this.first.is_empty() {
            this.first = Bytes::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Opened<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;
    use tokio::io::AsyncWriteExt;
    use tokio::time::timeout;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(60);

    /// Feeds `bytes` in pieces of size `piece`, and returns the length at which the head is
    /// complete.
    fn ends(bytes: &[u8], piece: usize) -> Option<usize> {
        let ends = (piece..bytes.len() + piece).step_by(piece);
        let mut ends = ends.map(|end| end.min(bytes.len()));
        ends.find(|end| is_head_complete(&bytes[..*end], end.saturating_sub(piece)))
    }

    #[test]
    fn a_head_ends_with_its_empty_line() {
        for head in [
            "GET / HTTP/1.1\r\nHost: a\r\n\r\n",
            "GET / HTTP/1.1\n\n",
            "GET / HTTP/1.1\nHost: a\n\r\n",
            "\r\n\r\n\r\nGET / HTTP/1.1\r\n\r\n",
        ] {
            assert_eq!(ends(head.as_bytes(), 1), Some(head.len()), "{head:?}");
        }
        for begun in [
            "\r\n\r\n",
            "GET / HTTP/1.1\r\n",
            "GET /",
            "A: b\r",
            "GET / HTTP/1.1\r\nA: b\r\n",
        ] {
            assert_eq!(ends(begun.as_bytes(), 1), None, "{begun:?}");
        }
    }

    #[test]
    fn invalid_request_line_ends_the_wait() {
        for line in [
            "GET\r\n",
            "GET / HTTP/9.9\r\n",
            "G\0T / HTTP/1.1\r\n",
            "a b c d\n",
        ] {
            assert_eq!(ends(line.as_bytes(), 1), Some(line.len()), "{line:?}");
        }
    }

    proptest! {
        #[test]
        fn head_detection_is_independent_of_chunking(
            text in "[\r\n]{0,3}(GET / HTTP/1.1)?[a:\r\n]{0,30}",
            piece in 1usize..9,
        ) {
            let (byte, pieces) = (ends(text.as_bytes(), 1), ends(text.as_bytes(), piece));
            // A larger piece may hold more than the head.
            let rounded = byte.map(|end| end.next_multiple_of(piece).min(text.len()));
            prop_assert_eq!(pieces, rounded);
        }
    }

    #[tokio::test]
    async fn buffered_bytes_are_replayed_before_the_rest() {
        let (mut client, server) = tokio::io::duplex(64);
        let writing = tokio::spawn(async move {
            for piece in [&b"GET / HTTP/1.1\r\n"[..], b"A: b\r", b"\n\r\nbo", b"dy"] {
                client.write_all(piece).await.unwrap();
                tokio::task::yield_now().await;
            }
            client
        });
        let mut opened = head(server).await.unwrap();
        drop(writing.await.unwrap());
        let mut text = String::new();
        opened.read_to_string(&mut text).await.unwrap();
        assert_eq!(text, "GET / HTTP/1.1\r\nA: b\r\n\r\nbody");
    }

    #[tokio::test]
    async fn oversized_head_is_passed_on_incomplete() {
        let (mut client, server) = tokio::io::duplex(64 * 1_024);
        let line = b"GET / HTTP/1.1\r\nA: ";
        client.write_all(line).await.unwrap();
        let rest = vec![b'a'; limit::HEAD_BYTES_MAX - line.len() - 1];
        client.write_all(&rest).await.unwrap();
        let soon = Duration::from_millis(50);
        let reading = head(server);
        tokio::pin!(reading);
        assert!(timeout(soon, reading.as_mut()).await.is_err(), "it waits");
        client.write_all(b"a").await.unwrap();
        let opened = timeout(DEADLINE, reading).await.unwrap().unwrap();
        assert_eq!(opened.first.len(), limit::HEAD_BYTES_MAX);
    }

    #[tokio::test]
    async fn record_is_complete_at_its_declared_length() {
        let (mut client, server) = tokio::io::duplex(1_024);
        client.write_all(b"\x16\x03\x01\x00\x03ab").await.unwrap();
        let soon = Duration::from_millis(50);
        let reading = record(server);
        tokio::pin!(reading);
        assert!(timeout(soon, reading.as_mut()).await.is_err(), "it waits");
        client.write_all(b"c").await.unwrap();
        let opened = timeout(DEADLINE, reading).await.unwrap().unwrap();
        assert_eq!(&opened.first[..], b"\x16\x03\x01\x00\x03abc");
        client.write_all(b"\x16\0").await.unwrap();
        let opened = timeout(DEADLINE, record(opened.stream))
            .await
            .unwrap()
            .unwrap();
        assert_eq!(&opened.first[..], b"\x16\0");
    }
}
