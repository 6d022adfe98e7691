//! The computer of a board that runs the SD card image: its hardware, its disks and its power.
//!
//! The daemon is unprivileged. Root's scripts (`board/common/root/lib/roundel`) publish the state
//! and carry out the requests, each of which they check again.

pub(crate) mod software;
mod storage;

use std::io;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::problem::StartupProblem;

use crate::Environment;

pub use software::Software;
pub use storage::Storage;
pub(crate) use storage::TaskState;

/// The interface to root's scripts. No method waits for a disk or for a script.
pub trait Machine: Send + Sync {
    /// Returns the hardware and the disks as they are now.
    fn report(&self) -> Report;

    /// Returns the current problems of the disks.
    fn problems(&self) -> Vec<StartupProblem>;

    /// Returns the software on the SD card.
    fn software(&self) -> Software {
        Software::default()
    }

    /// Returns the report of this boot.
    fn boot_report(&self) -> Option<String> {
        None
    }

    /// Passes a request to the scripts, which carry it out later.
    ///
    /// # Errors
    /// If the script is not running, or its queue is full.
    fn send(&self, request: Request<'_>) -> io::Result<()>;

    /// Asks the scripts to stop the daemon, delete all its data and stores, and power off.
    ///
    /// # Errors
    /// As for [`Machine::send`].
    fn erase_board(&self, _board: Id) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// A request to root. Each id is one that [`Machine::report`] has listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Request<'a> {
    /// Flash the LED for half a minute.
    Blink,
    /// Reboot in an orderly way.
    Restart,
    /// Power off in an orderly way.
    ShutDown,
    /// Format the disk with this id, and move the store to it.
    EraseDisk(&'a str),
    /// Switch to the old store with this id, and keep the current one.
    UseStore(&'a str),
    /// Delete the old store with this id.
    DeleteStore(&'a str),
    /// Adopt an update key, if the board has none and the code is that of its SD card.
    AdoptUpdateKey {
        /// The public key in Base64.
        key: &'a str,
        /// The letters and digits of the owner code.
        code: &'a str,
    },
}

impl Request<'_> {
    /// Returns the name of the script that handles the request, and the line that it reads.
    pub fn encode(self) -> (&'static str, String) {
        match self {
            Request::Blink => ("control", "blink\n".to_owned()),
            Request::Restart => ("control", "restart\n".to_owned()),
            Request::ShutDown => ("control", "shut-down\n".to_owned()),
            Request::AdoptUpdateKey { key, code } => {
                ("control", format!("update-key {code} {key}\n"))
            }
            Request::EraseDisk(id) => ("medium", format!("erase {id}\n")),
            Request::UseStore(id) => ("medium", format!("use {id}\n")),
            Request::DeleteStore(id) => ("medium", format!("delete {id}\n")),
        }
    }
}

/// The result of `get_machine`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Report {
    /// The model's name in the device tree.
    pub model: Option<String>,
    /// The name under which the router lists the board.
    pub host_name: Option<String>,
    /// The MAC address of each network interface.
    pub macs: Vec<String>,
    /// The processor's temperature in degrees Celsius, if the kernel reports it.
    pub temperature_c: Option<i32>,
    /// Whether the kernel controls an LED.
    pub has_led: bool,
    /// The attached disks.
    pub storage: Storage,
}

impl Environment {
    /// Returns the current problems of the disks, followed by those found at startup.
    pub(crate) fn system_problems(&self) -> Vec<StartupProblem> {
        let of_disks = self.installer.machine().map(Machine::problems);
        [&of_disks.unwrap_or_default()[..], &self.problems].concat()
    }
}
