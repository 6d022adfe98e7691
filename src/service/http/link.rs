//! Requests below `/link/SECRET`: a UPnP device that has only the service `Bucket`.
//!
//! The device is never announced, and is the same on every board. `program/link` defines links.

use roundel_wire::description;

use super::path::LINK;
use super::privacy::UPNP_REFUSED;
use super::webhook::check_lan;
use crate::Service;
use crate::exchange::{Answer, Fields, Request};
use crate::principal::{Refusal, refuse};
use crate::upnp::control::XML;
use crate::upnp::device;

const UNKNOWN_PATH: &str = "a link has only the service Bucket; give the control point the whole \
                            URL, which ends in /description.xml";

/// Handles a request for `rest`, the part of the path after `/link/`.
pub(super) async fn handle(
    service: &Service,
    request: &Request,
    fields: &Fields,
    rest: &str,
) -> Result<Answer, Refusal> {
    if service.is_private() {
        return refuse(401, UPNP_REFUSED);
    }
    check_lan(service, request, "links")?;
    let (secret, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let Some(link) = service.scripts().find_link(secret) else {
        return match service.failover_state().why_credentials_are_unknown() {
            Some(reason) => refuse(503, reason),
            None => refuse(
                404,
                "there is no such link; check the URL, or create a new one",
            ),
        };
    };
    if !service.scripts().admit_link_request(&link) {
        let reason = "this link is called too often; wait a second";
        return Ok(service.refuse_with(429, reason).with("Retry-After", "1"));
    }
    match path {
        description::PATH if matches!(request.method.as_str(), "GET" | "HEAD") => {
            let (root, config_id) = (format!("{LINK}{secret}"), service.env().config_id);
            let document = device::describe_link(&link, &root, config_id).emit();
            Ok(Answer::new(200, XML, document).with("Cache-Control", "no-store"))
        }
        description::PATH => Ok(service.not_allowed("GET, HEAD")),
        _ if path.starts_with("/service/bucket/") => {
            let answer = service.handle_upnp(request, fields, path, link.caller());
            answer.await.unwrap_or_else(|| refuse(404, UNKNOWN_PATH))
        }
        _ => refuse(404, UNKNOWN_PATH),
    }
}
