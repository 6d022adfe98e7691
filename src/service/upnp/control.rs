//! SOAP control: runs the JSON-RPC method behind a UPnP action and encodes its result.
//!
//! Arguments are validated against the service's state variables before the method sees them. The
//! method then runs like a JSON-RPC request for this board, with the same access checks. SOAP has
//! no credentials, so an action that changes something runs only through a link, or if the
//! configuration has `soap_writes = true`.
//!
//! Source: UDA 2.0 §3.2, table 3-3 (error codes).

use base64::Engine;
use serde_json::value::RawValue;
use ssdp_client::URN;

use roundel_base::access::{Caller, Scope};
use roundel_wire::jsonrpc::{Code, Json, Message, Request as RpcRequest};
use roundel_wire::soap::{self, Call, SoapError};
use roundel_wire::xml::XmlError;

use super::device::{self, Action, Kind, Out, Source, Variable};
use crate::context::CallContext;
use crate::exchange::{Answer, Fields, Request};
use crate::method::Outcome;
use crate::principal::{Refusal, refuse};
use crate::{Failure, Service};

/// The content type of every UPnP document.
pub const XML: &str = "text/xml; charset=\"utf-8\"";

/// A UPnPError: its code, and a sentence that tells the user what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct UpnpError {
    code: u16,
    reason: String,
}

/// Error codes of UDA 2.0 table 3-3; those from 700 on are roundel's own. Three standard codes are
/// never sent. 602 is not, since no action is optional. 603 and 604 are not, since the board that
/// is out of space or needs human intervention is seldom the one that got the request (701 names
/// the board and the remedy).
pub mod code {
    pub const INVALID_ACTION: u16 = 401;
    pub const INVALID_ARGS: u16 = 402;
    pub const ACTION_FAILED: u16 = 501;
    pub const VALUE_INVALID: u16 = 600;
    pub const VALUE_OUT_OF_RANGE: u16 = 601;
    pub const TOO_LONG: u16 = 605;
    pub const NOT_AUTHORIZED: u16 = 606;
    pub const UNAVAILABLE: u16 = 701;
    pub const NOT_FOUND: u16 = 702;
    pub const ELSEWHERE: u16 = 703;
    pub const UNWRITABLE: u16 = 704;
}

fn refused<T>(code: u16, reason: impl Into<String>) -> Result<T, UpnpError> {
    let reason = reason.into();
    Err(UpnpError { code, reason })
}

impl From<Failure> for UpnpError {
    fn from(failure: Failure) -> Self {
        let data = failure.data.as_deref().map(Json::from_raw);
        let reason = data.and_then(|data| member(data, "reason")?.as_string());
        let known = |wanted: Code| failure.code == wanted.number();
        let code = match () {
            () if known(Code::InvalidParams) => code::VALUE_INVALID,
            () if known(Code::TooLarge) => code::TOO_LONG,
            () if known(Code::Unauthorized) => code::NOT_AUTHORIZED,
            () if known(Code::Unavailable) => code::UNAVAILABLE,
            () if known(Code::NotFound) => code::NOT_FOUND,
            () if known(Code::MovedPermanently) => code::ELSEWHERE,
            () => code::ACTION_FAILED,
        };
        UpnpError {
            code,
            reason: reason.map_or_else(|| failure.message.to_string(), |text| text.into_owned()),
        }
    }
}

impl Service {
    /// Handles a control request for a UPnP service.
    ///
    /// # Errors
    /// A [`Refusal`] if the request is not SOAP at all. SOAP faults are returned as responses.
    pub(crate) async fn handle_control(
        &self,
        service: &'static device::Service,
        request: &Request,
        fields: &Fields,
        caller: Caller,
    ) -> Result<Answer, Refusal> {
        let call = match Call::parse(fields.soap_action.as_deref(), &request.body) {
            Ok(call) => call,
            Err(SoapError::Xml(error @ XmlError::TooLong { .. })) => {
                return refuse(
                    413,
                    format!("{error}; large values can be put over JSON-RPC"),
                );
            }
            Err(error) => return self.refuse_envelope(error),
        };
        let context = CallContext::of_client(caller, request.from.ip());
        Ok(match self.run_action(service, &call, &context).await {
            Ok(text) => self.soap_answer(200, text),
            Err(error) => self.soap_fault(&self.explain_link(error, caller)),
        })
    }

    /// Returns the fault or refusal for a request that is not a valid action call.
    pub fn refuse_envelope(&self, error: SoapError) -> Result<Answer, Refusal> {
        match error {
            SoapError::Action => Ok(self.soap_fault(&UpnpError {
                code: code::INVALID_ACTION,
                reason: format!("{error}; make them match"),
            })),
            SoapError::MustUnderstand => Ok(self.soap_answer(500, soap::must_understand_fault())),
            _ => refuse(400, format!("{error}; send a SOAP envelope")),
        }
    }

    async fn run_action(
        &self,
        service: &'static device::Service,
        call: &Call,
        context: &CallContext,
    ) -> Result<String, UpnpError> {
        let action = match matches_service(service, &call.service) {
            true => service.action(&call.action),
            false => None,
        };
        let Some(action) = action else {
            let known: Vec<_> = service.actions.iter().map(|action| action.name).collect();
            return refused(
                code::INVALID_ACTION,
                format!(
                    "{}:{} has no such action; it has {}",
                    service.name,
                    service.version,
                    known.join(", ")
                ),
            );
        };
        let document = to_rpc_request(service, action, &call.arguments)?;
        let outcome = match Message::parse(document.as_bytes()) {
            Ok(Message::Single(Ok(request))) => {
                self.check_rights(&request, context.caller)?;
                self.rpc().run_here(&request, context).await
            }
            // Only the nesting depth has not been validated yet.
            _ => {
                return refused(
                    code::VALUE_INVALID,
                    "a value is nested too deeply; flatten it",
                );
            }
        };
        let arguments = out_arguments(service, action, outcome)?;
        call.answer(&arguments).or_else(|unwritable| {
            let reason = format!("{unwritable}; use JSON-RPC");
            refused(code::UNWRITABLE, reason)
        })
    }

    /// Refuses a request that would change something, unless the caller may and `soap_writes` is
    /// set. A control point cannot present a key, so the reason names what its user can do.
    fn check_rights(&self, request: &RpcRequest<'_>, caller: Caller) -> Result<(), UpnpError> {
        let callee = self.scripts().resolve(&request.method);
        let needed = callee.map_or(Scope::Read, |callee| callee.scope());
        let reason = match caller {
            _ if needed == Scope::Read => return Ok(()),
            // The owner has given the link its scope, which the method checks.
            Caller::Limited(..) => return Ok(()),
            _ if needed <= self.granted_scope(caller) && self.env().entrance.soap_writes => {
                return Ok(());
            }
            _ if needed <= self.granted_scope(caller) => {
                "writes over SOAP are disabled on this board; set soap_writes = true in its \
                 configuration file, and restart it"
            }
            Caller::Stranger { .. } if needed == Scope::Admin => {
                "a UPnP client on another machine may not change the ring's boards; run `sudo \
                 roundel join` or `sudo roundel leave` on the board, or use the web page as its \
                 owner"
            }
            Caller::Stranger { .. } if self.keys().access.has_owner() => {
                "in a ring with an owner, a UPnP client on another machine can only read; to \
                 write, create a link for it under Access on the web page, and give it that URL"
            }
            Caller::Stranger { .. } => {
                "only clients on this board's LAN may write; connect from there"
            }
            Caller::Loopback(_) => {
                "the setting `loopback` does not allow this for local clients; change it, and set \
                 soap_writes = true"
            }
            // The method names the scope that a token lacks.
            _ => return Ok(()),
        };
        refused(code::NOT_AUTHORIZED, reason)
    }

    /// Replaces the reason for a refusal, which speaks of tokens, if the caller has a link.
    fn explain_link(&self, mut error: UpnpError, caller: Caller) -> UpnpError {
        if error.code == code::NOT_AUTHORIZED
            && let Some(link) = self.scripts().link_of(caller)
        {
            error.reason = format!(
                "this link has the scope '{}' for the keys that begin with {:?}; for other keys or \
                 actions, create another link under Access on the web page",
                self.granted_scope(caller),
                link.prefix()
            );
        }
        error
    }

    pub fn soap_answer(&self, status: u16, text: String) -> Answer {
        Answer::new(status, XML, text)
            .with("Ext", "")
            .with("Server", &self.env().server)
    }

    fn soap_fault(&self, error: &UpnpError) -> Answer {
        self.soap_answer(500, soap::fault(error.code, &error.reason))
    }
}

/// Returns whether a service type names `service`, in a version that it supports.
fn matches_service(service: &device::Service, requested: &URN) -> bool {
    matches!(requested, URN::Service(domain, name, version)
        if domain == service.domain
            && name == service.name
            && (1..=service.version).contains(version))
}

/// Translates an action into a JSON-RPC request.
fn to_rpc_request(
    service: &device::Service,
    action: &Action,
    arguments: &[(String, String)],
) -> Result<String, UpnpError> {
    let mut params = String::new();
    for argument in action.takes {
        let mut given = arguments.iter().filter(|(name, _)| name == argument.name);
        let (Some((_, value)), None) = (given.next(), given.next()) else {
            let names: Vec<_> = action.takes.iter().map(|argument| argument.name).collect();
            return refused(
                code::INVALID_ARGS,
                format!(
                    "argument {} must occur exactly once; {} takes {}",
                    argument.name,
                    action.name,
                    names.join(", ")
                ),
            );
        };
        let variable = service.variable(argument.variable);
        if let Some(json) = json_of(argument.name, variable, value)? {
            let comma = if params.is_empty() { "" } else { "," };
            params.push_str(&format!("{comma}\"{}\":{json}", argument.param));
        }
    }
    let known = |name: &str| action.takes.iter().any(|argument| argument.name == name);
    if let Some((name, _)) = arguments.iter().find(|(name, _)| !known(name)) {
        let shown: String = name.chars().take(64).collect();
        return refused(
            code::INVALID_ARGS,
            format!("{} has no argument '{shown}'; leave it out", action.name),
        );
    }
    Ok(format!(
        "{{\"jsonrpc\":\"2.0\",\"id\":0,\"method\":\"{}\",\"params\":{{{params}}}}}",
        action.method
    ))
}

/// Converts an argument to JSON. Returns `None` if its value means "omitted".
fn json_of(name: &str, variable: &Variable, text: &str) -> Result<Option<String>, UpnpError> {
    let wrong = |kind| {
        let reason = format!("argument {name} is not {kind}; its type is in the description");
        refused(code::INVALID_ARGS, reason)
    };
    // Control points without optional arguments send an empty string.
    if variable.kind == Kind::Text && text.is_empty() {
        return Ok(None);
    }
    if !variable.allowed.is_empty() && !variable.allowed.contains(&text) {
        let all = variable.allowed.join(", ");
        return refused(
            code::VALUE_OUT_OF_RANGE,
            format!("argument {name} must be one of {all}"),
        );
    }
    let trimmed = text.trim();
    Ok(match variable.kind {
        Kind::Text => Some(quoted(text)),
        Kind::Json if trimmed.is_empty() => None,
        Kind::Json => match Json::parse(trimmed) {
            Ok(_) => Some(trimmed.to_owned()),
            Err(_) => {
                return refused(
                    code::VALUE_INVALID,
                    format!("argument {name} must be JSON; put a string in quotes"),
                );
            }
        },
        Kind::Count | Kind::Port => {
            let Ok(number) = trimmed.parse::<u32>() else {
                return wrong("a whole number");
            };
            let (least, most) = variable.range.unwrap_or((0, u32::MAX));
            if !(least..=most).contains(&number) {
                return refused(
                    code::VALUE_OUT_OF_RANGE,
                    format!("argument {name} must be from {least} to {most}"),
                );
            }
            (number != 0).then(|| number.to_string())
        }
        Kind::Flag => match trimmed {
            "1" | "true" | "yes" => Some("true".to_owned()),
            "0" | "false" | "no" => Some("false".to_owned()),
            _ => return wrong("true or false"),
        },
        Kind::Bytes => {
            // Long values are broken into lines by some encoders (RFC 2045 §6.8).
            let packed: String = text.split_ascii_whitespace().collect();
            let engine = base64::engine::general_purpose::STANDARD;
            if engine.decode(&packed).is_err() {
                return wrong("bytes in base64");
            }
            (!packed.is_empty()).then(|| quoted(&packed))
        }
    })
}

fn quoted(text: &str) -> String {
    serde_json::to_string(text).expect("a string can be written as JSON")
}

/// Returns all out arguments, in order.
fn out_arguments(
    service: &device::Service,
    action: &Action,
    outcome: Outcome,
) -> Result<Vec<(&'static str, String)>, UpnpError> {
    let result: Box<RawValue> = outcome?;
    let result = Json::from_raw(&result);
    let value = |out: &Out| match out.source {
        Source::Fixed(text) => text.to_owned(),
        Source::Has(path) => u8::from(value_at(result, path).is_some()).to_string(),
        Source::Member(path) => {
            let kind = service.variable(out.variable).kind;
            text_of(
                kind,
                value_at(result, path).filter(|value| !value.is_null()),
            )
        }
    };
    let outputs = action.gives.iter();
    Ok(outputs.map(|out| (out.name, value(out))).collect())
}

/// Returns the value at a slash-separated path.
fn value_at<'a>(value: Json<'a>, path: &str) -> Option<Json<'a>> {
    let mut names = path.split('/').filter(|name| !name.is_empty());
    names.try_fold(value, |value, name| member(value, name))
}

fn member<'a>(value: Json<'a>, name: &str) -> Option<Json<'a>> {
    let mut members = value.members()?.into_iter();
    members
        .find(|(known, _)| known == name)
        .map(|(_, value)| value)
}

fn text_of(kind: Kind, value: Option<Json<'_>>) -> String {
    let text = match (kind, value) {
        (Kind::Text | Kind::Bytes, Some(value)) => value.as_string().map(|text| text.into_owned()),
        (Kind::Json, Some(value)) => Some(value.text().to_owned()),
        (Kind::Count | Kind::Port, value) => {
            let number = value.and_then(|value| value.as_u64()).unwrap_or_default();
            Some(number.min(u32::MAX.into()).to_string())
        }
        (Kind::Flag, value) => {
            let flag = value.and_then(|value| value.as_bool()).unwrap_or_default();
            Some(u8::from(flag).to_string())
        }
        (_, None) => None,
    };
    text.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lower_service_versions_are_served_and_higher_ones_are_not() {
        let second = device::Service {
            owner: device::Owner::RingNode,
            domain: "roundel-org",
            name: "Ring",
            version: 2,
            path: "ring",
            variables: &[],
            actions: &[],
        };
        for (requested, ours) in [
            ("urn:roundel-org:service:Ring:1", true),
            ("urn:roundel-org:service:Ring:2", true),
            ("urn:roundel-org:service:Ring:3", false),
            ("urn:roundel-org:service:Ring:0", false),
            ("urn:roundel-org:device:Ring:1", false),
            ("urn:roundel-org:service:ring:1", false),
            ("urn:other-org:service:Ring:1", false),
        ] {
            assert_eq!(
                matches_service(&second, &requested.parse().unwrap()),
                ours,
                "{requested}"
            );
        }
    }

    #[test]
    fn failures_from_other_boards_map_to_upnp_codes() {
        let failure = |code| Failure {
            code,
            message: "told by another board".into(),
            data: None,
            remedy: crate::failure::Remedy::None,
        };
        for (rpc, expected) in [
            (-32_002, code::NOT_AUTHORIZED),
            (-32_001, code::ELSEWHERE),
            (-32_603, code::ACTION_FAILED),
            (-1, code::ACTION_FAILED),
        ] {
            let error = UpnpError::from(failure(rpc));
            assert_eq!(error.code, expected, "{rpc}");
            assert_eq!(error.reason, "told by another board");
        }
    }
}
