//! Routes each path to its handler. Unknown paths get a 404 that lists the known ones.
//!
//! The same table serves HTTP and HTTPU.

use std::borrow::Cow;

use roundel_base::access::Caller;
use roundel_wire::jsonrpc::{Code, Message, Query};

use super::caller::Entry;
use super::guard::{admit_document, admit_json, admit_xml, without_port};
use super::notation::Notation;
use super::path::{CHALLENGE, CHORD, JSON_RPC, RPC, is_page};
use crate::exchange::{Answer, Fields, Request, Transport};
use crate::rpc::{Answered, Manner};
use crate::upnp::control::XML;
use crate::upnp::device;
use crate::visitor::{Refusal, Visitor, is_private, refuse};
use crate::{Backend, Failure, Service};

/// The port that browsers ask when none is named.
const PORT_OF_PAGES: u16 = 80;
/// The credentials that a refused caller may send (RFC 9110 §11.6.1).
const CHALLENGE_FIELD: (&str, &str) = ("WWW-Authenticate", "RND1, Bearer");

impl<B: Backend> Service<B> {
    /// Answers an HTTP request.
    ///
    /// The caller carries out the answer's delay and post. Nothing in a request makes this panic.
    pub async fn handle(&self, request: &Request) -> Answer {
        let entry = self.enter(request);
        self.charge_and_attend(request, entry).await
    }

    /// As [`Service::handle`], once the sender is identified, and without the limits of its source.
    pub async fn attend(&self, request: &Request, entry: Entry) -> Answer {
        let visitor = match entry.visitor {
            Ok(visitor) => visitor,
            Err(refusal) => return self.written(self.refuse(&refusal), entry.notation),
        };
        let routed = self.route(request, &visitor).await;
        let answer = routed.unwrap_or_else(|refusal| self.refuse(&refusal));
        let mut answer = self.written(answer, entry.notation);
        answer.seal = visitor.seal;
        let told = answer
            .headers
            .iter()
            .any(|field| field.0 == CHALLENGE_FIELD.0);
        match answer.status == 401 && !told {
            true => answer.with(CHALLENGE_FIELD.0, CHALLENGE_FIELD.1),
            false => answer,
        }
    }

    /// Returns the refusal of a caller that is not let in. It needs no wait.
    pub fn refused(&self, entry: &Entry) -> Option<Answer> {
        let refusal = entry.visitor.as_ref().err()?;
        Some(self.written(self.refuse(refusal), entry.notation))
    }

    /// A refusal as a JSON-RPC error, for transports that must refuse by themselves.
    pub fn refuse_with(&self, status: u16, reason: &str) -> Answer {
        self.refuse(&Refusal {
            status,
            reason: reason.to_owned(),
        })
    }

    pub(super) fn refuse(&self, refusal: &Refusal) -> Answer {
        let code = match refusal.status {
            401 => Code::Unauthorized,
            413 => Code::TooLarge,
            503 => Code::Unavailable,
            _ => Code::InvalidRequest,
        };
        let failure = Failure::new(code, &refusal.reason);
        let text = Answered::whole(&failure, self.clock().now(), Manner::Own).text;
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
        visitor: &Visitor,
    ) -> Result<Answer, Refusal> {
        let answer = self.route_by_path(request, visitor).await?;
        self.admit_result(request, visitor.caller)?;
        Ok(answer)
    }

    async fn route_by_path(&self, request: &Request, visitor: &Visitor) -> Result<Answer, Refusal> {
        let fields = match &request.fields {
            Ok(fields) => fields,
            Err(error) => return refuse(400, error.to_string()),
        };
        if request.transport == Transport::Zmq {
            return Ok(self.message(request, visitor).await);
        }
        let caller = visitor.caller;
        let (path, query) = match request.target.split_once('?') {
            Some((path, query)) => (path, Some(query)),
            None => (request.target.as_str(), None),
        };
        let method = request.method.as_str();
        let reads = matches!(method, "GET" | "HEAD");
        if let Some(answer) = self.lead_to_page(request, fields) {
            return Ok(answer);
        }
        if let Some(location) = &fields.async_location
            && matches!(path, RPC | CHORD)
        {
            return Ok(match self.answer_later(request, visitor, location) {
                Ok(answer) => answer,
                Err(failure) => self.fail(failure),
            });
        }
        match path {
            RPC => self.rpc_own(request, fields, method, query, visitor).await,
            JSON_RPC => self.rpc_plain(request, fields, visitor).await,
            CHORD if matches!(method, "POST" | "PUT") => {
                admit_json(fields)?;
                Ok(self.chord(request, caller).await)
            }
            CHORD => Ok(self.not_allowed("POST, PUT")),
            CHALLENGE if reads => Ok(self.challenge(request)),
            "/healthz" if reads => Ok(self.health().await),
            "/metrics" if reads => Ok(self.metrics().await),
            "/description.xml" if reads => {
                let document = (self.facts().description_xml)(request.local);
                Ok(Answer::new(200, XML, document))
            }
            CHALLENGE | "/healthz" | "/metrics" | "/description.xml" => {
                Ok(self.not_allowed("GET, HEAD"))
            }
            _ if is_page(path) => Ok(self.page(request, path, fields, caller).await),
            _ => {
                if let Some(answer) = self.upnp(request, fields, path, caller).await {
                    return answer;
                }
                Ok(self.refuse_with(
                    404,
                    "nothing is served at this path; try /presentation, /jsonrpc, /rpc, /chord, \
                     /healthz, /metrics or /description.xml",
                ))
            }
        }
    }

    /// Answers at `/rpc`.
    async fn rpc_own(
        &self,
        request: &Request,
        fields: &Fields,
        method: &str,
        query: Option<&str>,
        visitor: &Visitor,
    ) -> Result<Answer, Refusal> {
        Notation::of_answer(fields)?;
        match method {
            "GET" | "HEAD" => Ok(self.get(query.unwrap_or_default(), visitor).await),
            "POST" | "PUT" => {
                let body = match admit_document(fields)?.read(&request.body) {
                    Ok(body) => body,
                    Err(failure) => return Ok(self.fail(failure)),
                };
                if let Cow::Owned(converted) = &body {
                    self.keep(converted.len());
                }
                let private = is_private(request);
                let answered = self.rpc(&body, visitor, private, Manner::Own);
                Ok(answer(answered.await))
            }
            _ => Ok(self.not_allowed("GET, HEAD, POST, PUT")),
        }
    }

    /// Answers at `/jsonrpc`.
    async fn rpc_plain(
        &self,
        request: &Request,
        fields: &Fields,
        visitor: &Visitor,
    ) -> Result<Answer, Refusal> {
        if request.method != "POST" {
            return Ok(self.not_allowed("POST"));
        }
        // Some libraries name no type. A page of another site that does so names itself.
        if fields.content_type.is_some() || fields.origin.is_some() {
            admit_json(fields)?;
        }
        let private = is_private(request);
        let answered = self.rpc(&request.body, visitor, private, Manner::Plain);
        Ok(answer(answered.await))
    }

    /// Redirects requests at port 80 to the board's own port: people type a name alone.
    fn lead_to_page(&self, request: &Request, fields: &Fields) -> Option<Answer> {
        let port = self.facts().endpoint.port();
        let is_own = request.local.port() != PORT_OF_PAGES || port == PORT_OF_PAGES;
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

    /// Answers control points: icons, service descriptions, SOAP and GENA. None at another path.
    async fn upnp(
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
                let document = service.scpd(self.facts().config_id).emit();
                Ok(Answer::new(200, XML, document))
            }
            "description.xml" => Ok(self.not_allowed("GET, HEAD")),
            "control" | "event" if request.transport == Transport::Udp => refuse(
                400,
                "actions and events are asked for over TCP; a datagram's source can be forged",
            ),
            "control" if method == "POST" => match admit_xml(fields) {
                Ok(()) => self.control(service, request, fields, caller).await,
                Err(refusal) => Err(refusal),
            },
            "control" => Ok(self.not_allowed("POST")),
            "event" => match method {
                "SUBSCRIBE" | "UNSUBSCRIBE" => Ok(self.subscribe(topic, request, fields).await),
                _ => Ok(self.not_allowed("SUBSCRIBE, UNSUBSCRIBE")),
            },
            _ => return None,
        })
    }

    /// The GET form, for methods that only read.
    async fn get(&self, query: &str, visitor: &Visitor) -> Answer {
        let query = match Query::parse(query) {
            Ok(query) => query,
            Err(error) => return self.fail(Failure::new(error.code(), error.to_string())),
        };
        if let Ok(Message::Single(Ok(request))) = Message::parse(query.request.as_bytes())
            && let Some(callee) = self.resolve(&request.method)
            && !callee.reads()
        {
            return self.not_allowed("POST, PUT");
        }
        let visitor = Visitor {
            seal: None,
            waits: true,
            ..*visitor
        };
        let asked = query.request.as_bytes();
        answer(self.rpc(asked, &visitor, false, Manner::Own).await)
    }

    pub(crate) fn not_allowed(&self, allow: &'static str) -> Answer {
        let reason = format!("this cannot be asked by that HTTP method; use one of {allow}");
        self.refuse_with(405, &reason).with("Allow", allow)
    }

    fn fail(&self, failure: Failure) -> Answer {
        answer(Answered::whole(&failure, self.clock().now(), Manner::Own))
    }
}

pub(crate) fn answer(answered: Answered) -> Answer {
    let Some(text) = answered.text else {
        return Answer::silent(answered.status);
    };
    let answer = Answer::json(answered.status, text);
    match answered.location {
        Some(location) => answer.with("Location", location),
        None => answer,
    }
}
