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
    /// Creates a revocable token.
    CreateToken,
    /// Creates a webhook.
    CreateHook,
    /// Lists the tokens and webhooks.
    GetCredentials,
    /// Returns the cluster key.
    ExportKey,
    /// Ends all share links.
    EndShares,
    /// Sets or removes the label of a board.
    SetLabel,
    /// Creates an S3 key.
    MakeS3Key,
    /// Lists the S3 keys.
    ListS3Keys,
    /// Removes an S3 key.
    RemoveS3Key,
    SetCertificate,
    GetCertificate,
    RemoveCertificate,
}

pub(super) const NAME: Param = Param::required("name", "1 to 64 letters, digits, '-' and '_'");
const PAUSED: Param = Param::optional("paused", "true: keep the definition but do not run it");
const LANG: Param = Param::optional("lang", "\"js\"");
const LANGUAGE: Param = Param::optional("language", "alias of lang");
const ENC: Param = Param::optional("enc", "\"none\" or \"base64\"");
const ENCODING: Param = Param::optional("encoding", "alias of enc");
const TIMEOUT: Param = Param::optional(
    "timeout",
    "time limit of a run in milliseconds, 1000 by default",
);
const METHOD: Param = Param::optional("method", "the method to call");
const PARAMS: Param = Param::optional("params", "its parameters");
const DEST: Param = Param::optional("dest", "\"?\" (one board), \"*\" (each) or a board's id");
const RETRY: Param = Param::optional("retry", "true: restart a run that was interrupted");
const SPLIT: Param = Param::optional("split", "\"both\", \"majority\" or \"lock\"");
const VALUE: Param = Param::optional("value", "any JSON");
const KEY: Param = Param::required("key", "text");

pub(super) const fn method(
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

pub(super) const fn remove(kind: Kind, name: &'static str, doc: &'static str) -> Method {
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
            Param::optional("parallel", "true: allow concurrent calls on a board"),
            Param::optional(
                "scope",
                "the scope that a caller needs, \"read\" or \"write\"",
            ),
            Param::optional(
                "grant",
                "the scope that the script runs with, regardless of the caller: \"read\" or \
                 \"write\"",
            ),
            PAUSED,
        ],
        "Defines a method in JavaScript, on every board. Empty code removes it.",
    ),
    remove(Kind::Method, "remove_method", "Removes a script method."),
    set(
        Kind::Timer,
        "set_timer",
        &[
            NAME,
            Param::optional("duration", "milliseconds"),
            Param::optional("loop", "true: repeat"),
            Param::optional("at", "a time of day like \"07:30\", instead of duration"),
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
        "Defines a timer, which calls a method after a duration or at a time of day.",
    ),
    remove(Kind::Timer, "remove_timer", "Removes a timer."),
    set(
        Kind::Trigger,
        "set_trigger",
        &[
            NAME,
            Param::optional("prefix", "a key prefix; \"\" for all keys"),
            Param::optional("event", "an event, instead of prefix"),
            Param::optional("sweep", "true: also run for keys that already exist"),
            Param::optional("each", "true: run for every value of a key, in order"),
            Param::optional("expired", "true: also run when a key's ttl expires"),
            METHOD,
            PARAMS,
            DEST,
            RETRY,
            SPLIT,
            PAUSED,
            Param::optional("bucket", "a bucket: watch its files instead of keys"),
        ],
        "Defines a trigger, which calls a method when keys or files change or an event occurs.",
    ),
    remove(Kind::Trigger, "remove_trigger", "Removes a trigger."),
    set(
        Kind::Route,
        "set_route",
        &[
            Param::required("src", "a method, timer, trigger or event"),
            Param::required("dest", "[cluster.][node.]method"),
            Param::optional("name", "a name; replaces an existing route of that name"),
            Param::optional(
                "type",
                "\"pipe\" (return the destination's result) or \"event\" (ignore it)",
            ),
            Param::optional("cond", "a JavaScript expression using result and params"),
            Param::optional(
                "params",
                "{name: a JavaScript expression using result and params}",
            ),
            PAUSED,
        ],
        "Defines a route, which calls a method with the result of another.",
    ),
    method(
        "remove_route",
        Scope::Admin,
        ProgramMethod::Remove(Kind::Route),
        &[
            Param::optional("name", "the route's name"),
            Param::optional("src", "the route's source, if no name is given"),
            Param::optional("dest", "the route's destination, if no name is given"),
        ],
        "{name}",
        "Removes a route.",
    ),
    set(
        Kind::Alias,
        "set_alias",
        &[
            NAME,
            Param::required("method", "the method to call"),
            Param::optional("defaults", "parameters to add to each call"),
            PAUSED,
        ],
        "Defines another name for a method, with preset parameters.",
    ),
    remove(Kind::Alias, "remove_alias", "Removes an alias."),
    set(
        Kind::Device,
        "set_device",
        &[
            NAME,
            Param::optional("url", "the device's base URL"),
            Param::optional("usn", "the USN of a UPnP device, instead of url"),
            Param::optional(
                "headers",
                "{name: text}, sent with each request and never shown",
            ),
            PAUSED,
            Param::optional("user", "for Digest or Basic authentication; never shown"),
            Param::optional("password", "the user's password; never shown"),
            Param::optional(
                "certificate",
                "SHA-256 fingerprint of the only certificate to accept; never shown",
            ),
        ],
        "Registers a device on the LAN that scripts may send requests to.",
    ),
    remove(Kind::Device, "remove_device", "Removes a device."),
    method(
        "set_program",
        Scope::Admin,
        ProgramMethod::SetProgram,
        &[
            Param::optional("methods", "a list of set_method parameters"),
            Param::optional("timers", "a list of set_timer parameters"),
            Param::optional("triggers", "a list of set_trigger parameters"),
            Param::optional("routes", "a list of set_route parameters"),
            Param::optional("aliases", "a list of set_alias parameters"),
            Param::optional("devices", "a list of set_device parameters"),
            Param::optional(
                "replace",
                "true: remove definitions that are not in the lists",
            ),
            Param::optional("dry", "true: only report what would change"),
            Param::optional("zone", "the time zone of Date in scripts; \"\" removes it"),
        ],
        "{added: […], changed: […], removed: […], warnings?: […]}",
        "Applies many definitions atomically.",
    ),
    method(
        "get_program",
        Scope::Admin,
        ProgramMethod::GetProgram,
        &[],
        "{methods: […], timers: […], triggers: […], routes: […], aliases: […], devices: […], \
         unreadable, older: […], zone?}",
        "Shows all definitions, who made them, and the state of timers and triggers.",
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
        "Runs JavaScript once. Requires an authenticated caller.",
    ),
    method(
        "get_script_log",
        Scope::Write,
        ProgramMethod::Log,
        &[
            Param::optional(
                "name",
                "only runs of this definition; \"job\" for posted code",
            ),
            Param::optional("after", "a run's sequence number"),
            Param::optional(
                "last",
                "true: only the last run of each definition, without its output",
            ),
        ],
        "{runs: [{number, name, cause, via?, time_ms, ms, cpu_ms, outcome, reason?, wrote}], \
         lines: [{run, text}], next}",
        "Shows recent script runs on this board and their output.",
    ),
    method(
        "set_delay",
        Scope::Write,
        ProgramMethod::SetDelay,
        &[
            NAME,
            Param::required("duration", "milliseconds, from 100 to a year"),
            Param::required("method", "the method to call"),
            Param::optional("params", "its parameters, at most 1,024 bytes"),
        ],
        "{name}",
        "Calls a method once after a delay. A pending delay of the same name is restarted.",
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
        &[KEY, VALUE, Param::optional("val", "alias of value")],
        "null",
        "Stores a value in this board's memory until the board stops.",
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
