//! The program as a board shows it.

use serde_json::{Map, Value, json};

use super::log::Records;
use crate::client::rpc::Client;
use crate::failure::Failure;
use crate::output::out::{shown, spoken_time};

/// What a definition defines: its list in the program, its word, and what removes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kind {
    list: &'static str,
    word: &'static str,
    remover: &'static str,
}

const KINDS: [Kind; 6] = [
    kind("methods", "method", "remove_method"),
    kind("timers", "timer", "remove_timer"),
    kind("triggers", "trigger", "remove_trigger"),
    kind("routes", "route", "remove_route"),
    kind("aliases", "alias", "remove_alias"),
    kind("devices", "device", "remove_device"),
];

const fn kind(list: &'static str, word: &'static str, remover: &'static str) -> Kind {
    Kind {
        list,
        word,
        remover,
    }
}

/// Members that tell of a definition and do not belong to it.
pub(crate) const ABOUT: [&str; 6] = ["version", "board", "by", "key", "duty", "last"];

/// Stands for a secret of a device in `get_program`.
pub(crate) const MASK: &str = "…";

impl Kind {
    pub(super) fn word(self) -> &'static str {
        self.word
    }

    pub(super) fn remover(self) -> &'static str {
        self.remover
    }

    pub(super) fn is_method(self) -> bool {
        self.word == "method"
    }

    pub(super) fn runs(self) -> bool {
        self.word != "device"
    }
}

/// See the module.
pub(super) struct Program(Value);

/// A definition.
pub(super) struct Row<'a> {
    pub(super) kind: Kind,
    pub(super) name: &'a str,
    pub(super) all: &'a Value,
}

impl Program {
    pub(super) async fn fetch(client: &mut Client) -> Result<Self, Failure> {
        Ok(Program(client.call_as("get_program", &json!({})).await?))
    }

    pub(super) fn text(&self) -> &Value {
        &self.0
    }

    /// The time zone of the ring, if the owner has set one.
    pub(super) fn zone(&self) -> Option<&str> {
        self.0["zone"].as_str()
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        KINDS.into_iter().flat_map(|kind| {
            let list = self.0[kind.list].as_array().into_iter().flatten();
            list.map(move |all| Row {
                kind,
                name: all["name"].as_str().unwrap_or_default(),
                all,
            })
        })
    }

    /// What is to be said beside the list.
    pub(super) fn remarks(&self) -> Vec<String> {
        let zone = self
            .zone()
            .map(|zone| format!("Date follows {}", shown(zone)));
        let mut remarks: Vec<String> = zone.into_iter().collect();
        let count = self.0["unreadable"].as_u64().unwrap_or_default();
        if count > 0 {
            remarks.push(match count {
                1 => "1 definition is of a later release; update this board".into(),
                _ => format!("{count} definitions are of a later release; update this board"),
            });
        }
        let older = self.0["older"].as_array().map_or(0, Vec::len);
        if older > 0 {
            remarks.push(match older {
                1 => "1 board is of a release that runs no scripts; update it".into(),
                _ => format!("{older} boards are of a release that runs no scripts; update them"),
            });
        }
        remarks
    }
}

impl Row<'_> {
    /// Its members, as they were set.
    pub(super) fn own(&self) -> Map<String, Value> {
        let mut own = self.all.as_object().cloned().unwrap_or_default();
        own.retain(|name, _| !ABOUT.contains(&name.as_str()));
        own
    }

    /// When it runs, in words.
    pub(super) fn when(&self) -> String {
        let all = self.all;
        let text = |name: &str| all[name].as_str().unwrap_or_default();
        if all["paused"] == true {
            return "paused".into();
        }
        let after = all["duration"].as_u64().map(spoken_time);
        let again = all["loop"] == true;
        match self.kind.word {
            "timer" => match after {
                Some(after) if again => format!("every {after}"),
                Some(after) => format!("once, after {after}"),
                None => self.time_of_day(),
            },
            "trigger" => match all["event"].as_str() {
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
        let all = self.all;
        let days = all["weekdays"].as_array().map(|days| {
            let days: Vec<_> = days.iter().filter_map(Value::as_str).collect();
            days.join(", ")
        });
        let days = match (all["loop"] == true, days) {
            (true, days) => format!("every {}", days.as_deref().unwrap_or("day")),
            (false, Some(days)) => format!("once, on {days}"),
            (false, None) => "once,".to_owned(),
        };
        let at = all["at"].as_str().unwrap_or_default();
        format!("{days} at {at} {}", all["zone"].as_str().unwrap_or("UTC"))
    }

    /// When a timer fires next.
    pub(super) fn next(&self) -> String {
        let next_ms = self.all["duty"]["next_ms"].as_u64();
        next_ms.map_or("–".into(), |ms| format!("in {}", spoken_time(ms)))
    }

    /// How its last run went.
    pub(super) fn last(&self, records: &Records) -> String {
        if self.all["duty"]["lacks_clock"] == true {
            return "waits for the board's clock to be set".into();
        }
        let last = records.last(self.name).filter(|_| self.kind.runs());
        last.unwrap_or_else(|| "–".into())
    }
}

/// Definitions as `set_program` takes them.
pub(super) fn lists<'a>(rows: impl Iterator<Item = &'a Row<'a>>, paused: Option<bool>) -> Value {
    let mut lists = Map::new();
    for row in rows {
        let mut own = row.own();
        if let Some(paused) = paused {
            own.insert("paused".into(), paused.into());
        }
        let list = lists.entry(row.kind.list).or_insert_with(|| json!([]));
        if let Some(list) = list.as_array_mut() {
            list.push(own.into());
        }
    }
    lists.into()
}
