//! `roundel search`: lists the boards on the LAN, or with `--all` every UPnP device.
//!
//! A device's description is fetched only from the host that replied to the search, with limits on
//! size and time. If that fails, the device is listed with the reason instead of its name.

use std::io::Write;
use std::time::Duration;

use serde::Serialize;
use tokio::task::JoinSet;

use super::client::{rings, target, zone};
use super::failure::{Failure, Kind};
use super::output::out::{Out, escaped, note, table};
use roundel_base::endpoint::Name;
use roundel_base::limit;
use roundel_runtime::client::Connection;
use roundel_runtime::discovery::{FoundDevice, search_devices};
use roundel_wire::description::Summary;

/// How long replies are collected: MX 2, plus a margin for a slow network.
const SEARCH_TIME: Duration = Duration::from_secs(3);

/// Arguments of `roundel search`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Search only on this network interface. Can be repeated.
    #[arg(long = "interface", value_name = "IF")]
    interfaces: Vec<String>,
    /// List all UPnP devices, not only roundel boards.
    #[arg(long, conflicts_with = "cluster")]
    all: bool,
    /// List only the boards with this cluster name.
    #[arg(long, value_name = "NAME")]
    cluster: Option<Name>,
    /// Print one JSON object per line for each board or device.
    #[arg(long)]
    pub(super) json: bool,
}

/// Lists every board that replies, sorted by cluster name and ring.
///
/// # Errors
/// Fails if the search cannot be sent, and with "unavailable" if there is no reply.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    if args.all {
        return run_all(&args, out).await;
    }
    let cluster = args.cluster.as_ref().map(Name::as_str);
    let found = target::discover(&args.interfaces, cluster).await?;
    if found.is_empty() {
        return Err(Failure::new(
            Kind::Unavailable,
            "no board was found on the LAN",
            "start a board with `roundel run`, or check the network with `roundel doctor`",
        ));
    }
    let rings = rings::group(&found).await;
    let boards = rings
        .iter()
        .flat_map(|ring| ring.boards.iter().map(|it| (it, &ring.key)));
    if args.json {
        for (board, ring) in boards {
            let line = serde_json::to_string(&Row { board, ring });
            writeln!(
                out,
                "{}",
                line.expect("a discovered board serializes to JSON")
            )?;
        }
        return Ok(());
    }
    let header = ["CLUSTER", "ID", "ADDRESS", "RING"];
    let rows = boards.map(|(board, ring)| {
        vec![
            escaped(&board.cluster),
            board.id.short(),
            format!("http://{}", zone::in_url(board.address)),
            escaped(&format!("{:.8}", ring.as_deref().unwrap_or("-"))),
        ]
    });
    write!(out, "{}", table(&header, rows, out.paint))?;
    Ok(())
}

/// A board in the output.
#[derive(Serialize)]
struct Row<'a> {
    #[serde(flatten)]
    board: &'a target::Found,
    ring: &'a Option<String>,
}

/// A UPnP device in the output.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Device {
    #[serde(rename = "type")]
    kind: Option<String>,
    name: Option<String>,
    udn: String,
    location: String,
    server: Option<String>,
    /// The reason why type and name are unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
}

async fn run_all(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let found = search_devices(&args.interfaces, SEARCH_TIME).await;
    let found = found.map_err(|error| {
        Failure::new(
            Kind::Failed,
            format!("cannot search the LAN: {error}"),
            "choose an interface with --interface, or check the network with `roundel doctor`",
        )
    })?;
    if found.is_empty() {
        return Err(Failure::new(
            Kind::Unavailable,
            "no UPnP device was found on the LAN",
            "choose an interface with --interface, or check the network with `roundel doctor`",
        ));
    }
    let mut devices = describe_all(found).await;
    devices.sort();
    if args.json {
        for device in &devices {
            let line = serde_json::to_string(device).expect("a device has only string fields");
            writeln!(out, "{line}")?;
        }
        return Ok(());
    }
    let header = ["TYPE", "NAME", "LOCATION", "SERVER"];
    let mut rows = Vec::new();
    for device in &devices {
        let text = |text: &Option<String>| escaped(text.as_deref().unwrap_or("-"));
        rows.push(vec![
            text(&device.kind),
            text(&device.name),
            escaped(&device.location),
            text(&device.server),
        ]);
    }
    write!(out, "{}", table(&header, rows, out.paint))?;
    for device in &devices {
        if let Some(problem) = &device.problem {
            note(&escaped(&format!("{}: {problem}", device.location)));
        }
    }
    Ok(())
}

/// Fetches the descriptions, a few at a time.
async fn describe_all(found: Vec<FoundDevice>) -> Vec<Device> {
    let mut waiting = found.into_iter();
    let mut running: JoinSet<Device> = waiting
        .by_ref()
        .take(limit::DESCRIPTION_FETCHES_MAX)
        .map(describe)
        .collect();
    let mut devices = Vec::new();
    while let Some(done) = running.join_next().await {
        devices.extend(done);
        if let Some(next) = waiting.next() {
            running.spawn(describe(next));
        }
    }
    devices
}

async fn describe(found: FoundDevice) -> Device {
    let (summary, problem) = match fetch_summary(&found).await {
        Ok(summary) => (Some(summary), None),
        Err(problem) => (None, Some(problem)),
    };
    let (kind, name) = summary.map(|it| (it.device_type, it.friendly_name)).unzip();
    Device {
        kind,
        name,
        udn: found.udn,
        location: found.location,
        server: found.server,
        problem,
    }
}

async fn fetch_summary(found: &FoundDevice) -> Result<Summary, String> {
    let (from, path) = found.description.as_ref().map_err(ToString::to_string)?;
    let mut connection = Connection::bounded(*from, limit::XML_BYTES_MAX);
    let path = path.split('#').next().unwrap_or(path);
    let response = connection.get(path, limit::DESCRIPTION_TIME_MAX).await;
    match response.map_err(|error| error.to_string())? {
        (200, body) => Summary::parse(&body)
            .map_err(|error| format!("its description cannot be read: {error}")),
        (status, _) => Err(format!(
            "the request for its description returned HTTP status {status}"
        )),
    }
}
