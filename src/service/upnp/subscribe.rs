//! GENA: a subscriber's request read, asked of whoever keeps the subscriptions, and answered.
//!
//! Keeps no subscription itself (`proto/gena`). Source: UDA 2.0 §4.1.

use roundel_proto::gena::{Ask, Refused, Topic};
use roundel_wire::gena::{self, GenaError};

use crate::exchange::{Answer, Fields, Request};
use crate::{Backend, Service};

impl<B: Backend> Service<B> {
    /// Answers SUBSCRIBE and UNSUBSCRIBE at a service's event URL.
    pub(crate) async fn subscribe(
        &self,
        topic: Topic,
        request: &Request,
        fields: &Fields,
    ) -> Answer {
        if self.is_private() && !request.from.ip().to_canonical().is_loopback() {
            let reason = "this ring is private, and UPnP events travel in clear text; read \
                          /presentation/events over https:// instead";
            return self.refuse_with(403, reason);
        }
        let given = gena::Fields {
            nt: fields.nt.as_deref(),
            callback: fields.callback.as_deref(),
            timeout: fields.timeout.as_deref(),
            sid: fields.sid.as_deref(),
        };
        let cancels = request.method == "UNSUBSCRIBE";
        let read = match cancels {
            true => gena::Request::unsubscribe(given),
            false => gena::Request::subscribe(given),
        };
        let asked = match read {
            Ok(asked) => asked,
            Err(error) => return self.refuse_with(status_of(error), &error.to_string()),
        };
        let ask = Ask {
            topic,
            from: request.from,
            request: asked,
        };
        match (self.facts().publisher)(ask).await {
            Ok(_) if cancels => Answer::silent(200),
            Ok(granted) => Answer::silent(200)
                .with("Server", &self.facts().server)
                .with("Sid", granted.sid.to_string())
                .with("Timeout", format!("Second-{}", granted.seconds)),
            Err(refused) => {
                let status = match refused {
                    Refused::Stranger | Refused::Unknown => 412,
                    Refused::Full | Refused::Crowded | Refused::Stopping => 503,
                };
                self.refuse_with(status, &refused.to_string())
            }
        }
    }
}

/// UDA 2.0 table 4-4.
fn status_of(error: GenaError) -> u16 {
    match error {
        GenaError::Incompatible => 400,
        GenaError::Sid | GenaError::Nt | GenaError::Callback => 412,
    }
}
