//! GENA: parses a subscription request, passes it to the publisher and encodes the response.
//!
//! The subscriptions themselves live in `proto/gena`. Source: UDA 2.0 §4.1.

use std::sync::Arc;

use roundel_base::access::Caller;
use roundel_proto::gena::{Refused, SubscribeRequest, Topic};
use roundel_wire::gena::{self, GenaError};

use super::LastChange;
use super::device::SERVICES;
use crate::exchange::{Answer, Fields, Request};
use crate::stream::Grant;
use crate::{Publisher, Service};

/// What the publisher needs to know of a new subscriber, besides its request.
#[derive(Default)]
pub struct Subscriber {
    /// The subscription ends with this right, which is checked before each event.
    pub grant: Option<Grant>,
    /// The subscriber's own variable, if the service has it.
    pub last_change: Option<LastChange>,
}

impl Service {
    /// Handles SUBSCRIBE and UNSUBSCRIBE at a service's event URL.
    pub(crate) async fn handle_subscribe(
        &self,
        topic: Topic,
        request: &Request,
        fields: &Fields,
        caller: Caller,
    ) -> Answer {
        if self.is_private() && !request.from.ip().to_canonical().is_loopback() {
            let reason = "this ring is private, and UPnP events travel in clear text; read \
                          /presentation/events over https:// instead";
            return self.refuse_with(403, reason);
        }
        // The subscription outlives this request, and so its ticket.
        let service = Service {
            ticket: None,
            ..self.clone()
        };
        let last_change = (SERVICES[topic].has_last_change())
            .then(|| LastChange::new(service.clone(), caller, request.from.ip()));
        let has_link = move || !service.is_private() && service.scripts().link_of(caller).is_some();
        let subscriber = Subscriber {
            grant: matches!(caller, Caller::Limited(..)).then(|| Arc::new(has_link) as Grant),
            last_change,
        };
        self.subscribe(&self.env().publisher, (topic, subscriber), request, fields)
            .await
    }

    /// Passes a SUBSCRIBE or UNSUBSCRIBE to `publisher`.
    pub async fn subscribe(
        &self,
        publisher: &Publisher,
        (topic, subscriber): (Topic, Subscriber),
        request: &Request,
        fields: &Fields,
    ) -> Answer {
        let headers = gena::Fields {
            nt: fields.nt.as_deref(),
            callback: fields.callback.as_deref(),
            timeout: fields.timeout.as_deref(),
            sid: fields.sid.as_deref(),
        };
        let cancels = request.method == "UNSUBSCRIBE";
        let read = match cancels {
            true => gena::Request::unsubscribe(headers),
            false => gena::Request::subscribe(headers),
        };
        let parsed = match read {
            Ok(parsed) => parsed,
            Err(error) => return self.refuse_with(status_of(error), &error.to_string()),
        };
        let subscription = SubscribeRequest {
            topic,
            from: request.from,
            request: parsed,
        };
        match publisher(subscription, subscriber).await {
            Ok(_) if cancels => Answer::silent(200),
            Ok(granted) => Answer::silent(200)
                .with("Server", &self.env().server)
                .with("Sid", granted.sid.to_string())
                .with("Timeout", format!("Second-{}", granted.seconds)),
            Err(refused) => {
                let status = match refused {
                    Refused::Stranger | Refused::Unknown => 412,
                    Refused::Full | Refused::Stopping => 503,
                };
                self.refuse_with(status, &refused.to_string())
            }
        }
    }
}

/// Returns the HTTP status of an error, following UDA 2.0 table 4-4.
fn status_of(error: GenaError) -> u16 {
    match error {
        GenaError::Incompatible => 400,
        GenaError::Sid | GenaError::Nt | GenaError::Callback => 412,
    }
}
