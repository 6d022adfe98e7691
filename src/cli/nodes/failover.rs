//! The options of `roundel nodes` for the ring's address, and for one board of two that is left.

use std::io::Write;

use serde_json::{Value, json};

use crate::client::rpc::Client;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note};
use roundel_base::time::WallTime;

/// The options.
#[derive(Debug, clap::Args)]
#[group(id = "failover_options", conflicts_with = "forget")]
pub(super) struct Options {
    /// Resume backups on the one board of two that is left. The offline board stays a member.
    #[arg(long, conflicts_with_all = ["failover", "address", "local_certificate"])]
    carry_on: bool,
    /// With --carry-on: do not ask whether the other board has run alone.
    #[arg(short, long, requires = "carry_on")]
    yes: bool,
    /// Whether one board of two may serve the files alone. Without a value, show the settings.
    #[arg(long, value_name = "on|off", num_args = 0..=1, value_parser = ["on", "off"])]
    failover: Option<Option<String>>,
    /// Set the ring's address: an IPv4 address, a host name, auto or none.
    #[arg(long, value_name = "ADDRESS")]
    address: Option<String>,
    /// The certificate for roundel.local: the ring's, or that of the board that answers.
    #[arg(long, value_name = "ring|board", value_parser = ["ring", "board"])]
    local_certificate: Option<String>,
}

impl Options {
    /// Runs the option that is given. Returns false if there is none.
    pub(super) async fn run(
        &self,
        client: &mut Client,
        as_json: bool,
        out: &mut Out,
    ) -> Result<bool, Failure> {
        let params = json!({"address": self.address,
            "on": self.failover.clone().flatten().map(|it| it == "on"),
            "local": self.local_certificate.as_ref().map(|it| it == "ring")});
        if self.carry_on {
            carry_on(client, self.yes).await?;
        } else if ["address", "on", "local"]
            .iter()
            .any(|it| !params[it].is_null())
        {
            client.call("_set_failover", &params).await?;
        } else if self.failover.is_none() {
            return Ok(false);
        }
        let state: Value = client.call_as("_get_failover", &json!({})).await?;
        match (as_json, self.carry_on) {
            (true, _) => writeln!(out, "{state}")?,
            (_, true) => writeln!(
                out,
                "backups go on, with one replica until the other board is back or replaced"
            )?,
            _ => write!(out, "{}", describe(&state))?,
        }
        Ok(true)
    }
}

async fn carry_on(client: &mut Client, is_confirmed: bool) -> Result<(), Failure> {
    let state: Value = client.call_as("_get_failover", &json!({})).await?;
    if state["state"] == "waiting" && !is_confirmed {
        let time = state["synced_ms"].as_u64().filter(|it| *it > 0);
        let time = time.map_or("an unknown time".into(), |it| {
            format!("{:.16} UTC", WallTime(it).to_string())
        });
        note(&format!(
            "the boards were last in sync at {time}. If the other one has run alone since, its \
             newer files are missing here until it is back, and a program that syncs from the ring \
             may delete its own copies of them"
        ));
        crate::remove::ask("Is the other board off, and has it taken no files alone?")?;
    }
    client
        .call("_check_data", &json!({"action": "carry_on"}))
        .await?;
    Ok(())
}

fn describe(state: &Value) -> String {
    let failover = match state["state"].as_str() {
        _ if state["on"] == false => "off: with one board of two offline, backups stop",
        Some("alone") => "on; one board serves the files alone",
        Some("waiting") => "on, but backups have stopped; see `roundel status`",
        _ => "on",
    };
    let address = match (state["address"].as_str(), state["source"].as_str()) {
        (Some(address), Some("router")) => format!("{}, from the router", escaped(address)),
        (Some(address), _) => escaped(address),
        (None, Some("pending")) => {
            "none yet; it needs two boards and a router, or --address".into()
        }
        (None, Some("refused")) => {
            "none, because the router gives no second one; choose one with --address".into()
        }
        (None, _) => "none; see --address".into(),
    };
    let mut text = format!("Failover     {failover}\nAddress      {address}\n");
    if let Some(fingerprint) = state["fingerprint"].as_str() {
        let names = if state["local"] == true {
            ", also for roundel.local"
        } else {
            ""
        };
        text += &format!("Certificate  SHA-256 {}{names}\n", escaped(fingerprint));
    }
    text
}
