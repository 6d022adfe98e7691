//! The stored settings of the failover. Each has its own writer, so none undoes another's change.

use std::net::Ipv4Addr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::crypto::ring::sign::any_ecdsa_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};

use roundel_base::program::Program;

use crate::setting::{Setting, Table};

/// The owner forbids the mark.
#[derive(Serialize, Deserialize)]
pub(super) struct NoFailover {}

/// `roundel.local` has the ring's certificate.
#[derive(Serialize, Deserialize)]
pub(super) struct LocalCertificate {}

/// The owner's choice of the ring's address, which replaces the lease.
#[derive(Serialize, Deserialize)]
pub(super) struct Chosen {
    /// `None` if the ring is to have none.
    pub(super) host: Option<String>,
}

/// The address that the router has offered to two boards.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Lease {
    /// The DHCP client id in hex. It stays when the ring's id changes in a merge.
    pub(super) client: String,
    pub(super) address: Ipv4Addr,
    /// The address that clients may still have.
    pub(super) previous: Option<Ipv4Addr>,
}

/// The ring's self-signed certificate. The type has no `Debug`, which keeps the key out of logs.
#[derive(Serialize, Deserialize)]
pub(super) struct Certificate {
    /// PKCS#8 in Base64.
    pub(super) key: String,
    /// DER in Base64.
    pub(super) certificate: String,
    /// The id of the cluster key under which the private key was made.
    pub(super) kid: [u8; 8],
    /// The ring's address in the certificate.
    pub(super) host: Option<String>,
}

impl Setting for NoFailover {
    const TABLE: Table = Table::NO_FAILOVER;
}

impl Setting for LocalCertificate {
    const TABLE: Table = Table::LOCAL_CERTIFICATE;
}

impl Setting for Chosen {
    const TABLE: Table = Table::ADDRESS;
}

impl Setting for Lease {
    const TABLE: Table = Table::LEASE;
}

impl Setting for Certificate {
    const TABLE: Table = Table::RING_CERTIFICATE;
}

impl Certificate {
    pub(super) fn certified(&self) -> Option<CertifiedKey> {
        let key = PrivateKeyDer::Pkcs8(STANDARD.decode(&self.key).ok()?.into());
        let chain = vec![STANDARD.decode(&self.certificate).ok()?.into()];
        Some(CertifiedKey::new(chain, any_ecdsa_type(&key).ok()?))
    }
}

/// Returns the ring's address: an IPv4 address or a name.
pub(super) fn ring_host(program: &Program) -> Option<String> {
    match Chosen::get(program, "") {
        Some(chosen) => chosen.host,
        None => Lease::get(program, "").map(|it| it.address.to_string()),
    }
}
