//! The charges of one request, from its arrival to its answer.
//!
//! A request that runs holds a work permit, which stands for the memory that running takes. Before
//! it gives the permit up, that memory is charged in bytes. From its first wait until its answer it
//! counts as a waiting call, and no longer as a body.

use std::sync::{Arc, Mutex};

use super::{Charge, Class, Overload, Permit, Quota, RequestMemory, Source};
use roundel_base::sync::lock;

/// The connection that a request came on.
pub trait Connection: Send + Sync {
    /// A call on this connection begins to wait.
    fn begin_wait(&self);
    /// A call on this connection was not allowed to wait.
    fn refuse_wait(&self);
    /// Returns whether the client has closed its side of the connection.
    fn is_closed(&self) -> bool;
}

/// See the module.
pub(crate) struct Ticket {
    quota: Arc<Quota>,
    source: Source,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    connection: Option<Arc<dyn Connection>>,
    /// None: the text of the request is charged elsewhere.
    request: Option<RequestMemory>,
    /// Bytes made from the request so far: its parsed form, copies, and answers of a batch.
    derived_bytes: usize,
    /// The charge for those bytes while the request has no permit and is no waiting call.
    derived: Option<Charge>,
    /// The wait, and its bytes.
    wait: Option<(Charge, Charge)>,
    /// The kind of permit that the request needs in order to run; none: it needs none.
    weight: Option<Weight>,
    permit: Option<Permit>,
    /// Pauses that have not ended. Parts of a request can pause inside or beside each other.
    pauses: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Weight {
    Light,
    /// The answer is made of several answers, or is converted to BSON.
    Heavy,
}

/// The request holds no work permit until this is dropped and [`Ticket::resume`] returns.
pub(crate) struct Pause<'a>(&'a Ticket);

impl Ticket {
    pub(crate) fn new(
        quota: Arc<Quota>,
        source: Source,
        request: Option<RequestMemory>,
        connection: Option<Arc<dyn Connection>>,
    ) -> Arc<Self> {
        let state = State {
            request,
            connection,
            ..State::default()
        };
        Arc::new(Ticket {
            quota,
            source,
            state: Mutex::new(state),
        })
    }

    pub(crate) fn source(&self) -> Source {
        self.source
    }

    /// The connection of the request, until its first wait.
    pub(crate) fn connection(&self) -> Option<Arc<dyn Connection>> {
        lock(&self.state).connection.clone()
    }

    /// Records which work permit the request needs. [`Ticket::resume`] acquires it.
    pub(crate) fn need_permit(&self, is_heavy: bool) {
        if self.source.class != Class::Exempt {
            let weight = if is_heavy {
                Weight::Heavy
            } else {
                Weight::Light
            };
            lock(&self.state).weight = Some(weight);
        }
    }

    /// Exchanges a light permit for the need of a heavy one.
    pub(crate) fn make_heavy(&self) -> Result<(), Overload> {
        let mut state = lock(&self.state);
        if state.weight == Some(Weight::Light) {
            self.release_permit(&mut state)?;
            state.weight = Some(Weight::Heavy);
        }
        Ok(())
    }

    /// Waits for the permit that the request needs, unless a part of it is still paused.
    pub(crate) async fn resume(&self) {
        let lacking = |state: &State| {
            let is_due = state.pauses == 0 && state.permit.is_none();
            state.weight.filter(|_| is_due)
        };
        let share = self.quota.share(self.source);
        let queue = match lacking(&lock(&self.state)) {
            None => return,
            Some(Weight::Light) => &share.light,
            Some(Weight::Heavy) => &share.heavy,
        };
        let permit = queue.acquire(self.source.address).await;
        let mut state = lock(&self.state);
        if lacking(&state).is_some() {
            (state.permit, state.derived) = (Some(permit), None);
        }
    }

    /// Records that the request keeps `bytes` more bytes until it is answered.
    pub(crate) fn keep(&self, bytes: usize) {
        lock(&self.state).derived_bytes += bytes;
    }

    /// Makes the request a waiting call.
    pub(crate) fn wait(&self) -> Result<Pause<'_>, Overload> {
        let mut state = lock(&self.state);
        let charged = self.charge_wait(&mut state);
        match (state.connection.take(), charged) {
            (Some(connection), Ok(())) => connection.begin_wait(),
            (Some(connection), Err(_)) => connection.refuse_wait(),
            (None, _) => {}
        }
        charged?;
        (state.permit, state.derived) = (None, None);
        state.pauses += 1;
        Ok(Pause(self))
    }

    fn charge_wait(&self, state: &mut State) -> Result<(), Overload> {
        let bytes = state.derived_bytes + state.request.as_ref().map_or(0, |it| it.bytes);
        let resize = |charge: &mut Charge| charge.resize(bytes).map_err(|_| Overload::WaitBytes);
        if let Some((_, memory)) = &mut state.wait {
            resize(memory)?;
        } else {
            let wait = self.quota.wait(self.source)?;
            let pool = &self.quota.share(self.source).wait_bytes;
            let mut memory = pool.open(self.source.limited());
            resize(&mut memory)?;
            state.wait = Some((wait, memory));
        }
        if let Some(request) = &mut state.request {
            request.charge.clear();
        }
        Ok(())
    }

    /// Gives up the permit for work that has limits of its own. None: the memory of the request
    /// cannot be charged, so the request keeps its permit.
    pub(crate) fn pause(&self) -> Option<Pause<'_>> {
        let mut state = lock(&self.state);
        self.release_permit(&mut state).ok()?;
        state.pauses += 1;
        Some(Pause(self))
    }

    /// Returns all charges, although clones of the ticket may still exist.
    pub(crate) fn close(&self) {
        *lock(&self.state) = State::default();
    }

    fn release_permit(&self, state: &mut State) -> Result<(), Overload> {
        if state.permit.is_some() {
            let counted = state.wait.as_ref().map_or(0, |(_, it)| it.amount());
            let own = state.request.as_ref().map_or(0, |it| it.bytes);
            let uncounted = (state.derived_bytes + own).saturating_sub(counted.max(own));
            let mut memory = self.quota.body(self.source);
            memory.resize(uncounted)?;
            (state.permit, state.derived) = (None, Some(memory.charge));
        }
        Ok(())
    }
}

impl Drop for Pause<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.pauses = state.pauses.saturating_sub(1);
    }
}
