//! Three boards in memory whose frames, reads and commits complete at once: the daemon's state
//! machine with a minimal harness.

use std::time::Duration;

use roundel::base::call::{Call, CallError, Reply};

use crate::driver::World;
use crate::hex;

/// Fixed identities, one PKCS#8 document per line.
const IDENTITIES: &str = include_str!("../sim/identity.txt");
const BOARDS: usize = 3;
/// Virtual time between two operations. Each is charged the timer work of this interval.
const PACE: Duration = Duration::from_micros(100);
/// Time for the boards to form a ring and finish anti-entropy.
const FORMING_TIME: Duration = Duration::from_secs(60);

pub struct Ring(World);

impl Ring {
    /// Three boards that have formed a ring and are idle.
    pub fn formed() -> Self {
        let identities: Vec<_> = IDENTITIES.lines().take(BOARDS).map(hex).collect();
        let mut world = World::with_keys(&identities);
        world.delays.network = Duration::ZERO;
        world.delays.load = Duration::ZERO;
        for node in &mut world.nodes {
            node.store_delay = Duration::ZERO;
        }
        world.start_all();
        world.run_for(FORMING_TIME);
        assert!(world.is_converged(&[0, 1, 2]), "the boards are one ring");
        Ring(world)
    }

    /// Executes a call at a board and advances the time by `PACE`.
    ///
    /// # Panics
    /// If the call is not answered within that time.
    pub fn call(&mut self, index: usize, call: Call) -> Result<Reply, CallError> {
        let Ring(world) = self;
        let id = world.call(index, call);
        world.run_for(PACE);
        world.reply(id).expect("a call is answered at once")
    }
}
