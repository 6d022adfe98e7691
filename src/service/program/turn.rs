//! Admission of runs: one call at a time of a definition, and few at a time of unauthenticated
//! clients.
//!
//! A call that cannot start waits in a queue that is fair to its source. Authenticated callers,
//! timers and triggers go before unauthenticated clients.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_script::queue::{Queue, Source};

/// Runs of all unauthenticated clients at a time: half of the worker processes.
const UNAUTHENTICATED_RUNS_MAX: usize = 2;

/// What a run must have to start. It gets both at once, so it holds nothing while it waits.
#[derive(Debug)]
pub(super) struct Need {
    /// The definition, if it runs one call at a time.
    pub(super) definition: Option<Arc<str>>,
    /// It counts towards [`UNAUTHENTICATED_RUNS_MAX`].
    pub(super) is_unauthenticated: bool,
}

/// The runs in progress and the calls that wait for them.
#[derive(Clone, Default)]
pub(super) struct Turns(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    taken: Taken,
    waiting: Queue<(Need, oneshot::Sender<Turn>)>,
}

#[derive(Default)]
struct Taken {
    definitions: BTreeSet<Arc<str>>,
    unauthenticated: usize,
}

impl Taken {
    fn allows(&self, need: &Need) -> bool {
        let is_busy = |name: &Arc<str>| self.definitions.contains(name);
        let is_full = self.unauthenticated >= UNAUTHENTICATED_RUNS_MAX;
        !(need.definition.as_ref().is_some_and(is_busy) || need.is_unauthenticated && is_full)
    }
}

/// Permission to run. Dropping it starts the calls that are next.
pub(super) struct Turn(Turns, Need);

impl Turns {
    /// Waits for a turn, for a call that holds `bytes` of memory. Returns `None` if the queue is
    /// full and this source is the heaviest.
    pub(super) async fn take(&self, need: Need, source: Source, bytes: usize) -> Option<Turn> {
        let granted = {
            let mut state = lock(&self.0);
            if state.taken.allows(&need) {
                return Some(self.grant(&mut state.taken, need));
            }
            let (grant, granted) = oneshot::channel();
            state.waiting.push(source, bytes, (need, grant));
            let places = limit::SCRIPTS_WAITING_MAX;
            state.waiting.shed(places, |(_, grant)| grant.is_closed());
            granted
        };
        granted.await.ok()
    }

    fn grant(&self, taken: &mut Taken, need: Need) -> Turn {
        taken.definitions.extend(need.definition.clone());
        taken.unauthenticated += usize::from(need.is_unauthenticated);
        Turn(self.clone(), need)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Turn(turns, need) = &*self;
        let mut state = lock(&turns.0);
        let State { taken, waiting } = &mut *state;
        if let Some(name) = &need.definition {
            taken.definitions.remove(name);
        }
        taken.unauthenticated -= usize::from(need.is_unauthenticated);
        let mut next = Vec::new();
        while let Some((need, grant)) = waiting
            .pop(|source, (need, _)| source.is_authenticated && taken.allows(need))
            .or_else(|| waiting.pop(|_, (need, _)| taken.allows(need)))
        {
            if !grant.is_closed() {
                next.push((grant, turns.grant(taken, need)));
            }
        }
        // A turn that nobody takes is dropped, which needs the lock.
        drop(state);
        for (grant, turn) in next {
            let _ = grant.send(turn);
        }
    }
}
