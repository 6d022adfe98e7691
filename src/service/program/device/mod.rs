//! Access from scripts to home devices, limited to the devices that an administrator has defined.

mod call;
pub(super) mod credential;
pub(super) mod mask;
mod pin;
mod secret;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde_json::value::RawValue;

use crate::program::Scripts;
use roundel_base::access::Scope;
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_script::{BoxFuture, HostCall};
use roundel_wire::device::request::Request;
use roundel_wire::device::url::Url;
use roundel_wire::jsonrpc::Json;

use super::catalog::Device;
use super::running::Running;
use crate::Failure;
use crate::context::CallContext;
use crate::method::Outcome;

pub(super) use call::is_device_call;
pub use call::{Action, DeviceCall, Exchange};
pub use credential::fingerprint;
pub(super) use secret::url_secrets;

/// The time limit of a run that a caller waits for, including its waits for devices. It is longer
/// than one device request, so that the script can catch a timeout, and shorter than the timeout of
/// a forwarded call.
const AWAITED_RUN_TIME_MAX: Duration = Duration::from_millis(5_500);

/// Sends the requests of scripts to devices.
pub trait DeviceClient: Send + Sync {
    /// Sends one request to a device, and returns the response.
    fn speak(&self, device: Arc<Device>, call: DeviceCall) -> BoxFuture<'static, Outcome>;

    /// Searches the LAN once, and returns for each USN the only host that announces it. The
    /// default does not search, and returns nothing.
    fn locate(&self, _usns: Vec<String>) -> BoxFuture<'static, Vec<Result<IpAddr, Failure>>> {
        Box::pin(async { Vec::new() })
    }

    /// Sends a notification. The error names the cause and the next step.
    fn post(&self, _post: Post) -> BoxFuture<'static, Result<Response, String>> {
        Box::pin(async { Err("this board cannot send requests".to_owned()) })
    }
}

/// The request of a notification.
#[non_exhaustive]
pub struct Post {
    pub url: Url,
    pub request: Request,
    /// As in [`Device::certificate`].
    pub certificate: Option<String>,
    pub time_max: Duration,
}

/// The response to a [`Post`].
#[derive(Default)]
pub struct Response {
    pub status: u16,
    /// The names are in lower case.
    pub headers: BTreeMap<String, String>,
    pub body: String,
}

/// Parses a fingerprint as `set_device` does.
pub(crate) fn canonical_fingerprint(text: &str) -> Result<String, Failure> {
    let mut device = Device {
        url: Some("https://device".to_owned()),
        certificate: Some(text.to_owned()),
        ..Device::default()
    };
    credential::check(&mut device)?;
    Ok(device.certificate.unwrap_or_default())
}

/// A [`DeviceClient`] that refuses every request.
#[derive(Clone, Copy, Debug)]
pub struct Silent;

impl DeviceClient for Silent {
    fn speak(&self, _: Arc<Device>, _: DeviceCall) -> BoxFuture<'static, Outcome> {
        let reason = "this board cannot send requests to devices";
        Box::pin(async move { Err(Failure::params(reason)) })
    }
}

/// Returns the time limit of a run, including its waits for devices.
pub(super) fn run_time_max(context: &CallContext) -> Duration {
    match context.is_awaited {
        true => AWAITED_RUN_TIME_MAX,
        false => limit::SCRIPT_TIME_MAX,
    }
}

impl Device {
    /// Parses the device's `url`.
    ///
    /// # Errors
    /// A description of the mistake. Older releases stored any text.
    pub fn listed_url(&self) -> Result<Url, String> {
        let url = Url::parse(self.url.as_deref().unwrap_or_default());
        url.map_err(|error| format!("its 'url' is invalid: {error}"))
    }

    /// Refuses a URL or a USN that cannot work. The `stored` one passes, so that a device that an
    /// older release accepted can be paused and pushed back.
    pub(super) fn check_address(&self, stored: Option<&Device>) -> Result<(), Failure> {
        let fault = match (&self.url, &self.usn) {
            _ if stored.is_some_and(|it| (&it.url, &it.usn) == (&self.url, &self.usn)) => None,
            (Some(url), _) => Url::parse_strict(url)
                .err()
                .map(|it| ("url", it.to_string())),
            (_, Some(usn)) => {
                let udn = usn.strip_prefix("uuid:").unwrap_or(usn);
                let is_wrong = udn.is_empty() || udn.trim() != udn || udn.contains("://");
                let hint = "write it like uuid:…, as `roundel search --all` shows it";
                is_wrong.then(|| ("usn", hint.to_owned()))
            }
            (None, None) => None,
        };
        fault.map_or(Ok(()), |(member, why)| {
            let name = &self.name;
            let reason = format!("the '{member}' of device '{name}' is invalid: {why}");
            Err(Failure::params(reason))
        })
    }
}

impl Scripts<'_> {
    /// Handles a run's call to a device. Returns `None` if the call is for something else.
    pub(super) fn call_device<'a>(
        &'a self,
        script_call: &'a HostCall,
        running: &'a Running,
    ) -> Option<BoxFuture<'a, Outcome>> {
        if !is_device_call(script_call) {
            return None;
        }
        Some(Box::pin(async move {
            let call = DeviceCall::read(script_call)?;
            let name = call.device();
            let catalog = self.service.catalog().unwrap_or_default();
            let Some(device) = catalog.devices.get(name).cloned() else {
                let known: Vec<&str> = catalog.devices.keys().map(AsRef::as_ref).collect();
                let known = match known.is_empty() {
                    true => "there are no devices".to_owned(),
                    false => format!("known devices: {}", known.join(", ")),
                };
                return Err(Failure::params(format!(
                    "no device '{name}' is registered ({known}); an administrator can register \
                     one with set_device"
                )));
            };
            let secrets = secret::Secrets::of(&device);
            if let DeviceCall::Request(exchange) = &call {
                secret::check(exchange)?;
                // Checked here, so that a dry run is refused whenever a real run would be.
                let refuse = |why| Failure::params(format!("device '{name}': {why}"));
                exchange.request(&device).map_err(refuse)?;
            }
            if self.service.granted_scope(running.rights) == Scope::Read && !call.is_read_only() {
                return Err(Failure::params(
                    "this run is read-only and cannot change a device; define its method with \
                     grant = \"write\"",
                ));
            }
            if let Some(dry) = running
                .context
                .dry
                .as_ref()
                .filter(|_| !call.is_read_only())
            {
                let params = script_call.params.as_deref().map(Json::parse).transpose();
                dry.record(dry.admit(&script_call.method, params.ok().flatten())?);
                let answer = match call {
                    DeviceCall::Request(_) => {
                        r#"{"status":200,"headers":{},"body":"","cookies":[]}"#
                    }
                    DeviceCall::Action(_) => "{}",
                };
                return RawValue::from_string(answer.to_owned())
                    .map_err(|error| Failure::params(error.to_string()));
            }
            let account = format!("{} devices", running.account);
            if !lock(&self.state.budgets).try_charge_write(self.service.now().time, &account) {
                return Err(Failure::params(
                    "a definition may send at most 60 requests a minute to devices; send fewer",
                ));
            }
            let device = self.pinned(device, running.context.dry.is_some()).await?;
            secrets.redact(self.service.env().devices.speak(device, call).await)
        }))
    }
}
