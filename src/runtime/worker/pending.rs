//! Jobs that wait to start in a process.

use std::fmt;
use std::sync::Arc;

use tokio::sync::oneshot;

use roundel_script::{Host, Job, JobResult, Realm, RunId};

/// A job that has not started yet.
pub struct Start {
    pub run: RunId,
    pub job: Job,
    pub host: Arc<dyn Host>,
    /// Whether to call the job's function. If false, the code is only compiled.
    pub calls: bool,
    pub reply: oneshot::Sender<JobResult>,
}

impl Start {
    /// Returns the memory that the job holds while it waits.
    pub fn bytes(&self) -> usize {
        self.job.code.len() + self.job.params.len() + self.job.event.len()
    }

    /// Returns the job's realm, or a private one if it has none.
    pub fn realm(&self) -> Realm {
        let realm = self.job.realm.clone();
        realm.unwrap_or_else(|| Realm(format!("\0{}", self.run.0)))
    }
}

impl fmt::Debug for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut start = f.debug_struct("Start");
        start.field("run", &self.run).finish_non_exhaustive()
    }
}
