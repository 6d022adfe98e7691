//! UPnP devices: found by their name on the LAN, and called.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::web::{self, Asked, Url, WebError};
use crate::discovery::FoundDevice;
use crate::discovery::search::search_announcers;
use roundel_wire::control::{self, Answer, Offered};

/// Answers to a search are collected for this.
const SEARCH_TIME: Duration = Duration::from_secs(2);

/// Where a device is.
#[derive(Clone, Debug)]
pub(super) struct Place {
    /// Its page, or its description.
    pub(super) url: Url,
}

impl Place {
    pub(super) fn at(url: Url) -> Self {
        Place { url }
    }
}

/// Why an action was not done.
#[derive(Debug)]
pub(super) enum ActionError {
    /// Nobody answered.
    Silent(String),
    /// It was sent, and may have been done: a second one could undo it.
    Unanswered(String),
    /// The device, or this board, refused it.
    Refused(String),
}

impl From<WebError> for ActionError {
    fn from(error: WebError) -> Self {
        ActionError::Silent(error.to_string())
    }
}

/// The UDN in a USN: `uuid:…`, maybe with a type behind it.
fn udn(usn: &str) -> &str {
    let usn = usn.strip_prefix("uuid:").unwrap_or(usn);
    usn.split("::").next().unwrap_or(usn)
}

const NOT_FOUND: &str = "no UPnP device of that name answers on the LAN";

async fn search(
    interfaces: &[String],
    is_wanted: impl Fn(&str, IpAddr) -> bool + Sync,
) -> Result<Vec<FoundDevice>, String> {
    let found = search_announcers(interfaces, SEARCH_TIME, is_wanted).await;
    found.map_err(|error| format!("the LAN cannot be searched: {error}"))
}

/// Looks for a device: on the host `pinned` alone, if there is one.
pub(super) async fn find(
    usn: &str,
    pinned: Option<IpAddr>,
    interfaces: &[String],
) -> Result<Place, String> {
    let is_wanted = |found: &str, host| {
        found.eq_ignore_ascii_case(udn(usn)) && pinned.is_none_or(|pinned| pinned == host)
    };
    match (search(interfaces, is_wanted).await?.first(), pinned) {
        (Some(device), _) => place_of(device),
        (None, None) => Err(NOT_FOUND.into()),
        (None, Some(pinned)) => Err(format!(
            "it does not answer at {pinned}, the only address that its headers are sent to; if it \
             has moved, give set_device the values of its headers again"
        )),
    }
}

/// Returns for each USN the only host that announces it, and the device's place there.
pub(super) async fn locate(
    usns: &[String],
    interfaces: &[String],
) -> Vec<Result<(IpAddr, Place), String>> {
    let is_wanted = |found: &str, _| usns.iter().any(|it| found.eq_ignore_ascii_case(udn(it)));
    let found = search(interfaces, is_wanted).await;
    let only = |usn: &String| {
        let found = found.as_ref().map_err(String::clone)?.iter();
        let found = found.filter(|device| device.udn.eq_ignore_ascii_case(udn(usn)));
        let mut hosts = found.filter_map(|it| Some((it.description.as_ref().ok()?.0.ip(), it)));
        let (host, device) = hosts.next().ok_or(NOT_FOUND)?;
        // One device may answer by both IPv4, which is listed first, and IPv6.
        match hosts.find(|(other, _)| *other != host && other.is_ipv4() == host.is_ipv4()) {
            None => Ok((host, place_of(device)?)),
            Some((other, _)) => Err(format!(
                "both {host} and {other} announce its usn, so its headers are sent to neither; \
                 list it by its url"
            )),
        }
    };
    usns.iter().map(only).collect()
}

fn place_of(device: &FoundDevice) -> Result<Place, String> {
    let (address, path) = device.description.clone().map_err(|why| why.to_string())?;
    Ok(Place::at(Url {
        secure: false,
        host: match address.is_ipv6() {
            true => format!("[{}]", address.ip()),
            false => address.ip().to_string(),
        },
        port: address.port(),
        path,
    }))
}

fn get(headers: &BTreeMap<String, String>) -> Asked<'_> {
    Asked {
        method: "GET",
        path: "",
        query: &[],
        headers,
        body: "",
    }
}

/// Calls an action of a service.
pub(super) async fn call(
    place: &Place,
    (service, action): (&str, &str),
    arguments: &[(String, String)],
    headers: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, ActionError> {
    let refused = |why: String| ActionError::Refused(why);
    let described = web::exchange(&place.url, &get(headers)).await?;
    let offered = control::services(&described.body)
        .map_err(|error| refused(format!("its description cannot be read: {error}")))?;
    let Some(found) = offered.iter().find(|it| it.is(service)) else {
        let known: Vec<_> = offered.iter().map(|it| it.service_type.as_str()).collect();
        return Err(refused(format!(
            "it has no service '{service}'; it has {}",
            known.join(", ")
        )));
    };
    let body = control::call(&found.service_type, action, arguments);
    let body = body.ok_or_else(|| refused("the action or an argument cannot be written".into()))?;
    let mut headers = headers.clone();
    headers.insert("Content-Type".into(), "text/xml; charset=\"utf-8\"".into());
    headers.insert(
        "SOAPACTION".into(),
        format!("\"{}#{action}\"", found.service_type),
    );
    let asked = Asked {
        method: "POST",
        headers: &headers,
        body: &body,
        ..get(&headers)
    };
    let answer = web::exchange(&control_url(&place.url, found)?, &asked).await;
    let answer = answer.map_err(|error| match error {
        WebError::Connect(..) => error.into(),
        _ => ActionError::Unanswered(error.to_string()),
    })?;
    match control::answer(&answer.body) {
        Ok(Answer::Done(arguments)) if answer.status == 200 => Ok(arguments),
        Ok(Answer::Refused(Some(code), words)) => {
            Err(refused(format!("it refused {action} with {code}: {words}")))
        }
        Ok(Answer::Refused(None, words)) => Err(refused(format!("it refused {action}: {words}"))),
        _ => Err(refused(format!(
            "it answered {action} with status {}",
            answer.status
        ))),
    }
}

/// Where a service takes actions: on the host of its description, whatever it says.
fn control_url(described: &Url, service: &Offered) -> Result<Url, ActionError> {
    match Url::parse(&service.control_url) {
        Ok(url) if url.host == described.host => Ok(url),
        Ok(_) => Err(ActionError::Refused(
            "it says to ask another host, which is not listed".into(),
        )),
        Err(_) => Ok(described.with_path(&service.control_url)),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;

    const DESCRIPTION: &str = "<root xmlns=\"urn:schemas-upnp-org:device-1-0\"><device>\
        <serviceList><service><serviceType>urn:schemas-upnp-org:service:SwitchPower:1</serviceType>\
        <controlURL>/control</controlURL></service></serviceList></device></root>";

    #[tokio::test]
    async fn only_an_action_that_never_left_may_be_sent_again() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let place = Place::at(Url::parse(&url).unwrap());
        // The lamp describes itself, hangs up on the action, and is gone.
        let lamp = std::thread::spawn(move || {
            let described = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{DESCRIPTION}");
            for answer in [described.as_str(), ""] {
                let (mut stream, _) = listener.accept().unwrap();
                let mut head = BufReader::new(&stream).lines().map(Result::unwrap);
                head.find(String::is_empty).unwrap();
                stream.write_all(answer.as_bytes()).unwrap();
            }
        });
        let headers = BTreeMap::new();
        let toggle = || call(&place, ("SwitchPower", "Toggle"), &[], &headers);
        let sent = toggle().await;
        assert!(matches!(sent, Err(ActionError::Unanswered(_))), "{sent:?}");
        lamp.join().unwrap();
        let unsent = toggle().await;
        assert!(matches!(unsent, Err(ActionError::Silent(_))), "{unsent:?}");
    }
}
