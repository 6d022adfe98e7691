//! Who asks, and what has led to it: a client, or a run of a script.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use roundel_base::access::{Caller, Scope};
use roundel_base::limit;
use roundel_script::RunId;
use roundel_script::queue::Source;

use super::Failure;
use super::cause::RunEvent;
use super::dry::Dry;
use super::visitor::Visitor;
use roundel_wire::jsonrpc::Code;

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct Asker {
    /// With its rights.
    pub(super) caller: Caller,
    /// The client's address; none for a relayed call, a timer or a trigger.
    pub(super) from: Option<IpAddr>,
    /// So many runs of scripts have led here.
    pub(super) hops: u8,
    /// The run on this board that waits for the answer.
    pub(super) within: Option<RunId>,
    /// Definitions that wait for the answer on this board, outermost first.
    pub(super) waiting: Vec<Arc<str>>,
    /// Nothing is changed: what would be is noted here.
    pub(super) dry: Option<Arc<Dry>>,
    /// The timer, trigger, route or event behind a run that no client has called.
    pub(super) event: Option<Arc<RunEvent>>,
    /// Somebody waits for the answer.
    pub(super) is_awaited: bool,
    /// The timer, trigger or event that has led here, whose writes are counted.
    pub(super) duty: Option<Arc<str>>,
    /// Who its runs of scripts are charged to.
    pub(super) source: Source,
    /// Set where a timer or trigger calls its method.
    pub(super) attempt: Option<Arc<Attempt>>,
}

/// One attempt to run the method of a timer or trigger.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    /// A run that cannot begin is postponed, and not skipped.
    pub(super) can_wait: bool,
    /// The method has returned, so a later refusal is that of a route.
    pub(super) has_run: AtomicBool,
}

impl From<&Visitor> for Asker {
    fn from(visitor: &Visitor) -> Self {
        Asker {
            is_awaited: visitor.waits,
            ..Asker::of_client(visitor.caller, visitor.from)
        }
    }
}

impl From<Caller> for Asker {
    /// A client.
    fn from(caller: Caller) -> Self {
        Asker {
            caller,
            from: None,
            hops: 0,
            within: None,
            waiting: Vec::new(),
            dry: None,
            event: None,
            is_awaited: true,
            duty: None,
            attempt: None,
            source: match caller {
                // Until the relaying board names the source, it may be anybody who may only read.
                Caller::Relayed(scope) => Source::new(scope > Scope::Read, scope as u8),
                _ => Source::BOARD,
            },
        }
    }
}

impl Asker {
    /// A client at this address that waits for its answer.
    pub(super) fn of_client(caller: Caller, address: IpAddr) -> Self {
        let is_authenticated = !matches!(caller, Caller::Stranger { .. });
        Asker {
            from: Some(address.to_canonical()),
            source: Source::new(is_authenticated, address.to_canonical()),
            ..Asker::from(caller)
        }
    }

    /// The timer, trigger or event of that name, which nobody waits for.
    pub(super) fn of_duty(name: &str, hops: u8, event: RunEvent) -> Self {
        Asker {
            hops,
            event: Some(event.into()),
            is_awaited: false,
            duty: Some(name.into()),
            source: Source::new(true, name),
            ..Asker::from(Caller::Script(Scope::Write))
        }
    }

    /// Whether a run that is refused at this point is attempted again on this board.
    pub(super) fn is_repeated(&self) -> bool {
        let attempt = self.attempt.as_ref();
        attempt.is_some_and(|it| it.can_wait && !it.has_run.load(Ordering::Relaxed))
    }

    /// The member `origin` of a relayed request: `AUTHENTICATED:KEY:DUTY`.
    pub(super) fn origin(&self) -> String {
        let duty = self.duty.as_deref().unwrap_or_default();
        let source = self.source;
        format!("{}:{}:{duty}", source.is_authenticated, source.key)
    }

    /// Takes source and duty from such a member, if it can be read.
    pub(super) fn with_origin(mut self, origin: Option<&str>) -> Self {
        let mut parts = origin.unwrap_or_default().splitn(3, ':');
        if let (Some(is_authenticated), Some(key), Some(duty)) =
            (parts.next(), parts.next(), parts.next())
            && let (Ok(is_authenticated), Ok(key)) = (is_authenticated.parse(), key.parse())
            && duty.len() <= limit::DEFINED_NAME_BYTES_MAX
        {
            self.source = Source {
                is_authenticated,
                key,
            };
            self.duty = (!duty.is_empty()).then(|| duty.into());
        }
        self
    }

    /// One run more has led here.
    ///
    /// # Errors
    /// -32000 when that makes too many: they run in a circle.
    pub(super) fn next_hop(&self) -> Result<u8, Failure> {
        if self.hops < limit::FORWARD_HOPS_MAX {
            return Ok(self.hops + 1);
        }
        Err(Failure::new(
            Code::BadDestination,
            "8 runs of scripts have led to this one: they call or set off each other in a circle; \
             `roundel script log` shows which",
        ))
    }
}
