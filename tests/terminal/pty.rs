//! Runs a program on a pseudo-terminal: types input, reads output and checks the terminal settings
//! afterwards.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::process::{Child, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::pty::{Winsize, openpty};
use nix::sys::signal::{Signal, kill};
use nix::sys::termios::{LocalFlags, Termios, tcgetattr};
use nix::unistd::Pid;
use roundel_test_support::process::bound_command;
use roundel_test_support::wait::until;

use crate::ROUNDEL;
use crate::board::{DEADLINE, NODE_ADDRESS};

/// A child process attached to a pseudo-terminal.
pub struct Pty {
    child: Child,
    /// The test's side. Bytes written here are the program's input.
    master: File,
    /// The program's side, kept open so that its settings can be read after the program exits.
    slave: OwnedFd,
    before: Termios,
    output: Arc<Mutex<Vec<u8>>>,
}

impl Pty {
    /// Starts a roundel subcommand on a terminal of `size` (columns, rows).
    pub fn start(args: &[&str], size: (u16, u16), variables: &[(&str, &str)]) -> Self {
        Pty::start_program(ROUNDEL, args, size, variables)
    }

    /// Like [`Pty::start`], for any program.
    pub fn start_program(
        program: &str,
        args: &[&str],
        size: (u16, u16),
        variables: &[(&str, &str)],
    ) -> Self {
        let winsize = Winsize {
            ws_col: size.0,
            ws_row: size.1,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        let pty = openpty(Some(&winsize), None).expect("there are pseudo-terminals");
        let before = tcgetattr(&pty.slave).expect("it is a terminal");
        let end = || Stdio::from(pty.slave.try_clone().expect("there are descriptors"));
        let mut command = bound_command("setsid");
        command
            .args(["--ctty", program])
            .args(args)
            .env("ROUNDEL_NODE", NODE_ADDRESS)
            .env("TERM", "xterm-256color")
            .env_remove("NO_COLOR")
            .env_remove("COLUMNS")
            .envs(variables.iter().copied())
            .stdin(end())
            .stdout(end())
            .stderr(end());
        let child = command
            .spawn()
            .expect("setpriv and setsid run (util-linux)");
        let master = File::from(pty.master);
        let output = Arc::new(Mutex::new(Vec::new()));
        let (mut from, into) = (
            master.try_clone().expect("there are descriptors"),
            output.clone(),
        );
        std::thread::spawn(move || {
            let mut bytes = [0; 4_096];
            // The read fails once the test closes the slave side.
            while let Ok(read @ 1..) = from.read(&mut bytes) {
                into.lock()
                    .expect("no reader panics")
                    .extend(&bytes[..read]);
            }
        });
        Pty {
            child,
            master,
            slave: pty.slave,
            before,
            output,
        }
    }

    /// Returns all output so far, including escape sequences.
    pub fn output(&self) -> String {
        let bytes = self.output.lock().expect("no reader panics");
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Waits until the output contains all of `texts`.
    pub fn wait_for_output(&self, texts: &[&str]) {
        self.wait_for_output_after(0, texts);
    }

    /// Waits until the output after its first `bytes` bytes contains all of `texts`.
    pub fn wait_for_output_after(&self, bytes: usize, texts: &[&str]) {
        until("it is shown", DEADLINE, || {
            let output = self.output();
            let new = &output[bytes..];
            match texts.iter().find(|text| !new.contains(**text)) {
                None => Ok(()),
                Some(text) => Err(format!("{text:?} is not in {new:?}")),
            }
        });
    }

    /// Returns the current contents of the screen.
    pub fn screen(&self) -> String {
        screen(&self.output())
    }

    /// Waits until all of `texts` are on the screen.
    pub fn wait_for_screen(&self, texts: &[&str]) {
        until("it is on the screen", DEADLINE, || {
            let screen = self.screen();
            match texts.iter().find(|text| !screen.contains(**text)) {
                None => Ok(()),
                Some(text) => Err(format!("{text:?} is not in\n{screen}")),
            }
        });
    }

    pub fn type_text(&mut self, text: &str) {
        self.master
            .write_all(text.as_bytes())
            .expect("the terminal takes it");
    }

    /// Types once a line editor reads the terminal. Until then the kernel interprets Ctrl-C and
    /// Ctrl-D, and the editor never sees them.
    pub fn type_at_prompt(&mut self, text: &str) {
        until("the terminal is in raw mode", DEADLINE, || {
            let settings = tcgetattr(&self.slave).expect("it is a terminal");
            match settings.local_flags.contains(LocalFlags::ICANON) {
                true => Err(self.output()),
                false => Ok(()),
            }
        });
        self.type_text(text);
    }

    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(i32::try_from(self.child.id()).expect("a process id"));
        kill(pid, signal).expect("it is our child");
    }

    /// Waits for the program to exit and asserts that it restored the terminal settings. Returns
    /// its status and output.
    pub fn wait_for_exit(mut self) -> (ExitStatus, String) {
        let mut status = None;
        until("it ends", DEADLINE, || {
            status = self.child.try_wait().expect("it is our child");
            status.map(|_| ()).ok_or_else(|| "it runs".to_owned())
        });
        let after = tcgetattr(&self.slave).expect("it is a terminal");
        assert_eq!(after.local_flags, self.before.local_flags);
        assert_eq!(after.input_flags, self.before.input_flags);
        assert_eq!(after.output_flags, self.before.output_flags);
        // The reader thread may not have received the last output yet.
        let mut length = usize::MAX;
        until("the reader is done", DEADLINE, || {
            std::thread::park_timeout(Duration::from_millis(50));
            let before = std::mem::replace(&mut length, self.output().len());
            match before == length {
                true => Ok(()),
                false => Err("more came".to_owned()),
            }
        });
        (status.expect("it ended"), self.output())
    }
}

/// Renders output as a screen. Cursor positioning is applied, and colour sequences are ignored.
fn screen(output: &str) -> String {
    let mut rows: Vec<Vec<char>> = Vec::new();
    let (mut row, mut column) = (0, 0);
    let mut rest = output.chars();
    while let Some(c) = rest.next() {
        if c != '\u{1b}' {
            if rows.len() <= row {
                rows.resize(row + 1, Vec::new());
            }
            if rows[row].len() <= column {
                rows[row].resize(column + 1, ' ');
            }
            rows[row][column] = c;
            column += 1;
            continue;
        }
        let sequence: String = rest
            .by_ref()
            .take_while(|c| !c.is_ascii_alphabetic())
            .collect();
        // `take_while` consumes the final letter. Only a sequence with exactly two numbers can
        // position the cursor.
        let position = sequence
            .strip_prefix('[')
            .and_then(|text| text.split_once(';'));
        let position =
            position.and_then(|(r, c)| Some((r.parse::<usize>().ok()?, c.parse().ok()?)));
        if let (Some((to_row, to_column)), true) =
            (position, is_cursor_position(output, rest.as_str()))
        {
            let to_column: usize = to_column;
            (row, column) = (to_row.saturating_sub(1), to_column.saturating_sub(1));
        }
    }
    let lines: Vec<String> = rows
        .into_iter()
        .map(|row| row.into_iter().collect())
        .collect();
    lines.join("\n")
}

/// Whether the escape sequence just before `rest` ends with `H` (cursor position).
fn is_cursor_position(output: &str, rest: &str) -> bool {
    output[..output.len() - rest.len()].ends_with('H')
}
