//! `kill -9` while files are uploaded, overwritten, renamed and deleted: every acknowledged file
//! survives, and no file is ever torn.

use nix::sys::signal::Signal;
use roundel_test_support::file_campaign::{self, BOARDS, Boards, Location, SETTINGS};
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;

use crate::ROUNDEL;

struct LabRing<'a> {
    lab: &'a Lab,
    nodes: Vec<Node<'a>>,
}

impl Boards for LabRing<'_> {
    fn location(&self, board: usize) -> Location {
        Location {
            address: self.nodes[board].endpoint(),
            namespace: Some(self.lab.board(board).namespace().to_owned()),
            data: self.lab.directory().join(format!("data{}", board + 1)),
        }
    }

    fn crash(&mut self, victims: &[usize]) {
        for victim in victims {
            self.nodes[*victim].signal(Signal::SIGKILL);
        }
        for victim in victims {
            self.nodes[*victim].wait();
        }
    }

    fn restart(&mut self, victims: &[usize]) {
        for mut node in ring::spawn(self.lab, victims.iter().copied()) {
            node.wait_ready();
            let index = node.index();
            self.nodes[index] = node;
        }
        ring::wait_for_ring(&self.nodes, ring::SETTLE_TIMEOUT);
    }
}

#[test]
fn kills_lose_no_acknowledged_file() {
    let lab = Lab::new(ROUNDEL, "file-kills", BOARDS);
    for board in 1..=BOARDS {
        let path = lab.directory().join(format!("n{board}.toml"));
        std::fs::write(path, SETTINGS).expect("the lab's directory is there");
    }
    let nodes = ring::form(&lab, 0..BOARDS);
    let kills = if wait::is_long() { 100 } else { 4 };
    file_campaign::run(&mut LabRing { lab: &lab, nodes }, kills, "kills");
}
