//! Fault injection for a [`World`]: crashes, replaced SD cards, cut links, and messages that are
//! recorded, replayed or forged.

use std::time::Duration;

use bytes::Bytes;
use roundel_base::endpoint::SocketAddr;
use roundel_base::item::Key;
use roundel_base::owner::Credential;
use roundel_base::rng::RngExt;
use roundel_base::store::{DAMAGE_EMPTIED, META_DAMAGE, META_OTHERS, META_ROSTER};
use roundel_proto::board::{LinkEvent, LinkId, Route, Transmit};
use roundel_proto::roster::Roster;
use roundel_security::identity::Identity;
use roundel_wire::frame::Frame;
use roundel_wire::peer::Message;

use super::lan::{End, World};
use super::node::id_of;
use super::storage::MemoryStore;

/// A message recorded on the LAN, which a test can replay.
#[derive(Clone)]
pub enum Captured {
    /// A datagram and the index of its receiver.
    Datagram(usize, Bytes),
    /// A frame, with the index of its receiver and the receiver's id of the link.
    Frame(usize, LinkId, Frame),
}

/// Process and network faults.
impl World {
    /// Simulates `kill -9`: stored data survives, and peers see their links close.
    pub fn kill(&mut self, index: usize) {
        let Some(process) = self.nodes[index].process.take() else {
            return;
        };
        for stream in process.links.into_values() {
            self.hang_up(stream.end);
        }
    }

    /// Begins an orderly leave.
    pub fn stop(&mut self, index: usize, time_max: Duration) {
        self.with_board(index, |board, now| board.handle_stop(now, time_max));
    }

    /// Suspends every board for `duration`, then reports that lag to each.
    pub fn suspend(&mut self, duration: Duration) {
        self.now = self.now + duration;
        for index in 0..self.nodes.len() {
            if self.is_running(index) {
                self.with_board(index, |board, now| board.handle_lag(now, duration));
            }
        }
    }

    /// Cuts all paths between boards of different groups.
    pub fn partition(&mut self, groups: &[&[usize]]) {
        for (position, group) in groups.iter().enumerate() {
            for other in &groups[position + 1..] {
                for (a, b) in group
                    .iter()
                    .flat_map(|a| other.iter().map(move |b| (*a, *b)))
                {
                    self.cut.extend([(a, b), (b, a)]);
                }
            }
        }
    }

    /// Restores all paths that were cut.
    pub fn heal(&mut self) {
        self.cut.clear();
    }

    /// Drops everything that `from` sends to the boards in `to`.
    pub fn cut_one_way(&mut self, from: usize, to: &[usize]) {
        self.cut.extend(to.iter().map(|to| (from, *to)));
    }

    /// Decides at random whether the next datagram is lost.
    pub(super) fn is_lost(&mut self) -> bool {
        let loss = self.loss.as_mut();
        loss.is_some_and(|(rng, percent)| rng.random_range(0..100) < *percent)
    }
}

/// Replayed and forged messages.
impl World {
    /// Delivers a captured message again.
    pub fn replay(&mut self, captured: Captured) {
        match captured {
            Captured::Datagram(to, bytes) => {
                self.with_board(to, |board, now| board.handle_datagram(now, &bytes));
            }
            Captured::Frame(to, link, frame) => {
                let event = LinkEvent::Frame(frame);
                self.with_board(to, |board, now| board.handle_link(now, link, event));
            }
        }
    }

    /// Opens a stream from the test to a board, as if from `remote`. Returns the link and the
    /// board's first frames, or `None` for the frames if the board closed the stream at once.
    pub fn dial(&mut self, index: usize, remote: SocketAddr) -> (LinkId, Option<Vec<Frame>>) {
        let link = self.next_incoming_link();
        self.nodes[index].add_stream(link, End::Test);
        (
            link,
            self.inject(index, link, LinkEvent::Accepted { remote }),
        )
    }

    /// Delivers an event on a stream that the test opened. Returns the frames that the board sends
    /// in immediate response, or `None` if it closed the stream.
    pub fn inject(&mut self, index: usize, link: LinkId, event: LinkEvent) -> Option<Vec<Frame>> {
        self.received.clear();
        self.with_board(index, |board, now| board.handle_link(now, link, event));
        let process = self.nodes[index].process.as_ref()?;
        let is_open = process.links.contains_key(&link);
        is_open.then(|| std::mem::take(&mut self.received))
    }

    /// Makes `from` send an arbitrary message to `to`, sealed with its real keys.
    pub fn send_as(&mut self, from: usize, to: usize, message: &Message) {
        let process = self.nodes[from].process.as_ref().expect("it runs");
        let is_to_peer = |end: End| matches!(end, End::Board(there, _) if there == to);
        let mut links = process.links.iter();
        let proved = links.find(|(id, it)| is_to_peer(it.end) && process.board.is_proved(**id));
        let (link, _) = proved.expect("the two have a link");
        let transmit = Transmit {
            to: Route::Link(*link),
            bytes: message.encode(),
            after: None,
        };
        self.transmit(from, &transmit);
    }

    /// Counts the board's streams whose peer has not authenticated yet.
    pub fn unauthenticated_links(&self, index: usize) -> usize {
        let process = self.nodes[index].process.as_ref().expect("it runs");
        let links = process.links.keys();
        links
            .filter(|link| !process.board.is_proved(**link))
            .count()
    }
}

/// Replaced, cloned and damaged SD cards.
impl World {
    /// Gives board `to` a copy of the SD card of board `from`.
    pub fn clone_card(&mut self, from: usize, to: usize) {
        self.nodes[to].pkcs8 = self.nodes[from].pkcs8.clone();
        self.nodes[to].id = self.nodes[from].id;
        self.nodes[to].storage = self.nodes[from].storage.clone();
    }

    /// Gives the board another identity and an empty store. The keyring stays.
    pub fn change_identity(&mut self, index: usize, pkcs8: Vec<u8>) {
        let node = &mut self.nodes[index];
        node.id = id_of(&pkcs8);
        node.pkcs8 = pkcs8;
        let keyring = node.storage.keyring.take();
        node.storage = MemoryStore {
            keyring,
            ..MemoryStore::default()
        };
    }

    /// Gives the board a blank SD card with a new identity.
    pub fn insert_fresh_card(&mut self, index: usize) {
        self.change_identity(index, Identity::generate().expect("a key is drawn"));
        let node = &mut self.nodes[index];
        node.storage.keyring = None;
        node.incarnation = 0;
    }

    /// Sets the owner's password at this board.
    pub fn set_owner(&mut self, index: usize, owner: &Credential) {
        self.nodes[index].storage.owner = Some(owner.clone());
        self.with_board(index, |board, now| board.handle_owner(now, owner.clone()));
    }

    /// Counts the running boards that store a value under the key.
    pub fn replicas_of(&self, key: &str) -> usize {
        let key = Key::new(key).expect("a key");
        let running = self.nodes.iter().filter(|node| node.process.is_some());
        running
            .filter(|node| {
                let record = node.storage.items.get(&key);
                record.is_some_and(|record| record.value.is_some())
            })
            .count()
    }

    /// Whether some board has set a record of the key aside.
    pub fn is_set_aside(&self, key: &str) -> bool {
        let key = Key::new(key).expect("a key");
        self.nodes
            .iter()
            .any(|it| it.storage.aside.contains_key(&key))
    }

    /// Deletes the tombstones on every running board, as if all replicas had confirmed them.
    pub fn collect_tombstones(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.process.is_some()) {
            node.storage
                .items
                .retain(|_, record| record.value.is_some());
        }
    }

    /// Whether the record stored after the board's roster says that it was partitioned from others.
    pub fn was_partitioned(&self, index: usize) -> bool {
        let bytes = &self.nodes[index].storage.metas[META_ROSTER];
        let (_, note) = Roster::from_bytes(bytes).expect("a board wrote it");
        note.first() == Some(&1)
    }

    /// Damages the journal of a stopped board: its store will open with the contents of `earlier`
    /// and the damage flag.
    pub fn damage(&mut self, index: usize, earlier: MemoryStore) {
        let storage = &mut self.nodes[index].storage;
        let boot = storage.boot;
        let others = storage.metas.remove(META_OTHERS);
        *storage = earlier;
        storage.boot = boot;
        storage.metas.remove(META_OTHERS);
        let others = others.map(|bytes| (META_OTHERS, bytes));
        storage.metas.extend(others);
        let mark = Bytes::from_static(b"log");
        storage.metas.insert(META_DAMAGE, mark);
    }

    /// Marks the store as if one table was unreadable and the rest had been rewritten.
    pub fn lose_table(&mut self, index: usize) {
        let mark = Bytes::from_static(DAMAGE_EMPTIED);
        self.nodes[index].storage.metas.insert(META_DAMAGE, mark);
    }

    /// Erases the board's store. Its identity and keyring stay.
    pub fn lose_store(&mut self, index: usize) {
        let storage = &mut self.nodes[index].storage;
        storage.items.clear();
        storage.aside.clear();
        storage.metas.clear();
        storage.high_water = None;
    }

    /// Whether the store carries the damage flag.
    pub fn has_damage_flag(&self, index: usize) -> bool {
        self.nodes[index].storage.metas.contains_key(META_DAMAGE)
    }
}
