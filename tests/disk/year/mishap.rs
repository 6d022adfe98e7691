//! The faults and mistakes that the test injects, one each month.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::signal::Signal::SIGKILL;
use nix::sys::statvfs::statvfs;
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use super::Year;
use crate::card::Card;
use crate::home::files_below;
use crate::house::{Defect, shell};

/// Free bytes that leave room for keys, and none for files.
const SMALL_DISK_FREE_BYTES: u64 = 200 << 20;

#[derive(Clone, Copy, Debug)]
pub enum Mishap {
    PowerCut,
    PulledPlug,
    NewRouter,
    DeadCard,
    DyingDisk,
    FlippedBits,
    FullDisk,
    OutgrownDisk,
    MistakenDelete,
    OldCopy,
    VanishedBlocks,
    ReadOnlyDisk,
    /// The disk of a dead card goes to its successor.
    NewCard,
}

/// The mishaps of one year.
pub const MISHAPS: [Mishap; 13] = [
    Mishap::OldCopy,
    Mishap::VanishedBlocks,
    Mishap::ReadOnlyDisk,
    Mishap::NewCard,
    Mishap::PowerCut,
    Mishap::PulledPlug,
    Mishap::NewRouter,
    Mishap::DeadCard,
    Mishap::DyingDisk,
    Mishap::FlippedBits,
    Mishap::FullDisk,
    Mishap::OutgrownDisk,
    Mishap::MistakenDelete,
];

impl Year<'_> {
    pub(super) fn suffer(&mut self, mishap: Mishap) {
        let at = self.rng.random_range(self.house.boards());
        let is_worse = self.rng.random_bool(0.5);
        let name = self.house.machines[at].name;
        super::say(&format!("{mishap:?} at {name}, worse: {is_worse}"));
        match mishap {
            Mishap::PowerCut => (0..=u8::from(is_worse)).for_each(|_| self.cut_power()),
            Mishap::PulledPlug | Mishap::DeadCard | Mishap::NewCard => {
                self.house.power_off(at, SIGKILL);
                self.house.machines[at].defect = Some(match mishap {
                    Mishap::PulledPlug => Defect::Unplugged,
                    Mishap::NewCard => Defect::DeadCardOnly,
                    _ => Defect::DeadCard,
                });
                if is_worse {
                    self.cut_power();
                }
            }
            Mishap::NewRouter => self.replace_router(),
            Mishap::DyingDisk => {
                let machine = &mut self.house.machines[at];
                machine.disk.cut_power();
                let defects = [Defect::LooseDiskCable, Defect::DeadDisk];
                machine.defect = Some(defects[usize::from(is_worse)]);
            }
            Mishap::ReadOnlyDisk => {
                self.house.machines[at].disk.turn_read_only();
                self.house.machines[at].defect = Some(Defect::LooseDiskCable);
            }
            Mishap::OldCopy => self.run_from_copy(at, is_worse),
            Mishap::VanishedBlocks => {
                self.on_disk(at, "mv data/store/large gone && rm -r gone");
                // A board looks at its directories every five seconds.
                sleep(Duration::from_secs(7));
            }
            Mishap::FlippedBits => self.flip_bits(at, is_worse),
            Mishap::FullDisk => self.fill(at, 1 << 20, Defect::Junk),
            Mishap::OutgrownDisk => self.fill(at, SMALL_DISK_FREE_BYTES, Defect::SmallDisk),
            Mishap::MistakenDelete => {
                self.house.command("rm -r --yes ring:photos/");
                self.has_blundered = true;
                self.house.command("history ring:photos --now");
                if is_worse {
                    self.aunt.command("site keep home photos --now");
                }
            }
        }
    }

    fn on_disk(&self, at: usize, script: &str) {
        shell(
            self.house.laptop(),
            &self.house.machines[at].disk.path(),
            script,
        )
        .unwrap();
    }

    /// Runs a board from an earlier copy of its data, and then from the original, which may have
    /// taken uploads alone.
    fn run_from_copy(&mut self, at: usize, was_alone: bool) {
        let (other, mut spare) = ((at + 1) % self.house.machines.len(), Card::new(640));
        self.house.power_off(at, SIGKILL);
        self.on_disk(
            at,
            &format!("cp -a data '{0}' && sync -f '{0}'", spare.data().display()),
        );
        self.house.power_on(at);
        self.recover();
        if was_alone {
            self.house.power_off(other, SIGKILL);
        }
        for _ in 0..2 {
            sleep(Duration::from_secs(25));
            self.house.power_off(at, SIGKILL);
            std::mem::swap(&mut self.house.machines[at].disk, &mut spare);
            self.house.power_on(at);
            if self.house.machines[other].daemon.is_none() {
                self.house.power_on(other);
            }
        }
    }

    /// Cuts the power of the whole house. The boards start in any order, seconds apart.
    fn cut_power(&mut self) {
        let runs = |at: &usize| self.house.machines[*at].daemon.is_some();
        let mut boards = Vec::from_iter(self.house.boards().filter(runs));
        for at in &boards {
            self.house.machines[*at]
                .daemon
                .as_ref()
                .unwrap()
                .signal(nix::sys::signal::SIGSTOP);
        }
        (boards.iter()).for_each(|at| self.house.power_off(*at, SIGKILL));
        self.router.restart();
        boards.shuffle(&mut self.rng);
        for at in boards {
            self.house.power_on(at);
            sleep(Duration::from_millis(self.rng.random_range(0..3_000)));
        }
    }

    /// Gives each host an address in another subnet, seconds apart. The public one changes too.
    fn replace_router(&mut self) {
        let boards = self.house.machines.len();
        let (lab, router) = (self.house.lab, boards + 1);
        lab.board(router)
            .ip("addr flush dev eth0 scope global\naddr add 192.168.7.1/24 dev eth0\n");
        self.router.restart_as(3);
        let mut hosts = Vec::from_iter(0..router);
        hosts.shuffle(&mut self.rng);
        for (turn, at) in hosts.into_iter().enumerate() {
            let address = Ipv4Addr::new(192, 168, 7, 20 + turn as u8);
            lab.board(at).ip(&format!(
                "addr flush dev eth0 scope global\naddr add {address}/24 dev eth0\n\
                 route replace default via 192.168.7.1\n"
            ));
            if let Some(assigned) = self.house.addresses.lock().unwrap().get_mut(at) {
                *assigned = address;
            }
            sleep(Duration::from_millis(self.rng.random_range(0..3_000)));
        }
    }

    /// Damages five blocks and, while the board is off, perhaps a table or journal of its database.
    fn flip_bits(&mut self, at: usize, hits_database: bool) {
        let store = self.house.machines[at].disk.data().join("store");
        let blocks = files_below(&store.join("large"));
        for block in Vec::from_iter(blocks.sample(&mut self.rng, 5)) {
            self.flip(block, u64::MAX);
        }
        if hits_database {
            self.house.power_off(at, SIGKILL);
            let mut files = files_below(&store);
            files.retain(|it| {
                it.extension().is_some_and(|it| it == "jnl")
                    || it.parent().is_some_and(|it| it.ends_with("tables"))
            });
            let file = files.choose(&mut self.rng).expect("the database has files");
            // The rest of a journal may be unused.
            self.flip(file, 20_000);
            self.house.power_on(at);
        }
    }

    fn flip(&mut self, path: &Path, within_bytes: u64) {
        // An unused block may have been freed meanwhile.
        let Ok(file) = File::options().read(true).write(true).open(path) else {
            return;
        };
        let length = file.metadata().unwrap().len().min(within_bytes);
        let (offset, mut byte) = (self.rng.random_range(0..length.max(1)), [0]);
        if file.read_exact_at(&mut byte, offset).is_ok() {
            file.write_all_at(&[byte[0] ^ 4], offset).unwrap();
            file.sync_all().unwrap();
        }
    }

    fn fill(&mut self, at: usize, free_bytes: u64, defect: Defect) {
        let machine = &mut self.house.machines[at];
        let space = statvfs(&machine.disk.path()).unwrap();
        let length = space.blocks_available() * space.fragment_size() - free_bytes;
        let junk = fs::File::create(machine.disk.path().join("junk")).unwrap();
        fallocate(&junk, FallocateFlags::empty(), 0, length as i64).unwrap();
        machine.defect = Some(defect);
    }
}
