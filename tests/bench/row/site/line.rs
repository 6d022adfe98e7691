//! An emulated line between two homes: VDE's `wirefilter` between two tap devices.
//!
//! Unlike netem, it needs no optional part of the kernel. Each home has a subnet of its own, and
//! only routed IPv4 crosses the line, so that its counters contain no discovery traffic.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use roundel_test_support::process::bound_command;
use roundel_test_support::wait;

use crate::fault::Fault;
use crate::file::POLL;
use crate::process::{START_TIME_MAX, find_program};

/// The rate of [`Profile::Home`] in each direction: 2 Mbit/s.
pub const HOME_BYTES_PER_S: u64 = 250_000;
/// The tap device of each host.
const DEVICES: [&str; 2] = ["line1", "line2"];
/// Without ARP a device sends to its own hardware address, so both ends have the same one.
const HARDWARE_ADDRESS: &str = "02:00:00:00:00:01";
/// An exchange counts as finished when nothing has been sent for this long.
const SILENCE: Duration = Duration::from_secs(2);

/// The properties of a line. Both profiles lose 1 % of the frames in each direction.
#[derive(Clone, Copy, Debug)]
pub enum Profile {
    /// 2 Mbit/s and a round trip of 80 ms. The line holds at most 64 kB in each direction.
    Home,
    /// No limit on the rate and a round trip of 2 ms, for measurements that only count bytes.
    Fast,
}

impl Profile {
    /// The commands for wirefilter's console. Its `fifo` keeps the order across both directions,
    /// which on a slow line would make acknowledgements wait for the data that is queued.
    fn commands(self) -> String {
        let (rate, delay_ms, buffer_bytes, fifo) = match self {
            Profile::Home => (HOME_BYTES_PER_S, 40, 64_000, 0),
            Profile::Fast => (0, 1, 0, 1),
        };
        format!(
            "bandwidth {rate}\ndelay {delay_ms}\nchanbufsize {buffer_bytes}\nfifo {fifo}\nloss 1\n"
        )
    }
}

/// A line between the two hosts of a lab. Dropping it removes the devices.
pub struct Line<'a> {
    lab: &'a Lab,
    wirefilter: Child,
}

impl<'a> Line<'a> {
    /// Gives each host of an unplugged lab its LAN, and connects the two. All connections over the
    /// line use `congestion_control`. Without one they use CUBIC, whatever this machine's default
    /// is, unless a program selects another.
    pub fn connect(
        lab: &'a Lab,
        profile: Profile,
        congestion_control: Option<&str>,
    ) -> Result<Self, Fault> {
        // wirefilter splits its argument at the first colon, but reads a URL from a file.
        for device in DEVICES {
            fs::write(lab.directory().join(device), format!("tap://{device}\n"))?;
        }
        let mut command = bound_command(find_program("wirefilter", "vde-wirefilter")?);
        command.args(["-v", &DEVICES.map(|it| format!("./{it}")).join(":")]);
        command.current_dir(lab.directory()).stderr(Stdio::null());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let wirefilter = lab.board(0).agent().run(move || command.spawn())?;
        let mut line = Line { lab, wirefilter };
        // The console answers only once the devices exist.
        line.set(profile)?;
        let second = lab.board(1).namespace();
        let command = format!("link set {} netns {second}\n", DEVICES[1]);
        lab.board(0).ip(&command);
        let algorithm = congestion_control.map_or("cubic".to_owned(), |it| format!("lock {it}"));
        for (host, device) in DEVICES.iter().enumerate() {
            let (own, other) = (address(host), address(1 - host));
            lab.board(host).ip(&format!(
                "link add eth0 type veth peer name lan0\n\
                 address add {own}/24 dev eth0\n\
                 link set lan0 up\n\
                 link set eth0 up\n\
                 link set {device} addrgenmode none\n\
                 link set {device} address {HARDWARE_ADDRESS} arp off multicast off up\n\
                 route add {other} dev {device} src {own} congctl {algorithm}\n"
            ));
        }
        Ok(line)
    }

    /// Changes the properties of the line. Connections stay open.
    pub fn set(&mut self, profile: Profile) -> Result<(), Fault> {
        fs::write(self.lab.directory().join("profile"), profile.commands())?;
        let input = self.wirefilter.stdin.as_mut().expect("it is a pipe");
        input.write_all(b"load profile\n")?;
        let output = self.wirefilter.stdout.as_mut().expect("it is a pipe");
        // The console prints a status for each command of the file, and one for `load`.
        let mut statuses = BufReader::new(output).lines().map_while(Result::ok);
        for _ in 0..=profile.commands().lines().count() {
            match statuses.find(|line| line.starts_with('1')) {
                Some(status) if status.starts_with("1000") => {}
                Some(status) => return Err(Fault::new(format!("wirefilter answers {status}"))),
                None => return Err(Fault::new("wirefilter has ended; it needs /dev/net/tun")),
            }
        }
        Ok(())
    }

    /// Returns the bytes that both ends have sent: whole Ethernet frames, including lost ones.
    pub fn bytes(&self) -> Result<u64, Fault> {
        let mut sum = 0;
        for (host, device) in DEVICES.iter().enumerate() {
            let read = || fs::read_to_string("/proc/thread-self/net/dev");
            let table = self.lab.board(host).agent().run(read)?;
            let mut rows = table.lines().map(str::trim_start);
            let row = rows.find_map(|row| row.strip_prefix(device)?.strip_prefix(':'));
            // proc_net(5): eight counters of received frames precede the bytes sent.
            let sent = row.and_then(|row| row.split_whitespace().nth(8));
            let sent = sent.ok_or_else(|| Fault::new("wirefilter has ended"))?;
            sum += sent.parse::<u64>()?;
        }
        Ok(sum)
    }

    /// Like [`Line::bytes`], once the exchange that is under way has ended.
    pub fn bytes_when_silent(&self) -> Result<u64, Fault> {
        let (mut last, mut since) = (self.bytes()?, Instant::now());
        wait::poll(START_TIME_MAX, POLL, || {
            let bytes = self.bytes()?;
            if bytes != last {
                (last, since) = (bytes, Instant::now());
            }
            let silent = (since.elapsed() >= SILENCE).then_some(bytes);
            silent.ok_or_else(|| Fault::new("the line does not become silent"))
        })
    }

    /// Resets the TCP connections that cross the line. Both ends notice at once.
    pub fn cut(&self) -> Result<(), Fault> {
        // The first end sends a reset, but the line may lose it.
        let [first, _] = [0, 1].map(|host| {
            let other = address(1 - host).to_string();
            let arguments = ["-KHtn", "state", "established", "dst", &other];
            self.lab.board(host).output("ss", &arguments)
        });
        match first.contains(&address(1).to_string()) {
            true => Ok(()),
            false => Err(Fault::new(format!(
                "ss reset no connection; it needs a kernel with INET_DIAG_DESTROY: {first}"
            ))),
        }
    }
}

impl Drop for Line<'_> {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.wirefilter.kill();
        let _ = self.wirefilter.wait();
    }
}

/// The address of a host in its LAN, at which the other host reaches it too.
pub fn address(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 168, host as u8 + 1, 2)
}
