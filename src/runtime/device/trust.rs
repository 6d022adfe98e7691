//! TLS towards a device: version 1.2 or 1.3, with a public certificate or a pinned one.
//!
//! A pinned certificate is accepted regardless of its name, issuer and dates: devices sign their
//! own, and a board may not know the time. The device must still prove that it has the key.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore};
use rustls::{SignatureScheme, version};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use roundel_service::program::device::fingerprint;

use super::DeviceError;
use crate::tls::provider;

/// The part of an error that says how to pin a certificate.
pub(super) const PIN_STEP: &str = "set_device with \"certificate\":";

/// Opens TLS on a stream. `pin` is the fingerprint of the only certificate to accept.
pub(super) async fn handshake(
    stream: TcpStream,
    host: &str,
    pin: Option<&str>,
) -> Result<TlsStream<TcpStream>, DeviceError> {
    let name = ServerName::try_from(host.to_owned()).map_err(|_| {
        DeviceError::Refused(format!("'{host}' is not a valid name for a certificate"))
    })?;
    let provider = Arc::new(provider(true));
    let verifier = Arc::new(Verifier {
        pin: pin.map(str::to_owned),
        algorithms: provider.signature_verification_algorithms,
        rejection: OnceLock::new(),
    });
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&version::TLS13, &version::TLS12])
        .map_err(|error| DeviceError::Unusable(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(verifier.clone())
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    let connected = TlsConnector::from(Arc::new(config)).connect(name, stream);
    connected.await.map_err(|error| {
        DeviceError::Unusable(verifier.rejection.get().cloned().unwrap_or_else(|| {
            format!(
                "the TLS handshake failed ({error}); https needs TLS 1.3, or TLS 1.2 with ECDHE \
                 and AES-GCM or ChaCha20, and RSA keys of 2048 bits or more"
            )
        }))
    })
}

#[derive(Debug)]
struct Verifier {
    pin: Option<String>,
    algorithms: WebPkiSupportedAlgorithms,
    /// The reason why the certificate was rejected, with advice for the owner.
    rejection: OnceLock<String>,
}

impl Verifier {
    fn verify_public(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let roots = RootCertStore {
            roots: webpki_roots::TLS_SERVER_ROOTS.to_vec(),
        };
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &roots,
            chain,
            now,
            self.algorithms.all,
        )?;
        verify_server_name(&parsed, name)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let found = fingerprint(certificate);
        let fault = match &self.pin {
            Some(pin) => (*pin != found).then_some("does not match the pinned one"),
            None => {
                let verified = self.verify_public(certificate, chain, name, now);
                verified.err().as_ref().map(fault)
            }
        };
        let Some(fault) = fault else {
            return Ok(ServerCertVerified::assertion());
        };
        self.rejection.get_or_init(|| {
            format!(
                "its certificate {fault}; if you trust this certificate, pin it by calling \
                 {PIN_STEP} \"{found}\""
            )
        });
        Err(CertificateError::ApplicationVerificationFailure.into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(certificate)?;
        let key = webpki::RawPublicKeyEntity::try_from(&key);
        let key = key.map_err(|_| CertificateError::BadEncoding)?;
        // In TLS 1.2 a scheme does not name the curve, so it stands for several algorithms.
        let schemes = self.algorithms.mapping.iter();
        let schemes = schemes.filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = schemes.flat_map(|(_, algorithms)| *algorithms);
        let signature = signed.signature();
        match algorithms.any(|it| key.verify_signature(*it, message, signature).is_ok()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(certificate)?;
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The key of a certificate. It is read as a trust anchor's, because only that parser takes the
/// X.509 version 1 certificates of many devices.
fn public_key(certificate: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    let anchor = webpki::anchor_from_trusted_cert(certificate);
    let anchor = anchor.map_err(|_| CertificateError::BadEncoding)?;
    Ok(webpki::spki_for_anchor(&anchor))
}

/// Describes why a certificate that is not pinned was rejected.
fn fault(error: &Error) -> &'static str {
    use CertificateError::{ExpiredContext, NotValidForNameContext, NotValidYetContext};
    match error {
        Error::InvalidCertificate(ExpiredContext { .. } | NotValidYetContext { .. }) => {
            "has expired or is not yet valid, according to this board's clock"
        }
        Error::InvalidCertificate(NotValidForNameContext { .. }) => "was issued for another name",
        _ => "is self-signed, or not issued by a public authority",
    }
}

#[cfg(test)]
mod tests {
    use rustls::crypto::ring;
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    use rustls::{ServerConfig, SupportedProtocolVersion};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use roundel_security::identity::Identity;
    use roundel_service::certificate::{Subject, issue};

    use super::*;

    /// Connects to a server that shows the pinned certificate, and signs with its key or another.
    async fn is_accepted(version: &'static SupportedProtocolVersion, has_key: bool) -> bool {
        let (own, other) = (Identity::generate().unwrap(), Identity::generate().unwrap());
        let subject = Subject {
            name: "hub".into(),
            hosts: ["192.0.2.1".into()].into(),
        };
        let shown = issue(&own, &subject, None, [1; 16]).unwrap();
        let pin = fingerprint(&shown);
        let key = PrivatePkcs8KeyDer::from(if has_key { &own[..] } else { &other[..] });
        let key = ring::sign::any_ecdsa_type(&key.into()).unwrap();
        let certified = SingleCertAndKey::from(CertifiedKey::new(vec![shown.into()], key));
        let config = ServerConfig::builder_with_provider(Arc::new(provider(true)))
            .with_protocol_versions(&[version])
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(certified));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await;
        let served = TlsAcceptor::from(Arc::new(config)).accept(listener.accept().await.unwrap().0);
        let (client, _) = tokio::join!(handshake(stream.unwrap(), "hub", Some(&pin)), served);
        client.is_ok()
    }

    #[tokio::test]
    async fn a_copy_of_the_pinned_certificate_is_refused_without_its_key() {
        for version in [&version::TLS12, &version::TLS13] {
            assert!(is_accepted(version, true).await, "{version:?}");
            assert!(!is_accepted(version, false).await, "{version:?}");
        }
    }
}
