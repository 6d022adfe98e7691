//! The owner's endpoints on the web page: claim the board, log in and out, change the password.
//!
//! Secrets and sessions are accepted only where nobody on the LAN can read them: over TLS, or from
//! the board itself (`is_confidential`). The cookie is HttpOnly and SameSite=Strict, and Secure
//! over TLS. It is named after the board, because cookies ignore ports and several boards may run
//! on one machine. Modifying requests are JSON POSTs, which another site cannot send without a
//! preflight; the Origin is checked as well (`guard`).
//!
//! | Path below `/presentation/` | Request | Response |
//! |---|---|---|
//! | `session` (GET) | – | `SessionView` |
//! | `claim` | `{"code", "password"}`; see `claimed_by` | `SessionView`, cookie |
//! | `login` | `{"password"}` | `SessionView`, cookie |
//! | `password` | `{"password", "new_password"}`, in a session | `SessionView`, new cookie |
//! | `logout` | `{}` | `SessionView` |
//! | `owner-code` | `{}`, from the board itself | `{"code"}` |
//!
//! Sources: RFC 6265 and its revision (SameSite); OWASP Session Management Cheat Sheet.

use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use super::Service;
use super::exchange::{Answer, Fields, Request, Transport};
use super::http::guard::check_json;
use super::principal::{Refusal, is_confidential, is_local, refuse};
use super::web::PRESENTATION_PATH;
use roundel_base::access::{Caller, Scope};
use roundel_base::endpoint::IpAddr;
use roundel_base::health::{Membership, Problem};
use roundel_base::id::Id;
use roundel_base::owner::Refused;
use roundel_base::text::without_mark;
use roundel_proto::owner::Token;
use roundel_script::BoxFuture;
use roundel_security::password::PasswordError;

/// A board that rejoins takes the ring's password, so a change on it would be lost.
const LEFT_RING: &str = "this board has left its ring, so the password was not changed; change it \
    on the page of a board in the ring";

/// A request to the [`OwnerStore`]. Each counts as a login attempt of its source address.
#[derive(Clone, PartialEq, Eq)]
pub enum OwnerRequest {
    /// Sets the first password, or resets it, with the code from the console or the SD card.
    Claim {
        /// The owner code; `None` to claim the board as the first visitor.
        code: Option<String>,
        /// The password.
        password: String,
    },
    /// Begins a session.
    LogIn {
        /// The password.
        password: String,
    },
    /// Replaces the password, given the current one.
    Change {
        /// The current password.
        password: String,
        /// The new password.
        new_password: String,
    },
}

impl OwnerRequest {
    fn new_password(&self) -> Option<&String> {
        match self {
            OwnerRequest::Claim { password, .. } => Some(password),
            OwnerRequest::Change { new_password, .. } => Some(new_password),
            OwnerRequest::LogIn { .. } => None,
        }
    }
}

/// The reason why an owner request failed.
#[derive(Debug, thiserror::Error)]
pub enum OwnerError {
    /// The login rules refused the request.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// Password hashing failed; a fault of the board.
    #[error(transparent)]
    Password(#[from] PasswordError),
    /// Too many other attempts are waiting.
    #[error("other attempts are being checked; try again in a moment")]
    Busy,
    /// The password could not be stored. Nothing has changed.
    #[error("the password could not be saved ({0}); free some space or check the SD card")]
    Storage(std::io::ErrorKind),
    /// The system's random source failed.
    #[error("the system's random source failed; restart the board")]
    NoEntropy,
}

impl OwnerError {
    fn status(&self) -> u16 {
        match self {
            OwnerError::Refused(Refused::TooMany { .. }) => 429,
            OwnerError::Refused(Refused::Length { .. }) => 400,
            OwnerError::Refused(Refused::Unclaimed) => 409,
            OwnerError::Refused(_) => 401,
            OwnerError::Busy | OwnerError::Storage(_) => 503,
            OwnerError::Password(_) | OwnerError::NoEntropy => 500,
        }
    }
}

/// Resolves to a new session token once the password is hashed.
pub type SessionFuture = Pin<Box<dyn Future<Output = Result<Token, OwnerError>> + Send>>;

/// Stores the owner's credential and sessions. The runtime implements it, since it needs files and
/// threads.
pub trait OwnerStore: Send + Sync {
    /// Returns whether the board has an owner.
    fn is_claimed(&self) -> bool;
    /// Returns whether the board runs from an SD card that has an owner code written on it.
    fn has_card(&self) -> bool;
    /// Returns whether the token belongs to a live session, and extends that session.
    fn is_in_session(&self, token: &Token) -> bool;
    /// Ends a session.
    fn log_out(&self, token: &Token);
    /// Returns the code that claims the board, and generates one if none is valid.
    ///
    /// # Errors
    /// [`OwnerError::NoEntropy`].
    fn code(&self) -> Result<String, OwnerError>;
    /// Returns the hash of the owner's password.
    fn hash(&self) -> Option<String>;
    /// Returns whether a password has this hash. It takes as long as a login.
    fn verify(self: Arc<Self>, password: String, hash: String) -> BoxFuture<'static, bool>;
    /// Hashes a password with the settings of another hash. It takes as long as a login.
    fn rehash(
        self: Arc<Self>,
        password: String,
        settings: String,
    ) -> BoxFuture<'static, Option<String>>;
    /// Handles a request and, on success, begins a session.
    fn ask(self: Arc<Self>, source: IpAddr, ask: OwnerRequest) -> SessionFuture;
}

/// The session state that the web page receives.
#[derive(Debug, Serialize)]
struct SessionView {
    /// The board has an owner.
    claimed: bool,
    /// The client is logged in as the owner.
    owner: bool,
    /// The client's scope: `read`, `write`, `admin` or `nothing`.
    may: &'static str,
    /// The client is unauthenticated, so it gets files only if the ring is open.
    guest: bool,
    /// The ring's access level: `keyed`, `closed`, `provisional` or `open`.
    access: &'static str,
    /// Secrets may be sent over this connection.
    private: bool,
    /// The ring is private.
    private_ring: bool,
    /// The ring is private, and the client must log in to see anything.
    locked: bool,
    /// The HTTPS URL of the page.
    https: String,
    /// The board's id: the SHA-256 of its public key, which is also its certificate's key.
    fingerprint: Id,
    /// The way to claim the board: be the `first` visitor, or have the code from its `card` or its
    /// `console`.
    claimed_by: ClaimMethod,
}

/// How the owner claims a board.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum ClaimMethod {
    /// Without a code: the first visitor becomes the owner.
    First,
    /// With the code in a file on the SD card.
    Card,
    /// With the code that the board prints on its console.
    Console,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Claim {
    #[serde(default)]
    code: Option<String>,
    password: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LogIn {
    password: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    password: String,
    new_password: String,
}

/// One login of the owner.
#[derive(Clone, PartialEq, Eq)]
pub struct OwnerSession(Token);

impl OwnerSession {
    /// Returns whether the login is still valid, and extends it.
    pub fn is_live(&self, service: &Service) -> bool {
        service.env().owner.is_in_session(&self.0) || service.failover().is_in_session(&self.0)
    }
}

impl Service {
    /// Returns the login to which a request belongs. No token or key stands in for it.
    ///
    /// # Errors
    /// 401 with the next step.
    pub fn owner_session(&self, request: &Request) -> Result<OwnerSession, Refusal> {
        let fields = (request.fields.as_ref()).or_else(|error| refuse(400, error.to_string()))?;
        self.live_session(request, fields).map_or_else(
            || {
                refuse(
                    401,
                    format!(
                        "only the owner may do this; log in at {}",
                        https_url(request, fields)
                    ),
                )
            },
            Ok,
        )
    }

    /// Returns whether the request belongs to a session of the owner.
    pub(super) fn is_owner(&self, request: &Request, fields: &Fields) -> bool {
        self.live_session(request, fields).is_some()
    }

    fn live_session(&self, request: &Request, fields: &Fields) -> Option<OwnerSession> {
        let mut sessions = session_tokens(request, fields)
            .into_iter()
            .map(OwnerSession);
        sessions.find(|it| it.is_live(self))
    }

    /// Handles one of the owner's paths. Returns `None` for any other path.
    pub(super) async fn handle_owner(
        &self,
        request: &Request,
        name: &str,
        fields: &Fields,
        caller: Caller,
    ) -> Option<Answer> {
        let method = request.method.as_str();
        let result = match name {
            "session" if matches!(method, "GET" | "HEAD") => {
                Ok(self.handle_session(request, fields))
            }
            "session" => return Some(self.not_allowed("GET, HEAD")),
            "claim" | "login" | "password" | "logout" | "owner-code" => match method {
                "POST" => self.handle_owner_post(request, name, fields, caller).await,
                _ => return Some(self.not_allowed("POST")),
            },
            _ => return None,
        };
        let answer =
            result.unwrap_or_else(|refusal| self.refuse_with(refusal.status, &refusal.reason));
        Some(answer.with("Cache-Control", "no-store"))
    }

    async fn handle_owner_post(
        &self,
        request: &Request,
        name: &str,
        fields: &Fields,
        caller: Caller,
    ) -> Result<Answer, Refusal> {
        check_json(fields)?;
        if request.transport == Transport::Udp || !is_confidential(request) {
            let url = https_url(request, fields);
            return refuse(
                403,
                format!("secrets are accepted only over TLS or on the board itself; open {url}"),
            );
        }
        let ask = match name {
            "logout" => {
                for token in session_tokens(request, fields) {
                    self.env().owner.log_out(&token);
                    Box::pin(self.failover().log_out(&token)).await;
                }
                let expired = format!("{}=; Max-Age=0", self.cookie_name());
                let view = self.session_view(request, fields, false);
                return Ok(view.with("Set-Cookie", cookie(request, &expired)));
            }
            "owner-code" => return self.owner_code(request, caller),
            "claim" => {
                let Claim { code, password } =
                    parse_body(request, r#"{"code": …, "password": …}"#)?;
                if code.is_none() && self.claimed_by() != ClaimMethod::First {
                    return refused(Refused::WrongCode.into());
                }
                OwnerRequest::Claim { code, password }
            }
            "login" => {
                let LogIn { password } = parse_body(request, r#"{"password": …}"#)?;
                OwnerRequest::LogIn { password }
            }
            _ if !self.is_owner(request, fields) => return refused(Refused::NoSession.into()),
            _ if Box::pin(self.has_left_ring()).await => return refuse(409, LEFT_RING),
            _ => {
                let shape = r#"{"password": …, "new_password": …}"#;
                let Change {
                    password,
                    new_password,
                } = parse_body(request, shape)?;
                OwnerRequest::Change {
                    password,
                    new_password,
                }
            }
        };
        Box::pin(self.begin_session(request, fields, ask)).await
    }

    async fn has_left_ring(&self) -> bool {
        let is_left = |it: &Problem| matches!(it, Problem::Membership(Membership::Left { .. }));
        (self.overview().await).is_ok_and(|it| it.health.problems.iter().any(is_left))
    }

    async fn begin_session(
        &self,
        request: &Request,
        fields: &Fields,
        ask: OwnerRequest,
    ) -> Result<Answer, Refusal> {
        let owner = self.env().owner.clone();
        let was_claimed = owner.is_claimed();
        // A local process can choose among millions of loopback addresses, and other accounts
        // must not use up the attempts of root.
        let source = match is_local(request) {
            true if self.has_loopback_rights(request) => Ipv4Addr::LOCALHOST.into(),
            true => Ipv4Addr::UNSPECIFIED.into(),
            false => request.from.ip(),
        };
        let (old_hash, new_password) = (owner.hash(), ask.new_password().cloned());
        let token = owner.ask(source, ask).await.or_else(refused)?;
        if let Some(password) = new_password {
            self.secrets().note_new_password(old_hash, &password).await;
        }
        if !was_claimed {
            self.ownership().on_first_password().await;
            self.failover().on_first_claim().await;
        }
        if let Some(sites) = self.site_links() {
            sites.note_login().await;
        }
        let host = fields.host.iter().flat_map(|it| it.split(':')).next();
        self.failover()
            .adopt_session(host.unwrap_or_default(), &token);
        let pair = format!("{}={}", self.cookie_name(), URL_SAFE_NO_PAD.encode(token));
        let view = self.session_view(request, fields, true);
        Ok(view.with("Set-Cookie", cookie(request, &pair)))
    }

    /// Reveals the code only to a local caller with the admin scope. A local address alone is not
    /// enough, since it may be a proxy with anybody behind it.
    fn owner_code(&self, request: &Request, caller: Caller) -> Result<Answer, Refusal> {
        if !is_local(request) || matches!(caller, Caller::Stranger { .. }) {
            return refuse(
                403,
                "the code is shown only on the board itself; run `sudo roundel key owner-code` \
                 there",
            );
        }
        if self.granted_scope(caller) < Scope::Admin {
            return refuse(
                403,
                "the `loopback` setting does not let local processes read the code; authenticate \
                 with the cluster key: `roundel key owner-code --key cluster.key`",
            );
        }
        let code = self.env().owner.code();
        code.map_or_else(refused, |code| {
            Ok(Answer::json(
                200,
                serde_json::json!({ "code": code }).to_string(),
            ))
        })
    }

    /// Returns how the board can be claimed. A ring with an owner or files requires the code.
    fn claimed_by(&self) -> ClaimMethod {
        let owner = &self.env().owner;
        match owner.has_card() {
            true if !owner.is_claimed() && self.ownership().is_blank() => ClaimMethod::First,
            true => ClaimMethod::Card,
            false => ClaimMethod::Console,
        }
    }

    fn handle_session(&self, request: &Request, fields: &Fields) -> Answer {
        self.session_view(request, fields, self.is_owner(request, fields))
    }

    fn session_view(&self, request: &Request, fields: &Fields, owner: bool) -> Answer {
        Answer::json(200, self.session_json(request, fields, owner))
    }

    /// Returns the session state as JSON, for a client that is or is not logged in as the owner.
    pub(super) fn session_json(&self, request: &Request, fields: &Fields, owner: bool) -> String {
        let caller = match owner {
            true => Caller::Owner,
            false => self.identify_by_address(request).caller,
        };
        let locked = self.is_locked_for(request, caller);
        let view = SessionView {
            claimed: self.env().owner.is_claimed(),
            owner,
            may: if locked {
                "nothing"
            } else {
                self.granted_scope(caller).as_str()
            },
            guest: matches!(caller, Caller::Stranger { .. }),
            access: self.keys().access.as_str(),
            private: is_confidential(request),
            private_ring: self.is_private(),
            locked,
            https: https_url(request, fields),
            fingerprint: self.env().id,
            claimed_by: self.claimed_by(),
        };
        serde_json::to_string(&view).expect("a session view can be written as JSON")
    }

    fn cookie_name(&self) -> String {
        format!("roundel-{}", self.env().id.short())
    }
}

/// Returns the session tokens of all boards, if the connection is confidential enough for them.
fn session_tokens(request: &Request, fields: &Fields) -> Vec<Token> {
    let token = |pair: &str| {
        let (_, value) = pair.trim().strip_prefix("roundel-")?.split_once('=')?;
        URL_SAFE_NO_PAD.decode(value).ok()?.try_into().ok()
    };
    let cookies = fields.cookie.iter().filter(|_| is_confidential(request));
    cookies
        .flat_map(|it| it.split(';'))
        .filter_map(token)
        .collect()
}

fn refused<T>(error: OwnerError) -> Result<T, Refusal> {
    refuse(error.status(), error.to_string())
}

fn cookie(request: &Request, pair: &str) -> String {
    let secure = if request.secure { "; Secure" } else { "" };
    format!("{pair}; Path=/; HttpOnly; SameSite=Strict{secure}")
}

/// Returns the HTTPS URL of the page, at the same host and port.
fn https_url(request: &Request, fields: &Fields) -> String {
    let host = match &fields.host {
        Some(host) => host.clone(),
        None => request.local.to_string(),
    };
    format!("https://{host}{PRESENTATION_PATH}")
}

fn parse_body<'r, T: Deserialize<'r>>(request: &'r Request, shape: &str) -> Result<T, Refusal> {
    // The body holds a secret, so the error does not quote it.
    serde_json::from_slice(without_mark(&request.body)).or_else(|_| {
        refuse(
            400,
            format!("the request body is invalid; send {shape} as JSON"),
        )
    })
}
