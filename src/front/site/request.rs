//! Calls at a site (`dest: "@SITE"`), and the requests that a site sends to this ring.
//!
//! A call needs the scope `write` here. At the site it has the lower of that scope and the site's
//! `allow`. Neither a site nor a script may call a site, so nothing travels two hops.

use std::sync::Arc;

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, Reply};
use roundel_base::site::{CALL_TIME_MAX, SiteName};
use roundel_service::context::CallContext;
use roundel_service::method::Outcome;
use roundel_service::quota::{Class, Source};
use roundel_service::{Failure, race};
use roundel_wire::jsonrpc::{Code, Dest, Json, Message, Request as RpcRequest, Response};

use super::Sites;
use super::definition::Site;
use super::link::SiteLink;
use crate::wire::{Refusal, Request, reason};

/// The rate does not limit the work for smaller responses. Each is therefore delayed by the time
/// that it took, so a site never keeps the ring busy for more than half of the time.
const PACED_BYTES_MIN: usize = 64 * 1_024;

impl Sites<'_> {
    /// Runs a request on the given boards of a site.
    pub(crate) async fn call_site(
        &self,
        (name, boards): (&SiteName, &Dest),
        request: &RpcRequest<'_>,
        context: &CallContext,
    ) -> Outcome {
        if matches!(context.caller, Caller::Site(_) | Caller::Script(_)) {
            let reason = "neither a site nor a script may call a site; call it from a client";
            return Err(Failure::new(Code::Unauthorized, reason));
        }
        self.service.authorize(context.caller, Scope::Write)?;
        self.service.rpc().refuse_secret(&request.method)?;
        if request.is_for_several() || context.dry.is_some() {
            let reason = "a call at a site takes neither a quorum nor a dry run; leave it out";
            return Err(Failure::params(reason));
        }
        let (site, scope) = (
            self.known_site(name)?,
            self.service.granted_scope(context.caller),
        );
        let request = RpcRequest {
            method: request.method.clone(),
            params_text: request.params_text,
            id: Some(Json::NULL),
            dest: boards.clone(),
            ..RpcRequest::default()
        };
        let may_forward = !matches!(context.caller, Caller::Relayed(_));
        let call = async {
            match self.with_pairing(site.pairing, |state| state.open_link().cloned()) {
                Some(link) => self.call_over(&link, name, scope, &request).await,
                None if may_forward => self.forward_to_link(&site, scope, request).await,
                None => Err(self.no_link(&site)),
            }
        };
        self.service.without_permit(call).await
    }

    async fn call_over(
        &self,
        link: &SiteLink,
        name: &SiteName,
        scope: Scope,
        request: &RpcRequest<'_>,
    ) -> Outcome {
        let text = request.emit().into();
        let response = link.request(Request::Call { scope, text });
        let unavailable =
            |what: &str| Failure::new(Code::Unavailable, format!("site {name} {what}"));
        let response = match race(response, self.service.sleep(CALL_TIME_MAX)).await {
            Some(Ok(response)) => response,
            Some(Err(Refusal::TooLarge)) => {
                let reason = "a call at a site and its result may each have 1 MiB; request less";
                return Err(Failure::new(Code::TooLarge, reason));
            }
            Some(Err(Refusal::Busy)) => {
                return Err(unavailable(
                    "has too many open calls; try again in a moment",
                ));
            }
            _ => {
                return Err(unavailable(
                    "did not answer, and may have run the call; check that",
                ));
            }
        };
        let response = Response::parse(&response);
        let response =
            response.map_err(|_| unavailable("sent an invalid response; report this"))?;
        response.outcome.map(Json::to_raw).map_err(|error| {
            let failure = Failure::relayed(&error);
            // A client must not follow a site's redirect, or answer its challenge.
            match [Code::MovedPermanently, Code::Unauthorized].map(Code::number) {
                [moved, _] if failure.code == moved => unavailable("sent a redirect; report this"),
                [_, refused] if failure.code == refused => Failure::new(
                    Code::Unauthorized,
                    format!("site {name}: {}", failure.reason()),
                ),
                _ => failure,
            }
        })
    }

    /// Forwards a call to the board of this ring that has the link.
    async fn forward_to_link(&self, site: &Site, scope: Scope, request: RpcRequest<'_>) -> Outcome {
        let holder = || self.with_pairing(site.pairing, |state| state.holder.clone());
        if holder().is_none() {
            self.refresh().await;
        }
        let (dest, _) = holder().ok_or_else(|| self.no_link(site))?;
        let request = RpcRequest {
            dest: Dest::Site(site.name.clone(), Box::new(request.dest.clone())),
            granted: Some(scope),
            ..request
        };
        let request = request.emit().into();
        let outcome = match self
            .service
            .board()
            .call(Call::RelayToSite { dest, request })
            .await
        {
            Ok(Reply::Relayed(Some(response))) => match Response::parse(&response) {
                Ok(response) => {
                    (response.outcome.map(Json::to_raw)).map_err(|error| Failure::relayed(&error))
                }
                Err(error) => Err(Failure::new(Code::InternalError, error.to_string())),
            },
            Ok(_) => Err(self.no_link(site)),
            Err(error) => Err(error.into()),
        };
        if outcome
            .as_ref()
            .is_err_and(|failure| failure.code == Code::Unavailable.number())
        {
            // The link may have moved to another board.
            self.refresh().await;
        }
        outcome
    }

    pub(crate) fn no_link(&self, site: &Site) -> Failure {
        let now = self.service.now().time;
        let seen = self.with_pairing(site.pairing, |state| state.seen);
        let data = serde_json::json!({
            "reason": format!("there is no link to site {}; see `roundel site list`", site.name),
            "outcome": "not_written",
            "last_seen_ago_s": seen.map(|at| now.since(at).as_secs()),
        });
        Failure::with(Code::Unavailable, &data)
    }

    /// Serves a request of a site, and passes the response to its link.
    pub async fn answer_site(&self, link: Arc<SiteLink>, number: u32, request: Request) {
        let response = match (self.site(link.pairing), &request) {
            (None, _) => Err(Refusal::NotShared),
            (Some(site), Request::Call { scope, text }) => {
                let outcome = self.run_site_call(&site, &link, *scope, text).await;
                let response = Response {
                    id: Json::NULL,
                    ts: None,
                    vts: None,
                    outcome: (outcome.as_deref().map(Json::from_raw))
                        .map_err(Failure::error_object),
                };
                Ok(response.emit().into())
            }
            (Some(site), Request::Compare { origin, .. } | Request::Read { origin, .. }) => {
                let began = self.service.now().time;
                let response = self.answer_bulk((&site, &link), origin, &request).await;
                // The steps of an inventory read new files, as the reads that follow do.
                let is_paced = match &response {
                    Ok((response, is_new)) => *is_new || response.len() >= PACED_BYTES_MIN,
                    Err(refusal) => matches!(refusal, Refusal::Preparing { .. }),
                };
                let response = response.map(|(response, _)| response);
                if !is_paced {
                    self.service
                        .sleep(self.service.now().time.since(began))
                        .await;
                }
                response
            }
        };
        link.update(|machine| machine.respond(number, response));
    }

    async fn run_site_call(
        &self,
        site: &Site,
        link: &SiteLink,
        scope: Scope,
        text: &[u8],
    ) -> Outcome {
        let Some(allowed) = site.allow else {
            let reason = "its owner allows no calls; they can change that with `roundel site set`";
            return Err(Failure::new(Code::Unauthorized, reason));
        };
        let request = match roundel_service::method::parse_message(text) {
            Ok(Message::Single(Ok(request))) => request,
            Ok(_) => return Err(Failure::new(Code::InvalidRequest, "send one valid request")),
            Err(fault) => return Err(Failure::new(fault.code(), reason(&fault))),
        };
        self.service.rpc().refuse_secret(&request.method)?;
        let request = RpcRequest {
            method: request.method,
            params: request.params,
            params_text: request.params_text,
            dest: request.dest,
            id: Some(Json::NULL),
            forward: true,
            ..RpcRequest::default()
        };
        // A site takes nothing from the share of the owner's own clients.
        let source = Source {
            address: link.address,
            class: Class::Unauthenticated,
        };
        let context = CallContext::of_client(Caller::Site(scope.min(allowed)), link.address);
        let run = self
            .service
            .rpc()
            .run_charged((source, text.len()), &request, &context);
        let reason = "the call took longer than 10 s, and may have run; use a shorter wait";
        let timeout = || Err(Failure::new(Code::Unavailable, reason));
        race(run, self.service.sleep(CALL_TIME_MAX))
            .await
            .unwrap_or_else(timeout)
    }
}
