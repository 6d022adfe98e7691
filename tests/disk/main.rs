//! Real boards on failing disks: killed at each write (also during journal repair and key changes),
//! power cuts under load, syncs that return EIO, and a file system that turns read-only. Every
//! acknowledged write must survive.
//!
//! Each test runs in its own network and mount namespace, which needs root. `tests/install.sh`
//! installs strace and e2fsprogs. A card that fills up while the board runs is tested in
//! `tests/daemon`. `log_writes` also needs user-mode-linux, and is started by `log_writes.sh`.

mod board;
mod card;
mod crash;
mod crash_point;
mod erase;
mod failover;
mod file;
mod full;
mod home;
mod house;
mod io_error;
mod key_file;
mod log_writes;
mod matrix;
mod notification;
mod notify;
mod outgrown;
mod pi;
mod power;
mod raise;
mod recording;
mod recovery;
mod repair;
mod ring;
mod room;
mod same_name;
mod separation;
mod update;
mod write_log;
mod year;

/// The program under test.
const ROUNDEL: &str = roundel_test_support::program!();
