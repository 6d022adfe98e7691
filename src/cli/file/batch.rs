//! Runs the jobs of a plan, several at a time, and reports each result.
//!
//! A file that fails does not stop the others. The batch stops early only if the rest would fail
//! too: the ring refuses the credentials, stays unavailable, or is full.

use std::io::{self, Write};

use serde_json::json;
use tokio::task::JoinSet;

use super::job::{Job, Outcome};
use super::meter::{Amount, Meter};
use super::overwrite::Overwrite;
use super::plan::{Plan, Selection, Step};
use super::session::Session;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, counted, escaped, note};
use crate::output::progress::clear_line;
use crate::replace;

/// Jobs at a time. Small files then share the boards' fsyncs, and an unauthenticated client stays
/// within its transfer slots.
const JOBS_MAX: usize = 6;
/// The batch stops after this many consecutive files fail for an outage or a full disk.
const OUTAGES_MAX: u32 = 12;

/// The output for each file that is processed successfully.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    Nothing,
    Text,
    Json,
}

/// The results so far.
#[derive(Debug)]
pub(super) struct Batch<'a> {
    out: &'a mut Out,
    detail: Detail,
    /// Whether errors are printed as JSON.
    json: bool,
    /// Whether each copy within the ring removes its original.
    pub(super) is_move: bool,
    pub(super) overwrite: Overwrite,
    /// The jobs whose targets `overwrite` protects.
    pub(super) withheld: Vec<Job>,
    /// The files that were copied or removed.
    pub(super) done: Amount,
    /// The files of `done` that took the place of another.
    pub(super) replaced: u64,
    /// The files for which there was nothing to do.
    pub(super) unchanged: u64,
    /// Links, devices and empty folders.
    pub(super) skipped: u64,
    pub(super) failed: u64,
    /// The first failure. It is printed when a second one occurs, or else becomes the result.
    first_failure: Option<Failure>,
    consecutive_outages: u32,
    is_stopped: bool,
    /// An error from printing, which must not interrupt the work.
    output_error: Option<io::Error>,
}

impl<'a> Batch<'a> {
    pub(super) fn new(out: &'a mut Out, detail: Detail, json: bool) -> Self {
        Batch {
            out,
            detail,
            json,
            done: Amount::default(),
            replaced: 0,
            is_move: false,
            overwrite: Overwrite::default(),
            withheld: Vec::new(),
            unchanged: 0,
            skipped: 0,
            failed: 0,
            first_failure: None,
            consecutive_outages: 0,
            is_stopped: false,
            output_error: None,
        }
    }

    /// Runs all jobs. With a `total`, shows the progress.
    pub(super) async fn run(&mut self, session: &mut Session, plan: Plan, total: Option<Amount>) {
        let meter = Meter::default();
        meter.set_total(total.unwrap_or_default());
        tokio::select! {
            () = self.run_jobs(session, plan, &meter) => {}
            () = meter.show(), if total.is_some() => {}
        }
    }

    /// Asks whether to replace the files that were withheld, and does so.
    pub(super) async fn offer_withheld(&mut self, session: &mut Session, has_progress: bool) {
        let files = self.withheld.len() as u64;
        if files == 0 || self.is_stopped || !replace::is_confirmed(&counted(files, "file")).await {
            return;
        }
        let bytes = (self.withheld.iter()).fold(0, |sum, job| job.size.saturating_add(sum));
        let selections = Vec::from_iter(self.withheld.drain(..).map(Selection::One));
        self.overwrite = Overwrite::Always;
        let total = has_progress.then_some(Amount { files, bytes });
        self.run(session, Plan::new(&selections), total).await;
    }

    async fn run_jobs(&mut self, session: &mut Session, mut plan: Plan, meter: &Meter) {
        let (mut running, mut idle) = (JoinSet::new(), Vec::new());
        let mut has_more = true;
        loop {
            while has_more && !self.is_stopped && running.len() < JOBS_MAX {
                match plan.next(session).await {
                    Ok(Some(Step::Run(job))) => {
                        let mut own = idle.pop().unwrap_or_else(|| session.another());
                        let (mut gauge, is_move) = (meter.gauge(), self.is_move);
                        let overwrite = self.overwrite.clone();
                        running.spawn(async move {
                            let result = job.run(&mut own, &mut gauge, is_move, &overwrite).await;
                            gauge.finish(job.size);
                            (own, job, result)
                        });
                    }
                    Ok(Some(Step::Skip(text))) => {
                        self.skipped += 1;
                        clear_line();
                        note(&text);
                    }
                    Ok(Some(Step::Fail(failure))) => self.fail(failure),
                    Ok(None) => has_more = false,
                    Err(failure) => {
                        self.fail(failure);
                        self.is_stopped = true;
                    }
                }
            }
            let Some(finished) = running.join_next().await else {
                self.is_stopped &= has_more;
                return;
            };
            let (own, job, result) = finished.expect("a job does not panic");
            idle.push(own);
            match result {
                Ok(outcome) => self.record(job, outcome),
                Err(failure) => self.fail(failure.at(&escaped(&job.ends().0))),
            }
        }
    }

    fn record(&mut self, job: Job, outcome: Outcome) {
        self.consecutive_outages = 0;
        let size = match outcome {
            Outcome::Done { size, replaces } => {
                self.replaced += u64::from(replaces);
                Some(size)
            }
            Outcome::Unchanged => None,
            Outcome::Withheld => {
                replace::note_skipped(&escaped(&job.ends().1.unwrap_or_default()));
                return self.withheld.push(job);
            }
        };
        self.unchanged += u64::from(size.is_none());
        self.done.files += u64::from(size.is_some());
        self.done.bytes = self.done.bytes.saturating_add(size.unwrap_or(0));
        let line = match (self.detail, job.ends()) {
            (Detail::Json, (from, Some(to))) => json!({
                "from": from, "to": to, "size": size.unwrap_or(job.size), "copied": size.is_some(),
            })
            .to_string(),
            (Detail::Json, (file, None)) => {
                json!({"file": file, "removed": size.is_some()}).to_string()
            }
            (Detail::Text, (from, to)) if size.is_some() => escaped(&match to {
                Some(to) => format!("{from} -> {to}"),
                None => format!("removed {from}"),
            }),
            _ => return,
        };
        self.print(&line);
    }

    fn fail(&mut self, failure: Failure) {
        self.consecutive_outages += u32::from(failure.is_transient());
        let was_stopped = self.is_stopped;
        self.is_stopped |=
            failure.kind() == Kind::Unauthorised || self.consecutive_outages >= OUTAGES_MAX;
        self.failed += 1;
        let Some(first) = &self.first_failure else {
            self.first_failure = Some(failure);
            return;
        };
        clear_line();
        if self.failed == 2 {
            first.report(self.json);
        }
        // The jobs that were running beside a refused one are refused for the same reason.
        if !(was_stopped && failure.kind() == Kind::Unauthorised) {
            failure.report(self.json);
        }
    }

    /// Prints a line of the result.
    pub(super) fn print(&mut self, line: &str) {
        clear_line();
        let printed = writeln!(self.out, "{line}").and_then(|()| self.out.flush());
        self.output_error = self.output_error.take().or(printed.err());
    }

    /// Returns the result of the command. `verb` is "copied" or "removed".
    pub(super) fn finish(self, verb: &str) -> Result<(), Failure> {
        let Some(first) = self.first_failure else {
            if !self.withheld.is_empty() {
                let files = counted(self.withheld.len(), "file");
                return Err(replace::not_replaced(&files));
            }
            return self.output_error.map_or(Ok(()), |error| Err(error.into()));
        };
        if self.failed == 1 {
            return Err(first);
        }
        let rest = match self.is_stopped {
            true => ", and the rest were not tried",
            false => "",
        };
        let kind = match first.kind() {
            Kind::Usage => Kind::Failed,
            kind => kind,
        };
        Err(Failure::new(
            kind,
            format!("{} could not be {verb}{rest}", counted(self.failed, "file")),
            "fix the errors above and run the command again",
        ))
    }
}
