//! One guest on a LAN with a router, and its owner's calls.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::boot::{self, Dhcp};
use crate::guest::{Guest, Machine};

/// Deadline for anything that the guest's scripts do, beside other guests.
pub const STEP_TIME_MAX: Duration = Duration::from_secs(240);

/// The LAN and the card of one guest.
pub struct Lone {
    _dhcp: Dhcp,
    pub lab: Lab,
    pub card: PathBuf,
    pub boot: PathBuf,
}

impl Lone {
    pub fn new(test: &str) -> Self {
        let lab = Lab::new(ROUNDEL, test, 1);
        let (card, boot) = boot::write_card(&lab, boot::image(), 0);
        Lone {
            _dhcp: Dhcp::start(&lab),
            lab,
            card,
            boot,
        }
    }

    pub fn machine(&self) -> Machine<'_> {
        Machine {
            board: "aarch64-virt",
            card: &self.card,
            boot: &self.boot,
            number: 0,
        }
    }

    /// Adds an option to `cmdline.txt`.
    pub fn add_kernel_option(&self, option: &str) {
        let file = self.boot.join("cmdline.txt");
        let line = fs::read_to_string(&file).expect("the card has one");
        fs::write(file, format!("{option} {line}")).expect("there is room");
    }

    /// Writes the image to the card again.
    pub fn flash(&self) {
        boot::write_card(&self.lab, boot::image(), 0);
    }

    /// Powers the guest on with extra `hardware`, and waits until it can be called.
    pub fn start(&self, hardware: &[&str]) -> Guest<'_> {
        let mut guest = Guest::start_with(&self.lab, &self.machine(), hardware);
        guest.wait_ready();
        guest.wait_address(boot::is_leased);
        guest
    }
}

/// Like [`wait::until`], but slowly enough to leave the processor to the guest.
pub fn eventually<T>(what: &str, check: impl FnMut() -> Result<T, String>) -> T {
    let found = wait::poll(STEP_TIME_MAX, Duration::from_secs(1), check);
    found.unwrap_or_else(|last| panic!("{what}: {last}"))
}

/// Calls a method from another host until it succeeds and `pick` finds something in its result.
pub fn wait_result<T>(
    guest: &Guest<'_>,
    (method, params): (&str, Value),
    pick: impl Fn(&Value) -> Option<T>,
) -> T {
    eventually(method, || {
        let result = guest.call(method, params.clone());
        let result = result.map_err(|error| format!("{error:?}"))?;
        pick(&result).ok_or_else(|| result.to_string())
    })
}

/// Waits until the guest's problems, as JSON, contain `text`. Returns them.
pub fn wait_problems(guest: &Guest<'_>, text: &str) -> String {
    wait_result(guest, ("get_node_stats", json!({})), |stats| {
        Some(stats["problems"].to_string()).filter(|it| it.contains(text))
    })
}

/// Runs a command line on the guest until its output contains `text`. Returns the output.
pub fn wait_output(guest: &mut Guest<'_>, line: &str, text: &str) -> String {
    assert!(!line.contains(text), "the console echoes the command");
    eventually(text, || {
        let output = guest.shell(line);
        output.contains(text).then(|| output.clone()).ok_or(output)
    })
}

/// Calls a method on the guest itself, which has the owner's rights. Returns the response.
pub fn call_as_owner(guest: &mut Guest<'_>, method: &str, params: Value) -> String {
    let body = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).to_string();
    let line = format!(
        "printf 'POST /rpc HTTP/1.0\\r\\nHost: localhost\\r\\nContent-Type: application/json\\r\\n\
         Content-Length: {}\\r\\n\\r\\n%s' '{body}' | nc 127.0.0.1 38400",
        body.len()
    );
    wait_output(guest, &line, "\nHTTP/1.")
}

/// Makes a request to root that must be accepted.
pub fn request(guest: &mut Guest<'_>, method: &str, params: Value) {
    let response = call_as_owner(guest, method, params);
    assert!(response.contains("\"accepted\":true"), "{response}");
}

/// The content of a file that is large enough to be stored outside the database.
fn content(name: &str) -> String {
    name.repeat(100_000 / name.len())
}

pub fn put_file(guest: &Guest<'_>, name: &str) {
    let params = json!({"bucket": "album", "key": name, "text": content(name)});
    wait_result(guest, ("put_object", params), |_| Some(()));
}

pub fn assert_has_file(guest: &Guest<'_>, name: &str) {
    let params = json!({"bucket": "album", "key": name, "encoding": "text"});
    let is_same = |file: &Value| Some(file["text"] == content(name));
    assert!(
        wait_result(guest, ("get_object", params), is_same),
        "{name}"
    );
}
