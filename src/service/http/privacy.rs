//! The access rules of a private ring.
//!
//! Discovery documents, `/healthz`, the RND1 challenge and the login page stay public, and so do
//! webhooks, which carry their own secret and return no data. Every other
//! request needs credentials and TLS, unless it comes from the board itself. The check is made for
//! all transports when the caller is identified, so a new route is closed unless it is listed here.

use crate::call::ExecuteError;
use crate::front::Audience;
use roundel_base::access::Caller;
use roundel_wire::jsonrpc::{Code, Message};

use super::path::{CHALLENGE, HOOK, LINK, is_page, path};
use super::proxy::{self, is_outsider};
use crate::exchange::{Request, Transport};
use crate::principal::{Refusal, is_confidential, is_local, refuse};
use crate::upnp::device;
use crate::{Failure, Service};

pub(super) const FEED: &str = "/presentation/events";

/// A control point cannot present credentials.
pub(super) const UPNP_REFUSED: &str = "this ring is private, so UPnP clients on other machines \
    cannot use it; its owner can change that under Access on the web page";

impl Service {
    /// Checks a request against the rules of a private ring.
    ///
    /// # Errors
    /// 401 with the next step.
    pub(super) fn enforce_privacy(&self, request: &Request, caller: Caller) -> Result<(), Refusal> {
        if is_outsider(request, caller) && !is_public(request) {
            return refuse(401, proxy::NEEDS_CREDENTIALS);
        }
        match self.check_privacy(caller, is_confidential(request)) {
            Err(_) if self.is_open_to_lan(request) => Ok(()),
            Err(_) if request.target.starts_with("/service/") => refuse(401, UPNP_REFUSED),
            Err(_) if request.target.starts_with(LINK) => refuse(401, UPNP_REFUSED),
            Err(denial) => refuse(401, denial.to_string()),
            Ok(()) => Ok(()),
        }
    }

    /// Checks a request again before its result is sent. A watch may have started while the ring
    /// was still public.
    ///
    /// # Errors
    /// 503, because the request may have been carried out.
    pub(super) fn recheck_privacy(&self, request: &Request, caller: Caller) -> Result<(), Refusal> {
        let may_see =
            self.may_see_result(caller, is_confidential(request), || sets_privacy(request));
        match may_see || self.is_open_to_lan(request) {
            true => Ok(()),
            false => refuse(503, ExecuteError::Withheld.to_string()),
        }
    }

    fn is_open_to_lan(&self, request: &Request) -> bool {
        is_public(request)
            || request.transport != Transport::Zmq && self.audience(request) == Audience::Lan
    }

    /// Returns whether this caller may see only what is public.
    pub(crate) fn is_locked_for(&self, request: &Request, caller: Caller) -> bool {
        self.check_privacy(caller, is_confidential(request))
            .is_err()
            || is_outsider(request, caller)
    }

    /// Checks that a result may be posted to the caller's host, which happens without TLS.
    ///
    /// # Errors
    /// -32002 in a private ring, unless the caller runs on this board.
    pub(super) fn check_post_allowed(&self, request: &Request) -> Result<(), Failure> {
        match self.is_private() && !is_local(request) {
            false => Ok(()),
            true => Err(post_refused()),
        }
    }
}

/// Returns the error with which a private ring refuses to send a result to another address.
pub(super) fn post_refused() -> Failure {
    let reason = "this ring is private and posts no results in clear text; leave out reply-to and \
                  X-Async-Location, and read the result from the connection";
    Failure::new(Code::Unauthorized, reason)
}

/// Returns whether a private ring serves this request without credentials.
fn is_public(request: &Request) -> bool {
    let path = path(&request.target);
    let service = path.strip_prefix("/service/");
    let part = service.and_then(|rest| Some(rest.split_once('/')?.1));
    request.transport != Transport::Zmq
        && (matches!(path, "/description.xml" | "/healthz" | CHALLENGE)
            || path.starts_with(HOOK)
            || part == Some("description.xml")
            || device::icon(path).is_some()
            || is_page(path) && path != FEED)
}

/// Returns whether this is the call that made the ring private. Its result holds no stored value.
fn sets_privacy(request: &Request) -> bool {
    let Ok(Message::Single(Ok(call))) = Message::parse(&request.body) else {
        return false;
    };
    let name = call.method.trim_start_matches('_');
    matches!(name, "set_private" | "set-private")
}
