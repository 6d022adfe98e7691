//! The options of `roundel nodes` for the ring's address, and for one board of two that is left.

use std::io::Write;
use std::time::Duration;

use serde_json::json;

use crate::client::rpc::{Client, Parsed};
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note};
use roundel_base::text::counted;
use roundel_base::time::WallTime;
use roundel_service::failover::method::FailoverView;

/// The command waits this often, and this long each time, for the board to check its files.
const CHECK_POLLS: (u32, Duration) = (3_600, Duration::from_millis(500));

/// The options.
#[derive(Debug, clap::Args)]
#[group(id = "failover_options", conflicts_with = "forget")]
pub(super) struct Options {
    /// Resume backups on the one board of two that is left. The offline board stays a member.
    #[arg(long, conflicts_with_all = ["failover", "address", "local_certificate"])]
    carry_on: bool,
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
        (as_json, is_confirmed): (bool, bool),
        out: &mut Out,
    ) -> Result<bool, Failure> {
        let params = json!({"address": self.address,
            "on": self.failover.clone().flatten().map(|it| it == "on"),
            "local": self.local_certificate.as_ref().map(|it| it == "ring")});
        if self.carry_on {
            carry_on(client, is_confirmed).await?;
        } else if ["address", "on", "local"]
            .iter()
            .any(|it| !params[it].is_null())
        {
            client.call("set_failover", &params).await?;
        } else if self.failover.is_none() {
            return Ok(false);
        }
        let state: Parsed<FailoverView> = client.fetch("get_failover").await?;
        match (as_json, self.carry_on) {
            (true, _) => writeln!(out, "{}", state.json)?,
            (_, true) => writeln!(
                out,
                "backups go on, with one replica until the other board is back or replaced"
            )?,
            _ => write!(out, "{}", describe(&state.typed))?,
        }
        if self.address.is_some()
            && state.typed.address.is_some()
            && !as_json
            && client.node_state().await?.image.is_none()
        {
            out.flush()?;
            note(
                "only boards with an SD card image take that address themselves. Lead it to a \
                 board with DNS or keepalived (docs/operating/when-a-board-fails.md), or \
                 programs get an address that does not answer; `--address none` removes it",
            );
        }
        Ok(true)
    }
}

/// Returns the state once the board has checked its files, and names those that it lacks.
async fn report_incomplete(client: &mut Client) -> Result<FailoverView, Failure> {
    for poll in 0..CHECK_POLLS.0 {
        let state: FailoverView = client.fetch("get_failover").await?;
        let Some(incomplete) = &state.incomplete else {
            if poll == 2 {
                note("the board is checking which files it has");
            }
            tokio::time::sleep(CHECK_POLLS.1).await;
            continue;
        };
        if incomplete.count > 0 {
            note(&format!(
                "only the other board has all of {}. Programs will not see them until it is back. \
                 `roundel check` lists them all:",
                counted(incomplete.count, "file")
            ));
            for name in &incomplete.files {
                note(&format!("  {}", escaped(name)));
            }
        }
        return Ok(state);
    }
    Err(Failure::failed(
        "the board is still checking which files it has; try again later",
    ))
}

async fn carry_on(client: &mut Client, is_confirmed: bool) -> Result<(), Failure> {
    let state = report_incomplete(client).await?;
    if state.state == "waiting" && !is_confirmed {
        let time = state.synced_ms.filter(|it| *it > 0);
        let time = time.map_or("an unknown time".into(), |it| {
            format!("{:.16} UTC", WallTime(it).to_string())
        });
        note(&format!(
            "the boards were last in sync at {time}. If the other one has run alone since, its \
             newer files are missing here until it is back, and a program that syncs from the ring \
             may delete its own copies of them"
        ));
        crate::remove::ask(match state.incomplete.map(|it| it.count) {
            Some(1..) => "Is the other board off, and do you want to go on without those files?",
            _ => "Is the other board off, and has it taken no files alone?",
        })?;
    }
    client
        .call("check_data", &json!({"action": "carry_on"}))
        .await?;
    Ok(())
}

fn describe(state: &FailoverView) -> String {
    let failover = match state.state.as_str() {
        _ if !state.on => "off: with one board of two offline, backups stop",
        "alone" => "on; one board serves the files alone",
        "waiting" => "on, but backups have stopped; see `roundel status`",
        _ => "on",
    };
    let address = match (&state.address, state.source.as_str()) {
        (Some(address), "router") => format!("{}, chosen by the ring", escaped(address)),
        (Some(address), _) => escaped(address),
        (None, "pending") => {
            "none yet; it needs a router and two boards, all updated, or --address".into()
        }
        (None, "refused") => {
            "none, because the router gives no second one; choose one with --address".into()
        }
        (None, _) => "none; see --address".into(),
    };
    let mut text = format!("Failover     {failover}\nAddress      {address}\n");
    if let Some(fingerprint) = &state.fingerprint {
        let names = if state.local {
            ", also for roundel.local"
        } else {
            ""
        };
        text += &format!("Certificate  SHA-256 {}{names}\n", escaped(fingerprint));
    }
    text
}
