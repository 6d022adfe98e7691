//! The nemesis: applies faults to the world and draws the next ones.
//!
//! The drawn faults stay within the durability guarantee: those that destroy replicas (a lost SD
//! card, a lying flush, bit rot) hit only one board per run, unless `Faults::damages_any` is set.

use std::time::Duration;

use roundel_base::activity::{Activity, Wait};
use roundel_base::call::{Call, LeaveMode};
use roundel_proto::board::LinkEvent;

use crate::fault::{Fault, TO_1970_MS, TO_2038_MS};
use crate::node::Power;
use crate::world::{SimEvent, World};

/// Smallest ring that survives the loss of a board, because two boards store each acknowledged
/// write.
const DAMAGED_BOARDS_MIN: usize = 3;

impl World {
    /// Injects a fault.
    pub fn apply(&mut self, fault: Fault) {
        self.log(|| format!("{fault:?}"));
        match fault {
            Fault::Kill(node) => self.stop(node, Power::On),
            Fault::PowerCut(node) => {
                if self.nodes[node].card.disk.lies {
                    self.last_data_loss = self.now;
                }
                self.stop(node, Power::Off);
            }
            Fault::Start(node) => self.start(node),
            Fault::Pause(node, time) => {
                // A shorter pause within a longer one changes nothing.
                let until = &mut self.nodes[node].paused_until;
                *until = (*until).max(self.now + time);
                self.nodes[node].backlog = 0;
            }
            Fault::Partition(groups) => {
                for (a, b) in pairs(self.nodes.len()) {
                    let group = |node| groups.iter().position(|group| group.contains(&node));
                    if group(a) != group(b) {
                        self.network.cut(a, b);
                    }
                }
            }
            Fault::Cut(from, to) => self.network.cut(from, to),
            Fault::Heal => {
                for arrival in self.network.heal(&mut self.rng, self.now) {
                    self.schedule_at(arrival.at, SimEvent::Stream(arrival));
                }
            }
            Fault::Break(a, b) => self.break_streams(a, b),
            Fault::Clock(node, off_ms) => self.nodes[node].clock_off_ms = off_ms,
            Fault::Full(node, full) => self.nodes[node].card.disk.full = full,
            Fault::Slow(node, more) => self.nodes[node].card.disk.extra_latency = more,
            Fault::Lie(node, lies) => {
                self.last_data_loss = self.now;
                self.nodes[node].card.disk.lies = lies;
            }
            Fault::Rot(node) => self.nodes[node].card.disk.rot(&mut self.rng),
            Fault::LoseCard(node) => self.lose_card(node),
            Fault::Copy(node) => self.back_up_card(node),
            Fault::PutBack(node) => self.restore_card(node),
            Fault::CopyAll => self.back_up_all(),
            Fault::PutAllBack => self.restore_all(),
            Fault::CloneCard(node) => self.clone_card(node),
            Fault::Leave(node) => {
                if self.nodes[node].is_up() {
                    self.call(node, Call::Leave(LeaveMode::Orderly), None);
                }
            }
            Fault::Join(node, sponsor) => self.join(node, sponsor),
            Fault::Move(node) => self.move_address(node),
        }
    }

    /// Asks a board that has left to rejoin through `sponsor`.
    fn join(&mut self, node: usize, sponsor: usize) {
        let departed = |index: usize| {
            let running = self.nodes[index].running.as_ref();
            running.is_some_and(|running| running.departed)
        };
        if departed(node) && !departed(sponsor) {
            let sponsor = self.nodes[sponsor].endpoint;
            self.call(node, Call::Join { sponsor }, None);
        }
    }

    /// Asks every board that has left to rejoin.
    pub fn rejoin(&mut self) {
        self.accept_separated();
        for node in self.up() {
            for sponsor in self.up() {
                self.join(node, sponsor);
            }
        }
    }

    /// Accepts the boards that a removal by hand has separated, on a board that still serves.
    fn accept_separated(&mut self) {
        let waits = |node: &usize| {
            let running = self.nodes[*node].running.as_ref();
            running.is_some_and(|it| it.process.board.activity() == Activity::Waits(Wait::Choice))
        };
        let (waiting, serving): (Vec<_>, Vec<_>) = self.up().into_iter().partition(waits);
        if let (Some(&other), Some(&node)) = (waiting.first(), serving.first()) {
            let id = self.nodes[other].card.id();
            self.call(node, Call::Accept { id }, None);
        }
    }

    fn break_streams(&mut self, a: usize, b: usize) {
        for (stream, side) in self.network.streams_of(a, self.incarnation_of(a)) {
            let (here, there) = (
                self.network.end(stream, side),
                self.network.end(stream, 1 - side),
            );
            if there.node != b {
                continue;
            }
            for end in [here, there] {
                let wait = self.rng.duration(self.faults.delay);
                self.schedule(wait, SimEvent::Link(end, LinkEvent::Closed));
            }
        }
    }

    fn lose_card(&mut self, node: usize) {
        self.last_data_loss = self.now;
        self.stop(node, Power::Off);
        self.lost.push(self.nodes[node].card.id());
        let mut card = self.fresh_card();
        card.may_lack_key = true;
        self.nodes[node].insert_card(card, self.mutant);
    }

    /// Replaces the SD card, as the owner would, if the store could not be opened at start.
    pub fn replace_unreadable(&mut self, node: usize) {
        if self.nodes[node].store.is_err() && !self.nodes[node].retired {
            self.apply(Fault::LoseCard(node));
            self.apply(Fault::Start(node));
        }
    }

    fn clone_card(&mut self, node: usize) {
        let spare = self.nodes.len() - 1;
        if self.nodes[spare].is_up() {
            return;
        }
        let mut card = self.nodes[node].card.clone();
        // The copy of a running board's card holds only what was durable.
        card.disk.cut_power(&mut self.rng);
        self.nodes[spare].insert_card(card, self.mutant);
        self.nodes[spare].retired = false;
        self.start(spare);
    }

    fn move_address(&mut self, node: usize) {
        let moves = match self.nodes[node].endpoint.ip() {
            std::net::IpAddr::V4(ip) => ip.octets()[1] + 1,
            std::net::IpAddr::V6(_) => 0,
        };
        let endpoint = World::address(node, moves);
        self.nodes[node].endpoint = endpoint;
        let now = self.clock_of(node);
        if let Some(running) = &mut self.nodes[node].running {
            running.process.board.handle_endpoint(now, endpoint);
            self.after_input(node);
        }
    }

    /// Injects a random fault and schedules the next step.
    pub fn nemesis_step(&mut self) {
        let Some(interval) = self.faults.interval.filter(|_| self.nemesis_on) else {
            return;
        };
        let wait = self.rng.duration(interval);
        self.schedule(wait, SimEvent::Nemesis);
        let weights = &self.faults.weights;
        let kinds = [
            (weights.kill, World::draw_kill as fn(&mut World, usize)),
            (weights.power_cut, World::draw_power_cut),
            (weights.pause, World::draw_pause),
            (weights.partition, World::draw_partition),
            (weights.one_way, World::draw_one_way),
            (weights.partial, World::draw_partial),
            (weights.break_streams, World::draw_break),
            (weights.clock, World::draw_clock),
            (weights.full, World::draw_full),
            (weights.slow, World::draw_slow),
            (weights.leave, World::draw_leave),
            (weights.crash_all, World::draw_crash_all),
            (weights.damage, World::draw_damage),
        ];
        let total: u32 = kinds.iter().map(|(weight, _)| weight).sum();
        let up = self.up();
        let Some(node) = self.rng.pick(&up).filter(|_| total > 0) else {
            return;
        };
        let mut at = self.rng.below(total as usize) as u32;
        for (weight, draw) in kinds {
            if at < weight {
                draw(self, node);
                return;
            }
            at -= weight;
        }
    }

    fn draw_delay(&mut self, low: u64, high: u64) -> Duration {
        // Roughly log-uniform: each doubling of the upper bound is equally likely.
        let doublings = (high / low).ilog2();
        let most = (low << self.rng.between(0, u64::from(doublings) + 1)).min(high);
        Duration::from_millis(self.rng.between(low, most))
    }

    pub fn follow_up(&mut self, (low_ms, high_ms): (u64, u64), fault: Fault) {
        let wait = self.draw_delay(low_ms, high_ms);
        self.schedule(wait, SimEvent::FollowUp(fault));
    }

    fn draw_kill(&mut self, node: usize) {
        self.apply(Fault::Kill(node));
        self.follow_up((50, 40_000), Fault::Start(node));
    }

    fn draw_power_cut(&mut self, node: usize) {
        self.apply(Fault::PowerCut(node));
        self.follow_up((200, 40_000), Fault::Start(node));
    }

    fn draw_pause(&mut self, node: usize) {
        let time = self.draw_delay(100, 40_000);
        self.apply(Fault::Pause(node, time));
    }

    fn draw_partition(&mut self, _node: usize) {
        let mut order: Vec<usize> = (0..self.nodes.len()).collect();
        self.rng.shuffle(&mut order);
        let at = 1 + self.rng.below(order.len() - 1);
        let other = order.split_off(at);
        self.apply(Fault::Partition(vec![order, other]));
        self.follow_up((200, 40_000), Fault::Heal);
    }

    fn draw_one_way(&mut self, node: usize) {
        let deaf = self.rng.coin();
        for other in 0..self.nodes.len() {
            match deaf {
                true => self.apply(Fault::Cut(other, node)),
                false => self.apply(Fault::Cut(node, other)),
            }
        }
        self.follow_up((200, 20_000), Fault::Heal);
    }

    fn draw_partial(&mut self, node: usize) {
        let other = self.rng.below(self.nodes.len());
        self.apply(Fault::Cut(other, node));
        if self.rng.coin() {
            self.apply(Fault::Cut(node, other));
        }
        self.follow_up((200, 40_000), Fault::Heal);
    }

    fn draw_break(&mut self, node: usize) {
        let other = self.rng.below(self.nodes.len());
        self.apply(Fault::Break(node, other));
    }

    fn draw_clock(&mut self, node: usize) {
        // Only one clock at a time is in 2038, so that the others outvote it. Further clock faults
        // meanwhile jump to 1970.
        let ahead = |node: &crate::node::Node| node.clock_off_ms == TO_2038_MS;
        let to = match self.faults.clock_off_ms {
            TO_2038_MS if self.nodes.iter().any(ahead) => TO_1970_MS,
            to => to,
        };
        self.apply(Fault::Clock(node, to));
        self.follow_up((500, 60_000), Fault::Clock(node, 0));
    }

    fn draw_full(&mut self, node: usize) {
        self.apply(Fault::Full(node, true));
        self.follow_up((1_000, 30_000), Fault::Full(node, false));
    }

    fn draw_slow(&mut self, node: usize) {
        let more = self.draw_delay(20, 2_000);
        self.apply(Fault::Slow(node, more));
        self.follow_up((1_000, 30_000), Fault::Slow(node, Duration::ZERO));
    }

    fn draw_leave(&mut self, node: usize) {
        let up = self.up();
        let sponsor = self.rng.pick(&up).unwrap_or(node);
        let lies = |node: &crate::node::Node| node.card.disk.lies;
        if up.len() < 4 || sponsor == node || self.nodes.iter().any(lies) {
            return;
        }
        self.apply(Fault::Leave(node));
        self.follow_up((3_000, 40_000), Fault::Join(node, sponsor));
    }

    fn draw_crash_all(&mut self, _node: usize) {
        for node in self.up() {
            match self.rng.coin() {
                true => self.apply(Fault::PowerCut(node)),
                false => self.apply(Fault::Kill(node)),
            }
            self.follow_up((200, 10_000), Fault::Start(node));
        }
    }

    /// Whether the board's ring would survive its loss. During pairing, or after others have left,
    /// a ring may have only one or two boards. Too few then acknowledge a put, and the durability
    /// guarantee does not apply.
    pub fn may_be_damaged(&mut self, node: usize) -> bool {
        let overview = self.overview(node);
        overview.is_some_and(|it| it.settled && it.members.len() >= DAMAGED_BOARDS_MIN)
    }

    fn draw_damage(&mut self, node: usize) {
        let damages_any = self.faults.damages_any;
        let (node, is_permanent) = self
            .damaged
            .filter(|_| !damages_any)
            .unwrap_or((node, false));
        if is_permanent || !self.nodes[node].is_up() || !damages_any && !self.may_be_damaged(node) {
            return;
        }
        // Cloned SD cards have their own scenario, since here they would combine with a lying disk.
        let kind = self.rng.below(3);
        self.damaged = Some((node, kind >= 2));
        match kind {
            0 => {
                self.apply(Fault::Lie(node, true));
                self.follow_up((500, 10_000), Fault::PowerCut(node));
                self.follow_up((12_000, 20_000), Fault::Start(node));
                self.follow_up((21_000, 22_000), Fault::Lie(node, false));
            }
            1 => (0..4).for_each(|_| self.apply(Fault::Rot(node))),
            _ => {
                self.apply(Fault::LoseCard(node));
                self.follow_up((200, 20_000), Fault::Start(node));
            }
        }
    }
}

/// Every ordered pair of numbers below `count`, including equal ones.
fn pairs(count: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..count).flat_map(move |a| (0..count).map(move |b| (a, b)))
}
