//! Script runs: admission, rights and resource limits, and the handling of their outcome.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::Scripts;
use roundel_base::access::{Caller, Scope};
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_script::{BoxFuture, Fault, Job, JobResult, Realm};
use roundel_wire::jsonrpc::{Code, Json};

use super::catalog::Script;
use super::define::function;
use super::host::Host;
use super::log::{RunEnd, RunStatus};
use super::running::Running;
use super::turn::{Demand, Turn};
use crate::cause::RunCause;
use crate::context::CallContext;
use crate::method::Outcome;
use crate::race;
use crate::{Failure, Service};

/// The name that all posted code shares.
pub(super) const JOB: &str = "job";

/// The timeout for a strategy script.
const STRATEGY_TIMEOUT: Duration = Duration::from_millis(100);

/// A call waits for its turn this much longer than a run may take, so that the next in line
/// outlasts the run in progress.
const TURN_MARGIN: Duration = Duration::from_millis(500);

/// Code to run, with its input and limits.
pub(super) struct Work {
    /// The definition's name, or [`JOB`].
    pub(super) name: Arc<str>,
    pub(super) realm: Option<Realm>,
    pub(super) code: Arc<str>,
    pub(super) function: Option<Arc<str>>,
    /// The parameters as JSON.
    pub(super) params: String,
    pub(super) time_max: Duration,
    pub(super) parallel: bool,
    pub(super) rights: Caller,
}

/// The data of a script's failure.
#[derive(Serialize)]
struct ScriptError<'a> {
    reason: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    line: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    run: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wrote: Option<u32>,
    /// The error of the refused call that ended the script, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a RawValue>,
}

/// Converts a run's fault into a failure, with the run's number and the writes that it had made.
pub(super) fn failure(fault: &Fault, run: Option<(u64, u32)>) -> Failure {
    let code = match fault {
        Fault::Engine(_) => Code::ScriptEngine,
        Fault::Compile { .. } => Code::ScriptCode,
        Fault::Busy => Code::Unavailable,
        _ => Code::ScriptFailed,
    };
    let (line, error) = match fault {
        Fault::Compile { line, .. } => (*line, None),
        Fault::Thrown { line, error, .. } => (*line, error.as_ref()),
        _ => (None, None),
    };
    let reason = match line {
        Some(line) => format!("line {line}: {fault}"),
        None => fault.to_string(),
    };
    Failure::with(
        code,
        &ScriptError {
            reason: &reason,
            line,
            run: run.map(|(number, _)| number),
            wrote: run.map(|(_, wrote)| wrote),
            error: error.and_then(|text| serde_json::from_str(text).ok()),
        },
    )
}

/// A drop guard for a run, with its start time and time limit. If the run's future is dropped
/// early, the run is still logged and charged.
struct RunGuard<'a>(&'a Service, &'a Running, Time, Duration);

impl Drop for RunGuard<'_> {
    fn drop(&mut self) {
        let RunGuard(service, running, began, time_max) = *self;
        let time = service.now().time.since(began);
        let job_result = JobResult {
            result: Err(Fault::Late(time)),
            cpu: time.min(time_max).min(limit::SCRIPT_CPU_PER_MINUTE),
        };
        let _ignored = service.scripts().finish_run(running, job_result);
    }
}

impl Scripts<'_> {
    /// Returns the rights of a caller's run: the caller's own, but never admin.
    pub(super) fn rights(&self, caller: Caller) -> Caller {
        match caller {
            Caller::Stranger { .. } => caller,
            _ => Caller::Script(self.service.granted_scope(caller).min(Scope::Write)),
        }
    }

    /// Calls a method that is a script.
    pub(super) fn call_script(
        &self,
        script: &Script,
        params: Option<Json<'_>>,
        context: &CallContext,
    ) -> BoxFuture<'static, Outcome> {
        let work = Work {
            name: script.name.clone(),
            realm: script.realm.clone(),
            code: script.code.clone(),
            function: Some(function(&script.name).into()),
            params: params.unwrap_or(Json::NULL).text().to_owned(),
            time_max: Duration::from_millis(script.timeout),
            parallel: script.parallel,
            rights: (script.grant).map_or_else(|| self.rights(context.caller), Caller::Script),
        };
        self.run_work(work, context.clone())
    }

    /// Calls a script that makes a decision for this board. Returns `None` if the script does not
    /// exist, fails or times out.
    pub async fn advise(self, method: &str, params: &Value) -> Option<Value> {
        let mut script = Script::clone(self.service.catalog()?.scripts.get(method)?);
        script.timeout = script.timeout.min(STRATEGY_TIMEOUT.as_millis() as u64);
        let text = params.to_string();
        let params = Json::parse(&text).ok()?;
        let context = CallContext {
            is_awaited: true,
            ..CallContext::from(Caller::Script(Scope::Read))
        };
        let run = self.call_script(&script, Some(params), &context);
        let answer = race(run, self.service.sleep(STRATEGY_TIMEOUT))
            .await?
            .ok()?;
        roundel_wire::jsonrpc::tree::parse(answer.get())
    }

    /// Runs code and logs the run.
    pub(super) fn run_work(&self, work: Work, context: CallContext) -> BoxFuture<'static, Outcome> {
        let service = self.service.clone();
        Box::pin(async move {
            service
                .without_permit(service.scripts().run_in_engine(work, context))
                .await
        })
    }

    fn check_processor_time(&self, work: &Work, account: &str) -> Result<(), Failure> {
        if lock(&self.state.budgets).may_run(self.service.now().time, account) {
            return Ok(());
        }
        Err(Failure::new(
            Code::Unavailable,
            format!(
                "'{}' has used its 6 seconds of processor time a minute; try again in a few \
                 seconds, or make it do less",
                work.name
            ),
        ))
    }

    /// Waits until a run may start. Other runs wait for as long as the turn is held.
    async fn admit_run(
        self,
        work: &Work,
        context: &CallContext,
        account: &str,
        time_max: Duration,
    ) -> Result<Option<Turn>, Failure> {
        self.check_processor_time(work, account)?;
        // A run that led to this one is waiting for it, so both share one turn and one process.
        let is_serial = !work.parallel && !context.waiting.contains(&work.name);
        let demand = Demand {
            definition: is_serial.then(|| work.name.clone()),
            is_unauthenticated: !context.source.is_authenticated && context.within.is_none(),
        };
        if !is_serial && !demand.is_unauthenticated {
            return Ok(None);
        }
        let bytes = work.code.len() + work.params.len();
        let turn = self.state.turns.take(demand, context.source, bytes);
        // The run in progress may be waiting for a device, which its time limit excludes.
        let time_max = match self
            .service
            .catalog()
            .is_some_and(|it| !it.devices.is_empty())
        {
            true => time_max.max(limit::SCRIPT_TIME_WAITED_MAX),
            false => time_max,
        };
        let turn = race(turn, self.service.sleep(time_max + TURN_MARGIN)).await;
        let turn = turn.flatten().ok_or_else(|| failure(&Fault::Busy, None))?;
        self.check_processor_time(work, account)?;
        // Earlier runs may have used the budget that was left when this one became due.
        if context.will_retry() && !self.has_script_budget(&work.name) {
            return Err(failure(&Fault::Busy, None));
        }
        Ok(Some(turn))
    }

    async fn run_in_engine(self, work: Work, context: CallContext) -> Outcome {
        let hops = context.next_hop()?;
        // Unauthenticated clients have a budget of their own, so that they cannot use up the
        // processor time of the owner's calls and timers.
        let account = match context.source.is_authenticated {
            true => work.name.clone(),
            false => format!("{} unauthenticated", work.name).into(),
        };
        let time_max = match context.is_awaited {
            true => work.time_max.min(limit::SCRIPT_TIME_WAITED_MAX),
            false => work.time_max,
        };
        let (cause, via) = match &context.event {
            Some(event) => (event.cause.clone(), event.via.clone()),
            None => (RunCause::Call, None),
        };
        let admitted = self.admit_run(&work, &context, &account, time_max).await;
        let turn = admitted.inspect_err(|failure| {
            // A client gets the failure in its response; for a rule it goes into the run log.
            if context.rule.is_some() && !context.will_retry() {
                let log = &self.state.log;
                let why = (cause.clone(), via.clone());
                log.record(
                    self.service.now(),
                    &work.name,
                    why,
                    RunStatus::Skipped,
                    &failure.reason(),
                );
            }
        })?;
        let began = self.service.now();
        let number = self.state.log.begin(began, &work.name, cause, via);
        let event = match &context.event {
            Some(event) => event.json.clone(),
            None => call_event(&work.name),
        };
        let running = Arc::new(Running {
            number,
            name: work.name.clone(),
            rights: work.rights,
            account,
            hops,
            calls: AtomicU32::new(0),
            wrote: AtomicU32::new(0),
            context,
        });
        let job = Job {
            realm: work.realm,
            code: work.code,
            function: work.function,
            params: work.params,
            event,
            me: self.service.shared.me.clone(),
            time_max,
            within: running.context.within,
        };
        let host = Arc::new(Host {
            service: self.service.clone(),
            running: running.clone(),
            _turn: turn,
        });
        let catalog = self.service.catalog();
        let zone = catalog.as_ref().and_then(|catalog| catalog.zone.as_ref());
        self.service.env().engine.set_zone(zone);
        let guard = RunGuard(self.service, &running, began.time, time_max);
        let job_result = self.service.env().engine.run(job, host).await;
        std::mem::forget(guard);
        self.finish_run(&running, job_result)
    }

    fn finish_run(&self, running: &Running, job_result: JobResult) -> Outcome {
        let wrote = running.wrote.load(Ordering::Relaxed);
        let now = self.service.now();
        lock(&self.state.budgets).charge_cpu(now.time, &running.account, job_result.cpu);
        let result = job_result.result.and_then(|text| {
            let reason = "the script engine returned invalid JSON; please report this".to_owned();
            RawValue::from_string(text).map_err(|_| Fault::Engine(reason))
        });
        let result = result.map_err(|fault| failure(&fault, Some((running.number, wrote))));
        let failed = result.as_ref().err().map(Failure::reason);
        let end = RunEnd {
            failed,
            cpu: job_result.cpu,
            wrote,
        };
        self.state.log.end(now, running.number, end);
        result
    }
}

/// Returns the event object of a run that a client called.
fn call_event(name: &str) -> String {
    #[derive(Serialize)]
    struct Called<'a> {
        cause: RunCause,
        name: &'a str,
    }
    let cause = RunCause::Call;
    serde_json::to_string(&Called { cause, name }).unwrap_or_default()
}
