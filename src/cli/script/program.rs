//! The ring's program as `get_program` returns it, and how its definitions are displayed.

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::log::Records;
use crate::client::rpc::{Client, Parsed};
use crate::failure::Failure;
use crate::output::out::{escaped, format_ms};
use roundel_service::program::show::{DefinitionState, Duty, ProgramView};

/// A kind of definition: its list in the program, its label, and the method that removes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kind {
    list: &'static str,
    label: &'static str,
    remove_method: &'static str,
}

const KINDS: [Kind; 6] = [
    kind("methods", "method", "remove_method"),
    kind("timers", "timer", "remove_timer"),
    kind("triggers", "trigger", "remove_trigger"),
    kind("routes", "route", "remove_route"),
    kind("aliases", "alias", "remove_alias"),
    kind("devices", "device", "remove_device"),
];

const fn kind(list: &'static str, label: &'static str, remove_method: &'static str) -> Kind {
    Kind {
        list,
        label,
        remove_method,
    }
}

/// Members that are metadata about a definition, not part of it.
pub(crate) const METADATA: [&str; 6] = ["version", "board", "by", "key", "duty", "last"];

/// The placeholder for a device's secret in `get_program`.
pub(crate) const MASK: &str = "…";

impl Kind {
    pub(super) fn label(self) -> &'static str {
        self.label
    }

    pub(super) fn remove_method(self) -> &'static str {
        self.remove_method
    }

    pub(super) fn is_method(self) -> bool {
        self.label == "method"
    }

    pub(super) fn is_runnable(self) -> bool {
        self.label != "device"
    }
}

/// The result of `get_program`: all definitions of the ring.
pub(super) struct Program(Parsed<ProgramView>);

/// One definition of the program.
pub(super) struct Row<'a> {
    pub(super) kind: Kind,
    pub(super) name: &'a str,
    pub(super) json: &'a Value,
}

impl Program {
    pub(super) async fn fetch(client: &mut Client) -> Result<Self, Failure> {
        Ok(Program(client.fetch("get_program").await?))
    }

    pub(super) fn as_json(&self) -> &Value {
        &self.0.json
    }

    /// The time zone of the ring, if the owner has set one.
    pub(super) fn zone(&self) -> Option<&str> {
        self.0.typed.zone.as_deref()
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        KINDS.into_iter().flat_map(|kind| {
            let list = self.0.json[kind.list].as_array().into_iter().flatten();
            list.map(move |json| Row {
                kind,
                name: json["name"].as_str().unwrap_or_default(),
                json,
            })
        })
    }

    /// Returns the notes to print below the list of definitions.
    pub(super) fn remarks(&self) -> Vec<String> {
        let zone = self
            .zone()
            .map(|zone| format!("time zone for Date: {}", escaped(zone)));
        let mut remarks: Vec<String> = zone.into_iter().collect();
        let count = self.0.typed.unreadable;
        if count > 0 {
            remarks.push(match count {
                1 => "1 definition needs a newer release; update this board".into(),
                _ => format!("{count} definitions need a newer release; update this board"),
            });
        }
        remarks
    }
}

impl Row<'_> {
    /// Returns the definition's members as they were set, without metadata.
    pub(super) fn settings(&self) -> Map<String, Value> {
        let mut settings = self.json.as_object().cloned().unwrap_or_default();
        settings.retain(|name, _| !METADATA.contains(&name.as_str()));
        settings
    }

    /// Describes when the definition runs.
    pub(super) fn schedule(&self) -> String {
        let json = self.json;
        let text = |name: &str| json[name].as_str().unwrap_or_default();
        if json["paused"] == true {
            return "paused".into();
        }
        let after = json["duration"].as_u64().map(format_ms);
        let repeats = json["loop"] == true;
        match self.kind.label {
            "timer" => match after {
                Some(after) if repeats => format!("every {after}"),
                Some(after) => format!("once, after {after}"),
                None => self.time_of_day(),
            },
            "trigger" => match json["event"].as_str() {
                Some(event) => format!("on {event}"),
                None => format!("when {}… changes", text("prefix")),
            },
            "route" => format!("after {}", text("src")),
            "alias" => format!("as {}", text("method")),
            "device" => format!("{}{}", text("url"), text("usn")),
            _ => "when called".into(),
        }
    }

    fn time_of_day(&self) -> String {
        let json = self.json;
        let days = json["weekdays"].as_array().map(|days| {
            let days: Vec<_> = days.iter().filter_map(Value::as_str).collect();
            days.join(", ")
        });
        let days = match (json["loop"] == true, days) {
            (true, days) => format!("every {}", days.as_deref().unwrap_or("day")),
            (false, Some(days)) => format!("once, on {days}"),
            (false, None) => "once,".to_owned(),
        };
        let at = json["at"].as_str().unwrap_or_default();
        format!("{days} at {at} {}", json["zone"].as_str().unwrap_or("UTC"))
    }

    fn duty(&self) -> Duty {
        let state = DefinitionState::deserialize(self.json).unwrap_or_default();
        state.duty.unwrap_or_default()
    }

    /// Describes when a timer fires next.
    pub(super) fn next_firing(&self) -> String {
        match self.duty().next_ms {
            None => "–".into(),
            Some(0) => "now".into(),
            Some(ms) => format!("in {}", format_ms(ms)),
        }
    }

    /// Describes the outcome of the last run.
    pub(super) fn last_run(&self, records: &Records) -> String {
        if self.duty().lacks_clock {
            return "waiting for the board's clock to be set".into();
        }
        let last = records.last(self.name).filter(|_| self.kind.is_runnable());
        last.unwrap_or_else(|| "–".into())
    }
}

/// Groups definitions into the lists that `set_program` takes.
pub(super) fn lists<'a>(rows: impl Iterator<Item = &'a Row<'a>>, paused: Option<bool>) -> Value {
    let mut lists = Map::new();
    for row in rows {
        let mut settings = row.settings();
        if let Some(paused) = paused {
            settings.insert("paused".into(), paused.into());
        }
        let list = lists.entry(row.kind.list).or_insert_with(|| json!([]));
        if let Some(list) = list.as_array_mut() {
            list.push(settings.into());
        }
    }
    lists.into()
}
