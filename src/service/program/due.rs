//! What runs by itself: timers, triggers and delays that are due on this board, and events.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::value::RawValue;
use serde_json::{Value as Tree, json};

use roundel_base::call::{Call, Consistency, Reply};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::program::occasion::{Cause, Change, Ended, Incident, Mishap, Occasion};
use roundel_base::program::{Split, delay};
use roundel_base::sync::lock;
use roundel_base::version::Version;
use roundel_script::queue::Source;
use roundel_wire::jsonrpc::{Code, Json, Request};

use super::Target;
use super::book::{Job, Script};
use super::delay::job_of;
use super::log::{End, RunOutcome};
use super::route::params_of;
use crate::asker::{Asker, Attempt};
use crate::cause::{RunCause, RunEvent};
use crate::method::Outcome;
use crate::race;
use crate::{Backend, Failure, Service};

/// What runs before a board leaves has so long.
const LEAVING_TIME: Duration = Duration::from_millis(500);

/// A value as a function sees it: bytes are given in base64.
fn tree_of(value: &Value) -> Option<Tree> {
    use base64::Engine;
    match value {
        Value::Json(json) => serde_json::from_slice(json).ok(),
        Value::Binary(bytes) => Some(
            base64::engine::general_purpose::STANDARD
                .encode(bytes)
                .into(),
        ),
    }
}

/// Whether a run waits until it can begin. A timer's firing goes to the next board, or is skipped.
fn can_wait(cause: &Cause) -> bool {
    !matches!(cause, Cause::Timer { .. })
}

/// The outcome and the reason that the record has.
fn mishap_words(mishap: Mishap) -> (RunOutcome, String) {
    let skipped = |reason: &str| (RunOutcome::Skipped, reason.to_owned());
    match mishap {
        Mishap::Overlap => skipped("the run before it had not ended"),
        Mishap::Full => skipped("the trigger's queue was full"),
        Mishap::Postponed => (
            RunOutcome::Postponed,
            "its method is paused, busy, or has used this minute's processor time, writes or \
             requests"
                .to_owned(),
        ),
        Mishap::Circle => skipped("8 runs have led to this one: they set off each other"),
        Mishap::Minority => skipped("it needs most of the boards, and too few are there"),
        Mishap::Interrupted(id) => (
            RunOutcome::Interrupted,
            format!("board {} had begun it, and is gone", id.short()),
        ),
        Mishap::Split(id) => {
            let id = id.short();
            (
                RunOutcome::Split,
                format!("it ran here while board {id} was cut off, and maybe there too"),
            )
        }
    }
}

/// The name under which direct writes are counted. Any run can make up delays, so they share one.
fn account(job: &Job) -> &str {
    match job.name.starts_with(delay::PREFIX) {
        true => delay::PREFIX,
        false => &job.name,
    }
}

/// Returns the name that the owner gave a timer, trigger or delay.
fn public_name(job: &Job) -> &str {
    job.name.strip_prefix(delay::PREFIX).unwrap_or(&job.name)
}

/// A run of a script was not begun.
fn was_refused(failure: &Failure) -> bool {
    [Code::Unavailable, Code::ScriptEngine]
        .map(Code::number)
        .contains(&failure.code)
}

impl<B: Backend> Service<B> {
    /// Runs what is due on this board, and tells the board how it ended.
    pub async fn run_due(&self, occasion: Occasion) {
        let number = occasion.number;
        let ended = self.due(&occasion).await;
        // A board that stops needs no word.
        let _ = self.board.call(Call::Ran { number, ended }).await;
    }

    async fn due(&self, occasion: &Occasion) -> Ended {
        let skip = |reason: &str| {
            let log = &self.desk().log;
            let cause = RunCause::from(&occasion.cause);
            log.skip(self.now(), &occasion.name, cause, reason);
            Ended::Refused
        };
        let job = match &occasion.cause {
            Cause::Delay { delay, .. } => Some(Arc::new(job_of(&occasion.name, delay))),
            _ => (self.book()).and_then(|book| book.jobs.get(occasion.name.as_str()).cloned()),
        };
        let Some(job) = job else {
            return skip("its definition is gone, or was replaced");
        };
        // Nothing later makes up for a delay or for one of `each`, so these outlast a pause.
        let outlasts_pause = job.each || matches!(occasion.cause, Cause::Delay { .. });
        let is_paused = |it: &str| self.resolve(it).is_none() && self.is_paused(it);
        if outlasts_pause && job.method.as_deref().is_some_and(is_paused) {
            return Ended::Postponed;
        }
        if can_wait(&occasion.cause) && !self.has_budget(&job) {
            return Ended::Postponed;
        }
        if can_wait(&occasion.cause) && self.script_of(&job).is_some_and(|it| it.parallel) {
            let name = occasion.name.clone();
            let _ = self.board.call(Call::Parallel { name }).await;
        }
        if job.split() != Some(Split::Lock) {
            return self.carry_out(&job, occasion).await;
        }
        match self.claim(occasion).await {
            Ok(Some(claim)) => {
                let ended = self.carry_out(&job, occasion).await;
                if matches!(ended, Ended::Refused | Ended::Postponed) {
                    self.withdraw(claim).await;
                }
                ended
            }
            // Nobody else has to try.
            Ok(None) => {
                skip("another board has begun this one");
                Ended::Done
            }
            Err(failure) => skip(&format!(
                "no board can be sure to be alone: {}",
                failure.reason()
            )),
        }
    }

    async fn carry_out(&self, job: &Job, occasion: &Occasion) -> Ended {
        let event = self.event(job, occasion).await;
        let attempt = Arc::new(Attempt {
            can_wait: can_wait(&occasion.cause),
            ..Attempt::default()
        });
        let run_event = RunEvent {
            cause: RunCause::from(&occasion.cause),
            via: Some(public_name(job).to_owned()),
            json: event.to_string(),
        };
        let asker = Asker {
            attempt: Some(attempt.clone()),
            ..Asker::of_duty(account(job), occasion.hops, run_event)
        };
        // A run of a script has a record of its own.
        let (is_script, began) = (self.script_of(job).is_some(), self.now());
        let outcome = match self.run_job(job, &event, &asker).await {
            Ok(result) => self.routes_of(job, result, &asker).await,
            Err(failure) if !is_script || attempt.has_run.load(Ordering::Relaxed) => Err(failure),
            Err(failure) if attempt.can_wait && failure.code == Code::Unavailable.number() => {
                return Ended::Postponed;
            }
            // No room, no processor time or no engine: another board may have them.
            Err(failure) if was_refused(&failure) => return Ended::Refused,
            Err(failure) => Err(failure),
        };
        let failed = outcome.as_ref().err().map(Failure::reason);
        let is_of_code = |failure: &Failure| failure.code == Code::ScriptFailed.number();
        let is_recorded = is_script && outcome.as_ref().err().is_none_or(is_of_code);
        if !is_recorded {
            let log = &self.desk().log;
            let number = log.begin(began, &job.name, RunCause::from(&occasion.cause), None);
            log.end(
                self.now(),
                number,
                End {
                    failed,
                    ..End::default()
                },
            );
        }
        outcome.map_or(Ended::Failed, |_| Ended::Done)
    }

    /// Puts an occasion on record that did not run once and to its end.
    pub fn note_incident(&self, incident: &Incident) {
        let book = self.book();
        let job = book.as_ref().and_then(|it| it.jobs.get(&*incident.name));
        let cause = match job.map(|job| (&job.event, &job.prefix)) {
            Some((Some(event), _)) => RunCause::Event(event.clone()),
            Some((_, Some(_))) => RunCause::Written,
            _ if incident.name.starts_with(delay::PREFIX) => RunCause::Delay,
            _ => RunCause::Timer,
        };
        let (outcome, reason) = mishap_words(incident.mishap);
        let log = &self.desk().log;
        log.note(self.now(), &incident.name, (cause, None), outcome, &reason);
    }

    /// The method of a timer or trigger, if it is a script.
    fn script_of(&self, job: &Job) -> Option<Arc<Script>> {
        match self.resolve(job.method.as_deref()?)?.target {
            Target::Script(script) => Some(script),
            Target::BuiltIn(_) => None,
        }
    }

    /// Whether a run has what it needs to finish. A queue is paced by this, and so does not fail
    /// at the limits of a minute.
    fn has_budget(&self, job: &Job) -> bool {
        let has_writes = lock(&self.desk().budgets).has_reserve(self.now().time, account(job));
        has_writes
            && self
                .script_of(job)
                .is_none_or(|it| self.has_script_budget(&it.name))
    }

    /// The same for the script of this name.
    pub(super) fn has_script_budget(&self, name: &str) -> bool {
        let (now, budgets) = (self.now().time, lock(&self.desk().budgets));
        budgets.may_run(now, name)
            && budgets.has_reserve(now, name)
            && budgets.has_reserve(now, &format!("{name} devices"))
    }

    async fn run_job(&self, job: &Job, event: &Tree, asker: &Asker) -> Outcome {
        let Some(method) = &job.method else {
            let event = RawValue::from_string(event.to_string());
            return Ok(event.unwrap_or_else(|_| RawValue::NULL.to_owned()));
        };
        self.count_direct_write(method, asker)?;
        let given = job.params.as_ref().map(|params| Json::from_raw(params));
        let request = Request {
            method: Cow::Borrowed(method),
            params: given.map(params_of).unwrap_or_default(),
            params_text: given,
            id: Some(Json::NULL),
            ..Request::default()
        };
        self.dispatch_boxed(request, asker.clone()).await
    }

    /// Its routes, with what came of it.
    async fn routes_of(&self, job: &Job, result: Box<RawValue>, asker: &Asker) -> Outcome {
        let none = RawValue::NULL.to_owned();
        let params = Json::from_raw(job.params.as_ref().unwrap_or(&none));
        self.follow_routes(&job.name, Some(params), result, asker)
            .await
    }

    /// What a function is told of its cause.
    async fn event(&self, job: &Job, occasion: &Occasion) -> Tree {
        let name = public_name(job);
        let mut event = json!({"cause": RunCause::from(&occasion.cause), "name": name});
        if let Some((key, version)) = occasion.cause.key() {
            event["key"] = key.as_str().into();
            event["version"] = version.to_string().into();
        }
        match &occasion.cause {
            Cause::Timer { .. } | Cause::Delay { .. } => event["late_ms"] = occasion.late_ms.into(),
            Cause::Changed {
                change: Change::Written(value),
                ..
            } => event["value"] = tree_of(value).unwrap_or_default(),
            Cause::Removed { .. } | Cause::Expired { .. } | Cause::Changed { .. } => {}
            Cause::Written { key, version } | Cause::Sweep { key, version } => {
                if let Some((value, version)) = self.newest(key, *version).await {
                    event["value"] = value;
                    event["version"] = version.to_string().into();
                }
            }
            Cause::Event { board, .. } => {
                if let Some(board) = board {
                    event["node"] = board.to_string().into();
                }
            }
        }
        if occasion.again {
            event["again"] = true.into();
        }
        event
    }

    /// What is under a key, as new as the write that is the cause.
    async fn newest(&self, key: &Key, since: Version) -> Option<(Tree, Version)> {
        for consistency in [Consistency::One, Consistency::Quorum] {
            let key = key.clone();
            let found = self.board.call(Call::Get { key, consistency }).await;
            if let Ok(Reply::Value { value, version, .. }) = found
                && version >= since
            {
                return Some((tree_of(&value)?, version));
            }
        }
        None
    }

    /// Something has happened on this board: routes on it run here, and triggers where the ring
    /// says.
    pub async fn note_event(&self, event: &str, board: Option<Id>, hops: u8) {
        if self.is_awaited(event) {
            let told = json!({"cause": event, "node": board});
            self.raise(event, board, hops, told, None).await;
        }
    }

    /// Raises an event of a client's request. The routes on it are charged to that client.
    pub(crate) async fn note_request(&self, event: &str, client: &Asker) {
        if self.is_awaited(event) {
            let told = json!({"cause": event, "node": null});
            self.raise(event, None, 0, told, Some(client.source)).await;
        }
    }

    /// The log of this board has a warning. Whether somebody waited for one.
    pub async fn note_line(&self, line: &str, me: Id) -> bool {
        let event = "log_occurred";
        let is_awaited = self.is_awaited(event);
        if is_awaited {
            let told = json!({"cause": event, "node": me, "text": line});
            self.raise(event, Some(me), 0, told, None).await;
        }
        is_awaited
    }

    /// A route or a trigger waits for such events.
    fn is_awaited(&self, event: &str) -> bool {
        let book = self.book();
        book.is_some_and(|book| book.events.iter().any(|wanted| wanted == event))
    }

    async fn raise(
        &self,
        event: &str,
        board: Option<Id>,
        hops: u8,
        told: Tree,
        source: Option<Source>,
    ) {
        let raised = Call::Raised {
            event: event.to_owned(),
            board,
            hops,
        };
        let _ = self.board.call(raised).await;
        let cause = RunCause::Event(event.to_owned());
        let run_event = RunEvent {
            cause: cause.clone(),
            via: None,
            json: told.to_string(),
        };
        let mut asker = Asker::of_duty(event, hops, run_event);
        asker.source = source.unwrap_or(asker.source);
        let result = RawValue::from_string(told.to_string());
        let result = result.expect("a tree is written as JSON");
        if let Err(failure) = self.follow_routes(event, None, result, &asker).await {
            let log = &self.desk().log;
            log.skip(self.now(), event, cause, &failure.reason());
        }
    }

    /// This board leaves its ring: scripts that wait for that have a moment.
    pub async fn before_leaving(&self) {
        self.note_end("pre_deactivate").await;
    }

    /// This board has left its ring, and the program ends: scripts have a last moment.
    pub async fn after_leaving(&self) {
        self.note_end("post_deactivated").await;
    }

    async fn note_end(&self, event: &str) {
        let book = self.book();
        if book.is_some_and(|book| book.events.iter().any(|wanted| wanted == event)) {
            let told = self.note_event(event, None, 0);
            race(told, self.sleep(LEAVING_TIME)).await;
            self.sleep(LEAVING_TIME).await;
        }
    }
}
