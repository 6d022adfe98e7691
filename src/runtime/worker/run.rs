//! The runs of one worker process: the outermost run, and those nested in its calls.
//!
//! A run is either executing or waiting for the reply to a host call. While the innermost run
//! waits, a job that belongs to that call may start in the same process. Runs end in reverse order.
//!
//! ```text
//!         host call                 reply
//! working ─────────▶ calling ─────────────────────▶ working
//!    │                  │  a nested run starts and ends ▲
//!    ▼ Done             ╰───────────────────────────────╯
//! ```
//!
//! If a run's deadline passes while it waits, its call fails. A run that continues anyway is killed
//! with its process [`GRACE`] later, together with the runs that it is nested in. While a run waits
//! for a device, the clocks of all runs are paused ([`Deadline`]).

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout_at};

use roundel_script::frame::{self, Damaged, Order, Report};
use roundel_script::{BoxFuture, Fault, Host, HostReply, Job, JobResult, Realm, RunId, line_bytes};

use super::deadline::Deadline;
use super::pending::Start;
use super::pipeline::{Pipeline, SHORT_TIME};
use super::process::{Process, ProcessError};
use super::{CALLS_MAX, GRACE, LINE_BYTES_MAX, Shared, TRUNCATION_NOTICE, failed};

/// The JSON-RPC error object for a call whose run has missed its deadline.
const TIME_IS_UP: &str = r#"{"code":-32000,"message":"the script's time is up"}"#;

/// Interval at which the CPU time of a long run is checked.
const CPU_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A run that has used this much CPU time gets idle priority.
const BUSY_TIME: Duration = Duration::from_millis(40);

/// The state of a run.
enum State {
    Working,
    Calling(BoxFuture<'static, HostReply>),
    Answered(HostReply),
}

struct Run {
    id: RunId,
    realm: Realm,
    /// The run has a private realm, which no other run uses.
    has_private_realm: bool,
    deadline: Deadline,
    state: State,
    host: Arc<dyn Host>,
    reply: oneshot::Sender<JobResult>,
    /// The process's CPU time when the run started. `cpu_within` is the time used by its nested
    /// runs.
    cpu: Option<Duration>,
    cpu_within: Duration,
    began: Instant,
    calls: usize,
    line_bytes: usize,
    /// The deadline passed while the run was waiting.
    is_late: bool,
}

impl Run {
    /// Returns whether further runs of the same realm may be pipelined after this one.
    fn was_short(&self) -> bool {
        self.calls == 0 && !self.has_private_realm && self.began.elapsed() < SHORT_TIME
    }
}

/// The reason why a process is abandoned.
pub(super) enum Lost {
    Broken(ProcessError),
    /// A run did not end in time.
    Overdue,
    /// The process would start pipelined runs that were moved elsewhere.
    Stale,
}

impl From<ProcessError> for Lost {
    fn from(broken: ProcessError) -> Self {
        Lost::Broken(broken)
    }
}

impl From<Damaged> for Lost {
    fn from(damaged: Damaged) -> Self {
        Lost::Broken(damaged.into())
    }
}

/// The runs of a process, the outermost first.
pub struct Runs {
    pub(super) process: Process,
    /// The process's CPU time when the last run ended.
    cpu: Option<Duration>,
    runs: Vec<Run>,
    /// Nested jobs that have not started yet.
    waiting: Vec<Start>,
    arrivals: mpsc::UnboundedReceiver<Start>,
    nested_sender: mpsc::UnboundedSender<Start>,
    pub(super) pipeline: Pipeline,
    /// When to check the CPU time next. `None` once the process has been given idle priority.
    cpu_check_at: Option<Instant>,
    pub(super) shared: Arc<Shared>,
}

impl Runs {
    /// Wraps a process that has no run yet.
    pub fn new(process: Process, shared: Arc<Shared>) -> Runs {
        let (nested_sender, arrivals) = mpsc::unbounded_channel();
        Runs {
            process,
            cpu: None,
            runs: Vec::new(),
            waiting: Vec::new(),
            arrivals,
            nested_sender,
            pipeline: Pipeline::default(),
            cpu_check_at: None,
            shared,
        }
    }

    /// Executes a job and all jobs nested in it. Returns `None` if the process is lost.
    pub async fn serve(mut self, first: Start) -> Option<Self> {
        self.cpu_check_at = Some(Instant::now() + CPU_CHECK_INTERVAL);
        let mut result = self.begin(first).await;
        while result.is_ok() && !self.runs.is_empty() {
            result = self.step().await;
        }
        match result {
            Ok(()) if self.cpu_check_at.is_none() => {
                self.process.kill().await;
                None
            }
            Ok(()) => Some(self),
            Err(lost) => {
                self.abort(lost).await;
                None
            }
        }
    }

    /// Returns the process, once all runs have ended.
    pub fn into_process(self) -> Process {
        self.process
    }

    async fn step(&mut self) -> Result<(), Lost> {
        self.resume_innermost().await?;
        let due = self.due();
        tokio::select! {
            report = self.process.receive() => self.handle_report(report?).await,
            Some(start) = self.arrivals.recv() => {
                self.waiting.push(start);
                Ok(())
            }
            () = host_reply(&mut self.runs) => Ok(()),
            () = sleep_until(due) => self.expire(),
        }
    }

    /// If the innermost run is waiting, starts a job nested in its call, or else delivers the
    /// reply.
    async fn resume_innermost(&mut self) -> Result<(), Lost> {
        let Some(last) = self.runs.last_mut() else {
            return Ok(());
        };
        if matches!(last.state, State::Working) {
            return Ok(());
        }
        // Drop jobs whose caller has gone.
        self.waiting.retain(|start| !start.reply.is_closed());
        let id = Some(last.id);
        if let Some(index) = self.waiting.iter().position(|it| it.job.within == id) {
            let start = self.waiting.remove(index);
            return self.begin(start).await;
        }
        if let State::Answered(answered) = &mut last.state {
            let answered = std::mem::replace(answered, Ok(String::new()));
            last.state = State::Working;
            let too_long = Err(r#"{"code":-32000,"message":"the answer is too long"}"#.to_owned());
            let order = frame::encode(&Order::Answer(answered));
            let order = order.or_else(|_| frame::encode(&Order::Answer(too_long)))?;
            self.resume_clocks().await?;
            self.send(&order).await?;
        }
        Ok(())
    }

    /// Pauses the clocks of all runs, until the outermost has lasted `total_max`.
    fn pause_clocks(&mut self, total_max: Duration) {
        let now = Instant::now();
        let began = self.runs.first().map_or(now, |run| run.began);
        for run in &mut self.runs {
            run.deadline.pause(now, began, total_max);
        }
    }

    /// Ends a pause, if there is one, and sends the worker the innermost run's extension.
    async fn resume_clocks(&mut self) -> Result<(), Lost> {
        let mut gained = None;
        for run in &mut self.runs {
            gained = run.deadline.resume();
        }
        match gained {
            Some(time) => self.send(&frame::encode(&Order::Extend(time))?).await,
            None => Ok(()),
        }
    }

    async fn begin(&mut self, start: Start) -> Result<(), Lost> {
        let realm = start.realm();
        let now = Instant::now();
        let time = self.deadline_for(&start.job, now) - now;
        let Ok(mut orders) = self.encode_start(&start, &realm, time, false) else {
            self.process.unload(&realm);
            let fault = Fault::Room("the script's code and parameters are too large".into());
            let _ = start.reply.send(failed(fault));
            return Ok(());
        };
        let is_first = self.runs.is_empty();
        self.push_run(start);
        if is_first && self.process.short_realm.as_ref() == Some(&realm) {
            orders.extend(self.fill_pipeline()?);
        }
        self.send(&orders).await
    }

    /// Returns the deadline of a job that starts now.
    fn deadline_for(&self, job: &Job, now: Instant) -> Instant {
        let outer = self.runs.last().map(|run| run.deadline.end());
        outer.map_or(now + job.time_max, |it| it.min(now + job.time_max))
    }

    /// Records a job as the innermost run.
    pub(super) fn push_run(&mut self, start: Start) {
        let now = Instant::now();
        let end = self.deadline_for(&start.job, now);
        // A worker uses no CPU time while it waits for its next run.
        let known = self.cpu.take().filter(|_| self.runs.is_empty());
        let cpu = known.or_else(|| self.process.cpu());
        self.runs.push(Run {
            id: start.run,
            realm: start.realm(),
            has_private_realm: start.job.realm.is_none(),
            deadline: Deadline::new(start.job.time_max, end),
            state: State::Working,
            host: start.host,
            reply: start.reply,
            cpu,
            cpu_within: Duration::ZERO,
            began: now,
            calls: 0,
            line_bytes: 0,
            is_late: false,
        });
    }

    /// Encodes the frames that start a job: its code, if the worker lacks it, and the command.
    pub(super) fn encode_start(
        &mut self,
        start: &Start,
        realm: &Realm,
        time: Duration,
        is_ahead: bool,
    ) -> Result<Vec<u8>, Damaged> {
        let runs = &self.runs;
        let is_used = |realm: &Realm| runs.iter().any(|run| run.realm == *realm);
        let mut orders = self.process.load(realm, &start.job, is_used)?;
        let (run, realm, time_ms) = (start.run, realm.clone(), time.as_millis() as u64);
        let order = match start.calls {
            true => Order::Run {
                run,
                realm,
                params: start.job.params.clone(),
                event: start.job.event.clone(),
                time_ms,
                is_ahead,
            },
            false => Order::Check {
                run,
                realm,
                time_ms,
            },
        };
        orders.extend(frame::encode(&order)?);
        Ok(orders)
    }

    /// Sends frames to the worker, which must read them before the kill deadline.
    pub(super) async fn send(&mut self, bytes: &[u8]) -> Result<(), Lost> {
        let sent = timeout_at(self.kill_at(), self.process.send(bytes)).await;
        Ok(sent.map_err(|_| Lost::Overdue)??)
    }

    /// Returns the time at which the process is killed unless a run ends.
    fn kill_at(&self) -> Instant {
        let ends = self.runs.iter().map(|run| run.deadline.end());
        ends.min().unwrap_or_else(Instant::now) + GRACE
    }

    fn due(&self) -> Instant {
        let due = match self.runs.last() {
            Some(last) if matches!(last.state, State::Calling(_)) => last.deadline.end(),
            _ => self.kill_at(),
        };
        let first = self.runs.first();
        let pipeline = first.and_then(|run| self.pipeline.due(run.began));
        pipeline
            .into_iter()
            .chain(self.cpu_check_at)
            .fold(due, Instant::min)
    }

    fn expire(&mut self) -> Result<(), Lost> {
        let now = Instant::now();
        if now >= self.kill_at() {
            return Err(Lost::Overdue);
        }
        let first = self.runs.first();
        let pipeline = first.and_then(|run| self.pipeline.due(run.began));
        if pipeline.is_some_and(|due| due <= now) {
            self.recall_pipeline();
        }
        if self
            .cpu_check_at
            .is_some_and(|cpu_check_at| cpu_check_at <= now)
        {
            self.cpu_check_at = Some(now + CPU_CHECK_INTERVAL);
            let first = self.runs.first().and_then(|run| run.cpu);
            let used = self.process.cpu().zip(first);
            if used.is_some_and(|(used, before)| used >= before + BUSY_TIME) {
                self.process.set_idle_priority();
                self.cpu_check_at = None;
            }
        }
        if let Some(last) = self.runs.last_mut()
            && now >= last.deadline.end()
            && matches!(last.state, State::Calling(_))
        {
            last.is_late = true;
            last.state = State::Answered(Err(TIME_IS_UP.into()));
        }
        Ok(())
    }

    /// Handles a report. Only the innermost run may send one.
    async fn handle_report(&mut self, report: Report) -> Result<(), Lost> {
        let damaged = Err(Lost::from(Damaged));
        let Some(last) = self.runs.last_mut() else {
            return damaged;
        };
        if !matches!(last.state, State::Working) {
            return damaged;
        }
        match report {
            Report::Ask { run, asked: call } if run == last.id && last.calls < CALLS_MAX => {
                // The call may start a nested job, which arrives through this channel.
                if last.calls == 0 {
                    self.shared.register_run(run, self.nested_sender.clone());
                }
                last.calls += 1;
                let host = last.host.clone();
                let pause_limit = host.pause_limit(&call);
                last.state = State::Calling(Box::pin(async move { host.ask(run, call).await }));
                if let Some(total_max) = pause_limit {
                    self.pause_clocks(total_max);
                }
                self.cancel_pipeline().await
            }
            Report::Line { run, text }
                if run == last.id
                    && last.line_bytes + text.len() <= LINE_BYTES_MAX + TRUNCATION_NOTICE.len() =>
            {
                last.line_bytes += line_bytes(&text);
                last.host.print(text);
                Ok(())
            }
            Report::Done { run, result } if run == last.id => self.finish(result).await,
            _ => damaged,
        }
    }

    async fn finish(&mut self, result: Result<String, Fault>) -> Result<(), Lost> {
        let Some(run) = self.runs.pop() else {
            return Ok(());
        };
        let unload = match run.has_private_realm {
            true => self.process.unload(&run.realm),
            false => Vec::new(),
        };
        let is_late = run.is_late || matches!(result, Err(Fault::Late(_)));
        let cpu = self.account_cpu(&run);
        let result = match run.is_late || is_late && run.deadline.is_capped() {
            true => Err(run.deadline.fault()),
            false => result,
        };
        if let Some(outer) = self.runs.last_mut()
            && is_late
            && outer.deadline.end() <= run.deadline.end()
        {
            // The deadline that passed was the outer run's.
            outer.is_late = true;
        }
        let was_short = run.was_short();
        let _ = run.reply.send(JobResult { result, cpu });
        // Drop the host now, because it may hold the permit that its definition's next run needs.
        // The same applies to the hosts of nested jobs that never started.
        drop(run.host);
        if self.runs.is_empty() {
            self.waiting.clear();
            while self.arrivals.try_recv().is_ok() {}
            self.advance_pipeline(was_short.then_some(run.realm))
                .await?;
        }
        match unload.is_empty() {
            true => Ok(()),
            false => self.send(&unload).await,
        }
    }

    /// Returns the CPU time of a run that was just removed, excluding its nested runs.
    fn account_cpu(&mut self, run: &Run) -> Duration {
        if run.calls > 0 {
            self.shared.unregister_run(run.id);
        }
        // If the next pipelined run has already reported, this run's time is charged to that one.
        // If no run follows, the clock is always read, so that no report from the worker can avoid
        // the charge.
        self.cpu = match !self.pipeline.starts.is_empty() && self.process.has_report() {
            true => run.cpu,
            false => self.process.cpu(),
        };
        let used = self.cpu.zip(run.cpu);
        let used = used.map(|(after, before)| after.saturating_sub(before));
        // If the kernel does not report CPU time, charge the elapsed time.
        let used = used.unwrap_or_else(|| run.began.elapsed());
        if let Some(outer) = self.runs.last_mut() {
            outer.cpu_within += used;
        }
        used.saturating_sub(run.cpu_within)
    }

    /// Terminates the process and fails all its runs.
    async fn abort(mut self, lost: Lost) {
        let now = Instant::now();
        tracing::debug!(
            id = self.process.id(),
            runs = self.runs.len(),
            "script process lost"
        );
        self.shared.requeue(self.pipeline.take());
        let mut ended = Vec::new();
        // Read the CPU times first, because the clock disappears with the process.
        while let Some(run) = self.runs.pop() {
            let cpu = self.account_cpu(&run);
            ended.push((run, cpu));
        }
        let is_overdue = matches!(lost, Lost::Overdue);
        let reason = match lost {
            Lost::Broken(ProcessError::Ended) => self.process.end().await,
            Lost::Broken(forbidden @ ProcessError::Forbidden(_)) => {
                self.process.kill().await;
                forbidden.to_string()
            }
            Lost::Broken(ProcessError::Damaged(_)) => {
                self.process.kill().await;
                "the script process was killed because it sent a malformed message".to_owned()
            }
            Lost::Overdue | Lost::Stale => {
                self.process.kill().await;
                "the script process was killed because another script in it exceeded its time \
                 limit"
                    .to_owned()
            }
        };
        for (run, cpu) in ended {
            let result = match run.is_late || (is_overdue && now >= run.deadline.end()) {
                true => Err(run.deadline.fault()),
                false => Err(Fault::Crashed(reason.clone())),
            };
            let _ = run.reply.send(JobResult { result, cpu });
        }
    }
}

/// Waits until the host has replied to one of the runs.
async fn host_reply(runs: &mut [Run]) {
    poll_fn(|context| {
        for run in &mut *runs {
            if let State::Calling(future) = &mut run.state
                && let Poll::Ready(answered) = future.as_mut().poll(context)
            {
                run.state = State::Answered(answered);
                return Poll::Ready(());
            }
        }
        Poll::Pending
    })
    .await;
}
