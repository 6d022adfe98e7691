//! A keyed ring of three boards, and a fourth host with a shell that has an S3 key.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use roundel_test_support::lab::node::{self, Node};
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::process::{Process, bound_command};
use roundel_test_support::wait;

use crate::ROUNDEL;
use crate::client::{installed, script};

/// Deadline for one shell script, long enough for a debug build on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(240);
/// Boards in the ring. This is also the index of the clients' host.
const BOARDS: usize = 3;

/// The ring and the clients' host.
pub struct Site<'a> {
    lab: &'a Lab,
    /// The boards. `AWS_ENDPOINT_URL` names the first.
    pub nodes: Vec<Node<'a>>,
}

impl<'a> Site<'a> {
    /// Builds a LAN for [`Site::start`].
    pub fn lab(test: &str) -> Lab {
        Lab::new(ROUNDEL, test, BOARDS + 1)
    }

    /// Starts the boards with this configuration, and creates an S3 key from the clients' host.
    pub fn start(lab: &'a Lab, settings: &str) -> Self {
        let key = format!("roundel-key-1 0 {}\n", "07".repeat(32));
        let folders = (1..=BOARDS).map(|number| format!("data{number}"));
        for folder in folders.chain(["home".to_owned()]) {
            let folder = lab.directory().join(folder);
            fs::create_dir(&folder).unwrap();
            fs::write(folder.join("cluster.key"), &key).unwrap();
        }
        for number in 1..=BOARDS {
            fs::write(lab.directory().join(format!("n{number}.toml")), settings).unwrap();
        }
        let nodes = ring::form(lab, 0..BOARDS);
        let site = Site { lab, nodes };
        site.finish(site.spawn_shell("roundel key s3 --key cluster.key >s3.env"));
        site
    }

    /// Runs a shell script on the clients' host, and returns its standard output.
    ///
    /// # Panics
    /// If a command of the script fails.
    pub fn run(&self, commands: &str) -> String {
        self.finish(self.spawn(commands))
    }

    /// Like [`Site::run`], in the background.
    pub fn spawn(&self, commands: &str) -> Process {
        // A client without a key would look for one elsewhere.
        let check = ": \"${AWS_ACCESS_KEY_ID:?}\" \"${AWS_ENDPOINT_URL:?}\"";
        self.spawn_shell(&format!("eval \"$(cat s3.env)\"\n{check}\n{commands}"))
    }

    /// Waits for a script to succeed, and returns its standard output.
    pub fn finish(&self, mut script: Process) -> String {
        let status = script.wait_exit(TIMEOUT);
        let output = script.stdout();
        assert!(status.success(), "{status}:\n{output}{}", script.log());
        output
    }

    /// Starts a killed board again, with its data.
    pub fn restart(&mut self, board: usize) {
        self.nodes[board] = Node::start(self.lab, board);
    }

    /// Returns the bytes of the files in which a board stores large blocks.
    pub fn block_bytes(&self, board: usize) -> u64 {
        let large = format!("data{}/store/large", board + 1);
        let entries = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten();
        let files = entries(self.lab.directory().join(large)).flat_map(|it| entries(it.path()));
        files.flat_map(|it| it.metadata()).map(|it| it.len()).sum()
    }

    /// Waits until the bytes of every board's blocks satisfy `condition`.
    pub fn wait_for_blocks(&self, what: &str, condition: impl Fn(u64) -> bool) -> Duration {
        let check = || {
            let bytes: Vec<_> = (0..BOARDS).map(|board| self.block_bytes(board)).collect();
            let holds = bytes.iter().copied().all(&condition);
            holds.then_some(()).ok_or_else(|| format!("{bytes:?}"))
        };
        wait::until_timed(what, TIMEOUT, check).1
    }

    /// Starts a shell in which `check MODULE NAME...` runs the Python checks of this directory.
    fn spawn_shell(&self, commands: &str) -> Process {
        let home = self.lab.directory().join("home");
        let urls = self
            .nodes
            .iter()
            .map(|it| format!("http://{}", it.endpoint()));
        let functions = "roundel() { \"$ROUNDEL\" \"$@\"; }\n\
                         check() { \"$PYTHON\" -B -u -m \"$@\"; }\n";
        let mut command = bound_command("sh");
        command
            .args(["-euc", &format!("{functions}set -x\n{commands}")])
            .current_dir(&home)
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env("LANG", "C.UTF-8")
            .env("HOME", &home)
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .env("ROUNDEL", node::binary(ROUNDEL))
            .env("ROUNDEL_NODE", self.nodes[0].endpoint().to_string())
            .env("BOARD_URLS", urls.collect::<Vec<_>>().join(" "))
            .env("PYTHON", installed("venv/bin/python"))
            .env("PYTHONPATH", script("s3"));
        let agent = self.lab.board(BOARDS).agent();
        agent.run(move || Process::spawn(&mut command))
    }
}
