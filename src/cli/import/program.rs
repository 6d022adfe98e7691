//! Restores the program of a backup, after its items.

use serde_json::Value;

use crate::backup::{self, Program};
use crate::client::rpc::Client;
use crate::failure::{Failure, Kind};
use crate::output::out::{note, shown};

/// Defined last, so that they react to nothing that is restored and find all that they call.
const AUTOMATIC: [&str; 3] = ["timers", "triggers", "routes"];

/// How many definitions were restored.
#[derive(Debug, Default)]
pub(super) struct Restored {
    pub(super) defined: usize,
    /// Devices that were refused, usually because the backup lacks their secrets.
    pub(super) refused: usize,
}

/// Adds the definitions to those of the ring, and replaces any of the same name.
///
/// # Errors
/// [`Failure`] if the ring takes no definitions, or refuses one that is not a device.
pub(super) async fn restore(
    client: &mut Client,
    mut program: Program,
) -> Result<Restored, Failure> {
    let mut restored = Restored {
        defined: backup::definitions(&program),
        refused: 0,
    };
    // A backup only adds, whatever its file says.
    program.retain(|member, _| !matches!(member.as_str(), "replace" | "dry"));
    let (automatic, rest): (Program, Program) = program
        .into_iter()
        .partition(|(list, _)| AUTOMATIC.contains(&list.as_str()));
    let (devices, called): (Program, Program) =
        rest.into_iter().partition(|(list, _)| list == "devices");
    define(client, &called).await?;
    // One by one, so that a missing password keeps nothing else from being restored.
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
        let name = shown(members["name"].as_str().unwrap_or_default());
        note(&format!("device {name} is left out: {why}"));
    }
    define(client, &automatic).await?;
    Ok(restored)
}

/// An open ring takes no definitions, not even none.
async fn define(client: &mut Client, lists: &Program) -> Result<(), Failure> {
    if lists.values().any(|list| list.get() != "[]") {
        client.call("set_program", lists).await?;
    }
    Ok(())
}
