//! Speaks to devices in the home for scripts: HTTP exchanges, and actions of UPnP.
//!
//! Only to devices that an administrator has listed, only to the host that is listed, for a few
//! seconds and a few KiB. No redirect is followed: the script sees it, and its host is not listed.

mod upnp;
mod web;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde_json::value::{RawValue, to_raw_value};
use tokio::time::timeout;

use roundel_script::Later;
use roundel_service::Failure;
use roundel_service::method::Outcome;
use roundel_service::program::Device;
use roundel_service::program::device::{Action, Exchange, Order, Speaker};
use roundel_wire::jsonrpc::Code;

use upnp::Place;
use web::{Url, WebError};

/// An exchange with a device takes so long.
const TIME_MAX: Duration = Duration::from_secs(5);
/// Bytes of a body, each way.
const BODY_BYTES_MAX: usize = 64 * 1_024;

/// See the module.
pub struct Devices {
    interfaces: Vec<String>,
    /// Where UPnP devices were found last.
    places: Arc<Places>,
}

impl Devices {
    /// Devices are looked for on these interfaces; none: on all that discovery would choose.
    pub fn new(interfaces: Vec<String>) -> Self {
        Devices {
            interfaces,
            places: Arc::default(),
        }
    }
}

impl Speaker for Devices {
    fn speak(&self, device: Arc<Device>, order: Order) -> Later<'static, Outcome> {
        let (interfaces, places) = (self.interfaces.clone(), self.places.clone());
        Box::pin(async move {
            let name = device.name.clone();
            let work = async {
                match order {
                    Order::Request(exchange) => {
                        request(&device, &exchange, &interfaces, &places).await
                    }
                    Order::Action(action) => act(&device, &action, &interfaces, &places).await,
                }
            };
            match timeout(TIME_MAX, work).await {
                Ok(outcome) => outcome,
                Err(_) => Err(silent(&name, "it did not answer within 5 seconds")),
            }
        })
    }

    fn locate(&self, usns: Vec<String>) -> Later<'static, Vec<Result<IpAddr, Failure>>> {
        let (interfaces, places) = (self.interfaces.clone(), self.places.clone());
        Box::pin(async move {
            let found = upnp::locate(&usns, &interfaces).await;
            let mut known = places.lock().unwrap_or_else(PoisonError::into_inner);
            let remember = |(usn, found): (String, Result<(IpAddr, Place), String>)| {
                let (host, place) = found.map_err(|why| Failure::new(Code::Unavailable, why))?;
                known.insert((usn, Some(host)), place);
                Ok(host)
            };
            usns.into_iter().zip(found).map(remember).collect()
        })
    }
}

fn silent(device: &str, why: &str) -> Failure {
    Failure::new(
        Code::Unavailable,
        format!("device '{device}': {why}; see that it is on, and where set_device says"),
    )
}

fn failed(device: &Device, error: &WebError) -> Failure {
    match error {
        WebError::Url(_) | WebError::Request(_) => {
            Failure::params(format!("device '{}': {error}", device.name))
        }
        _ => silent(&device.name, &error.to_string()),
    }
}

/// By USN, and by the address that a device is tied to.
type Places = Mutex<BTreeMap<(String, Option<IpAddr>), Place>>;

/// Where a device is: as it is listed, or as it says by UPnP.
async fn place(
    device: &Device,
    interfaces: &[String],
    places: &Places,
    anew: bool,
) -> Result<Place, Failure> {
    let Some(usn) = &device.usn else {
        let url = device.url.as_deref().unwrap_or_default();
        let url = Url::parse(url).map_err(|error| failed(device, &error))?;
        return Ok(Place::at(url));
    };
    let key = (usn.clone(), device.address);
    let known = {
        let known = places.lock().unwrap_or_else(PoisonError::into_inner);
        known.get(&key).cloned()
    };
    if let Some(place) = known.filter(|_| !anew) {
        return Ok(place);
    }
    let found = upnp::find(usn, device.address, interfaces).await;
    let place = found.map_err(|why| silent(&device.name, &why))?;
    let mut known = places.lock().unwrap_or_else(PoisonError::into_inner);
    known.insert(key, place.clone());
    Ok(place)
}

fn text(value: &serde_json::Value) -> String {
    match value {
        serde_json::Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

async fn request(
    device: &Device,
    exchange: &Exchange,
    interfaces: &[String],
    places: &Places,
) -> Outcome {
    let mut headers = device.headers.clone();
    for (name, value) in exchange.headers.iter().flatten() {
        // What the administrator has set stands: it may be a secret of another account.
        if !headers.keys().any(|known| known.eq_ignore_ascii_case(name)) {
            headers.insert(name.clone(), value.clone());
        }
    }
    let body = exchange.body.as_ref().map(text).unwrap_or_default();
    if let Some(serde_json::Value::Object(_) | serde_json::Value::Array(_)) = &exchange.body
        && !headers
            .keys()
            .any(|name| name.eq_ignore_ascii_case("content-type"))
    {
        headers.insert("Content-Type".into(), "application/json".into());
    }
    let query = exchange.query.iter().flatten();
    let query: Vec<_> = query
        .map(|(name, value)| (name.clone(), text(value)))
        .collect();
    let asked = web::Asked {
        method: exchange.method.as_deref().unwrap_or("GET"),
        path: exchange.path.as_deref().unwrap_or_default(),
        query: &query,
        headers: &headers,
        body: &body,
    };
    let mut answer = Err(WebError::Url("it has no address".into()));
    for anew in [false, true] {
        let place = place(device, interfaces, places, anew).await?;
        let url = match &device.usn {
            // It has said where its description is, and is asked for something else.
            Some(_) => place.url.with_path("/"),
            None => place.url,
        };
        answer = web::exchange(&url, &asked).await;
        // A UPnP device may have got another address.
        if device.usn.is_none() || !matches!(answer, Err(WebError::Connect(..))) {
            break;
        }
    }
    let answer = answer.map_err(|error| failed(device, &error))?;
    written(&serde_json::json!({
        "status": answer.status,
        "headers": answer.headers,
        "body": String::from_utf8_lossy(&answer.body),
    }))
}

async fn act(device: &Device, action: &Action, interfaces: &[String], places: &Places) -> Outcome {
    let arguments = action.args.iter();
    let arguments: Vec<_> = arguments
        .map(|(name, value)| (name.clone(), text(value)))
        .collect();
    let mut done = Err(upnp::ActionError::Silent("it has no address".into()));
    for anew in [false, true] {
        let place = place(device, interfaces, places, anew).await?;
        let called = (action.service.as_str(), action.action.as_str());
        done = upnp::call(&place, called, &arguments, &device.headers).await;
        if device.usn.is_none() || !matches!(done, Err(upnp::ActionError::Silent(_))) {
            break;
        }
    }
    match done {
        Ok(arguments) => written(&arguments),
        Err(upnp::ActionError::Silent(why) | upnp::ActionError::Unanswered(why)) => {
            Err(silent(&device.name, &why))
        }
        Err(upnp::ActionError::Refused(why)) => {
            Err(Failure::params(format!("device '{}': {why}", device.name)))
        }
    }
}

fn written(value: &impl serde::Serialize) -> Result<Box<RawValue>, Failure> {
    to_raw_value(value).map_err(|error| Failure::new(Code::InternalError, error.to_string()))
}
