//! A QEMU guest that boots an image, attached to the lab's bridge by a tap device.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use roundel_test_support::lab::node::{self, RpcError};
use roundel_test_support::lab::{Lab, netns};
use roundel_test_support::wait;
use serde_json::{Value, json};

/// Deadline from power-on to `ready`: five times the goal of 15 s.
pub const READY_TIME_MAX: Duration = Duration::from_secs(75);
/// The niceness of a guest that has booted: a third of the weight of one that boots.
const READY_NICENESS: &str = "5";
/// Held by a test that runs three guests or more. Two such tests together miss every deadline.
pub static MANY_GUESTS: Mutex<()> = Mutex::new(());
/// The size of the card that an image is written to.
pub const CARD_BYTES: u64 = 1 << 30;
/// Address of the USB controller's GAHBCFG register on a Raspberry Pi 3. Its lowest bit enables
/// interrupts.
const USB_GAHBCFG: u32 = 0x3f98_0008;

/// Runs a script in `image/` and returns its standard output.
///
/// # Panics If the script fails, with its standard error.
pub fn script<T: AsRef<OsStr>>(name: &str, arguments: &[T]) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let output = Command::new(root.join("image").join(name))
        .args(arguments)
        .output()
        .expect("the script runs");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "image/{name}: {text}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Returns the last line, where the scripts print the path of their output.
fn last_line(printed: &str) -> &str {
    printed.lines().last().unwrap_or_default()
}

/// Returns the static executable for `architecture`. Built on first use.
pub fn binary(architecture: &str) -> PathBuf {
    static BUILT: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    let build = || {
        let start = Instant::now();
        let printed = script("cross.sh", &[architecture]);
        println!("{architecture} built in {:.0?}", start.elapsed());
        Path::new(env!("CARGO_MANIFEST_DIR")).join(last_line(&printed))
    };
    built
        .entry(architecture.to_owned())
        .or_insert_with(build)
        .clone()
}

/// Returns the program to package for this machine. Only the long run builds the shipped one.
pub fn host_binary() -> PathBuf {
    match wait::is_long() {
        true => binary("x86_64"),
        false => crate::ROUNDEL.into(),
    }
}

/// Runs `ip` commands in the bridge's namespace.
pub fn hub_ip(lab: &Lab, lines: &str) {
    let lines = lines.to_owned();
    lab.hub().run(move || netns::ip(None, &lines));
}

/// Makes image builds run one at a time, because they share unpacked files.
pub fn lock_builds() -> MutexGuard<'static, ()> {
    static BUILDING: Mutex<()> = Mutex::new(());
    BUILDING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Builds an image with `image/build.sh` and returns its path.
pub fn build(board: &str, options: &[&str], out: &Path) -> PathBuf {
    let _building = lock_builds();
    let binary = binary(match board {
        "armv7-virt" | "rpi2" => "armv7",
        _ => "aarch64",
    });
    let start = Instant::now();
    let mut arguments: Vec<&OsStr> = vec![board.as_ref(), "--binary".as_ref(), binary.as_ref()];
    // Test images are never flashed, so an outdated mirror must not fail a test.
    arguments.push("--lagging-archive".as_ref());
    arguments.extend(options.iter().map(OsStr::new));
    arguments.extend(["--out".as_ref(), out.as_os_str()]);
    let image = script("build.sh", &arguments);
    println!("image of {board} built in {:.0?}", start.elapsed());
    Path::new(env!("CARGO_MANIFEST_DIR")).join(last_line(&image))
}

/// Verifies an image as its owner would, and returns the output.
pub fn verify(image: &Path) -> String {
    script("verify.sh", &[image])
}

/// Writes `image` to a new card file in the directory `to`.
pub fn card(image: &Path, to: &Path) -> PathBuf {
    let card = to.join("card.img");
    let status = Command::new("zstd")
        .args(["-q", "-d", "-f", "--sparse", "--long=27"])
        .arg(image)
        .arg("-o")
        .arg(&card)
        .status();
    assert!(status.expect("zstd runs").success(), "the image unpacks");
    let file = File::options().write(true).open(&card);
    file.and_then(|file| file.set_len(CARD_BYTES))
        .expect("there is room");
    card
}

/// Writes a file to a card's boot partition, as its owner would on any computer.
pub fn write_boot_file(card: &Path, name: &str, text: &str) {
    let from = card.with_extension(name);
    fs::write(&from, text).expect("there is room");
    let status = Command::new("mcopy")
        .args(["-o", "-i", &format!("{}@@4M", card.display())])
        .arg(&from)
        .arg(format!("::/{name}"))
        .status();
    assert!(status.expect("mcopy runs").success(), "{name} is written");
}

/// Reads a file from a card's boot partition. Returns an empty string if it is missing.
pub fn read_boot_file(card: &Path, name: &str) -> String {
    let output = Command::new("mtype")
        .args([
            "-i",
            &format!("{}@@4M", card.display()),
            &format!("::/{name}"),
        ])
        .output();
    String::from_utf8_lossy(&output.expect("mtype runs").stdout).into_owned()
}

/// A running guest. Killed on drop.
pub struct Guest<'a> {
    lab: &'a Lab,
    number: usize,
    process: Child,
    console: PathBuf,
    started: Instant,
    ready_time_max: Duration,
    /// The id and HTTP address from the `ready` line.
    ready: Option<(String, SocketAddr)>,
}

/// The configuration of a guest.
pub struct Machine<'a> {
    /// Name of its directory under board/qemu.
    pub board: &'static str,
    /// Path of the card file.
    pub card: &'a Path,
    /// Directory with the kernel, initramfs and command line that the firmware would load from the
    /// card.
    pub boot: &'a Path,
    /// Number of its tap device, which also determines its MAC address.
    pub number: usize,
}

impl Machine<'_> {
    /// Returns the path of the QMP socket.
    fn control_socket(&self) -> PathBuf {
        self.card.with_extension("qmp")
    }

    /// Returns whether QEMU has started far enough for [`Machine::control`].
    pub fn is_controllable(&self) -> bool {
        UnixStream::connect(self.control_socket()).is_ok()
    }

    /// Sends a QMP command to QEMU and returns the result.
    pub fn control(&self, command: &str, arguments: &Value) -> Value {
        let mut socket = UnixStream::connect(self.control_socket()).expect("QEMU listens");
        let mut lines = BufReader::new(socket.try_clone().expect("a handle")).lines();
        let mut answer = || -> Value {
            let line = lines.next().expect("QEMU answers").expect("it is read");
            serde_json::from_str(&line).expect("QEMU answers in JSON")
        };
        answer();
        let mut text = Value::Null;
        for line in [
            json!({"execute": "qmp_capabilities"}),
            json!({"execute": command, "arguments": arguments}),
        ] {
            writeln!(socket, "{line}").expect("QEMU reads");
            let first =
                std::iter::repeat_with(&mut answer).find(|text| text.get("event").is_none());
            text = first.unwrap_or_default();
            assert!(text.get("return").is_some(), "{line}: {text}");
        }
        text["return"].take()
    }

    /// Plugs in the network adapter once the Raspberry Pi's USB controller has interrupts enabled.
    /// A device that is attached earlier is lost for good if the kernel resets its port first:
    /// unlike the hardware, QEMU then drops the pending connect event.
    pub fn plug_usb_network(&self) {
        wait::until("the USB controller runs", self.ready_time_max(), || {
            UnixStream::connect(self.control_socket()).map_err(|error| error.to_string())?;
            let line = format!("xp /1wx {USB_GAHBCFG:#x}");
            let text = self.control("human-monitor-command", &json!({"command-line": line}));
            let value = text.as_str().and_then(|text| text.rsplit_once("0x"));
            let value = value.and_then(|(_, it)| u32::from_str_radix(it.trim(), 16).ok());
            match value {
                Some(value) if value & 1 == 1 => Ok(()),
                _ => Err(text.to_string()),
            }
        });
        let device = json!({"driver": "usb-net", "netdev": "lan", "mac": self.mac()});
        self.control("device_add", &device);
    }

    fn mac(&self) -> String {
        format!("52:54:00:77:00:{:02x}", self.number)
    }

    /// A Raspberry Pi takes longer, because all its hardware is emulated, including the USB
    /// network.
    fn ready_time_max(&self) -> Duration {
        match self.board {
            "raspi3b" => 6 * READY_TIME_MAX,
            _ => READY_TIME_MAX,
        }
    }

    fn arguments(&self) -> Vec<String> {
        let boot = |file: &str| self.boot.join(file).display().to_string();
        let line = fs::read_to_string(self.boot.join("cmdline.txt")).expect("the image has one");
        let mut arguments = vec![
            "-nographic".to_owned(),
            "-no-reboot".to_owned(),
            "-kernel".to_owned(),
            boot("vmlinuz"),
            "-initrd".to_owned(),
            boot("initrd"),
            "-append".to_owned(),
            line.trim().to_owned(),
        ];
        let number = self.number;
        let card = self.card.display();
        let mac = self.mac();
        let tap = format!("tap,id=lan,ifname=tap{number},script=no,downscript=no");
        let drive = format!("if=none,id=card,format=raw,cache=directsync,file={card}");
        let qmp = format!(
            "unix:{},server=on,wait=off",
            self.control_socket().display()
        );
        let tree = boot("bcm2837-rpi-3-b.dtb");
        let machine: &[&str] = match self.board {
            // The console is the second UART.
            "raspi3b" => &[
                "-M",
                "raspi3b",
                "-dtb",
                &tree,
                "-serial",
                "null",
                "-serial",
                "mon:stdio",
            ],
            "aarch64-virt" => &["-M", "virt", "-cpu", "cortex-a53", "-smp", "2", "-m", "512"],
            "armv7-virt" => &[
                "-M",
                "virt,highmem=off",
                "-cpu",
                "cortex-a7",
                "-smp",
                "2",
                "-m",
                "512",
            ],
            other => panic!("no machine is known for {other}"),
        };
        arguments.extend(machine.iter().map(|&word| word.to_owned()));
        let sd = format!("if=sd,format=raw,cache=directsync,file={card}");
        let pairs: &[[&str; 2]] = match self.board {
            // The network adapter is plugged in later.
            "raspi3b" => &[["-drive", &sd], ["-netdev", &tap]],
            _ => &[
                ["-drive", &drive],
                ["-device", "virtio-blk-device,drive=card"],
                ["-netdev", &tap],
                [
                    "-device",
                    &format!("virtio-net-device,netdev=lan,mac={mac}"),
                ],
                ["-device", "qemu-xhci"],
            ],
        };
        for pair in pairs.iter().chain(&[["-qmp", &qmp]]) {
            arguments.extend(pair.map(ToOwned::to_owned));
        }
        arguments
    }
}

impl<'a> Guest<'a> {
    /// Powers the guest on.
    pub fn start(lab: &'a Lab, machine: &Machine<'_>) -> Self {
        Guest::start_with(lab, machine, &[])
    }

    /// Powers the guest on with extra `hardware`, given as QEMU options.
    pub fn start_with(lab: &'a Lab, machine: &Machine<'_>, hardware: &[&str]) -> Self {
        let number = machine.number;
        let tap = format!("tap{number}");
        // Create the tap device. `cut_power` has removed any earlier one of this name.
        hub_ip(
            lab,
            &format!("tuntap add {tap} mode tap\nlink set {tap} master br0\nlink set {tap} up\n"),
        );
        let console = lab.directory().join(format!("guest{number}.log"));
        let program = match machine.board {
            "armv7-virt" => "qemu-system-arm",
            _ => "qemu-system-aarch64",
        };
        let mut command = Command::new(program);
        command
            .args(machine.arguments())
            .args(hardware)
            .stdin(Stdio::piped())
            .stdout(File::create(&console).expect("the lab's directory is there"))
            .stderr(Stdio::inherit());
        let process = lab.hub().run(move || command.spawn());
        Guest {
            lab,
            number,
            process: process.unwrap_or_else(|error| panic!("{program} runs ({error})")),
            console,
            started: Instant::now(),
            ready_time_max: machine.ready_time_max(),
            ready: None,
        }
    }

    /// Waits until roundel is ready, and returns the time since power-on. On a busy machine that
    /// may be before the guest has an address, so this also waits for one.
    pub fn wait_ready(&mut self) -> Duration {
        let ready = wait::until("the guest is ready", self.ready_time_max, || {
            // A reboot ends QEMU, after which the guest would never be ready.
            assert!(!self.has_exited(), "the machine ended before it was ready");
            let text = self.console();
            let line = text.lines().find_map(|line| line.split_once("ready name="));
            let words = line.map(|(_, rest)| rest.split_whitespace().collect::<Vec<_>>());
            let word = |name: &str| {
                let words = words.as_ref()?;
                words.iter().find_map(|word| word.strip_prefix(name))
            };
            let http = word("http=http://").and_then(|to| to.parse().ok());
            let (Some(id), Some(http)) = (word("id="), http) else {
                let from = text.len().saturating_sub(2_000);
                return Err(text.get(from..).unwrap_or(&text).to_owned());
            };
            Ok((id.to_owned(), http))
        });
        self.ready = Some(ready);
        let took = self.started.elapsed();
        self.lower_priority();
        if self.endpoint().ip().is_loopback() {
            self.wait_address(|address| !address.is_loopback());
        }
        took
    }

    /// Lets guests that still boot have the processor first. Under emulation an idle card takes
    /// about half a core, so two cards would double the boot time of a third.
    fn lower_priority(&self) {
        let threads = fs::read_dir(format!("/proc/{}/task", self.process.id()));
        let threads = threads.expect("QEMU is our child").flatten();
        // Linux sets the priority of each thread. The exit status only tells that one has ended.
        Command::new("renice")
            .args(["--priority", READY_NICENESS, "--pid"])
            .args(threads.map(|it| it.file_name()))
            .output()
            .expect("renice runs");
    }

    /// Waits for the link-local address that the guest takes without DHCP, and uses it for later
    /// calls. An earlier `ready` line has only the loopback address.
    pub fn wait_link_local(&mut self) -> SocketAddr {
        self.wait_address(|address| address.is_link_local())
    }

    /// Waits for an address that satisfies `is_wanted`, and uses it for later calls.
    pub fn wait_address(&mut self, is_wanted: impl Fn(Ipv4Addr) -> bool) -> SocketAddr {
        let deadline = Instant::now() + self.ready_time_max;
        loop {
            let text = self.shell("ip -4 -o addr");
            let address = text.split(" inet ").skip(1).find_map(|rest| {
                let address = rest.split('/').next()?.parse().ok()?;
                is_wanted(address).then_some(address)
            });
            if let (Some(address), Some(ready)) = (address, &mut self.ready) {
                ready.1.set_ip(address.into());
                return ready.1;
            }
            assert!(Instant::now() < deadline, "it has no such address: {text}");
            std::thread::sleep(Duration::from_millis(500));
        }
    }

    /// Returns the serial console's output so far.
    pub fn console(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.console).unwrap_or_default()).into_owned()
    }

    pub fn lab(&self) -> &'a Lab {
        self.lab
    }

    /// Returns the board's id.
    pub fn id(&self) -> &str {
        &self.ready.as_ref().expect("it is ready").0
    }

    /// Returns the board's HTTP address.
    pub fn endpoint(&self) -> SocketAddr {
        self.ready.as_ref().expect("it is ready").1
    }

    /// Calls a JSON-RPC method from the lab's first host.
    ///
    /// # Errors
    /// As [`node::call`].
    pub fn call(&self, method: &str, params: Value) -> Result<Value, RpcError> {
        let (to, method) = (self.endpoint(), method.to_owned());
        let agent = self.lab.board(0).agent();
        agent.run(move || node::call(to, &method, params))
    }

    /// Reads a value.
    ///
    /// # Errors
    /// As [`Guest::call`].
    pub fn get(&self, key: &str) -> Result<String, RpcError> {
        let result = self.call("get", json!({"key": key}))?;
        Ok(result["value"].as_str().unwrap_or_default().to_owned())
    }

    /// Runs a command line in the serial console's shell, and returns its output.
    pub fn shell(&mut self, line: &str) -> String {
        let before = self.console().len();
        let input = self.process.stdin.as_mut().expect("it is piped");
        // The first newline wakes the shell. The end mark is unique, and the quotes keep it out of
        // the shell's echo of the command, however the line editor wraps that.
        let mark = format!("end-of-{before}.");
        write!(input, "\n{line}; echo e''{}\n", &mark[1..]).expect("it reads");
        wait::until("the shell answers", Duration::from_secs(30), || {
            let text = self.console();
            let new = text.get(before..).unwrap_or_default();
            let end = new.find(&mark);
            end.map(|end| new[..end].to_owned())
                .ok_or_else(|| new.to_owned())
        })
    }

    /// Returns whether QEMU has exited, which it does when the guest reboots.
    pub fn has_exited(&mut self) -> bool {
        self.process.try_wait().is_ok_and(|status| status.is_some())
    }

    /// Waits until the guest reboots. QEMU then exits, so the caller must power it on again.
    pub fn wait_restart(&mut self, time_max: Duration) {
        wait::until("the guest restarts", time_max, || {
            match self.process.try_wait().expect("it is ours") {
                Some(_) => Ok(()),
                None => Err(self.console().lines().last().unwrap_or("").to_owned()),
            }
        });
        self.cut_power();
    }

    /// Kills QEMU and removes its tap device.
    pub fn cut_power(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        hub_ip(
            self.lab,
            &format!("tuntap del tap{} mode tap\n", self.number),
        );
    }
}

impl Drop for Guest<'_> {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            let text = self.console();
            let from = text.len().saturating_sub(4_000);
            println!(
                "guest {}: {}",
                self.number,
                text.get(from..).unwrap_or(&text)
            );
        }
    }
}
