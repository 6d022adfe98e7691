//! The faults of a world with merged values. Such a world is short, so its faults are dense.

use std::time::Duration;

use roundel_base::call::Call;

use crate::fault::{Fault, Faults, TO_1970_MS, TO_2038_MS};
use crate::rng::SimRng;
use crate::world::{SimEvent, World};

/// The main event of a world, which the random faults accompany.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Theme {
    /// Only the random faults.
    Plain,
    /// The boards start in two groups, which form a ring each and meet later.
    RingsMeet,
    /// One board starts late.
    Join,
    /// One board leaves, and joins again.
    Leave,
    /// One board is cut off and removed, continues alone, and returns.
    Removal,
    /// One board starts alone with its clock in 2038, until the clock is set.
    ClockAhead,
    /// One SD card is restored from a backup.
    Restore,
    /// One SD card is lost, rots, or drops writes that it has confirmed.
    Damage,
}

/// The random parameters of a world, chosen before it starts.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub theme: Theme,
    /// The board that the theme concerns.
    pub board: usize,
    /// The clients rest before the random faults begin, until tombstones have been collected.
    pub has_rest: bool,
    /// The share of operations with consistency "one", in percent.
    pub one_percent: usize,
}

impl Plan {
    pub fn draw(rng: &mut SimRng) -> (Plan, Faults) {
        let nodes = rng.pick(&[2, 2, 3, 3, 3, 3, 3, 4, 4, 5]).expect("a size");
        let themes = [
            Theme::Plain,
            Theme::RingsMeet,
            Theme::RingsMeet,
            Theme::Join,
            Theme::Removal,
            Theme::ClockAhead,
            Theme::Leave,
            Theme::Restore,
            Theme::Restore,
            Theme::Damage,
            Theme::Damage,
        ];
        // A ring of two does not survive the loss of an SD card.
        let themes = &themes[..if nodes == 2 { 6 } else { themes.len() }];
        let plan = Plan {
            theme: rng.pick(themes).expect("a theme"),
            board: rng.below(nodes),
            has_rest: rng.below(10) == 0,
            one_percent: rng.pick(&[5, 30, 60]).expect("a share"),
        };
        let mut faults = Faults::draw(rng);
        faults.nodes = nodes;
        faults.keys = 0;
        faults.start_spread = Duration::from_millis(200);
        let interval_max = Duration::from_millis(rng.between(1_000, 4_000));
        faults.interval = Some((Duration::from_millis(100), interval_max));
        faults.weights.partition += 3;
        faults.weights.kill += 1;
        faults.weights.damage = if plan.theme == Theme::Damage { 25 } else { 0 };
        (plan, faults)
    }

    /// Starts the boards. In some worlds one has a clock that is wrong from the beginning.
    pub fn start(&self, world: &mut World) {
        let node = world.rng.below(world.faults.nodes);
        let skew_ms = world.rng.between(0, 480_000) as i64 - 240_000;
        let offsets = [skew_ms, TO_1970_MS, world.faults.clock_off_ms];
        if let Some(off_ms) = offsets.get(world.rng.below(10)) {
            world.apply(Fault::Clock(node, *off_ms));
        }
        if self.theme == Theme::RingsMeet {
            let group = (0..world.faults.nodes).filter(|it| it % 2 == self.board % 2);
            world.apply(Fault::Partition(vec![group.collect()]));
        }
        world.nodes[self.board].retired = self.theme == Theme::Join;
        world.start_all();
    }

    /// Begins the theme's event, and schedules its end.
    pub fn begin_theme(&self, world: &mut World) {
        let board = self.board;
        let other = (board + 1) % world.faults.nodes;
        let (first, second) = match self.theme {
            Theme::Plain | Theme::Damage => return,
            Theme::RingsMeet => (None, Fault::Heal),
            Theme::Join => {
                world.nodes[board].retired = false;
                (None, Fault::Start(board))
            }
            Theme::Leave => (Some(Fault::Leave(board)), Fault::Join(board, other)),
            Theme::Removal => return world.apply(Fault::Partition(vec![vec![board]])),
            Theme::ClockAhead => {
                world.apply(Fault::PowerCut(board));
                world.apply(Fault::Partition(vec![vec![board]]));
                world.apply(Fault::Clock(board, TO_2038_MS));
                world.follow_up((2_000, 6_000), Fault::Heal);
                (Some(Fault::Start(board)), Fault::Clock(board, 0))
            }
            Theme::Restore => (Some(Fault::Copy(board)), Fault::PutBack(board)),
        };
        first.into_iter().for_each(|fault| world.apply(fault));
        let wait_ms = world.rng.between(1_000, 9_000) + u64::from(self.has_rest) * 50_000;
        world.schedule(Duration::from_millis(wait_ms), SimEvent::FollowUp(second));
    }

    /// Asks another board to remove the theme's board. Returns whether it did.
    pub fn remove_board(&self, world: &mut World) -> bool {
        let other = (self.board + 1) % world.faults.nodes;
        let id = world.nodes[self.board].card.id();
        if self.theme != Theme::Removal || !world.nodes[other].is_up() {
            return false;
        }
        let reply = world.request(other, Call::Forget { id }, Duration::from_secs(1));
        world.log(|| format!("{other} is asked to remove {}: {reply:?}", self.board));
        !matches!(reply, Some(Err(_)))
    }
}

/// Schedules a brief fault for the moment at which a board's change is being written.
pub fn strike(world: &mut World, writer: usize) {
    let node = world.rng.below(world.faults.nodes);
    let faults = match world.rng.below(5) {
        0 => [Fault::Kill(writer), Fault::Start(writer)],
        1 => [Fault::PowerCut(writer), Fault::Start(writer)],
        2 => [Fault::PowerCut(node), Fault::Start(node)],
        3 => [Fault::Full(node, true), Fault::Full(node, false)],
        _ => [Fault::Full(writer, true), Fault::Full(writer, false)],
    };
    let mut wait = Duration::ZERO;
    for (fault, wait_ms_max) in faults.into_iter().zip([8, 600]) {
        let wait_max = Duration::from_millis(wait_ms_max);
        wait += world.rng.duration((Duration::ZERO, wait_max));
        world.schedule(wait, SimEvent::FollowUp(fault));
    }
}
