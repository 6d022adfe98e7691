//! The methods for the computer of a board: its hardware, its LED, its power and its disks.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_wire::jsonrpc::Code;

use super::Outcome;
use super::result::Accepted;
use crate::context::CallContext;
use crate::machine::software::SoftwareState;
use crate::machine::{Machine, Report, Request, Storage, TaskState};
use crate::{Environment, Failure, methods, params};

const CODE_CHARS: usize = 8;
/// The length of a public P-256 key in Base64.
const KEY_CHARS: usize = 124;

methods! {
    /// Shows this board's hardware and disks, or null if it does not run the SD card image.
    get_machine: Read, Ring, Reads, Plain;
    /// Shows what this board found while it booted.
    get_boot_report: Admin, Ring, Reads, Plain;
    /// Gives a board its first update key. `get_machine` shows whether the code was right.
    set_update_key: Admin, Ring, Changes, Plain;
    /// Flashes this board's LED for half a minute.
    blink_machine: Admin, Ring, Changes, Plain;
    /// Reboots this board.
    restart_machine: Admin, Ring, Changes, Plain;
    /// Shuts this board down until its power is connected again.
    shut_down_machine: Admin, Ring, Changes, Plain;
    /// Erases a disk and moves this board's store to it.
    erase_disk: Admin, Ring, Changes, Plain;
    /// Continues with an old store, or in a ring takes it over. The current store is kept.
    use_old_store: Admin, Ring, Changes, Plain;
    /// Deletes an old store from a disk.
    delete_old_store: Admin, Ring, Changes, Plain;
}

params! {
    struct UpdateKey {
        /// the text of update.pub
        key: String,
        /// the code in owner-code.txt on the SD card
        code: String,
    }

    struct OfDisk {
        /// a disk's id from get_machine
        disk: String,
        /// the same disk's name, as a confirmation
        name: String,
    }

    struct OfStore {
        /// an old store's id from get_machine
        store: String,
    }
}

/// The result of `get_machine`.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct MachineState {
    #[serde(flatten)]
    report: Report,
    pub software: SoftwareState,
}

/// The result of `get_boot_report`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BootReport {
    pub text: String,
}

async fn get_machine(env: &Environment, (): (), _: &CallContext) -> Outcome<Option<MachineState>> {
    Ok(env.installer.machine().map(|machine| MachineState {
        report: machine.report(),
        software: machine.software().state((env.entrance.now)().wall),
    }))
}

async fn get_boot_report(env: &Environment, (): (), _: &CallContext) -> Outcome<BootReport> {
    let reason = "there is no report yet; try again in a minute";
    let report = machine(env)?.boot_report().map(|text| BootReport { text });
    report.ok_or_else(|| Failure::params(reason))
}

async fn set_update_key(
    env: &Environment,
    params: UpdateKey,
    _: &CallContext,
) -> Outcome<Accepted> {
    if machine(env)?.software().has_update_key {
        return Err(Failure::params(
            "this board has an update key already; only its SD card can give it another",
        ));
    }
    let key = key_body(&params.key);
    let key = &key.ok_or_else(|| Failure::params("this is no public P-256 key; use update.pub"))?;
    let code = &params
        .code
        .replace(|it: char| !it.is_ascii_alphanumeric(), "");
    if code.len() != CODE_CHARS {
        return Err(Failure::params(
            "the code has eight letters and digits; see owner-code.txt",
        ));
    }
    send(env, Request::AdoptUpdateKey { key, code })
}

async fn blink_machine(env: &Environment, (): (), _: &CallContext) -> Outcome<Accepted> {
    match machine(env)?.report().has_led {
        true => send(env, Request::Blink),
        false => Err(Failure::params(
            "this board has no LED that roundel controls; identify it by its MAC address",
        )),
    }
}

async fn restart_machine(env: &Environment, (): (), _: &CallContext) -> Outcome<Accepted> {
    send(env, Request::Restart)
}

async fn shut_down_machine(env: &Environment, (): (), _: &CallContext) -> Outcome<Accepted> {
    send(env, Request::ShutDown)
}

async fn erase_disk(env: &Environment, params: OfDisk, _: &CallContext) -> Outcome<Accepted> {
    check_erasable(&idle_storage(env)?, &params.disk, &params.name).map_err(Failure::params)?;
    send(env, Request::EraseDisk(&params.disk))
}

async fn use_old_store(env: &Environment, params: OfStore, _: &CallContext) -> Outcome<Accepted> {
    send(env, Request::UseStore(&old_store(env, params)?))
}

async fn delete_old_store(
    env: &Environment,
    params: OfStore,
    _: &CallContext,
) -> Outcome<Accepted> {
    send(env, Request::DeleteStore(&old_store(env, params)?))
}

/// Returns the Base64 text of a public key in PEM, whatever its line ends and encoding were.
fn key_body(pem: &str) -> Option<String> {
    let text = pem.replace(|it: char| !it.is_ascii_graphic(), "");
    let body = text.split_once("BEGINPUBLICKEY-----")?.1.split_once('-')?.0;
    (body.len() == KEY_CHARS).then(|| body.to_owned())
}

fn machine(env: &Environment) -> Result<&dyn Machine, Failure> {
    env.installer.machine().ok_or_else(|| {
        Failure::params(
            "this board does not run an SD card image; use the tools of its operating system",
        )
    })
}

fn send(env: &Environment, request: Request<'_>) -> Outcome<Accepted> {
    machine(env)?.send(request).map_err(|error| {
        let reason = format!("the board's system is not ready ({error}); try again in a minute");
        Failure::new(Code::Unavailable, reason)
    })?;
    Ok(Accepted { accepted: true })
}

/// Returns the disks, unless one of them is being changed.
fn idle_storage(env: &Environment) -> Result<Storage, Failure> {
    let storage = machine(env)?.report().storage;
    match &storage.task {
        Some(task) if task.state == TaskState::Running => Err(Failure::new(
            Code::Unavailable,
            format!("this board is busy ({}); wait until it is done", task.text),
        )),
        _ => Ok(storage),
    }
}

fn check_erasable(storage: &Storage, id: &str, name: &str) -> Result<(), String> {
    let reason = match storage.disks.iter().find(|disk| disk.id == id) {
        None => "that disk has been unplugged; choose from the current list of disks".to_owned(),
        Some(disk) if disk.boot => "the board boots from that disk; choose another".to_owned(),
        Some(disk) if disk.in_use => "that disk holds this board's data; choose another".to_owned(),
        Some(disk) if !disk.name.eq_ignore_ascii_case(name.trim()) => {
            format!("the name does not match; type {} to confirm", disk.name)
        }
        Some(_) => return Ok(()),
    };
    Err(format!("{reason}. Nothing was erased"))
}

/// Returns the parameter `store`, if it is the id of an old store.
fn old_store(env: &Environment, params: OfStore) -> Result<String, Failure> {
    let disks = idle_storage(env)?.disks.into_iter();
    let mut ids = disks.flat_map(|disk| disk.old_stores).map(|store| store.id);
    ids.find(|listed| *listed == params.store).ok_or_else(|| {
        Failure::params("no attached disk has that old store; choose from the current list")
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_listed_spare_disk_is_erased_and_only_by_its_name() {
        let disk = |id: &str, boot: bool, in_use: bool| {
            json!({"id": id, "name": format!("Disk-{id}"), "model": "", "bytes": 1, "boot": boot,
                   "in_use": in_use, "volumes": [], "old_stores": []})
        };
        let disks = [
            disk("1", true, false),
            disk("2", false, true),
            disk("3", false, false),
        ];
        let storage = serde_json::from_value(json!({"disks": disks})).unwrap();
        assert_eq!(check_erasable(&storage, "3", "disk-3 "), Ok(()));
        for (id, name, reason) in [
            ("1", "Disk-1", "boots from"),
            ("2", "Disk-2", "holds this board's data"),
            ("3", "Disk-2", "type Disk-3"),
            ("3", "", "type Disk-3"),
            ("4", "Disk-3", "unplugged"),
            ("3\nerase 2", "Disk-3", "unplugged"),
        ] {
            let error = check_erasable(&storage, id, name).unwrap_err();
            assert!(error.contains(reason), "{id}: {error}");
        }
    }
}
