//! Records administrative calls in the message log: those that change something, and attempts at
//! them that were refused. Reads and dry runs change nothing and are not recorded.
//!
//! A line consists of the built-in name of the method and of facts that the board has established.
//! No parameter, alias or other text of the caller is part of it.

use std::net::IpAddr;

use super::error::ErrorCode;
use roundel_base::access::{Caller, Scope};

use crate::asker::Asker;
use crate::method::Method;
use crate::program::Callee;
use crate::relay::{Answering, Ask, Audit, EntryKind, Log, PASS};
use crate::{Backend, Service};

/// A call that is under way. It is also recorded if it is dropped because its client disconnects.
struct Pending<'a> {
    log: &'a Log,
    /// None once it is recorded.
    call: Option<Subject>,
}

struct Subject {
    method: &'static str,
    caller: Caller,
    source: Option<IpAddr>,
}

impl<B: Backend> Service<B> {
    /// Runs a permitted call of `method`, and records how it ended if the method is audited.
    pub(crate) async fn run_audited<T, E, F>(
        &self,
        method: &Method,
        asker: &Asker,
        is_dry: bool,
        run: impl FnOnce() -> F,
    ) -> Result<T, E>
    where
        E: ErrorCode,
        F: Future<Output = Result<T, E>>,
    {
        let log = &self.facts().log;
        let pending = (log.is_on() && is_audited(method) && !is_dry).then(|| Pending {
            log,
            call: Some(Subject::new(method, asker)),
        });
        let result = run().await;
        if let Some(pending) = pending {
            let code = result.as_ref().err().map(E::error_code);
            Box::pin(pending.finish(code)).await;
        }
        result
    }

    /// Records that a caller may not make a call. The log limits such lines for each address.
    pub(super) fn audit_refusal(&self, callee: &Callee, asker: &Asker, code: i64) {
        let log = &self.facts().log;
        if let Some(method) = callee.built_in().filter(|it| log.is_on() && is_audited(it)) {
            let how = format!("refused ({code})");
            drop(Subject::new(method, asker).record(log, EntryKind::Refusal, &how));
        }
    }
}

impl Pending<'_> {
    /// Records how the call ended.
    async fn finish(mut self, error_code: Option<i64>) {
        let how = match error_code {
            None => "done".to_owned(),
            Some(code) => format!("failed ({code})"),
        };
        if let Some(call) = self.call.take() {
            // A log that has stopped does not fail the call.
            let _ = call.record(self.log, EntryKind::Audit, &how).await;
        }
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if let Some(call) = self.call.take() {
            drop(call.record(self.log, EntryKind::Audit, "interrupted, outcome unknown"));
        }
    }
}

impl Subject {
    fn new(method: &Method, asker: &Asker) -> Self {
        Subject {
            method: method.name,
            caller: asker.caller,
            source: asker.from,
        }
    }

    fn record(self, log: &Log, kind: EntryKind, how: &str) -> Answering {
        let who = match self.caller {
            Caller::Loopback(_) => "a process on this board",
            Caller::Member => "a holder of the key",
            Caller::Token(_) => "a token",
            Caller::Owner => "the owner",
            Caller::Relayed(_) => "another board",
            Caller::Script(_) => "a script",
            Caller::Stranger { .. } => "an unauthenticated client",
        };
        let Subject { method, source, .. } = self;
        let from = source.map(|it| format!(", from {it}")).unwrap_or_default();
        let text = format!("{method} by {who}: {how}{from}");
        log.ask(Ask::Audit(Audit { kind, source, text }))
    }
}

fn is_audited(method: &Method) -> bool {
    method.scope == Scope::Admin && method.changes() && method.name != PASS
}
