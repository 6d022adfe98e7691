//! Discovery over real sockets in network namespaces: boards find each other, and other control
//! points find them.
//!
//! Rules that need no kernel are in `ssdp/`.

use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use roundel::base::hint::{Hint, HintKind};
use roundel::base::id::Id;
use roundel::runtime::discovery::{self, Discovery, Notice, Settings, search};
use roundel::runtime::probe::probe;
use roundel::wire::description::Description;
use roundel::wire::ssdp::Target;
use roundel_test_support::namespace::{Lan, command, enter, text};
use roundel_test_support::wait::until_true;
use tokio::sync::{mpsc, oneshot};

const TIMEOUT: Duration = Duration::from_secs(5);

fn id(number: usize) -> Id {
    Id::of(&number.to_be_bytes())
}

fn settings(number: usize) -> Settings {
    Settings {
        hint: None,
        interfaces: vec!["eth0".to_owned()],
        ipv6: false,
        http_port: 38_400,
        cluster: "lab".parse().unwrap(),
        node: id(number),
        boot: 1,
        bootid: 100,
        name: format!("board-{number}").parse().unwrap(),
        description: Description::of_board(
            &id(number),
            &format!("board-{number}").parse().unwrap(),
        ),
        listen: true,
        search: true,
        advertise: true,
    }
}

/// A discovery driver that runs inside a network namespace.
struct Board {
    discovery: Option<Discovery>,
    notices: mpsc::Receiver<Notice>,
    hints: Vec<Hint>,
    last_boot_id: Arc<AtomicU32>,
    _quit: oneshot::Sender<()>,
}

impl Board {
    fn start(namespace: &str, settings: Settings) -> Board {
        let (started, handle) = std::sync::mpsc::channel();
        let (quit, end) = oneshot::channel();
        let (sender, notices) = mpsc::channel(4_096);
        let last_boot_id = Arc::new(AtomicU32::new(settings.bootid));
        let counter = Arc::clone(&last_boot_id);
        let seed = *settings.node.as_bytes();
        enter(namespace, move || {
            let runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = { runtime }.enable_all().build().unwrap();
            runtime.block_on(async {
                let next = move || counter.fetch_add(1, Ordering::SeqCst) + 1;
                let discovery = discovery::start(settings, seed, sender, next).unwrap();
                started.send(discovery).unwrap();
                // Dropping the `Board` closes the channel. The resulting error is the signal to
                // stop.
                let _ = end.await;
            });
        });
        Board {
            discovery: Some(handle.recv_timeout(TIMEOUT).expect("discovery starts")),
            notices,
            hints: Vec::new(),
            last_boot_id,
            _quit: quit,
        }
    }

    fn discovery(&self) -> &Discovery {
        self.discovery.as_ref().expect("it is not stopped")
    }

    fn has_discovered(&self, number: usize) -> bool {
        let heard = self.discovery().heard();
        heard.iter().any(|heard| heard.node == id(number))
    }

    fn has_hint(&mut self, wanted: impl Fn(&Hint) -> bool) -> bool {
        while let Ok(notice) = self.notices.try_recv() {
            if let Notice::Hint(hint) = notice {
                self.hints.push(hint);
            }
        }
        self.hints.iter().any(wanted)
    }

    fn stop(&mut self) {
        let runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = { runtime }.enable_all().build().unwrap();
        let discovery = self.discovery.take().expect("it is stopped once");
        runtime.block_on(discovery.stop());
    }
}

fn all_discovered(boards: &[Board]) -> bool {
    boards.iter().enumerate().all(|(ours, board)| {
        (0..boards.len()).all(|theirs| board.has_discovered(theirs) == (theirs != ours))
    })
}

fn start_all(lan: &Lan, count: usize) -> Vec<Board> {
    (0..count)
        .map(|number| Board::start(&lan.host(number), settings(number)))
        .collect()
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn boards_on_one_lan_discover_each_other_and_receive_byebye() {
    let lan = Lan::new(3);
    let mut boards = start_all(&lan, 3);
    let time = until_true("all hear all", TIMEOUT, || all_discovered(&boards));
    println!("3 boards heard each other after {time:?}");
    let heard = boards[0].discovery().heard();
    let one = heard.iter().find(|heard| heard.node == id(1)).unwrap();
    assert_eq!(one.endpoint, "192.0.2.2:38400".parse().unwrap());
    assert_eq!((one.cluster.as_str(), one.boot), ("lab", Some(1)));
    boards[1].stop();
    until_true("the farewell is heard", TIMEOUT, || {
        boards[0].has_hint(|hint| hint.node == id(1) && hint.kind == HintKind::ByeBye)
    });
    assert!(
        !boards[0].has_hint(|hint| hint.node == id(0)),
        "its own voice"
    );
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn thirty_boards_started_together_discover_each_other() {
    let lan = Lan::new(30);
    let boards = start_all(&lan, 30);
    let time = until_true("all hear all", TIMEOUT, || all_discovered(&boards));
    println!("30 boards heard each other after {time:?}");
}

/// A child process that is stopped when the test ends.
struct ChildGuard(Child);

impl ChildGuard {
    fn start(command: &mut Command) -> Self {
        let quiet = command.stdout(Stdio::null()).stderr(Stdio::null());
        ChildGuard(quiet.spawn().expect("iproute2 is installed"))
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        let pid = nix::unistd::Pid::from_raw(self.0.id() as i32);
        // The process may have exited already.
        let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT);
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn other_control_points_see_every_board_and_nothing_malformed() {
    let lan = Lan::new(3);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("lan.pcapng");
    let mut capture = command(&lan.bridge(), "tshark");
    capture
        .args(["-q", "-i", "br0", "-f", "udp port 1900", "-w"])
        .arg(&file);
    let capture = ChildGuard::start(&mut capture);
    until_true("the capture runs", TIMEOUT, || file.exists());
    let mut boards = start_all(&lan, 3);
    until_true("all hear all", TIMEOUT, || all_discovered(&boards));
    let output = command(&lan.host(2), "gssdp-discover")
        .args(["-i", "eth0", "-n", "4", "-t", "ssdp:all"])
        .output()
        .expect("gssdp-discover is installed (Debian: gssdp-tools)");
    let seen = text(&output);
    for (number, address) in ["192.0.2.1", "192.0.2.2", "192.0.2.3"].iter().enumerate() {
        let name = format!("board-{number}").parse().unwrap();
        let device = Description::of_board(&id(number), &name).device;
        for usn in [
            format!("uuid:{}::upnp:rootdevice", device.udn),
            format!("uuid:{}", device.devices[0].udn),
            format!("uuid:{}::urn:roundel-org:device:RingNode:1", device.udn),
            format!("http://{address}:38400/description.xml"),
        ] {
            assert!(seen.contains(&usn), "{usn} is missing in\n{seen}");
        }
    }
    boards.iter_mut().for_each(Board::stop);
    let read = |filter: &str| {
        let output = Command::new("tshark")
            .args(["-Y", filter, "-r"])
            .arg(&file)
            .output()
            .unwrap();
        String::from_utf8_lossy(&output.stdout).lines().count()
    };
    until_true("farewells are captured", TIMEOUT, || {
        read("ssdp && frame contains \"ssdp:byebye\"") >= 3 * 5
    });
    drop(capture);
    assert!(
        read("ssdp") > 3 * 5 * 3,
        "the capture holds the advertisements"
    );
    assert_eq!(read("_ws.malformed || _ws.expert.severity == error"), 0);
    let odd = "ssdp && !http.request.method == \"NOTIFY\" && !http.request.method == \"M-SEARCH\" \
               && !http.response.code == 200";
    assert_eq!(read(odd), 0, "the dissector knows every message");
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn search_by_the_ssdp_client_crate_alone_finds_a_board() {
    let lan = Lan::new(2);
    lan.ip(0, &["route", "add", "default", "via", "192.0.2.2"]);
    let neighbour = Board::start(&lan.host(1), settings(1));
    let mut search_only = settings(0);
    (
        search_only.interfaces,
        search_only.listen,
        search_only.advertise,
    ) = (Vec::new(), false, false);
    let mut search_only = Board::start(&lan.host(0), search_only);
    until_true("the crate finds it", TIMEOUT, || {
        search_only.has_hint(|hint| hint.node == id(1))
    });
    assert!(!neighbour.has_discovered(0), "it is not announced");
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn board_with_no_multicast_route_finds_and_is_found() {
    let lan = Lan::new(2);
    let mut unnamed = settings(0);
    unnamed.interfaces = Vec::new();
    let boards = [
        Board::start(&lan.host(0), unnamed),
        Board::start(&lan.host(1), settings(1)),
    ];
    until_true("both hear", TIMEOUT, || all_discovered(&boards));
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn late_interface_is_used_and_address_change_is_announced() {
    let lan = Lan::new(2);
    lan.ip(0, &["address", "flush", "dev", "eth0"]);
    let mut boards = vec![
        Board::start(&lan.host(0), settings(0)),
        Board::start(&lan.host(1), settings(1)),
    ];
    assert!(boards[0].discovery().addresses().is_empty());
    lan.ip(0, &["address", "add", "192.0.2.1/24", "dev", "eth0"]);
    until_true("both hear", TIMEOUT, || all_discovered(&boards));
    assert_eq!(
        boards[0].last_boot_id.load(Ordering::SeqCst),
        100,
        "nothing was announced before"
    );
    lan.ip(0, &["address", "add", "192.0.2.77/24", "dev", "eth0"]);
    lan.ip(0, &["address", "del", "192.0.2.1/24", "dev", "eth0"]);
    lan.ip(0, &["address", "replace", "192.0.2.77/24", "dev", "eth0"]);
    let moved = "192.0.2.77:38400".parse().unwrap();
    until_true("the new address is heard", TIMEOUT, || {
        boards[1].has_hint(|hint| hint.node == id(0) && hint.endpoint == moved)
    });
    assert!(
        boards[0].last_boot_id.load(Ordering::SeqCst) > 100,
        "a new BOOTID"
    );
    let addresses = boards[0].discovery().addresses();
    assert_eq!(addresses[0].address.to_string(), "192.0.2.77");
    assert_eq!(addresses[0].name, "eth0");
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn board_announces_again_when_the_carrier_returns() {
    let lan = Lan::new(2);
    lan.set_port(0, "down");
    let boards = start_all(&lan, 2);
    // Wait for the three searches and three sets of five advertisements. The next is many seconds
    // away.
    until_true("both have said all", TIMEOUT, || {
        boards
            .iter()
            .all(|board| board.discovery().stats().sent >= 18)
    });
    assert!(!boards[0].has_discovered(1) && !boards[1].has_discovered(0));
    lan.set_port(0, "up");
    until_true("both hear", TIMEOUT, || all_discovered(&boards));
    let last_boot_id = boards[0].last_boot_id.load(Ordering::SeqCst);
    assert_eq!(last_boot_id, 100, "the same address needs no new BOOTID");
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn ipv6_alone_is_enough() {
    let lan = Lan::new(2);
    let boards: Vec<_> = (0..2)
        .map(|number| {
            lan.ip(number, &["-4", "address", "flush", "dev", "eth0"]);
            let mut settings = settings(number);
            settings.ipv6 = true;
            Board::start(&lan.host(number), settings)
        })
        .collect();
    // Duplicate address detection takes up to two seconds.
    until_true("both hear", 2 * TIMEOUT, || all_discovered(&boards));
    let heard = boards[0].discovery().heard();
    assert!(
        heard
            .iter()
            .all(|heard| heard.endpoint.to_string().starts_with("[fe80::"))
    );
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn boards_share_one_host_on_loopback() {
    let lan = Lan::new(1);
    let boards: Vec<_> = (0..3)
        .map(|number| {
            let mut settings = settings(number);
            settings.interfaces = vec!["lo".to_owned()];
            settings.http_port += number as u16;
            Board::start(&lan.host(0), settings)
        })
        .collect();
    until_true("all hear all", TIMEOUT, || all_discovered(&boards));
    let found = enter(&lan.host(0), || {
        // A program that starts later can still bind the wildcard address.
        let late = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::DGRAM, None).unwrap();
        late.set_reuse_address(true).unwrap();
        let wildcard: std::net::SocketAddr = "0.0.0.0:1900".parse().unwrap();
        late.bind(&wildcard.into())
            .expect("a later program may bind the wildcard");
        let runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = { runtime }.enable_all().build().unwrap();
        let wait = Duration::from_secs(2);
        runtime.block_on(search(&["lo".to_owned()], &Target::ROOT_DEVICE, wait))
    });
    let found = found.join().unwrap().unwrap();
    let mut ports: Vec<_> = found
        .iter()
        .map(|one| one.location.address().port())
        .collect();
    ports.sort_unstable();
    assert_eq!(ports, [38_400, 38_401, 38_402]);
    assert!(
        found
            .iter()
            .all(|one| one.vendor.cluster.is_some() && one.vendor.node.is_some())
    );
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn search_on_a_missing_interface_names_it() {
    let lan = Lan::new(1);
    let error = enter(&lan.host(0), || {
        let runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = { runtime }.enable_all().build().unwrap();
        let wait = Duration::from_secs(1);
        runtime.block_on(search(&["eth9".to_owned()], &Target::ALL, wait))
    });
    let error = error.join().unwrap().unwrap_err();
    assert!(error.to_string().contains("eth9"), "{error}");
}

#[test]
#[ignore = "needs root: ./tests/run lab"]
fn probe_reports_what_discovery_depends_on() {
    let lan = Lan::new(2);
    lan.ip(0, &["route", "add", "default", "via", "192.0.2.2"]);
    let _neighbour = Board::start(&lan.host(1), settings(1));
    let _ours = Board::start(&lan.host(0), settings(0));
    let report = enter(&lan.host(0), || {
        let runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = { runtime }.enable_all().build().unwrap();
        runtime
            .block_on(probe(&[], Duration::from_secs(2)))
            .unwrap()
    });
    let report = report.join().unwrap();
    let interface = |name| {
        let found = report
            .interfaces
            .iter()
            .find(|one| one.interface.name == name);
        found.unwrap()
    };
    assert!(!interface("lo").chosen);
    let link = interface("eth0")
        .links
        .iter()
        .find(|link| link.address.is_ipv4())
        .unwrap();
    assert_eq!(link.error, None);
    assert!(link.loops_back);
    let neighbour = "192.0.2.2".parse().unwrap();
    assert!(link.heard.contains_key(&neighbour) && link.answered.contains_key(&neighbour));
    assert_eq!(report.routes[0].interface, "eth0");
    assert_eq!(report.primary_address, Some("192.0.2.1".parse().unwrap()));
    assert_eq!(report.port_holders.len(), 2, "{:?}", report.port_holders);
    assert!(
        report
            .port_holders
            .iter()
            .all(|holder| holder.program.is_some())
    );
}
