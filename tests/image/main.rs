//! Boots the image in QEMU on the LAN lab's bridge, alongside native boards. Needs root.
//! `./tests/run image --install` installs QEMU and the build tools, and the first test that needs
//! the image builds it (`image/build.sh`). The default run boots one machine type; ROUNDEL_LONG
//! boots all of them.

mod ask;
mod boards;
mod boot;
mod boot_names;
mod boot_partition;
mod boot_report;
mod cable;
mod chroot;
mod clock;
mod damage;
mod disk_failure;
mod disk_setup;
mod drivers;
mod first_boot;
mod guest;
mod hang;
mod home;
mod install;
mod joining;
mod link_local;
mod listeners;
mod lone;
mod machines;
mod memory;
mod package;
mod problem;
mod release;
mod replace;
mod ring_address;
mod rolling;
mod script;
mod udev;
mod unit;
mod unreachable;
mod update;
mod update_cut;
mod usb_disk;

/// The program under test.
const ROUNDEL: &str = roundel_test_support::program!();
