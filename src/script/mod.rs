//! JavaScript that owners bring: jobs, what runs them, and what a job asks of its board.
//!
//! An [`Engine`] runs a [`Job`] apart from the board's own process. All that the code can reach is
//! the [`Host`] that comes with the job: it carries out what the code asks, with the rights of that
//! run and no others. An engine promises to end a job soon after its time, whatever its code does.
//!
//! `runtime/worker` is the engine of a board. [`frame`] is what it and its processes tell each
//! other.

pub mod frame;
pub mod queue;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Names the code of a job. An engine keeps what it has compiled, and its top-level variables,
/// for as long as it pleases; whatever has another name has neither.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Realm(pub String);

/// A run of some code.
#[derive(Clone, Debug)]
pub struct Job {
    /// What the code is compiled under; none: it is compiled for this job alone.
    pub realm: Option<Realm>,
    /// JavaScript.
    pub code: Arc<str>,
    /// The function of the code that is called with `params` and `event`; none: the answer is the
    /// value of its last statement, which sees both as variables.
    pub function: Option<Arc<str>>,
    /// JSON.
    pub params: String,
    /// JSON: why it runs.
    pub event: String,
    /// JSON: this board, as the code sees it in `ring.me`.
    pub me: Arc<str>,
    /// It is ended after this, not counting the waits that [`Host::pause_limit`] exempts.
    pub time_max: Duration,
    /// The run that waits for this one on the same board. An engine that is full has room for it.
    pub within: Option<RunId>,
}

/// Names a run for as long as it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RunId(pub u64);

/// What a job came to, and what it cost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ran {
    /// JSON. Of `undefined`: null.
    pub result: Result<String, Fault>,
    /// Processor time.
    pub cpu: Duration,
}

/// Why a job has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Fault {
    /// Nothing could run it: the environment.
    #[error("{0}")]
    Engine(String),
    /// It is not JavaScript, or has no such function: its author.
    #[error("{reason}")]
    Compile {
        /// What is wrong.
        reason: String,
        /// Counted from 1.
        line: Option<u32>,
    },
    /// It threw: its author, or whoever called it.
    #[error("{reason}")]
    Thrown {
        /// What it threw, as text.
        reason: String,
        /// Where, counted from 1.
        line: Option<u32>,
        /// An error with a code that it did not catch, as the host's are: JSON of JSON-RPC's error
        /// object.
        error: Option<String>,
    },
    /// Its time was up.
    #[error("it was ended after {} ms, its time", .0.as_millis())]
    Late(Duration),
    /// It wanted more memory, or nested calls deeper, than it may.
    #[error("{0}")]
    Room(String),
    /// Its process died, or had to be killed. What it had asked for before was done.
    #[error("{0}")]
    Crashed(String),
    /// As many jobs wait as may.
    #[error("too many scripts are waiting to run; try again")]
    Busy,
    /// It reached the limit from [`Host::pause_limit`].
    #[error(
        "it was ended after {} ms, the most that it may take with its waits for devices; see that \
         they are on, or ask fewer of them in one run",
        .0.as_millis()
    )]
    Waited(Duration),
}

/// What a job asks of its board: a call of JSON-RPC, or a word of the host's own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Asked {
    /// The method.
    pub method: String,
    /// JSON; none: none.
    pub params: Option<String>,
    /// As in a request's `dest`.
    pub dest: Option<String>,
    /// As in a request.
    pub quorum: Option<u32>,
}

/// The answer: JSON of the result, or of JSON-RPC's error object.
pub type Answered = Result<String, String>;

/// The future of a trait that is an object.
pub type Later<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Carries out what one job asks for.
pub trait Host: Send + Sync {
    /// Does it. The job waits meanwhile. `run` is the run that asks.
    fn ask(&self, run: RunId, asked: Asked) -> Later<'_, Answered>;

    /// The code has printed a line.
    fn print(&self, line: String);

    /// Whether the wait for this answer is left out of the job's time, as that for a device is.
    /// Returns how long the job may then last in all.
    fn pause_limit(&self, _asked: &Asked) -> Option<Duration> {
        None
    }

    /// Who the job is charged to while it waits for the engine.
    fn source(&self) -> queue::Source {
        queue::Source::BOARD
    }
}

/// The bytes that a printed line counts for. An empty one takes memory and time, too.
pub fn line_bytes(line: &str) -> usize {
    line.len().max(32)
}

/// Runs jobs.
pub trait Engine: Send + Sync {
    /// Runs a job to its end.
    fn run(&self, job: Job, host: Arc<dyn Host>) -> Later<'static, Ran>;

    /// Compiles a job's code and looks for its function, as [`run`](Engine::run) would, but does
    /// not call it. The result is null. By default nothing is found wrong.
    fn check(&self, _job: Job, _host: Arc<dyn Host>) -> Later<'static, Ran> {
        let result = Ok("null".to_owned());
        let cpu = Duration::ZERO;
        Box::pin(async move { Ran { result, cpu } })
    }

    /// Makes `Date` follow this POSIX rule in jobs that begin from now on; `None` is the system's
    /// zone.
    fn set_zone(&self, _rule: Option<&Arc<str>>) {}

    /// Why the last job could not be run although scripts are on.
    fn trouble(&self) -> Option<String> {
        None
    }
}

/// Runs nothing, for the reason that it was given.
#[derive(Clone, Debug)]
pub struct Off(pub String);

impl Engine for Off {
    fn check(&self, job: Job, host: Arc<dyn Host>) -> Later<'static, Ran> {
        self.run(job, host)
    }

    fn run(&self, _: Job, _: Arc<dyn Host>) -> Later<'static, Ran> {
        let result = Err(Fault::Engine(self.0.clone()));
        Box::pin(async move {
            Ran {
                result,
                cpu: Duration::ZERO,
            }
        })
    }
}
