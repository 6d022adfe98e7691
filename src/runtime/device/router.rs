//! The port mappings of the home's router. Only the default gateway is asked.
//!
//! Source: UPnP WANIPConnection:1 §2.4.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use tokio::time::timeout;

use super::client::Client;
use super::{DeviceError, TIME_MAX, upnp};
use crate::discovery::search::Until;
use roundel_base::site::{CARRIER_NAT, NO_PUBLIC_ADDRESS};
use roundel_wire::device::url::Url;

/// The errors of routers whose mappings cannot expire: the specified one, and *Invalid Args*.
const ONLY_PERMANENT_LEASES: [u16; 2] = [725, 402];
/// The error *Action Failed*.
const ACTION_FAILED: u16 = 501;
/// The connections of one kind that are asked. Routers list one for each uplink.
const CONNECTIONS_MAX: usize = 4;

/// The connection service of a router.
#[derive(Clone)]
pub struct Router {
    url: Url,
    /// Its name, and its position among those of that name.
    service: (&'static str, usize),
    /// This board's address, as the router sees it.
    pub client: String,
    is_inner: bool,
}

/// A forwarded port.
pub struct Mapping {
    pub client: String,
    pub description: String,
}

impl Router {
    /// Finds the router, if `is_on_link` accepts its address.
    pub async fn find(is_on_link: &(dyn Fn(IpAddr) -> bool + Sync)) -> Result<Self, String> {
        let route = crate::gateway::default_routes()
            .into_iter()
            .next()
            .filter(|(_, gateway, _)| is_on_link(*gateway));
        let (interface, gateway, own) = route.ok_or("this board has no IPv4 router")?;
        let found = upnp::search(&[interface], Until::Deadline, |_, host| host == gateway).await?;
        Router::choose(
            found.iter().flat_map(upnp::description_url).collect(),
            own.to_string(),
        )
        .await
    }

    /// Returns the first connection with a public address, or else one with a private address.
    async fn choose(descriptions: Vec<Url>, client: String) -> Result<Self, String> {
        let (mut reason, mut inner) = ("it does not answer to UPnP", None);
        for url in descriptions {
            for position in 0..2 * CONNECTIONS_MAX {
                let service = (
                    ["WANIPConnection", "WANPPPConnection"][position % 2],
                    position / 2,
                );
                let router = Router {
                    url: url.clone(),
                    service,
                    client: client.clone(),
                    is_inner: false,
                };
                let reply = match router.call("GetExternalIPAddress", &[]).await {
                    Ok(reply) => reply,
                    Err(DeviceError::Unreachable(_)) => break,
                    // Some routers refuse to tell a private address.
                    Err(DeviceError::Fault(ACTION_FAILED, _)) => BTreeMap::new(),
                    Err(_) => continue,
                };
                let outside = reply
                    .get("NewExternalIPAddress")
                    .and_then(|it| it.parse().ok());
                match outside.unwrap_or(Ipv4Addr::UNSPECIFIED).octets() {
                    // RFC 6598, and DS-Lite (RFC 6333).
                    [100, 64..128, ..] | [192, 0, 0, 0..8] => reason = CARRIER_NAT,
                    [0 | 10, ..] | [172, 16..32, ..] | [192, 168, ..] | [169, 254, ..] => {
                        reason = if reason == CARRIER_NAT {
                            reason
                        } else {
                            NO_PUBLIC_ADDRESS
                        };
                        if outside.is_some_and(|it: Ipv4Addr| it.is_private()) {
                            inner.get_or_insert(Router {
                                is_inner: true,
                                ..router
                            });
                        }
                    }
                    _ => return Ok(router),
                }
            }
        }
        inner.ok_or_else(|| reason.into())
    }

    /// Returns whether it is behind another router. Its mappings then work only if that one
    /// forwards the port too.
    pub fn is_inner(&self) -> bool {
        self.is_inner
    }

    /// Returns the mapping of an outside port, if it has one.
    pub async fn mapping(&self, port: u16) -> Result<Option<Mapping>, String> {
        match self
            .call_for(port, "GetSpecificPortMappingEntry", &[])
            .await
        {
            Ok(mut entry) => Ok(Some(Mapping {
                client: entry.remove("NewInternalClient").unwrap_or_default(),
                description: entry
                    .remove("NewPortMappingDescription")
                    .unwrap_or_default(),
            })),
            Err(DeviceError::Fault(..)) => Ok(None),
            Err(_) => Err("it has stopped answering to UPnP".into()),
        }
    }

    /// Forwards an outside port to the port `own` of this board, or renews that mapping.
    pub async fn add(
        &self,
        port: u16,
        own: u16,
        description: &str,
        mut lease_s: u64,
    ) -> Result<(), String> {
        loop {
            let arguments = [
                ("NewInternalPort", own.to_string()),
                ("NewInternalClient", self.client.clone()),
                ("NewEnabled", "1".into()),
                ("NewPortMappingDescription", description.into()),
                ("NewLeaseDuration", lease_s.to_string()),
            ];
            match self.call_for(port, "AddPortMapping", &arguments).await {
                Ok(_) => return Ok(()),
                Err(DeviceError::Fault(code, _))
                    if lease_s > 0 && ONLY_PERMANENT_LEASES.contains(&code) =>
                {
                    lease_s = 0
                }
                Err(DeviceError::Fault(code, _)) => {
                    return Err(format!("it refuses with error {code}"));
                }
                Err(_) => return Err("it has stopped answering to UPnP".into()),
            }
        }
    }

    /// Removes a mapping if the router allows that. Otherwise it ends with its lease.
    pub async fn delete(&self, port: u16) {
        let _ = self.call_for(port, "DeletePortMapping", &[]).await;
    }

    async fn call_for(
        &self,
        port: u16,
        action: &str,
        more: &[(&str, String)],
    ) -> Result<BTreeMap<String, String>, DeviceError> {
        let key = [
            ("NewRemoteHost", String::new()),
            ("NewExternalPort", port.to_string()),
            ("NewProtocol", "TCP".into()),
        ];
        self.call(action, &[&key, more].concat()).await
    }

    async fn call(
        &self,
        action: &str,
        arguments: &[(&str, String)],
    ) -> Result<BTreeMap<String, String>, DeviceError> {
        let client = Client {
            shared: &Arc::default(),
            device: &Default::default(),
            connect_time_max: TIME_MAX,
        };
        let arguments = Vec::from_iter(arguments.iter().map(|it| (it.0.to_owned(), it.1.clone())));
        let call = upnp::call_nth(&client, &self.url, self.service, action, &arguments);
        let silent = |_| Err(DeviceError::Unanswered("no response".into()));
        timeout(TIME_MAX, call).await.unwrap_or_else(silent)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    /// A router whose first uplink is down, and which refuses timed leases with error 402.
    fn respond(request: &str, outside: &str) -> (u16, String) {
        let service = |path| {
            format!(
                "<service><serviceType>urn:schemas-upnp-org:service:WANIPConnection:1\
                 </serviceType><serviceId>a</serviceId><controlURL>/{path}</controlURL></service>"
            )
        };
        if request.starts_with("GET") {
            let list = service("down") + &service("up");
            return (
                200,
                format!("<root><device><serviceList>{list}</serviceList></device></root>"),
            );
        }
        let outside = if request.starts_with("POST /up") {
            outside
        } else {
            "0.0.0.0"
        };
        let (status, body) = match request.contains("<NewLeaseDuration>120") {
            true => (
                500,
                "<s:Fault><detail><UPnPError><errorCode>402</errorCode></UPnPError></detail>\
                 </s:Fault>"
                    .to_owned(),
            ),
            false => (
                200,
                format!(
                    "<Response><NewExternalIPAddress>{outside}</NewExternalIPAddress></Response>"
                ),
            ),
        };
        let namespace = "http://schemas.xmlsoap.org/soap/envelope/";
        (
            status,
            format!("<s:Envelope xmlns:s='{namespace}'><s:Body>{body}</s:Body></s:Envelope>"),
        )
    }

    async fn find(outside: &'static str) -> Result<Router, String> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = Url::parse(&format!("http://{}/", listener.local_addr().unwrap())).unwrap();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten().take(20) {
                let (mut request, mut buffer) = (String::new(), [0; 4_096]);
                while !(request.starts_with("GET") || request.contains(":Envelope>"))
                    && let Ok(count @ 1..) = stream.read(&mut buffer)
                {
                    request += &String::from_utf8_lossy(&buffer[..count]);
                }
                let (status, body) = respond(&request, outside);
                write!(stream, "HTTP/1.0 {status} -\r\n\r\n{body}").unwrap();
            }
        });
        Router::choose(vec![url], "192.168.1.7".into()).await
    }

    #[tokio::test]
    async fn second_uplink_gets_a_permanent_lease_unless_it_is_behind_carrier_nat() {
        let router = find("203.0.113.9").await.unwrap();
        assert_eq!(router.add(38_480, 38_480, "roundel", 120).await, Ok(()));
        assert_eq!(find("100.72.0.9").await.err().as_deref(), Some(CARRIER_NAT));
        assert_eq!(find("").await.err().as_deref(), Some(NO_PUBLIC_ADDRESS));
        assert!(!router.is_inner() && find("192.168.0.2").await.unwrap().is_inner());
    }
}
