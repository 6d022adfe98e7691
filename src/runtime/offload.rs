//! A thread for long computations, such as the checksums of files, so that they do not delay the
//! event loop. The first job starts it, and it ends when it has been idle for a while.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use roundel_base::sync::lock;

/// The thread ends after this time without a job.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

type Job = Box<dyn FnOnce() + Send>;

/// Runs jobs in order. The callers bound their number.
#[derive(Clone, Default)]
pub(crate) struct Offload(Arc<Mutex<Option<Sender<Job>>>>);

impl Offload {
    /// Queues a job. If the system refuses a thread, the job runs at once.
    pub(crate) fn run(&self, job: Job) {
        let mut queue = lock(&self.0);
        if queue.is_none() {
            let ((sender, jobs), offload) = (channel(), self.clone());
            let builder = thread::Builder::new().name("checksum".to_owned());
            let started = builder.spawn(move || offload.work(&jobs));
            *queue = started.ok().map(|_| sender);
        }
        match &*queue {
            Some(queue) => queue.send(job).unwrap_or_else(|refused| refused.0()),
            None => job(),
        }
    }

    fn work(&self, jobs: &Receiver<Job>) {
        while let Ok(job) = jobs.recv_timeout(IDLE_TIME_MAX) {
            job();
        }
        *lock(&self.0) = None;
        jobs.try_iter().for_each(|job| job());
    }
}
