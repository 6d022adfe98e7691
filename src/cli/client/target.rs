//! Selects the board that a client verb calls: `--node`, `ROUNDEL_NODE`, the board on this machine,
//! the stored login, or one found over SSDP.
//!
//! The network is only searched if no board responds on this machine. If several rings reply, the
//! login or the cluster key selects one. Otherwise the user has to choose.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Once;
use std::time::Duration;

use tokio::net::TcpStream;

use super::args::ClientArgs;
use super::credential::Credential;
use super::login::{Board, Login};
pub use super::rings::{Found, choose};
use super::rpc::Client;
use super::zone;
use crate::failure::{Failure, Kind};
use crate::output::out::note;
use roundel_base::id::Id;
use roundel_config::valid::PORT_DEFAULT;
use roundel_runtime::client::Tls;
use roundel_runtime::discovery::scope;
use roundel_runtime::discovery::search::search_with_scopes;
use roundel_wire::description::RING_NODE;
use roundel_wire::ssdp::Target;

const LOCAL: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), PORT_DEFAULT);
/// Timeout for connecting to a board on this machine.
const LOCAL_TIMEOUT: Duration = Duration::from_millis(500);

/// How long replies to a search are collected: MX 1, plus a margin for a slow network.
const SEARCH_TIME: Duration = Duration::from_secs(2);

/// Returns a client for the board that the arguments and the environment select.
///
/// # Errors
/// Fails if a host name does not resolve, no board replies, or several rings do.
pub async fn connect(args: &ClientArgs) -> Result<Client, Failure> {
    let Some(login) = Login::load(args)? else {
        return connect_anew(args).await;
    };
    let cluster = args.cluster.as_ref().map(|name| name.as_str());
    let is_other_cluster = cluster.is_some() && cluster != login.cluster.as_deref();
    let has_node = args.node.as_ref().is_some_and(|it| !it.is_empty());
    // On a board, a command such as `leave` means that board.
    if is_other_cluster || has_node || has_local_board(args).await {
        let address = connect_among(args, &login.boards).await?.address();
        return match login.identify(address).await {
            Some(board) => login.client(board),
            None => client(args, address),
        };
    }
    match login.connect(&login.boards).await {
        // A new router gives every board a new address.
        Err(failure) if failure.kind() == Kind::Unavailable => {
            let found = discover(&args.interfaces, None)
                .await
                .unwrap_or_default()
                .into_iter();
            let known = found.filter(|found| login.knows(found.id));
            let moved = known.map(|Found { id, address, .. }| Board { id, address });
            login.connect(&Vec::from_iter(moved)).await
        }
        connected => connected,
    }
}

/// Returns whether a board runs on this machine, unless it is of another cluster than `--cluster`.
async fn has_local_board(args: &ClientArgs) -> bool {
    let connected = tokio::time::timeout(LOCAL_TIMEOUT, TcpStream::connect(LOCAL)).await;
    let (Ok(Ok(_)), Some(wanted)) = (&connected, &args.cluster) else {
        return matches!(connected, Ok(Ok(_)));
    };
    let cluster = Client::new(LOCAL).cluster().await;
    !cluster.is_ok_and(|it| it.name != wanted.as_str())
}

/// Like [`connect`], but ignores the stored login.
pub(crate) async fn connect_anew(args: &ClientArgs) -> Result<Client, Failure> {
    connect_among(args, &[]).await
}

/// Like [`connect_anew`], but a search prefers the `known` boards.
async fn connect_among(args: &ClientArgs, known: &[Board]) -> Result<Client, Failure> {
    if let Some(node) = args.node.as_deref().filter(|node| !node.is_empty()) {
        let address = resolve(node).await?;
        let client = client_anew(args, address)?;
        if is_tls_expected_but_off(node, address, args.tls) {
            // A client that fails over connects many times.
            static NOTED: Once = Once::new();
            NOTED.call_once(|| note("an https:// address does not turn on TLS; use --tls ID"));
        }
        return Ok(client);
    }
    if has_local_board(args).await {
        return client_anew(args, LOCAL);
    }
    let cluster = args.cluster.as_ref().map(|name| name.as_str());
    let found = discover(&args.interfaces, cluster).await;
    let found = found.map_err(|failure| match args.interfaces.is_empty() {
        true => Failure::new(
            Kind::Unavailable,
            format!(
                "no board is running on this machine ({LOCAL}), and roundel {}",
                failure.what()
            ),
            "start a board with `roundel run`, or specify one with --node HOST:PORT",
        ),
        false => failure,
    })?;
    let is_named =
        |it: &&Found| args.tls.pins(&it.id) || known.iter().any(|board| board.id == it.id);
    let address = match found.iter().find(is_named) {
        Some(board) => board.address,
        None => super::rings::select(&found, args).await?,
    };
    client_anew(args, address)
}

/// Returns a client for the board at `address`, with the TLS mode and credential from the
/// arguments, or else from the stored login if that has this address.
///
/// # Errors
/// A usage error if the cluster key or the token cannot be used.
pub fn client(args: &ClientArgs, address: SocketAddr) -> Result<Client, Failure> {
    if let Some(login) = Login::load(args)?
        && let Some(board) = login.boards.iter().find(|it| it.address == address)
    {
        return login.client(*board);
    }
    client_anew(args, address)
}

fn client_anew(args: &ClientArgs, address: SocketAddr) -> Result<Client, Failure> {
    let credential = Credential::of(args)?;
    credential.admit(address, args.tls)?;
    let client = Client::new(address).with_tls(args.tls);
    Ok(client.with_credential(credential))
}

/// Resolves an IP address or a host name, with or without a port, or an HTTP or HTTPS URL.
///
/// A link-local IPv6 address needs an interface, as in `fe80::1%eth0`, unless only one fits.
///
/// # Errors
/// A usage error for invalid syntax or a missing interface; a general failure for a name that does
/// not resolve.
pub async fn resolve(text: &str) -> Result<SocketAddr, Failure> {
    let (address, zone) = look_up(text).await?;
    let address = match zone {
        Some(zone) => zone::apply(address, zone)?,
        None => scope::complete(address, None),
    };
    match scope::is_missing(address) {
        true => Err(zone::missing(address)),
        false => Ok(address),
    }
}

/// Resolves an address as [`resolve`] does, for the board at `board` to connect to. A board on
/// another machine has other interfaces, and chooses one itself.
pub(crate) async fn resolve_for(text: &str, board: SocketAddr) -> Result<SocketAddr, Failure> {
    let is_here = board.ip().to_canonical().is_loopback() || scope::of_own(board.ip()).is_some();
    match look_up(text).await? {
        (address, _) if !is_here => Ok(scope::with(address, 0)),
        (address, Some(zone)) => zone::apply(address, zone),
        (address, None) => Ok(address),
    }
}

/// Returns the address, and the text after the `%` of an IPv6 one.
pub(crate) async fn look_up(text: &str) -> Result<(SocketAddr, Option<&str>), Failure> {
    let (host, port) = split(text)?;
    let (host, zone) = split_zone(host);
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok((SocketAddr::new(ip, port), zone));
    }
    let unknown = |why: String| {
        Failure::new(
            Kind::Failed,
            format!("cannot resolve the host name '{host}'{why}"),
            "use the board's IP address; `roundel search` lists the boards on the LAN",
        )
        .transient()
    };
    let mut addresses = tokio::net::lookup_host((host, port))
        .await
        .map_err(|error| unknown(format!(": {error}")))?;
    let address = addresses.next().ok_or_else(|| unknown(String::new()))?;
    Ok((address, None))
}

fn split_zone(host: &str) -> (&str, Option<&str>) {
    let parts = host.split_once('%');
    parts.map_or((host, None), |(host, zone)| (host, Some(zone)))
}

/// Returns whether a host is an IPv6 address, with or without an interface.
fn is_ipv6(host: &str) -> bool {
    let (ip, zone) = split_zone(host);
    let is_name = |it: &str| !it.is_empty() && !it.contains([':', '%', '[', ']', ' ']);
    ip.parse::<Ipv6Addr>().is_ok() && zone.is_none_or(is_name)
}

/// Returns whether `node` is an HTTPS URL of another machine although no board is pinned. The
/// scheme alone cannot turn TLS on, because a board's certificate is verified by its id.
fn is_tls_expected_but_off(node: &str, address: SocketAddr, tls: Tls) -> bool {
    let is_https = strip_scheme(node.trim(), "https://").is_some();
    is_https && tls == Tls::Off && !address.ip().to_canonical().is_loopback()
}

fn strip_scheme<'a>(text: &'a str, scheme: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(scheme.len())?;
    start.eq_ignore_ascii_case(scheme).then_some(rest)
}

/// Returns the host and port of a URL. The scheme is optional, because browsers hide it.
fn authority(url: &str) -> &str {
    let url = url.trim();
    let rest = strip_scheme(url, "http://").or_else(|| strip_scheme(url, "https://"));
    let rest = rest.unwrap_or(url);
    rest.split(['/', '?', '#']).next().unwrap_or(rest)
}

/// Splits host and port. A missing port is the default port, also in a URL: a board's port 80 only
/// redirects browsers.
fn split(text: &str) -> Result<(&str, u16), Failure> {
    let refused = || {
        Failure::usage(
            format!("'{text}' is not a valid board address"),
            "use a host, HOST:PORT or a URL, such as kitchen.local, 192.168.1.20:38400, \
             [fe80::1%eth0]:38400 or http://192.168.1.20:38400",
        )
    };
    let text = authority(text);
    if is_ipv6(text) {
        return Ok((text, PORT_DEFAULT));
    }
    let (host, port) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, "")) => (host, None),
        Some((host, rest)) => (host, Some(rest.strip_prefix(':').ok_or_else(refused)?)),
        // The name of an interface has no colon, so a port may follow it without brackets.
        None if text.contains('%') => {
            let (host, port) = text.rsplit_once(':').ok_or_else(refused)?;
            (host, Some(port))
        }
        None => match text.split_once(':') {
            Some((host, port)) => (host, Some(port)),
            None => (text, None),
        },
    };
    let legal = |c: char| c.is_ascii_alphanumeric() || "-._:".contains(c);
    if host.is_empty() || !(host.chars().all(legal) || is_ipv6(host)) {
        return Err(refused());
    }
    let port = match port {
        Some(port) => port.parse().ok().filter(|p| *p != 0).ok_or_else(refused)?,
        None => PORT_DEFAULT,
    };
    Ok((host, port))
}

/// Searches for boards over SSDP on `interfaces`, or as the system routes if that is empty.
///
/// All verbs that search for boards use this function. Each board is listed once.
///
/// # Errors
/// Fails if an interface cannot be used.
pub async fn discover(interfaces: &[String], cluster: Option<&str>) -> Result<Vec<Found>, Failure> {
    let result = search_with_scopes(interfaces, &Target::urn(RING_NODE), SEARCH_TIME).await;
    let replies = result.map_err(|error| {
        Failure::new(
            Kind::Failed,
            format!("cannot search the LAN: {error}"),
            "specify a board with --node HOST:PORT, or check the network with `roundel doctor`",
        )
        .transient()
    })?;
    let mut boards: BTreeMap<(String, Id), Found> = BTreeMap::new();
    for (reply, address) in replies {
        let (Some(cluster), Some(id)) = (reply.vendor.cluster, reply.vendor.node) else {
            continue;
        };
        let found = Found {
            id,
            cluster: cluster.to_string(),
            address,
        };
        boards.entry((found.cluster.clone(), id)).or_insert(found);
    }
    let wanted = |board: &Found| cluster.is_none_or(|cluster| board.cluster == cluster);
    Ok(boards.into_values().filter(wanted).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(cluster: &str, last: u8) -> Found {
        Found {
            id: Id::of(&[last]),
            cluster: cluster.to_owned(),
            address: SocketAddr::from(([10, 0, 0, last], 38_400)),
        }
    }

    #[test]
    fn any_board_of_a_single_cluster_is_chosen() {
        let chosen = choose(&[found("home", 1), found("home", 2)]).unwrap();
        assert_eq!(chosen.to_string(), "10.0.0.1:38400");
    }

    #[test]
    fn boards_of_two_clusters_are_listed_and_refused() {
        let refused = choose(&[found("home", 1), found("lab", 2), found("home", 3)]).unwrap_err();
        assert_eq!(refused.exit_code(), 1);
        assert!(refused.what().contains("home (at 10.0.0.1:38400)"));
        assert!(refused.what().contains("lab (at 10.0.0.2:38400)"));
    }

    #[test]
    fn no_board_found_is_unavailable() {
        assert_eq!(choose(&[]).unwrap_err().exit_code(), 4);
    }

    #[test]
    fn a_port_may_be_left_out() {
        assert_eq!(split("10.0.0.1").unwrap(), ("10.0.0.1", 38_400));
        assert_eq!(split("kitchen.local:5").unwrap(), ("kitchen.local", 5));
        assert_eq!(split("::1").unwrap(), ("::1", 38_400));
        assert_eq!(split("[::1]").unwrap(), ("::1", 38_400));
        assert_eq!(split("[::1]:7").unwrap(), ("::1", 7));
    }

    #[test]
    fn ipv6_address_may_name_an_interface() {
        for (text, host, port) in [
            ("fe80::1%eth0", "fe80::1%eth0", 38_400),
            ("fe80::1%eth0:7", "fe80::1%eth0", 7),
            ("[fe80::1%eth0.5]", "fe80::1%eth0.5", 38_400),
            ("[fe80::1%2]:7", "fe80::1%2", 7),
            ("http://[fe80::1%25eth0]:7/a%20b", "fe80::1%25eth0", 7),
        ] {
            assert_eq!(split(text).unwrap(), (host, port), "{text}");
        }
    }

    #[test]
    fn url_is_reduced_to_host_and_port() {
        for (url, host, port) in [
            ("http://10.0.0.1:38401", "10.0.0.1", 38_401),
            ("HTTPS://a.local:5/presentation?x=1:2#keys", "a.local", 5),
            ("http://roundel.local/", "roundel.local", 38_400),
            (" 10.0.0.1:5/presentation\n", "10.0.0.1", 5),
            ("http://[::1]:7/", "::1", 7),
        ] {
            assert_eq!(split(url).unwrap(), (host, port), "{url}");
        }
    }

    #[test]
    fn https_url_of_another_machine_without_a_pin_is_noted() {
        let (remote, local) = (found("a", 1).address, ([127, 0, 0, 1], 5).into());
        assert!(is_tls_expected_but_off("https://a", remote, Tls::Off));
        assert!(!is_tls_expected_but_off("http://a", remote, Tls::Off));
        assert!(!is_tls_expected_but_off("https://a", local, Tls::Off));
        assert!(!is_tls_expected_but_off("https://a", remote, Tls::Unpinned));
    }

    #[test]
    fn invalid_address_is_a_usage_error() {
        for text in [
            "",
            ":5",
            "a:",
            "a:b",
            "a:70000",
            "a:0",
            "a b:5",
            "[::1]x",
            "fe80::1%",
            "[fe80::1%]:5",
            "[fe80::1%a%b]",
            "fe80::1%eth0:x",
            "10.0.0.1%eth0",
            "a%eth0:5",
            "ftp://a:5",
            "http://",
            "http:///path",
            "http://user:password@a:5",
        ] {
            assert_eq!(split(text).unwrap_err().exit_code(), 2, "{text}");
        }
    }
}
