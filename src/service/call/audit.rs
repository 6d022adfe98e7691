//! Records administrative calls in the message log: those that change something, and attempts at
//! them that were refused. Reads and dry runs change nothing and are not recorded.
//!
//! A line consists of the built-in name of the method and of facts that the board has established.
//! No parameter, alias or other text of the caller is part of it.

use std::net::IpAddr;

use roundel_base::access::{Caller, Scope};

use crate::asker::Asker;
use crate::method::{Args, Method, Outcome, Run, Verb};
use crate::program::Callee;
use crate::relay::{Answering, Ask, Audit, EntryKind, Log, PASS};
use crate::{Backend, Failure, Service};

/// A call that is under way. It is also recorded if it is dropped because its client disconnects.
pub(crate) struct Pending<'a> {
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
    /// Begins the record of a permitted call; none if the call is not recorded.
    pub(crate) fn begin_audit(
        &self,
        method: &Method,
        args: &Args<'_>,
        asker: &Asker,
    ) -> Option<Pending<'_>> {
        let log = &self.facts().log;
        (log.is_on() && is_audited(method) && !is_dry(method, args, asker)).then(|| Pending {
            log,
            call: Some(Subject::new(method, asker)),
        })
    }

    /// Records that a caller may not make a call. The log limits such lines for each address.
    pub(crate) fn audit_refusal(&self, callee: &Callee, asker: &Asker, refusal: &Failure) {
        let log = &self.facts().log;
        if let Some(method) = callee.built_in().filter(|it| log.is_on() && is_audited(it)) {
            let how = format!("refused ({})", refusal.code);
            drop(Subject::new(method, asker).record(log, EntryKind::Refusal, &how));
        }
    }
}

impl Pending<'_> {
    /// Records how the call ended.
    pub(crate) async fn finish(mut self, outcome: &Outcome) {
        let how = match outcome {
            Ok(_) => "done".to_owned(),
            Err(failure) => format!("failed ({})", failure.code),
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

/// Any request can ask for a dry run, and `set_program` has a parameter of its own for it.
fn is_dry(method: &Method, args: &Args<'_>, asker: &Asker) -> bool {
    let has_parameter = matches!(method.run, Run::Program(Verb::SetProgram));
    asker.dry.is_some()
        || (has_parameter && args.raw("dry").and_then(|it| it.as_bool()) == Some(true))
}

fn is_audited(method: &Method) -> bool {
    method.scope == Scope::Admin && method.changes() && method.name != PASS
}
