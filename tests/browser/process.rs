//! Board processes for the browser tests, each with its own data directory, and calls to them.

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

/// Timeout for every wait, long enough for a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(20);
const FIRST_PORT: u16 = 38_400;

/// A board process and its settings.
pub struct Board {
    /// The process, unless it was killed.
    daemon: Option<Daemon>,
    name: String,
    port: u16,
    directory: PathBuf,
    discovery: bool,
    interface: &'static str,
    /// Whether the configuration has `open = true`.
    open: bool,
    /// Possibly invalid lines at the start of the configuration. If set, the board runs with
    /// `--tolerant`.
    extra_config: Option<&'static str>,
    /// The owner code on the board's SD card, if it simulates one.
    owner_code: Option<&'static str>,
    /// A directory to overlay on the root, if the board simulates running from an image.
    layer: Option<PathBuf>,
}

/// Runs a program with a directory overlaid on the root. Writes below the board's own directory
/// persist, as on a data partition.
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

/// The boards of one test, with a common cluster name.
pub struct Ring {
    boards: Vec<Board>,
    directory: TempDir,
}

impl Ring {
    /// Starts boards with these names and waits until they form one ring.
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

    /// Starts a single board on `interface`. With a cluster key, unauthenticated clients may only
    /// read.
    pub fn on_interface(interface: &'static str, name: &str, key: Option<[u8; 32]>) -> Ring {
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

    /// Starts boards on `interface` that have this owner code on their SD cards.
    pub fn with_owner_code(interface: &'static str, names: &[&str], code: &'static str) -> Ring {
        let mut ring = Ring::of(&[]);
        for name in names {
            ring.add_with_owner_code(interface, name, code);
        }
        ring.settle(names.len());
        ring
    }

    /// Starts a single board that runs from the image files in `layer`.
    pub fn from_image(name: &str, layer: &Path) -> Ring {
        let mut ring = Ring::of(&[]);
        let mut board = ring.board_named(name, true);
        board.layer = Some(layer.to_owned());
        board.start();
        ring.boards.push(board);
        ring.settle(1);
        ring
    }

    /// Starts another board with an owner code, without waiting for it.
    pub fn add_with_owner_code(&mut self, interface: &'static str, name: &str, code: &'static str) {
        let mut board = self.board_named(name, true);
        board.interface = interface;
        board.owner_code = Some(code);
        board.start();
        self.boards.push(board);
    }

    /// Starts a single board with `open = true`.
    pub fn open(name: &str) -> Ring {
        let mut ring = Ring::of(&[]);
        let mut board = ring.board_named(name, true);
        board.open = true;
        board.start();
        ring.boards.push(board);
        ring.settle(1);
        ring
    }

    /// Starts a single board with `--tolerant`, whose configuration begins with these possibly
    /// invalid lines.
    pub fn tolerant(name: &str, extra_config: &'static str) -> Ring {
        let mut ring = Ring::of(&[]);
        ring.add_configured(name, extra_config);
        ring.settle(1);
        ring
    }

    /// Starts another such board, without waiting for it.
    pub fn add_configured(&mut self, name: &str, extra_config: &'static str) {
        let mut board = self.board_named(name, true);
        board.extra_config = Some(extra_config);
        board.start();
        self.boards.push(board);
    }

    /// Starts another board, without waiting for it.
    pub fn add(&mut self, name: &str) {
        self.start_board(name, true);
    }

    /// Starts another board with discovery disabled.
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
            extra_config: None,
            owner_code: None,
            layer: None,
        }
    }

    /// Waits until every running board reports `boards` live members.
    pub fn settle(&self, boards: usize) {
        for board in self.boards.iter().filter(|board| board.daemon.is_some()) {
            until(
                &format!("{boards} boards at {}", board.name),
                DEADLINE,
                || {
                    let nodes = board.nodes().ok_or("it does not answer")?;
                    let is_healthy =
                        |node: &&Value| node["standing"] == "member" && node["alive"] == true;
                    match nodes.iter().filter(is_healthy).count() == boards {
                        true => Ok(()),
                        false => Err(format!("{nodes:?}")),
                    }
                },
            );
        }
    }

    pub fn boards(&self) -> &[Board] {
        &self.boards
    }

    pub fn board(&mut self, number: usize) -> &mut Board {
        &mut self.boards[number]
    }
}

impl Board {
    pub fn start(&mut self) {
        fs::create_dir_all(&self.directory).expect("the directory is ours");
        let config = format!(
            "{2}open = {1}\n[ssdp]\nlisten = {0}\nsearch = {0}\nadvertise = {0}\n",
            self.discovery,
            self.open,
            self.extra_config.unwrap_or_default()
        );
        let path = self.directory.join("config.toml");
        fs::write(&path, config).expect("the directory is ours");
        let card = self.owner_code.map(|code| {
            let card = self.directory.join("owner-code.txt");
            fs::write(&card, code).expect("the directory is ours");
            card
        });
        let mut launch = Launch::new(ROUNDEL, self.data_dir())
            .cluster("home")
            .name(&self.name)
            .interface(self.interface)
            .port(self.port)
            .option("--config", path)
            .optional("--owner-code", card)
            .args(self.extra_config.map(|_| "--tolerant"));
        if let Some(layer) = &self.layer {
            launch = launch
                .wrapper(["unshare", "--mount", "--propagation", "private"])
                .wrapper(["sh", "-euc", OVERLAY, "sh"])
                .wrapper([layer, &self.directory]);
        }
        self.daemon = Some(launch.spawn(DEADLINE));
    }

    /// Kills the process, as a power cut would.
    pub fn kill(&mut self) {
        self.daemon.take().expect("it runs").kill();
    }

    /// Starts a new board with an empty disk at the same address.
    pub fn replace(&mut self, name: &str) {
        self.kill();
        self.name = name.to_owned();
        self.directory.set_extension(name);
        self.start();
    }

    pub fn signal(&self, signal: Signal) {
        self.daemon.as_ref().expect("it runs").signal(signal);
    }

    /// A client of the board.
    pub fn client(&self) -> Client {
        Client::new(self.address(), DEADLINE)
    }

    /// Returns the URL of the board's page.
    pub fn page(&self) -> String {
        format!("http://{}/presentation", self.address())
    }

    /// Returns the URL of one view of the page.
    pub fn view(&self, name: &str) -> String {
        format!("{}#/{name}", self.page())
    }

    pub fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.port).into()
    }

    pub fn data_dir(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// Returns the board's log so far.
    pub fn log(&self) -> String {
        self.daemon.as_ref().expect("it runs").log()
    }

    /// Returns the nodes of `get_cluster_state`, or `None` if the call fails.
    pub fn nodes(&self) -> Option<Vec<Value>> {
        let state = self.call("get_cluster_state", json!({})).ok()?;
        state["cluster"]["nodes"].as_array().cloned()
    }

    /// Calls a JSON-RPC method.
    ///
    /// # Errors
    /// The JSON-RPC error object, or null if there is no response.
    pub fn call(&self, method: &str, params: Value) -> Result<Value, Value> {
        let answer = self.client().try_call(method, params);
        answer.unwrap_or(Err(Value::Null))
    }
}
