//! Records administrative calls in the message log: calls that change something, and refused
//! attempts at them. Reads and dry runs change nothing and are not recorded.
//!
//! A line consists of the built-in name of the method and of facts that the board has established.
//! No parameter, alias or other text of the caller is part of it.

use std::net::IpAddr;

use super::error::ErrorCode;
use roundel_base::access::{Caller, Scope};

use crate::Service;
use crate::context::CallContext;
use crate::method::Method;
use crate::program::Callee;
use crate::relay::{Audit, EntryKind, Log, LogFuture, LogRequest, PASS};

/// A call in progress. It is also recorded if it is dropped because its client disconnects.
struct PendingAudit<'a> {
    log: &'a Log,
    /// `None` once the call is recorded.
    call: Option<AuditedCall>,
}

struct AuditedCall {
    method: &'static str,
    caller: Caller,
    source: Option<IpAddr>,
}

impl Service {
    /// Runs a permitted call of `method`, and records how it ended if the method is audited.
    pub(crate) async fn run_audited<T, E, F>(
        &self,
        method: &Method,
        context: &CallContext,
        is_dry: bool,
        run: impl FnOnce() -> F,
    ) -> Result<T, E>
    where
        E: ErrorCode,
        F: Future<Output = Result<T, E>>,
    {
        let log = &self.env().log;
        let pending = (log.is_on() && is_audited(method) && !is_dry).then(|| PendingAudit {
            log,
            call: Some(AuditedCall::new(method, context)),
        });
        let result = run().await;
        if let Some(pending) = pending {
            let code = result.as_ref().err().map(E::error_code);
            Box::pin(pending.finish(code)).await;
        }
        result
    }

    /// Records a call that the caller may not make. The log rate-limits such lines per address.
    pub(super) fn audit_refusal(&self, callee: &Callee, context: &CallContext, code: i64) {
        let log = &self.env().log;
        if let Some(method) = callee.built_in().filter(|it| log.is_on() && is_audited(it)) {
            let how = format!("refused ({code})");
            drop(AuditedCall::new(method, context).record(log, EntryKind::Refusal, &how));
        }
    }
}

impl PendingAudit<'_> {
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

impl Drop for PendingAudit<'_> {
    fn drop(&mut self) {
        if let Some(call) = self.call.take() {
            drop(call.record(self.log, EntryKind::Audit, "interrupted, outcome unknown"));
        }
    }
}

impl AuditedCall {
    fn new(method: &Method, context: &CallContext) -> Self {
        AuditedCall {
            method: method.name,
            caller: context.caller,
            source: context.from,
        }
    }

    fn record(self, log: &Log, kind: EntryKind, how: &str) -> LogFuture {
        let who = match self.caller {
            Caller::Loopback(_) => "a process on this board",
            Caller::Member => "a client with the cluster key",
            Caller::Token(_) | Caller::Limited(..) => "a token",
            Caller::Owner => "the owner",
            Caller::Relayed(_) => "another board",
            Caller::Script(_) => "a script",
            Caller::Site(_) => "a site",
            Caller::Stranger { .. } => "an unauthenticated client",
        };
        let AuditedCall { method, source, .. } = self;
        let from = source.map(|it| format!(", from {it}")).unwrap_or_default();
        let text = format!("{method} by {who}: {how}{from}");
        log.request(LogRequest::Audit(Audit { kind, source, text }))
    }
}

fn is_audited(method: &Method) -> bool {
    method.scope == Scope::Admin && method.changes() && method.name != PASS
}
