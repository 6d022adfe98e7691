//! Runs third-party programs on a lab host, either to completion or in the background.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roundel_test_support::lab::node::{Node, StartOptions};
use roundel_test_support::lab::{Board, Lab};
use roundel_test_support::process::bound_command;
use roundel_test_support::wait;
use serde_json::Value;

/// Deadline for any operation of a control point.
pub const TIMEOUT: Duration = Duration::from_secs(15);

/// Returns async-upnp-client's program: the one that `tests/install.sh` installs, or else the one
/// on the PATH.
pub fn upnp_client() -> String {
    let installed = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/venv/bin/upnp-client");
    match installed.exists() {
        true => installed.display().to_string(),
        false => "upnp-client".to_owned(),
    }
}

/// Returns the path of a program or library that `tests/install.sh` installs under `target/`.
pub fn installed(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("target");
    path.join(name).display().to_string()
}

/// Returns the path of a script in this directory.
pub fn script(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/control_point");
    path.join(name).display().to_string()
}

/// Returns the URL of a board's device description.
pub fn location(node: &Node) -> String {
    format!("http://{}/description.xml", node.endpoint())
}

/// Runs `upnp-client --strict` and returns its stdout followed by its stderr.
pub fn run_strict_client(board: &Board, arguments: &[&str]) -> String {
    board.output(&upnp_client(), &[&["--strict"], arguments].concat())
}

/// Starts a board that uses only the loopback interface.
pub fn start_on_loopback(lab: &Lab) -> Node<'_> {
    let start = StartOptions {
        interface: Some("lo"),
        ..StartOptions::on(0)
    };
    let mut node = Node::spawn(lab, 0, start);
    node.wait_ready();
    node
}

/// Parses the lines of `text` that are JSON objects.
pub fn json_lines(text: &str) -> Vec<Value> {
    let lines = text.lines().filter(|line| line.starts_with('{'));
    lines
        .map(|line| serde_json::from_str(line).expect("a line of JSON"))
        .collect()
}

/// A program that runs in the background. Terminated on drop.
pub struct BackgroundProgram {
    child: Child,
    output: PathBuf,
}

impl BackgroundProgram {
    /// Starts `program` on a host. Its output goes to a file in the lab's directory.
    pub fn start(lab: &Lab, board: usize, name: &str, program: &str, arguments: &[&str]) -> Self {
        let output = lab.directory().join(format!("{name}.txt"));
        let file = File::create(&output).expect("the lab's directory is there");
        let errors = file.try_clone().expect("a file can be shared");
        let mut command = bound_command(program);
        command
            .args(arguments)
            .env("PYTHONUNBUFFERED", "1")
            .stdin(Stdio::null())
            .stdout(file)
            .stderr(errors);
        let child = lab.board(board).agent().run(move || command.spawn());
        let child = child.expect("setpriv runs (util-linux)");
        BackgroundProgram { child, output }
    }

    /// Returns the output so far.
    pub fn output(&self) -> String {
        fs::read_to_string(&self.output).unwrap_or_default()
    }

    /// Waits until the output satisfies `condition`, and returns the time taken.
    pub fn wait_until(&self, what: &str, condition: impl Fn(&str) -> bool) -> Duration {
        let check = || match self.output() {
            output if condition(&output) => Ok(()),
            output => Err(format!("it said {output}")),
        };
        wait::until_timed(what, TIMEOUT, check).1
    }
}

impl Drop for BackgroundProgram {
    fn drop(&mut self) {
        // The program may have exited already. Use SIGTERM, because a shell may have made it ignore
        // SIGINT.
        let _ = kill(Pid::from_raw(self.child.id() as i32), Signal::SIGTERM);
        let _ = self.child.wait();
    }
}
