//! What a script asks of its board: calls, with the rights of its run, and devices.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use roundel_base::access::{Caller, Scope};
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_script::queue::Source;
use roundel_script::{Answered, Asked, Later, RunId};
use roundel_wire::jsonrpc::{Code, Message};

use super::device;
use super::running::Running;
use super::turn::Turn;
use crate::asker::Asker;
use crate::method::Outcome;
use crate::{Backend, Failure, Service};

/// Serves one run.
pub(super) struct Host<B> {
    pub(super) service: Service<B>,
    pub(super) running: Arc<Running>,
    /// The engine keeps the host until the run has ended, even if its caller has hung up.
    pub(super) _turn: Option<Turn>,
}

impl<B: Backend> roundel_script::Host for Host<B> {
    fn ask(&self, run: RunId, asked: Asked) -> Later<'_, Answered> {
        Box::pin(async move {
            match self.service.serve(run, &asked, &self.running).await {
                Ok(result) => Ok(result.get().to_owned()),
                Err(failure) => {
                    let mut text = String::new();
                    failure.error_object().emit_to(&mut text);
                    Err(text)
                }
            }
        })
    }

    fn print(&self, line: String) {
        let log = &self.service.desk().log;
        log.print(self.running.number, line);
    }

    fn pause_limit(&self, asked: &Asked) -> Option<Duration> {
        device::is_order(asked).then(|| device::run_time_max(&self.running.asker))
    }

    fn source(&self) -> Source {
        self.running.asker.source
    }
}

/// A request in the words of JSON-RPC. What the worker made up it may not say so: it is read like
/// that of any client.
fn request(asked: &Asked) -> String {
    let quoted = |text: &str| serde_json::to_string(text).expect("text is JSON's");
    let mut text = format!(
        r#"{{"jsonrpc":"2.0","id":0,"forward":true,"method":{}"#,
        quoted(&asked.method)
    );
    if let Some(params) = &asked.params {
        text.push_str(r#","params":"#);
        text.push_str(params);
    }
    if let Some(dest) = &asked.dest {
        text.push_str(r#","dest":"#);
        text.push_str(&quoted(dest));
    }
    if let Some(quorum) = asked.quorum {
        text.push_str(&format!(r#","quorum":{quorum}"#));
    }
    text.push('}');
    text
}

impl<B: Backend> Service<B> {
    /// Counts a call by a timer, a trigger, an event or one of their routes, if it is a built-in
    /// method that writes. A script's writes are counted as it makes them.
    ///
    /// # Errors
    /// -32003 if there were too many.
    pub(super) fn count_direct_write(&self, method: &str, asker: &Asker) -> Result<(), Failure> {
        let is_write = || {
            self.resolve(method)
                .is_some_and(|it| it.is_built_in_write())
        };
        match &asker.duty {
            Some(duty) if asker.dry.is_none() && is_write() => self.count_write(duty),
            _ => Ok(()),
        }
    }

    fn count_write(&self, name: &str) -> Result<(), Failure> {
        match lock(&self.desk().budgets).write(self.now().time, name) {
            true => Ok(()),
            false => Err(Failure::new(
                Code::Unavailable,
                "timers and triggers write 60 times a minute at most, for the card's sake; write \
                 less often",
            )),
        }
    }

    async fn serve(&self, run: RunId, asked: &Asked, running: &Running) -> Outcome {
        if running.calls.fetch_add(1, Ordering::Relaxed) >= limit::SCRIPT_CALLS_MAX {
            return Err(Failure::new(
                Code::Unavailable,
                "a run asks its board 1,000 times at most; do less in one run",
            ));
        }
        if let Some(device) = self.device(asked, running) {
            return device.await;
        }
        let text = request(asked);
        let request = match Message::parse(text.as_bytes()) {
            Ok(Message::Single(Ok(request))) => request,
            Ok(Message::Single(Err(invalid))) => {
                return Err(Failure::new(invalid.code, invalid.reason));
            }
            Ok(Message::Batch(_)) => return Err(Failure::params("one call at a time")),
            Err(fault) => return Err(Failure::new(fault.code(), fault.to_string())),
        };
        let writes = self.resolve(&request.method);
        let writes =
            writes.is_some_and(|callee| callee.scope() > Scope::Read && !callee.is_for_delays());
        let is_dry = running.asker.dry.is_some();
        if writes && running.asker.duty.is_some() && !is_dry {
            self.count_write(&running.name)?;
        }
        let mut waiting = running.asker.waiting.clone();
        waiting.push(running.name.clone());
        let asker = Asker {
            caller: Caller::Script(running.rights),
            from: running.asker.from,
            hops: running.hops,
            within: Some(run),
            waiting,
            dry: running.asker.dry.clone(),
            event: None,
            is_awaited: running.asker.is_awaited,
            duty: running.asker.duty.clone(),
            source: running.asker.source,
            attempt: None,
        };
        let outcome = self.ask_boards(&request, &asker).await;
        if writes && !is_dry && outcome.is_ok() {
            running.wrote.fetch_add(1, Ordering::Relaxed);
        }
        outcome
    }
}
