//! Finds UPnP devices on the LAN by their USN, and calls their actions.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use roundel_wire::control::{self, Answer, Offered};
use roundel_wire::device::request::Request;
use roundel_wire::device::url::Url;

use super::DeviceError;
use super::client::{Client, Reply};
use crate::discovery::FoundDevice;
use crate::discovery::search::{Until, search_announcers};

/// A search takes at most this long.
const SEARCH_TIME: Duration = Duration::from_secs(2);

/// Extracts the UDN from a USN, which is `uuid:…` optionally followed by a type.
fn udn(usn: &str) -> &str {
    let usn = usn.strip_prefix("uuid:").unwrap_or(usn);
    usn.split("::").next().unwrap_or(usn)
}

const NOT_FOUND: &str = "no UPnP device with that name was found on the LAN";

pub(super) async fn search(
    interfaces: &[String],
    until: Until,
    is_wanted: impl Fn(&str, IpAddr) -> bool + Sync,
) -> Result<Vec<FoundDevice>, String> {
    let found = search_announcers(interfaces, SEARCH_TIME, until, is_wanted).await;
    found.map_err(|error| format!("cannot search the LAN: {error}"))
}

/// Returns the URL of a device's description as soon as the device answers. If `pinned` is given,
/// only that host is accepted.
pub(super) async fn find(
    usn: &str,
    pinned: Option<IpAddr>,
    interfaces: &[String],
) -> Result<Url, String> {
    let is_wanted = |found: &str, host| {
        found.eq_ignore_ascii_case(udn(usn)) && pinned.is_none_or(|pinned| pinned == host)
    };
    let found = search(interfaces, Until::FirstMatch, is_wanted).await?;
    match (found.first(), pinned) {
        (Some(device), _) => description_url(device),
        (None, None) => Err(NOT_FOUND.into()),
        (None, Some(pinned)) => Err(format!(
            "no response at {pinned}, the only address that its credentials are sent to; if the \
             device has moved, call set_device again with its password or header values"
        )),
    }
}

/// Returns for each USN the only host that announces it, and the URL of its description there.
pub(super) async fn locate(
    usns: &[String],
    interfaces: &[String],
) -> Vec<Result<(IpAddr, Url), String>> {
    let is_wanted = |found: &str, _| usns.iter().any(|it| found.eq_ignore_ascii_case(udn(it)));
    let found = search(interfaces, Until::Deadline, is_wanted).await;
    let only = |usn: &String| {
        let found = found.as_ref().map_err(String::clone)?.iter();
        let found = found.filter(|device| device.udn.eq_ignore_ascii_case(udn(usn)));
        let mut hosts = found.filter_map(|it| Some((it.description.as_ref().ok()?.0.ip(), it)));
        let (host, device) = hosts.next().ok_or(NOT_FOUND)?;
        // One device may answer by both IPv4, which is listed first, and IPv6.
        match hosts.find(|(other, _)| *other != host && other.is_ipv4() == host.is_ipv4()) {
            None => Ok((host, description_url(device)?)),
            Some((other, _)) => Err(format!(
                "both {host} and {other} announce its usn, so its credentials are sent to neither; \
                 register the device by its url instead"
            )),
        }
    };
    usns.iter().map(only).collect()
}

pub(super) fn description_url(device: &FoundDevice) -> Result<Url, String> {
    let (address, path) = device.description.clone().map_err(|why| why.to_string())?;
    let url = Url {
        secure: false,
        host: match address {
            SocketAddr::V6(v6) if v6.scope_id() != 0 => format!("{}%{}", v6.ip(), v6.scope_id()),
            _ => address.ip().to_string(),
        },
        port: address.port(),
        path: "/".into(),
    };
    let url = url.join(&format!("/{}", path.trim_start_matches('/')));
    url.map_err(|error| format!("its description URL is not valid: {error}"))
}

/// Calls an action of the device whose description is at `url`, and returns its out-arguments.
pub(super) async fn call(
    client: &Client<'_>,
    url: &Url,
    service: &str,
    name: &str,
    arguments: &[(String, String)],
) -> Result<BTreeMap<String, String>, DeviceError> {
    call_nth(client, url, (service, 0), name, arguments).await
}

/// Like [`call`], for one of several services of that name.
pub(super) async fn call_nth(
    client: &Client<'_>,
    url: &Url,
    service: (&str, usize),
    name: &str,
    arguments: &[(String, String)],
) -> Result<BTreeMap<String, String>, DeviceError> {
    let (service, control_url) = describe(client, url, service).await?;
    let kind = &service.service_type;
    let body = control::call(kind, name, arguments).ok_or_else(|| {
        DeviceError::Refused("the action name or an argument cannot be encoded".into())
    })?;
    let headers = vec![
        ("Content-Type".into(), "text/xml; charset=\"utf-8\"".into()),
        ("SOAPACTION".into(), format!("\"{kind}#{name}\"")),
    ];
    let reply = send(client, "POST", &control_url, headers, body).await?;
    Err(DeviceError::Refused(
        match control::answer(reply.body.as_bytes()) {
            Ok(Answer::Done(arguments)) if reply.status == 200 => return Ok(arguments),
            Ok(Answer::Refused(Some(code), text)) => {
                let reason = format!("it rejected {name} with error {code}: {text}");
                return Err(DeviceError::Fault(code, reason));
            }
            Ok(Answer::Refused(None, text)) if reply.status != 401 => {
                format!("it rejected {name}: {text}")
            }
            _ => format!("it responded to {name} with {}", status(client, &reply)),
        },
    ))
}

/// Fetches the description, and returns the service of that name with its control URL.
async fn describe(
    client: &Client<'_>,
    url: &Url,
    (service, position): (&str, usize),
) -> Result<(Offered, Url), DeviceError> {
    let reply = send(client, "GET", url, Vec::new(), String::new()).await;
    let reply = reply.map_err(|error| match error {
        DeviceError::Unanswered(why) => DeviceError::Unreachable(why),
        other => other,
    })?;
    let undescribed =
        |why: String| DeviceError::Undescribed(format!("cannot read its description: {why}"));
    if !(200..300).contains(&reply.status) {
        return Err(undescribed(status(client, &reply)));
    }
    let description = reply.body.as_bytes();
    let offered = control::services(description).map_err(|it| undescribed(it.to_string()))?;
    let Some(found) = offered.iter().filter(|it| it.is(service)).nth(position) else {
        let known: Vec<_> = offered.iter().map(|it| it.service_type.as_str()).collect();
        return Err(DeviceError::Refused(format!(
            "it has no service '{service}'; available services: {}",
            known.join(", ")
        )));
    };
    let control_url = control_url(url, control::url_base(description), &found.control_url)?;
    if client.device.certificate.is_some() && !control_url.secure {
        let reason = "its certificate is pinned, but its control URL uses plain http";
        return Err(DeviceError::Refused(reason.into()));
    }
    Ok((found.clone(), control_url))
}

/// Sends a request with the device's configured headers. Headers in `own` override them.
async fn send(
    client: &Client<'_>,
    method: &str,
    url: &Url,
    own: Vec<(String, String)>,
    body: String,
) -> Result<Reply, DeviceError> {
    let mut headers: Vec<_> = client.device.headers.clone().into_iter().collect();
    headers.retain(|(name, _)| !own.iter().any(|it| it.0.eq_ignore_ascii_case(name)));
    headers.extend(own);
    let request = Request::new(method, url.path.clone(), headers, body.into_bytes());
    let request = request
        .map_err(|error| DeviceError::Refused(format!("cannot build the request: {error}")))?;
    client.send(url, &request).await
}

fn status(client: &Client<'_>, reply: &Reply) -> String {
    let hint = match (reply.status, &client.device.password) {
        (401, None) => "; call set_device with the device's 'user' and 'password'",
        (401, Some(_)) => "; the device rejected the 'user' and 'password' given to set_device",
        _ => "",
    };
    format!("status {}{hint}", reply.status)
}

/// Resolves a service's control URL. The host is always that of the description, whatever the
/// description says.
///
/// A device that is listed by name writes its address into `URLBase`, so the host there is not
/// used: only the port and the path are.
fn control_url(described: &Url, base: Option<String>, control: &str) -> Result<Url, DeviceError> {
    let base = base.and_then(|base| described.join(&base).ok());
    let base = base.as_ref().unwrap_or(described);
    let url = base.join(&control.replace(' ', "%20"));
    let url =
        url.map_err(|it| DeviceError::Refused(format!("its control URL is not valid: {it}")))?;
    let is_host = |other: &Url| url.host_name().eq_ignore_ascii_case(other.host_name());
    match is_host(described) || is_host(base) {
        true => Ok(Url {
            host: described.host.clone(),
            ..url
        }),
        false => Err(DeviceError::Refused(
            "its control URL points to another host, which is not registered with \
             set_device"
                .into(),
        )),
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
    async fn only_an_unsent_action_may_be_retried() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let url = Url::parse(&url).unwrap();
        // The lamp serves its description, closes the connection during the action, and goes
        // offline.
        let lamp = std::thread::spawn(move || {
            let described = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{DESCRIPTION}");
            for answer in [described.as_str(), ""] {
                let (mut stream, _) = listener.accept().unwrap();
                let mut head = BufReader::new(&stream).lines().map(Result::unwrap);
                head.find(String::is_empty).unwrap();
                stream.write_all(answer.as_bytes()).unwrap();
            }
        });
        let client = Client {
            shared: &Default::default(),
            device: &serde_json::from_str(r#"{"name": "lamp"}"#).unwrap(),
            connect_time_max: Duration::from_secs(20),
        };
        let action = r#"{"device": "lamp", "service": "SwitchPower", "action": "Toggle"}"#;
        let action: roundel_service::program::device::Action =
            serde_json::from_str(action).unwrap();
        let toggle = || call(&client, &url, &action.service, &action.action, &[]);
        let sent = toggle().await;
        assert!(matches!(sent, Err(DeviceError::Unanswered(_))), "{sent:?}");
        lamp.join().unwrap();
        let unsent = toggle().await;
        assert!(
            matches!(unsent, Err(DeviceError::Unreachable(_))),
            "{unsent:?}"
        );
    }

    #[test]
    fn url_base_gives_the_port_and_the_path_but_never_the_host() {
        let described = Url::parse("http://tv.home:81/d/root.xml").unwrap();
        let resolve = |base: Option<&str>, control| {
            control_url(&described, base.map(str::to_owned), control).ok()
        };
        for (base, control, expected) in [
            (None, "c", "http://tv.home:81/d/c"),
            (Some("http://tv.home:82/e/"), "c", "http://tv.home:82/e/c"),
            (Some("http://192.0.2.7:82"), "/c", "http://tv.home:82/c"),
            (Some("http://"), "c", "http://tv.home:81/d/c"),
            (None, "http://TV.home:83/c", "http://tv.home:83/c"),
        ] {
            assert_eq!(resolve(base, control), Url::parse(expected).ok());
        }
        assert_eq!(resolve(None, "http://other/c"), None);
        assert_eq!(resolve(None, "//other/c"), None);
    }
}
