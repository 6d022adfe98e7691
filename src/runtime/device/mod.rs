//! Sends the requests of scripts to devices in the home: HTTP exchanges, and UPnP actions.
//!
//! Requests go only to devices that an administrator has listed, and only to the listed host. Each
//! is limited to a few seconds and a few KiB. Redirects are returned to the script and not
//! followed, because their host is not listed.
//!
//! `client` sends a request by way of `resolve` (names), `trust` (TLS), `login` (passwords) and
//! `web` (one exchange). `upnp` finds devices by their USN and calls their actions.

mod cache;
mod client;
mod login;
mod resolve;
mod router;
mod trust;
mod upnp;
mod web;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use serde_json::value::to_raw_value;
use tokio::time::timeout;

use roundel_script::BoxFuture;
use roundel_service::Failure;
use roundel_service::method::Outcome;
use roundel_service::program::Device;
use roundel_service::program::device::{DeviceCall, DeviceClient, Post, Response};
use roundel_wire::device::url::Url;
use roundel_wire::jsonrpc::Code;

use cache::Cache;
use client::Client;
pub use router::Router;

/// Timeout of a request or an action, including the search for the device.
const TIME_MAX: Duration = Duration::from_secs(5);
/// Connect timeout for a cached address, after which the address is looked up again. It allows for
/// one retransmitted SYN and leaves time for the search.
const CACHED_CONNECT_TIME_MAX: Duration = Duration::from_millis(1_500);
/// The location of a UPnP device is cached for this long, unless it fails earlier.
const LOCATION_TTL: Duration = Duration::from_secs(24 * 3_600);

/// The client through which scripts reach devices.
pub struct Devices(Arc<Shared>);

/// State that all requests to devices share.
#[derive(Default)]
struct Shared {
    interfaces: Vec<String>,
    /// The URLs of UPnP descriptions, by USN and by the address that a device is tied to.
    locations: Cache<(String, Option<IpAddr>), Url>,
    /// Addresses from multicast DNS, by lower-case name.
    names: Cache<String, SocketAddr>,
    /// Digest challenges, by device and authority.
    nonces: Cache<(Arc<str>, String), Arc<login::Nonce>>,
}

/// The reason why a request or an action failed.
#[derive(Debug, thiserror::Error)]
enum DeviceError {
    /// Nothing was sent that changes the device, so it may be tried at another address.
    #[error("{0}; check that the device is on and that its address is correct")]
    Unreachable(String),
    /// The request was sent and may have taken effect, so it must not be retried.
    #[error("{0}; check that the device is on and that its address is correct")]
    Unanswered(String),
    /// The device is reachable, but its certificate or its response is unacceptable.
    #[error("{0}")]
    Unusable(String),
    /// The device has no description at this URL. No action was sent.
    #[error("{0}")]
    Undescribed(String),
    /// The device or this board refused the request: the script or the definition is wrong.
    #[error("{0}")]
    Refused(String),
    /// The device rejected an action, with this UPnP error code and message.
    #[error("{1}")]
    Fault(u16, String),
}

impl Devices {
    /// Searches for devices on these interfaces. If empty, uses all that discovery would choose.
    pub fn new(interfaces: Vec<String>) -> Self {
        Devices(Arc::new(Shared {
            interfaces,
            ..Shared::default()
        }))
    }
}

impl DeviceClient for Devices {
    fn speak(&self, device: Arc<Device>, call: DeviceCall) -> BoxFuture<'static, Outcome> {
        let shared = self.0.clone();
        Box::pin(async move {
            let timed_out = || DeviceError::Unanswered("no response within 5 seconds".into());
            let done = timeout(TIME_MAX, shared.find_and_send(&device, &call)).await;
            let result = done.unwrap_or_else(|_| Err(timed_out())).map_err(|error| {
                let code = match error {
                    DeviceError::Refused(_)
                    | DeviceError::Fault(..)
                    | DeviceError::Undescribed(_) => Code::InvalidParams,
                    _ => Code::Unavailable,
                };
                Failure::new(code, format!("device '{}': {error}", device.name))
            })?;
            to_raw_value(&result).map_err(|it| Failure::new(Code::InternalError, it.to_string()))
        })
    }

    fn post(&self, post: Post) -> BoxFuture<'static, Result<Response, String>> {
        let (shared, mut device) = (self.0.clone(), Device::default());
        device.certificate = post.certificate;
        Box::pin(async move {
            let client = Client {
                shared: &shared,
                device: &device,
                connect_time_max: post.time_max,
            };
            let sent = timeout(post.time_max, client.send(&post.url, &post.request)).await;
            match sent.unwrap_or(Err(DeviceError::Unanswered("no response in time".into()))) {
                Ok(client::Reply {
                    status,
                    headers,
                    body,
                    ..
                }) => Ok(Response {
                    status,
                    headers,
                    body,
                }),
                Err(DeviceError::Unreachable(why) | DeviceError::Unanswered(why)) => Err(format!(
                    "{why}; check the URL, that server and the internet connection"
                )),
                Err(other) => Err(other
                    .to_string()
                    .replace(trust::PIN_STEP, "`roundel notify add` with --certificate")),
            }
        })
    }

    fn locate(&self, usns: Vec<String>) -> BoxFuture<'static, Vec<Result<IpAddr, Failure>>> {
        let shared = self.0.clone();
        Box::pin(async move {
            let found = upnp::locate(&usns, &shared.interfaces).await;
            let remember = |(usn, found): (String, Result<(IpAddr, Url), String>)| {
                let (host, url) = found.map_err(|why| Failure::new(Code::Unavailable, why))?;
                shared
                    .locations
                    .insert((usn, Some(host)), url, LOCATION_TTL);
                Ok(host)
            };
            usns.into_iter().zip(found).map(remember).collect()
        })
    }
}

impl Shared {
    /// Sends a request or action to the listed URL, or to the current location of the listed USN.
    async fn find_and_send(
        self: &Arc<Self>,
        device: &Device,
        call: &DeviceCall,
    ) -> Result<serde_json::Value, DeviceError> {
        let client = |connect_time_max| Client {
            shared: self,
            device,
            connect_time_max,
        };
        let Some(usn) = &device.usn else {
            let url = device.listed_url().map_err(DeviceError::Refused)?;
            return send(&client(TIME_MAX), &url, call).await;
        };
        let key = (usn.clone(), device.address);
        if let Some(url) = self.locations.get(&key) {
            match send(&client(CACHED_CONNECT_TIME_MAX), &url, call).await {
                Err(DeviceError::Unreachable(_) | DeviceError::Undescribed(_)) => {}
                done => return done,
            }
        }
        // Spawned, so that the next run finds the result in the cache if this run ends first.
        let shared = self.clone();
        let search = tokio::spawn(async move {
            let url = upnp::find(&key.0, key.1, &shared.interfaces).await?;
            shared.locations.insert(key, url.clone(), LOCATION_TTL);
            Ok(url)
        });
        let found = search.await.unwrap_or_else(|error| Err(error.to_string()));
        let url = found.map_err(DeviceError::Unreachable)?;
        send(&client(TIME_MAX), &url, call).await
    }
}

async fn send(
    client: &Client<'_>,
    url: &Url,
    call: &DeviceCall,
) -> Result<serde_json::Value, DeviceError> {
    match call {
        DeviceCall::Request(exchange) => {
            let request = exchange.request(client.device);
            let request = request.map_err(DeviceError::Refused)?;
            let reply = client.send(url, &request).await?;
            Ok(serde_json::json!({
                "status": reply.status,
                "headers": reply.headers,
                "body": reply.body,
                "cookies": reply.cookies,
            }))
        }
        DeviceCall::Action(action) => Ok(serde_json::json!(
            upnp::call(
                client,
                url,
                &action.service,
                &action.action,
                &action.arguments()
            )
            .await?
        )),
    }
}
