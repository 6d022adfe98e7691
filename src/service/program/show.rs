//! The methods that show the program to an administrator, and export it for a backup.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use roundel_base::call::{Call, Reply};
use roundel_base::program::firing::ScheduleView;
use roundel_base::program::{Authority, Definition, Kind, Namespace, Program, Slot};
use roundel_base::version::Version;
use roundel_wire::jsonrpc::Code;

use super::catalog::ring_zone;
use super::log::Run;
use super::method::LISTS;
use super::reconcile::{displayed, exported, route_of};
use crate::context::CallContext;
use crate::method::{Outcome, encode_result};
use crate::{Failure, Service, methods};

methods! {
    /// Shows all definitions, who made them, and the state of timers and triggers.
    get_program: Admin, Ring, Reads, Plain;
    /// Returns all definitions as set_program takes them, with the secrets of devices. Only over
    /// TLS or on the board itself.
    export_program: Admin, Ring, Reads, Secret;
}

/// The result of `get_program`. Each definition has its parameters and the members of
/// [`DefinitionState`]. Secrets of devices are masked.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProgramView {
    pub methods: Vec<Box<RawValue>>,
    pub timers: Vec<Box<RawValue>>,
    pub triggers: Vec<Box<RawValue>>,
    pub routes: Vec<Box<RawValue>>,
    pub aliases: Vec<Box<RawValue>>,
    pub devices: Vec<Box<RawValue>>,
    pub unreadable: u64,
    pub older: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// The author of a definition, and the state of its runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DefinitionState {
    pub board: String,
    pub by: String,
    pub duty: Option<Duty>,
    pub key: String,
    pub last: Option<Run>,
    pub version: String,
}

/// The schedule of a timer or trigger.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Duty {
    pub board: Option<String>,
    pub failures: u64,
    pub lacks_clock: bool,
    pub next_ms: Option<u64>,
    pub runs_on: Option<String>,
    pub skipped: u64,
    pub waits_ms: Option<u64>,
}

/// The result of `export_program`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Exported {
    /// The parameters of `set_program`, with the secrets of devices.
    pub program: Box<RawValue>,
    pub unreadable: u64,
}

async fn get_program(service: &Service, (): (), _: &CallContext) -> Outcome<ProgramView> {
    let program = service.env().program.borrow().clone();
    let has_schedules = program.definitions().any(|(_, it, _)| it.duty.is_some());
    let schedules = match has_schedules {
        true => match service.board.call(Call::Duties).await? {
            Reply::Duties(schedules) => schedules,
            _ => Vec::new(),
        },
        false => Vec::new(),
    };
    let show = |(slot, definition, version): (&Slot, &Definition, Version)| {
        let schedule = schedules.iter().find(|schedule| schedule.name == slot.name);
        let state = encode_result(&DefinitionState {
            board: definition.author.board.to_string(),
            by: by(definition.author.by).into(),
            duty: schedule
                .filter(|_| slot.shelf == Namespace::Named)
                .map(duty),
            key: hex::encode(definition.author.key),
            last: service.scripts().state.log.last(&slot.name),
            version: version.to_string(),
        })?;
        let shown = displayed(definition);
        raw(format!(
            "{},{}",
            shown.strip_suffix('}').unwrap_or(&shown),
            &state.get()[1..]
        ))
    };
    let list = |kind| {
        listed(&program, kind)
            .into_iter()
            .map(show)
            .collect::<Outcome<_>>()
    };
    Ok(ProgramView {
        methods: list(Kind::Method)?,
        timers: list(Kind::Timer)?,
        triggers: list(Kind::Trigger)?,
        routes: list(Kind::Route)?,
        aliases: list(Kind::Alias)?,
        devices: list(Kind::Device)?,
        unreadable: program.unreadable as u64,
        older: Vec::new(),
        zone: ring_zone(&program),
    })
}

async fn export_program(service: &Service, (): (), _: &CallContext) -> Outcome<Exported> {
    let program = service.env().program.borrow().clone();
    Ok(Exported {
        program: raw(exported_text(&program))?,
        unreadable: program.unreadable as u64,
    })
}

/// Returns a program, with its secrets, as the parameters of `set_program`.
pub fn exported_text(program: &Program) -> String {
    let lists = LISTS.map(|(kind, list, _)| {
        let entries = listed(program, kind).into_iter();
        let entries: Vec<_> = entries.map(|(_, it, _)| exported(it)).collect();
        format!("\"{list}\":[{}]", entries.join(","))
    });
    format!("{{{}{}}}", lists.join(","), zone_member(program))
}

/// Returns the definitions of a kind: routes in the order in which they run, others by name.
fn listed(program: &Program, kind: Kind) -> Vec<(&Slot, &Definition, Version)> {
    let own = program.definitions().filter(|(_, it, _)| it.kind == kind);
    let mut own: Vec<_> = own.collect();
    own.sort_by_cached_key(|(_, it, _)| route_of(it).map(|route| route.rank));
    own
}

/// Returns the member `zone` with a leading comma, or an empty string if the ring has no zone.
fn zone_member(program: &Program) -> String {
    let member = |zone: String| format!(",\"zone\":{}", serde_json::Value::from(zone));
    ring_zone(program).map(member).unwrap_or_default()
}

fn by(by: Authority) -> &'static str {
    match by {
        Authority::Owner => "owner",
        Authority::Token => "token",
        Authority::Key => "key",
        Authority::Loopback => "loopback",
        Authority::Relayed => "relayed",
    }
}

fn raw(text: String) -> Outcome {
    RawValue::from_string(text)
        .map_err(|error| Failure::new(Code::InternalError, error.to_string()))
}

fn duty(schedule: &ScheduleView) -> Duty {
    Duty {
        board: schedule.board.map(|id| id.to_string()),
        failures: schedule.failures.into(),
        lacks_clock: schedule.lacks_clock,
        next_ms: schedule.next_ms,
        runs_on: schedule.runs_on.map(|id| id.to_string()),
        skipped: schedule.skipped,
        waits_ms: schedule.waits_ms,
    }
}
