//! Finds out whether a client has closed its connection while its request is being answered.
//!
//! The HTTP server does not read from a connection during a request, and so does not notice.

use std::os::fd::{AsRawFd, RawFd};
use std::sync::{Mutex, MutexGuard};

use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv};
use tokio::net::TcpStream;

use roundel_base::sync::lock;

#[derive(Clone, Copy, Default)]
enum Socket {
    #[default]
    Unknown,
    Open(RawFd),
    Closed,
}

/// Detects whether the client of one connection has disconnected.
#[derive(Default)]
pub(super) struct Hangup(Mutex<Socket>);

/// The connection counts as closed once this guard is dropped. The guard must not outlive its
/// stream by more than one poll, because the descriptor may be reused.
pub(crate) struct Observed<'a>(&'a Hangup);

impl Hangup {
    pub(super) fn observe(&self, stream: &TcpStream) -> Observed<'_> {
        *self.socket() = Socket::Open(stream.as_raw_fd());
        Observed(self)
    }

    /// Returns whether the client has closed or reset the connection. Unread bytes hide that.
    pub(super) fn is_closed(&self) -> bool {
        match *self.socket() {
            Socket::Unknown => false,
            Socket::Open(socket) => {
                let peeked = recv(
                    socket,
                    &mut [0],
                    MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT,
                );
                !matches!(peeked, Ok(1..) | Err(Errno::EAGAIN | Errno::EINTR))
            }
            Socket::Closed => true,
        }
    }

    fn socket(&self) -> MutexGuard<'_, Socket> {
        lock(&self.0)
    }
}

impl Drop for Observed<'_> {
    fn drop(&mut self) {
        *self.0.socket() = Socket::Closed;
    }
}
