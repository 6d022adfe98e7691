//! Identifies the sender of a request: its credentials and address become a [`Caller`] here alone.
//!
//! This happens after the check of the Host, and before any of the body is interpreted. Credentials
//! that are not valid are refused, in one way for all causes. A request without credentials is
//! judged by its address. `base/access` says what a caller may do. `rpc` asks [`Service::permit`]
//! before each request runs or is passed on.
//!
//! Source: RFC 9110 §11 (Authorization, 401), RFC 6750 §5.3 (bearer tokens).

use std::net::IpAddr;
use std::sync::Arc;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use tokio::sync::watch;

use roundel_base::access::{Access, Caller, Scope};
use roundel_base::id::Id;
use roundel_base::sync::lock;
use roundel_base::time::Now;
use roundel_proto::admission::{Admission, Asked};
use roundel_security::hkdf;
use roundel_security::key::{Keyring, Kid};
use roundel_security::rnd1::{Carriage, Credentials, SCHEME, body_digest, body_digest_without};
use roundel_security::token::Token;
use roundel_wire::jsonrpc::Code;

use super::guard::admit;
use super::notation::Notation;
use super::path::{answer_notation, takes_documents};
use crate::exchange::{Answer, Fields, Request, Seal, Transport};
use crate::visitor::{Refusal, Visitor, is_here, refuse};
use crate::{Backend, Facts, Failure, Service};

/// Why credentials of the key are refused, whatever is wrong with them.
const NOT_VALID: &str = "the RND1 credentials are not valid here; ask /rnd1 for a challenge and \
                         sign with this cluster's key";

/// The access state of the cluster, and its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keys {
    /// How far the cluster keeps strangers out.
    pub access: Access,
    /// The keys; none in an open cluster, or before there are any.
    pub keyring: Option<Keyring>,
    /// The ring serves only authenticated clients, and only over TLS or loopback.
    pub is_private: bool,
    /// Increases when the credentials that this board accepted so far have become void.
    pub generation: u64,
}

/// Tells whether an address is on one of this board's links.
pub type OnLinkSource = Arc<dyn Fn(IpAddr) -> bool + Send + Sync>;
/// Tells whether the wall clock was set since the power came.
pub type ClockCheck = Arc<dyn Fn() -> bool + Send + Sync>;
/// The board's clocks.
pub type NowSource = Arc<dyn Fn() -> Now + Send + Sync>;

/// The facts by which callers are judged.
#[derive(Clone)]
pub struct Entrance {
    /// The present keys.
    pub keys: watch::Receiver<Arc<Keys>>,
    /// The scope of processes on this board.
    pub loopback: Scope,
    /// SOAP actions may change something.
    pub soap_writes: bool,
    /// Tells strangers on the LAN from others.
    pub on_link: OnLinkSource,
    /// For challenges and tokens.
    pub now: NowSource,
    /// Tells whether the wall clock is right. Otherwise it may be behind, and never ahead.
    pub is_clock_set: ClockCheck,
}

/// The result of identifying the sender of a request.
#[derive(Debug)]
pub struct Entry {
    pub(super) visitor: Result<Visitor, Refusal>,
    /// The notation of the answer.
    pub(super) notation: Notation,
    is_bounded: bool,
}

impl Entry {
    /// Returns whether the answer must not be larger than the request, since a stranger asked over
    /// UDP.
    pub fn is_bounded(&self) -> bool {
        self.is_bounded
    }

    /// Returns whether the caller proved its identity. It is then exempt from limits for strangers.
    pub fn is_proved(&self) -> bool {
        matches!(&self.visitor, Ok(visitor) if visitor.seal.is_some())
    }
}

/// Makes this board's [`Admission`], without sessions.
pub(crate) fn admission(facts: &Facts) -> Admission {
    let secret = hkdf::derive(&facts.seed, &[], &[b"roundel rnd1 challenge"]);
    Admission::new(*facts.id.as_bytes(), facts.boot, &secret)
}

impl<B: Backend> Service<B> {
    /// Identifies the sender; the first step of [`Service::handle`], taken once for each request.
    pub fn enter(&self, request: &Request) -> Entry {
        let keys = self.keys();
        let visitor =
            admit(self.facts(), request).and_then(|fields| self.visitor(request, fields, &keys));
        let visitor = visitor.and_then(|it| self.admit_private(request, it.caller).map(|()| it));
        let proved = matches!(&visitor,
            Ok(visitor) if !matches!(visitor.caller, Caller::Stranger { .. }));
        let is_bounded = request.transport == Transport::Udp
            && keys.access == Access::Keyed
            && !proved
            && !is_here(request);
        let notation = match &request.fields {
            Ok(fields) => answer_notation(&request.target, fields),
            Err(_) => Notation::Json,
        };
        Entry {
            visitor,
            notation,
            is_bounded,
        }
    }

    /// Returns whether the answer to an unreadable datagram from there must not be larger than it.
    pub fn is_bounded(&self, from: IpAddr) -> bool {
        self.keys().access == Access::Keyed && !from.is_loopback()
    }

    /// Returns whether the ring is private.
    pub fn is_private(&self) -> bool {
        self.facts().entrance.keys.borrow().is_private
    }

    /// Returns [`Keys::generation`].
    pub(crate) fn generation(&self) -> u64 {
        self.facts().entrance.keys.borrow().generation
    }

    /// Checks that credentials which were accepted in `generation` are still valid. A request can
    /// wait while its board joins another ring.
    ///
    /// # Errors
    /// -32002 with the next step.
    pub(crate) fn check_generation(&self, generation: u64) -> Result<(), Failure> {
        let reason = "this board took another cluster key while the request waited; send it again";
        match self.generation() == generation {
            true => Ok(()),
            false => Err(Failure::new(Code::Unauthorized, reason)),
        }
    }

    /// Returns the present keys.
    pub(crate) fn keys(&self) -> Arc<Keys> {
        self.facts().entrance.keys.borrow().clone()
    }

    /// Refuses credentials that cannot be valid, before the body is read. None when they may be
    /// valid, or when there are none.
    pub fn turn_away(&self, fields: &Fields) -> Option<Answer> {
        let shown = fields.authorization.as_deref()?;
        if !shown.starts_with(SCHEME) {
            return None;
        }
        let keys = self.keys();
        let now = (self.facts().entrance.now)().time;
        let possible = Credentials::parse(shown).ok().zip(keys.keyring.as_ref());
        let possible = possible.is_some_and(|(shown, keyring)| {
            let admission = lock(&self.shared.admission);
            admission.may_admit(now, keyring, &shown)
        });
        (!possible).then(|| self.refuse_with(401, NOT_VALID))
    }

    fn visitor(&self, request: &Request, fields: &Fields, keys: &Keys) -> Result<Visitor, Refusal> {
        let documented = takes_documents(request);
        let notation = Notation::of_body(fields);
        let member = documented.then(|| notation.digest_member(&request.body));
        match (&fields.authorization, member.flatten()) {
            (None, None) if self.is_owner(request, fields) => Ok(Visitor {
                caller: Caller::Owner,
                seal: None,
                waits: true,
                from: request.from.ip(),
            }),
            (None, None) => Ok(self.by_address(request)),
            (Some(_), Some(_)) => refuse(
                401,
                "the request has credentials twice; send either Authorization or digest",
            ),
            (None, Some((hole, shown))) => self.by_key(request, fields, keys, shown, || {
                body_digest_without(&request.body, &hole)
            }),
            (Some(shown), None) => match shown.split_once(' ') {
                Some((SCHEME, _)) => {
                    self.by_key(request, fields, keys, shown, || body_digest(&request.body))
                }
                Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
                    self.by_token(request, keys, token.trim())
                }
                _ => refuse(
                    401,
                    "this Authorization is not supported; send RND1 or Bearer credentials",
                ),
            },
        }
    }

    /// Identifies a sender without credentials.
    pub(crate) fn by_address(&self, request: &Request) -> Visitor {
        let entrance = &self.facts().entrance;
        let caller = match is_here(request) {
            true => Caller::Loopback(entrance.loopback),
            false => Caller::Stranger {
                on_link: (entrance.on_link)(request.from.ip().to_canonical()),
            },
        };
        Visitor {
            caller,
            seal: None,
            waits: true,
            from: request.from.ip(),
        }
    }

    fn by_key(
        &self,
        request: &Request,
        fields: &Fields,
        keys: &Keys,
        shown: &str,
        digest: impl FnOnce() -> [u8; 32],
    ) -> Result<Visitor, Refusal> {
        let (Ok(shown), Some(keyring)) = (Credentials::parse(shown), &keys.keyring) else {
            return refuse(401, NOT_VALID);
        };
        let asked = Asked {
            carriage: match request.transport {
                Transport::Tcp => Carriage::Http,
                Transport::Udp => Carriage::Httpu,
                Transport::Zmq => Carriage::Zmq,
            },
            method: &request.method,
            target: &request.target,
            host: fields.host.as_deref().unwrap_or_default(),
            content_type: fields.content_type.as_deref().unwrap_or_default(),
        };
        let now = (self.facts().entrance.now)().time;
        let mut admission = lock(&self.shared.admission);
        match admission.admit(now, keyring, &shown, &asked, digest) {
            Ok(awaited) => Ok(Visitor {
                caller: Caller::Member,
                seal: Some(Arc::new(Seal { awaited, shown })),
                waits: true,
                from: request.from.ip(),
            }),
            Err(_) => refuse(401, NOT_VALID),
        }
    }

    fn by_token(&self, request: &Request, keys: &Keys, token: &str) -> Result<Visitor, Refusal> {
        if !request.secure && !is_here(request) {
            return refuse(
                401,
                "tokens are taken over TLS or on the board itself, others could read this one; \
                 use https:// and make a new token",
            );
        }
        let Some(keyring) = &keys.keyring else {
            return refuse(401, "this board has no key and so no tokens; leave it out");
        };
        let entrance = &self.facts().entrance;
        let wall = (entrance.now)().wall;
        match Token::check(token, keyring, wall, (entrance.is_clock_set)()) {
            Ok(scope) => Ok(Visitor {
                caller: Caller::Token(scope),
                seal: None,
                waits: true,
                from: request.from.ip(),
            }),
            Err(error) => refuse(401, error.to_string()),
        }
    }

    /// Answers with a challenge.
    pub(super) fn challenge(&self, request: &Request) -> Answer {
        let text = self.challenge_data(request).get().to_owned();
        Answer::json(200, text).with("Cache-Control", "no-store")
    }

    /// Makes a challenge, which opens one session.
    pub(super) fn challenge_data(&self, request: &Request) -> Box<RawValue> {
        #[derive(Serialize)]
        struct Challenge {
            scheme: &'static str,
            to: Id,
            boot: u64,
            kid: Option<String>,
            nonce: String,
            /// The ring is private and will refuse signed requests that come this way.
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            needs_tls: bool,
        }
        let facts = self.facts();
        let now = (facts.entrance.now)().time;
        let nonce = lock(&self.shared.admission).challenge(now);
        let kid: Option<Kid> = self.keys().keyring.as_ref().map(|it| it.current.kid());
        let challenge = Challenge {
            scheme: SCHEME,
            to: facts.id,
            boot: facts.boot,
            kid: kid.map(|kid| kid.to_string()),
            nonce: roundel_security::hex::encode(&nonce),
            needs_tls: self.is_locked_for(request, Caller::Member),
        };
        to_raw_value(&challenge).expect("a challenge can be written as JSON")
    }
}
