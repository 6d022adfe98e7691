//! The stored settings of the failover. Each has its own writer, so none undoes another's change.

use std::net::Ipv4Addr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::crypto::ring::sign::any_ecdsa_type;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::program::Program;

use crate::certificate::Authority;
use crate::setting::{Setting, Table};

/// The owner forbids the mandate.
#[derive(Serialize, Deserialize)]
pub(super) struct NoFailover {}

/// `roundel.local` has the ring's certificate.
#[derive(Serialize, Deserialize)]
pub(super) struct LocalCertificate {}

/// The owner's choice of the ring's address, which replaces the automatic one.
#[derive(Serialize, Deserialize)]
pub(super) struct Chosen {
    /// `None` if the ring is to have none.
    pub(super) host: Option<String>,
}

/// The address that the ring has chosen.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Automatic {
    /// The DHCP client id with which an earlier release has leased it, or `-` for none.
    pub(super) client: String,
    pub(super) address: Ipv4Addr,
    /// The address that clients may still have.
    pub(super) previous: Option<Ipv4Addr>,
}

/// The board that has last taken over the ring's name and address.
#[derive(Serialize, Deserialize)]
pub(super) struct Holder(pub(super) Id);

/// The certificate that all boards present at the ring's address. The type has no `Debug`, which
/// keeps the key out of logs.
#[derive(Serialize, Deserialize)]
pub(super) struct Certificate {
    /// PKCS#8 in Base64.
    pub(super) key: String,
    /// DER in Base64.
    pub(super) certificate: String,
    /// The id of the current cluster key. 583784b replaces a certificate that has another one.
    pub(super) kid: [u8; 8],
    /// The ring's address in the certificate.
    pub(super) host: Option<String>,
    /// The id of the ring's authority when it was issued. That has signed it, if `host` is local.
    #[serde(default)]
    pub(super) authority: Option<String>,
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

impl Setting for Automatic {
    const TABLE: Table = Table::LEASE;
}

impl Setting for Certificate {
    const TABLE: Table = Table::RING_CERTIFICATE;
}

impl Setting for Holder {
    const TABLE: Table = Table::HOLDER;
}

impl Automatic {
    pub(super) fn new(address: Ipv4Addr, previous: Option<Ipv4Addr>) -> Self {
        let client = "-".to_owned();
        Automatic {
            client,
            address,
            previous,
        }
    }
}

impl Certificate {
    /// Returns whether a ring with this authority may present the certificate.
    pub(super) fn fits(&self, authority: &Authority) -> bool {
        match &self.authority {
            Some(id) => *id == authority.id,
            None => !authority.keeps.is_empty(),
        }
    }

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
        None => Automatic::get(program, "").map(|it| it.address.to_string()),
    }
}
