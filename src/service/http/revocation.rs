//! Ends the requests that are open when their credentials are revoked. `file/access` does the same
//! for S3 keys, share links and public buckets.

use std::pin::Pin;
use std::sync::Arc;

use roundel_base::access::Caller;
use roundel_base::time::WallTime;
use roundel_security::token::Token;

use super::privacy::FEED;
use crate::Service;
use crate::exchange::Request;
use crate::principal::{Principal, is_forwarded};
use crate::stream::{BodyError, GRANT_PERIOD, Grant, PieceFuture, Pieces};

pub(super) const REVOKED: &str =
    "the credentials were revoked while this request was running; ask the owner for new ones";

/// A response that ends with its grant.
pub(super) struct Revocable(pub(super) Box<dyn Pieces>, pub(super) Grant);

impl Pieces for Revocable {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async {
            let piece = self.0.next().await;
            if (self.1)() {
                piece
            } else {
                Err(BodyError::Broken)
            }
        })
    }

    fn is_open_ended(&self) -> bool {
        self.0.is_open_ended()
    }
}

/// Returns the check of a caller's token or session.
pub(super) fn grant_of(service: &Service, request: &Request, caller: Caller) -> Option<Grant> {
    let (service, fields) = (service.clone(), request.fields.as_ref().ok()?);
    if caller == Caller::Owner {
        let (request, fields) = (request.clone(), fields.clone());
        return Some(Arc::new(move || service.is_owner(&request, &fields)));
    } else if !matches!(caller, Caller::Token(_) | Caller::Limited(..)) {
        return None;
    }
    let token = fields
        .authorization
        .as_ref()
        .filter(|it| !it.starts_with(roundel_security::rnd1::SCHEME))?
        .split_once(' ')?
        .1
        .trim()
        .to_owned();
    let (id, _) = Token::lifetime(&token);
    Some(Arc::new(move || {
        let is_listed = |_: &str| id.is_some_and(|id| service.listed_token(id).is_some());
        service
            .keys()
            .keyring
            .as_ref()
            .is_some_and(|it| Token::check_listed(&token, it, WallTime(0), true, is_listed).is_ok())
    }))
}

/// Runs the work of a request. Returns `None` if its credentials are revoked while it waits.
pub(super) async fn unless_revoked<T>(
    service: &Service,
    request: &Request,
    principal: &Principal,
    work: Pin<&mut impl Future<Output = T>>,
) -> Option<T> {
    let then = service.keys();
    let is_revoked = || {
        let grant = grant_of(service, request, principal.caller);
        let is_valid = match (grant, &then.keyring, &service.keys().keyring) {
            (Some(grant), ..) => grant(),
            (None, Some(old), Some(new)) => new.find(&old.current.kid()).is_some(),
            _ => true,
        };
        !principal.key_changes.postpone_revocation() && !is_valid
    };
    let until_revoked = async {
        service.sleep(GRANT_PERIOD).await;
        while !is_revoked() {
            service.sleep(GRANT_PERIOD).await;
        }
    };
    let answer = crate::race(work, until_revoked).await?;
    // A change between two checks must not reach the client either.
    let has_waited = service.ticket.as_ref().is_some_and(|it| it.has_waited());
    (!has_waited || !is_revoked()).then_some(answer)
}

/// Returns the grant of a request for the page's event stream, if that needs credentials.
pub fn feed_grant(service: &Service, request: &Request) -> Option<Grant> {
    if !request.target.starts_with(FEED)
        || !(service.is_private() || is_forwarded(request.from.ip()))
    {
        return None;
    }
    match request.fields.as_ref().ok()?.authorization.as_deref() {
        None if service.is_owner(request, request.fields.as_ref().ok()?) => {
            grant_of(service, request, Caller::Owner)
        }
        Some(it) if !it.starts_with(roundel_security::rnd1::SCHEME) => grant_of(
            service,
            request,
            service.enter(request).principal.ok()?.caller,
        ),
        _ => None,
    }
}
