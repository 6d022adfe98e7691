//! `roundel lock` as a job of a shell: in the foreground, in the background and in a pipeline.

use std::path::Path;
use std::time::Duration;

use roundel_test_support::namespace::isolated;
use roundel_test_support::wait;

use crate::ROUNDEL;
use crate::board::{Board, roundel};
use crate::pty::Pty;

/// Prints a marker, then reads a line from the terminal and echoes it. The expected outputs do not
/// occur in the command's text, which the terminal also shows.
const PROMPT: &str = "sh -c 'echo in-$((6*7)) >/dev/tty; read a </dev/tty; echo got-$a >/dev/tty'";

/// Types `line` into a shell with job control and runs `test` once the command has started. Then
/// checks that the lock is free.
fn with_job(line: &str, test: impl FnOnce(&mut Pty) + Send) {
    isolated(|| {
        let _board = Board::start("attic", 38_400);
        let variables = [("R", ROUNDEL), ("HISTFILE", "")];
        let mut shell = Pty::start_program("bash", &["--norc", "-i"], (200, 30), &variables);
        shell.type_text(&format!("{line}\n"));
        shell.wait_for_output(&["in-42"]);
        test(&mut shell);
        shell.type_at_prompt("$R lock a -- echo free-$((2+3))\n");
        shell.wait_for_output(&["free-5"]);
    });
}

fn answer_prompt(shell: &mut Pty) {
    shell.type_text("hello\n");
    shell.wait_for_output(&["got-hello"]);
}

/// Presses Ctrl-Z until it is refused. The SIGCONT that follows the handover of the terminal
/// discards a SIGTSTP of the same moment, which is then ignored without the message.
fn suspend(shell: &mut Pty) {
    let refused = wait::poll(Duration::from_secs(30), Duration::from_millis(500), || {
        let output = shell.output();
        if output.contains("cannot be suspended") {
            return Ok(());
        }
        shell.type_text("\x1a");
        Err(output)
    });
    refused.expect("Ctrl-Z is refused");
}

#[test]
fn ctrl_z_does_not_suspend_command_holding_lock() {
    with_job(&format!("$R lock a -- {PROMPT}"), |shell| {
        suspend(shell);
        answer_prompt(shell);
    });
}

#[test]
fn ctrl_z_does_not_suspend_lock_renewal_in_pipeline() {
    let line = "true | $R lock a -- sh -c 'echo in-$((6*7)); exec sleep 60'; echo ended-$?";
    with_job(line, |shell| {
        suspend(shell);
        shell.type_text("\x03");
        shell.wait_for_output(&["ended-130"]);
    });
}

#[test]
fn command_in_pipeline_can_read_terminal() {
    with_job(&format!("true | $R lock a -- {PROMPT}"), answer_prompt);
}

#[test]
fn background_job_leaves_terminal_to_shell() {
    with_job(&format!("$R lock a -- {PROMPT} &"), |shell| {
        shell.wait_for_output(&["type `fg`"]);
        shell.type_text("echo mine-$((1+1)); fg\n");
        shell.wait_for_output(&["mine-2"]);
        answer_prompt(shell);
    });
}

#[test]
fn ctrl_c_kills_detached_process_when_command_exits() {
    let trap = r#"trap \"echo gone-\$((4+4)); exit\" TERM"#;
    let detached = format!(r#"setsid sh -c "{trap}; echo in-\$((6*7)); sleep 60 & wait""#);
    let line =
        format!("$R lock a -- sh -c 'trap \"exit 1\" INT; {detached} & wait'; echo ended-$?");
    with_job(&line, |shell| {
        shell.type_text("\x03");
        shell.wait_for_output(&["gone-8", "ended-1"]);
    });
}

#[test]
fn watch_command_reads_terminal_and_ctrl_c_ends_watch() {
    let line = format!("$R put strong/a 1; $R watch strong/ -- {PROMPT}");
    with_job(&line, |shell| {
        answer_prompt(shell);
        shell.type_text("\x03");
        shell.wait_for_output(&["^C"]);
        shell.type_at_prompt("echo ended-$?\n");
        shell.wait_for_output(&["ended-130"]);
    });
}

/// The signal and the command's exit reach `watch` in either order, hence the repetitions.
#[test]
fn ctrl_c_kills_detached_process_when_watch_command_exits() {
    isolated(|| {
        let _board = Board::start("attic", 38_400);
        assert_eq!(roundel(&["put", "strong/a", "1"]).0, 0);
        let script = "trap 'exit 3' INT; sleep 60 & trap \"kill -9 $!\" EXIT; \
                      setsid -f sh -c 'echo $$ started; exec sleep 60'; wait";
        for _ in 0..40 {
            let arguments = ["watch", "strong/", "--", "sh", "-c", script];
            let mut watch = Pty::start(&arguments, (200, 30), &[]);
            watch.wait_for_output(&["started"]);
            watch.type_text("\x03");
            let (_, shown) = watch.wait_for_exit();
            let id: u32 = shown.split(' ').next().unwrap().parse().expect(&shown);
            assert!(!Path::new(&format!("/proc/{id}")).exists(), "{shown}");
        }
    });
}
