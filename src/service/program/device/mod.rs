//! Devices in the home that scripts speak to, as far as an administrator has listed them.

pub(super) mod credential;
pub(super) mod mask;
mod order;
mod pin;
mod secret;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde_json::value::RawValue;

use roundel_base::access::Scope;
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_script::{Asked, Later};
use roundel_wire::device::url::Url;
use roundel_wire::jsonrpc::Json;

use super::book::Device;
use super::running::Running;
use crate::asker::Asker;
use crate::method::Outcome;
use crate::{Backend, Failure, Service};

pub use credential::fingerprint;
pub(super) use order::is_order;
pub use order::{Action, Exchange, Order};

/// A run that a caller waits for lasts at most this long, with its waits for devices. That is
/// longer than one request, so that the script can catch a timeout, and shorter than another board
/// waits for a relayed call.
const AWAITED_RUN_TIME_MAX: Duration = Duration::from_millis(5_500);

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

/// How long a run may last, with its waits for devices.
pub(super) fn run_time_max(asker: &Asker) -> Duration {
    match asker.is_awaited {
        true => AWAITED_RUN_TIME_MAX,
        false => limit::SCRIPT_TIME_MAX,
    }
}

impl Device {
    /// Reads its `url`.
    ///
    /// # Errors
    /// What is wrong with it. Older releases stored any text.
    pub fn listed_url(&self) -> Result<Url, String> {
        let url = Url::parse(self.url.as_deref().unwrap_or_default());
        url.map_err(|error| format!("its 'url' is wrong: {error}"))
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
            let reason = format!("the '{member}' of device '{name}' is wrong: {why}");
            Err(Failure::params(reason))
        })
    }
}

impl<B: Backend> Service<B> {
    /// What a run asks of a device; none: it asks for something else.
    pub(super) fn device<'a>(
        &'a self,
        asked: &'a Asked,
        running: &'a Running,
    ) -> Option<Later<'a, Outcome>> {
        if !is_order(asked) {
            return None;
        }
        Some(Box::pin(async move {
            let order = Order::read(asked)?;
            let name = order.device();
            let book = self.book().unwrap_or_default();
            let Some(device) = book.devices.get(name).cloned() else {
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
            if let Order::Request(exchange) = &order {
                secret::check(exchange)?;
                // Checked here, so that a dry run is refused whatever a real one would be.
                let refuse = |why| Failure::params(format!("device '{name}': {why}"));
                exchange.request(&device).map_err(refuse)?;
            }
            if running.rights == Scope::Read && !order.is_harmless() {
                return Err(Failure::params(
                    "this run may only read, and so not change a device; its method can have \
                     grant = \"write\"",
                ));
            }
            if let Some(dry) = running.asker.dry.as_ref().filter(|_| !order.is_harmless()) {
                let params = asked.params.as_deref().map(Json::parse).transpose();
                dry.note(dry.admit(&asked.method, params.ok().flatten())?);
                let answer = match order {
                    Order::Request(_) => r#"{"status":200,"headers":{},"body":"","cookies":[]}"#,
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
