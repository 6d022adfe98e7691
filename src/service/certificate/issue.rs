//! Writes certificates: that of an authority, and those of servers (RFC 5280).
//!
//! Boards have no reliable clock, and an expiring certificate would need the owner's attention. So
//! all are valid from 1970 until 9999.

use std::collections::BTreeSet;
use std::net::IpAddr;

use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    NameConstraints, PublicKeyData, SanType, date_time_ymd,
};
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_proto::ssdp::link::Prefix;

pub use rcgen::Error as IssueError;

/// Domains that home routers append to device names, and under which nobody can register a name.
pub const HOME_DOMAINS: [&str; 8] = [
    "fritz.box",
    "home",
    "home.arpa",
    "internal",
    "lan",
    "local",
    "localdomain",
    "speedport.ip",
];

/// The networks that the internet does not route. Stored authorities have these lists, so a board
/// must never sign for a network or a domain that is added later.
const NETWORKS: [(&str, u8); 9] = [
    ("10.0.0.0", 8),
    ("100.64.0.0", 10),
    ("127.0.0.0", 8),
    ("169.254.0.0", 16),
    ("172.16.0.0", 12),
    ("192.168.0.0", 16),
    ("::1", 128),
    ("fc00::", 7),
    ("fe80::", 10),
];

/// The names for which a certificate is issued.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Subject {
    /// The name that a browser shows.
    pub name: String,
    /// DNS names and IP addresses, in lower case.
    pub hosts: BTreeSet<String>,
}

/// A certificate authority for local names and private addresses. The type has no `Debug`, which
/// keeps the key out of logs.
#[derive(Clone, Serialize, Deserialize)]
pub struct Authority {
    /// The start of the SHA-256 of its public key, in hex.
    pub id: String,
    /// Its certificate in PEM.
    pub(crate) certificate: String,
    /// Its private key in PEM.
    key: String,
    /// The short ids of the boards that go on presenting a self-signed certificate if they have
    /// one, because clients may have stored it.
    pub(crate) keeps: Vec<String>,
}

impl Authority {
    /// Creates an authority with a new key.
    ///
    /// # Errors
    /// Fails if the system's random source does.
    pub fn generate() -> Result<Self, IssueError> {
        let key = KeyPair::generate()?;
        let id = Id::of(&key.subject_public_key_info()).short();
        Ok(Authority {
            certificate: authority_params(&id).self_signed(&key)?.pem(),
            key: key.serialize_pem(),
            keeps: Vec::new(),
            id,
        })
    }

    /// Returns whether a board goes on presenting the self-signed certificate that it has.
    pub fn keeps(&self, board: &Id) -> bool {
        self.keeps.contains(&board.short())
    }
}

/// Returns whether an authority may sign for a DNS name in lower case, or for an IP address.
pub fn is_local(host: &str) -> bool {
    match host.parse::<IpAddr>() {
        Ok(address) => networks().any(|network| network.contains(address)),
        Err(_) => domains().any(|domain| {
            let rest = host.strip_suffix(domain);
            rest.is_some_and(|it| it.is_empty() || it.ends_with('.'))
        }),
    }
}

/// Returns a server's certificate in DER, for the key in the PKCS#8 `document`. Without an
/// authority it is self-signed. With one it has only the local hosts, because clients refuse the
/// whole certificate for a single other one. Browsers refuse a `serial` that an issuer repeats.
///
/// # Errors
/// Fails if a key is damaged, or a host is not ASCII.
pub fn issue(
    document: &[u8],
    subject: &Subject,
    authority: Option<&Authority>,
    serial: [u8; 16],
) -> Result<Vec<u8>, IssueError> {
    let key = KeyPair::try_from(document)?;
    // The id tells apart self-signed certificates with one name, in a file of trusted ones.
    let id = Id::of(&key.subject_public_key_info()).short();
    let mut params = common_params(format!("{:.48} {id}", subject.name));
    let hosts = subject.hosts.iter();
    for host in hosts.filter(|it| authority.is_none() || is_local(it)) {
        params.subject_alt_names.push(match host.parse() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) => SanType::DnsName(host.as_str().try_into()?),
        });
    }
    params.serial_number = Some(serial.to_vec().into());
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    let certificate = match authority {
        Some(it) => {
            let issuer = Issuer::new(authority_params(&it.id), KeyPair::from_pem(&it.key)?);
            params.signed_by(&key, &issuer)?
        }
        None => params.self_signed(&key)?,
    };
    Ok(certificate.der().to_vec())
}

fn domains() -> impl Iterator<Item = &'static str> {
    HOME_DOMAINS.into_iter().chain(["localhost"])
}

fn networks() -> impl Iterator<Item = Prefix> {
    NETWORKS.into_iter().map(|(address, bits)| Prefix {
        address: address.parse().expect("the table has addresses"),
        bits,
    })
}

fn common_params(name: String) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    (params.distinguished_name).push(DnType::OrganizationName, "roundel");
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = date_time_ymd(1970, 1, 1);
    params.not_after = date_time_ymd(9999, 12, 31);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params
}

/// Every certificate repeats its issuer's name, so that must stay the same in all releases.
fn authority_params(id: &str) -> CertificateParams {
    let mut params = common_params(format!("roundel authority {id}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let names = domains().map(|it| GeneralSubtree::DnsName(it.to_owned()));
    let subnets = networks().map(|it| CidrSubnet::from_addr_prefix(it.address, it.bits));
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: Vec::from_iter(names.chain(subnets.map(GeneralSubtree::IpAddress))),
        excluded_subtrees: Vec::new(),
    });
    params
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject;
    use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
    use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, KeyUsage};

    use super::*;

    const LOCAL: &str = "localhost roundel.local pi.fritz.box 10.1.2.3 172.31.0.1 192.168.1.7 \
        100.64.0.1 169.254.1.1 127.0.0.2 ::1 fd00::7 fe80::1";
    const PUBLIC: &str = "bank.example notlocal local.example pi 8.8.8.8 172.32.0.1 2001:db8::1";

    fn is_trusted(der: &[u8], authority: &Authority, host: &str) -> bool {
        let root = CertificateDer::from_pem_slice(authority.certificate.as_bytes()).unwrap();
        let anchors = [webpki::anchor_from_trusted_cert(&root).unwrap()];
        let der = CertificateDer::from(der);
        let own = EndEntityCert::try_from(&der).unwrap();
        let time = UnixTime::since_unix_epoch(std::time::Duration::from_secs(2_000_000_000));
        let (algorithms, usage) = (ALL_VERIFICATION_ALGS, KeyUsage::server_auth());
        let path = own.verify_for_usage(algorithms, &anchors, &[], time, usage, None, None);
        let name = ServerName::try_from(host).unwrap();
        path.is_ok() && own.verify_is_valid_for_subject_name(&name).is_ok()
    }

    #[test]
    fn public_hosts_do_not_spoil_a_certificate_for_the_local_ones() {
        let (authority, key) = (Authority::generate().unwrap(), KeyPair::generate().unwrap());
        let hosts = LOCAL.split(' ').chain(PUBLIC.split(' '));
        let subject = Subject {
            name: "attic".into(),
            hosts: hosts.map(str::to_owned).collect(),
        };
        let der = issue(&key.serialize_der(), &subject, Some(&authority), [9; 16]).unwrap();
        for host in &subject.hosts {
            let is_expected = LOCAL.split(' ').any(|it| it == host);
            assert_eq!(is_trusted(&der, &authority, host), is_expected, "{host}");
        }
    }

    #[test]
    fn stolen_key_of_an_authority_cannot_sign_for_the_internet() {
        let (authority, key) = (Authority::generate().unwrap(), KeyPair::generate().unwrap());
        let stolen = KeyPair::from_pem(&authority.key).unwrap();
        let issuer = Issuer::new(authority_params(&authority.id), stolen);
        for host in PUBLIC.split(' ').chain(["pi.lan"]) {
            let params = CertificateParams::new([host.to_owned()]).unwrap();
            let forged = params.signed_by(&key, &issuer).unwrap();
            assert_eq!(is_trusted(forged.der(), &authority, host), host == "pi.lan");
        }
    }
}
