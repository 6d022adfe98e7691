//! Devices in the home that scripts speak to, as far as an administrator has listed them.

pub(super) mod mask;
mod pin;
mod secret;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::value::RawValue;

use roundel_base::access::Scope;
use roundel_script::{Asked, Later};
use roundel_wire::jsonrpc::Json;

use super::book::Device;
use super::lock;
use super::running::Running;
use crate::method::Outcome;
use crate::{Backend, Failure, Service};

/// What a script wants of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// An exchange of HTTP.
    Request(Exchange),
    /// An action of UPnP.
    Action(Action),
}

/// See [`Order::Request`]. Answered by `{status, headers, body}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Exchange {
    device: String,
    /// GET unless it is said.
    pub method: Option<String>,
    /// Below the device's address.
    pub path: Option<String>,
    /// Added to the path.
    pub query: Option<BTreeMap<String, serde_json::Value>>,
    /// Beside those of the device.
    pub headers: Option<BTreeMap<String, String>>,
    /// Text as it is; other values as JSON.
    pub body: Option<serde_json::Value>,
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
    /// What goes in.
    #[serde(default)]
    pub args: BTreeMap<String, serde_json::Value>,
}

/// Whoever speaks to devices.
pub trait Speaker: Send + Sync {
    /// Does it.
    fn speak(&self, device: Arc<Device>, order: Order) -> Later<'static, Outcome>;

    /// Searches the LAN once, and returns for each USN the only host that announces it. The
    /// default does not search, and returns nothing.
    fn locate(&self, _usns: Vec<String>) -> Later<'static, Vec<Result<IpAddr, Failure>>> {
        Box::pin(async { Vec::new() })
    }
}

/// Nobody speaks to any.
#[derive(Clone, Copy, Debug)]
pub struct Silent;

impl Speaker for Silent {
    fn speak(&self, _: Arc<Device>, _: Order) -> Later<'static, Outcome> {
        let reason = "this board speaks to no devices";
        Box::pin(async move { Err(Failure::params(reason)) })
    }
}

fn read<'a, T: Deserialize<'a>>(asked: &'a Asked) -> Result<T, Failure> {
    let text = asked.params.as_deref().unwrap_or("{}");
    serde_json::from_str(text)
        .map_err(|error| Failure::params(format!("the request to a device is wrong: {error}")))
}

/// The device and the order; none: the script asks for something else.
fn order(asked: &Asked) -> Option<Result<(String, Order), Failure>> {
    match asked.method.as_str() {
        "request_device" => Some(read::<Exchange>(asked).map(|it| {
            let device = it.device.clone();
            (device, Order::Request(it))
        })),
        "call_action" => Some(read::<Action>(asked).map(|it| {
            let device = it.device.clone();
            (device, Order::Action(it))
        })),
        _ => None,
    }
}

/// It only looks.
fn is_harmless(order: &Order) -> bool {
    match order {
        Order::Request(exchange) => {
            let method = exchange.method.as_deref().unwrap_or("GET");
            matches!(method.to_ascii_uppercase().as_str(), "GET" | "HEAD")
        }
        Order::Action(_) => false,
    }
}

impl<B: Backend> Service<B> {
    /// What a run asks of a device; none: it asks for something else.
    pub(super) fn device<'a>(
        &'a self,
        asked: &'a Asked,
        running: &'a Running,
    ) -> Option<Later<'a, Outcome>> {
        let order = order(asked)?;
        Some(Box::pin(async move {
            let (name, mut order) = order?;
            let book = self.book().unwrap_or_default();
            let Some(device) = book.devices.get(name.as_str()).cloned() else {
                let known: Vec<&str> = book.devices.keys().map(AsRef::as_ref).collect();
                let known = match known.is_empty() {
                    true => "none is".to_owned(),
                    false => format!("there are {}", known.join(", ")),
                };
                return Err(Failure::params(format!(
                    "no device '{name}' is listed, {known}; an administrator lists one with \
                     set_device"
                )));
            };
            let secrets = secret::Secrets::of(&device);
            if let Order::Request(exchange) = &mut order {
                secret::check(exchange)?;
                // A secret could not be found in a compressed response.
                if let Some(headers) = exchange.headers.as_mut().filter(|_| !secrets.is_empty()) {
                    headers.retain(|name, _| !name.eq_ignore_ascii_case("accept-encoding"));
                }
            }
            if running.rights == Scope::Read && !is_harmless(&order) {
                return Err(Failure::params(
                    "this run may only read, and so not change a device; its method can have \
                     grant = \"write\"",
                ));
            }
            if let Some(dry) = running.asker.dry.as_ref().filter(|_| !is_harmless(&order)) {
                let params = asked.params.as_deref().map(Json::parse).transpose();
                dry.note(dry.admit(&asked.method, params.ok().flatten())?);
                let answer = match order {
                    Order::Request(_) => r#"{"status":200,"headers":{},"body":""}"#,
                    Order::Action(_) => "{}",
                };
                return RawValue::from_string(answer.to_owned())
                    .map_err(|error| Failure::params(error.to_string()));
            }
            let mark = format!("{} devices", running.account);
            if !lock(&self.desk().budgets).write(self.now().time, &mark) {
                return Err(Failure::params(
                    "a definition speaks to devices 60 times a minute at most; ask less often",
                ));
            }
            let device = self.pinned(device, running.asker.dry.is_some()).await?;
            secrets.redact(self.facts().devices.speak(device, order).await)
        }))
    }
}
