//! Renders the program for an administrator, and for a backup.

use serde_json::value::RawValue;

use roundel_base::call::{Call, Reply};
use roundel_base::program::firing::ScheduleView;
use roundel_base::program::{Authority, Definition, Kind, Namespace, Program, Slot};
use roundel_base::version::Version;
use roundel_wire::jsonrpc::Code;

use super::catalog::ring_zone;
use super::method::LISTS;
use super::reconcile::{displayed, exported, route_of};
use crate::method::Outcome;
use crate::{Failure, Service};

impl Service {
    /// Returns all definitions with their authors and states. Secrets of devices are masked.
    pub(super) async fn get_program(&self) -> Outcome {
        let program = self.env().program.borrow().clone();
        let has_schedules = program.definitions().any(|(_, it, _)| it.duty.is_some());
        let schedules = match has_schedules {
            true => match self.board.call(Call::Duties).await? {
                Reply::Duties(schedules) => schedules,
                _ => Vec::new(),
            },
            false => Vec::new(),
        };
        let mut text = String::from("{");
        for (kind, list, _) in LISTS {
            text.push_str(&format!("\"{list}\":["));
            for (index, (slot, definition, version)) in
                listed(&program, kind).into_iter().enumerate()
            {
                if index > 0 {
                    text.push(',');
                }
                let shown = displayed(definition);
                text.push_str(shown.strip_suffix('}').unwrap_or(&shown));
                let schedule = schedules.iter().find(|schedule| schedule.name == slot.name);
                let more = serde_json::json!({
                    "version": version.to_string(),
                    "board": definition.author.board.to_string(),
                    "by": by(definition.author.by),
                    "key": hex::encode(definition.author.key),
                    "duty": schedule.filter(|_| slot.shelf == Namespace::Named).map(schedule_row),
                    "last": self.scripts().log.last(&slot.name),
                });
                text.push(',');
                text.push_str(more.to_string().strip_prefix('{').unwrap_or("}"));
            }
            text.push_str("],");
        }
        text.push_str(&format!(
            "\"unreadable\":{},\"older\":[]{}}}",
            program.unreadable,
            zone_member(&program)
        ));
        raw(text)
    }

    /// Returns all definitions in the form that `set_program` accepts, with the secrets of devices.
    pub(super) fn export_program(&self) -> Outcome {
        let program = self.env().program.borrow().clone();
        let (text, unreadable) = (exported_text(&program), program.unreadable);
        raw(format!(
            "{{\"program\":{text},\"unreadable\":{unreadable}}}"
        ))
    }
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

fn raw(text: String) -> Outcome {
    RawValue::from_string(text)
        .map_err(|error| Failure::new(Code::InternalError, error.to_string()))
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

fn schedule_row(schedule: &ScheduleView) -> serde_json::Value {
    serde_json::json!({
        "next_ms": schedule.next_ms,
        "board": schedule.board.map(|id| id.to_string()),
        "runs_on": schedule.runs_on.map(|id| id.to_string()),
        "failures": schedule.failures,
        "waits_ms": schedule.waits_ms,
        "skipped": schedule.skipped,
        "lacks_clock": schedule.lacks_clock,
    })
}
