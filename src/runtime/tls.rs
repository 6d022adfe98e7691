//! TLS for the board's port and for the command line.
//!
//! A board authenticates with its identity key: the SHA-256 of the certificate's public key is the
//! board's id. The command line must know that id in advance ([`Pin`]), and ignores names. Other
//! clients verify the certificate with the ring's authority. The command line uses only TLS
//! 1.3. The port also accepts 1.2, with ECDHE and an AEAD cipher, because Windows 10 has no more.
//! Sessions are not resumed, so no state is kept for a disconnected client. On a CPU without AES
//! instructions ChaCha20 is preferred, which is several times faster there.
//!
//! A client that asks for a name of the owner's imported certificate gets that one instead, and
//! one that uses the ring's address gets the ring's. The command line always gets the board's.
//!
//! Source: RFC 8446; RFC 5246; RFC 7469 §2.4 (the form `sha256//…` of a pin, as curl writes it).

use std::io;
use std::pin::Pin as Pinned;
use std::str::FromStr;
use std::sync::{Arc, OnceLock, RwLock};
use std::task::{Context, Poll};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::{
    ClientHello, NoServerSessionStorage, ParsedCertificate, ResolvesServerCert, ServerConfig,
};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use roundel_base::endpoint::{IpAddr, SocketAddr};
use roundel_base::id::Id;
use roundel_base::sync::{read_lock, write_lock};
use roundel_security::cipher::has_aes_instructions;
use roundel_service::certificate::{Imported, IssueError};
use roundel_service::failover::FailoverState;

use super::certificate::Issuer;
use super::opening::Opened;

/// The first byte of a TLS record that carries a handshake (RFC 8446 §5.1).
pub const HANDSHAKE_BYTE: u8 = 0x16;

/// The longest time that a client waits while the board is busy with other handshakes.
pub const HANDSHAKE_WAIT_MAX: Duration = Duration::from_secs(10);
/// Timeout for opening a TCP connection on a LAN.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(3);
/// Bytes that TLS buffers for a client that does not read: one record.
const SEND_BUFFER_BYTES_MAX: usize = 16 * 1_024;

/// The preferred ALPN protocol (RFC 7301).
const HTTP: &[u8] = b"http/1.1";
/// The ALPN protocol of gRPC. Browsers also offer [`HTTP`], so they never get this one.
const HTTP2: &[u8] = b"h2";

/// TLS cannot be set up: the identity key or the certificate is unusable.
#[derive(Debug, thiserror::Error)]
#[error("cannot set up TLS: {0}")]
pub struct TlsError(#[from] rustls::Error);

impl From<IssueError> for TlsError {
    fn from(error: IssueError) -> Self {
        TlsError(rustls::Error::General(error.to_string()))
    }
}

/// The server side of TLS on a board. Clones share the certificate.
#[derive(Clone)]
pub struct Terminator {
    config: Arc<ServerConfig>,
    own: Arc<ServerIdentity>,
}

struct ServerIdentity {
    key: Arc<dyn rustls::sign::SigningKey>,
    issuer: Issuer,
    imported: OnceLock<Arc<Imported>>,
    ring: OnceLock<Arc<FailoverState>>,
}

/// Chooses the certificate for a connection to this address.
struct Resolver(Arc<ServerIdentity>, IpAddr, OnceLock<RingChoice>);

/// Whether a connection has got the ring's certificate, and which. It has no such choice if it gets
/// the same certificate whatever the ring's settings are, as the command line does.
#[derive(Clone)]
pub(crate) struct RingChoice {
    ring: Arc<FailoverState>,
    name: Option<String>,
    local: IpAddr,
    presented: Option<Arc<CertifiedKey>>,
    /// The authority that has signed the board's certificate, if the connection has got that.
    signer: Option<String>,
}

impl RingChoice {
    /// Waits until the same client would get another certificate on a new connection.
    pub(crate) async fn outdated(&self) {
        let presented = self.presented.as_ref().map(|it| &it.cert);
        loop {
            let current = self.ring.certificate_for(self.name.as_deref(), self.local);
            let is_replaced = |id: &String| self.ring.authority().is_some_and(|it| it.id != *id);
            if current.as_ref().map(|it| &it.cert) != presented
                || self.signer.as_ref().is_some_and(is_replaced)
            {
                return;
            }
            self.ring.certificate_changed().await;
        }
    }
}

impl std::fmt::Debug for Resolver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.1.fmt(f)
    }
}

impl Terminator {
    /// Creates a terminator from the identity key, as a PKCS#8 document, and its issuer.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn new(document: &[u8], issuer: Issuer) -> Result<Self, TlsError> {
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(document));
        let key = ring::sign::any_ecdsa_type(&key)?;
        let own = Arc::new(ServerIdentity {
            issuer,
            imported: OnceLock::new(),
            ring: OnceLock::new(),
            key,
        });
        Ok(Terminator {
            config: Arc::new(server_config(own.clone(), has_aes_instructions())?),
            own,
        })
    }

    /// Presents the owner's certificate for its names, whenever there is one.
    pub fn follow(&self, imported: &Arc<Imported>) {
        self.own.imported.get_or_init(|| imported.clone());
    }

    /// Presents the ring's certificate at the ring's address.
    pub fn follow_ring(&self, ring: &Arc<FailoverState>) {
        self.own.ring.get_or_init(|| ring.clone());
    }

    /// Performs the handshake. The caller applies the timeout.
    ///
    /// # Errors
    /// Fails if the client disconnects, has neither TLS 1.3 nor 1.2, or offers neither `http/1.1`
    /// nor `h2`.
    pub async fn accept(&self, stream: Opened<TcpStream>) -> io::Result<EstablishedTls> {
        Ok(self.accept_with_choice(stream).await?.0)
    }

    /// Like [`Terminator::accept`], but also returns how the ring's certificate was chosen.
    pub(crate) async fn accept_with_choice(
        &self,
        stream: Opened<TcpStream>,
    ) -> io::Result<(EstablishedTls, Option<RingChoice>)> {
        let local = stream.get_ref().local_addr()?.ip().to_canonical();
        let resolver = Arc::new(Resolver(self.own.clone(), local, OnceLock::new()));
        let mut config = (*self.config).clone();
        config.cert_resolver = resolver.clone();
        let mut stream = TlsAcceptor::from(Arc::new(config)).accept(stream).await?;
        let (_, connection) = stream.get_mut();
        connection.set_buffer_limit(Some(SEND_BUFFER_BYTES_MAX));
        Ok((stream.into(), resolver.2.get().cloned()))
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let (Resolver(own, local, choice), name) = (self, hello.server_name());
        // The command line of every release sends no name, and offers only this scheme.
        if name.is_none() && hello.signature_schemes() == [SignatureScheme::ECDSA_NISTP256_SHA256] {
            return Some(certified(&own.key, own.issuer.any()));
        }
        if let Some(chain) = name.and_then(|it| own.imported.get()?.for_host(it)) {
            return Some(chain.certified().clone());
        }
        let ring = own.ring.get();
        let shared = ring.and_then(|it| it.certificate_for(name, *local));
        let board = shared.is_none().then(|| {
            let host = name.map_or_else(|| local.to_string(), str::to_owned);
            (own.issuer).present(&host, ring.and_then(|it| it.authority()).as_ref())
        });
        if let Some(ring) = ring {
            choice.get_or_init(|| RingChoice {
                ring: ring.clone(),
                name: name.map(str::to_owned),
                local: *local,
                presented: shared.clone(),
                signer: board.as_ref().and_then(|it| it.signer.clone()),
            });
        }
        shared.or_else(|| Some(certified(&own.key, board?.der)))
    }
}

fn certified(key: &Arc<dyn rustls::sign::SigningKey>, certificate: Vec<u8>) -> Arc<CertifiedKey> {
    let chain = vec![CertificateDer::from(certificate)];
    Arc::new(CertifiedKey::new(chain, key.clone()))
}

/// Builds the server configuration. Without AES instructions the server's cipher order wins;
/// otherwise the client's does, because a phone without AES lists ChaCha20 first.
fn server_config(own: Arc<ServerIdentity>, has_aes: bool) -> Result<ServerConfig, TlsError> {
    let provider = Arc::new(provider(has_aes));
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Resolver(own, [0; 4].into(), OnceLock::new())));
    config.ignore_client_order = !has_aes;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.alpn_protocols = vec![HTTP.to_vec(), HTTP2.to_vec()];
    Ok(config)
}

/// Returns the crypto provider, with its cipher suites in order of preference.
pub fn provider(has_aes: bool) -> CryptoProvider {
    #[expect(
        deprecated,
        reason = "post-quantum key exchange would need a second cryptographic library"
    )]
    let mut provider = ring::default_provider();
    if !has_aes {
        let chacha = [
            ring::cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
            ring::cipher_suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
            ring::cipher_suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
        ];
        (provider.cipher_suites).sort_by_key(|suite| !chacha.contains(suite));
    }
    provider
}

/// The id of the board that a client expects: the SHA-256 of its public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pin(pub Id);

/// The text is not a valid pin.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "'{0}' is not a board id; use its 64 hex digits, or sha256// followed by the id in Base64 (run \
     `roundel status` on the board to see it)"
)]
pub struct PinError(String);

impl FromStr for Pin {
    type Err = PinError;

    fn from_str(text: &str) -> Result<Self, PinError> {
        let refused = || PinError(text.chars().take(80).collect());
        if let Some(packed) = text.strip_prefix("sha256//") {
            let bytes = STANDARD.decode(packed).map_err(|_| refused())?;
            let bytes: [u8; Id::BYTES] = bytes.try_into().map_err(|_| refused())?;
            return Ok(Pin(Id::from_bytes(bytes)));
        }
        text.parse().map(Pin).map_err(|_| refused())
    }
}

impl Pin {
    /// Formats the pin for curl's `--pinnedpubkey`.
    pub fn to_curl(self) -> String {
        format!("sha256//{}", STANDARD.encode(self.0.as_bytes()))
    }
}

/// The reason why a connection to a board failed.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// Nothing listens at the address, or the route is blocked.
    #[error("{0}")]
    Tcp(#[source] io::Error),
    /// The board's id differs from the pinned one, or no id was pinned.
    #[error("the board has the id {found}")]
    OtherKey {
        /// The id that the board presented.
        found: Id,
    },
    /// The server does not support TLS 1.3, or disconnected.
    #[error("{0}")]
    Handshake(#[source] io::Error),
    /// The local TLS configuration is unusable.
    #[error(transparent)]
    Setup(#[from] TlsError),
}

/// Connects without TLS.
///
/// # Errors
/// [`ConnectError::Tcp`].
pub async fn connect_plain(to: SocketAddr) -> Result<Channel, ConnectError> {
    let stream = open(to).await?;
    Ok(Channel::Plain(Opened::fresh(stream)))
}

async fn open(to: SocketAddr) -> Result<TcpStream, ConnectError> {
    let connected = tokio::time::timeout(CONNECT_TIME_MAX, TcpStream::connect(to)).await;
    let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let stream = connected.map_err(ConnectError::Tcp)?;
    // A failure only adds latency to small requests.
    let _ = stream.set_nodelay(true);
    Ok(stream)
}

/// Connects to the board with the pinned id. Without a pin, it only learns the board's id, which
/// the error reports.
///
/// # Errors
/// [`ConnectError`], always if there is no pin. Only the handshake was sent.
pub async fn connect(to: SocketAddr, pin: Option<Pin>) -> Result<Channel, ConnectError> {
    let provider = Arc::new(provider(has_aes_instructions()));
    let verifier = Arc::new(PinnedKey {
        pin,
        found: RwLock::default(),
        provider: provider.clone(),
    });
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(TlsError)?
        .dangerous()
        .with_custom_certificate_verifier(verifier.clone())
        .with_no_client_auth();
    config.alpn_protocols = vec![HTTP.to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    let stream = open(to).await?;
    let name = ServerName::IpAddress(to.ip().into());
    let connector = TlsConnector::from(Arc::new(config));
    let established = connector.connect(name, Opened::fresh(stream)).await;
    established
        .map(|stream| Channel::Tls(Box::new(Opened::fresh(stream.into()))))
        .map_err(|error| match verifier.found() {
            Some(found) if pin != Some(Pin(found)) => ConnectError::OtherKey { found },
            _ => ConnectError::Handshake(error),
        })
}

/// A verifier that accepts any certificate for the pinned key, whatever else it contains.
#[derive(Debug)]
struct PinnedKey {
    pin: Option<Pin>,
    /// The id derived from the certificate that was presented.
    found: RwLock<Option<Id>>,
    provider: Arc<CryptoProvider>,
}

impl PinnedKey {
    fn found(&self) -> Option<Id> {
        *read_lock(&self.found)
    }
}

impl ServerCertVerifier for PinnedKey {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let found = Id::of(&parsed.subject_public_key_info());
        *write_lock(&self.found) = Some(found);
        match self.pin {
            Some(Pin(pinned)) if pinned == found => Ok(ServerCertVerified::assertion()),
            _ => Err(rustls::Error::General(
                "the key is not the pinned one".into(),
            )),
        }
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("TLS 1.2 is not supported".into()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}

/// A TLS stream whose handshake is complete.
pub type EstablishedTls = TlsStream<Opened<TcpStream>>;

/// A TCP connection with or without TLS. It is one type, so that the protocol code on top is
/// compiled only once.
#[derive(Debug)]
pub enum Channel {
    /// Plain TCP.
    Plain(Opened<TcpStream>),
    /// TLS over TCP.
    Tls(Box<Opened<EstablishedTls>>),
}

impl Channel {
    /// Returns the first bytes of the connection, until they are read.
    pub(crate) fn buffered(&self) -> &[u8] {
        match self {
            Channel::Plain(stream) => stream.buffered(),
            Channel::Tls(stream) => stream.buffered(),
        }
    }

    /// Returns the TCP socket, so that its options can be set.
    pub(crate) fn socket(&self) -> &TcpStream {
        match self {
            Channel::Plain(stream) => stream.get_ref(),
            Channel::Tls(stream) => stream.get_ref().get_ref().0.get_ref(),
        }
    }
}

impl AsyncRead for Channel {
    fn poll_read(
        self: Pinned<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Channel::Plain(stream) => Pinned::new(stream).poll_read(context, buffer),
            Channel::Tls(stream) => Pinned::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Channel {
    fn poll_write(
        self: Pinned<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Channel::Plain(stream) => Pinned::new(stream).poll_write(context, bytes),
            Channel::Tls(stream) => Pinned::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pinned<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Channel::Plain(stream) => Pinned::new(stream).poll_write_vectored(context, slices),
            Channel::Tls(stream) => Pinned::new(stream).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Channel::Plain(stream) => stream.is_write_vectored(),
            Channel::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pinned<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Channel::Plain(stream) => Pinned::new(stream).poll_flush(context),
            Channel::Tls(stream) => Pinned::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pinned<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Channel::Plain(stream) => Pinned::new(stream).poll_shutdown(context),
            Channel::Tls(stream) => Pinned::new(stream).poll_shutdown(context),
        }
    }
}

#[cfg(test)]
mod tests {
    use rustls::CipherSuite;
    use rustls::client::ClientConnection;
    use rustls::server::ServerConnection;

    use super::*;
    use roundel_security::identity::{Identity, Signer};

    const CHACHA: CipherSuite = CipherSuite::TLS13_CHACHA20_POLY1305_SHA256;
    const AES: CipherSuite = CipherSuite::TLS13_AES_128_GCM_SHA256;
    const CHACHA_1_2: CipherSuite = CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256;
    const AES_1_2: CipherSuite = CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256;

    /// Returns the suite negotiated between a board and a client that offers these, in this order.
    fn negotiated(board_has_aes: bool, offered: [CipherSuite; 2]) -> Option<CipherSuite> {
        let document = Identity::generate().unwrap();
        let identity = Identity::from_pkcs8(&document).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let key = (identity.id(), &document[..]);
        let issuer = Issuer::new(key, directory.path(), Default::default(), [].into());
        let terminator = Terminator::new(&document, issuer.unwrap()).unwrap();
        let config = server_config(terminator.own, board_has_aes).unwrap();
        let mut board = ServerConnection::new(Arc::new(config)).unwrap();

        let mut ours = provider(true);
        let rank = |suite: CipherSuite| offered.iter().position(|it| *it == suite);
        ours.cipher_suites.retain(|it| rank(it.suite()).is_some());
        ours.cipher_suites.sort_by_key(|it| rank(it.suite()));
        let ours = Arc::new(ours);
        let verifier = PinnedKey {
            pin: Some(Pin(identity.id())),
            found: RwLock::default(),
            provider: ours.clone(),
        };
        let mut config = ClientConfig::builder_with_provider(ours)
            .with_safe_default_protocol_versions()
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        config.alpn_protocols = vec![HTTP.to_vec()];
        let name = ServerName::try_from("192.0.2.1").unwrap();
        let mut client = ClientConnection::new(Arc::new(config), name).unwrap();
        let mut hello = Vec::new();
        client.write_tls(&mut hello).unwrap();
        board.read_tls(&mut &hello[..]).unwrap();
        board.process_new_packets().unwrap();
        board.negotiated_cipher_suite().map(|it| it.suite())
    }

    #[test]
    fn chacha20_is_chosen_where_either_side_lacks_aes() {
        for (aes, chacha) in [(AES, CHACHA), (AES_1_2, CHACHA_1_2)] {
            assert_eq!(negotiated(true, [aes, chacha]), Some(aes));
            assert_eq!(negotiated(true, [chacha, aes]), Some(chacha));
            assert_eq!(negotiated(false, [aes, chacha]), Some(chacha));
            assert_eq!(negotiated(false, [chacha, aes]), Some(chacha));
        }
    }

    #[test]
    fn tls_1_3_is_chosen_before_a_faster_cipher() {
        assert_eq!(negotiated(false, [CHACHA_1_2, AES]), Some(AES));
    }

    #[test]
    fn pin_parses_from_hex_and_curl_format() {
        let pin = Pin(Id::of(b"key"));
        assert_eq!(pin.0.to_string().parse(), Ok(pin));
        assert_eq!(pin.to_curl().parse(), Ok(pin));
        for text in [
            "",
            "sha256//",
            "sha256//AAAA",
            "key",
            &pin.0.to_string()[1..],
        ] {
            let refused = text.parse::<Pin>().unwrap_err();
            assert!(refused.to_string().contains("64 hex digits"), "{refused}");
        }
    }
}
