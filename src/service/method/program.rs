//! The methods with which owners program their ring or run code once. `service/program` implements
//! them.
//!
//! Names and semantics follow Round, except for triggers, devices, whole programs and the run log.

use roundel_base::program::Kind;

use super::{Method, Param, Run, Scope, Takes};

/// A method that `service/program` implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProgramMethod {
    /// Adds or replaces a definition.
    Set(Kind),
    /// Removes a definition.
    Remove(Kind),
    /// Sets many definitions atomically.
    SetProgram,
    /// Lists all definitions.
    GetProgram,
    /// Runs code once.
    PostJob,
    /// Returns the log of recent runs.
    Log,
    /// Stores a value in this board's in-memory registry.
    SetRegistry,
    /// Reads a registry value.
    GetRegistry,
    /// Removes a registry value.
    RemoveRegistry,
    /// Returns all definitions, with the secrets of devices.
    ExportProgram,
    /// Starts or restarts a named delay.
    SetDelay,
    /// Cancels a delay.
    RemoveDelay,
    /// Lists the pending delays.
    GetDelays,
}

const NAME: Param = Param::required("name", "1 to 64 letters, digits, '-' and '_'");
const PAUSED: Param = Param::optional("paused", "true: it is kept and does not run");
const LANG: Param = Param::optional("lang", "\"js\"");
const LANGUAGE: Param = Param::optional("language", "as lang");
const ENC: Param = Param::optional("enc", "\"none\" or \"base64\"");
const ENCODING: Param = Param::optional("encoding", "as enc");
const TIMEOUT: Param = Param::optional("timeout", "milliseconds that a run has, 1000 by default");
const METHOD: Param = Param::optional("method", "the method that is called");
const PARAMS: Param = Param::optional("params", "its parameters");
const DEST: Param = Param::optional("dest", "\"?\" (one board), \"*\" (each) or a board's id");
const RETRY: Param = Param::optional("retry", "true: a run that was interrupted begins again");
const SPLIT: Param = Param::optional("split", "\"both\", \"majority\" or \"lock\"");
const VALUE: Param = Param::optional("value", "any JSON");
const KEY: Param = Param::required("key", "text");

const fn method(
    name: &'static str,
    scope: Scope,
    op: ProgramMethod,
    params: &'static [Param],
    result: &'static str,
    doc: &'static str,
) -> Method {
    Method {
        name,
        aliases: &[],
        reads: matches!(scope, Scope::Read),
        scope,
        takes: Takes::Params(params),
        result,
        doc,
        run: Run::Program(op),
    }
}

const fn set(
    kind: Kind,
    name: &'static str,
    params: &'static [Param],
    doc: &'static str,
) -> Method {
    method(
        name,
        Scope::Admin,
        ProgramMethod::Set(kind),
        params,
        "{name}",
        doc,
    )
}

const fn remove(kind: Kind, name: &'static str, doc: &'static str) -> Method {
    method(
        name,
        Scope::Admin,
        ProgramMethod::Remove(kind),
        &[NAME],
        "{name}",
        doc,
    )
}

/// The methods for scripts, rules, devices, delays and the registry.
pub(super) const METHODS: &[Method] = &[
    set(
        Kind::Method,
        "set_method",
        &[
            NAME,
            Param::required("code", "JavaScript that defines a function of that name"),
            LANG,
            LANGUAGE,
            ENC,
            ENCODING,
            TIMEOUT,
            Param::optional("parallel", "true: several calls run at once on a board"),
            Param::optional("scope", "what a caller needs, \"read\" or \"write\""),
            Param::optional(
                "grant",
                "what a run may do whoever calls, \"read\" or \"write\"",
            ),
            PAUSED,
        ],
        "Defines a method in JavaScript, on every board. Empty code removes it.",
    ),
    remove(
        Kind::Method,
        "remove_method",
        "Removes a method that was defined.",
    ),
    set(
        Kind::Timer,
        "set_timer",
        &[
            NAME,
            Param::optional("duration", "milliseconds"),
            Param::optional("loop", "true: again and again"),
            Param::optional("at", "a time of day like \"07:30\", in place of duration"),
            Param::optional("zone", "an IANA name or a POSIX rule; UTC by default"),
            METHOD,
            PARAMS,
            DEST,
            RETRY,
            SPLIT,
            PAUSED,
            Param::optional(
                "weekdays",
                "with at: days like \"mon-fri\" or [\"sat\", \"sun\"]",
            ),
        ],
        "Has a method run after a time, or at a time of day.",
    ),
    remove(Kind::Timer, "remove_timer", "Removes a timer."),
    set(
        Kind::Trigger,
        "set_trigger",
        &[
            NAME,
            Param::optional("prefix", "how the names of keys begin; \"\" for all"),
            Param::optional("event", "an event, in place of prefix"),
            Param::optional("sweep", "true: keys that are there count as well"),
            Param::optional("each", "true: every value of a key runs, in order"),
            Param::optional("expired", "true: it also runs when a key's ttl runs out"),
            METHOD,
            PARAMS,
            DEST,
            RETRY,
            SPLIT,
            PAUSED,
        ],
        "Has a method run when keys change, or when something happens.",
    ),
    remove(Kind::Trigger, "remove_trigger", "Removes a trigger."),
    set(
        Kind::Route,
        "set_route",
        &[
            Param::required("src", "a method, timer, trigger or event"),
            Param::required("dest", "[cluster.][node.]method"),
            Param::optional("name", "a name; another route of that name is replaced"),
            Param::optional("type", "\"pipe\" or \"event\": its result counts, or not"),
            Param::optional("cond", "JavaScript over result and params"),
            Param::optional("params", "{name: JavaScript over result and params}"),
            PAUSED,
        ],
        "Has a method run after another one, with its result.",
    ),
    method(
        "remove_route",
        Scope::Admin,
        ProgramMethod::Remove(Kind::Route),
        &[
            Param::optional("name", "its name"),
            Param::optional("src", "without a name: its source"),
            Param::optional("dest", "and its destination"),
        ],
        "{name}",
        "Removes a route.",
    ),
    set(
        Kind::Alias,
        "set_alias",
        &[
            NAME,
            Param::required("method", "the method that it stands for"),
            Param::optional("defaults", "parameters that are added to those of a call"),
            PAUSED,
        ],
        "Gives a method another name, with parameters.",
    ),
    remove(Kind::Alias, "remove_alias", "Removes an alias."),
    set(
        Kind::Device,
        "set_device",
        &[
            NAME,
            Param::optional("url", "where it listens"),
            Param::optional("usn", "of a UPnP device, in place of url"),
            Param::optional(
                "headers",
                "{name: text}, sent with each request and never shown",
            ),
            PAUSED,
            Param::optional("user", "for Digest or Basic authentication; never shown"),
            Param::optional("password", "of that user; never shown"),
            Param::optional(
                "certificate",
                "SHA-256 fingerprint of the only one to accept; never shown",
            ),
        ],
        "Lets scripts speak to a device in the home.",
    ),
    remove(Kind::Device, "remove_device", "Removes a device."),
    method(
        "set_program",
        Scope::Admin,
        ProgramMethod::SetProgram,
        &[
            Param::optional("methods", "a list, each entry as set_method takes it"),
            Param::optional("timers", "the same"),
            Param::optional("triggers", "the same"),
            Param::optional("routes", "the same"),
            Param::optional("aliases", "the same"),
            Param::optional("devices", "the same"),
            Param::optional("replace", "true: whatever is not in the lists is removed"),
            Param::optional("dry", "true: only say what would change"),
            Param::optional("zone", "the time zone of Date in scripts; \"\" removes it"),
        ],
        "{added: […], changed: […], removed: […], warnings?: […]}",
        "Defines many things together, or none of them.",
    ),
    method(
        "get_program",
        Scope::Admin,
        ProgramMethod::GetProgram,
        &[],
        "{methods: […], timers: […], triggers: […], routes: […], aliases: […], devices: […], \
         unreadable, older: […], zone?}",
        "Shows all that is defined, who defined it, and how timers and triggers stand.",
    ),
    method(
        "export_program",
        Scope::Admin,
        ProgramMethod::ExportProgram,
        &[],
        "{program, unreadable}",
        "Returns all definitions as set_program takes them, with the secrets of devices. Only \
         over TLS or on the board itself.",
    ),
    method(
        "post_job",
        Scope::Write,
        ProgramMethod::PostJob,
        &[
            Param::required("code", "JavaScript"),
            LANG,
            LANGUAGE,
            ENC,
            ENCODING,
            TIMEOUT,
            Param::optional("params", "any JSON, which the code sees as params"),
        ],
        "the value of its last statement",
        "Runs JavaScript once. The caller has to prove who it is.",
    ),
    method(
        "get_script_log",
        Scope::Write,
        ProgramMethod::Log,
        &[
            Param::optional("name", "only of this definition; \"job\" for posted code"),
            Param::optional("after", "the number of a run"),
            Param::optional(
                "last",
                "true: the last run of each definition, without lines",
            ),
        ],
        "{runs: [{number, name, cause, via?, time_ms, ms, cpu_ms, outcome, reason?, wrote}], \
         lines: [{run, text}], next}",
        "Shows which scripts have run on this board lately, and what they printed.",
    ),
    method(
        "set_delay",
        Scope::Write,
        ProgramMethod::SetDelay,
        &[
            NAME,
            Param::required("duration", "milliseconds, from 100 to a year"),
            Param::required("method", "the method that is called"),
            Param::optional("params", "its parameters, 1,024 bytes at most"),
        ],
        "{name}",
        "Has a method called once, later. A pending delay of that name starts again.",
    ),
    method(
        "remove_delay",
        Scope::Write,
        ProgramMethod::RemoveDelay,
        &[NAME],
        "{name, removed}",
        "Cancels a delay, if it is pending.",
    ),
    method(
        "get_delays",
        Scope::Write,
        ProgramMethod::GetDelays,
        &[],
        "{delays: [{name, duration, left_ms, method, params}]}",
        "Lists the pending delays.",
    ),
    method(
        "set_registry",
        Scope::Write,
        ProgramMethod::SetRegistry,
        &[KEY, VALUE, Param::optional("val", "as value")],
        "null",
        "Keeps a value in the memory of this board, until it stops.",
    ),
    method(
        "get_registry",
        Scope::Read,
        ProgramMethod::GetRegistry,
        &[KEY],
        "{key, value, val, ts, lts}",
        "Reads a value from the memory of this board.",
    ),
    method(
        "remove_registry",
        Scope::Write,
        ProgramMethod::RemoveRegistry,
        &[KEY],
        "null",
        "Removes a value from the memory of this board.",
    ),
];
