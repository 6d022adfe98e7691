//! Charges an HTTP request and its answer to their source. `call/charge` holds the ticket.

use roundel_base::access::Caller;
use roundel_script::BoxFuture;

use super::caller::Entry;
use super::path::{kv_key, path};
use crate::exchange::{Answer, Fields, Request};
use crate::web::is_asset;

use crate::quota::{Overload, Source, has_credentials};

use crate::Service;

/// A document up to this size is not charged, so that the page loads while other clients hold all
/// memory for responses.
const FREE_PAGE_BYTES_MAX: usize = 32 * 1_024;

pub use crate::quota::Arrival;

impl Entry {
    /// Returns whether the caller presented the cluster key, a token or the owner's session.
    pub fn is_authenticated(&self) -> bool {
        self.caller().is_some_and(has_credentials)
    }

    fn caller(&self) -> Option<Caller> {
        self.principal
            .as_ref()
            .ok()
            .map(|principal| principal.caller)
    }
}

impl Service {
    /// Returns the source of a request, for transports on which members are not exempt from the
    /// limits.
    pub fn source_of(&self, request: &Request, entry: &Entry) -> Source {
        let is_exempt = self.has_loopback_rights(request);
        Source::new(request.from.ip(), is_exempt, entry.caller())
    }

    /// Answers a request within the limits of its source.
    pub fn attend_charged<'a>(
        &'a self,
        request: &'a Request,
        entry: Entry,
        arrival: Arrival,
    ) -> BoxFuture<'a, Answer> {
        Box::pin(async move {
            let source = arrival.source;
            let seal = entry.principal.as_ref().ok().and_then(|it| it.seal.clone());
            let service = self.charged(source, Some(arrival.memory), arrival.connection);
            let answer = match service.begin_work(is_heavy(request)).await {
                Ok(()) => {
                    let answer = service.attend_in_place(request, entry).await;
                    self.charge_answer(answer, path(&request.target), source)
                }
                Err(overload) => Err(overload),
            };
            answer.unwrap_or_else(|overload| Answer {
                seal,
                ..self.overloaded(overload)
            })
        })
    }

    /// As [`Service::attend_charged`], for a request whose text is not charged yet.
    pub(super) async fn charge_and_attend(&self, request: &Request, entry: Entry) -> Answer {
        let source = self.source_of(request, &entry);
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

    /// Charges a response, and the reply that is posted with it, until they are sent.
    fn charge_answer(
        &self,
        mut answer: Answer,
        path: &str,
        source: Source,
    ) -> Result<Answer, Overload> {
        // All responses with an asset share one copy of it.
        let is_free = answer.content_type.starts_with("text/")
            && kv_key(path).is_none()
            && (answer.body.len() <= FREE_PAGE_BYTES_MAX || is_asset(path));
        if !is_free {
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

/// Returns whether a request is known to be heavy before it is parsed: a batch, or BSON. A request
/// for several boards becomes heavy once it is parsed.
pub(crate) fn is_heavy(request: &Request) -> bool {
    request.body.trim_ascii_start().starts_with(b"[")
        || request.fields.as_ref().is_ok_and(Fields::name_bson)
}
