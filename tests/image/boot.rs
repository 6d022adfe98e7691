//! The image boots, joins native boards, and recovers from a power cut.

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use roundel::base::id::Id;
use roundel::security::identity::Signer;
use roundel::wire::update::HEAD_BYTES;
use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{self, Node, StartOptions};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::boot_partition::key_pair;
use crate::guest::{self, Guest, Machine, READY_TIME_MAX};
use crate::update;

/// Deadline for a ready guest to join a ring. Emulation is slow.
pub const RING_TIME_MAX: Duration = Duration::from_secs(60);
/// Prefix of the guest's advertised URL: the range that the DHCP server leases.
const LEASED: &str = "http://10.77.200.";
/// More puts than there is time for, so that the power is cut while they run.
const PUTS: usize = 100_000;
/// The power is cut after this many acknowledged puts.
const PUTS_MIN: usize = 20;
/// Number of keys that the puts rotate through.
const KEYS: usize = 200;
/// Memory limit for the running guest: twice the goal of 64 MB. The usual factor of five would be
/// all the memory that many boards have.
const GUEST_BYTES_MAX: u64 = 128 << 20;

/// Returns the image that every run boots, which has no key. Built on first use.
pub fn image() -> &'static Path {
    static IMAGE: OnceLock<PathBuf> = OnceLock::new();
    IMAGE.get_or_init(|| {
        let out = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/image/none");
        guest::build("aarch64-virt", &[], &out)
    })
}

/// Extracts the kernel, initramfs and command line from the card, as the firmware would. Returns
/// their directory.
pub fn boot_files(card: &Path, to: &Path) -> PathBuf {
    let boot = to.join("boot");
    fs::create_dir_all(&boot).expect("the lab's directory is there");
    let card = format!("{}@@4M", card.display());
    for file in ["vmlinuz", "initrd", "cmdline.txt"] {
        let status = Command::new("mcopy")
            .args(["-n", "-o", "-i", &card, &format!("::/{file}")])
            .arg(&boot)
            .status();
        assert!(
            status.expect("mcopy runs").success(),
            "{file} is on the card"
        );
    }
    // Only some boards have device trees.
    let _ = Command::new("mcopy")
        .args(["-n", "-o", "-i", &card, "::/*.dtb"])
        .arg(&boot)
        .stderr(Stdio::null())
        .status();
    boot
}

/// Writes a card for guest `number`. Returns its path and the directory of its boot files.
pub fn write_card(lab: &Lab, image: &Path, number: usize) -> (PathBuf, PathBuf) {
    let directory = lab.directory().join(format!("card{number}"));
    fs::create_dir_all(&directory).expect("there is room");
    let card = guest::card(image, &directory);
    let boot = boot_files(&card, &directory);
    (card, boot)
}

/// Powers on guest `number` with its card.
pub fn power_on<'a>(lab: &'a Lab, number: usize, (card, boot): &(PathBuf, PathBuf)) -> Guest<'a> {
    let board = "aarch64-virt";
    let machine = Machine {
        board,
        card,
        boot,
        number,
    };
    Guest::start(lab, &machine)
}

/// Returns the `roundel.toml` that puts a guest in the lab's cluster.
pub fn settings() -> String {
    "cluster = \"lab\"\n".to_owned()
}

/// A DHCP server in the bridge's namespace. Killed on drop.
pub struct Dhcp(Child);

impl Dhcp {
    pub fn start(lab: &Lab) -> Self {
        guest::hub_ip(lab, "addr add 10.77.255.1/16 dev br0\n");
        Dhcp::start_for_subnet(lab, 200)
    }

    /// Starts a server that leases 10.77.`third`.*. The bridge must have an address already.
    pub fn start_for_subnet(lab: &Lab, third: u8) -> Self {
        Dhcp::spawn(lab, third, &["--port=0"])
    }

    /// Starts a server that gives each hardware address one lease, whatever its client id.
    pub fn start_ignoring_client_ids(lab: &Lab) -> Self {
        guest::hub_ip(lab, "addr add 10.77.255.1/16 dev br0\n");
        Dhcp::spawn(lab, 200, &["--port=0", "--dhcp-ignore-clid"])
    }

    /// Starts a server that also sends two search domains and serves DNS. Only names in
    /// `search.example` resolve, all to the loopback address.
    fn start_with_dns(lab: &Lab) -> Self {
        guest::hub_ip(lab, "addr add 10.77.255.1/16 dev br0\n");
        let options = [
            "--no-resolv",
            "--no-hosts",
            "--dhcp-ignore-names",
            "--dhcp-option=15,domain.example",
            "--dhcp-option=option:domain-search,search.example",
            "--address=/search.example/127.0.0.1",
            "--local=/search.example/",
        ];
        Dhcp::spawn(lab, 200, &options)
    }

    fn spawn(lab: &Lab, third: u8, options: &[&str]) -> Self {
        let leases = lab.directory().join("leases");
        let mut command = Command::new("dnsmasq");
        command
            .args(["--no-daemon", "--conf-file=/dev/null", "--interface=br0"])
            .args(options)
            .args(["--bind-interfaces", "--dhcp-authoritative", "--user=root"])
            .arg(format!(
                "--dhcp-range=10.77.{third}.1,10.77.{third}.250,255.255.0.0,1h"
            ))
            .arg(format!("--dhcp-leasefile={}", leases.display()))
            .stdout(Stdio::null())
            .stderr(fs::File::create(lab.directory().join("dnsmasq.log")).expect("a file"));
        let child = lab.hub().run(move || command.spawn());
        Dhcp(
            child.unwrap_or_else(|error| {
                panic!("dnsmasq runs ({error}); tests/install.sh installs it")
            }),
        )
    }
}

impl Drop for Dhcp {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns whether `address` is in the default DHCP range.
pub fn is_leased(address: Ipv4Addr) -> bool {
    address.octets().starts_with(&[10, 77, 200])
}

/// Runs `job` on a new thread in a host's namespace.
fn spawn_on<T: Send + 'static>(
    lab: &Lab,
    board: usize,
    job: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let agent = lab.board(board).spawn_agent();
    std::thread::spawn(move || agent.run(job))
}

/// Listens on a host for the guest's next `ssdp:alive`. The thread returns its text and its
/// BOOTID.UPNP.ORG.
fn listen_alive(lab: &Lab, board: usize) -> JoinHandle<Option<(String, u32)>> {
    let address = lab.board(board).address();
    let listen = move || {
        let socket = socket2::Socket::new(
            socket2::Domain::IPV4,
            socket2::Type::DGRAM,
            Some(socket2::Protocol::UDP),
        )
        .expect("a socket");
        socket.set_reuse_address(true).expect("an option");
        let any: std::net::SocketAddr = (Ipv4Addr::UNSPECIFIED, 1900).into();
        socket.bind(&any.into()).expect("the port is shared");
        let group = Ipv4Addr::new(239, 255, 255, 250);
        socket.join_multicast_v4(&group, &address).expect("a group");
        let socket: UdpSocket = socket.into();
        let timeout = Some(Duration::from_millis(500));
        socket.set_read_timeout(timeout).expect("an option");
        let (start, mut bytes) = (Instant::now(), [0; 2_048]);
        while start.elapsed() < READY_TIME_MAX + RING_TIME_MAX {
            let Ok(length) = socket.recv(&mut bytes) else {
                continue;
            };
            let text = String::from_utf8_lossy(&bytes[..length]).to_lowercase();
            let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
            let location = field("location:").unwrap_or_default().trim();
            if !text.contains("ssdp:alive") || !location.starts_with(LEASED) {
                continue;
            }
            let boot = field("bootid.upnp.org:").and_then(|boot| boot.trim().parse().ok());
            return Some((text.clone(), boot.unwrap_or_else(|| panic!("{text}"))));
        }
        None
    };
    spawn_on(lab, board, listen)
}

/// Waits until every native board sees exactly `ids`, all online.
pub fn wait_for_members(nodes: &[Node<'_>], ids: &[&str]) -> Duration {
    let check = |node: &Node<'_>| {
        let members = node.members()?;
        let alive = |id: &&&str| members.iter().any(|(it, alive)| it == **id && *alive);
        match ids.iter().filter(alive).count() == ids.len() && members.len() == ids.len() {
            true => Ok(()),
            false => Err(format!("{members:?}")),
        }
    };
    let (_, took) = wait::until_timed("the guest is in the ring", RING_TIME_MAX, || {
        nodes.iter().try_for_each(check)
    });
    took
}

/// Has a strict control point read the guest's description, and returns its UDN.
fn udn(lab: &Lab, guest: &Guest<'_>) -> String {
    let installed = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/venv/bin/upnp-client");
    let location = format!("http://{}/description.xml", guest.endpoint());
    let printed = lab.board(0).output(
        &installed.display().to_string(),
        &[
            "--strict",
            "--device",
            &location,
            "call-action",
            "RoundelBucket/GetState",
        ],
    );
    let description = lab.board(0).output("curl", &["-sS", "-m", "20", &location]);
    let udn = description
        .split_once("<UDN>")
        .and_then(|(_, rest)| rest.split_once("</UDN>"));
    let (udn, _) = udn.unwrap_or_else(|| panic!("{description}\n{printed}"));
    udn.to_owned()
}

/// Asserts that the guest reads what a native board wrote, and vice versa.
pub fn assert_replicates(nodes: &[Node<'_>], guest: &Guest<'_>) {
    nodes[0].put("from here", "1").expect("it is stored");
    assert_eq!(guest.get("from here").expect("it is there"), "1");
    guest
        .call("put", json!({"key": "from the guest", "value": "2"}))
        .expect("it is stored");
    assert_eq!(nodes[1].get("from the guest").expect("it is there"), "2");
}

/// Prints the guest's total memory use and checks it against the limit.
pub fn check_memory(guest: &mut Guest<'_>) {
    let used = guest.shell("free -k | awk '/Mem:/ { print \"used\", $2 - $7 }'");
    let kib = used.split("used ").nth(1).and_then(|rest| {
        rest.split(|c: char| !c.is_ascii_digit())
            .next()?
            .parse::<u64>()
            .ok()
    });
    let bytes = kib.unwrap_or_else(|| panic!("{used}")) << 10;
    println!(
        "the guest uses {:.1} MB of memory (goal 64)",
        bytes as f64 / 1e6
    );
    assert!(bytes < GUEST_BYTES_MAX, "{bytes} bytes");
}

#[test]
fn the_image_verifies_and_is_small() {
    let printed = guest::verify(image());
    println!("{printed}");
    let root = printed
        .split_once("root: ")
        .and_then(|(_, rest)| rest.split_once(" bytes"));
    let root: u64 = root
        .and_then(|(bytes, _)| bytes.parse().ok())
        .unwrap_or_else(|| panic!("{printed}"));
    assert!(root <= 19_000_000, "the root has {root} bytes");
    let bytes = fs::metadata(image()).expect("it is there").len();
    println!("image: {:.1} MB (goal 42)", bytes as f64 / 1e6);
    assert!(bytes <= 42_000_000, "{bytes} bytes");
}

#[test]
#[ignore = "builds a second image: ./tests/run --long"]
fn the_image_is_reproducible() {
    let out = tempfile::tempdir().expect("a directory");
    let again = guest::build("aarch64-virt", &[], out.path());
    let same = fs::read(image()).expect("it is there") == fs::read(again).expect("it is there");
    assert!(same, "two images of one commit differ");
}

#[test]
fn image_boots_joins_ring_and_recovers_from_power_cut() {
    let image = image();
    let lab = Lab::new(ROUNDEL, "image", 3);
    let _dhcp = Dhcp::start_with_dns(&lab);
    let mut nodes: Vec<Node<'_>> = (0..2)
        .map(|board| Node::spawn(&lab, board, StartOptions::on(board)))
        .collect();
    nodes.iter_mut().for_each(Node::wait_ready);
    let card = guest::card(image, lab.directory());
    guest::write_boot_file(&card, "roundel.toml", &settings());
    write_update_key(&card);
    let boot = boot_files(&card, lab.directory());
    let machine = Machine {
        board: "aarch64-virt",
        card: &card,
        boot: &boot,
        number: 0,
    };
    let alive = listen_alive(&lab, 2);
    let mut guest = Guest::start(&lab, &machine);
    let ready = guest.wait_ready();
    let id = guest.id().to_owned();
    let joined = wait_for_members(&nodes, &[&nodes[0].id, &nodes[1].id, &id]);
    let advertisement = alive.join().expect("the listener ends");
    let (text, boot_before) = advertisement.expect("the guest's ssdp:alive is heard");
    assert!(text.contains("uuid:"), "{text}");
    println!(
        "power-on to ready {ready:.1?}, in the ring {joined:.1?} later; ssdp:alive of boot \
         {boot_before} was heard; at {}",
        guest.endpoint()
    );

    assert_replicates(&nodes, &guest);
    claim(&guest, json!({"password": "of a stranger"}));
    check_memory(&mut guest);
    let udn_before = udn(&lab, &guest);
    let acknowledged = cut_power_during_puts(&lab, &mut guest);

    let code = read_owner_code(&card);
    // Simulate copying the card to a larger one.
    let file = fs::File::options().write(true).open(&card);
    let size = 2 * guest::CARD_BYTES;
    file.and_then(|file| file.set_len(size)).expect("room");
    let alive = listen_alive(&lab, 2);
    let mut guest = Guest::start(&lab, &machine);
    let again = guest.wait_ready();
    assert_eq!(guest.id(), id, "the same board comes back");
    wait_for_members(&nodes, &[&nodes[0].id, &nodes[1].id, &id]);
    assert_holds(&guest, &acknowledged);
    claim(&guest, json!({"code": code, "password": "of the owner"}));
    assert_eq!(udn(&lab, &guest), udn_before);
    let advertisement = alive.join().expect("the listener ends");
    let (_, boot) = advertisement.expect("it is heard again");
    assert!(boot > boot_before, "BOOTID {boot} after {boot_before}");
    assert!(data_mib(&mut guest) > 1_500, "it has grown");
    assert_uses_search_domains(&mut guest);
    assert_uses_update_key(&mut guest);
    println!(
        "after a power cut ready in {again:.1?}; {} acknowledged keys, all there",
        acknowledged.len()
    );
    guest.cut_power();
}

/// Asserts that roundel resolves names in the search domains, and accepts its own name in them.
fn assert_uses_search_domains(guest: &mut Guest<'_>) {
    let printed =
        guest.shell("cat /etc/resolv.conf; roundel status --json --node $(hostname):38400");
    assert!(printed.contains(guest.id()), "{printed}");
    let url = format!("http://{}/description.xml", guest.endpoint());
    for (domain, is_accepted) in [("domain", true), ("search", true), ("other", false)] {
        let host = format!("Host: roundel-770000.{domain}.example");
        let arguments = ["-s", "-m", "20", "-H", &host, &url];
        let printed = guest.lab().board(0).output("curl", &arguments);
        assert_eq!(printed.contains("<UDN>"), is_accepted, "{host}: {printed}");
    }
}

/// Asserts that the daemon's user can verify an update with the adopted key, but not replace it.
fn assert_uses_update_key(guest: &mut Guest<'_>) {
    let printed = guest.shell(
        "cp /boot/signed.update /tmp; chmod 644 /tmp/signed.update; \
         start-stop-daemon -S -c roundel -n none -a /bin/sh -- -c '\
         roundel update --check /tmp/signed.update && echo is\\-verified; \
         for f in /data/update.pub /etc/roundel/update.pub; do \
         [ -s $f -a ! -w $f -a ! -w ${f%/*} ] && echo is\\-protected; done'",
    );
    assert!(printed.contains("is-verified"), "{printed}");
    assert_eq!(printed.matches("is-protected").count(), 2, "{printed}");
}

/// Puts a new `update.pub` on the boot partition, with a small update that is signed with its key.
fn write_update_key(card: &Path) {
    let private = card.with_extension("signing.key");
    guest::write_boot_file(card, "update.pub", &key_pair(&private, "P-256"));
    let release = guest::verify(image());
    let field = |name: &str| release.lines().find_map(|line| line.strip_prefix(name));
    let [commit, built, kernel] = ["COMMIT=", "BUILT=", "KERNEL="].map(|it| field(it).expect(it));
    let head = format!(
        "roundel-update 1\nboard=aarch64-virt\nversion={}\ncommit={commit}\nbuilt={built}\n\
         kernel={kernel}\nstore=1-999\nlength=4\nsha256={}\n",
        env!("CARGO_PKG_VERSION"),
        Id::of(b"root")
    );
    let signature = update::signer(&private).sign(head.as_bytes());
    let digits: Vec<_> = signature.iter().map(|it| format!("{it:02x}")).collect();
    let head = format!("{head}signature={}\n", digits.concat());
    guest::write_boot_file(card, "signed.update", &format!("{head:\0<HEAD_BYTES$}root"));
}

/// Sets the owner's password from another machine, as the page does.
fn claim(guest: &Guest<'_>, body: Value) {
    let page = format!("https://{}/presentation/claim", guest.endpoint());
    let body = body.to_string();
    let printed = guest
        .lab()
        .board(0)
        .output("curl", &["-sk", "-m", "60", "--json", &body, &page]);
    assert!(printed.contains("\"owner\":true"), "{printed}");
}

/// Reads the owner code from the card's boot partition, as the owner would on any computer.
fn read_owner_code(card: &Path) -> String {
    let text = guest::read_boot_file(card, "owner-code.txt");
    let code = text.lines().next().unwrap_or_default().trim().to_owned();
    assert_eq!(code.len(), 9, "{text}");
    code
}

fn assert_holds(guest: &Guest, acknowledged: &BTreeMap<String, String>) {
    for (key, value) in acknowledged {
        let read = || guest.get(key).map_err(|error| format!("{key}: {error:?}"));
        let got = wait::until("an acknowledged key is read", RING_TIME_MAX, read);
        assert_eq!(got, *value, "{key}");
    }
}

/// Returns the size of the guest's data partition.
fn data_mib(guest: &mut Guest) -> u64 {
    let printed = guest.shell("df -m /data | awk '$6 == \"/data\" { print \"MiB\", $2 }'");
    let mib = printed.split("MiB ").nth(1).and_then(|rest| {
        let digits = rest.split(|c: char| !c.is_ascii_digit()).next()?;
        digits.parse().ok()
    });
    mib.unwrap_or_else(|| panic!("no size: {printed}"))
}

/// Cuts the guest's power during puts. Returns the acknowledged keys and values.
fn cut_power_during_puts(lab: &Lab, guest: &mut Guest<'_>) -> BTreeMap<String, String> {
    let (to, puts) = (guest.endpoint(), Arc::new(PutProgress::default()));
    let counted = puts.clone();
    let writer = spawn_on(lab, 0, move || put_until_power_cut(to, &counted));
    wait::until("some are acknowledged", RING_TIME_MAX, || {
        let count = puts.acknowledged.load(Ordering::Relaxed);
        (count >= PUTS_MIN).then_some(()).ok_or(count.to_string())
    });
    puts.is_cut.store(true, Ordering::Relaxed);
    guest.cut_power();
    writer.join().expect("the writer ends")
}

/// State shared between the writer and the thread that cuts the power.
#[derive(Default)]
struct PutProgress {
    acknowledged: AtomicUsize,
    is_cut: AtomicBool,
}

/// Puts until the power is cut. Returns the acknowledged keys and values.
fn put_until_power_cut(to: std::net::SocketAddr, puts: &PutProgress) -> BTreeMap<String, String> {
    let mut acknowledged = BTreeMap::new();
    for number in 0..PUTS {
        let key = format!("put {}", number % KEYS);
        let value = format!("{number} {}", "v".repeat(number % KEYS));
        let params: Value = json!({"key": key, "value": value});
        if node::call(to, "put", params).is_err() {
            // The outcome of this put is unknown, so its key cannot be checked.
            acknowledged.remove(&key);
            if puts.is_cut.load(Ordering::Relaxed) {
                return acknowledged;
            }
            // On a busy machine the guest may merely have timed out.
            continue;
        }
        puts.acknowledged.fetch_add(1, Ordering::Relaxed);
        acknowledged.insert(key, value);
    }
    panic!("the power was to go before {PUTS} puts were done");
}
