//! Timers, triggers and routes that cannot do their work.

use crate::health::alert::{Action, Alert, AlertKind as K};
use crate::health::board::Reader;
use crate::health::wording::{Wording, some_of};

const TOO_SLOW: &str =
    "Mend its method if that fails, and otherwise make it faster or write less often.";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Script {
    /// A timer or trigger keeps failing on this board, and is retried after `wait`.
    Fails { name: String, failures: u32 },
    /// The runs of this trigger start late, or its queue is half full.
    FallsBehind(String),
    /// The queue of this trigger was full.
    DropsChanges(String),
    /// Each pair is a definition and the name that it lacks.
    NamesUnknown(Vec<(String, String)>),
    /// These stored methods and aliases have the names of built-in methods.
    NamesTaken(Vec<String>),
}

impl Script {
    // Long function: one arm for each problem.
    pub(super) fn describe(&self, _: Reader<'_>) -> Alert {
        let alert = match self {
            Script::Fails { name, failures } => {
                let wording = Wording::new(
                    format!("Script {name:?} has failed {failures} times in a row"),
                    "Read its log under Automations on the web page.",
                    format!(
                        "See `roundel script log {name}` for the cause, or stop it with `roundel \
                         script pause {name}`."
                    ),
                );
                Alert::new(
                    "script_fails",
                    K::Script,
                    format!("ScriptFails {name}"),
                    wording,
                )
            }
            Script::FallsBehind(name) => {
                let wording = Wording::new(
                    format!("Trigger {name:?} is falling behind"),
                    TOO_SLOW,
                    format!(
                        "Changes wait for 30 s or more, or its queue is half full. A full queue \
                         drops changes. `roundel script log {name}` shows its runs. This message \
                         clears 90 s after it has caught up."
                    ),
                );
                Alert::new(
                    "trigger_behind",
                    K::Script,
                    format!("TriggerBehind {name}"),
                    wording,
                )
            }
            Script::DropsChanges(name) => {
                let wording = Wording::new(
                    format!("Trigger {name:?} has dropped changes in the last 24 hours"),
                    TOO_SLOW,
                    "Its queue was full (1,024 changes or 2 MiB). Setting the trigger again clears \
                     this message.",
                );
                Alert::new(
                    "trigger_overflowed",
                    K::Script,
                    format!("TriggerOverflowed {name}"),
                    wording,
                )
            }
            Script::NamesUnknown(lacking) => {
                let pairs = lacking
                    .iter()
                    .map(|(name, lacks)| format!("{name:?} needs {lacks:?}"));
                let wording = Wording::new(
                    "Some rules cannot run because they refer to undefined names",
                    "Add the missing definitions or correct the names.",
                    format!(
                        "{}. `roundel script list` shows what is defined.",
                        some_of(pairs, lacking.len())
                    ),
                );
                Alert::new("names_undefined", K::Script, "NamesUnknown", wording)
            }
            Script::NamesTaken(names) => {
                let quoted = Vec::from_iter(names.iter().map(|name| format!("{name:?}")));
                let wording = Wording::new(
                    "Some of your methods do not run, because built-in methods have their names",
                    "Save each under another name, change the rules and routes that name it, and \
                     remove it.",
                    format!("They are kept: {}.", quoted.join(", ")),
                );
                Alert::new("names_taken", K::Script, "NamesTaken", wording)
            }
        };
        alert.with(Action::ShowAutomations)
    }
}
