//! The signals that ask this program to end: SIGTERM, SIGINT and SIGHUP.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::task::Poll;

use nix::libc;
use nix::sys::signal::{SigHandler, Signal, raise};
use tokio::signal::unix::{self, SignalKind};

const ENDING: [Signal; 3] = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP];

/// A signal that has arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caught {
    pub(crate) signal: Signal,
    /// This program was started with the signal ignored, as by `nohup`.
    pub(crate) was_ignored: bool,
}

/// Receives the signals. They stay caught for as long as the program runs.
pub(crate) struct Signals(Vec<(Caught, unix::Signal)>);

impl Signals {
    /// Catches all three. Processes that are started from now on ignore none of them.
    pub(crate) fn all() -> io::Result<Self> {
        Signals::catch(ENDING.into_iter())
    }

    /// Catches those that would end the program.
    pub(crate) fn unless_ignored() -> io::Result<Self> {
        Signals::catch(ENDING.into_iter().filter(|it| !is_ignored(*it)))
    }

    fn catch(signals: impl Iterator<Item = Signal>) -> io::Result<Self> {
        let streams = signals.map(|signal| {
            let caught = Caught {
                signal,
                was_ignored: is_ignored(signal),
            };
            Ok((caught, unix::signal(SignalKind::from_raw(signal as i32))?))
        });
        streams.collect::<io::Result<_>>().map(Signals)
    }

    /// Waits for the next signal. It may be cancelled without losing one.
    pub(crate) async fn next(&mut self) -> Caught {
        poll_fn(|context| {
            let mut streams = self.0.iter_mut();
            let ready = streams.find_map(|it| it.1.poll_recv(context).is_ready().then_some(it.0));
            ready.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

impl Caught {
    /// Ends the program as the signal would have, had it not been caught.
    pub(crate) fn exit(self) -> ! {
        restore_default(self.signal);
        let _ = raise(self.signal);
        // The first process of a container is not ended by its own signals.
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
