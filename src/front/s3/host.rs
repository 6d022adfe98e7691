//! The Host and Origin of an S3 request.

use std::net::IpAddr;

use roundel_base::object::BucketName;
use roundel_service::Service;
use roundel_service::exchange::Request;
use roundel_service::http::guard::{check_head_for, is_certified, is_own_host, without_port};
use roundel_service::principal::{NEEDS_CREDENTIALS, Refusal, is_forwarded};

pub(super) struct Host {
    /// The bucket in a Host of the form `BUCKET.NAME`.
    pub(super) bucket: Option<BucketName>,
    /// The reason to refuse a foreign Host or Origin, which applies only without a secret key.
    pub(super) foreign: Option<String>,
}

impl Host {
    /// Refuses only a head that is malformed.
    pub(super) fn check(service: &Service, request: &Request) -> Result<Host, Refusal> {
        let is_own = |host: &str| is_own_host(service.env(), request.local.ip(), host);
        let bucket_of = |host: &str| {
            let host = without_port(host).to_ascii_lowercase();
            let host = host.strip_suffix('.').unwrap_or(&host);
            let mut splits = host
                .match_indices('.')
                .map(|(at, _)| (&host[..at], &host[at + 1..]));
            // A name of one label may be a top-level domain, in which anybody can register a name.
            let (bucket, _) = splits.find(|(_, name)| {
                let is_domain = name.contains('.') && name.parse::<IpAddr>().is_err();
                (is_domain || *name == "localhost") && is_own(name)
            })?;
            BucketName::new(bucket).ok()
        };
        let is_known =
            |host: &str| is_own(host) || bucket_of(host).is_some() || is_certified(service, host);
        let foreign = match check_head_for(request, &is_known) {
            Err(malformed) if malformed.status == 400 => return Err(malformed),
            _ if is_forwarded(request.from.ip()) => Some(NEEDS_CREDENTIALS.to_owned()),
            checked => checked.err().map(|refusal| refusal.reason),
        };
        let host = request
            .fields
            .as_ref()
            .ok()
            .and_then(|fields| fields.host.as_deref());
        let bucket = host.filter(|host| !is_own(host)).and_then(bucket_of);
        Ok(Host { bucket, foreign })
    }
}
