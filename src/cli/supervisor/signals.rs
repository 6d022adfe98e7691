//! Handling of the termination signals SIGTERM, SIGINT and SIGHUP.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::task::Poll;
use std::time::Duration;

use nix::libc;
use nix::sys::signal::{SigHandler, Signal, raise};
use tokio::signal::unix::{self, SignalKind};

const TERMINATION_SIGNALS: [Signal; 3] = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP];

/// A signal that has been received.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CaughtSignal {
    pub(crate) signal: Signal,
    /// Whether this process was started with the signal ignored, as by `nohup`.
    pub(crate) was_ignored: bool,
}

/// A receiver for the termination signals. The handlers stay installed until the process exits.
pub(crate) struct Signals(Vec<(CaughtSignal, unix::Signal)>);

impl Signals {
    /// Catches all three signals. Processes that are started afterwards ignore none of them.
    pub(crate) fn all() -> io::Result<Self> {
        Signals::catch(TERMINATION_SIGNALS.into_iter())
    }

    /// Catches only the signals that are not ignored.
    pub(crate) fn unless_ignored() -> io::Result<Self> {
        Signals::catch(
            TERMINATION_SIGNALS
                .into_iter()
                .filter(|it| !is_ignored(*it)),
        )
    }

    fn catch(signals: impl Iterator<Item = Signal>) -> io::Result<Self> {
        let streams = signals.map(|signal| {
            let caught = CaughtSignal {
                signal,
                was_ignored: is_ignored(signal),
            };
            Ok((caught, unix::signal(SignalKind::from_raw(signal as i32))?))
        });
        streams.collect::<io::Result<_>>().map(Signals)
    }

    /// Waits for the next signal. Cancel-safe.
    pub(crate) async fn next(&mut self) -> CaughtSignal {
        poll_fn(|context| {
            let mut streams = self.0.iter_mut();
            let ready = streams.find_map(|it| it.1.poll_recv(context).is_ready().then_some(it.0));
            ready.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Returns a signal that has already been sent. The runtime notices one only when it next
    /// waits, which may be after it has delivered the signal's effects on other processes.
    pub(crate) async fn pending(&mut self) -> Option<CaughtSignal> {
        let one_wait = Duration::from_millis(1);
        tokio::time::timeout(one_wait, self.next()).await.ok()
    }
}

impl CaughtSignal {
    /// Terminates this process as the signal would have without a handler.
    pub(crate) fn exit(self) -> ! {
        restore_default(self.signal);
        let _ = raise(self.signal);
        // PID 1 of a container is not terminated by its own signals.
        std::process::exit(128 + self.signal as i32)
    }
}

pub(super) fn is_ignored(signal: Signal) -> bool {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action the call only fills `action`, which is valid when zeroed.
    let action = unsafe {
        libc::sigaction(signal as i32, std::ptr::null(), action.as_mut_ptr());
        action.assume_init()
    };
    action.sa_sigaction == libc::SIG_IGN
}

pub(super) fn restore_default(signal: Signal) {
    // SAFETY: no handler is installed, so none can run at a wrong time.
    let _ = unsafe { nix::sys::signal::signal(signal, SigHandler::SigDfl) };
}
