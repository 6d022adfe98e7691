//! The interface for running the owner's JavaScript: jobs, engines, and calls from a job to its
//! board.
//!
//! An [`Engine`] runs a [`Job`] outside the board's own process. The code can reach only the
//! [`Host`] that comes with the job, which executes its calls with the permissions of that run and
//! no others. An engine must terminate a job soon after its timeout, whatever the code does.
//!
//! `runtime/worker` is the engine of a board. [`frame`] defines the messages between it and its
//! worker processes.

pub mod frame;
pub mod queue;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Identifies the code of a job. An engine may cache the compiled code and its top-level variables
/// for any length of time. Different realms share neither.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Realm(pub String);

/// A request to run some code.
#[derive(Clone, Debug)]
pub struct Job {
    /// The realm in which the code is compiled. With `None` it is compiled for this job alone.
    pub realm: Option<Realm>,
    /// The JavaScript source.
    pub code: Arc<str>,
    /// The function that is called with `params` and `event`. With `None` the result is the value
    /// of the code's last statement, which sees both as variables.
    pub function: Option<Arc<str>>,
    /// The parameters, as JSON.
    pub params: String,
    /// The event that caused the run, as JSON.
    pub event: String,
    /// This board as JSON, which the code sees as `ring.me`.
    pub me: Arc<str>,
    /// The job's timeout, not counting the waits that [`Host::pause_limit`] exempts.
    pub time_max: Duration,
    /// The parent run on the same board, which waits for this one. Even a full engine accepts such
    /// a nested job.
    pub within: Option<RunId>,
}

/// Identifies a run while it is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RunId(pub u64);

/// The result of a job and its cost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobResult {
    /// The result as JSON. `undefined` becomes null.
    pub result: Result<String, Fault>,
    /// The CPU time used.
    pub cpu: Duration,
}

/// The reason why a job has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Fault {
    /// No engine could run the job; the environment is at fault.
    #[error("{0}")]
    Engine(String),
    /// The code is not valid JavaScript, or lacks the function; its author is at fault.
    #[error("{reason}")]
    Compile {
        /// The error message.
        reason: String,
        /// The line, counted from 1.
        line: Option<u32>,
    },
    /// The code threw an exception; its author or its caller is at fault.
    #[error("{reason}")]
    Thrown {
        /// The thrown value, as text.
        reason: String,
        /// The line, counted from 1.
        line: Option<u32>,
        /// For an uncaught error with a code, such as the host's: the JSON-RPC error object as
        /// JSON.
        error: Option<String>,
    },
    /// The job timed out.
    #[error("the script was stopped at its time limit of {} ms", .0.as_millis())]
    Late(Duration),
    /// The job exceeded its memory limit or the limit on nested calls.
    #[error("{0}")]
    Room(String),
    /// The worker process died or had to be killed. The job's earlier calls have taken effect.
    #[error("{0}")]
    Crashed(String),
    /// The queue of waiting jobs is full.
    #[error("too many scripts are waiting to run; try again")]
    Busy,
    /// The job reached the limit from [`Host::pause_limit`].
    #[error(
        "the script was stopped after {} ms, the limit that includes waiting for devices; check \
         that the devices are on, or contact fewer of them in one run",
        .0.as_millis()
    )]
    Waited(Duration),
}

/// A call from a job to its board: a JSON-RPC method, or a command of the host itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostCall {
    /// The method's name.
    pub method: String,
    /// The parameters as JSON, if any.
    pub params: Option<String>,
    /// The destination, like `dest` in a JSON-RPC request.
    pub dest: Option<String>,
    /// The quorum, like `quorum` in a JSON-RPC request.
    pub quorum: Option<u32>,
}

/// The reply to a [`HostCall`]: the JSON of the result, or of the JSON-RPC error object.
pub type HostReply = Result<String, String>;

/// A boxed future, for traits that are used as `dyn`.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Executes the calls of one job.
pub trait Host: Send + Sync {
    /// Executes a call made by `run`. The job waits for the reply.
    fn ask(&self, run: RunId, call: HostCall) -> BoxFuture<'_, HostReply>;

    /// Receives a line that the code has printed.
    fn print(&self, line: String);

    /// Whether the wait for this call is excluded from the job's timeout, as for a device. If so,
    /// returns the job's maximum total duration.
    fn pause_limit(&self, _call: &HostCall) -> Option<Duration> {
        None
    }

    /// The source that the job is charged to while it waits for the engine.
    fn source(&self) -> queue::Source {
        queue::Source::BOARD
    }
}

/// The bytes that a printed line counts for. An empty one takes memory and time, too.
pub fn line_bytes(line: &str) -> usize {
    line.len().max(32)
}

/// Runs JavaScript jobs.
pub trait Engine: Send + Sync {
    /// Runs a job to completion.
    fn run(&self, job: Job, host: Arc<dyn Host>) -> BoxFuture<'static, JobResult>;

    /// Compiles a job's code and looks up its function, as [`run`](Engine::run) would, but does not
    /// call it. The result is null. The default implementation accepts any code.
    fn check(&self, _job: Job, _host: Arc<dyn Host>) -> BoxFuture<'static, JobResult> {
        let result = Ok("null".to_owned());
        let cpu = Duration::ZERO;
        Box::pin(async move { JobResult { result, cpu } })
    }

    /// Makes `Date` follow this POSIX rule in jobs that begin from now on; `None` is the system's
    /// zone.
    fn set_zone(&self, _rule: Option<&Arc<str>>) {}

    /// The reason why the last job could not be run although scripts are enabled.
    fn trouble(&self) -> Option<String> {
        None
    }
}

/// An engine that refuses every job with the given reason.
#[derive(Clone, Debug)]
pub struct Off(pub String);

impl Engine for Off {
    fn check(&self, job: Job, host: Arc<dyn Host>) -> BoxFuture<'static, JobResult> {
        self.run(job, host)
    }

    fn run(&self, _: Job, _: Arc<dyn Host>) -> BoxFuture<'static, JobResult> {
        let result = Err(Fault::Engine(self.0.clone()));
        Box::pin(async move {
            JobResult {
                result,
                cpu: Duration::ZERO,
            }
        })
    }
}
