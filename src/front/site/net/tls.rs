//! TLS 1.3 between sites. Both ends show a certificate of their identity key, which names neither
//! the board nor its addresses.
//!
//! The side that dials accepts only the ids that it expects, before it sends its own certificate.
//! The other side accepts any id, and judges it together with the greeting.

use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme,
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use roundel_base::id::Id;
use roundel_runtime::opening::Opened;
use roundel_runtime::tls::{EstablishedTls, provider};
use roundel_security::cipher::has_aes_instructions;
use roundel_service::certificate::{Subject, issue};

use crate::migrate::{self, Protocol};
use crate::wire::ALPN;

/// The name in every certificate (RFC 2606).
const NAME: &str = "site.invalid";

/// A connection whose handshake is complete.
pub(super) struct Secured {
    pub(super) stream: EstablishedTls,
    /// The id that the other end has proved.
    pub(super) board: Id,
    pub(super) address: std::net::IpAddr,
    pub(super) protocol: Protocol,
}

/// This board's side of TLS.
pub(super) struct SiteTls {
    provider: Arc<CryptoProvider>,
    own: Arc<SingleCertAndKey>,
    acceptor: TlsAcceptor,
}

impl SiteTls {
    /// Creates a certificate for the identity key in a PKCS#8 document.
    pub(super) fn new(document: &[u8]) -> Result<Self, Error> {
        let subject = Subject {
            name: NAME.to_owned(),
            hosts: [NAME.to_owned()].into(),
        };
        let certificate = issue(document, &subject, None, [1; 16]);
        let chain = vec![
            certificate
                .map_err(|it| Error::General(it.to_string()))?
                .into(),
        ];
        let key =
            rustls::crypto::ring::sign::any_ecdsa_type(&PrivatePkcs8KeyDer::from(document).into())?;
        let own = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
        let provider = Arc::new(provider(has_aes_instructions()));
        let verifier = Verifier {
            expected: Vec::new(),
            provider: provider.clone(),
        };
        let mut config = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_cert_resolver(own.clone());
        config.ignore_client_order = !has_aes_instructions();
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.alpn_protocols = vec![ALPN.to_vec(), migrate::ALPN.to_vec()];
        let acceptor = TlsAcceptor::from(Arc::new(config));
        Ok(SiteTls {
            provider,
            own,
            acceptor,
        })
    }

    /// Performs the handshake of the side that was dialled. The caller applies the timeout.
    pub(super) async fn accept(&self, stream: TcpStream) -> io::Result<Secured> {
        secured(self.acceptor.accept(Opened::fresh(stream)).await?.into())
    }

    /// Performs the handshake with one of the expected boards. The caller applies the timeout.
    pub(super) async fn connect(&self, stream: TcpStream, expected: &[Id]) -> io::Result<Secured> {
        let verifier = Verifier {
            expected: expected.to_vec(),
            provider: self.provider.clone(),
        };
        let mut config = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(self.own.clone());
        config.alpn_protocols = vec![ALPN.to_vec(), migrate::ALPN.to_vec()];
        config.resumption = rustls::client::Resumption::disabled();
        let name = ServerName::IpAddress(stream.peer_addr()?.ip().into());
        let connecting = TlsConnector::from(Arc::new(config)).connect(name, Opened::fresh(stream));
        secured(connecting.await?.into())
    }
}

fn secured(stream: EstablishedTls) -> io::Result<Secured> {
    let (socket, state) = stream.get_ref();
    let certificate = state.peer_certificates().and_then(<[_]>::first);
    let protocol = match state.alpn_protocol() {
        Some(ALPN) => Some(Protocol::Current),
        Some(migrate::ALPN) => Some(Protocol::Previous),
        _ => None,
    };
    let not_a_site = || io::Error::other("the other end is not a site");
    let (certificate, protocol) = certificate.zip(protocol).ok_or_else(not_a_site)?;
    Ok(Secured {
        board: id_of(certificate).map_err(io::Error::other)?,
        address: socket.get_ref().peer_addr()?.ip().to_canonical(),
        protocol,
        stream,
    })
}

fn id_of(certificate: &CertificateDer<'_>) -> Result<Id, Error> {
    Ok(Id::of(
        &ParsedCertificate::try_from(certificate)?.subject_public_key_info(),
    ))
}

/// Verifies that the other end has the key in its certificate, and ignores everything else in it.
#[derive(Debug)]
struct Verifier {
    /// The ids that the side that dials accepts.
    expected: Vec<Id>,
    provider: Arc<CryptoProvider>,
}

/// Implements the methods that the verifiers of both sides have.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General("TLS 1.2 is not supported".into()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &self.provider.signature_verification_algorithms;
            verify_tls13_signature(message, certificate, signed, algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ECDSA_NISTP256_SHA256]
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.expected.contains(&id_of(certificate)?) {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(Error::General(
                "a board of another ring answers there".into(),
            )),
        }
    }

    verify_signatures!();
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        id_of(certificate).map(|_| ClientCertVerified::assertion())
    }

    verify_signatures!();
}
