//! A panic while the terminal is in raw mode. The test binary restarts itself on a pseudo-terminal,
//! saves the terminal settings as `shell` does, changes them, and panics.

use nix::sys::termios::{SetArg, cfmakeraw, tcgetattr, tcsetattr};
use roundel::cli::output::terminal::Settings;

use crate::pty::Pty;

/// Environment variable that makes the child process panic.
const PANIC_VARIABLE: &str = "ROUNDEL_TERMINAL_PANICS";

#[test]
fn panic_restores_terminal_before_printing() {
    if std::env::var_os(PANIC_VARIABLE).is_some() {
        let _settings = Settings::keep().expect("a terminal");
        let mut raw = tcgetattr(std::io::stdin()).expect("a terminal");
        cfmakeraw(&mut raw);
        tcsetattr(std::io::stdin(), SetArg::TCSANOW, &raw).expect("a terminal");
        panic!("of the test's own");
    }
    let program = std::env::current_exe().expect("this program");
    let program = program.to_str().expect("a plain path");
    let name = "panic::panic_restores_terminal_before_printing";
    let args = ["--exact", name, "--nocapture", "--test-threads=1"];
    let pty = Pty::start_program(program, &args, (100, 30), &[(PANIC_VARIABLE, "1")]);
    let (status, shown) = pty.wait_for_exit();
    assert!(!status.success(), "{status}");
    // With its settings restored, the terminal adds a carriage return before each line feed.
    let message = &shown[shown.find("of the test's own").expect("the panic is told")..];
    assert!(message.starts_with("of the test's own\r\n"), "{shown:?}");
}
