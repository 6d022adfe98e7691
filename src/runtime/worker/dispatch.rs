//! Dispatch of a process's next runs: pipelines them, starts them in turn, or moves them to other
//! processes.

use roundel_script::Realm;
use roundel_script::frame::{self, Order};

use super::pipeline::PIPELINE_MAX;
use super::run::{Lost, Runs};

impl Runs {
    /// Starts the next pipelined run, after the outermost run has ended. `short` is the realm of
    /// that run, if it was short.
    pub(super) async fn advance_pipeline(&mut self, short: Option<Realm>) -> Result<(), Lost> {
        if self.pipeline.is_stale {
            return Err(Lost::Stale);
        }
        self.process.short_realm = short;
        let orders = self.fill_pipeline()?;
        if !orders.is_empty() {
            self.send(&orders).await?;
        }
        if let Some(start) = self.pipeline.starts.pop_front() {
            self.push_run(start);
        }
        Ok(())
    }

    /// Pipelines the next runs, if they are likely to be short. Returns the frames to send.
    pub(super) fn fill_pipeline(&mut self) -> Result<Vec<u8>, Lost> {
        let mut orders = Vec::new();
        let free = PIPELINE_MAX + 1 - self.pipeline.starts.len();
        // Refill several at a time, because each message wakes the worker.
        if let Some(realm) = self.process.short_realm.clone()
            && free > PIPELINE_MAX / 2
        {
            for start in self.shared.take_waiting(&realm, free) {
                // The input is small enough for a frame.
                orders.extend(self.encode_start(&start, &realm, start.job.time_max, true)?);
                self.pipeline.starts.push_back(start);
            }
        }
        Ok(orders)
    }

    /// Moves the pipelined runs to other processes, because the current run waits for a reply. The
    /// worker drops them before it reads that reply.
    pub(super) async fn cancel_pipeline(&mut self) -> Result<(), Lost> {
        let starts = self.pipeline.take();
        if starts.is_empty() && !std::mem::take(&mut self.pipeline.is_stale) {
            return Ok(());
        }
        self.shared.requeue(starts);
        self.send(&frame::encode(&Order::Drop)?).await
    }

    /// Moves the pipelined runs to other processes, because the current run is taking long.
    pub(super) fn recall_pipeline(&mut self) {
        self.pipeline.is_stale = true;
        self.shared.requeue(self.pipeline.take());
    }
}
