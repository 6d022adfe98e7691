//! The context of a call: who makes it, and which script runs led to it.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::{Deserialize, Serialize};
use serde_json::json;

use roundel_base::access::{Caller, Scope};
use roundel_base::limit;
use roundel_script::RunId;
use roundel_script::queue::Source;
use roundel_security::key::Kid;

use super::Failure;
use super::cause::RunEvent;
use super::dry_run::DryRunState;
use super::principal::{Principal, TokenLifetime};
use roundel_wire::jsonrpc::Code;

/// The origin of a call: a client or a script run, with the limits and mode that it inherits.
#[derive(Clone, Debug)]
pub struct CallContext {
    /// The caller, which determines the access rights.
    pub caller: Caller,
    /// Another board has forwarded the call.
    pub is_relayed: bool,
    /// The client's address; `None` for a forwarded call, a timer or a trigger.
    pub(super) from: Option<IpAddr>,
    /// The client's token, which a share link must not outlive.
    pub(super) token: TokenLifetime,
    /// The number of script runs that led to this call.
    pub(super) hops: u8,
    /// The run on this board that is waiting for the result.
    pub(super) within: Option<RunId>,
    /// The definitions on this board that are waiting for the result, outermost first.
    pub(super) waiting: Vec<Arc<str>>,
    /// Set in a dry run: changes are recorded here and not applied.
    pub dry: Option<Arc<DryRunState>>,
    /// The timer, trigger, route or event behind a run that no client has called.
    pub(super) event: Option<Arc<RunEvent>>,
    /// Whether a caller is waiting for the result.
    pub(super) is_awaited: bool,
    /// The timer, trigger or event that led to this call. Its writes are rate-limited.
    pub(super) rule: Option<Arc<str>>,
    /// The source to which the call's script runs are charged.
    pub(super) source: Source,
    /// Set when a timer or trigger calls its method.
    pub(super) attempt: Option<Arc<Attempt>>,
    pub(super) key_changes: crate::principal::KeyChanges,
}

/// One attempt to run the method of a timer or trigger.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    /// Whether a run that cannot start is postponed rather than skipped.
    pub(super) can_wait: bool,
    /// Set once the method has returned, so that a later refusal must come from a route.
    pub(super) has_run: AtomicBool,
}

/// What a board that forwards a request knows of its client, besides the scope.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Sender {
    #[serde(flatten)]
    token: TokenLifetime,
    /// The client is unauthenticated, and whether it is on a link of that board.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    guest_on_link: Option<bool>,
}

impl From<&Principal> for CallContext {
    fn from(principal: &Principal) -> Self {
        CallContext {
            is_awaited: principal.waits,
            token: principal.token,
            key_changes: principal.key_changes.clone(),
            ..CallContext::of_client(principal.caller, principal.from)
        }
    }
}

impl From<Caller> for CallContext {
    /// Creates the context of a client's call.
    fn from(caller: Caller) -> Self {
        CallContext {
            caller,
            is_relayed: false,
            from: None,
            token: TokenLifetime::default(),
            hops: 0,
            within: None,
            waiting: Vec::new(),
            dry: None,
            event: None,
            is_awaited: true,
            rule: None,
            attempt: None,
            key_changes: Default::default(),
            source: match caller {
                // Until the forwarding board names the source, a caller with only the read scope
                // counts as unauthenticated.
                Caller::Relayed(scope) => Source::new(scope > Scope::Read, scope as u8),
                _ => Source::BOARD,
            },
        }
    }
}

impl CallContext {
    /// A client at this address that waits for its answer.
    pub fn of_client(caller: Caller, address: IpAddr) -> Self {
        let is_authenticated = !matches!(caller, Caller::Stranger { .. });
        CallContext {
            from: Some(address.to_canonical()),
            source: Source::new(is_authenticated, address.to_canonical()),
            ..CallContext::from(caller)
        }
    }

    /// Creates the context for the named timer, trigger or event. No caller waits for its result.
    pub(super) fn for_rule(name: &str, hops: u8, event: RunEvent) -> Self {
        CallContext {
            hops,
            event: Some(event.into()),
            is_awaited: false,
            rule: Some(name.into()),
            source: Source::new(true, name),
            ..CallContext::from(Caller::Script(Scope::Write))
        }
    }

    /// Returns this context for a request whose cluster key was replaced while it waited.
    pub(super) fn with_replaced_key(&self, kid: Option<Kid>) -> Self {
        let mut context = self.clone();
        if matches!(self.caller, Caller::Member | Caller::Token(Scope::Admin)) {
            context.caller = Caller::Token(Scope::Write);
        }
        if matches!(context.caller, Caller::Token(_) | Caller::Limited(..)) {
            context.token.replaced_key = self.token.replaced_key.or(kid.map(|kid| kid.0));
        }
        context
    }

    /// Returns whether a run that is refused at this point will be retried on this board.
    pub(super) fn will_retry(&self) -> bool {
        let attempt = self.attempt.as_ref();
        attempt.is_some_and(|it| it.can_wait && !it.has_run.load(Ordering::Relaxed))
    }

    /// Returns the member `origin` of a forwarded request: `AUTHENTICATED:KEY:RULE`. A line with
    /// the [`Sender`] may precede it.
    pub(super) fn origin(&self) -> String {
        let rule = self.rule.as_deref().unwrap_or_default();
        let sender = Sender {
            token: self.token,
            guest_on_link: match self.caller {
                Caller::Stranger { on_link } => Some(on_link),
                _ => None,
            },
        };
        let line = (sender != Sender::default()).then(|| format!("{}\n", json!(sender)));
        let (line, source) = (line.unwrap_or_default(), self.source);
        format!("{line}{}:{}:{rule}", source.is_authenticated, source.key)
    }

    /// Takes the sender, the source and the rule from the member `origin`, if it can be parsed.
    pub(super) fn with_origin(mut self, origin: Option<&str>) -> Self {
        let mut origin = origin.unwrap_or_default();
        if let Some((line, rest)) = origin.split_once('\n')
            && let Ok(sender) = serde_json::from_str::<Sender>(line)
        {
            (self.token, origin) = (sender.token, rest);
            if let Some(on_link) = sender.guest_on_link {
                self.caller = Caller::Stranger { on_link };
            }
        }
        let mut parts = origin.splitn(3, ':');
        if let (Some(is_authenticated), Some(key), Some(rule)) =
            (parts.next(), parts.next(), parts.next())
            && let (Ok(is_authenticated), Ok(key)) = (is_authenticated.parse(), key.parse())
            && rule.len() <= limit::DEFINED_NAME_BYTES_MAX
        {
            self.source = Source {
                is_authenticated,
                key,
            };
            self.rule = (!rule.is_empty()).then(|| rule.into());
        }
        self
    }

    /// Returns the hop count for a run that starts in this context.
    ///
    /// # Errors
    /// -32000 if the hop limit is exceeded, which indicates a cycle.
    pub(super) fn next_hop(&self) -> Result<u8, Failure> {
        if self.hops < limit::FORWARD_HOPS_MAX {
            return Ok(self.hops + 1);
        }
        Err(Failure::new(
            Code::BadDestination,
            "8 script runs in a chain led to this one, so scripts are probably calling or \
             triggering each other in a loop; see `roundel script log`",
        ))
    }
}
