//! The runs of one worker process: one that came first, and those that its calls wait for.
//!
//! A run works, or has asked its host for something and waits. While the last one waits, another
//! that belongs to its answer may begin in the same process; the last one that began ends first.
//!
//! ```text
//!           Ask                    answer
//! working ───────▶ asking ──────────────────────▶ working
//!    │               │  a run within it begins; its end ▲
//!    ▼ Done          ╰──────────────────────────────────╯
//! ```
//!
//! A run whose time is up while it waits has its call fail. One that goes on all the same is ended
//! with its process [`GRACE`] later, and so are those that it is nested in. While one waits for a
//! device, the clocks of all of them are paused ([`Deadline`]).

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout_at};

use roundel_script::frame::{self, Damaged, Order, Report};
use roundel_script::{Answered, Fault, Host, Job, Later, Ran, Realm, RunId, line_bytes};

use super::ahead::{Ahead, SHORT_TIME};
use super::deadline::Deadline;
use super::process::{Broken, Process};
use super::start::Start;
use super::{CALLS_MAX, GRACE, LEFT_OUT, LINE_BYTES_MAX, Shared, failed};

/// The call of a run whose time is up (JSON-RPC's error object).
const TIME_IS_UP: &str = r#"{"code":-32000,"message":"the script's time is up"}"#;

/// A run that lasts is looked at so often.
const LOOK_PERIOD: Duration = Duration::from_millis(50);
/// One that has used so much processor time gives way to everything else.
const BUSY_TIME: Duration = Duration::from_millis(40);

/// What a run does.
enum State {
    Working,
    Asking(Later<'static, Answered>),
    Answered(Answered),
}

struct Run {
    id: RunId,
    realm: Realm,
    /// No other run has this realm.
    is_alone: bool,
    deadline: Deadline,
    state: State,
    host: Arc<dyn Host>,
    reply: oneshot::Sender<Ran>,
    /// What the process had used before it, and runs within it since.
    cpu: Option<Duration>,
    cpu_within: Duration,
    began: Instant,
    calls: usize,
    line_bytes: usize,
    /// Its time was up while it waited.
    is_late: bool,
}

impl Run {
    /// Others of its realm may follow at once.
    fn was_short(&self) -> bool {
        self.calls == 0 && !self.is_alone && self.began.elapsed() < SHORT_TIME
    }
}

/// Why a process is given up.
pub(super) enum Lost {
    Broken(Broken),
    /// A run did not end in time.
    Overdue,
    /// It would begin what others do by now.
    Spoilt,
}

impl From<Broken> for Lost {
    fn from(broken: Broken) -> Self {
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
    /// What it had used when the last run ended.
    cpu: Option<Duration>,
    runs: Vec<Run>,
    /// Jobs that belong to an answer and have not begun.
    waiting: Vec<Start>,
    arrivals: mpsc::UnboundedReceiver<Start>,
    door: mpsc::UnboundedSender<Start>,
    pub(super) ahead: Ahead,
    /// When it is looked how busy the process is; none: it is, and gives way to all others.
    look: Option<Instant>,
    pub(super) shared: Arc<Shared>,
}

impl Runs {
    /// No run yet.
    pub fn new(process: Process, shared: Arc<Shared>) -> Runs {
        let (door, arrivals) = mpsc::unbounded_channel();
        Runs {
            process,
            cpu: None,
            runs: Vec::new(),
            waiting: Vec::new(),
            arrivals,
            door,
            ahead: Ahead::default(),
            look: None,
            shared,
        }
    }

    /// Carries out a job and all that come to run within it. None: the process is lost.
    pub async fn serve(mut self, first: Start) -> Option<Self> {
        self.look = Some(Instant::now() + LOOK_PERIOD);
        let mut result = self.begin(first).await;
        while result.is_ok() && !self.runs.is_empty() {
            result = self.next().await;
        }
        match result {
            Ok(()) if self.look.is_none() => {
                self.process.kill().await;
                None
            }
            Ok(()) => Some(self),
            Err(lost) => {
                self.give_up(lost).await;
                None
            }
        }
    }

    /// The process, once nothing runs.
    pub fn into_process(self) -> Process {
        self.process
    }

    async fn next(&mut self) -> Result<(), Lost> {
        self.go_on().await?;
        let due = self.due();
        tokio::select! {
            report = self.process.receive() => self.heed(report?).await,
            Some(start) = self.arrivals.recv() => {
                self.waiting.push(start);
                Ok(())
            }
            () = answer(&mut self.runs) => Ok(()),
            () = sleep_until(due) => self.expire(),
        }
    }

    /// If the last run waits: begins what belongs to its answer, else hands it the answer.
    async fn go_on(&mut self) -> Result<(), Lost> {
        let Some(last) = self.runs.last_mut() else {
            return Ok(());
        };
        if matches!(last.state, State::Working) {
            return Ok(());
        }
        // Whoever asked for these has gone.
        self.waiting.retain(|start| !start.reply.is_closed());
        let id = Some(last.id);
        if let Some(place) = self.waiting.iter().position(|it| it.job.within == id) {
            let start = self.waiting.remove(place);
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

    /// Ends a pause, if there is one, and tells the worker what the last run has gained.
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
        let time = self.end_of(&start.job, now) - now;
        let Ok(mut orders) = self.orders(&start, &realm, time, false) else {
            self.process.forget(&realm);
            let fault = Fault::Room("its code and parameters are too long".into());
            let _ = start.reply.send(failed(fault));
            return Ok(());
        };
        let is_first = self.runs.is_empty();
        self.enter(start);
        if is_first && self.process.short.as_ref() == Some(&realm) {
            orders.extend(self.orders_ahead()?);
        }
        self.send(&orders).await
    }

    /// When a job has to have ended that begins now.
    fn end_of(&self, job: &Job, now: Instant) -> Instant {
        let outer = self.runs.last().map(|run| run.deadline.end());
        outer.map_or(now + job.time_max, |it| it.min(now + job.time_max))
    }

    /// The job is a run from now on.
    pub(super) fn enter(&mut self, start: Start) {
        let now = Instant::now();
        let end = self.end_of(&start.job, now);
        // A worker that waits for its next run uses nothing.
        let known = self.cpu.take().filter(|_| self.runs.is_empty());
        let cpu = known.or_else(|| self.process.cpu());
        self.runs.push(Run {
            id: start.run,
            realm: start.realm(),
            is_alone: start.job.realm.is_none(),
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

    /// What a worker is told to begin a job: its code, if that is new to it, and what to do.
    pub(super) fn orders(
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

    /// Sends to a worker that has to read in time.
    pub(super) async fn send(&mut self, bytes: &[u8]) -> Result<(), Lost> {
        let sent = timeout_at(self.last_moment(), self.process.send(bytes)).await;
        Ok(sent.map_err(|_| Lost::Overdue)??)
    }

    /// When the process is killed unless something ends.
    fn last_moment(&self) -> Instant {
        let ends = self.runs.iter().map(|run| run.deadline.end());
        ends.min().unwrap_or_else(Instant::now) + GRACE
    }

    fn due(&self) -> Instant {
        let due = match self.runs.last() {
            Some(last) if matches!(last.state, State::Asking(_)) => last.deadline.end(),
            _ => self.last_moment(),
        };
        let first = self.runs.first();
        let ahead = first.and_then(|run| self.ahead.due(run.began));
        ahead.into_iter().chain(self.look).fold(due, Instant::min)
    }

    fn expire(&mut self) -> Result<(), Lost> {
        let now = Instant::now();
        if now >= self.last_moment() {
            return Err(Lost::Overdue);
        }
        let first = self.runs.first();
        let ahead = first.and_then(|run| self.ahead.due(run.began));
        if ahead.is_some_and(|due| due <= now) {
            self.fetch_back();
        }
        if self.look.is_some_and(|look| look <= now) {
            self.look = Some(now + LOOK_PERIOD);
            let first = self.runs.first().and_then(|run| run.cpu);
            let used = self.process.cpu().zip(first);
            if used.is_some_and(|(used, before)| used >= before + BUSY_TIME) {
                self.process.give_way();
                self.look = None;
            }
        }
        if let Some(last) = self.runs.last_mut()
            && now >= last.deadline.end()
            && matches!(last.state, State::Asking(_))
        {
            last.is_late = true;
            last.state = State::Answered(Err(TIME_IS_UP.into()));
        }
        Ok(())
    }

    /// Hears the last run, which alone may speak.
    async fn heed(&mut self, report: Report) -> Result<(), Lost> {
        let damaged = Err(Lost::from(Damaged));
        let Some(last) = self.runs.last_mut() else {
            return damaged;
        };
        if !matches!(last.state, State::Working) {
            return damaged;
        }
        match report {
            Report::Ask { run, asked } if run == last.id && last.calls < CALLS_MAX => {
                // Its answer may take another job, which then comes by this way.
                if last.calls == 0 {
                    self.shared.move_in(run, self.door.clone());
                }
                last.calls += 1;
                let host = last.host.clone();
                let pause_limit = host.pause_limit(&asked);
                last.state = State::Asking(Box::pin(async move { host.ask(run, asked).await }));
                if let Some(total_max) = pause_limit {
                    self.pause_clocks(total_max);
                }
                self.call_back().await
            }
            Report::Line { run, text }
                if run == last.id
                    && last.line_bytes + text.len() <= LINE_BYTES_MAX + LEFT_OUT.len() =>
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
        let forgotten = match run.is_alone {
            true => self.process.forget(&run.realm),
            false => Vec::new(),
        };
        let is_late = run.is_late || matches!(result, Err(Fault::Late(_)));
        let cpu = self.settle(&run);
        let result = match run.is_late || is_late && run.deadline.is_capped() {
            true => Err(run.deadline.fault()),
            false => result,
        };
        if let Some(outer) = self.runs.last_mut()
            && is_late
            && outer.deadline.end() <= run.deadline.end()
        {
            // It was the outer one's time that was up.
            outer.is_late = true;
        }
        let was_short = run.was_short();
        let _ = run.reply.send(Ran { result, cpu });
        // A host may hold its definition's turn, and so may those of nested jobs that never began.
        drop(run.host);
        if self.runs.is_empty() {
            self.waiting.clear();
            while self.arrivals.try_recv().is_ok() {}
            self.go_ahead(was_short.then_some(run.realm)).await?;
        }
        match forgotten.is_empty() {
            true => Ok(()),
            false => self.send(&forgotten).await,
        }
    }

    /// What a run cost that is no longer one of ours, without those within it.
    fn settle(&mut self, run: &Run) -> Duration {
        if run.calls > 0 {
            self.shared.move_out(run.id);
        }
        // One that was so short that the next of its definition has ended as well is counted with
        // that. Where none follows, no report of the worker's keeps its time from being taken.
        self.cpu = match !self.ahead.starts.is_empty() && self.process.has_report() {
            true => run.cpu,
            false => self.process.cpu(),
        };
        let used = self.cpu.zip(run.cpu);
        let used = used.map(|(after, before)| after.saturating_sub(before));
        // A kernel that does not say is no gift to the script.
        let used = used.unwrap_or_else(|| run.began.elapsed());
        if let Some(outer) = self.runs.last_mut() {
            outer.cpu_within += used;
        }
        used.saturating_sub(run.cpu_within)
    }

    /// Ends the process and all its runs.
    async fn give_up(mut self, lost: Lost) {
        let now = Instant::now();
        tracing::debug!(
            id = self.process.id(),
            runs = self.runs.len(),
            "a worker is lost"
        );
        self.shared.begin_again(self.ahead.take());
        let mut ended = Vec::new();
        // Before it is gone, and its clock with it.
        while let Some(run) = self.runs.pop() {
            let cpu = self.settle(&run);
            ended.push((run, cpu));
        }
        let is_overdue = matches!(lost, Lost::Overdue);
        let reason = match lost {
            Lost::Broken(Broken::Ended) => self.process.end().await,
            Lost::Broken(forbidden @ Broken::Forbidden(_)) => {
                self.process.kill().await;
                forbidden.to_string()
            }
            Lost::Broken(Broken::Damaged(_)) => {
                self.process.kill().await;
                "its process was ended: what it sent was damaged".to_owned()
            }
            Lost::Overdue | Lost::Spoilt => {
                self.process.kill().await;
                "its process was ended: another script in it had not ended in time".to_owned()
            }
        };
        for (run, cpu) in ended {
            let result = match run.is_late || (is_overdue && now >= run.deadline.end()) {
                true => Err(run.deadline.fault()),
                false => Err(Fault::Crashed(reason.clone())),
            };
            let _ = run.reply.send(Ran { result, cpu });
        }
    }
}

/// Waits until the host has an answer for one of them.
async fn answer(runs: &mut [Run]) {
    poll_fn(|context| {
        for run in &mut *runs {
            if let State::Asking(future) = &mut run.state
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
