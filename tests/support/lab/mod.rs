//! A LAN on one machine: a bridge in its own network namespace, and a namespace for each board with
//! an `eth0` on that bridge.
//!
//! Dropping a lab kills its processes and removes its namespaces. The next run cleans up after a
//! run that was killed. When a test fails, the logs are kept in `target/lan` and their last lines
//! are printed.

pub mod netns;
pub mod node;
pub mod ring;
pub mod router;
pub mod switch;
pub mod writer;

use std::cell::RefCell;
use std::ffi::OsString;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};

use self::netns::Agent;
use self::switch::{FaultPlan, Switch, open_port};

static LAB_COUNT: AtomicUsize = AtomicUsize::new(0);
static STALE_REMOVAL: Once = Once::new();
/// Lines of each log shown when a test fails.
const LOG_LINES_SHOWN: usize = 25;
/// Free bytes that `/dev/shm` needs for an in-memory lab, because a board keeps 5 % of its disk
/// free.
const MEMORY_FREE_MIN: u64 = 4 << 30;

/// A virtual LAN with its hosts, data directories and logs.
pub struct Lab {
    hub: String,
    hub_agent: Agent,
    boards: Vec<Board>,
    directory: PathBuf,
    /// The executable that the boards run.
    pub program: OsString,
    expected_errors: RefCell<Vec<String>>,
}

/// A host on the LAN: a network namespace with one interface.
pub struct Board {
    namespace: String,
    port: String,
    agent: Agent,
    address: Ipv4Addr,
}

impl Board {
    /// Returns the host's first IPv4 address.
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Returns the name of the host's network namespace.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the thread that runs in the host's namespace.
    pub fn agent(&self) -> &Agent {
        &self.agent
    }

    /// Starts another thread in the host's namespace, for long-running work.
    pub fn spawn_agent(&self) -> Agent {
        Agent::enter(&self.namespace)
    }

    /// Runs `ip` commands in the host's namespace, one per line.
    pub fn ip(&self, lines: &str) {
        netns::ip(Some(&self.namespace), lines);
    }

    /// Runs a program on the host to completion, and returns its stdout followed by its stderr.
    pub fn output(&self, program: &str, arguments: &[&str]) -> String {
        let mut command = Command::new(program);
        command.args(arguments);
        let output = self.agent.run(move || command.output());
        let output = output.unwrap_or_else(|error| {
            panic!("{program} runs ({error}); tests/install.sh installs it");
        });
        let both = [output.stdout, output.stderr].concat();
        String::from_utf8_lossy(&both).into_owned()
    }
}

impl Lab {
    /// Builds a LAN of `boards` hosts, with addresses from 10.77.0.1/16 upwards.
    ///
    /// `built` is the path of the program that Cargo built; see [`node::binary`].
    pub fn new(built: &str, test: &str, boards: usize) -> Self {
        let lab = Lab::unplugged(built, test, boards);
        lab.plug(0..boards);
        lab
    }

    /// Builds a LAN whose data directories are in memory, if enough is free. When many boards start
    /// at once, a test would otherwise measure the one disk that they share.
    pub fn in_memory(built: &str, test: &str, boards: usize) -> Self {
        let memory = Path::new("/dev/shm");
        let free = nix::sys::statvfs::statvfs(memory)
            .map_or(0, |it| it.blocks_available() * it.fragment_size());
        let lab = if free >= MEMORY_FREE_MIN {
            Lab::with_root(built, test, boards, &memory.join("roundel-lan"))
        } else {
            println!(
                "the data lies on disk: {free} bytes are free in {}",
                memory.display()
            );
            Lab::unplugged(built, test, boards)
        };
        lab.plug(0..boards);
        lab
    }

    /// Builds a LAN whose hosts have no `eth0` yet.
    pub fn unplugged(built: &str, test: &str, boards: usize) -> Self {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
        let target = root.expect("the crate is tests/support").join("target/lan");
        Lab::with_root(built, test, boards, &target)
    }

    /// Builds an unplugged LAN whose data directories are under `root`.
    ///
    /// # Panics If not run as root, which creating namespaces requires.
    fn with_root(built: &str, test: &str, boards: usize, root: &Path) -> Self {
        assert!(
            nix::unistd::geteuid().is_root(),
            "the LAN lab makes namespaces: run it as root"
        );
        crate::load::wait_for_room();
        STALE_REMOVAL.call_once(netns::remove_stale);
        let number = LAB_COUNT.fetch_add(1, Ordering::Relaxed);
        let hub = netns::name(number, "hub");
        let namespaces: Vec<_> = (1..=boards)
            .map(|board| netns::name(number, &board.to_string()))
            .collect();
        let all = namespaces.iter().chain([&hub]);
        netns::ip(
            None,
            &all.map(|name| format!("netns add {name}\n"))
                .collect::<String>(),
        );
        netns::ip(Some(&hub), "link add br0 type bridge\nlink set br0 up\n");
        let boards = namespaces
            .into_iter()
            .enumerate()
            .map(|(index, namespace)| {
                netns::ip(Some(&namespace), "link set lo up\n");
                let agent = Agent::enter(&namespace);
                agent.run(disable_dad);
                agent.run(crate::namespace::reserve_board_ports);
                let [high, low] = (index as u16 + 1).to_be_bytes();
                Board {
                    port: format!("v{}", index + 1),
                    address: Ipv4Addr::new(10, 77, high, low),
                    namespace,
                    agent,
                }
            });
        let boards = boards.collect();
        let directory = root.join(format!("{test}-{}-{number}", std::process::id()));
        fs::create_dir_all(&directory).expect("the lab's directory can be made");
        Lab {
            hub_agent: Agent::enter(&hub),
            hub,
            boards,
            directory,
            program: node::binary(built).into(),
            expected_errors: RefCell::default(),
        }
    }

    /// Gives boards their `eth0`, an address and a default route.
    pub fn plug(&self, boards: impl IntoIterator<Item = usize>) {
        let boards: Vec<_> = boards.into_iter().collect();
        let mut hub = String::new();
        for board in boards.iter().map(|board| &self.boards[*board]) {
            let (port, namespace) = (&board.port, &board.namespace);
            hub += &format!("link add {port} type veth peer name eth0 netns {namespace}\n");
            hub += &format!("link set {port} master br0\nlink set {port} up\n");
        }
        netns::ip(Some(&self.hub), &hub);
        for board in boards.iter().map(|board| &self.boards[*board]) {
            let [.., high, low] = board.address.octets();
            board.ip(&format!(
                "addr add {}/16 dev eth0\n\
                 addr add fd77::{high:x}:{low:x}/64 dev eth0 nodad\n\
                 link set eth0 up\n\
                 route add default dev eth0\n",
                board.address
            ));
        }
    }

    /// Gives a board a second interface on the same LAN, like Wi-Fi to the router that its cable
    /// also leads to.
    pub fn plug_second(&self, board: usize, name: &str, address: &str) {
        let board = &self.boards[board];
        let (port, namespace) = (format!("w{}", board.port), &board.namespace);
        let lines = format!(
            "link add {port} type veth peer name {name} netns {namespace}\n\
             link set {port} master br0\nlink set {port} up\n"
        );
        netns::ip(Some(&self.hub), &lines);
        board.ip(&format!(
            "addr add {address}/16 dev {name}\nlink set {name} up\n"
        ));
    }

    /// Replaces the kernel bridge with a user-space switch between all boards.
    pub fn switch(&self, plan: FaultPlan) -> Switch {
        let mut unbridged = String::new();
        for board in &self.boards {
            let offloads = ["tx", "off", "tso", "off", "gso", "off", "gro", "off"];
            board.output("ethtool", &[&["-K", "eth0"][..], &offloads[..]].concat());
            unbridged += &format!("link set {} nomaster\n", board.port);
        }
        netns::ip(Some(&self.hub), &unbridged);
        let names: Vec<_> = self.boards.iter().map(|board| board.port.clone()).collect();
        let open = move || names.iter().map(|name| open_port(name)).collect();
        Switch::start(self.hub().run(open), plan)
    }

    /// Returns the thread that runs in the bridge's namespace.
    pub fn hub(&self) -> &Agent {
        &self.hub_agent
    }

    /// Returns the host with this index.
    pub fn board(&self, board: usize) -> &Board {
        &self.boards[board]
    }

    /// Returns the directory that holds this lab's data directories and logs.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Plugs or unplugs a board's cable at the bridge.
    pub fn set_cable(&self, board: usize, plugged: bool) {
        let state = if plugged { "up" } else { "down" };
        netns::ip(
            Some(&self.hub),
            &format!("link set {} {state}\n", self.boards[board].port),
        );
    }

    /// Partitions the LAN into groups that cannot reach each other. Boards in no group reach all
    /// others.
    pub fn partition(&self, groups: &[&[usize]]) {
        let mut rules = String::new();
        for (index, from) in groups.iter().enumerate() {
            for to in groups
                .iter()
                .enumerate()
                .filter(|(to, _)| *to != index)
                .map(|(_, to)| to)
            {
                rules += &self.drop_rule(from, to);
            }
        }
        self.set_rules("partition", &rules);
    }

    /// Drops frames from the boards in `from` to the boards in `to`. The opposite direction still
    /// works.
    pub fn cut_one_way(&self, from: &[usize], to: &[usize]) {
        self.set_rules("partition", &self.drop_rule(from, to));
    }

    fn drop_rule(&self, from: &[usize], to: &[usize]) -> String {
        let ports = |group: &[usize]| {
            let ports = group
                .iter()
                .map(|board| format!("\"{}\"", self.boards[*board].port));
            ports.collect::<Vec<_>>().join(", ")
        };
        let (from, to) = (ports(from), ports(to));
        format!("iifname {{ {from} }} oifname {{ {to} }} drop\n")
    }

    /// Removes any partition.
    pub fn heal(&self) {
        self.set_rules("partition", "");
    }

    /// Drops `percent` % of multicast frames at random. Unicast is unaffected.
    pub fn lose_multicast(&self, percent: u32) {
        let share = match percent {
            100.. => String::new(),
            _ => format!("numgen random mod 100 < {percent} "),
        };
        let lost = format!(
            "ether daddr & 01:00:00:00:00:00 == 01:00:00:00:00:00 \
             ether daddr != ff:ff:ff:ff:ff:ff {share}drop\n"
        );
        self.set_rules("loss", if percent == 0 { "" } else { &lost });
    }

    fn set_rules(&self, table: &str, rules: &str) {
        let chain = format!(
            "chain forward {{ type filter hook forward priority 0; policy accept;\n{rules}}}\n"
        );
        let text = format!(
            "table bridge {table} {{}}\ndelete table bridge {table}\n\
             table bridge {table} {{ {chain} }}\n"
        );
        self.hub_agent
            .run(move || netns::run_with_input("nft", &["-f", "-"], &text));
    }

    /// Allows ERROR log lines that contain `text`. Any other fails the test.
    pub fn expect_error(&self, text: &str) {
        self.expected_errors.borrow_mut().push(text.to_owned());
    }

    fn logs(&self) -> Vec<(String, String)> {
        let entries = fs::read_dir(&self.directory).expect("the lab's directory is there");
        let paths = entries.flatten().map(|entry| entry.path());
        let logs = paths.filter(|path| path.extension().is_some_and(|ending| ending == "log"));
        let mut logs: Vec<_> = logs
            .map(|path| {
                let text = fs::read(&path).expect("a log can be read");
                (
                    path.display().to_string(),
                    String::from_utf8_lossy(&text).into_owned(),
                )
            })
            .collect();
        logs.sort();
        logs
    }

    fn unexpected_errors(&self) -> Vec<String> {
        let expected = self.expected_errors.borrow();
        let mut found = Vec::new();
        for (path, text) in self.logs() {
            let errors = text.lines().filter(|line| is_error(line));
            let errors = errors.filter(|line| !expected.iter().any(|text| line.contains(text)));
            found.extend(errors.map(|line| format!("{path}: {line}")));
        }
        found
    }
}

/// Returns whether a log line is a panic or has level ERROR, in text or JSON format.
fn is_error(line: &str) -> bool {
    line.split_whitespace().take(2).any(|word| word == "ERROR")
        || line.contains("\"level\":\"ERROR\"")
        || (line.starts_with("thread '") && line.contains("panicked at"))
}

/// Disables duplicate address detection, so that IPv6 addresses are usable at once. On a real board
/// the interface is up long before roundel starts.
fn disable_dad() {
    for scope in ["default", "all"] {
        let path = format!("/proc/sys/net/ipv6/conf/{scope}/accept_dad");
        // The file is missing on a kernel without IPv6, which needs no such setting.
        let _ = fs::write(path, "0");
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let errors = self.unexpected_errors();
        let failed = std::thread::panicking();
        if failed || !errors.is_empty() {
            for (path, text) in self.logs() {
                let lines: Vec<_> = text.lines().collect();
                println!("--- {path}");
                let shown = lines.len().saturating_sub(LOG_LINES_SHOWN);
                lines[shown..].iter().for_each(|line| println!("{line}"));
            }
        } else {
            let _ = fs::remove_dir_all(&self.directory);
            // Succeeds only for the last lab, when the parent directory is empty.
            let _ = self.directory.parent().map(fs::remove_dir);
        }
        let names = self
            .boards
            .iter()
            .map(|board| &board.namespace)
            .chain([&self.hub]);
        let names: Vec<_> = names.cloned().collect();
        for name in &names {
            netns::kill_all_in(name);
        }
        self.boards.clear();
        for name in &names {
            let _ = Command::new("ip").args(["netns", "del", name]).status();
        }
        assert!(
            failed || errors.is_empty(),
            "errors in the logs:\n{}",
            errors.join("\n")
        );
    }
}
