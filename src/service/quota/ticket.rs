//! The charges of one request, from its arrival to its response.
//!
//! A running request holds a work permit, which accounts for the memory that running takes. Before
//! it releases the permit, that memory is charged in bytes. From its first wait until its response
//! it counts as a waiting call, and no longer as a body.

use std::sync::{Arc, Mutex};

use super::{Charge, Class, Overload, Permit, Quota, RequestMemory, Source};
use roundel_base::sync::lock;

/// The connection that a request came on.
pub trait Connection: Send + Sync {
    /// Reports that a call on this connection begins to wait.
    fn begin_wait(&self);
    /// Reports that a call on this connection was not allowed to wait.
    fn refuse_wait(&self);
    /// Returns whether the client has closed its side of the connection.
    fn is_closed(&self) -> bool;
}

/// Holds one request's work permit and its charges for memory and waiting.
pub(crate) struct Ticket {
    quota: Arc<Quota>,
    source: Source,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    connection: Option<Arc<dyn Connection>>,
    /// `None` if the text of the request is charged elsewhere.
    request: Option<RequestMemory>,
    /// Bytes derived from the request so far: its parsed form, copies, and the responses of a
    /// batch.
    derived_bytes: usize,
    /// The charge for those bytes while the request has no permit and is not a waiting call.
    derived: Option<Charge>,
    /// The charges for the wait and for its bytes.
    wait: Option<(Charge, Charge)>,
    /// The kind of permit that the request needs in order to run; `None` if it needs none.
    weight: Option<Weight>,
    permit: Option<Permit>,
    /// The number of active pauses. Parts of a request can pause nested or concurrently.
    pauses: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Weight {
    Light,
    /// The response combines several responses, or is converted to BSON.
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

    /// Returns the connection of the request, until its first wait.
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

    /// Records that the request needs a heavy permit, even if its source is exempt.
    pub(crate) fn need_heavy_permit(&self) {
        lock(&self.state).weight = Some(Weight::Heavy);
    }

    /// Releases a light permit, and records that the request needs a heavy one.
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
        let needed_permit = |state: &State| {
            let is_due = state.pauses == 0 && state.permit.is_none();
            state.weight.filter(|_| is_due)
        };
        let share = self.quota.share(self.source);
        let queue = match needed_permit(&lock(&self.state)) {
            None => return,
            Some(Weight::Light) => &share.light,
            Some(Weight::Heavy) => &share.heavy,
        };
        let permit = queue.acquire(self.source.address).await;
        let mut state = lock(&self.state);
        if needed_permit(&state).is_some() {
            (state.permit, state.derived) = (Some(permit), None);
        }
    }

    /// Records that the request holds `bytes` more bytes until its response is ready.
    pub(crate) fn retain_bytes(&self, bytes: usize) {
        lock(&self.state).derived_bytes += bytes;
    }

    /// Returns whether the request is, or has been, a waiting call.
    pub(crate) fn has_waited(&self) -> bool {
        lock(&self.state).wait.is_some()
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

    /// Releases the permit for work that has limits of its own. Returns `None`, and keeps the
    /// permit, if the memory of the request cannot be charged.
    pub(crate) fn pause(&self) -> Option<Pause<'_>> {
        let mut state = lock(&self.state);
        self.release_permit(&mut state).ok()?;
        state.pauses += 1;
        Some(Pause(self))
    }

    /// Releases all charges, although clones of the ticket may still exist.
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
