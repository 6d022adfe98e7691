//! Implements the methods that define, list and run code.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use roundel_base::access::{Access, Caller, Scope};
use roundel_base::call::{CallError, Reply};
use roundel_base::limit;
use roundel_base::program::{Author, Authority, Definition, Kind, Namespace, Program, Slot};
use roundel_base::sync::lock;
use roundel_script::{BoxFuture, Fault, HostCall, HostReply, Job, RunId};
use roundel_wire::jsonrpc::{Code, Json};

use super::catalog::{Hook, ListedToken, ZONE, ring_zone};
use super::define::{self, Check, Draft, code, flag, timeout};
use super::log::{Line, Run, lasts};
use super::name::check_name_available;
use super::reconcile::{reconcile, route_of};
use super::run::{JOB, Work, failure};
use super::schedule;
use crate::context::CallContext;
use crate::method::{Args, Outcome, ProgramMethod};
use crate::registry::{Registry, RegistryEntry};
use crate::{Failure, Service};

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

/// A host that returns empty results to code that makes calls while it is only being checked.
struct StubHost;

impl roundel_script::Host for StubHost {
    fn ask(&self, _: RunId, _: HostCall) -> BoxFuture<'_, HostReply> {
        let null_result = r#"{"value":null,"items":[],"next":null}"#;
        Box::pin(async move { Ok(null_result.to_owned()) })
    }

    fn print(&self, _: String) {}
}

pub fn to_json(value: &impl Serialize) -> Outcome {
    to_raw_value(value).map_err(|error| Failure::new(Code::InternalError, error.to_string()))
}

fn null_result() -> Outcome {
    Ok(RawValue::NULL.to_owned())
}

#[derive(Default, Serialize)]
struct ProgramDiff {
    added: Vec<String>,
    changed: Vec<String>,
    removed: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct LogPage {
    runs: Vec<Run>,
    lines: Vec<Line>,
    next: u64,
}

impl Service {
    /// Runs a method of `method/program.rs`.
    pub(crate) fn run_program_method<'a>(
        &'a self,
        op: ProgramMethod,
        args: &'a Args<'a>,
        context: &'a CallContext,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            match op {
                ProgramMethod::Set(Kind::Method)
                    if args.text_of("code")?.is_some_and(|it| it.is_empty()) =>
                {
                    self.remove_definition(Kind::Method, args, context).await
                }
                ProgramMethod::Set(kind) => self.set_definition(kind, args, context).await,
                ProgramMethod::Remove(kind) => self.remove_definition(kind, args, context).await,
                ProgramMethod::SetProgram => self.set_program(args, context).await,
                ProgramMethod::GetProgram => self.get_program().await,
                ProgramMethod::ExportProgram => self.export_program(),
                ProgramMethod::PostJob => self.post_job(args, context).await,
                ProgramMethod::Log => {
                    let after = args.number("after", 0, u64::MAX)?.unwrap_or_default();
                    let name = args.text_of("name")?;
                    let log = &self.scripts().log;
                    let (runs, lines, next) = log.after(name.as_deref(), after);
                    let (runs, lines) = match flag(args, "last")? {
                        true => (lasts(runs), Vec::new()),
                        false => (runs, lines),
                    };
                    to_json(&LogPage { runs, lines, next })
                }
                ProgramMethod::SetDelay => to_json(&self.set_delay(args, context).await?),
                ProgramMethod::RemoveDelay => to_json(&self.remove_delay(args, context).await?),
                ProgramMethod::GetDelays => to_json(&self.get_delays(context).await?),
                ProgramMethod::CreateToken => self.create_token(args, context).await,
                ProgramMethod::CreateHook => self.create_hook(args, context).await,
                ProgramMethod::GetCredentials => self.get_credentials().await,
                ProgramMethod::EndShares => self.end_shares(context).await,
                ProgramMethod::ExportKey => self.export_key(),
                ProgramMethod::SetLabel => self.set_label(args, context).await,
                ProgramMethod::MakeS3Key => self.make_s3_key(args, context).await,
                ProgramMethod::ListS3Keys => self.list_s3_keys(context).await,
                ProgramMethod::RemoveS3Key => self.remove_s3_key(args, context).await,
                ProgramMethod::SetCertificate => self.set_certificate(args, context).await,
                ProgramMethod::GetCertificate => self.get_certificate(),
                ProgramMethod::RemoveCertificate => self.remove_certificate(context).await,
                ProgramMethod::SetRegistry => self.set_registry(args, context),
                ProgramMethod::GetRegistry => self.get_registry(args, context),
                ProgramMethod::RemoveRegistry => {
                    let key = args.text_of("key")?.unwrap_or_default();
                    match self.with_registry(context, |it| it.remove(&key)) {
                        true => null_result(),
                        false => Err(registry_key_not_found()),
                    }
                }
            }
        })
    }

    /// Calls `work` with the board's registry or, in a dry run, with a copy made at first use.
    fn with_registry<T>(&self, context: &CallContext, work: impl FnOnce(&mut Registry) -> T) -> T {
        let mut real = lock(&self.scripts().registry);
        match &context.dry {
            Some(dry) => work(lock(&dry.registry).get_or_insert_with(|| real.clone())),
            None => work(&mut real),
        }
    }

    fn set_registry(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let key = args.text_of("key")?.unwrap_or_default();
        let value = args.raw("value").or(args.raw("val"));
        let entry = RegistryEntry {
            value: value.unwrap_or(Json::NULL).to_raw(),
            wall_ms: self.now().wall.0,
            lamport: self.clock().now(),
        };
        match self.with_registry(context, |it| it.set(&key, entry)) {
            true => null_result(),
            false => Err(Failure::new(
                Code::TooLarge,
                "the registry is full (1 MiB); remove something, or use put",
            )),
        }
    }

    fn get_registry(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        #[derive(Serialize)]
        struct Row<'a> {
            key: &'a str,
            value: &'a RawValue,
            val: &'a RawValue,
            ts: u64,
            lts: u64,
        }
        let key = args.text_of("key")?.unwrap_or_default();
        let entry = self
            .with_registry(context, |it| it.get(&key))
            .ok_or_else(registry_key_not_found)?;
        to_json(&Row {
            key: &key,
            value: &entry.value,
            val: &entry.value,
            ts: entry.wall_ms / 1_000,
            lts: entry.lamport,
        })
    }

    /// Checks that a caller may submit code: it must be authenticated, and the ring must have a
    /// cluster key.
    ///
    /// # Errors
    /// -32002 with the next step.
    pub(super) fn authorize_code(&self, context: &CallContext) -> Result<(), Failure> {
        let refuse = |reason| Err(Failure::new(Code::Unauthorized, reason));
        if self.keys().access == Access::Open {
            return refuse(
                "an open cluster runs no scripts, since anybody could submit them; give it a \
                 cluster key",
            );
        }
        match context.caller {
            Caller::Stranger { .. } => refuse(
                "only authenticated clients may submit code; use --key FILE or a token, or run \
                 the command with `sudo` on the board itself",
            ),
            caller if self.granted_scope(caller) < Scope::Write => {
                refuse("submitting code requires the scope 'write'; use another token")
            }
            _ => Ok(()),
        }
    }

    async fn post_job(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        self.authorize_code(context)?;
        let params = args.raw("params").unwrap_or(Json::NULL);
        let work = Work {
            name: JOB.into(),
            realm: None,
            code: code(args)?,
            function: None,
            params: params.text().to_owned(),
            time_max: Duration::from_millis(timeout(args)?),
            parallel: true,
            rights: self.rights(context.caller),
        };
        self.run_work(work, context.clone()).await
    }

    pub(crate) fn author(&self, context: &CallContext) -> Result<Author, Failure> {
        let refuse = |reason| Err(Failure::new(Code::Unauthorized, reason));
        let keys = self.keys();
        let key = match (&keys.access, &keys.keyring) {
            (Access::Keyed, Some(keyring)) => keyring.current.kid().0,
            (Access::Provisional | Access::Closed, _) => return Err(Failure::unconfirmed()),
            _ => {
                return refuse(
                    "an open cluster has no scripts, since anybody could define them; give it a \
                     cluster key",
                );
            }
        };
        let by = match context.caller {
            Caller::Owner => Authority::Owner,
            Caller::Member => Authority::Key,
            Caller::Token(_) | Caller::Limited(..) => Authority::Token,
            Caller::Loopback(_) => Authority::Loopback,
            Caller::Relayed(_) | Caller::Site(_) | Caller::Script(_) | Caller::Stranger { .. } => {
                Authority::Relayed
            }
        };
        Ok(Author {
            by,
            key,
            board: self.env().id,
        })
    }

    /// Compiles code in the engine, to check that it is valid.
    async fn check_code(&self, check: &Check) -> Result<(), Failure> {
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
            me: self.shared.me.clone(),
            time_max: CHECK_TIME_MAX,
            within: None,
        };
        let job_result = self.env().engine.check(job, Arc::new(StubHost)).await;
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

    /// Changes the program, and raises the events for its methods. A dry run does neither.
    pub async fn define(
        &self,
        changes: Vec<(Slot, Option<Definition>)>,
        context: &CallContext,
    ) -> Result<(), Failure> {
        if context.dry.is_some() {
            return Ok(());
        }
        let program = self.env().program.borrow().clone();
        let mut events = Vec::new();
        for (slot, new) in &changes {
            let old = program.get(slot.shelf, &slot.name).map(|(it, _)| it.kind);
            match (old, new.as_ref().map(|it| it.kind)) {
                (Some(Kind::Method), Some(Kind::Method)) => events.push("method_updated"),
                (_, Some(Kind::Method)) => events.push("method_added"),
                (Some(Kind::Method), _) => events.push("method_removed"),
                _ => {}
            }
        }
        let Reply::Done = self.secrets().define(changes).await? else {
            return Err(
                CallError::Internal("the board returned an unexpected result".into()).into(),
            );
        };
        for event in events {
            self.raise_event(event, None, 0).await;
        }
        Ok(())
    }

    async fn set_definition(&self, kind: Kind, args: &Args<'_>, context: &CallContext) -> Outcome {
        let author = self.author(context)?;
        let mut draft = define::read(kind, args)?;
        let program = self.env().program.borrow().clone();
        let is_new = program.get(draft.slot.shelf, &draft.slot.name).is_none();
        if is_new && matches!(kind, Kind::Method | Kind::Alias) {
            check_name_available(&draft.slot.name, self.table())?;
        }
        let cluster = &self.env().cluster_name;
        reconcile(std::slice::from_mut(&mut draft), &program, cluster, false)?;
        self.pin_devices(std::slice::from_mut(&mut draft)).await;
        for check in &draft.check {
            self.check_code(check).await?;
        }
        let name = draft.slot.name.clone();
        let mut report = serde_json::json!({ "name": name });
        if let Some(warning) = self.warning(&draft) {
            report["warning"] = warning.into();
        }
        self.define(vec![with_author(draft, author)], context)
            .await?;
        to_json(&report)
    }

    /// Returns the change of the program that stores `members` in a slot.
    pub fn definition_change(
        &self,
        (kind, slot): (Kind, Slot),
        members: &impl Serialize,
        context: &CallContext,
    ) -> Result<(Slot, Option<Definition>), Failure> {
        self.check_confirmed()?;
        let definition = Definition {
            kind,
            author: self.author(context)?,
            text: to_json(members)?.get().to_owned(),
            duty: None,
        };
        Ok((slot, Some(definition)))
    }

    async fn remove_definition(
        &self,
        kind: Kind,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Outcome {
        let program = self.env().program.borrow().clone();
        let mut name = args.text_of("name")?.unwrap_or_default().into_owned();
        if kind == Kind::Token {
            return self.revoke::<ListedToken>(&name, context).await;
        } else if kind == Kind::Hook {
            return self.revoke::<Hook>(&name, context).await;
        } else if kind == Kind::Route && name.is_empty() {
            let part = |name| Ok::<_, Failure>(args.text_of(name)?.unwrap_or_default());
            let ends = define::route_name(&part("src")?, &part("dest")?);
            let mut routes = program.definitions().filter_map(|(_, it, _)| route_of(it));
            let route = routes.find(|it| define::route_name(&it.src, &it.dest) == ends);
            name = route.map_or(ends, |it| it.name.to_string());
        }
        let slot = define::slot(kind, &name);
        let found = program.get(slot.shelf, &slot.name);
        if found.is_none_or(|(definition, _)| definition.kind != kind) {
            let reason = format!(
                "nothing of this kind is named '{name}'; list them with `roundel script list`"
            );
            return Err(Failure::new(Code::NotFound, reason));
        }
        self.define(vec![(slot, None)], context).await?;
        to_json(&serde_json::json!({ "name": name }))
    }

    async fn set_program(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let author = self.author(context)?;
        let mut draft: Vec<Draft> = Vec::new();
        for (kind, list, setter) in LISTS {
            let Some(entries) = args.raw(list).filter(|value| !value.is_null()) else {
                continue;
            };
            let entries: Vec<&RawValue> = serde_json::from_str(entries.text()).map_err(|_| {
                Failure::params(format!("parameter '{list}' must be a list of objects"))
            })?;
            let setter = self.table().find(setter).expect("each list has a method");
            for (index, entry) in entries.into_iter().enumerate() {
                let read = Args::of(setter, Json::from_raw(entry))
                    .and_then(|args| define::read(kind, &args));
                let one = read.map_err(|failure| failure.in_entry(list, index + 1))?;
                check_new(&draft, &one)?;
                draft.push(one);
            }
        }
        let zone = args.text_of("zone")?;
        if zone.as_ref().is_some_and(|zone| !zone.is_empty()) {
            draft.push(define::read(Kind::Zone, args)?);
        }
        let (replace, dry) = (flag(args, "replace")?, flag(args, "dry")?);
        let program = self.env().program.borrow().clone();
        reconcile(&mut draft, &program, &self.env().cluster_name, replace)?;
        self.pin_devices(&mut draft).await;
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
                let checked = self.check_code(check).await;
                checked.map_err(|failure| failure.about(&draft.slot.name))?;
            }
        }
        let changes = changes.into_iter().map(|(slot, draft)| match draft {
            Some(draft) => with_author(draft, author),
            None => (slot, None),
        });
        let changes: Vec<_> = changes.collect();
        if !changes.is_empty() && !dry {
            self.define(changes, context).await?;
        }
        to_json(&report)
    }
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

fn registry_key_not_found() -> Failure {
    let reason = "this board's registry has no such key; the registry is cleared on every restart";
    Failure::new(Code::NotFound, reason)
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
