//! Carries out the methods that define, show and run code.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use roundel_base::access::{Access, Caller, Scope};
use roundel_base::call::{Call, CallError, Reply};
use roundel_base::limit;
use roundel_base::program::{Author, By, Definition, Kind, Program, Shelf, Slot};
use roundel_base::sync::lock;
use roundel_proto::program::new_feature;
use roundel_script::{Answered, Asked, Fault, Job, Later, RunId};
use roundel_wire::jsonrpc::{Code, Json};

use super::book::{ZONE, ring_zone};
use super::define::{self, Check, Made, code, flag, timeout};
use super::fit::{fit, route_of, unpaused};
use super::log::{Line, Run, lasts};
use super::run::{JOB, Work, failure};
use super::schedule;
use crate::asker::Asker;
use crate::method::{Args, Outcome, Verb};
use crate::registry::{Kept, Registry};
use crate::{Backend, Failure, Service};

/// Code has so long to be compiled, and to define its functions.
const CHECK_TIME_MAX: Duration = Duration::from_millis(500);

/// The lists of a program, as Round's files name them, and the method that reads their entries.
pub(super) const LISTS: [(Kind, &str, &str); 6] = [
    (Kind::Method, "methods", "set_method"),
    (Kind::Timer, "timers", "set_timer"),
    (Kind::Trigger, "triggers", "set_trigger"),
    (Kind::Route, "routes", "set_route"),
    (Kind::Alias, "aliases", "set_alias"),
    (Kind::Device, "devices", "set_device"),
];

/// Answers code that asks for something while it is only compiled.
struct Nobody;

impl roundel_script::Host for Nobody {
    fn ask(&self, _: RunId, _: Asked) -> Later<'_, Answered> {
        let nothing = r#"{"value":null,"items":[],"next":null}"#;
        Box::pin(async move { Ok(nothing.to_owned()) })
    }

    fn print(&self, _: String) {}
}

fn written(value: &impl Serialize) -> Outcome {
    to_raw_value(value).map_err(|error| Failure::new(Code::InternalError, error.to_string()))
}

fn nothing() -> Outcome {
    Ok(RawValue::NULL.to_owned())
}

#[derive(Default, Serialize)]
struct Changed {
    added: Vec<String>,
    changed: Vec<String>,
    removed: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct Logged {
    runs: Vec<Run>,
    lines: Vec<Line>,
    next: u64,
}

impl<B: Backend> Service<B> {
    /// Carries out a method of `method/program.rs`.
    pub(crate) fn run_verb<'a>(
        &'a self,
        verb: Verb,
        args: &'a Args<'a>,
        asker: &'a Asker,
    ) -> Later<'a, Outcome> {
        Box::pin(async move {
            match verb {
                Verb::Set(Kind::Method)
                    if args.text_of("code")?.is_some_and(|it| it.is_empty()) =>
                {
                    self.remove_definition(Kind::Method, args, asker).await
                }
                Verb::Set(kind) => self.set_definition(kind, args, asker).await,
                Verb::Remove(kind) => self.remove_definition(kind, args, asker).await,
                Verb::SetProgram => self.set_program(args, asker).await,
                Verb::GetProgram => self.get_program().await,
                Verb::ExportProgram => self.export_program(),
                Verb::PostJob => self.post_job(args, asker).await,
                Verb::Log => {
                    let after = args.number("after", 0, u64::MAX)?.unwrap_or_default();
                    let name = args.text_of("name")?;
                    let log = &self.desk().log;
                    let (runs, lines, next) = log.after(name.as_deref(), after);
                    let (runs, lines) = match flag(args, "last")? {
                        true => (lasts(runs), Vec::new()),
                        false => (runs, lines),
                    };
                    written(&Logged { runs, lines, next })
                }
                Verb::SetDelay => written(&self.set_delay(args, asker).await?),
                Verb::RemoveDelay => written(&self.remove_delay(args, asker).await?),
                Verb::GetDelays => written(&self.get_delays(asker).await?),
                Verb::SetRegistry => self.set_registry(args, asker),
                Verb::GetRegistry => self.get_registry(args, asker),
                Verb::RemoveRegistry => {
                    let key = args.text_of("key")?.unwrap_or_default();
                    match self.with_registry(asker, |it| it.remove(&key)) {
                        true => nothing(),
                        false => Err(no_registry()),
                    }
                }
            }
        })
    }

    /// The board's registry; for a dry run a copy, made at its first use.
    fn with_registry<T>(&self, asker: &Asker, work: impl FnOnce(&mut Registry) -> T) -> T {
        let mut real = lock(&self.desk().registry);
        match &asker.dry {
            Some(dry) => work(lock(&dry.registry).get_or_insert_with(|| real.clone())),
            None => work(&mut real),
        }
    }

    fn set_registry(&self, args: &Args<'_>, asker: &Asker) -> Outcome {
        let key = args.text_of("key")?.unwrap_or_default();
        let value = args.raw("value").or(args.raw("val"));
        let kept = Kept {
            value: value.unwrap_or(Json::NULL).to_raw(),
            wall_ms: self.now().wall.0,
            lamport: self.clock().now(),
        };
        match self.with_registry(asker, |it| it.set(&key, kept)) {
            true => nothing(),
            false => Err(Failure::new(
                Code::TooLarge,
                "the registry has 1 MiB of memory and is full; remove something, or use put",
            )),
        }
    }

    fn get_registry(&self, args: &Args<'_>, asker: &Asker) -> Outcome {
        #[derive(Serialize)]
        struct Row<'a> {
            key: &'a str,
            value: &'a RawValue,
            val: &'a RawValue,
            ts: u64,
            lts: u64,
        }
        let key = args.text_of("key")?.unwrap_or_default();
        let kept = self
            .with_registry(asker, |it| it.get(&key))
            .ok_or_else(no_registry)?;
        written(&Row {
            key: &key,
            value: &kept.value,
            val: &kept.value,
            ts: kept.wall_ms / 1_000,
            lts: kept.lamport,
        })
    }

    /// Code may be brought by whoever has proved who it is, to a ring that has a key.
    ///
    /// # Errors
    /// -32002 with the next step.
    pub(super) fn may_bring_code(&self, asker: &Asker) -> Result<(), Failure> {
        let refuse = |reason| Err(Failure::new(Code::Unauthorized, reason));
        if self.keys().access == Access::Open {
            return refuse(
                "an open cluster runs no scripts, since anybody could bring some; give it a key",
            );
        }
        match asker.caller {
            Caller::Stranger { .. } => refuse(
                "code is taken from those alone who prove who they are; use --key FILE or a \
                 token, or ask on the board itself",
            ),
            caller if self.granted(caller) < Scope::Write => {
                refuse("code is taken from callers with the scope 'write'; use another token")
            }
            _ => Ok(()),
        }
    }

    async fn post_job(&self, args: &Args<'_>, asker: &Asker) -> Outcome {
        self.may_bring_code(asker)?;
        let params = args.raw("params").unwrap_or(Json::NULL);
        let work = Work {
            name: JOB.into(),
            realm: None,
            code: code(args)?,
            function: None,
            params: params.text().to_owned(),
            time_max: Duration::from_millis(timeout(args)?),
            parallel: true,
            rights: self.rights(asker.caller),
        };
        self.run_work(work, asker.clone()).await
    }

    pub(super) fn author(&self, asker: &Asker) -> Result<Author, Failure> {
        let refuse = |reason| Err(Failure::new(Code::Unauthorized, reason));
        let keys = self.keys();
        let key = match (&keys.access, &keys.keyring) {
            (Access::Keyed, Some(keyring)) => keyring.current.kid().0,
            (Access::Provisional, _) => {
                return refuse(
                    "confirm the ring first, with `roundel key confirm`: until then somebody who \
                     slipped in could leave scripts behind",
                );
            }
            _ => {
                return refuse(
                    "an open cluster has no scripts, since anybody could define some; give it a \
                     key",
                );
            }
        };
        let by = match asker.caller {
            Caller::Owner => By::Owner,
            Caller::Member => By::Key,
            Caller::Token(_) => By::Token,
            Caller::Loopback(_) => By::Loopback,
            Caller::Relayed(_) | Caller::Script(_) | Caller::Stranger { .. } => By::Relayed,
        };
        Ok(Author {
            by,
            key,
            board: self.facts().id,
        })
    }

    /// Has an engine find code good.
    async fn check(&self, check: &Check) -> Result<(), Failure> {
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
        let ran = self.facts().engine.check(job, Arc::new(Nobody)).await;
        let compile = |reason, line| failure(&Fault::Compile { reason, line }, None);
        match ran.result {
            Ok(_) => Ok(()),
            Err(fault @ (Fault::Engine(_) | Fault::Busy)) => Err(failure(&fault, None)),
            Err(Fault::Compile { reason, line } | Fault::Thrown { reason, line, .. }) => {
                Err(compile(reason, line))
            }
            Err(other) => Err(compile(other.to_string(), None)),
        }
    }

    /// Changes the program, and raises the events of its methods. A dry run does neither.
    async fn define(
        &self,
        changes: Vec<(Slot, Option<Definition>)>,
        asker: &Asker,
    ) -> Result<(), Failure> {
        self.check_boards_can_run(&changes).await?;
        if asker.dry.is_some() {
            return Ok(());
        }
        let program = self.facts().program.borrow().clone();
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
        let Reply::Done = self.board.call(Call::Define(changes)).await? else {
            return Err(CallError::Internal("the board answered no word".into()).into());
        };
        for event in events {
            self.note_event(event, None, 0).await;
        }
        Ok(())
    }

    /// Refuses a definition that needs protocol 5 while a member, online or not, lacks it. One
    /// that is only paused or resumed is in the program already, and passes.
    async fn check_boards_can_run(
        &self,
        changes: &[(Slot, Option<Definition>)],
    ) -> Result<(), Failure> {
        let program = self.facts().program.borrow().clone();
        let found = changes.iter().find_map(|(slot, new)| {
            let new = new.as_ref()?;
            let old = program.get(slot.shelf, &slot.name);
            let is_same = old.is_some_and(|(old, _)| unpaused(&old.text) == unpaused(&new.text));
            Some((&slot.name, new_feature(new).filter(|_| !is_same)?))
        });
        let Some((name, feature)) = found else {
            return Ok(());
        };
        let overview = self.overview().await?;
        let outdated: Vec<_> = overview.outdated.iter().map(ToString::to_string).collect();
        if outdated.is_empty() {
            return Ok(());
        }
        Err(Failure::params(format!(
            "'{name}' uses {feature}, which the older software on {} cannot run; update or remove \
             those boards, and try again",
            outdated.join(", ")
        )))
    }

    async fn set_definition(&self, kind: Kind, args: &Args<'_>, asker: &Asker) -> Outcome {
        let author = self.author(asker)?;
        let mut made = define::read(kind, args, self.table())?;
        let program = self.facts().program.borrow().clone();
        let cluster = &self.facts().cluster_name;
        fit(std::slice::from_mut(&mut made), &program, cluster, false)?;
        self.pin_devices(std::slice::from_mut(&mut made)).await;
        for check in &made.check {
            self.check(check).await?;
        }
        let name = made.slot.name.clone();
        let mut told = serde_json::json!({ "name": name });
        if let Some(warning) = self.warning(&made) {
            told["warning"] = warning.into();
        }
        self.define(vec![signed(made, author)], asker).await?;
        written(&told)
    }

    async fn remove_definition(&self, kind: Kind, args: &Args<'_>, asker: &Asker) -> Outcome {
        let program = self.facts().program.borrow().clone();
        let mut name = args.text_of("name")?.unwrap_or_default().into_owned();
        if kind == Kind::Route && name.is_empty() {
            let part = |name| Ok::<_, Failure>(args.text_of(name)?.unwrap_or_default());
            let ends = define::route_name(&part("src")?, &part("dest")?);
            let mut routes = program.definitions().filter_map(|(_, it, _)| route_of(it));
            let route = routes.find(|it| define::route_name(&it.src, &it.dest) == ends);
            name = route.map_or(ends, |it| it.name.to_string());
        }
        let slot = define::slot(kind, &name);
        let found = program.get(slot.shelf, &name);
        if found.is_none_or(|(definition, _)| definition.kind != kind) {
            return Err(Failure::new(
                Code::NotFound,
                format!(
                    "nothing of this kind is named '{name}'; list them with `roundel script list`"
                ),
            ));
        }
        self.define(vec![(slot, None)], asker).await?;
        written(&serde_json::json!({ "name": name }))
    }

    async fn set_program(&self, args: &Args<'_>, asker: &Asker) -> Outcome {
        let author = self.author(asker)?;
        let mut made: Vec<Made> = Vec::new();
        for (kind, list, setter) in LISTS {
            let Some(entries) = args.raw(list).filter(|value| !value.is_null()) else {
                continue;
            };
            let entries: Vec<&RawValue> = serde_json::from_str(entries.text())
                .map_err(|_| Failure::params(format!("parameter '{list}' is a list of objects")))?;
            let setter = self.table().find(setter).expect("each list has a method");
            for (index, entry) in entries.into_iter().enumerate() {
                let read = Args::of(setter, Json::from_raw(entry))
                    .and_then(|args| define::read(kind, &args, self.table()));
                let one = read.map_err(|failure| failure.within(list, index + 1))?;
                check_new(&made, &one)?;
                made.push(one);
            }
        }
        let zone = args.text_of("zone")?;
        if zone.as_ref().is_some_and(|zone| !zone.is_empty()) {
            made.push(define::read(Kind::Zone, args, self.table())?);
        }
        let (replace, dry) = (flag(args, "replace")?, flag(args, "dry")?);
        let program = self.facts().program.borrow().clone();
        fit(&mut made, &program, &self.facts().cluster_name, replace)?;
        self.pin_devices(&mut made).await;
        let (mut told, mut changes) = compare(&program, made, replace);
        if zone.is_some_and(|zone| zone.is_empty()) && ring_zone(&program).is_some() {
            told.removed.push(ZONE.to_owned());
            changes.push((define::slot(Kind::Zone, ZONE), None));
        }
        for (_, made) in changes
            .iter()
            .filter_map(|(slot, made)| Some((slot, made.as_ref()?)))
        {
            for check in &made.check {
                let checked = self.check(check).await;
                checked.map_err(|failure| failure.about(&made.slot.name))?;
            }
        }
        let changes = changes.into_iter().map(|(slot, made)| match made {
            Some(made) => signed(made, author),
            None => (slot, None),
        });
        let changes: Vec<_> = changes.collect();
        if !changes.is_empty() && !dry {
            self.define(changes, asker).await?;
        }
        written(&told)
    }
}

/// A definition with its author.
fn signed(made: Made, author: Author) -> (Slot, Option<Definition>) {
    let definition = Definition {
        kind: made.kind,
        author,
        text: made.text,
        duty: made.duty,
    };
    (made.slot, Some(definition))
}

fn no_registry() -> Failure {
    let reason = "this board's registry has no such key; it forgets all when it starts";
    Failure::new(Code::NotFound, reason)
}

/// One more definition may be set together with these.
fn check_new(made: &[Made], one: &Made) -> Result<(), Failure> {
    if made.len() >= limit::DEFINED_NAMES_MAX {
        let most = limit::DEFINITIONS_MAX;
        return Err(Failure::params(format!(
            "a program has {most} definitions; leave some out"
        )));
    }
    match made.iter().any(|it| it.slot == one.slot) {
        true => Err(Failure::params(format!(
            "'{}' is defined twice; leave one out",
            one.slot.name
        ))),
        false => Ok(()),
    }
}

/// What differs from the program that is there.
fn compare(
    program: &Program,
    made: Vec<Made>,
    replace: bool,
) -> (Changed, Vec<(Slot, Option<Made>)>) {
    let mut told = Changed::default();
    let mut changes = Vec::new();
    let given: Vec<Slot> = made.iter().map(|it| it.slot.clone()).collect();
    for made in made {
        let slot = made.slot.clone();
        match program.get(slot.shelf, &slot.name) {
            Some((there, _)) if there.text == made.text && there.kind == made.kind => continue,
            Some(_) => told.changed.push(slot.name.clone()),
            None => told.added.push(slot.name.clone()),
        }
        let warning = schedule::warning(made.kind, &made.text, program);
        told.warnings
            .extend(warning.map(|it| format!("{}: {it}", slot.name)));
        changes.push((slot, Some(made)));
    }
    if replace {
        // The zone is in none of the lists, so it stays unless it is given.
        let is_dropped = |slot: &Slot| slot.shelf != Shelf::Setting && !given.contains(slot);
        for (slot, ..) in program.definitions().filter(|(slot, ..)| is_dropped(slot)) {
            told.removed.push(slot.name.clone());
            changes.push((slot.clone(), None));
        }
    }
    (told, changes)
}
