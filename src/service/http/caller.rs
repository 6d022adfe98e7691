//! Authentication: the only place where a request's credentials and address become a [`Caller`].
//!
//! Authentication happens after the Host check and before the body is interpreted. Invalid
//! credentials get the same refusal whatever the cause. A request without credentials is classified
//! by its address. `base/access` defines what a caller may do. `rpc` calls `Service::authorize`
//! before it runs or forwards a request.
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
use roundel_proto::admission::{Admission, RequestFields};
use roundel_security::hkdf;
use roundel_security::key::{Keyring, Kid};
use roundel_security::rnd1::{Carriage, Credentials, SCHEME, body_digest, body_digest_without};
use roundel_security::token::{Token, TokenError};
use roundel_wire::jsonrpc::Code;

use super::guard::check_head;
use super::notation::Notation;
use super::path::{answer_notation, checks_reach, takes_documents};
use crate::call::Denial;
use crate::exchange::{Answer, Fields, Request, Seal, Transport};
use crate::front::Audience;
use crate::principal::{Principal, Refusal, TokenLifetime, is_confidential, is_local, refuse};
use crate::{Environment, Failure, Service};

/// The reason given for any invalid RND1 credentials, whatever is wrong with them.
const INVALID_CREDENTIALS: &str = "the RND1 credentials are not valid for this board; get a \
     challenge from /rnd1 and sign with this cluster's key";

/// The access state of the ring, and its cluster keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keys {
    /// The access level of unauthenticated clients.
    pub access: Access,
    /// The cluster keys; `None` in an open ring, or before the board has a key.
    pub keyring: Option<Keyring>,
    /// The ring serves only authenticated clients, and only over TLS or loopback.
    pub is_private: bool,
    /// Increases when the credentials that this board accepted so far have become void.
    pub generation: u64,
}

impl Keys {
    /// Returns the id of the key that may administer. It changes as soon as a rotation begins, so
    /// that no board forwards a call of the old key to one that has finished.
    pub(crate) fn newest_kid(&self) -> Option<Kid> {
        let keyring = self.keyring.as_ref()?;
        let next = keyring
            .next
            .as_ref()
            .filter(|_| self.access == Access::Keyed);
        Some(next.unwrap_or(&keyring.current).kid())
    }

    /// Returns the id of a key if it has been replaced. Such a key only reads and writes.
    fn replaced(&self, kid: Option<Kid>) -> Option<[u8; 8]> {
        kid.filter(|kid| self.newest_kid() != Some(*kid))
            .map(|kid| kid.0)
    }
}

/// Returns whether an address is on one of this board's local links.
pub type OnLinkSource = Arc<dyn Fn(IpAddr) -> bool + Send + Sync>;
/// Returns whether the wall clock has been set since power-on.
pub type ClockCheck = Arc<dyn Fn() -> bool + Send + Sync>;
/// Reads the board's monotonic and wall clocks.
pub type NowSource = Arc<dyn Fn() -> Now + Send + Sync>;

/// The settings and state by which callers are authenticated and authorised.
#[derive(Clone)]
pub struct AccessPolicy {
    /// The current keys and access state.
    pub keys: watch::Receiver<Arc<Keys>>,
    /// The scope granted to root and to the board's own user on this board.
    pub loopback: Scope,
    /// Whether all other accounts on this board have that scope too.
    pub loopback_is_for_all: bool,
    /// Whether SOAP actions may change anything.
    pub soap_writes: bool,
    /// Distinguishes unauthenticated clients on the LAN from remote ones.
    pub on_link: OnLinkSource,
    /// The clock for challenges and tokens.
    pub now: NowSource,
    /// Returns whether the wall clock is correct. If not, it may be behind, but never ahead.
    pub is_clock_set: ClockCheck,
}

/// The result of authenticating the sender of a request.
#[derive(Debug)]
pub struct Entry {
    pub(super) principal: Result<Principal, Refusal>,
    /// The notation of the response.
    pub(super) notation: Notation,
    is_bounded: bool,
}

impl Entry {
    /// Returns whether the response must not be larger than the request, because an unauthenticated
    /// client sent it over UDP.
    pub fn is_bounded(&self) -> bool {
        self.is_bounded
    }

    /// Returns whether the request was signed with the cluster key. It is then exempt from the
    /// limits on unauthenticated clients.
    pub fn is_proved(&self) -> bool {
        matches!(&self.principal, Ok(principal) if principal.seal.is_some())
    }
}

/// Creates this board's [`Admission`], without sessions.
pub(crate) fn admission(env: &Environment) -> Admission {
    let secret = hkdf::derive(&env.seed, &[], &[b"roundel rnd1 challenge"]);
    Admission::new(*env.id.as_bytes(), env.boot, &secret)
}

impl Service {
    /// Authenticates the sender. This is the first step of [`Service::handle`], taken once per
    /// request.
    pub fn enter(&self, request: &Request) -> Entry {
        let keys = self.keys();
        let principal =
            check_head(self, request).and_then(|fields| self.principal(request, fields, &keys));
        let principal =
            principal.and_then(|it| self.enforce_privacy(request, it.caller).map(|()| it));
        let is_authenticated = matches!(&principal,
            Ok(principal) if !matches!(principal.caller, Caller::Stranger { .. }));
        let is_bounded = request.transport == Transport::Udp
            && keys.access.has_owner()
            && !is_authenticated
            && !is_local(request);
        let notation = match &request.fields {
            Ok(fields) => answer_notation(&request.target, fields),
            Err(_) => Notation::Json,
        };
        Entry {
            principal,
            notation,
            is_bounded,
        }
    }

    /// Returns whether the response to a malformed datagram from `from` must not be larger than the
    /// datagram.
    pub fn is_bounded(&self, from: IpAddr) -> bool {
        self.keys().access.has_owner() && !from.is_loopback()
    }

    /// Returns whether the ring is private.
    pub fn is_private(&self) -> bool {
        self.env().entrance.keys.borrow().is_private
    }

    /// Returns [`Keys::generation`].
    pub(crate) fn generation(&self) -> u64 {
        self.env().entrance.keys.borrow().generation
    }

    /// Checks that credentials which were accepted in `generation` are still valid. A request can
    /// wait while its board joins another ring.
    ///
    /// # Errors
    /// -32002 with the next step.
    pub(crate) fn check_generation(&self, generation: u64) -> Result<(), Failure> {
        let reason = "the cluster key changed while the request was waiting; send it again";
        match self.generation() == generation {
            true => Ok(()),
            false => Err(Failure::new(Code::Unauthorized, reason)),
        }
    }

    /// Returns the current keys and access state.
    pub fn keys(&self) -> Arc<Keys> {
        self.env().entrance.keys.borrow().clone()
    }

    /// Rejects credentials that cannot be valid, before the body is read. Returns `None` if they
    /// may be valid, or if there are none.
    pub fn precheck_credentials(&self, fields: &Fields) -> Option<Answer> {
        let presented = fields.authorization.as_deref()?;
        if !presented.starts_with(SCHEME) {
            return None;
        }
        let keys = self.keys();
        let now = (self.env().entrance.now)().time;
        let possible = Credentials::parse(presented)
            .ok()
            .zip(keys.keyring.as_ref());
        let possible = possible.is_some_and(|(presented, keyring)| {
            let admission = lock(&self.shared.admission);
            admission.may_admit(now, keyring, &presented)
        });
        (!possible).then(|| self.refuse_with(401, INVALID_CREDENTIALS))
    }

    pub(super) fn principal(
        &self,
        request: &Request,
        fields: &Fields,
        keys: &Keys,
    ) -> Result<Principal, Refusal> {
        if matches!(request.method.as_str(), "PROPFIND" | "MKCOL") {
            return refuse(
                404,
                "the network drive is not here; add /dav/BUCKET/ after the host in its address",
            );
        }
        let has_document = takes_documents(request);
        let notation = Notation::of_body(fields);
        let member = has_document.then(|| notation.digest_member(&request.body));
        match (&fields.authorization, member.flatten()) {
            (None, None) if self.is_owner(request, fields) => {
                Ok(Principal::new(Caller::Owner, request.from.ip()))
            }
            (None, None) => Ok(self.identify_by_address(request)),
            (Some(_), Some(_)) => refuse(
                401,
                "the request has credentials twice; send either Authorization or digest",
            ),
            (None, Some((digest_range, presented))) => {
                self.identify_by_key(request, fields, keys, presented, || {
                    body_digest_without(&request.body, &digest_range)
                })
            }
            (Some(presented), None) => match presented.split_once(' ') {
                Some((SCHEME, _)) => self.identify_by_key(request, fields, keys, presented, || {
                    body_digest(&request.body)
                }),
                Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
                    self.identify_by_token(request, keys, token.trim())
                }
                _ => refuse(
                    401,
                    "this Authorization is not supported; send RND1 or Bearer credentials, or use \
                     /dav/BUCKET/ for the network drive",
                ),
            },
        }
    }

    /// Returns whether a request comes from an account on this board that needs no credentials. Any
    /// other account is an unauthenticated client on the LAN.
    pub fn has_loopback_rights(&self, request: &Request) -> bool {
        is_local(request) && (request.is_privileged || self.env().entrance.loopback_is_for_all)
    }

    /// Identifies a sender without credentials.
    pub fn identify_by_address(&self, request: &Request) -> Principal {
        let policy = &self.env().entrance;
        let caller = match self.has_loopback_rights(request) {
            true => Caller::Loopback(policy.loopback),
            false => Caller::Stranger {
                on_link: is_local(request) || (policy.on_link)(request.from.ip().to_canonical()),
            },
        };
        Principal::new(caller, request.from.ip())
    }

    fn identify_by_key(
        &self,
        request: &Request,
        fields: &Fields,
        keys: &Keys,
        presented: &str,
        digest: impl FnOnce() -> [u8; 32],
    ) -> Result<Principal, Refusal> {
        let (Ok(presented), Some(keyring)) = (Credentials::parse(presented), &keys.keyring) else {
            return refuse(401, INVALID_CREDENTIALS);
        };
        let head = RequestFields {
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
        let now = (self.env().entrance.now)().time;
        let mut admission = lock(&self.shared.admission);
        let replaced_key = keys.replaced(Some(presented.kid));
        let caller = replaced_key.map_or(Caller::Member, |_| Caller::Token(Scope::Write));
        match admission.admit(now, keyring, &presented, &head, digest) {
            Ok(signer) => Ok(Principal {
                seal: Some(Arc::new(Seal {
                    signer,
                    credentials: presented,
                })),
                token: TokenLifetime {
                    replaced_key,
                    ..TokenLifetime::default()
                },
                ..Principal::new(caller, request.from.ip())
            }),
            Err(_) => refuse(401, INVALID_CREDENTIALS),
        }
    }

    fn identify_by_token(
        &self,
        request: &Request,
        keys: &Keys,
        token: &str,
    ) -> Result<Principal, Refusal> {
        let caller = self.token_caller(keys, token, is_confidential(request))?;
        if matches!(caller, Caller::Limited(..))
            && !checks_reach(request)
            && self.audience(request) != Audience::LimitedTokens
        {
            return refuse(401, Denial::Limited.to_string());
        }
        let (id, expires) = Token::lifetime(token);
        Ok(Principal {
            token: TokenLifetime {
                id,
                expires,
                replaced_key: keys.replaced(Token::kid_of(token)),
            },
            ..Principal::new(caller, request.from.ip())
        })
    }

    /// Verifies a token. `is_confidential`: no other host could read it.
    pub fn token_caller(
        &self,
        keys: &Keys,
        token: &str,
        is_confidential: bool,
    ) -> Result<Caller, Refusal> {
        if !is_confidential {
            return refuse(
                401,
                "tokens are accepted only over TLS or on the board itself, and this one was sent \
                 in clear text; create a new token and use https://",
            );
        }
        let Some(keyring) = &keys.keyring else {
            return refuse(
                401,
                "this board has no cluster key, so it accepts no tokens; send the request without \
                 one",
            );
        };
        let policy = &self.env().entrance;
        let wall = (policy.now)().wall;
        let (id, _) = Token::lifetime(token);
        let is_replaced = keys.replaced(Token::kid_of(token)).is_some();
        let listed = id.and_then(|id| Some((id, self.listed_token(id)?)));
        let is_listed = |_: &str| listed.is_some();
        let checked = Token::check_listed(token, keyring, wall, (policy.is_clock_set)(), is_listed);
        if let Some((id, _)) = listed
            && (is_replaced || matches!(checked, Ok(_) | Err(TokenError::Expired)))
        {
            self.health().note_token_use(id, checked.is_err());
        }
        if checked == Err(TokenError::Unset) {
            self.health().note_missing_time();
        }
        match checked {
            Ok(scope) => Ok(match listed {
                Some((id, Some(_))) => Caller::Limited(scope, id),
                _ if is_replaced => Caller::Token(scope.min(Scope::Write)),
                _ => Caller::Token(scope),
            }),
            Err(error) => match self.failover_state().why_credentials_are_unknown() {
                Some(reason) if matches!(error, TokenError::Revoked) => refuse(503, reason),
                _ => refuse(401, error.to_string()),
            },
        }
    }

    /// Responds with an RND1 challenge.
    pub(super) fn challenge(&self, request: &Request) -> Answer {
        let text = self.challenge_data(request).get().to_owned();
        Answer::json(200, text).with("Cache-Control", "no-store")
    }

    /// Creates a challenge, which is good for one session.
    pub(super) fn challenge_data(&self, request: &Request) -> Box<RawValue> {
        #[derive(Serialize)]
        struct Challenge {
            scheme: &'static str,
            to: Id,
            boot: u64,
            kid: Option<String>,
            nonce: String,
            /// The ring is private and will refuse signed requests over this connection.
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            needs_tls: bool,
            /// For `?token=`: shows that `to` has the cluster key of that token.
            #[serde(skip_serializing_if = "Option::is_none")]
            token_proof: Option<String>,
        }
        let env = self.env();
        let now = (env.entrance.now)().time;
        let nonce = lock(&self.shared.admission).challenge(now);
        let kid: Option<Kid> = self.keys().keyring.as_ref().map(|it| it.current.kid());
        let challenge = Challenge {
            scheme: SCHEME,
            to: env.id,
            boot: env.boot,
            kid: kid.map(|kid| kid.to_string()),
            nonce: hex::encode(nonce),
            needs_tls: self.is_locked_for(request, Caller::Member),
            token_proof: (request.target.split_once("?token="))
                .and_then(|it| Token::prove(it.1, self.keys().keyring.as_ref()?, &env.id)),
        };
        to_raw_value(&challenge).expect("a challenge can be written as JSON")
    }
}
