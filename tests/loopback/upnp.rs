//! A control point finds the boards by SSDP, reads their descriptions and calls their actions.
//!
//! The control point is the crate rupnp. Its own search would leave by the machine's default route,
//! so the test sends the M-SEARCH itself, on the loopback interface.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use roundel::service::upnp::device::SERVICES;
use roundel_test_support::wait::until;
use rupnp::Device;
use rupnp::ssdp::URN;
use serde_json::Value;
use socket2::SockRef;

use crate::ring::{BOARDS, DEADLINE, Ring};

const DEVICE_TYPE: &str = "urn:roundel-org:device:RingNode:1";
const SSDP_GROUP: &str = "239.255.255.250:1900";
/// The search is repeated after this much silence, which exceeds its MX of one second.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);

#[tokio::test]
async fn control_point_finds_every_board_and_reads_a_value_from_each() {
    let ring = Ring::unconfigured("upnp", BOARDS);
    ring.put(0, "lamp", 7);
    let mut names = BTreeSet::new();
    for location in search(&ring) {
        let device = Device::from_url(location.parse().unwrap()).await.unwrap();
        assert_eq!(device.device_type().to_string(), DEVICE_TYPE);
        assert!(device.friendly_name().starts_with("roundel storage ("));
        names.insert(device.friendly_name().to_owned());
        assert_describes_every_action(&device).await;

        let nodes = call(&device, "Cluster", "GetNodes", "", "Nodes").await;
        assert_eq!(nodes.as_array().map(Vec::len), Some(BOARDS), "{nodes}");
        let arguments = "<Key>lamp</Key><Consistency>quorum</Consistency>";
        assert_eq!(call(&device, "Bucket", "Get", arguments, "Value").await, 7);
    }
    assert_eq!(names.len(), BOARDS, "{names:?}");
}

/// Searches until every board of the ring has responded, and returns the URLs of the descriptions.
fn search(ring: &Ring) -> BTreeSet<String> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let options = SockRef::from(&socket);
    options.set_multicast_if_v4(&Ipv4Addr::LOCALHOST).unwrap();
    socket.set_read_timeout(Some(SEARCH_INTERVAL)).unwrap();
    let request = format!(
        "M-SEARCH * HTTP/1.1\r\nHOST: {SSDP_GROUP}\r\nMAN: \"ssdp:discover\"\r\nMX: 1\r\n\
         ST: {DEVICE_TYPE}\r\n\r\n"
    );
    let mut locations = BTreeSet::new();
    until("every board responds to the search", DEADLINE, || {
        socket.send_to(request.as_bytes(), SSDP_GROUP).unwrap();
        let mut datagram = [0; 2_048];
        while let Ok(length) = socket.recv(&mut datagram) {
            locations.extend(location_in(&datagram[..length], &ring.cluster));
            if locations.len() == ring.boards.len() {
                return Ok(());
            }
        }
        Err(format!("{locations:?}"))
    });
    locations
}

/// Returns the LOCATION of a response, unless it comes from the ring of another test.
fn location_in(datagram: &[u8], cluster: &str) -> Option<String> {
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut response = httparse::Response::new(&mut headers);
    response.parse(datagram).ok()?;
    let header = |name: &str| {
        let mut headers = response.headers.iter();
        let header = headers.find(|it| it.name.eq_ignore_ascii_case(name))?;
        String::from_utf8(header.value.to_vec()).ok()
    };
    header("LOCATION").filter(|_| header("CLUSTER.ROUNDEL.ORG").as_deref() == Some(cluster))
}

async fn assert_describes_every_action(device: &Device) {
    assert_eq!(device.services_iter().count(), SERVICES.len());
    for service in device.services_iter() {
        let name = service.service_type().typ();
        let description = service.scpd(device.url()).await.unwrap();
        let described = description.actions().iter().map(|action| action.name());
        let offered = SERVICES.iter().find(|it| it.name == name).unwrap().actions;
        let offered = offered.iter().map(|action| action.name);
        assert_eq!(Vec::from_iter(described), Vec::from_iter(offered));
    }
}

/// Calls an action, and returns one of its outputs, which holds JSON.
async fn call(
    device: &Device,
    service: &'static str,
    action: &str,
    arguments: &str,
    output: &str,
) -> Value {
    let service = device.find_service(&URN::service("roundel-org", service, 1));
    let outputs = service.unwrap().action(device.url(), action, arguments);
    serde_json::from_str(&outputs.await.unwrap()[output]).unwrap()
}
