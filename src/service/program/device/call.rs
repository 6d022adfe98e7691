//! A script's call to a device, and its translation into an HTTP request.
//!
//! Arguments, query parameters, headers and the members of a JSON body keep the order in which
//! the script wrote them: UPnP demands it (UDA 2.0 §3.2.1), and small devices rely on it.

use std::collections::BTreeMap;

use base64::Engine;
use serde::Deserialize;
use serde_json::Value;

use roundel_script::HostCall;
use roundel_wire::device::request::{self, Request};
use roundel_wire::jsonrpc::Json;

use super::credential::is_public_header;
use crate::Failure;
use crate::program::Device;

const REQUEST: &str = "request_device";
const ACTION: &str = "call_action";

/// A script's call to a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeviceCall {
    /// An HTTP request.
    Request(Exchange),
    /// A UPnP action.
    Action(Action),
}

/// The parameters of [`DeviceCall::Request`]. The result is `{status, headers, body, cookies}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Exchange {
    device: String,
    /// The HTTP method; GET by default.
    pub method: Option<String>,
    /// The path, relative to the device's URL.
    pub path: Option<String>,
    /// Query parameters to append to the path.
    pub query: Option<BTreeMap<String, Value>>,
    /// Headers in addition to those of the device.
    pub headers: Option<BTreeMap<String, String>>,
    /// The body. A string is sent as it is, and any other value as JSON.
    pub body: Option<Value>,
    /// Bytes, in place of `body`.
    body_base64: Option<String>,
    #[serde(skip)]
    source: Source,
}

/// The parameters of [`DeviceCall::Action`]. The result holds the out arguments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Action {
    device: String,
    /// The service type, the service id, or the last part of either.
    pub service: String,
    /// The name of the action.
    pub action: String,
    /// The input arguments. [`Action::arguments`] has them in order.
    #[serde(default)]
    pub args: BTreeMap<String, Value>,
    #[serde(skip)]
    source: Source,
}

/// The JSON text from which a call was parsed. Unlike the maps, it preserves the order of members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Source(String);

/// Returns whether a script's call is addressed to a device.
pub(in crate::program) fn is_device_call(script_call: &HostCall) -> bool {
    matches!(script_call.method.as_str(), REQUEST | ACTION)
}

impl DeviceCall {
    /// Parses a script's call, for which [`is_device_call`] must hold.
    pub(super) fn read(script_call: &HostCall) -> Result<DeviceCall, Failure> {
        let wrong = |why| Failure::params(format!("the request to a device is invalid: {why}"));
        let text = script_call.params.as_deref().unwrap_or("{}");
        let source = Source(text.to_owned());
        let request = |source, it| DeviceCall::Request(Exchange { source, ..it });
        let action = |source, it| DeviceCall::Action(Action { source, ..it });
        let call = match script_call.method.as_str() {
            REQUEST => serde_json::from_str(text).map(|it| request(source, it)),
            _ => serde_json::from_str(text).map(|it| action(source, it)),
        };
        let call = call.map_err(|error| wrong(error.to_string()))?;
        call.check_members().map_err(wrong)?;
        Ok(call)
    }

    /// Returns the name of the device.
    pub(super) fn device(&self) -> &str {
        match self {
            DeviceCall::Request(exchange) => &exchange.device,
            DeviceCall::Action(action) => &action.device,
        }
    }

    /// Returns whether the request is a GET or HEAD, which a dry run may send.
    pub(super) fn is_read_only(&self) -> bool {
        let DeviceCall::Request(exchange) = self else {
            return false;
        };
        let method = exchange.method.as_deref().unwrap_or("GET");
        matches!(method.to_ascii_uppercase().as_str(), "GET" | "HEAD")
    }

    fn check_members(&self) -> Result<(), String> {
        let (source, values, name, headers) = match self {
            DeviceCall::Request(it) => {
                (&it.source, it.query.as_ref(), "query", it.headers.as_ref())
            }
            DeviceCall::Action(it) => (&it.source, Some(&it.args), "args", None),
        };
        // The maps are checked and the source is sent, so both must have the same members.
        if source.pairs(name).len() != values.map_or(0, BTreeMap::len)
            || source.pairs("headers").len() != headers.map_or(0, BTreeMap::len)
        {
            return Err("a name occurs twice, or the values are nested too deep".into());
        }
        // A missing key and a failed calculation both arrive as null, and neither means "null".
        match values.into_iter().flatten().find(|(_, it)| it.is_null()) {
            Some((name, _)) => Err(format!(
                "'{name:.64}' is null or NaN; give it a value or ''"
            )),
            None => Ok(()),
        }
    }
}

impl Exchange {
    /// Returns the request that is sent to `device`.
    ///
    /// # Errors
    /// The reason why the request cannot be sent as the script wrote it.
    pub fn request(&self, device: &Device) -> Result<Request, String> {
        let unwritable = |error| format!("the request cannot be encoded: {error}");
        // A UPnP device announces only its description, so paths begin at its root.
        let listed = match device.usn {
            Some(_) => "/".to_owned(),
            None => device.listed_url()?.path,
        };
        let path = self.path.as_deref().unwrap_or_default();
        let target = request::target(&listed, path, &self.source.pairs("query"));
        let body = match (&self.body_base64, &self.body) {
            (Some(bytes), _) => base64::engine::general_purpose::STANDARD
                .decode(bytes)
                .map_err(|_| "'body_base64' is not base64")?,
            (None, Some(_)) => {
                let body = self.source.member("body");
                text(body.ok_or("its body is nested too deep")?).into_bytes()
            }
            (None, None) => Vec::new(),
        };
        let method = self.method.as_deref().unwrap_or("GET");
        let (target, headers) = (target.map_err(unwritable)?, self.all_headers(device)?);
        Request::new(method, target, headers, body).map_err(unwritable)
    }

    /// Returns the device's headers, then the script's. A script cannot replace the
    /// administrator's.
    fn all_headers(&self, device: &Device) -> Result<Vec<(String, String)>, String> {
        let mut all: Vec<_> = device.headers.clone().into_iter().collect();
        for (name, value) in self.source.pairs("headers") {
            let is = |other: &str| name.eq_ignore_ascii_case(other);
            let is_derived = is("host") || is("authorization") && device.password.is_some();
            match device.headers.iter().find(|(other, _)| is(other)) {
                // Accepting the value of a secret header would confirm a guess.
                Some((_, listed)) if *listed == value && is_public_header(&name) => {}
                None if !is_derived => all.push((name, value)),
                _ => {
                    return Err(format!(
                        "header '{name}' comes from set_device, and a script cannot replace it; \
                         leave it out"
                    ));
                }
            }
        }
        let is_json = matches!(self.body, Some(Value::Object(_) | Value::Array(_)));
        if is_json
            && !all
                .iter()
                .any(|it| it.0.eq_ignore_ascii_case("content-type"))
        {
            all.push(("Content-Type".into(), "application/json".into()));
        }
        Ok(all)
    }
}

impl Action {
    /// Returns the names and values of the arguments, in the script's order.
    pub fn arguments(&self) -> Vec<(String, String)> {
        self.source.pairs("args")
    }
}

impl Source {
    fn member(&self, name: &str) -> Option<Json<'_>> {
        let object = Json::from_raw(serde_json::from_str(&self.0).ok()?);
        let found = object.members()?.into_iter().find(|(it, _)| it == name);
        found.map(|(_, value)| value)
    }

    /// Returns the members of the object under `name`, in order and as text.
    fn pairs(&self, name: &str) -> Vec<(String, String)> {
        let members = self.member(name).and_then(|it| it.members());
        let members = members.into_iter().flatten();
        members.map(|it| (it.0.into_owned(), text(it.1))).collect()
    }
}

/// Returns a string as it is, and any other value as JSON.
fn text(value: Json<'_>) -> String {
    let string = value.as_string();
    string.map_or_else(|| value.text().to_owned(), Into::into)
}
