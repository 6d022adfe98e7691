//! The methods that add and remove definitions.

use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::define::{NewAlias, NewDevice, NewMethod, NewRoute, NewTimer, NewTrigger};
use crate::setting::Setting;
use roundel_base::limit;
use roundel_base::program::{Author, Definition, Kind, Namespace, Program, Slot};
use roundel_script::{BoxFuture, Fault, HostCall, HostReply, Job, RunId};
use roundel_wire::jsonrpc::{Code, Json};

use super::catalog::{ZONE, ring_zone};
use super::define::{self, Check, Draft};
use super::name::check_new_name;
use super::reconcile::{reconcile, route_of};
use super::run::failure;
use super::schedule;
use crate::context::CallContext;
use crate::method::result::Named;
use crate::method::{Args, Outcome, Raw};
use crate::{Failure, Service, methods, params};

/// The time limit for compiling code and defining its functions.
const CHECK_TIME_MAX: Duration = Duration::from_millis(500);

/// The lists of a program, as Round's files name them, each with the method that parses its
/// entries.
pub(super) const LISTS: [(Kind, &str, &str); 6] = [
    (Kind::Method, "methods", "set_method"),
    (Kind::Timer, "timers", "set_timer"),
    (Kind::Trigger, "triggers", "set_trigger"),
    (Kind::Route, "routes", "set_route"),
    (Kind::Alias, "aliases", "set_alias"),
    (Kind::Device, "devices", "set_device"),
];

methods! {
    /// Defines a method in JavaScript, on every board. Empty code removes it.
    set_method: Admin, Ring, ChangesUnlessDry, Plain;
    /// Removes a script method.
    remove_method: Admin, Ring, ChangesUnlessDry, Plain;
    /// Defines a timer, which calls a method after a duration or at a time of day.
    set_timer: Admin, Ring, ChangesUnlessDry, Plain;
    /// Removes a timer.
    remove_timer: Admin, Ring, ChangesUnlessDry, Plain;
    /// Defines a trigger, which calls a method when keys or files change or an event occurs.
    set_trigger: Admin, Ring, ChangesUnlessDry, Plain;
    /// Removes a trigger.
    remove_trigger: Admin, Ring, ChangesUnlessDry, Plain;
    /// Defines a route, which calls a method with the result of another.
    set_route: Admin, Ring, ChangesUnlessDry, Plain;
    /// Removes a route.
    remove_route: Admin, Ring, ChangesUnlessDry, Plain;
    /// Defines another name for a method, with preset parameters.
    set_alias: Admin, Ring, ChangesUnlessDry, Plain;
    /// Removes an alias.
    remove_alias: Admin, Ring, ChangesUnlessDry, Plain;
    /// Registers a device on the LAN that scripts may send requests to.
    set_device: Admin, Ring, ChangesUnlessDry, Plain;
    /// Removes a device.
    remove_device: Admin, Ring, ChangesUnlessDry, Plain;
    /// Applies many definitions atomically.
    set_program: Admin, Ring, ChangesUnlessDry, Plain;
}

params! {
    pub(super) struct OfName {
        /// 1 to 64 letters, digits, '-' and '_'
        name: String,
    }

    struct OfRoute {
        /// the route's name
        name: Option<String>,
        /// the route's source, if no name is given
        src: Option<String>,
        /// the route's destination, if no name is given
        dest: Option<String>,
    }

    /// Many definitions. Its lists are in the order of [`LISTS`].
    struct NewProgram {
        /// a list of set_method parameters
        methods: Raw as "array",
        /// a list of set_timer parameters
        timers: Raw as "array",
        /// a list of set_trigger parameters
        triggers: Raw as "array",
        /// a list of set_route parameters
        routes: Raw as "array",
        /// a list of set_alias parameters
        aliases: Raw as "array",
        /// a list of set_device parameters
        devices: Raw as "array",
        /// true: remove definitions that are not in the lists
        replace: bool,
        /// true: only report what would change
        dry: bool,
        /// the time zone of Date in scripts; "" removes it
        zone: Option<String>,
    }
}

/// A definition that was stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Defined {
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The result of `set_program`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ProgramDiff {
    pub added: Vec<String>,
    pub changed: Vec<String>,
    pub removed: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

async fn set_method(
    service: &Service,
    params: NewMethod,
    context: &CallContext,
) -> Outcome<Defined> {
    if params.code.is_empty() {
        let Named { name } = remove(service, Kind::Method, &params.name.0, context).await?;
        return Ok(Defined {
            name,
            warning: None,
        });
    }
    set(service, || define::method(params), context).await
}

async fn remove_method(service: &Service, params: OfName, context: &CallContext) -> Outcome<Named> {
    remove(service, Kind::Method, &params.name, context).await
}

async fn set_timer(service: &Service, params: NewTimer, context: &CallContext) -> Outcome<Defined> {
    set(service, || define::timer(params), context).await
}

async fn remove_timer(service: &Service, params: OfName, context: &CallContext) -> Outcome<Named> {
    remove(service, Kind::Timer, &params.name, context).await
}

async fn set_trigger(
    service: &Service,
    params: NewTrigger,
    context: &CallContext,
) -> Outcome<Defined> {
    set(service, || define::trigger(params), context).await
}

async fn remove_trigger(
    service: &Service,
    params: OfName,
    context: &CallContext,
) -> Outcome<Named> {
    remove(service, Kind::Trigger, &params.name, context).await
}

async fn set_route(service: &Service, params: NewRoute, context: &CallContext) -> Outcome<Defined> {
    set(service, || define::route(params), context).await
}

async fn remove_route(service: &Service, params: OfRoute, context: &CallContext) -> Outcome<Named> {
    let program = service.env().program.borrow().clone();
    let name = params.name.filter(|it| !it.is_empty()).unwrap_or_else(|| {
        let (src, dest) = (
            params.src.unwrap_or_default(),
            params.dest.unwrap_or_default(),
        );
        let ends = define::route_name(&src, &dest);
        let mut routes = program.definitions().filter_map(|(_, it, _)| route_of(it));
        let route = routes.find(|it| define::route_name(&it.src, &it.dest) == ends);
        route.map_or(ends, |it| it.name.to_string())
    });
    remove(service, Kind::Route, &name, context).await
}

async fn set_alias(service: &Service, params: NewAlias, context: &CallContext) -> Outcome<Defined> {
    set(service, || define::alias(params), context).await
}

async fn remove_alias(service: &Service, params: OfName, context: &CallContext) -> Outcome<Named> {
    remove(service, Kind::Alias, &params.name, context).await
}

async fn set_device(
    service: &Service,
    params: NewDevice,
    context: &CallContext,
) -> Outcome<Defined> {
    set(service, || define::device(params), context).await
}

async fn remove_device(service: &Service, params: OfName, context: &CallContext) -> Outcome<Named> {
    remove(service, Kind::Device, &params.name, context).await
}

async fn set_program(
    service: &Service,
    params: NewProgram,
    context: &CallContext,
) -> Outcome<ProgramDiff> {
    let author = service.author(context)?;
    let mut draft: Vec<Draft> = Vec::new();
    let lists = [
        params.methods,
        params.timers,
        params.triggers,
        params.routes,
        params.aliases,
        params.devices,
    ];
    for ((kind, list, setter), entries) in LISTS.into_iter().zip(&lists) {
        let Some(entries) = entries.given() else {
            continue;
        };
        let entries: Vec<&RawValue> = serde_json::from_str(entries.text()).map_err(|_| {
            Failure::params(format!("parameter '{list}' must be a list of objects"))
        })?;
        let setter = service
            .table()
            .find(setter)
            .expect("each list has a method");
        for (index, entry) in entries.into_iter().enumerate() {
            let read =
                Args::of(setter, Json::from_raw(entry)).and_then(|args| define::read(kind, &args));
            let one = read.map_err(|failure| failure.in_entry(list, index + 1))?;
            check_new(&draft, &one)?;
            draft.push(one);
        }
    }
    let zone = params.zone;
    if let Some(zone) = zone.clone().filter(|zone| !zone.is_empty()) {
        draft.push(define::ring_zone(zone)?);
    }
    let (replace, dry) = (params.replace, params.dry);
    let program = service.env().program.borrow().clone();
    reconcile(&mut draft, &program, &service.env().cluster_name, replace)?;
    service.scripts().pin_devices(&mut draft).await;
    let (mut report, mut changes) = compare(&program, draft, replace);
    if zone.is_some_and(|zone| zone.is_empty()) && ring_zone(&program).is_some() {
        report.removed.push(ZONE.to_owned());
        changes.push((define::slot(Kind::Zone, ZONE), None));
    }
    for (_, draft) in changes
        .iter()
        .filter_map(|(slot, draft)| Some((slot, draft.as_ref()?)))
    {
        for check in &draft.check {
            let checked = check_code(service, check).await;
            checked.map_err(|failure| failure.about(&draft.slot.name))?;
        }
    }
    let changes = changes.into_iter().map(|(slot, draft)| match draft {
        Some(draft) => with_author(draft, author),
        None => (slot, None),
    });
    let changes: Vec<_> = changes.collect();
    if !changes.is_empty() && !dry {
        service.define(changes, context).await?;
    }
    Ok(report)
}

async fn set(
    service: &Service,
    parse: impl FnOnce() -> Outcome<Draft>,
    context: &CallContext,
) -> Outcome<Defined> {
    let author = service.author(context)?;
    let mut draft = parse()?;
    let program = service.env().program.borrow().clone();
    let is_new = program.get(draft.slot.shelf, &draft.slot.name).is_none();
    if is_new && matches!(draft.kind, Kind::Method | Kind::Alias) {
        check_new_name(&draft.slot.name, service.table())?;
    }
    let cluster = &service.env().cluster_name;
    reconcile(std::slice::from_mut(&mut draft), &program, cluster, false)?;
    service
        .scripts()
        .pin_devices(std::slice::from_mut(&mut draft))
        .await;
    for check in &draft.check {
        check_code(service, check).await?;
    }
    let (name, warning) = (draft.slot.name.clone(), service.scripts().warning(&draft));
    service
        .define(vec![with_author(draft, author)], context)
        .await?;
    Ok(Defined { name, warning })
}

async fn remove(
    service: &Service,
    kind: Kind,
    name: &str,
    context: &CallContext,
) -> Outcome<Named> {
    let (program, slot) = (
        service.env().program.borrow().clone(),
        define::slot(kind, name),
    );
    let found = program.get(slot.shelf, &slot.name);
    if found.is_none_or(|(definition, _)| definition.kind != kind) {
        let reason =
            format!("nothing of this kind is named '{name}'; list them with `roundel script list`");
        return Err(Failure::new(Code::NotFound, reason));
    }
    service.define(vec![(slot, None)], context).await?;
    Ok(Named { name: name.into() })
}

/// Compiles code in the engine, to check that it is valid.
async fn check_code(service: &Service, check: &Check) -> Result<(), Failure> {
    let (code, function) = match check {
        Check::Function(code, name) => (code.clone(), name.as_str()),
        Check::Expression(text) => {
            let code = format!("function it(params, result) {{ return (\n{text}\n); }}");
            (code.into(), "it")
        }
    };
    let job = Job {
        realm: None,
        code,
        function: Some(function.into()),
        params: "null".into(),
        event: "null".into(),
        me: service.shared.me.clone(),
        time_max: CHECK_TIME_MAX,
        within: None,
    };
    let job_result = service.env().engine.check(job, Arc::new(StubHost)).await;
    let compile = |reason, line| failure(&Fault::Compile { reason, line }, None);
    match job_result.result {
        Ok(_) => Ok(()),
        Err(fault @ (Fault::Engine(_) | Fault::Busy)) => Err(failure(&fault, None)),
        Err(Fault::Compile { reason, line } | Fault::Thrown { reason, line, .. }) => {
            Err(compile(reason, line))
        }
        Err(other) => Err(compile(other.to_string(), None)),
    }
}

/// A host that returns empty results to code that makes calls while it is only being checked.
struct StubHost;

impl roundel_script::Host for StubHost {
    fn ask(&self, _: RunId, _: HostCall) -> BoxFuture<'_, HostReply> {
        let null_result = r#"{"value":null,"items":[],"next":null}"#;
        Box::pin(async move { Ok(null_result.to_owned()) })
    }

    fn print(&self, _: String) {}
}

/// Converts a draft into a definition with its author.
fn with_author(draft: Draft, author: Author) -> (Slot, Option<Definition>) {
    let definition = Definition {
        kind: draft.kind,
        author,
        text: draft.text,
        duty: draft.schedule,
    };
    (draft.slot, Some(definition))
}

/// Checks that `one` may be set together with the other drafts.
fn check_new(draft: &[Draft], one: &Draft) -> Result<(), Failure> {
    if draft.len() >= limit::DEFINED_NAMES_MAX {
        let most = limit::DEFINITIONS_MAX;
        return Err(Failure::params(format!(
            "a program is limited to {most} definitions; leave some out"
        )));
    }
    match draft.iter().any(|it| it.slot == one.slot) {
        true => Err(Failure::params(format!(
            "'{}' is defined twice; leave one out",
            one.slot.name
        ))),
        false => Ok(()),
    }
}

/// Returns the differences between the drafts and the stored program.
fn compare(
    program: &Program,
    draft: Vec<Draft>,
    replace: bool,
) -> (ProgramDiff, Vec<(Slot, Option<Draft>)>) {
    let mut report = ProgramDiff::default();
    let mut changes = Vec::new();
    let given: Vec<Slot> = draft.iter().map(|it| it.slot.clone()).collect();
    for draft in draft {
        let slot = draft.slot.clone();
        match program.get(slot.shelf, &slot.name) {
            Some((stored, _)) if stored.text == draft.text && stored.kind == draft.kind => continue,
            Some(_) => report.changed.push(slot.name.clone()),
            None => report.added.push(slot.name.clone()),
        }
        let warning = schedule::warning(draft.kind, &draft.text, program);
        report
            .warnings
            .extend(warning.map(|it| format!("{}: {it}", slot.name)));
        changes.push((slot, Some(draft)));
    }
    if replace {
        // Settings are in none of the lists, so they stay.
        let is_dropped = |slot: &Slot| slot.shelf != Namespace::Setting && !given.contains(slot);
        for (slot, ..) in program.definitions().filter(|(slot, ..)| is_dropped(slot)) {
            report.removed.push(slot.name.clone());
            changes.push((slot.clone(), None));
        }
    }
    (report, changes)
}

/// Removes a token, a webhook or a link.
pub(super) async fn revoke<T: Setting>(
    service: &Service,
    name: &str,
    context: &CallContext,
) -> Outcome<Named> {
    if !service.settings().has::<T>(name) {
        let reason = format!(
            "nothing of this kind is named '{name}'; list them with `roundel call \
                 get_credentials`"
        );
        return Err(Failure::new(Code::NotFound, reason));
    }
    service
        .settings()
        .remove::<T>(name, context.dry.is_some())
        .await?;
    Ok(Named { name: name.into() })
}
