//! Identifies a client. With TLS it sends its password; without, it proves it by Digest.

use roundel_base::health::Refusal;
use roundel_base::rng::RngExt;
use roundel_base::sync::lock;
use roundel_security::hmac;
use roundel_service::Service;
use roundel_service::call::Denial;
use roundel_service::http::proxy;
use roundel_service::stream::{StreamAnswer, StreamRequest};

use super::WebDavFrontEnd;
use super::call::text;
use super::digest::{REALM, Verdict};
use crate::wire::credentials::Credentials;
use crate::wire::header::Place;

const LOG_IN: &str = "log in with an S3 key: its access key is the user, and its secret the \
    password; `roundel key s3` and the web page create one";
const EXPOSED: &str = "this password was sent without encryption, so others on the network may \
    have it; replace the key with `roundel key s3`, and use https:// with this program";

/// Returns the client's access key, or `None` if its address needs none. The error is the response.
pub(super) fn log_in(
    service: &Service,
    request: &StreamRequest,
    needs_key: bool,
) -> Result<Option<String>, StreamAnswer> {
    let has_owner = service.keys().access.has_owner();
    let header = request.header("authorization").filter(|_| has_owner);
    let (client, head) = (request.head.from.ip().to_canonical(), &request.head);
    if header.is_none() && !needs_key && service.check_address(request).is_ok() {
        return Ok(None);
    } else if let Some(reason) = service.failover_state().why_keys_are_unknown() {
        return Err(text(503, reason));
    }
    let credentials = header.and_then(Credentials::parse);
    let key = credentials
        .as_ref()
        .and_then(|credentials| service.s3_key(credentials.user()));
    let nonces = &service.front_ends().get::<WebDavFrontEnd>().nonces;
    let place = |url| Place::parse(url).map(|(_, place)| place);
    let verdict = match (&credentials, key) {
        (Some(Credentials::Basic(_, password)), Some(key))
            if hmac::equal(password.as_bytes(), key.secret.as_bytes()) =>
        {
            Verdict::Valid
        }
        (Some(Credentials::Digest(digest)), Some(key))
            if place(&digest.uri) == place(&head.target) =>
        {
            lock(nonces).check(digest, (&head.method, &key.secret), client)
        }
        _ => Verdict::Wrong,
    };
    // The key is checked first, so that the owner learns which program is refused.
    let needs_tls = service.is_private() && !request.is_confidential();
    let is_basic = matches!(credentials, Some(Credentials::Basic(..)));
    let is_exposed = is_basic && !request.is_confidential();
    if is_exposed || (needs_tls && verdict == Verdict::Valid) {
        let (refusal, reason) = match is_exposed {
            true => (Refusal::PlainPassword, EXPOSED.to_owned()),
            false => (Refusal::PrivateRing, Denial::NeedsTls.to_string()),
        };
        if let Some(credentials) = credentials.filter(|_| verdict == Verdict::Valid) {
            service.note_key_outcome(credentials.user(), Some(refusal));
        }
        return Err(text(403, &reason));
    }
    if let Some(credentials) = credentials.filter(|_| verdict == Verdict::Valid) {
        service.note_s3_use(credentials.user());
        service.note_key_outcome(credentials.user(), None);
        request.account.set_credential(credentials.user());
        return Ok(Some(credentials.user().to_owned()));
    }
    let reason = match needs_tls {
        true => Denial::NeedsTls.to_string(),
        false if header.is_none() && proxy::is_forwarded(client) => proxy::NEEDS_CREDENTIALS.into(),
        false => LOG_IN.into(),
    };
    Err(text(401, &reason).with("www-authenticate", challenge(service, request, verdict)))
}

fn challenge(service: &Service, request: &StreamRequest, verdict: Verdict) -> String {
    if request.head.secure {
        return format!("Basic realm=\"{REALM}\", charset=\"UTF-8\"");
    }
    let nonces = &service.front_ends().get::<WebDavFrontEnd>().nonces;
    let random = service.rng().random();
    let nonce = lock(nonces).issue(request.head.from.ip().to_canonical(), random);
    let stale = match verdict {
        Verdict::Stale => ", stale=true",
        _ => "",
    };
    format!("Digest realm=\"{REALM}\", qop=\"auth\", algorithm=MD5, nonce=\"{nonce}\"{stale}")
}
