//! Fetches the program for the header of a backup, and lists what the backup leaves out.

use serde_json::value::{RawValue, to_raw_value};

use crate::backup::{self, Header, Program};
use crate::client::rpc::{Client, RpcError};
use crate::failure::{Failure, Kind};
use crate::output::out::counted;
use crate::script::{MASK, METADATA};
use crate::system;
use roundel_base::time::WallTime;
use roundel_service::program::show::{Exported, ProgramView};

/// Data that every backup leaves out.
const ALWAYS_OMITTED: [&str; 5] = [
    "locks and the keys attached to them",
    "the cluster key, tokens, webhooks, the owner's password, and boards' settings and labels",
    "pending delays, the message log and the script log",
    "S3 keys, sites and the council",
    "notifications and an imported certificate",
];

/// Returns the header, and whether it holds the secrets of devices.
///
/// # Errors
/// Fails if the board refuses this client access to its program.
pub(super) async fn fetch(
    client: &mut Client,
    wants_secrets: bool,
) -> Result<(Header, bool), Failure> {
    let (mut program, mut unreadable) = fetch_masked(client).await?;
    let mut omitted: Vec<String> = ALWAYS_OMITTED.map(str::to_owned).into();
    let devices = backup::entries(&program, "devices").into_iter();
    let masked_devices: Vec<String> = devices
        .filter(|it| it.get().contains(MASK))
        .map(backup::name_of)
        .collect();
    let mut has_secrets = false;
    if !masked_devices.is_empty() {
        let unmasked = match wants_secrets {
            true => fetch_unmasked(client)
                .await
                .map_err(|error| format!(" ({error})")),
            false => Err(String::new()),
        };
        match unmasked {
            Ok(whole) => ((program, unreadable), has_secrets) = (whole, true),
            Err(why) => omitted.push(format!(
                "the secrets of devices: {}{why}",
                masked_devices.join(", ")
            )),
        }
    }
    if unreadable > 0 {
        let definitions = counted(unreadable, "definition");
        omitted.push(format!(
            "{definitions} that this board's release is too old to read"
        ));
    }
    let header = Header {
        backup: backup::FORMAT,
        created: WallTime(system::now().as_millis() as u64).to_string(),
        omitted,
        program,
    };
    Ok((header, has_secrets))
}

/// Fetches the program with its secrets masked, and the number of unreadable definitions.
async fn fetch_masked(client: &mut Client) -> Result<(Program, u64), Failure> {
    let result = client.fetch::<Box<RawValue>>("get_program").await;
    let result = result
        .map_err(Failure::from)
        .map_err(|failure| match failure.kind() {
            Kind::Unauthorised => failure.with_next(
                "a full backup requires admin access: add --key FILE, or run the command on a \
                 board. `roundel export` without --all saves only the keys and values",
            ),
            _ => failure,
        })?;
    let view: ProgramView = client.parse(&result)?;
    // The lists are kept as they are, so that those of a later release are saved too.
    let mut program: Program = client.parse(&result)?;
    program.retain(|member, _| !matches!(member.as_str(), "older" | "unreadable"));
    for list in program.values_mut() {
        if let Ok(mut entries) = serde_json::from_str::<Vec<Program>>(list.get()) {
            for entry in &mut entries {
                entry.retain(|member, _| !METADATA.contains(&member.as_str()));
            }
            *list = to_raw_value(&entries).expect("the entries were parsed from JSON");
        }
    }
    Ok((program, view.unreadable))
}

/// Fetches the program with its secrets, which a remote client only gets over TLS.
async fn fetch_unmasked(client: &mut Client) -> Result<(Program, u64), RpcError> {
    let mut secure = client.confidential().await?;
    let exported: Exported = secure.fetch("export_program").await?;
    Ok((secure.parse(&exported.program)?, exported.unreadable))
}
