//! The demo as a UPnP control point: it finds the boards by SSDP, and calls `GetNodes` on one.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::board::LocalRing;
use super::narrator::Narrator;
use crate::failure::Failure;
use roundel_base::limit;
use roundel_runtime::client::Connection;
use roundel_runtime::discovery::search::search_until;
use roundel_wire::description::Description;
use roundel_wire::ssdp::{Location, Target};
use roundel_wire::xml::Element;

const SERVICE: &str = "urn:roundel-org:service:Cluster:1";
const ACTION: &str = "GetNodes";
/// The duration of one search. It gives the shortest MX, one second.
const SEARCH_TIME: Duration = Duration::from_secs(2);
/// A search is repeated, because datagrams get lost.
const SEARCHES_MAX: u32 = 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A search for the demo's boards. Each answers after a random delay, so it runs in the background.
pub struct Search(JoinHandle<std::io::Result<BTreeMap<String, Location>>>);

impl Search {
    /// Starts to search the loopback interface for this many boards of a cluster.
    pub fn start(cluster: &str, boards: usize) -> Self {
        let cluster = cluster.to_owned();
        let target: Target = SERVICE.parse().expect("the service type is valid");
        Search(tokio::spawn(async move {
            let mut locations = BTreeMap::new();
            for _ in 0..SEARCHES_MAX {
                search_until(&["lo".to_owned()], &target, SEARCH_TIME, |found| {
                    let is_ours = found
                        .vendor
                        .cluster
                        .is_some_and(|it| it.as_str() == cluster);
                    if let Some(node) = found.vendor.node.filter(|_| is_ours) {
                        locations.entry(node.to_string()).or_insert(found.location);
                    }
                    locations.len() == boards
                })
                .await?;
                if locations.len() == boards {
                    break;
                }
            }
            Ok(locations)
        }))
    }
}

/// Reports the search, and asks the first board for the others. All of them must be in both.
///
/// # Errors
/// Fails if a board is missing, or a request fails.
pub async fn query(
    search: Search,
    ring: &mut LocalRing,
    narrator: &mut Narrator<'_>,
) -> Result<(), Failure> {
    narrator.heading("Any UPnP control point can query the ring")?;
    let locations = search.0.await.expect("the search does not panic");
    let locations = locations.map_err(|it| Failure::failed(format!("cannot search: {it}")))?;
    let text = format!("searched by SSDP for {SERVICE}");
    narrator.event("search", &text, json!({"target": SERVICE}))?;
    for board in ring.running() {
        let name = &board.name;
        let missing = || Failure::failed(format!("{name} did not answer the SSDP search"));
        let location = locations.get(&board.id).ok_or_else(missing)?.to_string();
        let text = format!("{name} answered with its description at {location}");
        narrator.event("found", &text, json!({"name": name, "location": location}))?;
    }
    let asked = ring.board(0).name.clone();
    let failed = |why| Failure::failed(format!("{ACTION} failed at {asked}: {why}"));
    let nodes = get_nodes(&locations[&ring.board(0).id]).await;
    let nodes = nodes.map_err(|error| failed(error.to_string()))?;
    let mut names = Vec::new();
    for board in ring.running() {
        if !nodes.iter().any(|it| it["hash"] == board.id.as_str()) {
            return Err(failed(format!("the result lacks {}", board.name)));
        }
        names.push(board.name.clone());
    }
    let text = format!(
        "called the UPnP action {ACTION} on {asked}: it lists {}",
        names.join(", ")
    );
    let fields = json!({"name": asked, "action": ACTION, "nodes": names});
    narrator.event("action", &text, fields)
}

/// Looks the service up in the description, calls the action, and returns its argument `Nodes`.
async fn get_nodes(location: &Location) -> Result<Vec<Value>, Box<dyn std::error::Error>> {
    let mut connection = Connection::bounded(location.address(), limit::XML_BYTES_MAX);
    let (_, description) = connection.get(location.path(), REQUEST_TIMEOUT).await?;
    let mut services = Description::parse(&description)?
        .device
        .services
        .into_iter();
    let service = services.find(|it| it.service_type.to_string() == SERVICE);
    let path = service.ok_or("it lacks the service")?.control_path;
    let action = format!("\"{SERVICE}#{ACTION}\"");
    let fields = [
        ("Content-Type", "text/xml; charset=\"utf-8\""),
        ("SOAPACTION", action.as_str()),
    ];
    let body = Bytes::from(format!(
        "<?xml version=\"1.0\"?><s:Envelope xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\" \
         s:encodingStyle=\"http://schemas.xmlsoap.org/soap/encoding/\"><s:Body><u:{ACTION} \
         xmlns:u=\"{SERVICE}\"/></s:Body></s:Envelope>"
    ));
    let response = connection.ask(Method::POST, &path, &fields, body, REQUEST_TIMEOUT);
    let (status, response) = response.await?;
    let envelope = Element::parse(&response)?;
    let result = envelope.child("Body").and_then(|it| it.children.first());
    let nodes = result.and_then(|it| it.children.iter().find(|it| it.name == "Nodes"));
    let nodes = nodes.ok_or_else(|| format!("the response (HTTP {status}) lists no boards"))?;
    Ok(serde_json::from_str(&nodes.text)?)
}
