//! Runs a request within the limits of its source (`quota`).
//!
//! The request runs on a clone of the service that carries its [`Ticket`]. So every call that the
//! request leads to is charged to the same source, also through a batch, an alias or a script.

use std::sync::Arc;

use roundel_base::access::Caller;
use roundel_base::limit;

use super::caller::Entry;
use crate::exchange::{Answer, Fields, Request};
use crate::method::Outcome;
use crate::quota::{Class, Connection, Overload, Quota, RequestMemory, Source, Ticket};
use crate::race;
use crate::visitor::is_here;
use crate::{Backend, Service};

/// A part of the web page up to this size is not charged, so that the page loads while other
/// clients hold all memory for answers.
const FREE_PAGE_BYTES_MAX: usize = 32 * 1_024;

/// What a transport knows about a request that it has received.
pub struct Arrival {
    /// Who is charged for the request.
    pub source: Source,
    /// The charge for its text.
    pub memory: RequestMemory,
    /// Its connection; none for a datagram.
    pub connection: Option<Arc<dyn Connection>>,
}

/// A service that charges all work to one ticket, and closes the ticket when this is dropped.
pub(crate) struct Charged<B>(pub(crate) Service<B>);

impl<B> Drop for Charged<B> {
    fn drop(&mut self) {
        if let Some(ticket) = &self.0.ticket {
            ticket.close();
        }
    }
}

impl Entry {
    /// Returns whether the caller has shown the cluster key, a token or the owner's session.
    pub fn is_authenticated(&self) -> bool {
        let caller = self.visitor.as_ref().map(|visitor| visitor.caller);
        matches!(
            caller,
            Ok(Caller::Member | Caller::Token(_) | Caller::Owner)
        )
    }
}

impl Source {
    /// The source of a request whose transport exempts only this board itself.
    pub fn of(request: &Request, entry: &Entry) -> Self {
        Source {
            address: request.from.ip().to_canonical(),
            class: match (is_here(request), entry.is_authenticated()) {
                (true, _) => Class::Exempt,
                (false, true) => Class::Authenticated,
                (false, false) => Class::Unauthenticated,
            },
        }
    }
}

impl<B: Backend> Service<B> {
    /// The limits of this board.
    pub fn quota(&self) -> &Quota {
        &self.shared.quota
    }

    /// As [`Service::attend`], within the limits of the request's source.
    pub async fn attend_charged(
        &self,
        request: &Request,
        entry: Entry,
        arrival: Arrival,
    ) -> Answer {
        let source = arrival.source;
        let seal = entry.visitor.as_ref().ok().and_then(|it| it.seal.clone());
        let service = self.charged(source, Some(arrival.memory), arrival.connection);
        let answer = match service.0.begin_work(is_heavy(request)).await {
            Ok(()) => self.hold(service.0.attend(request, entry).await, source),
            Err(overload) => Err(overload),
        };
        answer.unwrap_or_else(|overload| Answer {
            seal,
            ..self.overloaded(overload)
        })
    }

    /// As [`Service::attend_charged`], for a request whose text is not charged yet.
    pub(super) async fn charge_and_attend(&self, request: &Request, entry: Entry) -> Answer {
        let source = Source::of(request, &entry);
        let mut memory = self.quota().body(source);
        if let Err(overload) = memory.resize(request.body.len()) {
            return self.overloaded(overload);
        }
        let arrival = Arrival {
            source,
            memory,
            connection: None,
        };
        self.attend_charged(request, entry, arrival).await
    }

    pub(super) fn overloaded(&self, overload: Overload) -> Answer {
        let answer = self.refuse_with(503, &overload.to_string());
        answer.with("Retry-After", "1")
    }

    pub(super) fn charged(
        &self,
        source: Source,
        request: Option<RequestMemory>,
        connection: Option<Arc<dyn Connection>>,
    ) -> Charged<B> {
        let quota = self.shared.quota.clone();
        Charged(Service {
            board: self.board.clone(),
            shared: self.shared.clone(),
            ticket: Some(Ticket::new(quota, source, request, connection)),
        })
    }

    /// The service for a request of `bytes` bytes that another board has passed on. That board has
    /// charged its client; here the waits of all such requests count as those of one source.
    pub(crate) fn charged_as_relayed(&self, bytes: usize) -> Charged<B> {
        let source = Source {
            address: [0, 0, 0, 0].into(),
            class: Class::Unauthenticated,
        };
        let service = self.charged(source, None, None);
        service.0.keep(bytes);
        service
    }

    /// Waits for the work permit of a new request.
    pub(super) async fn begin_work(&self, is_heavy: bool) -> Result<(), Overload> {
        let Some(ticket) = &self.ticket else {
            return Ok(());
        };
        ticket.need_permit(is_heavy);
        let resumed = race(ticket.resume(), self.sleep(limit::OPERATION_TIME_MAX)).await;
        resumed.ok_or(Overload::Work)
    }

    /// Waits for a heavy permit, in exchange for the light one.
    pub(crate) async fn begin_heavy_work(&self) -> Result<(), Overload> {
        let Some(ticket) = &self.ticket else {
            return Ok(());
        };
        ticket.make_heavy()?;
        // Without a time limit: the other requests of a batch would run without a permit.
        ticket.resume().await;
        Ok(())
    }

    /// Records that the request keeps `bytes` more bytes until it is answered.
    pub(crate) fn keep(&self, bytes: usize) {
        if let Some(ticket) = &self.ticket {
            ticket.keep(bytes);
        }
    }

    /// Runs a script without the request's work permit. Scripts have limits of their own, and a
    /// slow one must not delay puts and gets.
    pub(crate) async fn without_permit(&self, run: impl Future<Output = Outcome>) -> Outcome {
        let Some(ticket) = &self.ticket else {
            return run.await;
        };
        let pause = ticket.pause();
        let outcome = run.await;
        drop(pause);
        ticket.resume().await;
        outcome
    }

    /// Charges an answer, and the reply that is posted with it, until they are sent.
    fn hold(&self, mut answer: Answer, source: Source) -> Result<Answer, Overload> {
        let is_page = answer.content_type.starts_with("text/");
        if !is_page || answer.body.len() > FREE_PAGE_BYTES_MAX {
            let body = std::mem::take(&mut answer.body);
            answer.body = self.quota().hold_answer(source, body)?;
        }
        if let Some(post) = &mut answer.post {
            let memory = self.quota().post(source, post.body.len())?;
            post.body = memory.attach(std::mem::take(&mut post.body));
        }
        Ok(answer)
    }
}

/// Returns whether a request is known to be heavy before its members are read: a batch, or BSON.
/// A request for several boards becomes heavy once it is parsed.
pub(crate) fn is_heavy(request: &Request) -> bool {
    request.body.trim_ascii_start().starts_with(b"[")
        || request.fields.as_ref().is_ok_and(Fields::name_bson)
}
