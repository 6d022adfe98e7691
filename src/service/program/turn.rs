//! Admission of runs: one call of a definition at a time, and few runs of unauthenticated clients.
//!
//! A call that cannot start waits in a queue that is fair to its source. Authenticated callers,
//! timers and triggers go before unauthenticated clients.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_script::queue::{Queue, Source};

/// The limit on concurrent runs of all unauthenticated clients: half of the worker processes.
const UNAUTHENTICATED_RUNS_MAX: usize = 2;

/// The resources that a run needs to start. It gets both at once, so it holds nothing while it
/// waits.
#[derive(Debug)]
pub(super) struct Demand {
    /// The definition, if it runs one call at a time.
    pub(super) definition: Option<Arc<str>>,
    /// Whether the run counts towards [`UNAUTHENTICATED_RUNS_MAX`].
    pub(super) is_unauthenticated: bool,
}

/// The runs in progress and the calls that wait for them.
#[derive(Clone, Default)]
pub(super) struct Turns(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    in_use: InUse,
    waiting: Queue<(Demand, oneshot::Sender<Turn>)>,
}

#[derive(Default)]
struct InUse {
    definitions: BTreeSet<Arc<str>>,
    unauthenticated: usize,
}

impl InUse {
    fn allows(&self, demand: &Demand) -> bool {
        let is_busy = |name: &Arc<str>| self.definitions.contains(name);
        let is_full = self.unauthenticated >= UNAUTHENTICATED_RUNS_MAX;
        !(demand.definition.as_ref().is_some_and(is_busy) || demand.is_unauthenticated && is_full)
    }
}

/// Permission to run. Dropping it starts the calls that are next.
pub(super) struct Turn(Turns, Demand);

impl Turns {
    /// Waits for a turn, for a call that holds `bytes` of memory. Returns `None` if the queue is
    /// full and this source is the heaviest.
    pub(super) async fn take(&self, demand: Demand, source: Source, bytes: usize) -> Option<Turn> {
        let granted = {
            let mut state = lock(&self.0);
            if state.in_use.allows(&demand) {
                return Some(self.grant(&mut state.in_use, demand));
            }
            let (grant, granted) = oneshot::channel();
            state.waiting.push(source, bytes, (demand, grant));
            let capacity = limit::SCRIPTS_WAITING_MAX;
            state.waiting.shed(capacity, |(_, grant)| grant.is_closed());
            granted
        };
        granted.await.ok()
    }

    fn grant(&self, in_use: &mut InUse, demand: Demand) -> Turn {
        in_use.definitions.extend(demand.definition.clone());
        in_use.unauthenticated += usize::from(demand.is_unauthenticated);
        Turn(self.clone(), demand)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Turn(turns, demand) = &*self;
        let mut state = lock(&turns.0);
        let State { in_use, waiting } = &mut *state;
        if let Some(name) = &demand.definition {
            in_use.definitions.remove(name);
        }
        in_use.unauthenticated -= usize::from(demand.is_unauthenticated);
        let mut next = Vec::new();
        while let Some((demand, grant)) = waiting
            .pop(|source, (demand, _)| source.is_authenticated && in_use.allows(demand))
            .or_else(|| waiting.pop(|_, (demand, _)| in_use.allows(demand)))
        {
            if !grant.is_closed() {
                next.push((grant, turns.grant(in_use, demand)));
            }
        }
        // A turn that is not received is dropped, which takes the lock.
        drop(state);
        for (grant, turn) in next {
            let _ = grant.send(turn);
        }
    }
}
