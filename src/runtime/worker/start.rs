//! Jobs on their way into a process.

use std::fmt;
use std::sync::Arc;

use tokio::sync::oneshot;

use roundel_script::{Host, Job, Ran, Realm, RunId};

/// A job that is to begin.
pub struct Start {
    pub run: RunId,
    pub job: Job,
    pub host: Arc<dyn Host>,
    /// Its function is called; else it is only compiled.
    pub calls: bool,
    pub reply: oneshot::Sender<Ran>,
}

impl Start {
    /// The memory that it holds while it waits.
    pub fn bytes(&self) -> usize {
        self.job.code.len() + self.job.params.len() + self.job.event.len()
    }

    /// That of the job, or one of its own.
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
