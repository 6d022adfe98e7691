//! The clients of merged values: they draw operations, send them and record the replies.

use std::time::Duration;

use roundel_base::call::Consistency;
use roundel_base::item::Key;
use roundel_base::merge::{self, Kind};
use roundel_base::store::{Batch, Change, META_DAMAGE};

use super::history::{Action, KeyHistory, NAMES, Operation, SLOTS, Status};
use super::mutant::Rewrites;
use crate::rng::SimRng;
use crate::strong::{CallStatus, PendingCall};
use crate::world::World;

/// Longer than any pause of a board, plus the time of an operation.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// Slots that stay free for the changes after the faults, one for each board.
const SLOTS_RESERVED: usize = 5;

/// The clients of a world, and the histories of their keys.
#[derive(Default)]
pub struct Clients {
    pub keys: Vec<KeyHistory>,
    pub rewrites: Rewrites,
    /// A board has noticed that its SD card has lost data.
    pub is_damage_noticed: bool,
    /// The indexes of the keys in use. A key that has run out of slots is replaced by a new one.
    active: Vec<usize>,
    /// The calls that await a reply, with the indexes of their key and operation.
    pending: Vec<(PendingCall, usize, usize)>,
    /// The number of starts and ends of operations so far.
    position: u64,
}

impl Clients {
    /// Draws one to three keys.
    pub fn draw(rng: &mut SimRng) -> Self {
        let mut clients = Clients::default();
        for _ in 0..rng.between(1, 3) {
            let kind = rng.pick(&Kind::ALL).filter(|_| rng.below(12) > 0);
            let index = clients.add_key(kind, kind.is_some() && rng.below(5) < 2);
            clients.active.push(index);
        }
        clients
    }

    fn add_key(&mut self, kind: Option<Kind>, has_resets: bool) -> usize {
        let key = Key::new(&format!("merged{}", self.keys.len())).expect("it is short");
        self.keys.push(KeyHistory::new(key, kind, has_resets));
        self.keys.len() - 1
    }

    /// Draws one of the keys in use.
    pub fn draw_key(&mut self, rng: &mut SimRng) -> usize {
        let at = rng.below(self.active.len());
        let history = &self.keys[self.active[at]];
        if history.slots.len() + SLOTS_RESERVED >= SLOTS {
            self.active[at] = self.add_key(history.kind, history.has_resets);
        }
        self.active[at]
    }

    pub fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Records the changes that a board passes to its store.
    pub fn note_batch(&mut self, batch: &Batch) {
        for change in &batch.changes {
            let mut keys = self.keys.iter_mut();
            match change {
                Change::Merge(item) => {
                    if let Some(history) = keys.find(|it| it.key == item.key) {
                        history.note_stored(&item.record);
                    }
                }
                Change::Drop { key, version } if merge::kind_of(version).is_none() => {
                    if let Some(history) = keys.find(|it| it.key == *key) {
                        history.dropped.push(version.stamp);
                    }
                }
                Change::Meta { name, .. } if *name == META_DAMAGE => self.is_damage_noticed = true,
                _ => {}
            }
        }
    }

    fn next_position(&mut self) -> u64 {
        self.position += 1;
        self.position
    }
}

impl World {
    pub fn merge_clients(&mut self) -> &mut Clients {
        self.merging.as_mut().expect("the world has merged values")
    }

    /// Sends a random operation to a running board.
    pub fn send_random_change(&mut self, node: usize, consistency: Consistency) {
        let mut rng = SimRng::new(self.rng.next_u64());
        let clients = self.merge_clients();
        let key = clients.draw_key(&mut rng);
        let (history, name) = (&clients.keys[key], rng.below(NAMES.len()));
        let kind = history.kind.unwrap_or(Kind::ALL[node % Kind::ALL.len()]);
        let action = match rng.below(100) {
            0..12 if history.has_resets => Action::Remove,
            12..16 if history.has_resets => Action::Replace,
            16..18 if history.has_resets => Action::Put,
            18..48 if kind != Kind::Counter => Action::Discard(name),
            48..58 => Action::Get,
            _ => Action::Write(name),
        };
        self.send_change(key, Operation::new(action, kind, consistency, node));
    }

    /// Sends an operation on the key with this index.
    pub fn send_change(&mut self, key: usize, mut operation: Operation) {
        let node = operation.node;
        operation.cluster = self.nodes[node].running.as_ref().and_then(|it| it.cluster);
        let clients = self.merge_clients();
        operation.started = clients.next_position();
        let index = clients.keys[key].operations.len();
        let call = clients.keys[key].begin(operation);
        self.log(|| format!("{node} is asked {key}.{index}: {call:?}"));
        let pending = PendingCall::new(self, node, call, CALL_TIMEOUT);
        self.merge_clients().pending.push((pending, key, index));
    }

    /// Records the replies that have arrived, and the calls whose board has stopped.
    pub fn collect_replies(&mut self) {
        for (call, key, index) in std::mem::take(&mut self.merge_clients().pending) {
            let node = call.node;
            let result = match call.poll(self) {
                CallStatus::Pending => {
                    self.merge_clients().pending.push((call, key, index));
                    continue;
                }
                CallStatus::Replied(result) => Some(result),
                CallStatus::Abandoned => None,
            };
            self.log(|| format!("{node} answers {key}.{index}: {result:?}"));
            let is_late = result.is_none() && self.now.since(call.called) > CALL_TIMEOUT;
            assert!(!is_late, "board {node} does not answer {key}.{index}");
            let cluster = self.nodes[node].running.as_ref().and_then(|it| it.cluster);
            let clients = self.merge_clients();
            let ended = clients.next_position();
            let operation = &mut clients.keys[key].operations[index];
            operation.ended = ended;
            operation.cluster.take_if(|it| Some(*it) != cluster);
            match result {
                Some(result) => clients.keys[key].complete(index, &result),
                None => operation.status = Status::Unknown,
            }
        }
    }
}
