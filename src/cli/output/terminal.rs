//! The person's terminal: its settings are kept before a verb changes them and given back however
//! the verb ends, short of SIGKILL; and the signals that end such a verb.
//!
//! What a program draws is its own business (`top`, `shell`). Source: POSIX.1-2017 termios.

use std::io::{self, Write};
use std::panic;
use std::sync::{Arc, Mutex};

use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use nix::unistd::{getpgrp, tcgetpgrp};
use tokio::signal::unix::{Signal, SignalKind, signal};

use roundel_base::sync::lock;

/// Ends the mode in which a terminal marks what is pasted (xterm, "bracketed paste").
const PASTE_UNMARKED: &[u8] = b"\x1b[?2004l";

/// A screen apart from what was printed before, without a cursor; and back.
const SCREEN_TAKEN: &[u8] = b"\x1b[?1049h\x1b[?25l";
const SCREEN_LEFT: &[u8] = b"\x1b[?1049l\x1b[?25h";

/// The settings of a terminal, given back when this goes out of scope or a thread panics.
#[derive(Debug)]
pub struct Settings(Arc<Mutex<Kept>>);

#[derive(Debug)]
struct Kept {
    before: Termios,
    has_screen: bool,
}

impl Settings {
    /// Keeps the settings of standard input's terminal. A panic gives them back before it is told.
    ///
    /// # Errors
    /// What the system says when standard input is no terminal.
    pub fn keep() -> io::Result<Self> {
        let kept = Arc::new(Mutex::new(Kept {
            before: tcgetattr(io::stdin())?,
            has_screen: false,
        }));
        let told = panic::take_hook();
        let of_panic = kept.clone();
        panic::set_hook(Box::new(move |facts| {
            give_back(&of_panic);
            told(facts);
        }));
        Ok(Settings(kept))
    }

    /// Takes the whole screen, and each key as it is typed.
    ///
    /// # Errors
    /// The system's.
    pub fn take_screen(&self) -> io::Result<()> {
        let mut kept = lock(&self.0);
        let mut raw = kept.before.clone();
        cfmakeraw(&mut raw);
        tcsetattr(io::stdin(), SetArg::TCSADRAIN, &raw)?;
        kept.has_screen = true;
        io::stdout().write_all(SCREEN_TAKEN)
    }
}

impl Drop for Settings {
    fn drop(&mut self) {
        give_back(&self.0);
    }
}

fn give_back(kept: &Mutex<Kept>) {
    let mut kept = lock(kept);
    if std::mem::take(&mut kept.has_screen) {
        // A terminal that is gone needs nothing.
        let _ = io::stdout().write_all(SCREEN_LEFT);
        let _ = io::stdout().flush();
    }
    // In the background the terminal is another program's, and setting it would stop this one.
    if tcgetpgrp(io::stdin()).is_ok_and(|group| group == getpgrp()) {
        let _ = tcsetattr(io::stdin(), SetArg::TCSADRAIN, &kept.before);
        let _ = io::stdout().write_all(PASTE_UNMARKED);
        let _ = io::stdout().flush();
    }
}

/// The signals with which others end a verb at a terminal.
#[derive(Debug)]
pub struct Ending {
    terminate: Signal,
    hangup: Signal,
}

impl Ending {
    /// Takes them from now on.
    ///
    /// # Errors
    /// What the system says when they cannot be had.
    pub fn new() -> io::Result<Self> {
        Ok(Ending {
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    /// Returns at the next.
    pub async fn came(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
        }
    }
}
