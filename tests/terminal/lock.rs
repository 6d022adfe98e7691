//! `roundel lock` as a job of a shell: in the foreground, in the background and in a pipeline.

use roundel_test_support::namespace::alone;

use crate::ROUNDEL;
use crate::board::Board;
use crate::pty::Pty;

/// Says a word, reads a line from the terminal and says that. No answer is in what was typed.
const ASK: &str = "sh -c 'echo in-$((6*7)) >/dev/tty; read a </dev/tty; echo got-$a >/dev/tty'";

/// Types a line into a shell with job control, and waits until its command is in.
fn typed(line: &str, test: impl FnOnce(&mut Pty) + Send) {
    alone(|| {
        let _board = Board::start("attic", 38_400);
        let variables = [("R", ROUNDEL), ("HISTFILE", "")];
        let mut shell = Pty::start_program("bash", &["--norc", "-i"], (200, 30), &variables);
        shell.types(&format!("{line}\n"));
        shell.shows(&["in-42"]);
        test(&mut shell);
        shell.types("$R lock a -- echo free-$((2+3))\n");
        shell.shows(&["free-5"]);
    });
}

fn answer(shell: &mut Pty) {
    shell.types("hello\n");
    shell.shows(&["got-hello"]);
}

fn suspend(shell: &mut Pty) {
    shell.types("\x1a");
    shell.shows(&["is not suspended"]);
}

#[test]
fn ctrl_z_leaves_no_lock_with_a_command_that_stands_still() {
    typed(&format!("$R lock a -- {ASK}"), |shell| {
        suspend(shell);
        answer(shell);
    });
}

#[test]
fn ctrl_z_leaves_no_command_without_somebody_who_renews_its_lock() {
    let line = "true | $R lock a -- sh -c 'echo in-$((6*7)); exec sleep 60'; echo ended-$?";
    typed(line, |shell| {
        suspend(shell);
        shell.types("\x03");
        shell.shows(&["ended-130"]);
    });
}

#[test]
fn a_command_in_a_pipeline_gets_the_terminal_when_it_asks() {
    typed(&format!("true | $R lock a -- {ASK}"), answer);
}

#[test]
fn a_job_in_the_background_leaves_the_terminal_to_the_shell() {
    typed(&format!("$R lock a -- {ASK} &"), |shell| {
        shell.shows(&["type `fg`"]);
        shell.types("echo mine-$((1+1)); fg\n");
        shell.shows(&["mine-2"]);
        answer(shell);
    });
}

#[test]
fn ctrl_c_ends_a_detached_process_although_the_command_exits_by_itself() {
    let trap = r#"trap \"echo gone-\$((4+4)); exit\" TERM"#;
    let detached = format!(r#"setsid sh -c "{trap}; echo in-\$((6*7)); sleep 60 & wait""#);
    let line =
        format!("$R lock a -- sh -c 'trap \"exit 1\" INT; {detached} & wait'; echo ended-$?");
    typed(&line, |shell| {
        shell.types("\x03");
        shell.shows(&["gone-8", "ended-1"]);
    });
}

#[test]
fn the_command_of_a_watch_reads_the_terminal_and_ctrl_c_ends_the_watch() {
    let line = format!("$R put strong/a 1; $R watch strong/ -- {ASK}");
    typed(&line, |shell| {
        answer(shell);
        shell.types("\x03");
        shell.shows(&["^C"]);
        shell.types("echo ended-$?\n");
        shell.shows(&["ended-130"]);
    });
}
