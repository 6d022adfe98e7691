//! `roundel ask ADDRESS_FILE [QUESTION]`: answers the SD card's scripts about the board that runs
//! on this machine. It is no verb of the manual.
//!
//! On these answers the card restarts the board or rolls an update back. A board that does not
//! answer gives no output.

use std::ffi::OsString;
use std::fs::File;
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Parser, Subcommand};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::failure::Failure;
use crate::output::out::{Out, sanitize};
use roundel_runtime::client::Connection;
use roundel_service::health::{AlertView, HealthView};
use roundel_service::method::state::{ClusterState, Member, NodeState};
use roundel_service::method::stats::NodeStats;

pub(crate) const NAME: &str = "ask";
/// Bytes that are read of the address file. Root does not trust the board that has written it.
const ADDRESS_BYTES_MAX: u64 = 64;

#[derive(Parser)]
struct Args {
    /// The file of `roundel run --address-file`.
    address_file: PathBuf,
    /// How long to wait for the board.
    #[arg(long, env = "ASK_SECONDS", default_value_t = 4)]
    seconds: u64,
    /// Without a question, the answer is `booting`, `ring`, `alone` or `fault`.
    #[command(subcommand)]
    question: Option<Question>,
}

#[derive(Subcommand)]
enum Question {
    /// The same, but `fault` also for a problem that needs the owner.
    Led,
    /// The board's name.
    Name,
    /// The size of its ring.
    Members,
    /// Its problems, each on a line.
    Problems,
    /// `no`, unless a member whose id starts like this is offline.
    Offline { id: String },
    /// `yes` if a member is refused, because its release is too old for this one.
    Outdated,
}

pub(crate) fn run(args: &[OsString], out: &mut Out) -> Result<(), Failure> {
    let args = Args::try_parse_from(args)
        .map_err(|error| Failure::usage(error.to_string(), "only the SD card's scripts ask"))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let get = |path: &str| {
        let address = read_address(&args.address_file)?;
        let mut connection = Connection::new(address);
        let response = connection.get(path, Duration::from_secs(args.seconds));
        serde_json::from_slice::<Value>(&runtime.block_on(response).ok()?.1).ok()
    };
    for line in answer(args.question.as_ref(), &get).unwrap_or_default() {
        writeln!(out, "{}", sanitize(&line))?;
    }
    Ok(())
}

fn read_address(file: &Path) -> Option<SocketAddr> {
    let mut text = String::new();
    let mut start = File::open(file).ok()?.take(ADDRESS_BYTES_MAX);
    start.read_to_string(&mut text).ok()?;
    let (host, port) = text.trim_end().split_once(' ')?;
    Some(SocketAddr::new(host.parse().ok()?, port.parse().ok()?))
}

/// Returns the lines of the answer. `get` fetches a JSON document from the board.
fn answer(question: Option<&Question>, get: &dyn Fn(&str) -> Option<Value>) -> Option<Vec<String>> {
    let line = match question {
        None => state(&get("/healthz")?)?.to_owned(),
        Some(Question::Led) => {
            let health = get("/healthz")?;
            match health["problems"].as_u64()? {
                0 => state(&health)?.to_owned(),
                _ => "fault".to_owned(),
            }
        }
        Some(Question::Name) => call::<NodeState>(get, "get_node_state")?.node.name?,
        Some(Question::Members) => call::<NodeState>(get, "get_node_state")?
            .members
            .to_string(),
        Some(Question::Problems) => match call::<NodeStats>(get, "get_node_stats") {
            Some(stats) => return Some(stats.problems),
            None => "roundel does not show its problems".to_owned(),
        },
        Some(Question::Offline { id }) => {
            let is_offline = |it: &Member| it.node.hash.starts_with(id) && !it.alive;
            let state: ClusterState = call(get, "get_cluster_state")?;
            (!state.cluster.nodes.iter().any(is_offline)).then(|| "no".to_owned())?
        }
        Some(Question::Outdated) => {
            let is_about_member = |alert: &AlertView| {
                let details = alert.details.as_ref();
                alert.code == "release_too_old"
                    && details.is_some_and(|it| it["has_member"] == true)
            };
            let health: HealthView = call(get, "get_health")?;
            let has_member = health.alerts.iter().any(is_about_member);
            has_member.then(|| "yes".to_owned())?
        }
    };
    Some(vec![line])
}

fn call<T: DeserializeOwned>(get: &dyn Fn(&str) -> Option<Value>, method: &str) -> Option<T> {
    T::deserialize(&get(&format!("/rpc?jsonrpc&method={method}"))?["result"]).ok()
}

/// Returns the state that an answer of `/healthz` shows.
fn state(health: &Value) -> Option<&'static str> {
    Some(
        match (health["store"].as_str()?, health["ready"].as_bool()?) {
            ("diskless" | "read-only", _) => "fault",
            (_, false) => "booting",
            _ if health["boards"] == 1 => "alone",
            _ => "ring",
        },
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn ask(question: Option<Question>, document: &str) -> String {
        let lines = answer(question.as_ref(), &|_| serde_json::from_str(document).ok());
        lines.unwrap_or_default().join("\n")
    }

    #[test]
    fn state_does_not_depend_on_the_order_of_members() {
        for (document, state, led) in [
            (
                r#"{"boards":1,"store":"open","problems":0,"ready":true,"new":1}"#,
                "alone",
                "alone",
            ),
            (
                r#"{"ready":true,"problems":2,"store":"open","boards":11}"#,
                "ring",
                "fault",
            ),
            (
                r#"{"ready":false,"problems":0,"store":"starting","boards":1}"#,
                "booting",
                "booting",
            ),
            (
                r#"{"ready":true,"problems":0,"store":"read-only","boards":3}"#,
                "fault",
                "fault",
            ),
            ("<html>", "", ""),
        ] {
            assert_eq!(
                [ask(None, document), ask(Some(Question::Led), document)],
                [state, led]
            );
        }
    }

    #[test]
    fn board_is_not_offline_only_if_the_ring_says_so() {
        let nodes = json!([{"alive": false, "hash": "ab12"}, {"hash": "cd34", "alive": true}]);
        let state = json!({"result": {"cluster": {"nodes": nodes}}}).to_string();
        let offline = |id: &str, document| ask(Some(Question::Offline { id: id.into() }), document);
        assert_eq!(
            ["ab", "cd", "ef"].map(|id| offline(id, &state)),
            ["", "no", "no"]
        );
        assert_eq!(offline("cd", r#"{"error":{"code":-32002}}"#), "");
    }

    #[test]
    fn only_a_member_of_an_earlier_release_ends_a_trial() {
        for (has_member, expected) in [(true, "yes"), (false, "")] {
            let alert = json!({"code": "release_too_old", "details": {"has_member": has_member}});
            let health = json!({"result": {"alerts": [alert]}}).to_string();
            assert_eq!(ask(Some(Question::Outdated), &health), expected);
        }
    }
}
