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
use roundel_wire::device::url::Url;

/// The error of a router whose mappings cannot expire.
const ONLY_PERMANENT_LEASES: u16 = 725;

/// The connection service of a router.
#[derive(Clone)]
pub(crate) struct Router {
    url: Url,
    service: &'static str,
    /// This board's address, as the router sees it.
    pub(crate) client: String,
}

/// A forwarded port.
pub(crate) struct Mapping {
    pub(crate) client: String,
    pub(crate) description: String,
}

impl Router {
    /// Finds the router, if `is_on_link` accepts its address.
    pub(crate) async fn find(is_on_link: &(dyn Fn(IpAddr) -> bool + Sync)) -> Result<Self, String> {
        let route = crate::gateway::default_routes()
            .into_iter()
            .next()
            .filter(|(_, gateway, _)| is_on_link(*gateway));
        let (interface, gateway, own) = route.ok_or("this board has no IPv4 router")?;
        let found = upnp::search(&[interface], Until::Deadline, |_, host| host == gateway).await?;
        let mut reason = "it does not answer to UPnP";
        for url in found.iter().flat_map(upnp::description_url) {
            for service in ["WANIPConnection", "WANPPPConnection"] {
                let (url, client) = (url.clone(), own.to_string());
                let router = Router {
                    url,
                    service,
                    client,
                };
                let Ok(reply) = router.call("GetExternalIPAddress", &[]).await else {
                    continue;
                };
                let outside = reply.get("NewExternalIPAddress");
                if outside
                    .and_then(|it| it.parse().ok())
                    .is_some_and(|it: Ipv4Addr| !it.is_unspecified())
                {
                    return Ok(router);
                }
                reason = "it has no address on the internet";
            }
        }
        Err(reason.into())
    }

    /// Returns the mapping of an outside port, if it has one.
    pub(crate) async fn mapping(&self, port: u16) -> Result<Option<Mapping>, String> {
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
    pub(crate) async fn add(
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
                Err(DeviceError::Fault(ONLY_PERMANENT_LEASES, _)) if lease_s > 0 => lease_s = 0,
                Err(DeviceError::Fault(code, _)) => {
                    return Err(format!("it refuses with error {code}"));
                }
                Err(_) => return Err("it has stopped answering to UPnP".into()),
            }
        }
    }

    /// Removes a mapping if the router allows that. Otherwise it ends with its lease.
    pub(crate) async fn delete(&self, port: u16) {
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
        let call = upnp::call(&client, &self.url, self.service, action, &arguments);
        let silent = |_| Err(DeviceError::Unanswered("no response".into()));
        timeout(TIME_MAX, call).await.unwrap_or_else(silent)
    }
}
