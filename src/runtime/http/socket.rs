//! The socket of an HTTP connection, with the settings that change from request to request.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::Notify;
use tokio::time::timeout;

use roundel_base::limit;

use crate::stream::prepare;
use crate::tls::Channel;

/// Bytes that are read at once during an upload.
pub(super) const UPLOAD_READ_BYTES_MAX: usize = 64 * 1_024;
/// Bytes of a refused body that are discarded at once: one record of TLS.
const DISCARD_READ_BYTES_MAX: usize = 16 * 1_024;
/// Bytes that are read at once otherwise. hyper doubles its buffer whenever a read fills it.
const READ_BYTES_MAX: u64 = limit::HEAD_BYTES_MAX as u64 - 1;
/// A response up to this size is copied into one buffer, because `send` costs less than `writev`.
const JOINED_BYTES_MAX: usize = 1_024;
/// A paused download is disconnected after this time.
const PAUSE_TIME_MAX: Duration = Duration::from_secs(60 * 60);
/// The client of an open-ended response is probed after this much silence.
const PROBE_INTERVAL: Duration = Duration::from_secs(25);

/// The socket settings that the current request needs.
#[derive(Debug, Default)]
pub(super) struct Mode {
    /// A large body is being read.
    pub(super) is_upload: AtomicBool,
    /// The client may stop reading the response for [`PAUSE_TIME_MAX`].
    pub(super) may_pause: AtomicBool,
    /// The response closes the connection, and the client may still be sending its body.
    pub(super) has_unread_body: AtomicBool,
    /// The response waits for events, and is the last one on its connection.
    pub(super) is_open_ended: AtomicBool,
    /// The service has answered since the last read, so hyper is not writing an error of its own.
    pub(super) is_answered: AtomicBool,
    /// The next request changes a path that ends in a fragment, which hyper drops.
    pub(super) has_fragment: AtomicBool,
    /// The head that is written next has DLNA's fields.
    pub(super) is_for_player: AtomicBool,
    /// The connection closes when the owner stops trusting proxies.
    pub(super) needs_trust: AtomicBool,
    /// Notified when the connection must close, to free its transfer slot.
    pub(super) preempted: Notify,
}

/// A channel that follows a [`Mode`].
pub(super) struct Socket<'a> {
    channel: Channel,
    mode: &'a Mode,
    /// The value of [`Mode::may_pause`] that the system knows.
    may_pause: bool,
    /// The system probes the client while the connection is silent.
    is_probed: bool,
    /// Nothing has been read yet.
    is_new: bool,
    /// hyper's empty response to a head that is too large was withheld.
    pub(super) has_large_head: bool,
}

impl<'a> Socket<'a> {
    pub(super) fn new(channel: Channel, mode: &'a Mode) -> Self {
        Socket {
            channel,
            mode,
            may_pause: false,
            is_probed: false,
            is_new: true,
            has_large_head: false,
        }
    }

    /// Sends a 431 with this JSON, and gives the client up to `time_max` to read it.
    pub(super) async fn refuse_head(&mut self, json: &[u8], time_max: Duration) {
        let head = format!(
            "HTTP/1.1 431 Request Header Fields Too Large\r\nConnection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            json.len()
        );
        let _ = self
            .channel
            .write_all(&[head.as_bytes(), json].concat())
            .await;
        let _ = self.channel.shutdown().await;
        self.mode.has_unread_body.store(true, Ordering::Relaxed);
        self.linger(time_max, time_max).await;
    }

    /// Fails if hyper is writing its own 431, to which it cannot add a reason.
    fn check_output(&mut self, bytes: &[u8]) -> io::Result<()> {
        if !self.mode.is_answered.load(Ordering::Relaxed) && bytes.starts_with(b"HTTP/1.1 431 ") {
            self.has_large_head = true;
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(())
    }

    /// Discards the rest of a refused body for up to `time_max`, or until a pause of `pause_max`.
    ///
    /// Closing a socket with unread bytes resets the connection, and the client would lose the
    /// response (RFC 9112 §9.6). The bytes are not limited, because clients such as OkHttp send a
    /// whole file before they read the 401 that makes them log in.
    pub(super) async fn linger(&mut self, time_max: Duration, pause_max: Duration) {
        if !self.mode.has_unread_body.load(Ordering::Relaxed) {
            return;
        }
        let mut buffer = vec![0; DISCARD_READ_BYTES_MAX];
        let discard = async {
            while let Ok(Ok(1..)) = timeout(pause_max, self.channel.read(&mut buffer)).await {}
        };
        let _ = timeout(time_max, discard).await;
    }

    /// Fails once the client of an open-ended response has disconnected. hyper does not read during
    /// a response, but flushes whenever it is woken.
    fn check_client(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if !std::mem::replace(&mut self.is_probed, true) {
            let probes = TcpKeepalive::new().with_time(PROBE_INTERVAL);
            let probes = probes.with_interval(PROBE_INTERVAL);
            SockRef::from(self.channel.socket()).set_tcp_keepalive(&probes)?;
        }
        let mut discarded = [0; 512];
        let mut buffer = ReadBuf::new(&mut discarded);
        let read = Pin::new(&mut self.channel).poll_read(context, &mut buffer)?;
        if read.is_ready() {
            if buffer.filled().is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            context.waker().wake_by_ref();
        }
        Ok(())
    }

    fn for_writing(self: Pin<&mut Self>) -> Pin<&mut Channel> {
        let this = self.get_mut();
        let may_pause = this.mode.may_pause.load(Ordering::Relaxed);
        if std::mem::replace(&mut this.may_pause, may_pause) != may_pause {
            let unread_time_max = match may_pause {
                true => PAUSE_TIME_MAX,
                false => limit::UNREAD_TIME_MAX,
            };
            prepare(this.channel.socket(), unread_time_max);
        }
        Pin::new(&mut this.channel)
    }
}

/// Gives DLNA's fields the capitals that some televisions compare, and that hyper cannot write.
fn respell_head(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    let is_head = bytes.starts_with(b"HTTP/1.");
    let lines = bytes.split_mut(|it| *it == b'\n');
    for line in lines.take_while(|it| is_head && it.len() > 1) {
        for name in ["contentFeatures.dlna.org:", "transferMode.dlna.org:"].map(str::as_bytes) {
            if let Some(start) = line.get_mut(..name.len())
                && start.eq_ignore_ascii_case(name)
            {
                start.copy_from_slice(name);
            }
        }
    }
    bytes
}

/// Returns whether a request has an unescaped `#` in the path that it changes. Without the rest,
/// `DELETE /photos/#1.jpg` would remove the whole folder.
fn changes_path_with_fragment(head: &[u8]) -> bool {
    let methods = ["PUT ", "DELETE ", "MOVE "].map(str::as_bytes);
    let rest = methods.iter().find_map(|it| head.strip_prefix(*it));
    rest.and_then(|it| it.iter().find(|byte| b"# ".contains(byte))) == Some(&b'#')
}

impl AsyncRead for Socket<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let bytes_max = match this.mode.is_upload.load(Ordering::Relaxed) {
            true => UPLOAD_READ_BYTES_MAX as u64,
            false => READ_BYTES_MAX,
        };
        let read = Pin::new(&mut (&mut this.channel).take(bytes_max)).poll_read(context, buffer);
        if !buffer.filled().is_empty() {
            let is_head = this.mode.is_answered.swap(false, Ordering::Relaxed)
                | std::mem::take(&mut this.is_new);
            if is_head && changes_path_with_fragment(buffer.filled()) {
                this.mode.has_fragment.store(true, Ordering::Relaxed);
            }
        }
        read
    }
}

impl AsyncWrite for Socket<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_output(bytes)?;
        let is_for_player = &self.mode.is_for_player;
        if !is_for_player.load(Ordering::Relaxed) {
            return self.for_writing().poll_write(context, bytes);
        }
        let written = self.for_writing().poll_write(context, &respell_head(bytes));
        is_for_player.store(written.is_pending(), Ordering::Relaxed);
        written
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let first = slices.first().map_or(&[][..], |it| it);
        if self.mode.is_for_player.load(Ordering::Relaxed) {
            return self.poll_write(context, first);
        }
        if let [head, body] = slices
            && head.len() + body.len() <= JOINED_BYTES_MAX
        {
            return self.poll_write(context, &[&head[..], body].concat());
        }
        self.check_output(first)?;
        self.for_writing().poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.channel.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.mode.is_open_ended.load(Ordering::Relaxed) {
            self.check_client(context)?;
        }
        self.for_writing().poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.for_writing().poll_shutdown(context)
    }
}
