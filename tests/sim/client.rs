//! The clients of ordinary keys: they send random operations to running boards, and the model
//! records the replies.

use std::time::Duration;

use roundel_base::call::Consistency;

use crate::model::{Kind, OpStatus, Operation};
use crate::world::{SimEvent, World};

/// Maximum size of most values, and of the occasional large one.
const SMALL_BYTES: u64 = 40;
const LARGE_BYTES: u64 = 3_000;

impl World {
    /// Sends a random operation to a random board, and schedules the next one.
    pub fn client_step(&mut self) {
        if !self.clients_on {
            return;
        }
        let wait = self.rng.duration(self.faults.think_time);
        self.schedule(wait, SimEvent::Client);
        let up = self.up();
        let Some(node) = self.rng.pick(&up) else {
            return;
        };
        let kind = match self.rng.below(100) {
            0..45 => Kind::Put,
            45..60 => Kind::Remove,
            _ => Kind::Get,
        };
        let consistency = match kind {
            Kind::Get if self.rng.below(10) == 0 => Consistency::One,
            _ if self.rng.below(20) == 0 => Consistency::All,
            _ => Consistency::Quorum,
        };
        let key = self.rng.below(self.model.keys());
        self.send_operation(node, key, kind, consistency);
    }

    /// Sends one operation and records it in the model.
    pub fn send_operation(
        &mut self,
        node: usize,
        key: usize,
        kind: Kind,
        consistency: Consistency,
    ) {
        let length = match self.rng.below(8) {
            0 => self.rng.between(0, LARGE_BYTES),
            _ => self.rng.between(0, SMALL_BYTES),
        };
        let running = self.nodes[node].running.as_ref();
        let operation = Operation {
            key,
            kind,
            consistency,
            cluster: running.and_then(|running| running.cluster),
            requested: self.now,
            answered: None,
            status: OpStatus::Pending,
            strict: false,
            in_other_ring: false,
            ahead: false,
            overruled: false,
        };
        let (id, call) = self.model.begin(operation, length as usize);
        self.log(|| format!("{node} is asked {id}: {kind:?} key{key} {consistency:?}"));
        self.maybe_duplicate(node, &call);
        self.call(node, call, Some(id));
    }

    pub fn start_clients(&mut self) {
        self.clients_on = true;
        self.schedule(Duration::ZERO, SimEvent::Client);
    }
}
