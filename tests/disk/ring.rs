//! A keyed ring on `lo` in which each board has a card of its own.

use std::fs;
use std::path::PathBuf;

use nix::sys::signal::Signal;
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::file_campaign::{Boards, Location, SETTINGS};
use roundel_test_support::namespace::run;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::ROUNDEL;
use crate::board::READY_TIME_MAX;
use crate::card::Card;

const FIRST_PORT: u16 = 38_400;

/// The boards and their cards, by index.
pub struct Ring {
    // Declared first, so that the boards end before their cards are unmounted.
    pub boards: Vec<Daemon>,
    pub cards: Vec<Card>,
    /// Holds the configuration and the cluster key.
    directory: tempfile::TempDir,
}

impl Ring {
    /// Starts `boards` boards on cards of `card_mib` MiB, and waits until their ring has settled.
    pub fn form(boards: usize, card_mib: u64) -> Self {
        let mut ring = Ring {
            boards: Vec::new(),
            cards: (0..boards).map(|_| Card::new(card_mib)).collect(),
            directory: tempfile::tempdir().expect("a directory"),
        };
        fs::write(ring.file("roundel.toml"), SETTINGS).expect("our directory");
        let key = ring.file("cluster.key").display().to_string();
        run(ROUNDEL, &["key", "new", &key]);
        ring.boards = (0..boards).map(|board| ring.spawn(board)).collect();
        ring.wait_until_settled();
        ring
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn spawn(&self, board: usize) -> Daemon {
        Launch::new(ROUNDEL, self.cards[board].data())
            .cluster("disk")
            .name(&format!("board-{board}"))
            .interface("lo")
            .port(FIRST_PORT + board as u16)
            .option("--config", self.file("roundel.toml"))
            .option("--key-file", self.file("cluster.key"))
            .spawn(READY_TIME_MAX)
    }

    fn wait_until_settled(&mut self) {
        self.boards.iter_mut().for_each(Daemon::wait_ready);
        let is_settled = |board: &Daemon| {
            let state = board.call("get_cluster_state", json!({}));
            let cluster = &state.map_err(|error| error.to_string())?["cluster"];
            let nodes = cluster["nodes"].as_array().into_iter().flatten();
            let online = nodes.filter(|node| node["alive"] == true).count();
            let is_settled = online == self.boards.len() && cluster["settled"] == true;
            is_settled.then_some(()).ok_or_else(|| cluster.to_string())
        };
        until("the ring has settled", 2 * READY_TIME_MAX, || {
            self.boards.iter().try_for_each(is_settled)
        });
    }
}

impl Boards for Ring {
    fn location(&self, board: usize) -> Location {
        Location {
            address: self.boards[board].address,
            namespace: None,
            data: self.cards[board].data(),
        }
    }

    /// Cuts the power. The signal comes first, because a sync may report success during the cut,
    /// and no real board lives to pass that on. Unsynced data is lost all the same.
    fn crash(&mut self, victims: &[usize]) {
        for victim in victims {
            self.boards[*victim].signal(Signal::SIGKILL);
        }
        for victim in victims {
            self.cards[*victim].cut_power();
        }
        for victim in victims {
            self.boards[*victim].wait();
            self.cards[*victim].remount();
        }
    }

    fn restart(&mut self, victims: &[usize]) {
        for victim in victims {
            self.boards[*victim] = self.spawn(*victim);
        }
        self.wait_until_settled();
    }
}
