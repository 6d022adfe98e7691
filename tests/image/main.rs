//! The image, booted: QEMU's machines on the bridge of the LAN lab, beside boards of this machine.
//! Needs root. `./tests/run` installs QEMU and what builds the image; the first test that boots one
//! builds it (`image/build.sh`). One machine boots in the usual run, all of them with ROUNDEL_LONG.

mod alone;
mod boards;
mod boot;
mod cable;
mod clock;
mod cut;
mod damage;
mod guest;
mod hang;
mod install;
mod machines;
mod medium;
mod package;
mod problem;
mod rolling;
mod script;
mod udev;
mod unit;
mod update;

/// The program that Cargo built for this target.
const ROUNDEL: &str = env!("CARGO_BIN_EXE_roundel");
