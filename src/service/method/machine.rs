//! The methods for the computer of a board: its hardware, its LED, its power and its disks.

use crate::machine::{Machine, Report, Request, Storage, TaskState};
use crate::{Environment, Failure};
use roundel_wire::jsonrpc::Code;

use super::argument::Args;
use super::shape::json;
use super::{Method, Outcome, Param, Run, Scope, Takes};

const CODE_CHARS: usize = 8;
/// The length of a public P-256 key in Base64.
const KEY_CHARS: usize = 124;
const STORE: &[Param] = &[Param::required(
    "store",
    "an old store's id from get_machine",
)];

/// Defines a method that passes a request to root.
const fn command(
    name: &'static str,
    params: &'static [Param],
    doc: &'static str,
    run: fn(&Environment, &Args<'_>) -> Outcome,
) -> Method {
    Method {
        name,
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(params),
        result: "{accepted}",
        doc,
        run: Run::Here(run),
    }
}

/// The methods for the computer.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "get_machine",
        aliases: &[],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[]),
        result: "{model, host_name, macs, temperature_c, has_led, storage: {disks, task, state}, \
                 software: {age, is_old, has_update_key}}",
        doc: "Shows this board's hardware and disks, or null if it does not run the SD card image.",
        run: Run::Here(|env, _| {
            json(&env.installer.machine().map(|machine| MachineRow {
                report: machine.report(),
                software: machine.software().to_json((env.entrance.now)().wall),
            }))
        }),
    },
    Method {
        name: "get_boot_report",
        aliases: &[],
        reads: false,
        scope: Scope::Admin,
        takes: Takes::Params(&[]),
        result: "{text}",
        doc: "Shows what this board found while it booted.",
        run: Run::Here(|env, _| match machine(env)?.boot_report() {
            Some(text) => json(&serde_json::json!({"text": text})),
            None => Err(Failure::params(
                "there is no report yet; try again in a minute",
            )),
        }),
    },
    command(
        "set_update_key",
        &[
            Param::required("key", "the text of update.pub"),
            Param::required("code", "the code in owner-code.txt on the SD card"),
        ],
        "Gives a board its first update key. `get_machine` shows whether the code was right.",
        set_update_key,
    ),
    command(
        "blink_machine",
        &[],
        "Flashes this board's LED for half a minute.",
        |env, _| match machine(env)?.report().has_led {
            true => send(env, Request::Blink),
            false => Err(Failure::params(
                "this board has no LED that roundel controls; identify it by its MAC address",
            )),
        },
    ),
    command("restart_machine", &[], "Reboots this board.", |env, _| {
        send(env, Request::Restart)
    }),
    command(
        "shut_down_machine",
        &[],
        "Shuts this board down until its power is connected again.",
        |env, _| send(env, Request::ShutDown),
    ),
    command(
        "erase_disk",
        &[
            Param::required("disk", "a disk's id from get_machine"),
            Param::required("name", "the same disk's name, as a confirmation"),
        ],
        "Erases a disk and moves this board's store to it.",
        |env, args| {
            let id = args.text_of("disk")?.unwrap_or_default();
            let name = args.text_of("name")?.unwrap_or_default();
            check_erasable(&idle_storage(env)?, &id, &name).map_err(Failure::params)?;
            send(env, Request::EraseDisk(&id))
        },
    ),
    command(
        "use_old_store",
        STORE,
        "Continues with an old store, or in a ring takes it over. The current store is kept.",
        |env, args| send(env, Request::UseStore(&old_store(env, args)?)),
    ),
    command(
        "delete_old_store",
        STORE,
        "Deletes an old store from a disk.",
        |env, args| send(env, Request::DeleteStore(&old_store(env, args)?)),
    ),
];

#[derive(serde::Serialize)]
struct MachineRow {
    #[serde(flatten)]
    report: Report,
    software: serde_json::Value,
}

fn set_update_key(env: &Environment, args: &Args<'_>) -> Outcome {
    if machine(env)?.software().has_update_key {
        return Err(Failure::params(
            "this board has an update key already; only its SD card can give it another",
        ));
    }
    let key = key_body(&args.text_of("key")?.unwrap_or_default());
    let key = &key.ok_or_else(|| Failure::params("this is no public P-256 key; use update.pub"))?;
    let code = args.text_of("code")?.unwrap_or_default();
    let code = &code.replace(|it: char| !it.is_ascii_alphanumeric(), "");
    if code.len() != CODE_CHARS {
        return Err(Failure::params(
            "the code has eight letters and digits; see owner-code.txt",
        ));
    }
    send(env, Request::AdoptUpdateKey { key, code })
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

fn send(env: &Environment, request: Request<'_>) -> Outcome {
    machine(env)?.send(request).map_err(|error| {
        let reason = format!("the board's system is not ready ({error}); try again in a minute");
        Failure::new(Code::Unavailable, reason)
    })?;
    json(&serde_json::json!({"accepted": true}))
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
fn old_store(env: &Environment, args: &Args<'_>) -> Result<String, Failure> {
    let id = args.text_of("store")?.unwrap_or_default();
    let disks = idle_storage(env)?.disks.into_iter();
    let mut ids = disks.flat_map(|disk| disk.old_stores).map(|store| store.id);
    ids.find(|listed| *listed == id).ok_or_else(|| {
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
