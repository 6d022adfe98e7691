//! Ring messages: `{"do": "put", "data": {…}, "reply-to": address}` and the reply
//! `{"reply": "put", "id": …, "status": "ok", "from": address, "data": {…}}`.
//!
//! The methods are those of the method table, under their hyphenated names. A reply may be sent to
//! another address: a member's or, over TCP, the sender's own. Any other address would let a client
//! direct this board's traffic at third parties. A ring with a cluster key redirects no datagram
//! for an unauthenticated client, whose source address may be forged. The configuration may delay
//! each reply by a random time; the transport does the waiting, so nothing else is blocked.
//!
//! The delay is exponentially distributed, and sampled by inversion.

use std::borrow::Cow;
use std::time::Duration;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use roundel_base::access::Caller;
use roundel_base::endpoint::SocketAddr;
use roundel_base::limit;
use roundel_base::rng::RngExt;
use roundel_wire::jsonrpc::{Code, Json, Params, Request as RpcRequest};

use super::path::CHORD;
use crate::address::Address;
use crate::context::CallContext;
use crate::exchange::{Answer, Post, Request, Transport};
use crate::method::{Outcome, PARSED_PARAMS_MAX};
use crate::{Failure, Service};

/// The method that requests a challenge, as a GET of `/rnd1` does.
const CHALLENGE_METHOD: &str = "rnd1";

/// A parsed ring message.
#[derive(Debug, Default)]
struct RingMessage<'a> {
    method: Cow<'a, str>,
    id: Option<Json<'a>>,
    reply_to: Option<Cow<'a, str>>,
    params: Vec<(Cow<'a, str>, Json<'a>)>,
    data: Option<Json<'a>>,
}

/// The reply to a ring message.
#[derive(Serialize)]
struct Reply<'a> {
    reply: &'a str,
    id: Box<RawValue>,
    status: &'static str,
    from: SocketAddr,
    data: &'a RawValue,
}

impl Service {
    /// Handles a ring message.
    pub(super) async fn handle_ring_message(&self, request: &Request, caller: Caller) -> Answer {
        let message = match parse_message(&request.body) {
            // An incoming reply: nothing waits for it, and it must never be answered.
            Ok(None) => return Answer::silent(204),
            Ok(Some(message)) => message,
            Err(failure) => return self.chord_answer(&RingMessage::default(), &Err(failure)),
        };
        if message.method == CHALLENGE_METHOD {
            let challenge = self.challenge_data(request);
            return self.chord_answer(&message, &Ok(challenge));
        }
        if let Err(refused) = self.rpc().refuse_secret(&message.method) {
            return self.chord_answer(&message, &Err(refused));
        }
        let to = match self.reply_address(&message, request, caller).await {
            Ok(to) => to,
            Err(failure) => return self.chord_answer(&message, &Err(failure)),
        };
        let params = match message.params.is_empty() {
            true => Params::None,
            false => Params::Named(message.params.clone()),
        };
        let outcome = self
            .rpc()
            .run_here(
                &RpcRequest {
                    method: message.method.clone(),
                    params,
                    params_text: message.data,
                    ..RpcRequest::default()
                },
                &CallContext {
                    from: Some(request.from.ip().to_canonical()),
                    ..caller.into()
                },
            )
            .await;
        let mut answer = self.chord_answer(&message, &outcome);
        if let Some(to) = to {
            let post = Some(Post {
                to: to.endpoint,
                transport: to.reply_by(request.transport),
                path: CHORD.into(),
                body: answer.body.clone(),
            });
            // ZeroMQ clients name the address at which they listen, but still wait for the reply on
            // the socket that sent the request.
            if request.transport != Transport::Zmq {
                let delay = answer.delay;
                answer = Answer::silent(202);
                answer.delay = delay;
            }
            answer.post = post;
        }
        answer
    }

    /// Returns the address for the reply, or `None` to reply on the request's own transport.
    async fn reply_address(
        &self,
        message: &RingMessage<'_>,
        request: &Request,
        caller: Caller,
    ) -> Result<Option<Address>, Failure> {
        let Some(text) = &message.reply_to else {
            return Ok(None);
        };
        let address = Address::parse(text).ok_or_else(|| {
            Failure::params("reply-to must be an address and port like 192.168.1.7:38400")
        })?;
        let own = request.transport != Transport::Udp
            && address.endpoint.ip().to_canonical() == request.from.ip().to_canonical();
        if own {
            return self.check_post_allowed(request).map(|()| Some(address));
        }
        if self.is_private() {
            return Err(super::privacy::post_refused());
        }
        if matches!(caller, Caller::Stranger { .. }) && self.keys().access.has_owner() {
            return Err(Failure::new(
                Code::Unauthorized,
                "an unauthenticated client cannot redirect the reply; leave reply-to out, or use \
                 --key FILE",
            ));
        }
        let overview = self.overview().await?;
        let member = overview
            .members
            .iter()
            .any(|member| member.endpoint == Some(address.endpoint));
        if !member {
            return Err(Failure::params(
                "reply-to must be a member of the ring or, over TCP, the sender; leave it out to \
                 get the reply directly",
            ));
        }
        Ok(Some(address))
    }

    fn chord_answer(&self, message: &RingMessage<'_>, outcome: &Outcome) -> Answer {
        let (status, http, data) = match outcome {
            Ok(result) => ("ok", 200, Ok(Cow::Borrowed(&**result))),
            Err(failure) => {
                let not_found = failure.code == Code::NotFound.number();
                let status = if not_found { "not-found" } else { "error" };
                let data = to_raw_value(failure).map(Cow::Owned);
                (status, failure.status(), data)
            }
        };
        let data = data.unwrap_or(Cow::Borrowed(RawValue::NULL));
        let reply = Reply {
            reply: &message.method,
            id: message.id.unwrap_or(Json::NULL).to_raw(),
            status,
            from: self.env().endpoint,
            data: &data,
        };
        let text = serde_json::to_string(&reply).expect("a reply can be written as JSON");
        let mut answer = Answer::json(http, text);
        answer.delay = self.reply_delay();
        answer
    }

    /// Samples a delay from the exponential distribution with the configured mean.
    fn reply_delay(&self) -> Duration {
        let mean_ms = self.env().reply_delay_mean_ms;
        if mean_ms == 0 {
            return Duration::ZERO;
        }
        let uniform: f64 = self.rng().random();
        let seconds = -(1.0 - uniform).ln() * mean_ms as f64 / 1_000.0;
        Duration::try_from_secs_f64(seconds)
            .unwrap_or(limit::REPLY_DELAY_MAX)
            .min(limit::REPLY_DELAY_MAX)
    }
}

/// Parses a ring message. Returns `None` if it is a reply.
fn parse_message(body: &[u8]) -> Result<Option<RingMessage<'_>>, Failure> {
    let document =
        Json::parse_bytes(body).map_err(|fault| Failure::new(fault.code(), fault.to_string()))?;
    let members = document.members().ok_or_else(|| {
        Failure::new(
            Code::InvalidRequest,
            "the message must be a JSON object; send {\"do\": \"get\", \"data\": {\"key\": …}}",
        )
    })?;
    if members.iter().any(|(name, _)| name == "reply") {
        return Ok(None);
    }
    let mut message = RingMessage::default();
    let mut reply_to = None;
    for (name, value) in members {
        match name.as_ref() {
            "do" => {
                message.method = value.as_string().ok_or_else(|| {
                    Failure::new(
                        Code::InvalidRequest,
                        "member 'do' must be a string with the name of a method",
                    )
                })?;
            }
            "reply-to" => {
                let address = value.as_string().ok_or_else(|| {
                    Failure::params("member 'reply-to' must be a string with an address and port")
                })?;
                message.reply_to = Some(address);
                reply_to = Some(value);
            }
            "id" => message.id = Some(value),
            // Credentials were checked before the message was parsed.
            "digest" => {}
            "data" => {
                message.data = Some(value);
                let data = value.members().ok_or_else(|| {
                    Failure::params("member 'data' must be an object; put key and value into it")
                })?;
                for (name, value) in data {
                    message.push(name, value)?;
                }
            }
            _ => message.push(name, value)?,
        }
    }
    if message.method.is_empty() {
        return Err(Failure::new(
            Code::InvalidRequest,
            "member 'do' is missing; name a method, as in {\"do\": \"get-ring-fingers\"}",
        ));
    }
    // A notifying board is identified by its `reply-to` address.
    if matches!(message.method.as_ref(), "ring-notify" | "ring_notify")
        && let Some(value) = reply_to
        && !message.params.iter().any(|(name, _)| name == "node")
    {
        message.push("node".into(), value)?;
    }
    Ok(Some(message))
}

impl<'a> RingMessage<'a> {
    /// Adds a parameter under its snake_case name, up to [`PARSED_PARAMS_MAX`].
    fn push(&mut self, name: Cow<'a, str>, value: Json<'a>) -> Result<(), Failure> {
        if self.params.len() == PARSED_PARAMS_MAX {
            return Ok(());
        }
        let name = match name.contains('-') {
            true => Cow::Owned(name.replace('-', "_")),
            false => name,
        };
        if self.params.iter().any(|(known, _)| *known == name) {
            let shown: String = name.chars().take(64).collect();
            let reason = format!("parameter '{shown}' is given twice; send it once");
            return Err(Failure::params(reason));
        }
        self.params.push((name, value));
        Ok(())
    }
}
