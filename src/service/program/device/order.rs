//! A script's request to a device, and its translation into an HTTP request.
//!
//! Arguments, query parameters, headers and the members of a JSON body keep the order in which
//! the script wrote them: UPnP demands it (UDA 2.0 §3.2.1), and small devices rely on it.

use std::collections::BTreeMap;

use base64::Engine;
use serde::Deserialize;
use serde_json::Value;

use roundel_script::Asked;
use roundel_wire::device::request::{self, Request};
use roundel_wire::jsonrpc::Json;

use super::credential::is_public_header;
use crate::Failure;
use crate::program::Device;

const REQUEST: &str = "request_device";
const ACTION: &str = "call_action";

/// A script's request to a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// An exchange of HTTP.
    Request(Exchange),
    /// An action of UPnP.
    Action(Action),
}

/// See [`Order::Request`]. Answered by `{status, headers, body, cookies}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Exchange {
    device: String,
    /// GET unless it is said.
    pub method: Option<String>,
    /// Below the device's address.
    pub path: Option<String>,
    /// Added to the path.
    pub query: Option<BTreeMap<String, Value>>,
    /// Beside those of the device.
    pub headers: Option<BTreeMap<String, String>>,
    /// Text as it is; other values as JSON.
    pub body: Option<Value>,
    /// Bytes, in place of `body`.
    body_base64: Option<String>,
    #[serde(skip)]
    source: Source,
}

/// See [`Order::Action`]. Answered by its out-arguments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Action {
    device: String,
    /// The type of its service, its id, or the last part of either.
    pub service: String,
    /// Its name.
    pub action: String,
    /// The input arguments. [`Action::arguments`] has them in order.
    #[serde(default)]
    pub args: BTreeMap<String, Value>,
    #[serde(skip)]
    source: Source,
}

/// The JSON text that an order was read from. Unlike the maps, it has the order of members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Source(String);

/// Whether a script asks for a device.
pub(in crate::program) fn is_order(asked: &Asked) -> bool {
    matches!(asked.method.as_str(), REQUEST | ACTION)
}

impl Order {
    /// Reads what a script asks for, given that [`is_order`] holds.
    pub(super) fn read(asked: &Asked) -> Result<Order, Failure> {
        let wrong = |why| Failure::params(format!("the request to a device is wrong: {why}"));
        let text = asked.params.as_deref().unwrap_or("{}");
        let source = Source(text.to_owned());
        let request = |source, it| Order::Request(Exchange { source, ..it });
        let action = |source, it| Order::Action(Action { source, ..it });
        let order = match asked.method.as_str() {
            REQUEST => serde_json::from_str(text).map(|it| request(source, it)),
            _ => serde_json::from_str(text).map(|it| action(source, it)),
        };
        let order = order.map_err(|error| wrong(error.to_string()))?;
        order.check_members().map_err(wrong)?;
        Ok(order)
    }

    /// The name of the device.
    pub(super) fn device(&self) -> &str {
        match self {
            Order::Request(exchange) => &exchange.device,
            Order::Action(action) => &action.device,
        }
    }

    /// Whether the request is a GET or HEAD, which a dry run may send.
    pub(super) fn is_harmless(&self) -> bool {
        let Order::Request(exchange) = self else {
            return false;
        };
        let method = exchange.method.as_deref().unwrap_or("GET");
        matches!(method.to_ascii_uppercase().as_str(), "GET" | "HEAD")
    }

    fn check_members(&self) -> Result<(), String> {
        let (source, values, name, headers) = match self {
            Order::Request(it) => (&it.source, it.query.as_ref(), "query", it.headers.as_ref()),
            Order::Action(it) => (&it.source, Some(&it.args), "args", None),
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
    /// Why it cannot be sent as the script wrote it.
    pub fn request(&self, device: &Device) -> Result<Request, String> {
        let unwritable = |error| format!("the request cannot be written: {error}");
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

    /// The device's headers, then the script's. A script cannot replace the administrator's.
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
    /// The names and values of its arguments, in the script's order.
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

    /// The members of the object under `name`, in order and as text.
    fn pairs(&self, name: &str) -> Vec<(String, String)> {
        let members = self.member(name).and_then(|it| it.members());
        let members = members.into_iter().flatten();
        members.map(|it| (it.0.into_owned(), text(it.1))).collect()
    }
}

/// A string as it is, and any other value as JSON.
fn text(value: Json<'_>) -> String {
    let string = value.as_string();
    string.map_or_else(|| value.text().to_owned(), Into::into)
}
