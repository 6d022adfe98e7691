//! Requests to `/hook/SECRET`, from devices that can only call a URL.
//!
//! The secret is the only credential, so requests are accepted from the LAN alone, and the response
//! never holds stored data or a script's result. `program/hook` defines and finds webhooks.

use std::borrow::Cow;

use bytes::Bytes;

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, Consistency};
use roundel_base::item::{Key, Value};
use roundel_wire::form::{self, FormError};
use roundel_wire::jsonrpc::{Code, Json, Request as RpcRequest};

use super::guard::check_encoding;
use super::kv::key_of;
use crate::context::CallContext;
use crate::exchange::{Answer, Fields, Request, Transport};
use crate::method::merge::{count, mutate};
use crate::principal::{Refusal, is_local, refuse};
use crate::program::{HookTarget, params_of};
use crate::{Failure, Service};

/// The maximum size of a request's body and target together.
const REQUEST_BYTES_MAX: usize = 16 * 1_024;

impl Service {
    /// Handles a request for `rest`, the part of the path after `/hook/`.
    pub(super) async fn handle_webhook(
        &self,
        request: &Request,
        fields: &Fields,
        rest: &str,
    ) -> Result<Answer, Refusal> {
        check_lan(self, request, "webhooks")?;
        if !matches!(request.method.as_str(), "GET" | "POST") {
            return Ok(self.not_allowed("GET, POST"));
        }
        let (secret, name) = rest.split_once('/').unwrap_or((rest, ""));
        let Some(hook) = self.scripts().find_hook(secret) else {
            if let Some(reason) = self.failover_state().why_credentials_are_unknown() {
                return refuse(503, reason);
            }
            let reason = "there is no such webhook; check the URL, or create a new one";
            return Ok(self.fail(Failure::new(Code::NotFound, reason)));
        };
        if !self.scripts().admit_hook_request(&hook) {
            let reason = "this webhook is called too often; wait a second";
            return Ok(self.refuse_with(429, reason).with("Retry-After", "1"));
        }
        if request.body.len() + request.target.len() > REQUEST_BYTES_MAX {
            let reason = "a webhook accepts at most 16 KiB; send less, or use /kv with a token";
            return refuse(413, reason);
        }
        check_encoding(fields)?;
        let context = CallContext::of_client(Caller::Token(Scope::Write), request.from.ip());
        let run = async {
            let (name, value) = (form::decode(name)?, value_of(request, fields)?);
            self.deliver(&hook.target, &name, value, &context).await
        };
        Ok(match run.await {
            Ok(()) => Answer::new(200, "text/plain", "ok\n").with("Cache-Control", "no-store"),
            Err(failure) => self.fail(failure),
        })
    }

    async fn deliver(
        &self,
        target: &HookTarget,
        name: &str,
        value: Value,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let items = match target {
            HookTarget::Prefix(prefix) if name.is_empty() => members(prefix, &value)?,
            HookTarget::Prefix(prefix) => vec![(key_of(&format!("{prefix}{name}"))?, value)],
            _ if !name.is_empty() => {
                let reason = "this webhook takes nothing after its secret; remove that part";
                return Err(Failure::params(reason));
            }
            HookTarget::Key(key) => vec![(key_of(key)?, value)],
            HookTarget::Count(key) => {
                let call = mutate(key_of(key)?, count(amount_of(&value))?, Consistency::Quorum)?;
                return Ok(self.call_as(context, call).await.map(drop)?);
            }
            HookTarget::Method(method) => return self.call_hooked(method, &value, context).await,
        };
        for (key, value) in items {
            let consistency = Consistency::Quorum;
            let put = Call::Put {
                key,
                value,
                consistency,
                ttl_s: None,
            };
            self.call_as(context, put).await?;
        }
        Ok(())
    }

    /// Calls a script. Its error may quote stored data, so the device gets only the code.
    async fn call_hooked(
        &self,
        method: &str,
        value: &Value,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let Some(params) = json_of(value) else {
            return Err(Failure::params(
                "a script takes no bytes; send JSON or text",
            ));
        };
        if !self.scripts().is_script(method) {
            let reason = "the script of this webhook is paused or removed; resume or define it";
            return Err(Failure::new(Code::Unavailable, reason));
        }
        let request = RpcRequest {
            method: method.into(),
            params: params_of(params),
            params_text: Some(params),
            ..RpcRequest::default()
        };
        let outcome = self.rpc().run_here(&request, context).await;
        outcome.map(drop).map_err(|failure| Failure {
            data: Failure::params("the script did not succeed; see `roundel script log`").data,
            ..failure
        })
    }
}

/// Checks that a request with a secret URL comes from the LAN. `kind` names such URLs.
pub(super) fn check_lan(service: &Service, request: &Request, kind: &str) -> Result<(), Refusal> {
    let from = request.from.ip().to_canonical();
    let is_near = is_local(request) || (service.env().entrance.on_link)(from);
    let rule = if super::proxy::is_forwarded(from) {
        "through a proxy only after `set_proxy_trust`;"
    } else if !is_near || request.transport != Transport::Tcp {
        "only over TCP from this board's LAN; from elsewhere,"
    } else {
        return Ok(());
    };
    refuse(
        403,
        format!("{kind} are accepted {rule} use /kv with a token"),
    )
}

/// Returns the value of a request: its parameter `value`, its body, an object of its parameters, or
/// `true` if it has none of these.
fn value_of(request: &Request, fields: &Fields) -> Result<Value, Failure> {
    let query = request.target.split_once('?').map_or("", |it| it.1);
    let content_type = fields.content_type.as_deref();
    // Many clients label every body as a form, curl among them.
    let form = std::str::from_utf8(&request.body).ok().filter(|body| {
        form::is_media_type(content_type, "application/x-www-form-urlencoded")
            && body.contains('=')
            && !body.trim_start().starts_with(['{', '[', '"'])
    });
    let form = form.map(|form| form.trim_end_matches(['\r', '\n']));
    let parameters = form::parameters(&format!("{query}&{}", form.unwrap_or_default()))?;
    let json = match parameters.iter().find(|(name, _)| name == "value") {
        Some((_, value)) => form::json_of_text(value)?,
        None if form.is_none() && !request.body.is_empty() => {
            return Ok(form::value_of_body(content_type, &request.body)?);
        }
        None if parameters.is_empty() => "true".to_owned(),
        None => {
            let members = parameters.iter().map(|(name, value)| {
                let name = serde_json::Value::from(name.as_str());
                Ok(format!("{name}:{}", form::json_of_text(value)?))
            });
            let members: Result<Vec<String>, FormError> = members.collect();
            form::json_of_text(&format!("{{{}}}", members?.join(",")))?
        }
    };
    Ok(Value::Json(json.into()))
}

/// Returns the amount that a request adds to a counter: its value if that is a number, or else its
/// member `by`. Devices send further members of their own, which are ignored.
fn amount_of(value: &Value) -> Option<Json<'_>> {
    let json = json_of(value)?;
    if json.is_number() {
        return Some(json);
    }
    let by = json.members()?.into_iter().find(|(name, _)| name == "by");
    by.map(|(_, by)| by)
}

/// Returns one item for each member of an object. All keys are checked before any is written.
fn members(prefix: &str, value: &Value) -> Result<Vec<(Key, Value)>, Failure> {
    let members = json_of(value).and_then(|json| json.members());
    let are_named = |members: &Vec<(Cow<'_, str>, _)>| {
        !members.is_empty() && members.iter().all(|(name, _)| !name.is_empty())
    };
    let Some(members) = members.filter(are_named) else {
        return Err(Failure::params(
            "this webhook needs a name for the value; append /NAME to its URL, or send NAME=VALUE",
        ));
    };
    if members.len() > form::PARAMETERS_MAX {
        return Err(FormError::TooMany.into());
    }
    let items = members.iter().map(|(name, json)| {
        let value = Value::Json(Bytes::copy_from_slice(json.text().as_bytes()));
        Ok((key_of(&format!("{prefix}{name}"))?, value))
    });
    items.collect()
}

fn json_of(value: &Value) -> Option<Json<'_>> {
    match value {
        Value::Json(bytes) => Json::parse_bytes(bytes).ok(),
        Value::Binary(_) => None,
    }
}
