//! Restores the program of a backup, after its items.

use serde_json::Value;

use crate::backup::{self, Program};
use crate::client::rpc::Client;
use crate::failure::{Failure, Kind};
use crate::output::out::{escaped, note};

/// Lists that are restored last, so that they do not fire during the restore and everything they
/// call exists.
const AUTOMATIC: [&str; 3] = ["timers", "triggers", "routes"];

/// Counts of the definitions in a restore.
#[derive(Debug, Default)]
pub(super) struct Restored {
    pub(super) defined: usize,
    /// Devices that were refused, usually because the backup lacks their secrets.
    pub(super) refused: usize,
}

/// Adds the definitions to those of the ring, and replaces any of the same name.
///
/// # Errors
/// Fails if the ring accepts no definitions, or refuses one that is not a device.
pub(super) async fn restore(
    client: &mut Client,
    mut program: Program,
) -> Result<Restored, Failure> {
    let mut restored = Restored {
        defined: backup::definition_count(&program),
        refused: 0,
    };
    // A restore only adds definitions, whatever options the file contains.
    program.retain(|member, _| !matches!(member.as_str(), "replace" | "dry"));
    let (automatic, rest): (Program, Program) = program
        .into_iter()
        .partition(|(list, _)| AUTOMATIC.contains(&list.as_str()));
    let (devices, callable): (Program, Program) =
        rest.into_iter().partition(|(list, _)| list == "devices");
    define(client, &callable).await?;
    // One at a time, so that a missing password does not block other devices.
    for device in backup::entries(&devices, "devices") {
        let Err(error) = client.call("set_device", device).await else {
            continue;
        };
        let why = error.to_string();
        let failure = Failure::from(error);
        if matches!(failure.kind(), Kind::Unauthorised | Kind::Unavailable) {
            return Err(failure);
        }
        (restored.defined, restored.refused) = (restored.defined - 1, restored.refused + 1);
        let members: Value = serde_json::from_str(device.get()).unwrap_or_default();
        let name = escaped(members["name"].as_str().unwrap_or_default());
        note(&format!("skipped device {name}: {why}"));
    }
    define(client, &automatic).await?;
    Ok(restored)
}

/// Defines the lists unless all are empty, because an open ring refuses even an empty program.
async fn define(client: &mut Client, lists: &Program) -> Result<(), Failure> {
    if lists.values().any(|list| list.get() != "[]") {
        client.call("set_program", lists).await?;
    }
    Ok(())
}
