//! Runs of scripts: whose turn it is, what a run may do and use, and what its end means.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use roundel_base::access::{Caller, Scope};
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_script::{Fault, Job, Later, Ran, Realm};
use roundel_wire::jsonrpc::{Code, Json};

use super::book::Script;
use super::define::function;
use super::host::Host;
use super::log::{End, RunOutcome};
use super::running::Running;
use super::turn::{Need, Turn};
use crate::asker::Asker;
use crate::cause::RunCause;
use crate::method::Outcome;
use crate::race;
use crate::{Backend, Failure, Service};

/// The name that all posted code shares.
pub(super) const JOB: &str = "job";

/// A strategy that has not answered by then is not waited for.
const ADVICE_TIME: Duration = Duration::from_millis(100);

/// A call waits for its turn this much longer than a run may take, so that the next in line
/// outlasts the run in progress.
const TURN_MARGIN: Duration = Duration::from_millis(500);

/// Code that is to run.
pub(super) struct Work {
    /// The definition, or [`JOB`].
    pub(super) name: Arc<str>,
    pub(super) realm: Option<Realm>,
    pub(super) code: Arc<str>,
    pub(super) function: Option<Arc<str>>,
    /// JSON.
    pub(super) params: String,
    pub(super) time_max: Duration,
    pub(super) parallel: bool,
    pub(super) rights: Scope,
}

/// The data of a script's failure.
#[derive(Serialize)]
struct Trouble<'a> {
    reason: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    line: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    run: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wrote: Option<u32>,
    /// What the script was refused, if that ended it.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a RawValue>,
}

/// A fault of a run as it is answered: with the run's number, and what it had changed by then.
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
        &Trouble {
            reason: &reason,
            line,
            run: run.map(|(number, _)| number),
            wrote: run.map(|(_, wrote)| wrote),
            error: error.and_then(|text| serde_json::from_str(text).ok()),
        },
    )
}

/// A run that began then, with its own time. If it is not waited for to its end, it is recorded
/// and paid for anyway.
struct Unfinished<'a, B: Backend>(&'a Service<B>, &'a Running, Time, Duration);

impl<B: Backend> Drop for Unfinished<'_, B> {
    fn drop(&mut self) {
        let Unfinished(service, running, began, time_max) = *self;
        let time = service.now().time.since(began);
        let ran = Ran {
            result: Err(Fault::Late(time)),
            cpu: time.min(time_max).min(limit::SCRIPT_CPU_PER_MINUTE),
        };
        let _unheard = service.ran(running, ran);
    }
}

impl<B: Backend> Service<B> {
    /// What a run of a caller may do: as much as the caller, and never what an administrator may.
    pub(super) fn rights(&self, caller: Caller) -> Scope {
        self.granted(caller).min(Scope::Write)
    }

    /// Calls a method that is a script.
    pub(super) fn call_script(
        &self,
        script: &Script,
        params: Option<Json<'_>>,
        asker: &Asker,
    ) -> Later<'static, Outcome> {
        let work = Work {
            name: script.name.clone(),
            realm: script.realm.clone(),
            code: script.code.clone(),
            function: Some(function(&script.name).into()),
            params: params.unwrap_or(Json::NULL).text().to_owned(),
            time_max: Duration::from_millis(script.timeout),
            parallel: script.parallel,
            rights: script.grant.unwrap_or_else(|| self.rights(asker.caller)),
        };
        self.run_work(work, asker.clone())
    }

    /// Asks a method of the program that decides something for this board. None: there is none, or
    /// it failed, or has not answered in time.
    pub async fn advise(&self, method: &str, params: &Value) -> Option<Value> {
        let mut script = Script::clone(self.book()?.scripts.get(method)?);
        script.timeout = script.timeout.min(ADVICE_TIME.as_millis() as u64);
        let text = params.to_string();
        let params = Json::parse(&text).ok()?;
        let asker = Asker {
            is_awaited: true,
            ..Asker::from(Caller::Script(Scope::Read))
        };
        let run = self.call_script(&script, Some(params), &asker);
        let answer = race(run, self.sleep(ADVICE_TIME)).await?.ok()?;
        serde_json::from_str(answer.get()).ok()
    }

    /// Runs code, and keeps a record of it.
    pub(super) fn run_work(&self, work: Work, asker: Asker) -> Later<'static, Outcome> {
        let service = self.clone();
        Box::pin(async move { service.without_permit(service.work(work, asker)).await })
    }

    fn check_processor_time(&self, work: &Work, account: &str) -> Result<(), Failure> {
        if lock(&self.desk().budgets).may_run(self.now().time, account) {
            return Ok(());
        }
        Err(Failure::new(
            Code::Unavailable,
            format!(
                "'{}' has used its 6 seconds of processor time a minute; try again in some \
                 seconds, or have it do less",
                work.name
            ),
        ))
    }

    /// Waits until a run may begin. Others wait for as long as the turn is kept.
    async fn admit(
        &self,
        work: &Work,
        asker: &Asker,
        account: &str,
        time_max: Duration,
    ) -> Result<Option<Turn>, Failure> {
        self.check_processor_time(work, account)?;
        // A run that has led to this one waits for it: it is the same turn, in the same process.
        let is_serial = !work.parallel && !asker.waiting.contains(&work.name);
        let need = Need {
            definition: is_serial.then(|| work.name.clone()),
            is_unauthenticated: !asker.source.is_authenticated && asker.within.is_none(),
        };
        if !is_serial && !need.is_unauthenticated {
            return Ok(None);
        }
        let bytes = work.code.len() + work.params.len();
        let turn = self.desk().turns.take(need, asker.source, bytes);
        // The run in progress may be waiting for a device, which its own time leaves out.
        let time_max = match self.book().is_some_and(|it| !it.devices.is_empty()) {
            true => time_max.max(limit::SCRIPT_TIME_WAITED_MAX),
            false => time_max,
        };
        let turn = race(turn, self.sleep(time_max + TURN_MARGIN)).await;
        let turn = turn.flatten().ok_or_else(|| failure(&Fault::Busy, None))?;
        self.check_processor_time(work, account)?;
        // The runs before it may have used what was left when it became due.
        if asker.is_repeated() && !self.has_script_budget(&work.name) {
            return Err(failure(&Fault::Busy, None));
        }
        Ok(Some(turn))
    }

    async fn work(&self, work: Work, asker: Asker) -> Outcome {
        let hops = asker.next_hop()?;
        // Unauthenticated clients cannot use up what the owner's calls and timers need.
        let account = match asker.source.is_authenticated {
            true => work.name.clone(),
            false => format!("{} unauthenticated", work.name).into(),
        };
        let time_max = match asker.is_awaited {
            true => work.time_max.min(limit::SCRIPT_TIME_WAITED_MAX),
            false => work.time_max,
        };
        let (cause, via) = match &asker.event {
            Some(event) => (event.cause.clone(), event.via.clone()),
            None => (RunCause::Call, None),
        };
        let admitted = self.admit(&work, &asker, &account, time_max).await;
        let turn = admitted.inspect_err(|failure| {
            // Whoever calls is told; of what runs by itself the record tells.
            if asker.duty.is_some() && !asker.is_repeated() {
                let log = &self.desk().log;
                let why = (cause.clone(), via.clone());
                log.note(
                    self.now(),
                    &work.name,
                    why,
                    RunOutcome::Skipped,
                    &failure.reason(),
                );
            }
        })?;
        let began = self.now();
        let number = self.desk().log.begin(began, &work.name, cause, via);
        let event = match &asker.event {
            Some(event) => event.json.clone(),
            None => called(&work.name),
        };
        let running = Arc::new(Running {
            number,
            name: work.name.clone(),
            rights: work.rights,
            account,
            hops,
            calls: AtomicU32::new(0),
            wrote: AtomicU32::new(0),
            asker,
        });
        let job = Job {
            realm: work.realm,
            code: work.code,
            function: work.function,
            params: work.params,
            event,
            me: self.shared.me.clone(),
            time_max,
            within: running.asker.within,
        };
        let host = Arc::new(Host {
            service: self.clone(),
            running: running.clone(),
            _turn: turn,
        });
        let book = self.book();
        let zone = book.as_ref().and_then(|book| book.zone.as_ref());
        self.facts().engine.set_zone(zone);
        let unfinished = Unfinished(self, &running, began.time, time_max);
        let ran = self.facts().engine.run(job, host).await;
        std::mem::forget(unfinished);
        self.ran(&running, ran)
    }

    fn ran(&self, running: &Running, ran: Ran) -> Outcome {
        let wrote = running.wrote.load(Ordering::Relaxed);
        let now = self.now();
        lock(&self.desk().budgets).ran(now.time, &running.account, ran.cpu);
        let result = ran.result.and_then(|text| {
            let reason = "the engine answered no JSON; please report this".to_owned();
            RawValue::from_string(text).map_err(|_| Fault::Engine(reason))
        });
        let result = result.map_err(|fault| failure(&fault, Some((running.number, wrote))));
        let failed = result.as_ref().err().map(Failure::reason);
        let end = End {
            failed,
            cpu: ran.cpu,
            wrote,
        };
        self.desk().log.end(now, running.number, end);
        result
    }

    pub(super) fn now(&self) -> roundel_base::time::Now {
        (self.facts().entrance.now)()
    }
}

/// The event of a run that somebody called.
fn called(name: &str) -> String {
    #[derive(Serialize)]
    struct Called<'a> {
        cause: RunCause,
        name: &'a str,
    }
    let cause = RunCause::Call;
    serde_json::to_string(&Called { cause, name }).unwrap_or_default()
}
