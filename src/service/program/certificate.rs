//! The methods for the TLS certificate that the owner imports.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_wire::jsonrpc::Code;

use super::device::fingerprint;
use crate::certificate::{Chain, PEM_BYTES_MAX, Stored, date, remaining_ms};
use crate::context::CallContext;
use crate::method::Outcome;
use crate::method::result::{Removed, texts};
use crate::{Failure, Service, methods, params};

methods! {
    /// Imports a TLS certificate for all boards. Only over TLS or on the board itself.
    set_certificate: Admin, Ring, ChangesUnlessDry, Secret;
    /// Describes the imported certificate.
    get_certificate: Admin, Ring, Reads, Plain;
    /// Removes the imported certificate and its key.
    remove_certificate: Admin, Ring, ChangesUnlessDry, Plain;
}

params! {
    struct Pem {
        /// the certificate, its issuers and its private key
        pem: String,
    }
}

/// The imported certificate.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Certificate {
    pub expires_ms: u64,
    pub fingerprint: Option<String>,
    pub names: Vec<String>,
    pub warnings: Vec<String>,
}

async fn set_certificate(
    service: &Service,
    params: Pem,
    context: &CallContext,
) -> Outcome<Certificate> {
    service.check_confirmed()?;
    let certificate_pem = params.pem;
    if certificate_pem.len() > PEM_BYTES_MAX {
        return Err(Failure::params(format!(
            "the chain and its key exceed {} KiB; give only your certificate, its issuers and \
                 its key",
            PEM_BYTES_MAX / 1_024
        )));
    }
    let chain = Chain::parse(&certificate_pem);
    let chain = chain.map_err(|error| Failure::params(error.to_string()))?;
    if remaining_ms(service, &chain) == Some(0) {
        return Err(Failure::params(format!(
            "a certificate of the chain expired on {}; renew it",
            date(&chain)
        )));
    }
    let (now_ms, old) = (
        service.now().wall.0,
        service.imported_certificate().current(),
    );
    // The issuer's clock may be a little ahead.
    if chain.starts_ms() > now_ms + 300_000
        && old.is_some_and(|it| it.starts_ms() <= now_ms && remaining_ms(service, &it) > Some(0))
    {
        return Err(Failure::params(format!(
            "this certificate is not valid yet, so the present one stays; import it after {} \
                 UTC",
            roundel_base::time::WallTime(chain.starts_ms())
        )));
    }
    service
        .settings()
        .set("", &Stored { certificate_pem }, context)
        .await?;
    Ok(describe(&chain, now_ms))
}

async fn get_certificate(service: &Service, (): (), _: &CallContext) -> Outcome<Certificate> {
    let chain = service.imported_certificate().current();
    let chain = chain.ok_or_else(no_certificate)?;
    Ok(describe(&chain, service.now().wall.0))
}

async fn remove_certificate(service: &Service, (): (), context: &CallContext) -> Outcome<Removed> {
    let settings = service.settings();
    match settings.remove::<Stored>("", context.dry.is_some()).await? {
        true => Ok(Removed { removed: true }),
        false => Err(no_certificate()),
    }
}

fn describe(chain: &Chain, now_ms: u64) -> Certificate {
    Certificate {
        expires_ms: chain.expires_ms(),
        fingerprint: chain.certified().cert.first().map(|it| fingerprint(it)),
        names: texts(chain.names()),
        warnings: texts(chain.warnings(now_ms)),
    }
}

fn no_certificate() -> Failure {
    let reason = "no certificate is imported; import one with `roundel certificate import`";
    Failure::new(Code::NotFound, reason)
}
