//! The board's TLS certificates, which are all for its identity key. A browser that has accepted
//! one refuses any other, so each is stored, and reissued only when a client uses a host that it
//! lacks, or when the ring has another authority.
//!
//! ```text
//! certificates      SHA-256 of the board's id and the rest ‖ `State` in postcard
//! certificate.der   the self-signed certificate of 583784b, which is only read
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use serde::{Deserialize, Serialize};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, KeyUsage};
use zeroize::Zeroizing;

use super::datadir::write_secret;
use roundel_base::endpoint::IpAddr;
use roundel_base::id::Id;
use roundel_base::sync::lock;
use roundel_service::certificate::{Authority, IssueError, Subject, is_local, issue};

/// Maximum size of a file with certificates.
const FILE_BYTES_MAX: u64 = 256 * 1_024;
/// A certificate with this many hosts drops those that the board no longer has.
const HOSTS_MAX: usize = 96;

/// Issues the certificates of one board. Clones share them.
#[derive(Clone)]
pub struct Issuer(Arc<Mutex<Certificates>>);

/// The certificate for a connection.
pub struct Presented {
    /// The certificate in DER.
    pub der: Vec<u8>,
    /// The id of the authority that has signed it.
    pub signer: Option<String>,
}

struct Certificates {
    id: Id,
    /// The identity key in PKCS#8.
    document: Zeroizing<Vec<u8>>,
    path: PathBuf,
    /// The board's name and its DNS names.
    subject: Subject,
    addresses: BTreeSet<IpAddr>,
    state: State,
}

#[derive(Serialize, Deserialize)]
struct State {
    /// Signs while the ring has no authority.
    own: Authority,
    /// Other boards have the key of `own`.
    is_shared: bool,
    /// The certificate of 583784b, for as long as the ring keeps it.
    old: Option<Vec<u8>>,
    /// For local names. BoringSSL, which gRPC uses, refuses a certificate with an IP address if its
    /// authority is constrained, so this has none.
    named: Leaf,
    /// For private addresses, and the same names.
    local: Leaf,
    /// Self-signed, for the hosts that no authority may sign for.
    public: Leaf,
}

#[derive(Default, Serialize, Deserialize)]
struct Leaf {
    hosts: BTreeSet<String>,
    signer: Option<String>,
    der: Vec<u8>,
}

impl Issuer {
    /// Loads the board's certificates from the data directory, or issues one. `document` is the
    /// board's key in PKCS#8.
    ///
    /// # Errors
    /// [`IssueError`]. An unwritable directory is not an error: the next start issues another
    /// certificate.
    pub fn new(
        (id, document): (Id, &[u8]),
        directory: &Path,
        subject: Subject,
        addresses: BTreeSet<IpAddr>,
    ) -> Result<Self, IssueError> {
        let path = directory.join("certificates");
        let state = match read(&path).and_then(|it| State::parse(&id, &it)) {
            Some(state) => state,
            None => State {
                own: Authority::generate()?,
                is_shared: false,
                old: read(&directory.join("certificate.der")).filter(|it| is_self_signed(it, &id)),
                named: Leaf::default(),
                local: Leaf::default(),
                public: Leaf::default(),
            },
        };
        let mut certificates = Certificates {
            id,
            document: Zeroizing::new(document.to_vec()),
            path,
            subject,
            addresses,
            state,
        };
        if certificates.state.named.der.is_empty() {
            let own = certificates.state.own.clone();
            certificates.renew("localhost", Some(&own))?;
        }
        Ok(Issuer(Arc::new(Mutex::new(certificates))))
    }

    /// Records the board's addresses, for the next certificate.
    pub fn set_addresses(&self, addresses: BTreeSet<IpAddr>) {
        lock(&self.0).addresses = addresses;
    }

    /// Returns the certificate for a name or an address. `ring` is the ring's authority, if the
    /// board knows it.
    pub fn present(&self, host: &str, ring: Option<&Authority>) -> Presented {
        lock(&self.0).present(&host.to_ascii_lowercase(), ring)
    }

    /// Returns a certificate for a client that looks only at its key.
    pub(crate) fn any(&self) -> Vec<u8> {
        lock(&self.0).state.named.der.clone()
    }

    /// Returns the certificate of 583784b, if the board still presents it.
    pub fn old(&self) -> Option<Vec<u8>> {
        lock(&self.0).state.old.clone()
    }

    /// Returns an authority whose key no other board has had.
    pub fn share_authority(&self) -> Option<Authority> {
        let mut certificates = lock(&self.0);
        if certificates.state.is_shared {
            certificates.state.own = Authority::generate().ok()?;
        }
        certificates.state.is_shared = true;
        match certificates.save() {
            true => Some(certificates.state.own.clone()),
            // After a restart, the board would share the stored one again.
            false => Authority::generate().ok(),
        }
    }
}

impl Certificates {
    fn present(&mut self, host: &str, ring: Option<&Authority>) -> Presented {
        if ring.is_some_and(|it| !it.keeps(&self.id)) && self.state.old.take().is_some() {
            self.save();
        }
        // A client can send any name, but can only connect to an address that the board has.
        let is_own = is_address(host) || self.subject.hosts.contains(host);
        let host = if is_own { host } else { "localhost" };
        if let Some(old) = self.state.old.as_ref().filter(|it| lists(it, host)) {
            let (der, signer) = (old.clone(), None);
            return Presented { der, signer };
        }
        let ring = ring.filter(|_| is_local(host));
        let leaf = self.state.leaf(host);
        // A board that is starting does not know the ring's authority yet, and keeps its signature.
        let is_outdated = ring.is_some_and(|it| leaf.signer.as_ref() != Some(&it.id));
        if is_outdated || !leaf.hosts.contains(host) {
            let own = self.state.own.clone();
            let signer = is_local(host).then(|| ring.unwrap_or(&own));
            if let Err(error) = self.renew(host, signer) {
                tracing::debug!(%error, "cannot issue a certificate");
            }
        }
        let has_none = self.state.leaf(host).der.is_empty();
        let leaf = self.state.leaf(if has_none { "localhost" } else { host });
        Presented {
            der: leaf.der.clone(),
            signer: leaf.signer.clone(),
        }
    }

    fn renew(&mut self, host: &str, signer: Option<&Authority>) -> Result<(), IssueError> {
        let mut subject = self.subject.clone();
        let addresses = self.addresses.iter().map(IpAddr::to_string);
        subject.hosts.extend(addresses.chain([host.to_owned()]));
        if is_local(host) && !is_address(host) {
            subject.hosts.retain(|it| !is_address(it));
        }
        let leaf = self.state.leaf(host);
        // Otherwise two addresses that come and go would replace each other's certificate.
        if leaf.hosts.len() < HOSTS_MAX {
            subject.hosts.extend(leaf.hosts.iter().cloned());
        }
        let mut serial = [0; 16];
        getrandom::fill(&mut serial).map_err(|_| IssueError::RingUnspecified)?;
        *leaf = Leaf {
            der: issue(&self.document, &subject, signer, serial)?,
            signer: signer.map(|it| it.id.clone()),
            hosts: subject.hosts,
        };
        self.save();
        Ok(())
    }

    fn save(&self) -> bool {
        let body = postcard::to_vec(&self.state).expect("texts and bytes can be encoded");
        let bytes = [checksum(&self.id, &body).as_bytes(), &body[..]].concat();
        let saved = write_secret(&self.path, &bytes);
        saved
            .inspect_err(|error| tracing::debug!(%error, "cannot save the certificates"))
            .is_ok()
    }
}

impl State {
    /// Returns `None` for a damaged file, and for that of the board from which a card was cloned.
    fn parse(id: &Id, bytes: &[u8]) -> Option<Self> {
        let (sum, body) = bytes.split_at_checked(Id::BYTES)?;
        (sum == checksum(id, body).as_bytes()).then(|| postcard::from_bytes(body).ok())?
    }

    fn leaf(&mut self, host: &str) -> &mut Leaf {
        match (is_local(host), is_address(host)) {
            (true, false) => &mut self.named,
            (true, true) => &mut self.local,
            (false, _) => &mut self.public,
        }
    }
}

fn is_address(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

fn checksum(id: &Id, body: &[u8]) -> Id {
    Id::of(&[id.as_bytes(), body].concat())
}

fn read(path: &Path) -> Option<Vec<u8>> {
    (fs::metadata(path).ok()?.len() <= FILE_BYTES_MAX).then(|| fs::read(path).ok())?
}

fn is_self_signed(der: &[u8], id: &Id) -> bool {
    let der = CertificateDer::from(der);
    let anchors = Vec::from_iter(webpki::anchor_from_trusted_cert(&der));
    EndEntityCert::try_from(&der).is_ok_and(|it| {
        let (algorithms, usage) = (ALL_VERIFICATION_ALGS, KeyUsage::server_auth());
        let time = UnixTime::now();
        let path = it.verify_for_usage(algorithms, &anchors, &[], time, usage, None, None);
        path.is_ok() && Id::of(&it.subject_public_key_info()) == *id
    })
}

fn lists(der: &[u8], host: &str) -> bool {
    let der = CertificateDer::from(der);
    let both = EndEntityCert::try_from(&der)
        .ok()
        .zip(ServerName::try_from(host).ok());
    both.is_some_and(|(it, name)| it.verify_is_valid_for_subject_name(&name).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_security::identity::{Identity, Signer};

    fn issuer(document: &[u8], directory: &Path) -> Issuer {
        let id = Identity::from_pkcs8(document).unwrap().id();
        let subject = Subject {
            name: "attic".into(),
            hosts: ["localhost".into(), "attic".into()].into(),
        };
        let addresses = ["10.0.0.1", "2001:db8::1"].map(|it| it.parse().unwrap());
        Issuer::new((id, document), directory, subject, addresses.into()).unwrap()
    }

    #[test]
    fn certificate_changes_only_for_a_new_address_or_authority() {
        let (temp, document) = (tempfile::tempdir().unwrap(), Identity::generate().unwrap());
        let board = issuer(&document, temp.path());
        let first = board.present("10.0.0.1", None).der;
        let named = board.present("localhost", None).der;
        assert!(lists(&named, "localhost") && !lists(&named, "10.0.0.1"));
        let public = board.present("2001:db8::1", None);
        assert!(public.signer.is_none() && lists(&public.der, "attic"));
        let shared = board.share_authority().unwrap();
        let board = issuer(&document, temp.path());
        assert_eq!(board.present("10.0.0.1", Some(&shared)).der, first);
        for host in ["LOCALHOST", "foreign.local"] {
            assert_eq!(board.present(host, Some(&shared)).der, named);
        }
        let next = board.share_authority().unwrap();
        assert_ne!(next.id, shared.id);
        assert_eq!(board.present("attic", Some(&next)).der, public.der);
        assert_eq!(
            board.present("10.0.0.1", Some(&next)).signer.unwrap(),
            next.id
        );
        let moved = board.present("192.168.1.7", Some(&next)).der;
        assert!(lists(&moved, "192.168.1.7") && lists(&moved, "10.0.0.1"));
        let restarted = issuer(&document, temp.path());
        assert_eq!(restarted.present("192.168.1.7", None).der, moved);
    }

    #[test]
    fn damaged_or_cloned_file_is_replaced() {
        let (temp, document) = (tempfile::tempdir().unwrap(), Identity::generate().unwrap());
        let signer = |key| issuer(key, temp.path()).present("localhost", None).signer;
        let (first, path) = (signer(&document), temp.path().join("certificates"));
        let mut bytes = fs::read(&path).unwrap();
        bytes[100] ^= 1;
        fs::write(&path, bytes).unwrap();
        let (second, clone) = (signer(&document), Identity::generate().unwrap());
        assert_ne!(second, first);
        assert_ne!(signer(&clone), second);
    }
}
