//! Asynchronous replies: a client that names a callback URL gets 202 at once, and the response is
//! posted to that URL.
//!
//! The URL must be on the client's own host, with any port; otherwise anybody could direct this
//! board's traffic at third parties. A UDP source can be forged, so over UDP only a client with a
//! session may name one.
//!
//! The request, and then its response, is charged to the client until the post has ended (`quota`).
//!
//! Source: `X-Async-Location` of Round's RPC over HTTP.

use bytes::Bytes;

use roundel_base::endpoint::SocketAddr;
use roundel_wire::jsonrpc::Code;

use super::charge::is_heavy;
use super::path::RPC;
use crate::exchange::{Answer, Post, Request, Transport, Work};
use crate::principal::{Principal, is_local};
use crate::quota::{Class, Overload, Source};
use crate::{Failure, Service};

/// The URL to which a response is posted.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Callback {
    to: SocketAddr,
    transport: Transport,
    path: String,
}

impl Callback {
    /// Parses `http://HOST:PORT[/PATH]`, or `httpu://…`.
    fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let transport = match scheme {
            "http" => Transport::Tcp,
            "httpu" => Transport::Udp,
            _ => return None,
        };
        let (host, path) = match rest.find('/') {
            Some(at) => rest.split_at(at),
            None => (rest, RPC),
        };
        let to: SocketAddr = host.parse().ok()?;
        let is_plain = path.bytes().all(|byte| byte.is_ascii_graphic());
        (is_plain && to.port() != 0).then(|| Callback {
            to,
            transport,
            path: path.to_owned(),
        })
    }
}

impl Service {
    /// Accepts a request whose response is to be posted to `location`.
    ///
    /// # Errors
    /// If the response may not be posted there, or if the source has too many such requests.
    pub(super) fn answer_later(
        &self,
        request: &Request,
        principal: &Principal,
        location: &str,
    ) -> Result<Answer, Failure> {
        self.check_post_allowed(request)?;
        let callback = Callback::parse(location).ok_or_else(|| {
            Failure::params(
                "header X-Async-Location must be http://ADDRESS:PORT/PATH or httpu://ADDRESS:PORT",
            )
        })?;
        if callback.to.ip().to_canonical() != request.from.ip().to_canonical() {
            return Err(Failure::params(
                "header X-Async-Location must name the host that sent the request; responses are \
                 not posted to other hosts",
            ));
        }
        // The board would send that request as its own user, with the owner's rights.
        if is_local(request) && callback.to.port() == request.local.port() {
            return Err(Failure::params(
                "header X-Async-Location names the board itself; give the port on which your \
                 program listens",
            ));
        }
        if request.transport == Transport::Udp && principal.seal.is_none() {
            return Err(Failure::new(
                Code::Unauthorized,
                "over UDP, responses are posted only for authenticated requests, because the \
                 source address can be forged; use TCP or --key FILE",
            ));
        }
        let source = match &self.ticket {
            Some(ticket) => ticket.source(),
            None => Source {
                address: request.from.ip().to_canonical(),
                class: Class::Unauthenticated,
            },
        };
        let mut request = request.clone();
        if let Ok(fields) = &mut request.fields {
            fields.async_location = None;
        }
        let bytes = request.head_bytes() + location.len() + request.body.len();
        let mut memory = self.quota().post(source, bytes)?;
        let service = self.charged(source, None, None);
        let principal = Principal {
            waits: false,
            ..principal.clone()
        };
        let work = Work::new(Box::pin(async move {
            // Moves the guard as a whole, so that the ticket stays open until the work ends.
            let service = service;
            let mut body = service.answer_body(&request, &principal).await;
            // The refusal fits the overhead that is charged for every post.
            if memory.resize(body.len() + callback.path.len()).is_err() {
                body = service.overloaded(Overload::Posts).body;
            }
            Post {
                to: callback.to,
                transport: callback.transport,
                path: callback.path.into(),
                body: memory.attach(body),
            }
        }));
        let mut answer = Answer::silent(202);
        answer.later = Some(work);
        Ok(answer)
    }

    /// Runs the request, once it has a work permit.
    async fn answer_body(&self, request: &Request, principal: &Principal) -> Bytes {
        if let Err(overload) = self.begin_work(is_heavy(request)).await {
            return self.overloaded(overload).body;
        }
        let routed = self.route(request, principal).await;
        routed.unwrap_or_else(|refusal| self.refuse(&refusal)).body
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callback_is_a_numeric_address_with_a_path() {
        let callback = Callback::parse("http://192.168.1.7:8080/answers?for=me").unwrap();
        assert_eq!(callback.path, "/answers?for=me");
        let callback = Callback::parse("httpu://[::1]:7").unwrap();
        assert_eq!(
            (callback.path.as_str(), callback.transport),
            (RPC, Transport::Udp)
        );
        for wrong in [
            "http://host:1/",
            "http://1.2.3.4/",
            "ftp://1.2.3.4:5/",
            "1.2.3.4:5",
            "http://1.2.3.4:5/a b",
        ] {
            assert_eq!(Callback::parse(wrong), None, "{wrong}");
        }
    }
}
