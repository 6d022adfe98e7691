//! Reads what is to be defined: the parameters of a `set_` method, or an entry of `set_program`.
//!
//! What cannot work is refused here, with the next step: a wrong definition that is kept fails at
//! night, when nobody looks.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use serde::Serialize;
use serde_json::value::RawValue;

use roundel_base::access::Scope;
use roundel_base::endpoint::Name;
use roundel_base::limit;
use roundel_base::program::{Duty, Kind, Shelf, Slot, When};
use roundel_wire::jsonrpc::{Code, Dest};

use super::book::{Alias, Device, Job, RingZone, Route, Script, ZONE};
use super::schedule;
use crate::Failure;
use crate::journal::EVENTS;
use crate::method::{Args, Table};

/// Characters of a name.
const NAME_CHARS_MAX: usize = 64;
/// Milliseconds that a run has unless it is said.
const TIMEOUT_MS: usize = 1_000;
/// Built-in methods that a script may replace: nothing of ours relies on them.
const REPLACEABLE: [&str; 4] = ["echo", "set_registry", "get_registry", "remove_registry"];
/// Built-in methods that are newer than scripts. An owner may already use such a name, so a script
/// or an alias takes precedence, and the page and the command line call them as `_name`.
pub(super) const ADDED: &[&str] = &[
    "set_private",
    "export_program",
    "set_delay",
    "remove_delay",
    "get_delays",
];

/// Stands for a header's value or a part of a URL of a device, which is not shown.
pub(super) const HIDDEN: &str = "…";

/// What is to be defined, and what an engine has to find good before.
#[derive(Debug)]
pub(super) struct Made {
    pub(super) slot: Slot,
    pub(super) kind: Kind,
    pub(super) text: String,
    pub(super) duty: Option<Duty>,
    pub(super) check: Vec<Check>,
}

/// Code that has to compile.
#[derive(Debug)]
pub(super) enum Check {
    /// It defines this function.
    Function(Arc<str>, String),
    /// An expression.
    Expression(String),
}

/// The place of a definition.
pub(super) fn slot(kind: Kind, name: &str) -> Slot {
    let shelf = match kind {
        Kind::Route => Shelf::Route,
        Kind::Device => Shelf::Device,
        Kind::Zone => Shelf::Setting,
        Kind::Method | Kind::Timer | Kind::Trigger | Kind::Alias => Shelf::Named,
    };
    Slot {
        shelf,
        name: name.to_owned(),
    }
}

/// The function that the code of a method defines: names of functions have no dashes.
pub(super) fn function(name: &str) -> String {
    name.replace('-', "_")
}

/// Reads a definition.
///
/// # Errors
/// What is wrong with it, and what to do.
pub(super) fn read(kind: Kind, args: &Args<'_>, table: &Table) -> Result<Made, Failure> {
    match kind {
        Kind::Method => method(args, table),
        Kind::Timer | Kind::Trigger => job(kind, args),
        Kind::Route => route(args),
        Kind::Alias => alias(args, table),
        Kind::Device => device(args),
        Kind::Zone => ring_zone(args),
    }
}

fn made(
    kind: Kind,
    name: &str,
    value: &impl Serialize,
    duty: Option<Duty>,
    check: Vec<Check>,
) -> Result<Made, Failure> {
    let text = serde_json::to_string(value)
        .map_err(|error| Failure::new(Code::InternalError, error.to_string()))?;
    Ok(Made {
        slot: slot(kind, name),
        kind,
        text,
        duty,
        check,
    })
}

pub(super) fn name(args: &Args<'_>) -> Result<Arc<str>, Failure> {
    let name = args.text_of("name")?.unwrap_or_default();
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if name.is_empty() || name.len() > NAME_CHARS_MAX || !name.chars().all(fits) {
        return Err(Failure::params(format!(
            "parameter 'name' has 1 to {NAME_CHARS_MAX} letters from a to z, digits, '-' and '_'; \
             choose another one"
        )));
    }
    Ok(name.as_ref().into())
}

pub(super) fn flag(args: &Args<'_>, name: &str) -> Result<bool, Failure> {
    let value = args.raw(name).filter(|value| !value.is_null());
    let read = value.map(|value| value.as_bool().ok_or(()));
    read.transpose()
        .map(Option::unwrap_or_default)
        .map_err(|()| Failure::params(format!("parameter '{name}' is true or false")))
}

fn scope(args: &Args<'_>, name: &str) -> Result<Option<Scope>, Failure> {
    let Some(word) = args.text_of(name)? else {
        return Ok(None);
    };
    let scope = Scope::from_word(&word).filter(|scope| *scope < Scope::Admin);
    scope.map(Some).ok_or_else(|| {
        Failure::params(format!(
            "parameter '{name}' is \"read\" or \"write\": no script may do what an administrator \
             may"
        ))
    })
}

/// The code of `set_method` or `post_job`.
///
/// # Errors
/// -32021 for another language, -32602 and -32005 for what is no text or too much of it.
pub(super) fn code(args: &Args<'_>) -> Result<Arc<str>, Failure> {
    let either = |a: &str, b: &str| Ok::<_, Failure>(args.text_of(a)?.or(args.text_of(b)?));
    let language = either("lang", "language")?;
    if language.is_some_and(|it| !matches!(&*it.to_lowercase(), "js" | "javascript")) {
        let reason = "scripts are in JavaScript; leave 'lang' out, or say \"js\"";
        return Err(Failure::new(Code::ScriptLanguage, reason));
    }
    let text = args.text_of("code")?.unwrap_or_default().into_owned();
    let text = match either("enc", "encoding")?.as_deref() {
        None | Some("none") => text,
        Some("base64") => {
            let bytes = base64::engine::general_purpose::STANDARD.decode(text.trim().as_bytes());
            let text = bytes.ok().and_then(|bytes| String::from_utf8(bytes).ok());
            text.ok_or_else(|| {
                Failure::params("parameter 'code' is not base64 of UTF-8; encode it anew")
            })?
        }
        Some(_) => {
            let reason = "parameter 'enc' is \"none\" or \"base64\"";
            return Err(Failure::params(reason));
        }
    };
    if text.len() > limit::CODE_BYTES_MAX {
        return Err(Failure::new(
            Code::TooLarge,
            format!(
                "the code has {} bytes and at most {} fit; make several methods of it",
                text.len(),
                limit::CODE_BYTES_MAX
            ),
        ));
    }
    // As editors of other systems save it.
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    Ok(text.replace("\r\n", "\n").into())
}

/// Milliseconds that a run has.
pub(super) fn timeout(args: &Args<'_>) -> Result<u64, Failure> {
    let max = limit::SCRIPT_TIME_MAX.as_millis() as usize;
    Ok(args.number("timeout", 1, max)?.unwrap_or(TIMEOUT_MS) as u64)
}

/// Whether a script may have the name of this built-in method.
pub(super) fn is_replaceable(name: &str) -> bool {
    REPLACEABLE.contains(&name) || ADDED.contains(&name)
}

fn check_free(name: &str, table: &Table) -> Result<(), Failure> {
    match table.find(name) {
        Some(method) if !is_replaceable(method.name) => Err(Failure::params(format!(
            "'{name}' is a method of the board, on which its page and command line rely; choose \
             another name"
        ))),
        _ => Ok(()),
    }
}

fn method(args: &Args<'_>, table: &Table) -> Result<Made, Failure> {
    let name = name(args)?;
    check_free(&name, table)?;
    let code = code(args)?;
    let script = Script {
        timeout: timeout(args)?,
        parallel: flag(args, "parallel")?,
        scope: scope(args, "scope")?.unwrap_or(Scope::Write),
        grant: scope(args, "grant")?,
        paused: flag(args, "paused")?,
        realm: None,
        code: code.clone(),
        name: name.clone(),
    };
    let check = vec![Check::Function(code, function(&name))];
    made(Kind::Method, &name, &script, None, check)
}

fn raw(args: &Args<'_>, name: &str) -> Option<Box<RawValue>> {
    let value = args.raw(name).filter(|value| !value.is_null());
    value.map(|value| value.to_raw())
}

fn owned(args: &Args<'_>, name: &str) -> Result<Option<String>, Failure> {
    Ok(args.text_of(name)?.map(|text| text.into_owned()))
}

fn job(kind: Kind, args: &Args<'_>) -> Result<Made, Failure> {
    let name = name(args)?;
    let mut job = Job {
        name: name.clone(),
        method: owned(args, "method")?,
        params: raw(args, "params"),
        dest: owned(args, "dest")?,
        retry: flag(args, "retry")?,
        split: owned(args, "split")?,
        paused: flag(args, "paused")?,
        ..Job::default()
    };
    let when = match kind {
        Kind::Timer => {
            job.again = flag(args, "loop")?;
            schedule::timer(args, &mut job)?
        }
        _ => happening(args, &mut job)?,
    };
    let on = job.on().ok_or_else(|| {
        Failure::params(
            "parameter 'dest' is \"?\" (one board), \"*\" (each) or a board's id; list ids with \
             `roundel nodes --json`",
        )
    })?;
    let split = job.split().ok_or_else(|| {
        Failure::params("parameter 'split' is \"both\", \"majority\" or \"lock\"")
    })?;
    let duty = Duty {
        when,
        on,
        retry: job.retry,
        split,
    };
    made(kind, &name, &job, (!job.paused).then_some(duty), Vec::new())
}

fn ring_zone(args: &Args<'_>) -> Result<Made, Failure> {
    let zone = owned(args, "zone")?.unwrap_or_default();
    schedule::check_zone(&zone)?;
    made(Kind::Zone, ZONE, &RingZone { zone }, None, Vec::new())
}

fn happening(args: &Args<'_>, job: &mut Job) -> Result<When, Failure> {
    job.sweep = flag(args, "sweep")?;
    job.prefix = owned(args, "prefix")?;
    job.event = owned(args, "event")?.map(|event| event.trim_start_matches('_').to_owned());
    job.each = flag(args, "each")?;
    job.expired = flag(args, "expired")?;
    let strong = roundel_base::strong::PREFIX;
    let can_expire = |prefix: &str| prefix.starts_with(strong) || strong.starts_with(prefix);
    match (&job.prefix, &job.event) {
        (Some(prefix), None) if job.expired && !can_expire(prefix) => Err(Failure::params(
            "only keys below strong/ have a ttl and can expire; give such a 'prefix', or leave \
             'expired' out",
        )),
        (Some(prefix), None) if job.each || job.expired => Ok(When::Changed {
            prefix: prefix.clone(),
            sweep: job.sweep,
            each: job.each,
            expired: job.expired,
        }),
        (None, Some(_)) if job.each || job.expired => Err(Failure::params(
            "'each' and 'expired' are for triggers on keys; leave them out, or give a 'prefix'",
        )),
        (Some(prefix), None) => Ok(When::Touched {
            prefix: prefix.clone(),
            sweep: job.sweep,
        }),
        (None, Some(event)) if EVENTS.contains(&event.as_str()) => Ok(When::Event(event.clone())),
        (None, Some(_)) => Err(Failure::params(format!(
            "parameter 'event' is one of {}",
            EVENTS.join(", ")
        ))),
        _ => Err(Failure::params(
            "a trigger has 'prefix' (of keys; \"\" for all) or 'event'; give one of them",
        )),
    }
}

/// Where a route leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Way {
    pub(super) dest: Dest,
    pub(super) method: String,
}

impl Way {
    /// Reads `[cluster.][node.]method`.
    pub(super) fn parse(text: &str, cluster: &Name) -> Result<Self, Failure> {
        let mut parts: Vec<_> = text.split('.').collect();
        let method = parts.pop().unwrap_or_default().to_owned();
        let node = parts.pop().unwrap_or("local");
        // The name of a cluster may have dots.
        let of = parts.join(".");
        let is_ours = of.is_empty() || of == "local" || of == cluster.as_str();
        let dest = match node {
            "local" => Some(Dest::Here),
            "all" | "*" => Some(Dest::All),
            "?" => Some(Dest::Random),
            _ if node == cluster.as_str() && of.is_empty() => Some(Dest::Here),
            id => id.parse().ok().map(Dest::Node),
        };
        match dest.filter(|_| is_ours && !method.is_empty()) {
            Some(dest) => Ok(Way { dest, method }),
            None => Err(Failure::params(
                "parameter 'dest' of a route is [cluster.][node.]method; node is local, all, ? or \
                 an id, and cluster is this one",
            )),
        }
    }
}

/// The source of a route: Round writes `local.` and a dash below before events.
fn source(text: &str) -> &str {
    let text = text.strip_prefix("local.").unwrap_or(text);
    match text.strip_prefix('_') {
        Some(event) if EVENTS.contains(&event) => event,
        // So its example of a store names the event.
        Some("node_pre_activated") => "pre_activate",
        _ => text,
    }
}

/// The name of a route that was given none.
pub(super) fn route_name(src: &str, dest: &str) -> String {
    format!("{}>{dest}", source(src))
}

fn route(args: &Args<'_>) -> Result<Made, Failure> {
    let (src, dest) = (owned(args, "src")?, owned(args, "dest")?);
    let (src, dest) = (src.unwrap_or_default(), dest.unwrap_or_default());
    if src.is_empty() || src.len() + dest.len() > limit::KEY_BYTES_MAX {
        return Err(Failure::params(
            "parameter 'src' names a method, a timer, a trigger or an event",
        ));
    }
    let kind = owned(args, "type")?;
    if kind
        .as_deref()
        .is_some_and(|kind| !matches!(kind, "pipe" | "event"))
    {
        return Err(Failure::params("parameter 'type' is \"pipe\" or \"event\""));
    }
    let given = owned(args, "name")?.filter(|name| !name.is_empty());
    let name = match given {
        // The name that it was shown with.
        Some(name) if name.contains('>') => name,
        Some(_) => name(args)?.to_string(),
        None => route_name(&src, &dest),
    };
    let params = raw(args, "params").map(|params| {
        serde_json::from_str::<BTreeMap<String, String>>(params.get()).map_err(|_| {
            Failure::params(
                "parameter 'params' of a route is an object of texts, each an expression in \
                 JavaScript over 'result' and 'params'",
            )
        })
    });
    let route = Route {
        name: name.as_str().into(),
        src: source(&src).to_owned(),
        dest,
        kind,
        cond: owned(args, "cond")?,
        params: params.transpose()?,
        rank: 0,
        paused: flag(args, "paused")?,
    };
    let expressions = route.params.iter().flat_map(BTreeMap::values);
    let check = expressions.chain(&route.cond).cloned();
    let check = check.map(Check::Expression).collect();
    made(Kind::Route, &name, &route, None, check)
}

fn alias(args: &Args<'_>, table: &Table) -> Result<Made, Failure> {
    let name = name(args)?;
    check_free(&name, table)?;
    let method = owned(args, "method")?.filter(|method| !method.is_empty());
    let method = method.ok_or_else(|| Failure::params("parameter 'method' names a method"))?;
    if method == *name {
        let reason = "an alias of itself answers nothing; name another method";
        return Err(Failure::params(reason));
    }
    let alias = Alias {
        defaults: defaults(args)?,
        paused: flag(args, "paused")?,
        method,
        name: name.clone(),
    };
    made(Kind::Alias, &name, &alias, None, Vec::new())
}

/// JSON, or text that holds some.
fn defaults(args: &Args<'_>) -> Result<Option<Box<RawValue>>, Failure> {
    let Some(value) = raw(args, "defaults") else {
        return Ok(None);
    };
    let text: Option<String> = serde_json::from_str(value.get()).ok();
    let inner = text.filter(|text| text.trim_start().starts_with(['{', '[']));
    let inner = inner.and_then(|text| RawValue::from_string(text).ok());
    Ok(Some(inner.unwrap_or(value)))
}

fn device(args: &Args<'_>) -> Result<Made, Failure> {
    let name = name(args)?;
    let (url, usn) = (owned(args, "url")?, owned(args, "usn")?);
    let is_web = |url: &String| url.starts_with("http://") || url.starts_with("https://");
    if url.as_ref().is_some_and(|url| !is_web(url)) {
        return Err(Failure::params(
            "parameter 'url' begins with http:// or https://, like \"http://192.168.1.20/\"; \
             correct it",
        ));
    }
    if url.is_some() == usn.is_some() {
        return Err(Failure::params(
            "a device has 'url' (\"http://192.168.1.20/\") or 'usn' (of a UPnP device, as \
             `roundel search` and others show it); give one of them",
        ));
    }
    let host = url.as_ref().and_then(|url| url.split(['/', '?']).nth(2));
    if host.is_some_and(|host| host.contains('@')) {
        return Err(Failure::params(
            "a password in 'url' is not sent, and would be shown; give it as 'user' and \
             'password'",
        ));
    }
    let headers = raw(args, "headers").map(|headers| {
        let headers: Option<BTreeMap<String, String>> = serde_json::from_str(headers.get()).ok();
        let is_plain = |text: &String| text.bytes().all(|b| (0x20..0x7f).contains(&b));
        let is_name = |text: &String| {
            let fits = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
            !text.is_empty() && text.bytes().all(fits)
        };
        headers
            .filter(|it| {
                it.iter()
                    .all(|(name, value)| is_name(name) && (is_plain(value) || value == HIDDEN))
            })
            .ok_or_else(|| {
                Failure::params("parameter 'headers' is an object of texts without line ends")
            })
    });
    let device = Device {
        url,
        usn,
        address: None,
        headers: headers.transpose()?.unwrap_or_default(),
        paused: flag(args, "paused")?,
        user: owned(args, "user")?,
        password: owned(args, "password")?,
        certificate: owned(args, "certificate")?,
        name: name.clone(),
    };
    made(Kind::Device, &name, &device, None, Vec::new())
}

#[cfg(test)]
mod tests;
