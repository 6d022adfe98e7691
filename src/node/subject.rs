//! The subject of the board's certificate: the names and addresses at which its owner opens the web
//! page.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::{RunError, Start};
use roundel_base::endpoint::Name;
use roundel_config::Config;
use roundel_proto::mdns::{RING_NAME, host_label};
use roundel_runtime::certificate::Issuer;
use roundel_runtime::interface::{self, Interface};
use roundel_runtime::tls::{Terminator, TlsError};
use roundel_security::identity::{Identity, Signer};
use roundel_service::certificate::{HOME_DOMAINS, Subject};

/// Second-level labels under which country registries sell names, as in `co.uk`.
const REGISTRIES: [&str; 8] = ["ac", "co", "com", "edu", "gov", "net", "or", "org"];

/// The limit on a certificate's names, and on its addresses, so that it fits a handshake's first
/// flight.
const NAMES_MAX: usize = 32;

/// Creates the certificate issuer of a board that is starting, and the server side of TLS.
///
/// # Errors
/// [`RunError::Tls`] for a key that rustls does not accept.
pub(super) fn tls(
    start: &Start,
    config: &Config,
    name: &Name,
) -> Result<(Issuer, Terminator), RunError> {
    let hosts = hosts(config, name).into_iter().take(NAMES_MAX);
    let subject = Subject {
        name: name.to_string(),
        hosts: hosts.map(|it| it.to_ascii_lowercase()).collect(),
    };
    let addresses = addresses(config, &interface::list().unwrap_or_default());
    let identity =
        Identity::from_pkcs8(&start.document).expect("the same document was read before");
    let key = (identity.id(), &start.document[..]);
    let issuer = Issuer::new(key, start.directory.path(), subject, addresses);
    let issuer = issuer.map_err(TlsError::from)?;
    Ok((issuer.clone(), Terminator::new(&start.document, issuer)?))
}

/// Returns the host names that the board accepts. The certificate lists the first [`NAMES_MAX`].
pub(super) fn hosts(config: &Config, name: &Name) -> Vec<String> {
    let host = nix::unistd::gethostname().unwrap_or_default();
    let host = host.to_string_lossy().into_owned();
    let local = |name: &str| match name.contains('.') {
        true => name.to_owned(),
        false => format!("{name}.local"),
    };
    let settings = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let domains = search_domains(&settings).chain(HOME_DOMAINS.map(str::to_owned));
    // A host name with several labels is fully qualified already.
    let domains = domains.filter(|_| !host.contains('.'));
    let given = domains.map(|domain| format!("{host}.{domain}"));
    let ring = local(RING_NAME);
    let names = [
        "localhost".to_owned(),
        ring,
        local(name.as_str()),
        host.clone(),
    ];
    let names = names.into_iter().chain(config.hosts.iter().cloned());
    let avahi = std::fs::read_to_string("/etc/avahi/avahi-daemon.conf").unwrap_or_default();
    let announced = announced(name.as_str(), &host, &avahi);
    let mut seen = BTreeSet::new();
    let names = names.chain(given).chain(announced);
    names
        .filter(|it| is_host(it) && seen.insert(it.clone()))
        .collect()
}

/// Returns the `.local` names that the board's responder and Avahi announce unless there is a
/// conflict.
fn announced(name: &str, host: &str, avahi_settings: &str) -> Vec<String> {
    let mut settings = avahi_settings.lines().filter_map(|it| it.split_once('='));
    let configured = settings.rfind(|(key, _)| key.trim() == "host-name");
    let host = configured.map_or(host, |(_, value)| value.trim());
    let first_label = host.split('.').next().unwrap_or_default();
    let labels = [host_label(name), first_label.to_owned()].into_iter();
    let labels = labels.filter(|label| !label.is_empty());
    labels.map(|label| format!("{label}.local")).collect()
}

/// Returns this machine's DNS search domains, in which the router resolves its host name. Domains
/// in which anybody can register that name are excluded: a page served from there could call the
/// board with its visitor's rights.
fn search_domains(settings: &str) -> impl Iterator<Item = String> {
    let lines = settings.lines().filter_map(|line| {
        let (word, rest) = line.trim().split_once(char::is_whitespace)?;
        matches!(word, "search" | "domain").then_some(rest)
    });
    let domains = lines.flat_map(str::split_whitespace);
    let domains = domains.map(|it| it.trim_end_matches('.').to_ascii_lowercase());
    domains.filter(|domain| {
        let mut labels = domain.split('.');
        let first = labels.next().unwrap_or_default();
        match (labels.next(), labels.next()) {
            (None, _) => HOME_DOMAINS.contains(&domain.as_str()),
            (Some(country), None) => country.len() != 2 || !REGISTRIES.contains(&first),
            _ => true,
        }
    })
}

/// Returns the addresses at which the board serves. IPv6 link-local ones enter a certificate
/// only when a client uses them, which few can.
pub(super) fn addresses(config: &Config, interfaces: &[Interface]) -> BTreeSet<IpAddr> {
    let loopback = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    if let Some(address) = config.bind_addr.filter(|address| !address.is_unspecified()) {
        return [address].into();
    }
    let named = |name: &String| config.interfaces.is_empty() || config.interfaces.contains(name);
    let used = interfaces.iter().filter(|it| named(&it.name));
    let all = used.flat_map(|it| &it.addresses);
    let usable = all.map(|it| it.address).filter(|address| match address {
        IpAddr::V4(_) => true,
        IpAddr::V6(v6) => !v6.is_unicast_link_local(),
    });
    loopback.into_iter().chain(usable).take(NAMES_MAX).collect()
}

/// Returns whether the text is valid as a host name in a certificate.
fn is_host(text: &str) -> bool {
    let legal = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    !text.is_empty() && text.len() <= 253 && text.chars().all(legal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_dots_and_the_name_set_in_avahi_are_announced() {
        let names = announced("hall.east", "pi.example.org", "[server]\n#host-name=foo\n");
        assert_eq!(names, ["hall-east.local", "pi.local"]);
        let names = announced("hall", "pi", "[server]\nhost-name = attic\nuse-ipv4=yes\n");
        assert_eq!(names, ["hall.local", "attic.local"]);
    }

    #[test]
    fn search_domains_exclude_public_registries() {
        let of = |text: &str| search_domains(text).collect::<Vec<_>>();
        assert_eq!(of("# none\nnameserver 192.0.2.1\n"), [""; 0]);
        assert_eq!(of("search Fritz.Box\noptions edns0\n"), ["fritz.box"]);
        assert_eq!(
            of("domain lan\nsearch home.example.org. lan"),
            ["lan", "home.example.org", "lan"]
        );
        assert_eq!(of("search com co.uk de . example.de"), ["example.de"]);
    }
}
