//! The board's TLS certificate on disk. It is reused while its names are valid, so that a browser
//! exception survives restarts, and is reissued when the board's addresses change.
//!
//! ```text
//! certificate.der   X.509, self-signed by identity.pk8
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::datadir::write_atomically;
use super::tls::{Terminator, TlsError};
use roundel_base::endpoint::IpAddr;
use roundel_security::certificate::{self, SERIAL_BYTES, Subject};
use roundel_security::identity::Identity;

/// Maximum size of a certificate with all its names.
const CERTIFICATE_BYTES_MAX: u64 = 64 * 1_024;

/// Issues the certificates of one board, and presents the latest to TLS clients.
pub struct Issuer {
    identity: Identity,
    path: PathBuf,
    subject: Subject,
    terminator: Terminator,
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
        let stored = read(&path).filter(|it| certificate::fits(it, &identity, &subject));
        let der = stored.unwrap_or_else(|| issue(&identity, &subject, &path));
        let terminator = Terminator::new(document, der)?;
        Ok(Issuer {
            identity,
            path,
            subject,
            terminator,
        })
    }

    /// Returns the TLS terminator that presents the current certificate.
    pub fn terminator(&self) -> &Terminator {
        &self.terminator
    }

    /// Reissues the certificate if the board's addresses have changed.
    pub fn set_addresses(&mut self, addresses: BTreeSet<IpAddr>) {
        if addresses == self.subject.addresses {
            return;
        }
        self.subject.addresses = addresses;
        let der = issue(&self.identity, &self.subject, &self.path);
        self.terminator.set_certificate(der);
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
    fn certificate_is_reused_until_key_or_addresses_change() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("certificate.der");
        let document = Identity::generate().unwrap();
        let mut first = issuer(&document, temp.path(), "192.0.2.1");
        let stored = fs::read(&path).unwrap();
        first.set_addresses(["192.0.2.1".parse().unwrap()].into());
        issuer(&document, temp.path(), "192.0.2.1");
        assert_eq!(fs::read(&path).unwrap(), stored);
        first.set_addresses(["192.0.2.2".parse().unwrap()].into());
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
