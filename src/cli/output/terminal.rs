//! Saves the terminal's settings before a verb changes them, and restores them on every exit except
//! SIGKILL. Also handles the signals that end such a verb.
//!
//! Drawing is left to the verbs (`top`, `shell`). Source: POSIX.1-2017 termios.

use std::io::{self, Read, Write};
use std::panic;
use std::sync::{Arc, Mutex};

use nix::sys::termios::{
    LocalFlags, SetArg, SpecialCharacterIndices, Termios, cfmakeraw, tcgetattr, tcsetattr,
};
use nix::unistd::{getpgrp, tcgetpgrp};
use tokio::signal::unix::{Signal, SignalKind, signal};

use roundel_base::sync::lock;

/// Turns off xterm's bracketed paste mode.
const BRACKETED_PASTE_OFF: &[u8] = b"\x1b[?2004l";

/// Switches to the alternate screen and hides the cursor. The next constant undoes both.
const ENTER_ALT_SCREEN: &[u8] = b"\x1b[?1049h\x1b[?25l";
const LEAVE_ALT_SCREEN: &[u8] = b"\x1b[?1049l\x1b[?25h";

/// A guard that restores the terminal's settings when it is dropped or a thread panics.
#[derive(Debug)]
pub struct Settings(Arc<Mutex<SavedState>>);

#[derive(Debug)]
struct SavedState {
    original: Termios,
    has_screen: bool,
}

impl Settings {
    /// Saves the settings of the terminal on standard input. A panic restores them before its
    /// message is printed.
    ///
    /// # Errors
    /// The system's error if standard input is not a terminal.
    pub fn keep() -> io::Result<Self> {
        let saved = Arc::new(Mutex::new(SavedState {
            original: tcgetattr(io::stdin())?,
            has_screen: false,
        }));
        let previous_hook = panic::take_hook();
        let for_hook = saved.clone();
        panic::set_hook(Box::new(move |info| {
            restore(&for_hook);
            previous_hook(info);
        }));
        Ok(Settings(saved))
    }

    /// Switches to the alternate screen and to raw input mode.
    ///
    /// # Errors
    /// Any I/O error from the terminal.
    pub fn take_screen(&self) -> io::Result<()> {
        let mut saved = lock(&self.0);
        let mut raw = saved.original.clone();
        cfmakeraw(&mut raw);
        tcsetattr(io::stdin(), SetArg::TCSADRAIN, &raw)?;
        saved.has_screen = true;
        io::stdout().write_all(ENTER_ALT_SCREEN)
    }
}

/// Asks for a line that is not shown. Returns `None` if it is empty, or after Ctrl-C.
pub(crate) fn read_secret(prompt: &str) -> io::Result<Option<String>> {
    const CTRL_C: u8 = 3;
    let original = tcgetattr(io::stdin())?;
    let (mut hidden, mut line) = (original.clone(), [0; 4_096]);
    // Ctrl-C ends the line instead of the process, so that the echo is switched on again.
    hidden.local_flags -= LocalFlags::ECHO | LocalFlags::ISIG;
    hidden.control_chars[SpecialCharacterIndices::VEOL as usize] = CTRL_C;
    tcsetattr(io::stdin(), SetArg::TCSADRAIN, &hidden)?;
    let length = write!(io::stderr(), "{prompt}").and_then(|()| io::stdin().read(&mut line));
    tcsetattr(io::stdin(), SetArg::TCSADRAIN, &original)?;
    writeln!(io::stderr())?;
    let text = line[..length?]
        .strip_suffix(b"\n")
        .filter(|it| !it.is_empty());
    Ok(text.map(|it| String::from_utf8_lossy(it).into_owned()))
}

impl Drop for Settings {
    fn drop(&mut self) {
        restore(&self.0);
    }
}

fn restore(saved: &Mutex<SavedState>) {
    let mut saved = lock(saved);
    if std::mem::take(&mut saved.has_screen) {
        // A terminal that has been closed needs no restoring.
        let _ = io::stdout().write_all(LEAVE_ALT_SCREEN);
        let _ = io::stdout().flush();
    }
    // In the background another program owns the terminal, and changing it would stop this process.
    if tcgetpgrp(io::stdin()).is_ok_and(|group| group == getpgrp()) {
        let _ = tcsetattr(io::stdin(), SetArg::TCSADRAIN, &saved.original);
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
