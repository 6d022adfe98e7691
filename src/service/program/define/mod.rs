//! Parses new definitions: the parameters of a `set_` method, or an entry of `set_program`.
//!
//! A definition that cannot work is refused here, with a remedy. If it were stored, it would fail
//! later, when nobody is watching.

mod params;

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use serde::Serialize;
use serde_json::value::RawValue;

use roundel_base::access::Scope;
use roundel_base::endpoint::Name;
use roundel_base::limit;
use roundel_base::object::BucketName;
use roundel_base::program::{Kind, Namespace, Schedule, Slot, When};
use roundel_wire::jsonrpc::{Code, Dest, Json};

use super::catalog::{Alias, Device, RingZone, Route, Rule, Script, ZONE};
use super::schedule;
use crate::Failure;
use crate::journal::EVENTS;
use crate::method::{Args, Params, Raw};

pub(crate) use self::params::{
    DefinitionName, NewAlias, NewDevice, NewMethod, NewRoute, NewTimer, NewTrigger, TIMEOUT_MS_MAX,
};

/// The default time limit of a run, in milliseconds.
pub(super) const TIMEOUT_MS_DEFAULT: usize = 1_000;

/// The mask that is displayed in place of a device's header value or a part of its URL.
pub(super) const HIDDEN: &str = "…";

/// A parsed definition that is not stored yet, with the code that the engine must check first.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) slot: Slot,
    pub(super) kind: Kind,
    pub(super) text: String,
    pub(super) schedule: Option<Schedule>,
    pub(super) check: Vec<Check>,
}

/// Code that has to compile.
#[derive(Debug)]
pub(super) enum Check {
    /// Code that must define the named function.
    Function(Arc<str>, String),
    /// An expression.
    Expression(String),
}

/// Returns the slot in which a definition is stored. `crate::setting` has those of its types.
pub fn slot(kind: Kind, name: &str) -> Slot {
    let namespace = match kind {
        Kind::Route => Namespace::Route,
        Kind::Device => Namespace::Device,
        Kind::Zone
        | Kind::Token
        | Kind::Hook
        | Kind::Label
        | Kind::S3Key
        | Kind::PublicBucket
        | Kind::Site
        | Kind::SiteBoards
        | Kind::Copy
        | Kind::Council => Namespace::Setting,
        Kind::Method | Kind::Timer | Kind::Trigger | Kind::Alias => Namespace::Named,
    };
    let prefix = match kind {
        Kind::Site => "site/",
        Kind::SiteBoards => "site-boards/",
        Kind::Copy => "copy/",
        Kind::Council => "council/",
        _ => "",
    };
    Slot {
        shelf: namespace,
        name: format!("{prefix}{name}"),
    }
}

/// Returns the name of the function that a method's code defines. Dashes become underscores.
pub(super) fn function(name: &str) -> String {
    name.replace('-', "_")
}

/// Parses an entry of a list of `set_program`, with the arguments of the method that sets one.
///
/// # Errors
/// A failure that names the mistake and the remedy.
pub(super) fn read(kind: Kind, args: &Args<'_>) -> Result<Draft, Failure> {
    match kind {
        Kind::Method => method(Params::read(args)?),
        Kind::Timer => timer(Params::read(args)?),
        Kind::Trigger => trigger(Params::read(args)?),
        Kind::Route => route(Params::read(args)?),
        Kind::Alias => alias(Params::read(args)?),
        Kind::Device => device(Params::read(args)?),
        _ => unreachable!("a program has no list of this kind"),
    }
}

fn draft(
    kind: Kind,
    name: &str,
    value: &impl Serialize,
    schedule: Option<Schedule>,
    check: Vec<Check>,
) -> Result<Draft, Failure> {
    let text = serde_json::to_string(value)
        .map_err(|error| Failure::new(Code::InternalError, error.to_string()))?;
    Ok(Draft {
        slot: slot(kind, name),
        kind,
        text,
        schedule,
        check,
    })
}

fn scope(word: Option<String>, name: &str) -> Result<Option<Scope>, Failure> {
    let Some(scope_name) = word else {
        return Ok(None);
    };
    let scope = Scope::from_word(&scope_name).filter(|scope| *scope < Scope::Admin);
    scope.map(Some).ok_or_else(|| {
        Failure::params(format!(
            "parameter '{name}' must be \"read\" or \"write\": scripts cannot have the scope \
             admin"
        ))
    })
}

/// Returns the code argument of `set_method` or `post_job`.
///
/// # Errors
/// -32021 for another language, -32602 if the code is not text, -32005 if it is too long.
pub(super) fn code(
    text: String,
    language: Option<String>,
    encoding: Option<String>,
) -> Result<Arc<str>, Failure> {
    if language.is_some_and(|it| !matches!(&*it.to_lowercase(), "js" | "javascript")) {
        let reason = "scripts must be JavaScript; leave 'lang' out, or set it to \"js\"";
        return Err(Failure::new(Code::ScriptLanguage, reason));
    }

    let text = match encoding.as_deref() {
        None | Some("none") => text,
        Some("base64") => {
            let bytes = base64::engine::general_purpose::STANDARD.decode(text.trim().as_bytes());
            let text = bytes.ok().and_then(|bytes| String::from_utf8(bytes).ok());
            text.ok_or_else(|| {
                Failure::params("parameter 'code' is not base64-encoded UTF-8; check its encoding")
            })?
        }
        Some(_) => {
            let reason = "parameter 'enc' must be \"none\" or \"base64\"";
            return Err(Failure::params(reason));
        }
    };
    if text.len() > limit::CODE_BYTES_MAX {
        return Err(Failure::new(
            Code::TooLarge,
            format!(
                "the code has {} bytes, but the limit is {}; split it into several methods",
                text.len(),
                limit::CODE_BYTES_MAX
            ),
        ));
    }
    // Editors on other systems add a byte order mark and CRLF line ends.
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    Ok(text.replace("\r\n", "\n").into())
}

pub(super) fn method(params: NewMethod) -> Result<Draft, Failure> {
    let name = params.name.0;
    let code = code(
        params.code,
        params.lang.or(params.language),
        params.enc.or(params.encoding),
    )?;
    let script = Script {
        timeout: params.timeout.unwrap_or(TIMEOUT_MS_DEFAULT as u64),
        parallel: params.parallel,
        scope: scope(params.scope, "scope")?.unwrap_or(Scope::Write),
        grant: scope(params.grant, "grant")?,
        paused: params.paused,
        realm: None,
        code: code.clone(),
        name: name.clone(),
    };
    let check = vec![Check::Function(code, function(&name))];
    draft(Kind::Method, &name, &script, None, check)
}

pub(super) fn timer(params: NewTimer) -> Result<Draft, Failure> {
    let mut rule = Rule {
        name: params.name.0,
        method: params.method,
        params: params.params.given().map(Json::to_raw),
        dest: params.dest,
        retry: params.retry,
        split: params.split,
        paused: params.paused,
        again: params.r#loop,
        at: params.at,
        zone: params.zone,
        ..Rule::default()
    };
    let when = schedule::timer(params.duration.given(), params.weekdays.given(), &mut rule)?;
    scheduled(Kind::Timer, &rule, when)
}

pub(super) fn trigger(params: NewTrigger) -> Result<Draft, Failure> {
    let mut rule = Rule {
        name: params.name.0,
        method: params.method,
        params: params.params.given().map(Json::to_raw),
        dest: params.dest,
        retry: params.retry,
        split: params.split,
        paused: params.paused,
        sweep: params.sweep,
        prefix: params.prefix,
        event: (params.event).map(|event| event.trim_start_matches('_').to_owned()),
        each: params.each,
        expired: params.expired,
        ..Rule::default()
    };
    let when = trigger_condition(params.bucket, &mut rule)?;
    scheduled(Kind::Trigger, &rule, when)
}

fn scheduled(kind: Kind, rule: &Rule, when: When) -> Result<Draft, Failure> {
    let on = rule.on().ok_or_else(|| {
        Failure::params(
            "parameter 'dest' must be \"?\" (one board), \"*\" (each) or a board's id; list ids \
             with `roundel nodes --json`",
        )
    })?;
    let split = rule.split().ok_or_else(|| {
        Failure::params("parameter 'split' must be \"both\", \"majority\" or \"lock\"")
    })?;
    let schedule = Schedule {
        when,
        on,
        retry: rule.retry,
        split,
    };
    let schedule = (!rule.paused).then_some(schedule);
    draft(kind, &rule.name, rule, schedule, Vec::new())
}

pub(super) fn ring_zone(zone: String) -> Result<Draft, Failure> {
    schedule::check_zone(&zone)?;
    draft(Kind::Zone, ZONE, &RingZone { zone }, None, Vec::new())
}

fn trigger_condition(bucket: Option<BucketName>, rule: &mut Rule) -> Result<When, Failure> {
    if let Some(bucket) = bucket {
        return bucket_trigger(&bucket, rule);
    }
    match (&rule.prefix, &rule.event) {
        (Some(prefix), None) if rule.each || rule.expired => Ok(When::Changed {
            prefix: prefix.clone(),
            sweep: rule.sweep,
            each: rule.each,
            expired: rule.expired,
        }),
        (None, Some(_)) if rule.each || rule.expired => Err(Failure::params(
            "'each' and 'expired' are for triggers on keys; leave them out, or give a 'prefix'",
        )),
        (Some(prefix), None) => Ok(When::Touched {
            prefix: prefix.clone(),
            sweep: rule.sweep,
        }),
        (None, Some(event)) if EVENTS.contains(&event.as_str()) => Ok(When::Event(event.clone())),
        (None, Some(_)) => Err(Failure::params(format!(
            "parameter 'event' must be one of {}",
            EVENTS.join(", ")
        ))),
        _ => Err(Failure::params(
            "a trigger needs either 'prefix' (of keys; \"\" for all) or 'event'; give one of them, \
             or a 'bucket' for files",
        )),
    }
}

fn bucket_trigger(bucket: &BucketName, rule: &mut Rule) -> Result<When, Failure> {
    if rule.event.is_some() || rule.sweep || rule.each || rule.expired {
        return Err(Failure::params(
            "a trigger on a bucket takes no 'event', 'sweep', 'each' or 'expired'; leave them out",
        ));
    }
    rule.bucket = Some(bucket.to_string());
    Ok(When::Object {
        bucket: bucket.to_string(),
        prefix: rule.prefix.get_or_insert_default().clone(),
    })
}

/// The destination of a route: the boards and the method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RouteTarget {
    pub(super) dest: Dest,
    pub(super) method: String,
}

impl RouteTarget {
    /// Parses `[cluster.][node.]method`.
    pub(super) fn parse(text: &str, cluster: &Name) -> Result<Self, Failure> {
        let mut parts: Vec<_> = text.split('.').collect();
        let method = parts.pop().unwrap_or_default().to_owned();
        let node = parts.pop().unwrap_or("local");
        // A cluster name may contain dots.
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
            Some(dest) => Ok(RouteTarget { dest, method }),
            None => Err(Failure::params(
                "parameter 'dest' of a route must be [cluster.][node.]method, where node is \
                 local, all, ? or an id, and cluster is this board's cluster name",
            )),
        }
    }
}

/// Normalises the source of a route. Round prefixes events with `local.` and an underscore.
fn source(text: &str) -> &str {
    let text = text.strip_prefix("local.").unwrap_or(text);
    match text.strip_prefix('_') {
        Some(event) if EVENTS.contains(&event) => event,
        // Round's example of a store uses this name for the event.
        Some("node_pre_activated") => "pre_activate",
        _ => text,
    }
}

/// Returns the default name of a route.
pub(super) fn route_name(src: &str, dest: &str) -> String {
    format!("{}>{dest}", source(src))
}

pub(super) fn route(params: NewRoute) -> Result<Draft, Failure> {
    let (src, dest) = (params.src, params.dest);

    if src.is_empty() || src.len() + dest.len() > limit::KEY_BYTES_MAX {
        return Err(Failure::params(
            "parameter 'src' must name a method, a timer, a trigger or an event",
        ));
    }
    let kind = params.r#type;
    if kind
        .as_deref()
        .is_some_and(|kind| !matches!(kind, "pipe" | "event"))
    {
        return Err(Failure::params(
            "parameter 'type' must be \"pipe\" or \"event\"",
        ));
    }
    let given = params.name.filter(|name| !name.is_empty());
    let name = match given {
        // A default name, as it was displayed.
        Some(name) if name.contains('>') => name,
        Some(name) => DefinitionName::new(&name)?.0.to_string(),
        None => route_name(&src, &dest),
    };
    let mapping = params.params.given().map(|mapping| {
        serde_json::from_str::<BTreeMap<String, String>>(mapping.text()).map_err(|_| {
            Failure::params(
                "parameter 'params' of a route must be an object of strings, each a JavaScript \
                 expression using 'result' and 'params'",
            )
        })
    });
    let route = Route {
        name: name.as_str().into(),
        src: source(&src).to_owned(),
        dest,
        kind,
        cond: params.cond,
        params: mapping.transpose()?,
        rank: 0,
        paused: params.paused,
    };
    let expressions = route.params.iter().flat_map(BTreeMap::values);
    let check = expressions.chain(&route.cond).cloned();
    let check = check.map(Check::Expression).collect();
    draft(Kind::Route, &name, &route, None, check)
}

pub(super) fn alias(params: NewAlias) -> Result<Draft, Failure> {
    let name = params.name.0;
    let method = Some(params.method).filter(|method| !method.is_empty());
    let method = method.ok_or_else(|| Failure::params("parameter 'method' must name a method"))?;
    if method == *name {
        let reason = "an alias cannot refer to itself; name another method";
        return Err(Failure::params(reason));
    }
    let alias = Alias {
        defaults: defaults(params.defaults),
        paused: params.paused,
        method,
        name: name.clone(),
    };
    draft(Kind::Alias, &name, &alias, None, Vec::new())
}

/// Returns the defaults of an alias, given as JSON or as a string that contains JSON.
fn defaults(argument: Raw) -> Option<Box<RawValue>> {
    let value = argument.given()?;
    let text = value
        .as_string()
        .filter(|text| text.trim_start().starts_with(['{', '[']));
    let inner = text.and_then(|text| RawValue::from_string(text.into_owned()).ok());
    Some(inner.unwrap_or_else(|| value.to_raw()))
}

pub(super) fn device(params: NewDevice) -> Result<Draft, Failure> {
    let name = params.name.0;
    let (url, usn) = (params.url, params.usn);
    let is_web = |url: &String| url.starts_with("http://") || url.starts_with("https://");
    if url.as_ref().is_some_and(|url| !is_web(url)) {
        return Err(Failure::params(
            "parameter 'url' must begin with http:// or https://, like \"http://192.168.1.20/\"",
        ));
    }
    if url.is_some() == usn.is_some() {
        return Err(Failure::params(
            "a device needs either 'url' (\"http://192.168.1.20/\") or 'usn' (of a UPnP device, \
             as shown by `roundel search`); give one of them",
        ));
    }
    let host = url.as_ref().and_then(|url| url.split(['/', '?']).nth(2));
    if host.is_some_and(|host| host.contains('@')) {
        return Err(Failure::params(
            "a password in 'url' would be visible and is not sent; give it as 'user' and \
             'password'",
        ));
    }
    let headers = params.headers.given().map(|headers| {
        let headers: Option<BTreeMap<String, String>> = serde_json::from_str(headers.text()).ok();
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
                Failure::params(
                    "parameter 'headers' must be an object of strings without line breaks",
                )
            })
    });
    let device = Device {
        url,
        usn,
        address: None,
        headers: headers.transpose()?.unwrap_or_default(),
        paused: params.paused,
        user: params.user,
        password: params.password,
        certificate: params.certificate,
        name: name.clone(),
    };
    draft(Kind::Device, &name, &device, None, Vec::new())
}

#[cfg(test)]
mod tests;
