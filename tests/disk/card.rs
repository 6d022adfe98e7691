//! An ext4 file system on a loop device, which stands in for an SD card whose power can be cut.
//!
//! `EXT4_IOC_SHUTDOWN` without a journal flush stops all writes at once, as a power cut does.
//! Unsynced data is lost when the file system is unmounted.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use roundel_test_support::namespace::run;
use roundel_test_support::wait::until;

/// `EXT4_GOING_FLAGS_NOLOGFLUSH`.
const NO_LOG_FLUSH: u32 = 2;

mod request {
    // The request number is declared as _IOR, although the kernel reads the flags from the caller.
    const SHUTDOWN: nix::sys::ioctl::ioctl_num_type =
        nix::request_code_read!(b'X', 125, size_of::<u32>());
    nix::ioctl_write_ptr_bad!(shutdown, SHUTDOWN, u32);
}

/// A mounted card, visible only in this mount namespace.
pub struct Card {
    directory: PathBuf,
    /// The temporary directory, if the card created it. Removed with the card.
    temp_dir: Option<tempfile::TempDir>,
}

impl Card {
    /// Creates an image file of `mib` MiB, formats it and mounts it.
    ///
    /// # Panics If there are no loop devices.
    pub fn new(mib: u64) -> Self {
        let temp_dir = tempfile::tempdir().expect("a directory");
        let image = temp_dir.path().join("image");
        let file = File::create(&image).expect("our file");
        file.set_len(mib << 20)
            .expect("a sparse file takes no room");
        // Reserve no blocks for root, because the boards run as root here.
        run("mkfs.ext4", &["-q", "-F", "-m", "0", &text(&image)]);
        let mut card = Card::open(temp_dir.path());
        card.temp_dir = Some(temp_dir);
        card
    }

    /// Mounts the file `image` in `directory`.
    ///
    /// # Panics If the mount fails.
    pub fn open(directory: &Path) -> Self {
        std::fs::create_dir_all(directory.join("card")).expect("a directory");
        let card = Card {
            directory: directory.to_owned(),
            temp_dir: None,
        };
        card.mount();
        card
    }

    /// Returns the mount point.
    pub fn path(&self) -> PathBuf {
        self.directory.join("card")
    }

    /// Returns the data directory for a board on this card.
    pub fn data(&self) -> PathBuf {
        self.path().join("data")
    }

    /// Unmounts the card, runs e2fsck, and mounts it again.
    ///
    /// # Panics If the file system is inconsistent.
    pub fn check(&self) {
        self.unmount();
        let image = self.directory.join("image");
        run("e2fsck", &["-f", "-n", &text(&image)]);
        self.mount();
    }

    /// Cuts the power. Processes that still use the card get EIO.
    pub fn cut_power(&self) {
        let root = File::open(self.path()).expect("the card is mounted");
        // SAFETY: the request reads one u32 through the pointer, which outlives the call, and the
        // descriptor is open.
        unsafe { request::shutdown(root.as_raw_fd(), &NO_LOG_FLUSH) }
            .expect("ext4 takes a shutdown from root");
    }

    /// Unmounts and mounts the card, which replays its journal.
    pub fn remount(&self) {
        self.unmount();
        self.mount();
    }

    /// Makes the kernel abort the file system and refuse writes, as it does when a card fails.
    pub fn turn_read_only(&self) {
        run("mount", &["-o", "remount,abort", &text(&self.path())]);
    }

    /// Makes all writes hang, as a disk does that no longer answers.
    pub fn freeze(&self) {
        run("fsfreeze", &["--freeze", &text(&self.path())]);
    }

    /// Lets the writes continue, if they hang. Until then their process cannot be killed.
    pub fn thaw(&self) {
        let _ = Command::new("fsfreeze")
            .arg("--unfreeze")
            .arg(self.path())
            .output();
    }

    /// A process that another thread is starting holds this process's open files until its exec.
    fn unmount(&self) {
        until("the card is unmounted", Duration::from_secs(10), || {
            let output = Command::new("umount").arg(self.path()).output().unwrap();
            let errors = String::from_utf8_lossy(&output.stderr).into_owned();
            output.status.success().then_some(()).ok_or(errors)
        });
    }

    fn mount(&self) {
        // The loop device is released with its mount, and the mount with the namespace.
        let image = text(&self.directory.join("image"));
        run(
            "mount",
            &["-t", "ext4", "-o", "loop", &image, &text(&self.path())],
        );
    }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

impl Drop for Card {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.path()).status();
    }
}
