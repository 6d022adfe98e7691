//! The board's TLS certificate on disk. Clients that have accepted it refuse any other, so it is
//! reissued only when a client uses a name or an address of the board that it lacks.
//!
//! ```text
//! certificate.der   X.509, self-signed by identity.pk8
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use super::datadir::write_atomically;
use super::tls::{Terminator, TlsError};
use roundel_base::endpoint::IpAddr;
use roundel_base::sync::lock;
use roundel_security::certificate::{self, SERIAL_BYTES, Subject};
use roundel_security::identity::Identity;

/// Maximum size of a certificate with all its names.
const CERTIFICATE_BYTES_MAX: u64 = 64 * 1_024;

/// Issues the certificates of one board, and presents the latest to TLS clients.
pub struct Issuer {
    names: Arc<Mutex<Names>>,
    terminator: Terminator,
}

struct Names {
    identity: Identity,
    path: PathBuf,
    /// The names that the board has now.
    subject: Subject,
    certificate: Vec<u8>,
}

impl Names {
    fn renew_for(&mut self, name: Option<&str>, local: IpAddr) -> Option<Vec<u8>> {
        let is_own = match name {
            Some(name) => self
                .subject
                .hosts
                .iter()
                .any(|it| it.eq_ignore_ascii_case(name)),
            None => self.subject.addresses.contains(&local),
        };
        (is_own && !certificate::lists(&self.certificate, name, local)).then(|| {
            self.certificate = issue(&self.identity, &self.subject, &self.path);
            self.certificate.clone()
        })
    }
}

impl Issuer {
    /// Loads the board's certificate from the data directory, or issues one. `document` is the
    /// board's key in PKCS#8.
    ///
    /// # Errors
    /// [`TlsError`]. An unwritable directory is not an error: the next start issues another
    /// certificate.
    pub fn new(
        (identity, document): (Identity, &[u8]),
        directory: &Path,
        subject: Subject,
    ) -> Result<Self, TlsError> {
        let path = directory.join("certificate.der");
        let stored = read(&path).filter(|it| certificate::is_signed_by(it, &identity));
        let certificate = stored.unwrap_or_else(|| issue(&identity, &subject, &path));
        let terminator = Terminator::new(document, certificate.clone())?;
        let names = Arc::new(Mutex::new(Names {
            identity,
            path,
            subject,
            certificate,
        }));
        let shared = names.clone();
        terminator.renew_with(Box::new(move |name, local| {
            lock(&shared).renew_for(name, local)
        }));
        Ok(Issuer { names, terminator })
    }

    /// Returns the TLS terminator that presents the current certificate.
    pub fn terminator(&self) -> &Terminator {
        &self.terminator
    }

    /// Records the board's addresses, for the next certificate.
    pub fn set_addresses(&mut self, addresses: BTreeSet<IpAddr>) {
        lock(&self.names).subject.addresses = addresses;
    }
}

fn read(path: &Path) -> Option<Vec<u8>> {
    let size = fs::metadata(path).ok()?.len();
    if size > CERTIFICATE_BYTES_MAX {
        return None;
    }
    fs::read(path).ok()
}

fn issue(identity: &Identity, subject: &Subject, path: &Path) -> Vec<u8> {
    let mut serial = [0; SERIAL_BYTES];
    // Without entropy the serial number repeats. At worst a browser complains about that.
    if let Err(error) = getrandom::fill(&mut serial) {
        tracing::debug!(%error, "cannot generate a random serial number");
    }
    let der = certificate::make(identity, subject, serial);
    if let Err(error) = write_atomically(path, &der) {
        tracing::debug!(%error, "cannot save the certificate");
    }
    der
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subject(address: &str) -> Subject {
        Subject {
            name: "attic".into(),
            hosts: ["localhost".into()].into(),
            addresses: [address.parse().unwrap()].into(),
        }
    }

    fn issuer(document: &[u8], directory: &Path, address: &str) -> Issuer {
        let identity = Identity::from_pkcs8(document).unwrap();
        Issuer::new((identity, document), directory, subject(address)).unwrap()
    }

    #[test]
    fn certificate_is_reused_until_the_key_changes_or_a_client_uses_a_new_address() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("certificate.der");
        let document = Identity::generate().unwrap();
        let mut first = issuer(&document, temp.path(), "192.0.2.1");
        let stored = fs::read(&path).unwrap();
        let [old, new, foreign] =
            ["192.0.2.1", "2001:db8::1", "192.0.2.9"].map(|it| it.parse().unwrap());
        first.set_addresses([old, new].into());
        issuer(&document, temp.path(), "169.254.1.1");
        for (name, local) in [
            (None, old),
            (Some("LOCALHOST"), new),
            (Some("other"), new),
            (None, foreign),
        ] {
            assert_eq!(lock(&first.names).renew_for(name, local), None);
        }
        assert_eq!(fs::read(&path).unwrap(), stored);
        lock(&first.names).renew_for(None, new).unwrap();
        assert_eq!(lock(&first.names).renew_for(None, new), None);
        let moved = fs::read(&path).unwrap();
        assert_ne!(moved, stored);
        issuer(&document, temp.path(), "192.0.2.2");
        assert_eq!(fs::read(&path).unwrap(), moved);
        issuer(&Identity::generate().unwrap(), temp.path(), "192.0.2.2");
        let other = fs::read(&path).unwrap();
        assert_ne!(other, moved);
        fs::write(&path, &other[..50]).unwrap();
        issuer(&document, temp.path(), "192.0.2.2");
        assert!(
            fs::read(&path).unwrap().len() > 50,
            "a damaged one is replaced"
        );
    }
}
