//! Routes each path to its handler. Unknown paths get a 404 that lists the known ones.
//!
//! The same table serves HTTP and HTTPU.

use std::borrow::Cow;

use roundel_base::access::Caller;
use roundel_script::BoxFuture;
use roundel_wire::jsonrpc::{Code, Message, Query};

use super::caller::Entry;
use super::guard::{check_document, check_json, check_xml, without_port};
use super::notation::Notation;
use super::path::{CHALLENGE, CHORD, HOOK, JSON_RPC, LINK, RPC, is_file_path, is_page, kv_key};
use crate::exchange::{Answer, Fields, Request, Transport};
use crate::front::Audience;
use crate::principal::KeyChanges;
use crate::principal::{Principal, Refusal, is_confidential, refuse};
use crate::quota::has_credentials;
use crate::rpc::{Dialect, RpcResponse};
use crate::upnp::control::XML;
use crate::upnp::device;
use crate::{Failure, Service};

/// The port that browsers use when a URL names none.
const HTTP_PORT_DEFAULT: u16 = 80;
const UNKNOWN_PATH: &str = "nothing is served at this path; try /presentation, /kv/, /files/, \
     /dav/, /jsonrpc, /rpc, /chord, /healthz, /metrics or /description.xml";
/// The authentication schemes offered to a refused caller (RFC 9110 §11.6.1).
const CHALLENGE_FIELD: (&str, &str) = ("WWW-Authenticate", "RND1, Bearer");

impl Service {
    /// Handles an HTTP request.
    ///
    /// The caller must apply the response's delay and send its post. No request makes this panic.
    pub fn handle<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Answer> {
        Box::pin(async move {
            let entry = self.enter(request);
            self.charge_and_attend(request, entry).await
        })
    }

    /// Answers a request without an allocation.
    pub(super) async fn attend_in_place(&self, request: &Request, entry: Entry) -> Answer {
        let principal = match entry.principal {
            Ok(principal) => principal,
            Err(refusal) => return self.encode_answer(self.refuse(&refusal), entry.notation),
        };
        let routed = self.route(request, &principal).await;
        let answer = routed.unwrap_or_else(|refusal| self.refuse(&refusal));
        let mut answer = self.encode_answer(answer, entry.notation);
        answer.seal = principal.seal;
        let has_challenge = answer
            .headers
            .iter()
            .any(|field| field.0 == CHALLENGE_FIELD.0);
        match answer.status == 401 && !has_challenge {
            true => answer.with(CHALLENGE_FIELD.0, CHALLENGE_FIELD.1),
            false => answer,
        }
    }

    /// Returns the refusal for a sender that failed authentication, without waiting.
    pub fn refused(&self, entry: &Entry) -> Option<Answer> {
        let refusal = entry.principal.as_ref().err()?;
        Some(self.encode_answer(self.refuse(refusal), entry.notation))
    }

    /// Encodes a refusal as a JSON-RPC error, for transports that refuse a request themselves.
    pub fn refuse_with(&self, status: u16, reason: &str) -> Answer {
        self.refuse(&Refusal {
            status,
            reason: reason.to_owned(),
        })
    }

    pub(super) fn refuse(&self, refusal: &Refusal) -> Answer {
        let code = match refusal.status {
            401 => Code::Unauthorized,
            413 | 507 => Code::TooLarge,
            503 => Code::Unavailable,
            _ => Code::InvalidRequest,
        };
        let failure = Failure::new(code, &refusal.reason);
        let text =
            RpcResponse::from_failure(&failure, self.rpc().clock().now(), Dialect::Extended).text;
        let answer = Answer::json(refusal.status, text.unwrap_or_default());
        match refusal.status {
            401 => answer.with(CHALLENGE_FIELD.0, CHALLENGE_FIELD.1),
            415 => answer.with("Accept", "application/json, application/json-rpc"),
            _ => answer,
        }
    }

    pub(super) async fn route(
        &self,
        request: &Request,
        principal: &Principal,
    ) -> Result<Answer, Refusal> {
        // The owner's own paths end sessions, and never wait for events.
        let is_revocable = has_credentials(principal.caller) && !is_page(&request.target);
        let principal = &Principal {
            key_changes: KeyChanges::new(is_revocable),
            ..principal.clone()
        };
        let work = std::pin::pin!(self.route_by_path(request, principal));
        let answer = match is_revocable {
            true => super::revocation::unless_revoked(self, request, principal, work).await,
            false => Some(work.await),
        };
        let answer = answer.unwrap_or_else(|| refuse(401, super::revocation::REVOKED))?;
        self.recheck_privacy(request, principal.caller)?;
        Ok(answer)
    }

    /// Calls the handler of the request's path. All but those of JSON-RPC are boxed, because this
    /// future is as large as its largest branch, and is copied for every request.
    async fn route_by_path(
        &self,
        request: &Request,
        principal: &Principal,
    ) -> Result<Answer, Refusal> {
        let fields = (request.fields.as_ref()).or_else(|error| refuse(400, error.to_string()))?;
        if request.transport == Transport::Zmq {
            return Ok(Box::pin(self.handle_zmq(request, principal)).await);
        }
        let caller = principal.caller;
        let split = request.target.split_once('?');
        let (path, query) = split.map_or((&*request.target, None), |it| (it.0, Some(it.1)));
        let method = request.method.as_str();
        let reads = matches!(method, "GET" | "HEAD");
        // Before the redirect, which few devices would follow.
        if let Some(rest) = path.strip_prefix(HOOK) {
            return Box::pin(self.handle_webhook(request, fields, rest)).await;
        } else if let Some(rest) = path.strip_prefix(LINK) {
            return Box::pin(super::link::handle(self, request, fields, rest)).await;
        }
        let route = self.front_ends().route(method, path);
        if let Some(redirect) = self.redirect_port_80(request, fields)
            && !route.is_some_and(|route| route.serves_port_80)
        {
            return Ok(redirect);
        }
        if let Some(route) = route {
            return (route.handle)(self, request, fields, principal).await;
        }
        if let Some(key) = kv_key(path) {
            return Box::pin(self.handle_kv(request, fields, key, principal)).await;
        }
        if let Some(location) = &fields.async_location
            && matches!(path, RPC | CHORD)
        {
            let answer = self.answer_later(request, principal, location);
            return Ok(answer.unwrap_or_else(|failure| self.fail(failure)));
        }
        match path {
            RPC => {
                self.handle_extended_rpc(request, fields, method, query, principal)
                    .await
            }
            JSON_RPC => self.handle_strict_rpc(request, fields, principal).await,
            CHORD if matches!(method, "POST" | "PUT") => {
                check_json(fields)?;
                Ok(Box::pin(self.handle_ring_message(request, caller)).await)
            }
            CHORD => Ok(self.not_allowed("POST, PUT")),
            CHALLENGE if reads => Ok(self.challenge(request)),
            "/healthz" if reads => Ok(Box::pin(self.handle_health()).await),
            "/metrics" if reads => Ok(Box::pin(self.handle_metrics()).await),
            "/description.xml" if reads => Ok(self.description(request)),
            CHALLENGE | "/healthz" | "/metrics" | "/description.xml" => {
                Ok(self.not_allowed("GET, HEAD"))
            }
            _ if is_file_path(path) => refuse(
                400,
                "files and chunks are streamed, which needs a connection; use HTTP over TCP",
            ),
            _ if is_page(path) => {
                Ok(Box::pin(self.handle_page(request, path, fields, caller)).await)
            }
            _ => {
                let answer = Box::pin(self.handle_upnp(request, fields, path, caller)).await;
                answer.unwrap_or_else(|| refuse(404, UNKNOWN_PATH))
            }
        }
    }

    fn description(&self, request: &Request) -> Answer {
        Answer::new(200, XML, (self.env().description_xml)(request.local))
    }

    /// Returns the callers that a front end admits to a request.
    pub(super) fn audience(&self, request: &Request) -> Audience {
        let route = self
            .front_ends()
            .route(&request.method, super::path::path(&request.target));
        route.map_or(Audience::Standard, |route| route.audience)
    }

    /// Handles a request at `/rpc`.
    async fn handle_extended_rpc(
        &self,
        request: &Request,
        fields: &Fields,
        method: &str,
        query: Option<&str>,
        principal: &Principal,
    ) -> Result<Answer, Refusal> {
        Notation::of_answer(fields)?;
        match method {
            "GET" | "HEAD" => {
                Ok(Box::pin(self.handle_rpc_get(query.unwrap_or_default(), principal)).await)
            }
            "POST" | "PUT" => {
                let body = match check_document(fields)?.to_json(&request.body) {
                    Ok(body) => body,
                    Err(failure) => return Ok(self.fail(failure)),
                };
                if let Cow::Owned(converted) = &body {
                    self.retain_bytes(converted.len());
                }
                let confidential = is_confidential(request);
                let response =
                    self.rpc()
                        .handle_rpc(&body, principal, confidential, Dialect::Extended);
                Ok(http_answer(response.await))
            }
            _ => Ok(self.not_allowed("GET, HEAD, POST, PUT")),
        }
    }

    /// Handles a request at `/jsonrpc`.
    async fn handle_strict_rpc(
        &self,
        request: &Request,
        fields: &Fields,
        principal: &Principal,
    ) -> Result<Answer, Refusal> {
        if request.method != "POST" {
            return Ok(self.not_allowed("POST"));
        }
        // Some libraries send no content type. A cross-site page that does so sends an Origin.
        if fields.content_type.is_some() || fields.origin.is_some() {
            check_json(fields)?;
        }
        let confidential = is_confidential(request);
        let response =
            self.rpc()
                .handle_rpc(&request.body, principal, confidential, Dialect::Strict);
        Ok(http_answer(response.await))
    }

    /// Redirects requests at port 80 to the board's own port, since users type a name without a
    /// port.
    pub fn redirect_port_80(&self, request: &Request, fields: &Fields) -> Option<Answer> {
        let port = self.env().endpoint.port();
        let is_own = request.local.port() != HTTP_PORT_DEFAULT || port == HTTP_PORT_DEFAULT;
        if is_own || request.transport == Transport::Udp {
            return None;
        }
        let host = fields.host.as_deref().map(without_port);
        let host = match host.filter(|host| !host.is_empty()) {
            Some(host) if host.contains(':') => format!("[{host}]"),
            Some(host) => host.to_owned(),
            None => request.local.ip().to_string(),
        };
        let location = format!("http://{host}:{port}{}", request.target);
        Some(Answer::silent(307).with("Location", location))
    }

    /// Handles UPnP paths: icons, service descriptions, SOAP and GENA. Returns
    /// `None` for any other path.
    pub(super) async fn handle_upnp(
        &self,
        request: &Request,
        fields: &Fields,
        path: &str,
        caller: Caller,
    ) -> Option<Result<Answer, Refusal>> {
        let method = request.method.as_str();
        let reads = matches!(method, "GET" | "HEAD");
        if let Some(icon) = device::icon(path) {
            return Some(Ok(match reads {
                true => Answer::new(200, "image/png", icon),
                false => self.not_allowed("GET, HEAD"),
            }));
        }
        let (name, part) = path.strip_prefix("/service/")?.split_once('/')?;
        let (topic, service) = device::Service::at(name)?;
        Some(match part {
            "description.xml" if reads => {
                let document = service.scpd(self.env().config_id).emit();
                Ok(Answer::new(200, XML, document))
            }
            "description.xml" => Ok(self.not_allowed("GET, HEAD")),
            "control" | "event" if request.transport == Transport::Udp => refuse(
                400,
                "actions and events require TCP, because the source of a datagram can be forged",
            ),
            "control" if method == "POST" => match check_xml(fields) {
                Ok(()) => self.handle_control(service, request, fields, caller).await,
                Err(refusal) => Err(refusal),
            },
            "control" => Ok(self.not_allowed("POST")),
            "event" => match method {
                "SUBSCRIBE" | "UNSUBSCRIBE" => {
                    Ok(self.handle_subscribe(topic, request, fields, caller).await)
                }
                _ => Ok(self.not_allowed("SUBSCRIBE, UNSUBSCRIBE")),
            },
            _ => return None,
        })
    }

    /// Handles the GET form of JSON-RPC, which is limited to read-only methods.
    async fn handle_rpc_get(&self, query: &str, principal: &Principal) -> Answer {
        let query = match Query::parse(query) {
            Ok(query) => query,
            Err(error) => return self.fail(Failure::new(error.code(), error.to_string())),
        };
        if let Ok(Message::Single(Ok(request))) = Message::parse(query.request.as_bytes())
            && let Some(callee) = self.scripts().resolve(&request.method)
            && !callee.allows_get()
        {
            return self.not_allowed("POST, PUT");
        }
        let principal = Principal {
            seal: None,
            waits: true,
            ..principal.clone()
        };
        let body = query.request.as_bytes();
        http_answer(
            self.rpc()
                .handle_rpc(body, &principal, false, Dialect::Extended)
                .await,
        )
    }

    pub fn not_allowed(&self, allow: &'static str) -> Answer {
        let reason = format!("this HTTP method is not allowed here; use one of {allow}");
        self.refuse_with(405, &reason).with("Allow", allow)
    }

    pub fn fail(&self, failure: Failure) -> Answer {
        http_answer(RpcResponse::from_failure(
            &failure,
            self.rpc().clock().now(),
            Dialect::Extended,
        ))
    }
}

pub(crate) fn http_answer(response: RpcResponse) -> Answer {
    let Some(text) = response.text else {
        return Answer::silent(response.status);
    };
    let answer = Answer::json(response.status, text);
    match response.location {
        Some(location) => answer.with("Location", location),
        None => answer,
    }
}
