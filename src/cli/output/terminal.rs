//! Restores the terminal's settings, and handles the signals that end an interactive verb.

use std::io::{self, Write};
use std::panic;
use std::sync::{Arc, Mutex};

use nix::sys::termios::{SetArg, Termios, tcgetattr, tcsetattr};
use nix::unistd::{getpgrp, tcgetpgrp};
use tokio::signal::unix::{Signal, SignalKind, signal};

use roundel_base::sync::lock;

/// Turns off xterm's bracketed paste mode.
const BRACKETED_PASTE_OFF: &[u8] = b"\x1b[?2004l";

/// A guard that restores the terminal's settings when it is dropped or a thread panics. The line
/// editor cannot do that while it waits for a key.
#[derive(Debug)]
pub struct Settings(Arc<Mutex<Termios>>);

impl Settings {
    /// Saves the settings of the terminal on standard input. A panic restores them before its
    /// message is printed.
    ///
    /// # Errors
    /// The system's error if standard input is not a terminal.
    pub fn keep() -> io::Result<Self> {
        let saved = Arc::new(Mutex::new(tcgetattr(io::stdin())?));
        let previous_hook = panic::take_hook();
        let for_hook = saved.clone();
        panic::set_hook(Box::new(move |info| {
            restore(&for_hook);
            previous_hook(info);
        }));
        Ok(Settings(saved))
    }
}

impl Drop for Settings {
    fn drop(&mut self) {
        restore(&self.0);
    }
}

fn restore(saved: &Mutex<Termios>) {
    // In the background another program owns the terminal, and changing it would stop this process.
    if tcgetpgrp(io::stdin()).is_ok_and(|group| group == getpgrp()) {
        let _ = tcsetattr(io::stdin(), SetArg::TCSADRAIN, &lock(saved));
        let _ = io::stdout().write_all(BRACKETED_PASTE_OFF);
        let _ = io::stdout().flush();
    }
}

/// A listener for SIGTERM and SIGHUP, which end an interactive verb.
#[derive(Debug)]
pub struct Ending {
    terminate: Signal,
    hangup: Signal,
}

impl Ending {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// The system's error if a handler cannot be installed.
    pub fn new() -> io::Result<Self> {
        Ok(Ending {
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for the next of these signals.
    pub async fn came(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
        }
    }
}
