//! Reads a certificate chain and its private key from PEM (RFC 7468).

use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::CertifiedKey;
use webpki::{EndEntityCert, KeyUsage};

/// The limit on certificates. Real chains have up to four.
const CERTIFICATES_MAX: usize = 10;

/// The reason why a chain and a key are unusable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChainError {
    /// A section does not end, is not Base64, or is no X.509 certificate of version 3.
    #[error("a certificate or the key is damaged or incomplete; get the files again")]
    Damaged,
    /// There is no certificate.
    #[error(
        "there is no certificate in PEM; give a file with the line -----BEGIN CERTIFICATE-----"
    )]
    NoCertificate,
    /// There are too many certificates.
    #[error("there are over {CERTIFICATES_MAX} certificates; give only yours and its issuers")]
    TooMany,
    /// There is no key.
    #[error("there is no private key in PEM; give a file with a line -----BEGIN … KEY-----")]
    NoKey,
    /// The key needs a passphrase.
    #[error("the key is encrypted; decrypt it with `openssl pkey -in KEY -out plain.pem`")]
    Encrypted,
    /// The key's algorithm or size is not supported.
    #[error(
        "the key is damaged or not supported; use ECDSA with P-256 or P-384, Ed25519, or RSA with \
         2048, 3072 or 4096 bits"
    )]
    Unsupported,
    /// No certificate is for the key.
    #[error("the key does not belong to the certificate; give the key that it was issued for")]
    OtherKey,
    /// The certificate has no DNS name.
    #[error(
        "the certificate has no DNS name in subjectAltName, so no client would get it; have one \
         issued for a host name"
    )]
    NoName,
}

/// A certificate, its issuers and its private key.
#[derive(Debug)]
pub struct Chain {
    certified: Arc<CertifiedKey>,
    names: Vec<String>,
    starts_s: u64,
    /// The lifetime of the certificate itself.
    pub(super) lifetime_s: u64,
    expires_s: u64,
    /// The first expiry of any certificate. Clients find another path around a cross-certificate.
    any_expires_s: u64,
    lacks_issuer: bool,
    is_rejected: bool,
}

impl Chain {
    /// Parses PEM with the certificates and the key in any order. Other text is ignored.
    ///
    /// # Errors
    /// Any [`ChainError`].
    pub fn parse(text: &str) -> Result<Chain, ChainError> {
        // Files may be joined without a newline, and text from a page or a mail may be indented.
        let text = text
            .replace("-----BEGIN ", "\n-----BEGIN ")
            .replace('\u{feff}', "");
        let lines = text.split(['\n', '\r']);
        let lines = lines.map(str::trim);
        let text = Vec::from_iter(lines).join("\n");
        if text.contains("-----BEGIN ENCRYPTED") || text.contains("Proc-Type: 4,ENCRYPTED") {
            return Err(ChainError::Encrypted);
        }
        let certificates = CertificateDer::pem_slice_iter(text.as_bytes());
        let certificates: Result<Vec<_>, _> = certificates.collect();
        let mut certificates = certificates.map_err(|_| ChainError::Damaged)?;
        match certificates.len() {
            0 => return Err(ChainError::NoCertificate),
            1..=CERTIFICATES_MAX => {}
            _ => return Err(ChainError::TooMany),
        }
        let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| ChainError::NoKey)?;
        let key = any_supported_type(&key).map_err(|_| ChainError::Unsupported)?;
        let parsed = certificates.iter().map(|der| {
            let certificate = EndEntityCert::try_from(der).ok()?;
            Some((bound_s(&certificate, u64::MAX)?, certificate))
        });
        let parsed = parsed
            .collect::<Option<Vec<_>>>()
            .ok_or(ChainError::Damaged)?;
        let own = parsed
            .iter()
            .enumerate()
            .filter(|it| key.public_key() == Some(it.1.1.subject_public_key_info()));
        let (index, (own_s, own)) = own.max_by_key(|it| it.1.0).ok_or(ChainError::OtherKey)?;
        let issuers = parsed.iter().filter(|it| it.1.subject() == own.issuer());
        let starts_s = issuers
            .clone()
            .filter_map(|it| bound_s(&it.1, 0))
            .min()
            .max(bound_s(own, 0))
            .unwrap_or(0);
        let lifetime_s = own_s.saturating_sub(bound_s(own, 0).unwrap_or(0));
        let issuer_s = issuers.map(|it| it.0).max();
        let is_rejected = issuer_s.is_some()
            && own.subject() != own.issuer()
            && !is_issued(own, &certificates, *own_s);
        let expires_s = issuer_s.unwrap_or(u64::MAX).min(*own_s);
        let any_expires_s = parsed.iter().fold(expires_s, |first, it| first.min(it.0));
        let names = Vec::from_iter(own.valid_dns_names().map(str::to_ascii_lowercase));
        if names.is_empty() {
            return Err(ChainError::NoName);
        }
        certificates[..=index].rotate_right(1);
        Ok(Chain {
            certified: Arc::new(CertifiedKey::new(certificates, key)),
            names,
            starts_s,
            lifetime_s,
            expires_s,
            any_expires_s,
            lacks_issuer: issuer_s.is_none(),
            is_rejected,
        })
    }

    /// Returns the certificates, beginning with the board's, and the key.
    pub fn certified(&self) -> &Arc<CertifiedKey> {
        &self.certified
    }

    /// Returns whether the certificate is for a host. `*` stands for one label (RFC 9525 §6.3).
    pub fn covers(&self, host: &str) -> bool {
        let host = host.strip_suffix('.').unwrap_or(host);
        let parent = host.split_once('.').filter(|it| !it.0.is_empty());
        self.names.iter().any(|name| match name.strip_prefix("*.") {
            Some(domain) => parent.is_some_and(|it| it.1.eq_ignore_ascii_case(domain)),
            None => name.eq_ignore_ascii_case(host),
        })
    }

    pub(crate) fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns the reasons for which clients may refuse the chain at a time.
    pub(crate) fn warnings(&self, now_ms: u64) -> Vec<&'static str> {
        let all = [
            (
                self.lacks_issuer,
                "the certificate of its issuer is missing, so clients refuse it unless they \
                 have that; import the full chain, such as fullchain.pem",
            ),
            (
                self.is_rejected,
                "it is not for a server, or the issuer in the chain has not signed it, so \
                 clients refuse it; get the certificate and its chain again",
            ),
            (
                now_ms < self.starts_ms(),
                "it is not valid yet, so clients refuse it for now",
            ),
            (
                self.any_expires_s < self.expires_s.min(now_ms / 1_000),
                "another certificate of the chain has expired, which old clients refuse; \
                 import the chain without it",
            ),
        ];
        all.into_iter()
            .filter_map(|it| it.0.then_some(it.1))
            .collect()
    }

    pub(crate) fn starts_ms(&self) -> u64 {
        self.starts_s.saturating_mul(1_000)
    }

    /// Returns the expiry of the certificate or of its issuer, in milliseconds since 1970.
    pub(crate) fn expires_ms(&self) -> u64 {
        self.expires_s.saturating_mul(1_000)
    }
}

/// Returns whether one of `all` has signed a certificate for a server.
fn is_issued(certificate: &EndEntityCert<'_>, all: &[CertificateDer<'_>], time_s: u64) -> bool {
    let anchors = Vec::from_iter(all.iter().flat_map(webpki::anchor_from_trusted_cert));
    let (time, usage) = (
        UnixTime::since_unix_epoch(Duration::from_secs(time_s)),
        KeyUsage::server_auth(),
    );
    certificate
        .verify_for_usage(
            webpki::ALL_VERIFICATION_ALGS,
            &anchors,
            &[],
            time,
            usage,
            None,
            None,
        )
        .is_ok()
}

/// Returns the end of a certificate's validity that a time lies beyond. The library reveals it only
/// in an error.
fn bound_s(certificate: &EndEntityCert<'_>, time_s: u64) -> Option<u64> {
    let end = UnixTime::since_unix_epoch(Duration::from_secs(time_s));
    let usage = KeyUsage::server_auth();
    match certificate.verify_for_usage(&[], &[], &[], end, usage, None, None) {
        Err(webpki::Error::CertExpired { not_after, .. }) => Some(not_after.as_secs()),
        Err(webpki::Error::CertNotValidYet { not_before, .. }) => Some(not_before.as_secs()),
        _ => None,
    }
}
