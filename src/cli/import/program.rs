//! Restores the program of a backup, after its items.

use serde_json::value::{RawValue, to_raw_value};

use crate::backup::{self, Program, name_of};
use crate::client::rpc::{Client, RpcError};
use crate::failure::{Failure, Kind};
use crate::output::out::{counted, escaped, note};
use crate::replace;
use roundel_service::program::method::ProgramDiff;

/// Lists that are restored last, so that they do not fire during the restore and everything they
/// call exists.
const AUTOMATIC: [&str; 3] = ["timers", "triggers", "routes"];

/// Counts of the definitions in a restore.
#[derive(Debug, Default)]
pub(super) struct Restored {
    pub(super) defined: usize,
    /// Devices that were refused, usually because the backup lacks their secrets.
    pub(super) refused: usize,
    /// Definitions that the ring has with other content, and that the user has not given up.
    pub(super) withheld: usize,
}

/// Adds the definitions to those of the ring. Unless `yes`, it asks before it changes any of them.
///
/// # Errors
/// Fails if the ring accepts no definitions, or refuses one that is not a device.
pub(super) async fn restore(
    client: &mut Client,
    mut program: Program,
    yes: bool,
) -> Result<Restored, Failure> {
    // A restore only adds definitions, whatever options the file contains.
    program.retain(|member, _| !matches!(member.as_str(), "replace" | "dry"));
    let restored = define_all(client, &program, yes).await?;
    let definitions = counted(restored.withheld, "definition");
    match restored.withheld > 0 && replace::is_confirmed(&definitions).await {
        true => define_all(client, &program, true).await,
        false => Ok(restored),
    }
}

async fn define_all(
    client: &mut Client,
    program: &Program,
    yes: bool,
) -> Result<Restored, Failure> {
    let (automatic, rest): (Program, Program) =
        (program.clone().into_iter()).partition(|(list, _)| AUTOMATIC.contains(&list.as_str()));
    let (devices, callable): (Program, Program) =
        rest.into_iter().partition(|(list, _)| list == "devices");
    let (zone, callable): (Program, Program) = callable
        .into_iter()
        .partition(|(member, _)| member == "zone");
    let mut restored = Restored {
        withheld: define(client, callable, yes).await? + define(client, zone, yes).await?,
        ..Restored::default()
    };
    // One at a time, so that a missing password does not block other devices.
    for device in backup::entries(&devices, "devices") {
        let list = Program::from([("devices".to_owned(), raw(&[device]))]);
        let error = match define(client, list, yes).await {
            Ok(withheld) => {
                restored.withheld += withheld;
                continue;
            }
            Err(error) => error,
        };
        let why = error.to_string();
        let failure = Failure::from(error);
        if matches!(failure.kind(), Kind::Unauthorised | Kind::Unavailable) {
            return Err(failure);
        }
        restored.refused += 1;
        note(&format!(
            "skipped device {}: {why}",
            escaped(&name_of(device))
        ));
    }
    restored.withheld += define(client, automatic, yes).await?;
    let left_out = restored.refused + restored.withheld;
    restored.defined = backup::definition_count(program).saturating_sub(left_out);
    Ok(restored)
}

/// Defines the lists. Unless `yes`, it leaves out and names what would change a definition of the
/// ring, and returns the number of those. The member `zone` must come alone.
async fn define(client: &mut Client, mut lists: Program, yes: bool) -> Result<usize, RpcError> {
    // An open ring refuses even an empty program.
    if lists.values().all(|list| list.get() == "[]") {
        return Ok(0);
    }
    let mut changed = Vec::new();
    if !yes {
        let mut dry = lists.clone();
        dry.insert("dry".to_owned(), raw(&true));
        let difference: ProgramDiff = client.call_as("set_program", &dry).await?;
        changed = difference.changed;
    }
    for name in &changed {
        replace::note_skipped(&format!("the definition '{}'", escaped(name)));
    }
    lists.retain(|member, _| member != "zone" || changed.is_empty());
    for list in lists.values_mut() {
        if let Ok(mut entries) = serde_json::from_str::<Vec<&RawValue>>(list.get()) {
            entries.retain(|entry| !changed.contains(&name_of(entry)));
            *list = raw(&entries);
        }
    }
    client.call("set_program", &lists).await?;
    Ok(changed.len())
}

fn raw(value: &impl serde::Serialize) -> Box<RawValue> {
    to_raw_value(value).expect("JSON can be serialised")
}
