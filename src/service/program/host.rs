//! The host of a script run: serves its calls to the board, with the run's rights, and to devices.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Scripts;
use roundel_base::access::Scope;
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_script::queue::Source;
use roundel_script::{BoxFuture, HostCall, HostReply, RunId};
use roundel_wire::jsonrpc::{Code, Message};

use super::device;
use super::running::Running;
use super::turn::Turn;
use crate::context::CallContext;
use crate::method::Outcome;
use crate::{Failure, Service};

/// Serves one run.
pub(super) struct Host {
    pub(super) service: Service,
    pub(super) running: Arc<Running>,
    /// The engine holds the host until the run has ended, even if its caller has disconnected.
    pub(super) _turn: Option<Turn>,
}

impl roundel_script::Host for Host {
    fn ask(&self, run: RunId, call: HostCall) -> BoxFuture<'_, HostReply> {
        Box::pin(async move {
            match self
                .service
                .scripts()
                .serve_script_call(run, &call, &self.running)
                .await
            {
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
        let log = &self.service.scripts().state.log;
        log.print(self.running.number, line);
    }

    fn pause_limit(&self, call: &HostCall) -> Option<Duration> {
        device::is_device_call(call).then(|| device::run_time_max(&self.running.context))
    }

    fn source(&self) -> Source {
        self.running.context.source
    }
}

/// Encodes a script's call as JSON-RPC. The worker is not trusted, so the text is parsed like any
/// client's request.
fn encode_request(call: &HostCall) -> String {
    let quoted = |text: &str| serde_json::to_string(text).expect("a string can be written as JSON");
    let mut text = format!(
        r#"{{"jsonrpc":"2.0","id":0,"forward":true,"method":{}"#,
        quoted(&call.method)
    );
    if let Some(params) = &call.params {
        text.push_str(r#","params":"#);
        text.push_str(params);
    }
    if let Some(dest) = &call.dest {
        text.push_str(r#","dest":"#);
        text.push_str(&quoted(dest));
    }
    if let Some(quorum) = call.quorum {
        text.push_str(&format!(r#","quorum":{quorum}"#));
    }
    text.push('}');
    text
}

impl Scripts<'_> {
    /// Counts a call by a timer, a trigger, an event or one of their routes, if it is a built-in
    /// method that writes. A script's writes are counted as it makes them.
    ///
    /// # Errors
    /// -32003 if there were too many.
    pub(super) fn count_direct_write(
        &self,
        method: &str,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let is_write = || {
            self.resolve(method)
                .is_some_and(|it| it.is_built_in_write())
        };
        match &context.rule {
            Some(rule) if context.dry.is_none() && is_write() => self.count_write(rule),
            _ => Ok(()),
        }
    }

    fn count_write(&self, name: &str) -> Result<(), Failure> {
        match lock(&self.state.budgets).try_charge_write(self.service.now().time, name) {
            true => Ok(()),
            false => Err(Failure::new(
                Code::Unavailable,
                "timers and triggers may write at most 60 times a minute, to limit SD card wear; \
                 write less often",
            )),
        }
    }

    async fn serve_script_call(self, run: RunId, call: &HostCall, running: &Running) -> Outcome {
        if running.calls.fetch_add(1, Ordering::Relaxed) >= limit::SCRIPT_CALLS_MAX {
            return Err(Failure::new(
                Code::Unavailable,
                "a run may make at most 1,000 calls to its board; do less in one run",
            ));
        }
        if let Some(device) = self.call_device(call, running) {
            return device.await;
        }
        let text = encode_request(call);
        let request = match crate::method::parse_message(text.as_bytes()) {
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
        let is_dry = running.context.dry.is_some();
        if writes && running.context.rule.is_some() && !is_dry {
            self.count_write(&running.name)?;
        }
        let mut waiting = running.context.waiting.clone();
        waiting.push(running.name.clone());
        let context = CallContext {
            key_changes: Default::default(),
            caller: running.rights,
            is_relayed: false,
            from: running.context.from,
            token: running.context.token,
            hops: running.hops,
            within: Some(run),
            waiting,
            dry: running.context.dry.clone(),
            event: None,
            is_awaited: running.context.is_awaited,
            rule: running.context.rule.clone(),
            source: running.context.source,
            attempt: None,
        };
        let outcome = self.service.rpc().run_on_boards(&request, &context).await;
        if writes && !is_dry && outcome.is_ok() {
            running.wrote.fetch_add(1, Ordering::Relaxed);
        }
        outcome
    }
}
