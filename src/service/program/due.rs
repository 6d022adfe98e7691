//! Runs the timers, triggers and delays that are due on this board, and raises events.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value as JsonValue, json};

use super::Scripts;
use roundel_base::call::{Call, Consistency, Reply};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::merge::kind_of;
use roundel_base::object::{self, Object, Stored};
use roundel_base::program::firing::{Cause, Change, Firing, Misfire, MisfireReason, RunOutcome};
use roundel_base::program::{Split, delay};
use roundel_base::sync::lock;
use roundel_base::version::Version;
use roundel_script::queue::Source;
use roundel_wire::jsonrpc::{Code, Json, Request};

use super::Target;
use super::catalog::{Rule, Script};
use super::delay::rule_of;
use super::log::{RunEnd, RunStatus};
use super::route::params_of;
use crate::Failure;
use crate::cause::{RunCause, RunEvent};
use crate::context::{Attempt, CallContext};
use crate::method::Outcome;
use crate::race;

/// The time that scripts get to run when a board leaves.
const LEAVING_TIME: Duration = Duration::from_millis(500);

/// The object that tells a script why it runs.
#[derive(Serialize)]
struct Event {
    #[serde(flatten)]
    members: JsonValue,
    /// Kept as text, because a tree can take over 100 times the memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
}

/// Converts a value for a script's event. Bytes become a base64 string.
fn value_to_json(value: &Value) -> Box<RawValue> {
    use base64::Engine;
    let json = match value {
        Value::Json(json) => serde_json::from_slice(json),
        Value::Binary(bytes) => {
            to_raw_value(&base64::engine::general_purpose::STANDARD.encode(bytes))
        }
    };
    json.unwrap_or_default()
}

/// Returns whether a run waits until it can start. A timer's firing instead moves to the next
/// board, or is skipped.
fn can_wait(cause: &Cause) -> bool {
    !matches!(cause, Cause::Timer { .. })
}

/// Returns the outcome and the reason that the run log shows for a misfire.
fn describe_misfire(misfire_reason: MisfireReason) -> (RunStatus, String) {
    let skipped = |reason: &str| (RunStatus::Skipped, reason.to_owned());
    match misfire_reason {
        MisfireReason::Overlap => skipped("the previous run had not finished"),
        MisfireReason::Full => skipped("the trigger's queue was full"),
        MisfireReason::Postponed => (
            RunStatus::Postponed,
            "its method is paused, busy, or has used up this minute's processor time, writes or \
             requests"
                .to_owned(),
        ),
        MisfireReason::Circle => {
            skipped("8 runs in a chain led to this one: they trigger each other in a loop")
        }
        MisfireReason::Minority => {
            skipped("it needs a majority of the boards, and too few are online")
        }
        MisfireReason::Interrupted(id) => (
            RunStatus::Interrupted,
            format!("board {} started it and then went offline", id.short()),
        ),
        MisfireReason::Split(id) => {
            let id = id.short();
            (
                RunStatus::Split,
                format!("it ran here while board {id} was unreachable, and may have run there too"),
            )
        }
    }
}

/// Returns the name to which direct writes are charged. Any run can create delays, so they share
/// one name.
fn account(rule: &Rule) -> &str {
    match rule.name.starts_with(delay::PREFIX) {
        true => delay::PREFIX,
        false => &rule.name,
    }
}

/// Returns the name that the owner gave a timer, trigger or delay.
fn public_name(rule: &Rule) -> &str {
    rule.name.strip_prefix(delay::PREFIX).unwrap_or(&rule.name)
}

/// Returns whether a failure means that the script's run never started.
fn was_refused(failure: &Failure) -> bool {
    [Code::Unavailable, Code::ScriptEngine]
        .map(Code::number)
        .contains(&failure.code)
}

impl Scripts<'_> {
    /// Runs a firing that is due on this board, and reports its outcome to the board.
    pub async fn run_due(self, firing: Firing) {
        let number = firing.number;
        let ended = self.run_firing(&firing).await;
        // A board that is stopping does not need the outcome.
        let _ = self.service.board.call(Call::Ran { number, ended }).await;
        if matches!(ended, RunOutcome::Done | RunOutcome::Failed) {
            self.state
                .unsettled
                .settle(&self.service.board, firing)
                .await;
        }
    }

    async fn run_firing(self, firing: &Firing) -> RunOutcome {
        let skip = |reason: &str| {
            let log = &self.state.log;
            let cause = RunCause::from(&firing.cause);
            log.skip(self.service.now(), &firing.name, cause, reason);
            RunOutcome::Refused
        };
        let rule = match &firing.cause {
            Cause::Delay { delay, .. } => Some(Arc::new(rule_of(&firing.name, delay))),
            _ => (self.service.catalog())
                .and_then(|catalog| catalog.rules.get(firing.name.as_str()).cloned()),
        };
        let Some(rule) = rule else {
            return skip("its definition was removed or replaced");
        };
        // No later firing makes up for a delay or an `each` trigger, so these wait out a pause.
        let outlasts_pause = rule.each || matches!(firing.cause, Cause::Delay { .. });
        let is_paused = |it: &str| self.resolve(it).is_none() && self.is_defined(it);
        if outlasts_pause && rule.method.as_deref().is_some_and(is_paused) {
            return RunOutcome::Postponed;
        }
        if can_wait(&firing.cause) && !self.has_budget(&rule) {
            return RunOutcome::Postponed;
        }
        if can_wait(&firing.cause) && self.script_of(&rule).is_some_and(|it| it.parallel) {
            let name = firing.name.clone();
            let _ = self.service.board.call(Call::Parallel { name }).await;
        }
        if rule.split() != Some(Split::Lock) {
            return self.execute_rule(&rule, firing).await;
        }
        match self.claim(firing).await {
            Ok(Some(claim)) => {
                let ended = self.execute_rule(&rule, firing).await;
                if matches!(ended, RunOutcome::Refused | RunOutcome::Postponed) {
                    self.release_claim(claim).await;
                }
                ended
            }
            // No other board needs to try.
            Ok(None) => {
                skip("another board has already started this run");
                RunOutcome::Done
            }
            Err(failure) => skip(&format!(
                "cannot ensure that only one board runs it: {}",
                failure.reason()
            )),
        }
    }

    async fn execute_rule(self, rule: &Rule, firing: &Firing) -> RunOutcome {
        let event = self.build_event(rule, firing).await;
        let attempt = Arc::new(Attempt {
            can_wait: can_wait(&firing.cause),
            ..Attempt::default()
        });
        let run_event = RunEvent {
            cause: RunCause::from(&firing.cause),
            via: Some(public_name(rule).to_owned()),
            json: event.to_string(),
        };
        let context = CallContext {
            attempt: Some(attempt.clone()),
            ..CallContext::for_rule(account(rule), firing.hops, run_event)
        };
        // A script's run writes its own log entry.
        let (is_script, began) = (self.script_of(rule).is_some(), self.service.now());
        let outcome = match self.call_rule_method(rule, &event, &context).await {
            Ok(result) => self.run_rule_routes(rule, result, &context).await,
            Err(failure) if !is_script || attempt.has_run.load(Ordering::Relaxed) => Err(failure),
            Err(failure) if attempt.can_wait && failure.code == Code::Unavailable.number() => {
                return RunOutcome::Postponed;
            }
            // No capacity, no processor time or no engine: another board may have them.
            Err(failure) if was_refused(&failure) => return RunOutcome::Refused,
            Err(failure) => Err(failure),
        };
        let failed = outcome.as_ref().err().map(Failure::reason);
        let is_script_error = |failure: &Failure| failure.code == Code::ScriptFailed.number();
        let is_recorded = is_script && outcome.as_ref().err().is_none_or(is_script_error);
        if !is_recorded {
            let log = &self.state.log;
            // Logs are sorted by time, and a failed route must follow the run of its script.
            let began = if is_script { self.service.now() } else { began };
            let number = log.begin(began, &rule.name, RunCause::from(&firing.cause), None);
            log.end(
                self.service.now(),
                number,
                RunEnd {
                    failed,
                    ..RunEnd::default()
                },
            );
        }
        outcome.map_or(RunOutcome::Failed, |_| RunOutcome::Done)
    }

    /// Logs a misfire: a firing that did not run exactly once to completion.
    pub fn log_misfire(&self, misfire: &Misfire) {
        let catalog = self.service.catalog();
        let rule = catalog.as_ref().and_then(|it| it.rules.get(&*misfire.name));
        let cause = match rule.map(|rule| (&rule.event, &rule.prefix)) {
            Some((Some(event), _)) => RunCause::Event(event.clone()),
            Some((_, Some(_))) => RunCause::Written,
            _ if misfire.name.starts_with(delay::PREFIX) => RunCause::Delay,
            _ => RunCause::Timer,
        };
        let (outcome, reason) = describe_misfire(misfire.mishap);
        let log = &self.state.log;
        log.record(
            self.service.now(),
            &misfire.name,
            (cause, None),
            outcome,
            &reason,
        );
    }

    /// Returns the method of a rule, if it is a script.
    fn script_of(&self, rule: &Rule) -> Option<Arc<Script>> {
        match self.resolve(rule.method.as_deref()?)?.target {
            Target::Script(script) => Some(script),
            Target::BuiltIn(_) => None,
        }
    }

    /// Returns whether a rule has enough budget to finish a run. This paces a queue of firings, so
    /// that they do not fail at the per-minute limits.
    fn has_budget(&self, rule: &Rule) -> bool {
        let has_writes =
            lock(&self.state.budgets).has_reserve(self.service.now().time, account(rule));
        has_writes
            && self
                .script_of(rule)
                .is_none_or(|it| self.has_script_budget(&it.name))
    }

    /// Returns whether the named script has enough budget to finish a run.
    pub(super) fn has_script_budget(&self, name: &str) -> bool {
        let (now, budgets) = (self.service.now().time, lock(&self.state.budgets));
        budgets.may_run(now, name)
            && budgets.has_reserve(now, name)
            && budgets.has_reserve(now, &format!("{name} devices"))
    }

    async fn call_rule_method(
        self,
        rule: &Rule,
        event: &RawValue,
        context: &CallContext,
    ) -> Outcome {
        let Some(method) = &rule.method else {
            return Ok(event.to_owned());
        };
        super::name::check_not_taken(self.service, method)?;
        self.count_direct_write(method, context)?;
        let given = rule.params.as_ref().map(|params| Json::from_raw(params));
        let request = Request {
            method: Cow::Borrowed(method),
            params: given.map(params_of).unwrap_or_default(),
            params_text: given,
            id: Some(Json::NULL),
            ..Request::default()
        };
        self.service
            .rpc()
            .dispatch_boxed(request, context.clone())
            .await
    }

    /// Runs a rule's routes with its result.
    async fn run_rule_routes(
        self,
        rule: &Rule,
        result: Box<RawValue>,
        context: &CallContext,
    ) -> Outcome {
        let none = RawValue::NULL.to_owned();
        let params = Json::from_raw(rule.params.as_ref().unwrap_or(&none));
        self.follow_routes(&rule.name, Some(params), result, context)
            .await
    }

    /// Builds the event object that tells a script why it runs.
    async fn build_event(self, rule: &Rule, firing: &Firing) -> Box<RawValue> {
        let name = public_name(rule);
        let mut event = json!({"cause": RunCause::from(&firing.cause), "name": name});
        if let Some((key, version)) = firing.cause.key() {
            let file = object::key::object_name(key);
            event["key"] = file.as_ref().map_or(key.as_str(), |it| it.key()).into();
            if let Some(file) = file {
                event["bucket"] = file.bucket().as_str().into();
            }
            event["version"] = version.to_string().into();
        }
        let mut written = None;
        match &firing.cause {
            Cause::Timer { .. } | Cause::Delay { .. } => event["late_ms"] = firing.late_ms.into(),
            Cause::Changed {
                change: Change::Written(value),
                ..
            } => written = Some(value_to_json(value)),
            Cause::Removed { .. } | Cause::Expired { .. } | Cause::Changed { .. } => {}
            Cause::Written { key, version } | Cause::Sweep { key, version } => {
                if let Some((value, version)) = self.read_at_least(key, *version).await {
                    event["version"] = version.to_string().into();
                    if !key.is_own() {
                        written = Some(value_to_json(&value));
                    } else if let Some(object) = Object::from_value(&value) {
                        event["size"] = object.size().into();
                        event["etag"] = object.etag().into();
                    }
                }
            }
            Cause::Event { board, .. } => {
                if let Some(board) = board {
                    event["node"] = board.to_string().into();
                }
            }
        }
        if firing.again {
            event["again"] = true.into();
        }
        let event = Event {
            members: event,
            value: written,
        };
        to_raw_value(&event).unwrap_or_default()
    }

    /// Reads a key's value, at least as new as the version `since` that caused the firing.
    async fn read_at_least(self, key: &Key, since: Version) -> Option<(Value, Version)> {
        // One replica of a merged value can have a later version and still lack this change.
        let levels = match kind_of(&since) {
            Some(_) => [Consistency::Quorum, Consistency::One],
            None => [Consistency::One, Consistency::Quorum],
        };
        for consistency in levels {
            let key = key.clone();
            let found = self
                .service
                .board
                .call(Call::Get { key, consistency })
                .await;
            if let Ok(Reply::Value { value, version, .. }) = found
                && version >= since
            {
                return Some((value, version));
            }
        }
        None
    }

    /// Raises an event of this board. Its routes run here, and its triggers where the scheduler
    /// assigns them.
    pub async fn raise_event(self, event: &str, board: Option<Id>, hops: u8) {
        if self.has_subscribers(event) {
            let payload = json!({"cause": event, "node": board});
            self.raise(event, board, hops, payload, None).await;
        }
    }

    /// Raises an event of a client's request. Its routes are charged to that client.
    pub(crate) async fn raise_request_event(self, event: &str, client: &CallContext) {
        if self.has_subscribers(event) {
            let payload = json!({"cause": event, "node": null});
            Box::pin(self.raise(event, None, 0, payload, Some(client.source))).await;
        }
    }

    /// Raises `log_occurred` for a warning in this board's log. Returns whether a route or trigger
    /// subscribes to it.
    pub async fn raise_log_event(self, line: &str, me: Id) -> bool {
        let event = "log_occurred";
        let has_subscribers = self.has_subscribers(event);
        if has_subscribers {
            let payload = json!({"cause": event, "node": me, "text": line});
            self.raise(event, Some(me), 0, payload, None).await;
        }
        has_subscribers
    }

    /// Raises an event that has a text for people.
    pub async fn raise_text_event(self, event: &str, text: &str) {
        if self.has_subscribers(event) {
            let payload = json!({"cause": event, "node": null, "text": text});
            self.raise(event, None, 0, payload, None).await;
        }
    }

    /// Returns whether a route or a trigger subscribes to this event.
    fn has_subscribers(&self, event: &str) -> bool {
        let catalog = self.service.catalog();
        catalog.is_some_and(|catalog| catalog.events.iter().any(|wanted| wanted == event))
    }

    async fn raise(
        self,
        event: &str,
        board: Option<Id>,
        hops: u8,
        payload: JsonValue,
        source: Option<Source>,
    ) {
        let raised = Call::Raised {
            event: event.to_owned(),
            board,
            hops,
        };
        let _ = self.service.board.call(raised).await;
        let cause = RunCause::Event(event.to_owned());
        let run_event = RunEvent {
            cause: cause.clone(),
            via: None,
            json: payload.to_string(),
        };
        let mut context = CallContext::for_rule(event, hops, run_event);
        context.source = source.unwrap_or(context.source);
        let result = RawValue::from_string(payload.to_string());
        let result = result.expect("a serialised JSON value is valid JSON");
        if let Err(failure) = self.follow_routes(event, None, result, &context).await {
            let log = &self.state.log;
            log.skip(self.service.now(), event, cause, &failure.reason());
        }
    }

    /// Raises `pre_deactivate` before this board leaves its ring, and gives scripts a moment to
    /// run.
    pub async fn before_leaving(self) {
        self.raise_leave_event("pre_deactivate").await;
    }

    /// Raises `post_deactivated` after this board has left its ring, and gives scripts a moment to
    /// run before the process exits.
    pub async fn after_leaving(self) {
        self.raise_leave_event("post_deactivated").await;
    }

    async fn raise_leave_event(self, event: &str) {
        let catalog = self.service.catalog();
        if catalog.is_some_and(|catalog| catalog.events.iter().any(|wanted| wanted == event)) {
            let payload = self.raise_event(event, None, 0);
            race(payload, self.service.sleep(LEAVING_TIME)).await;
            self.service.sleep(LEAVING_TIME).await;
        }
    }
}
