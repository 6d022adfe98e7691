//! Shared code of the tests and benchmarks that run the `roundel` program.
//!
//! Cargo gives the path of the program only to test targets, as `CARGO_BIN_EXE_roundel`. Each
//! target keeps it in a constant `ROUNDEL` and passes it to the functions here.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`browser`] | Chromium, through chromedriver |
//! | [`client`] | HTTP and JSON-RPC requests |
//! | [`daemon`] | starting a board and waiting until it is ready |
//! | [`file_campaign`] | crashing a ring while clients change files |
//! | [`file_model`] | a client of files that knows what each may contain |
//! | [`http2`] | HTTP/2, frame by frame |
//! | [`lab`] | boards on a LAN of network namespaces, with faults |
//! | [`load`] | delaying a test while the machine is overloaded |
//! | [`namespace`] | isolating a test from the host's network and mounts |
//! | [`process`] | starting, measuring and ending any child process |
//! | [`release`] | the programs of earlier releases |
//! | [`wait`] | waiting for a condition with a deadline |

pub mod browser;
pub mod client;
pub mod daemon;
pub mod file_campaign;
pub mod file_model;
pub mod http2;
pub mod inbox;
pub mod lab;
pub mod load;
pub mod namespace;
pub mod process;
pub mod release;
pub mod wait;

/// The folder of a `restic` whose repositories are quick to open. It belongs first in `PATH`.
pub const CHEAP_RESTIC: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/cheap_key");

/// Expands to the path of the program under test: ROUNDEL_BINARY if that is set while the test is
/// compiled, and otherwise the one that Cargo has built.
#[macro_export]
macro_rules! program {
    () => {
        match option_env!("ROUNDEL_BINARY") {
            Some(path) => path,
            None => env!("CARGO_BIN_EXE_roundel"),
        }
    };
}
