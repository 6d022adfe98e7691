//! Boards of a test: processes on `lo` with a data directory each, and calls to them.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::signal::Signal;
use roundel::security::key::ClusterKey;
use roundel_test_support::client::Client;
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::wait::until;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::ROUNDEL;

/// Everything here is done within this, even on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(20);
const FIRST_PORT: u16 = 38_400;

/// A board.
pub struct Board {
    /// The process, unless it was killed.
    daemon: Option<Daemon>,
    name: String,
    port: u16,
    directory: PathBuf,
    discovery: bool,
    interface: &'static str,
    /// Its configuration says `open = true`.
    open: bool,
    /// What is wrong with its configuration, which it tolerates.
    wrong: Option<&'static str>,
    /// The code that is written on its card, if it runs from one.
    card: Option<&'static str>,
    /// What its image lays over the root, if it runs from one.
    layer: Option<PathBuf>,
}

/// Runs a program where the files of a folder lie over the root. It keeps what it writes below its
/// own folder, as on a data partition.
const OVERLAY: &str = r#"
layer=$1 own=$2 over=$2/over; shift 2
mkdir -p "$over"
mount -t tmpfs none "$over"
mkdir "$over/upper" "$over/work" "$over/root"
cp -a "$layer/." "$over/upper/"
mount -t overlay overlay -o "lowerdir=/,upperdir=$over/upper,workdir=$over/work" "$over/root"
for folder in "$own" "$(dirname "$4")"; do
    mkdir -p "$over/root$folder"
    mount --bind "$folder" "$over/root$folder"
done
mount --rbind /proc "$over/root/proc"
exec chroot "$over/root" "$@"
"#;

/// Some boards of one cluster.
pub struct Ring {
    boards: Vec<Board>,
    directory: TempDir,
}

impl Ring {
    /// Boards of these names, all members of one ring.
    pub fn of(names: &[&str]) -> Ring {
        let directory = tempfile::tempdir().expect("there is room for data");
        let mut ring = Ring {
            boards: Vec::new(),
            directory,
        };
        for name in names {
            ring.add(name);
        }
        ring.settle(names.len());
        ring
    }

    /// One board on that interface, a member of a ring of its own. With a key strangers may only
    /// read.
    pub fn reached_by(interface: &'static str, name: &str, key: Option<[u8; 32]>) -> Ring {
        let directory = tempfile::tempdir().expect("there is room for data");
        if let Some(key) = key {
            let data = directory.path().join("0/data");
            fs::create_dir_all(&data).expect("the directory is ours");
            let text = ClusterKey::new(1, key).to_text();
            fs::write(data.join("cluster.key"), text).expect("the directory is ours");
        }
        let mut ring = Ring {
            boards: Vec::new(),
            directory,
        };
        let mut board = ring.board_named(name, true);
        board.interface = interface;
        board.start();
        ring.boards.push(board);
        ring.settle(1);
        ring
    }

    /// Boards that run from cards with this code, on that interface.
    pub fn of_cards(interface: &'static str, names: &[&str], code: &'static str) -> Ring {
        let mut ring = Ring::of(&[]);
        for name in names {
            ring.add_card(interface, name, code);
        }
        ring.settle(names.len());
        ring
    }

    /// One board that runs from an image, whose files lie in that folder.
    pub fn of_image(name: &str, layer: &Path) -> Ring {
        let mut ring = Ring::of(&[]);
        let mut board = ring.board_named(name, true);
        board.layer = Some(layer.to_owned());
        board.start();
        ring.boards.push(board);
        ring.settle(1);
        ring
    }

    /// Starts one more of them, and does not wait for it.
    pub fn add_card(&mut self, interface: &'static str, name: &str, code: &'static str) {
        let mut board = self.board_named(name, true);
        board.interface = interface;
        board.card = Some(code);
        board.start();
        self.boards.push(board);
    }

    /// One board that is open to everyone.
    pub fn open(name: &str) -> Ring {
        let mut ring = Ring::of(&[]);
        let mut board = ring.board_named(name, true);
        board.open = true;
        board.start();
        ring.boards.push(board);
        ring.settle(1);
        ring
    }

    /// One board whose configuration begins with this, which may be wrong.
    pub fn tolerant(name: &str, wrong: &'static str) -> Ring {
        let mut ring = Ring::of(&[]);
        let mut board = ring.board_named(name, true);
        board.wrong = Some(wrong);
        board.start();
        ring.boards.push(board);
        ring.settle(1);
        ring
    }

    /// Starts one more board, and does not wait for it.
    pub fn add(&mut self, name: &str) {
        self.start_board(name, true);
    }

    /// Starts one more board that neither looks for others nor is found by them.
    pub fn add_alone(&mut self, name: &str) {
        self.start_board(name, false);
    }

    fn start_board(&mut self, name: &str, discovery: bool) {
        let mut board = self.board_named(name, discovery);
        board.start();
        self.boards.push(board);
    }

    fn board_named(&self, name: &str, discovery: bool) -> Board {
        let number = self.boards.len();
        Board {
            daemon: None,
            name: name.to_owned(),
            port: FIRST_PORT + u16::try_from(number).expect("there are few boards"),
            directory: self.directory.path().join(number.to_string()),
            discovery,
            interface: "lo",
            open: false,
            wrong: None,
            card: None,
            layer: None,
        }
    }

    /// Waits until so many boards are members and all of them say so.
    pub fn settle(&self, boards: usize) {
        for board in self.boards.iter().filter(|board| board.daemon.is_some()) {
            until(
                &format!("{boards} boards at {}", board.name),
                DEADLINE,
                || {
                    let nodes = board.nodes().ok_or("it does not answer")?;
                    let well =
                        |node: &&Value| node["standing"] == "member" && node["alive"] == true;
                    match nodes.iter().filter(well).count() == boards {
                        true => Ok(()),
                        false => Err(format!("{nodes:?}")),
                    }
                },
            );
        }
    }

    /// All of them.
    pub fn boards(&self) -> &[Board] {
        &self.boards
    }

    /// A board by its number.
    pub fn board(&mut self, number: usize) -> &mut Board {
        &mut self.boards[number]
    }
}

impl Board {
    /// Starts the process.
    pub fn start(&mut self) {
        fs::create_dir_all(&self.directory).expect("the directory is ours");
        let config = format!(
            "{2}open = {1}\n[ssdp]\nlisten = {0}\nsearch = {0}\nadvertise = {0}\n",
            self.discovery,
            self.open,
            self.wrong.unwrap_or_default()
        );
        let path = self.directory.join("config.toml");
        fs::write(&path, config).expect("the directory is ours");
        let card = self.card.map(|code| {
            let card = self.directory.join("owner-code.txt");
            fs::write(&card, code).expect("the directory is ours");
            card
        });
        let mut launch = Launch::new(ROUNDEL, self.data())
            .cluster("home")
            .name(&self.name)
            .interface(self.interface)
            .port(self.port)
            .option("--config", path)
            .optional("--owner-code", card)
            .args(self.wrong.map(|_| "--tolerant"));
        if let Some(layer) = &self.layer {
            launch = launch
                .wrapper(["unshare", "--mount", "--propagation", "private"])
                .wrapper(["sh", "-euc", OVERLAY, "sh"])
                .wrapper([layer, &self.directory]);
        }
        self.daemon = Some(launch.spawn(DEADLINE));
    }

    /// Ends the process as a power cut would.
    pub fn kill(&mut self) {
        self.daemon.take().expect("it runs").kill();
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) {
        self.daemon.as_ref().expect("it runs").signal(signal);
    }

    /// A client of the board.
    pub fn client(&self) -> Client {
        Client::new(self.at(), DEADLINE)
    }

    /// The board's page.
    pub fn page(&self) -> String {
        format!("http://{}/presentation", self.at())
    }

    /// Where it answers.
    pub fn at(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.port).into()
    }

    /// Where it keeps what it is given.
    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// What it has logged.
    pub fn log(&self) -> String {
        self.daemon.as_ref().expect("it runs").log()
    }

    /// The lines of its cluster's state; none when it does not answer.
    pub fn nodes(&self) -> Option<Vec<Value>> {
        let state = self.call("get_cluster_state", json!({})).ok()?;
        state["cluster"]["nodes"].as_array().cloned()
    }

    /// Calls a method.
    ///
    /// # Errors
    /// The error object, or null when nobody answers.
    pub fn call(&self, method: &str, params: Value) -> Result<Value, Value> {
        let answer = self.client().try_call(method, params);
        answer.unwrap_or(Err(Value::Null))
    }
}

/// Where artefacts are kept.
pub fn artefacts() -> PathBuf {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/browser");
    fs::create_dir_all(&path).expect("target is ours");
    path
}
