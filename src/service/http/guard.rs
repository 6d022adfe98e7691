//! Checks the head of a request before its body is read.
//!
//! The checks refuse a missing or foreign Host (DNS rebinding), a cross-site Origin without a
//! token, a content type that a web page can send without a preflight, and unsupported encodings.
//! Every refusal has a status and a reason; `route` turns it into a JSON body.
//!
//! Source: RFC 9110 §7.2, §15.5.20 (421); RFC 6454 §7 (Origin); RFC 9112 §3.2.

use std::net::IpAddr;

use roundel_wire::mdns::LABEL_BYTES_MAX;

use super::notation::Notation;
use crate::exchange::{Fields, Request};
use crate::principal::{Refusal, refuse};
use crate::{Environment, Service};

/// Checks target, Host and Origin. Returns the header fields.
pub fn check_head<'r>(service: &Service, request: &'r Request) -> Result<&'r Fields, Refusal> {
    check_head_for(request, &|host| {
        is_own_host(service.env(), request.local.ip(), host) || is_certified(service, host)
    })
}

/// Returns whether `host` is the ring's address, or a name of the imported certificate.
pub fn is_certified(service: &Service, host: &str) -> bool {
    let (imported, host) = (service.imported_certificate(), without_port(host));
    imported.for_host(host).is_some() || service.failover_state().is_ring_address(host)
}

pub fn check_head_for<'r>(
    request: &'r Request,
    is_own: &dyn Fn(&str) -> bool,
) -> Result<&'r Fields, Refusal> {
    let fields = match &request.fields {
        Ok(fields) => fields,
        Err(error) => return refuse(400, error.to_string()),
    };
    if !request.target.starts_with('/') {
        return refuse(400, "the request target must start with /; send a path");
    }
    match &fields.host {
        None if request.minor >= 1 => {
            return refuse(400, "an HTTP/1.1 request needs a Host header; add it");
        }
        Some(host) if !is_own(host) => {
            let shown: String = host.chars().take(64).collect();
            return refuse(
                421,
                format!(
                    "this board does not answer to '{shown}'; use its address, or add the name \
                        to `hosts` in its configuration"
                ),
            );
        }
        _ => {}
    }
    if let Some(origin) = &fields.origin {
        let scheme = if request.secure {
            "https://"
        } else {
            "http://"
        };
        let same = fields.host.as_ref().is_some_and(|host| {
            origin
                .strip_prefix(scheme)
                .is_some_and(|site| site.eq_ignore_ascii_case(host))
        });
        if !same && !super::origin::admits_any(request, fields) {
            return refuse(
                403,
                "pages of other sites may call only /rpc, /jsonrpc and /kv, with a token; use \
                 https:// and send Authorization: Bearer TOKEN",
            );
        }
    }
    Ok(fields)
}

/// Checks that the body is declared as JSON.
pub fn check_json(fields: &Fields) -> Result<(), Refusal> {
    const USE_JSON: &str = "send Content-Type: application/json";
    let Some(content_type) = &fields.content_type else {
        return refuse(415, format!("the body has no content type; {USE_JSON}"));
    };
    if content_type == "application/json" {
        return check_uncompressed(fields);
    }
    let mut parts = content_type.split(';').map(str::trim);
    let kind = parts.next().unwrap_or_default().to_ascii_lowercase();
    if !matches!(kind.as_str(), "application/json" | "application/json-rpc") {
        let shown: String = kind.chars().take(64).collect();
        return refuse(
            415,
            format!("content type '{shown}' is not supported; {USE_JSON}"),
        );
    }
    check_utf8(fields, parts)
}

/// Checks that the body is declared as a JSON-RPC document, and returns its notation.
pub(super) fn check_document(fields: &Fields) -> Result<Notation, Refusal> {
    let notation = Notation::of_body(fields);
    match notation {
        Notation::Json => check_json(fields)?,
        Notation::Bson => check_uncompressed(fields)?,
    }
    Ok(notation)
}

/// Checks that the body is declared as XML.
pub fn check_xml(fields: &Fields) -> Result<(), Refusal> {
    const USE_XML: &str = "send Content-Type: text/xml; charset=\"utf-8\"";
    let mut parts = fields.content_type.iter().flat_map(|text| text.split(';'));
    let kind = parts.next().unwrap_or_default().trim();
    if !kind.eq_ignore_ascii_case("text/xml") {
        let shown: String = kind.chars().take(64).collect();
        return refuse(
            415,
            format!("content type '{shown}' is not valid for SOAP; {USE_XML}"),
        );
    }
    check_utf8(fields, parts.map(str::trim))
}

/// Checks that a body of any content type is not compressed, and declares no charset but UTF-8.
pub(super) fn check_encoding(fields: &Fields) -> Result<(), Refusal> {
    let parts = fields.content_type.iter().flat_map(|text| text.split(';'));
    check_utf8(fields, parts.skip(1))
}

/// Checks that the content type's parameters declare UTF-8, and that the body is not compressed.
fn check_utf8<'a>(
    fields: &Fields,
    mut parameters: impl Iterator<Item = &'a str>,
) -> Result<(), Refusal> {
    let charset = parameters.find_map(|part| {
        let (name, value) = part.split_once('=')?;
        (name.trim().eq_ignore_ascii_case("charset")).then(|| value.trim().trim_matches('"'))
    });
    if charset.is_some_and(|charset| !charset.eq_ignore_ascii_case("utf-8")) {
        return refuse(415, "only UTF-8 is supported; send charset=utf-8 or none");
    }
    check_uncompressed(fields)
}

/// Checks that the body is not compressed.
fn check_uncompressed(fields: &Fields) -> Result<(), Refusal> {
    match &fields.content_encoding {
        Some(coding) if !coding.eq_ignore_ascii_case("identity") => refuse(
            415,
            "compressed bodies are not supported; send the body uncompressed",
        ),
        _ => Ok(()),
    }
}

/// Returns whether `host` names this board: one of its addresses, `localhost`, a name in its
/// certificate, or such a name after an mDNS conflict. The port is ignored, since it may be a
/// tunnel's.
pub fn is_own_host(env: &Environment, local: IpAddr, host: &str) -> bool {
    let name = without_port(host);
    let name = name.strip_suffix('.').unwrap_or(name);
    let literal = name.split('%').next().unwrap_or_default();
    if let Ok(ip) = literal.parse::<IpAddr>() {
        let ip = ip.to_canonical();
        return ip.is_loopback()
            || ip == local.to_canonical()
            || ip == env.endpoint.ip().to_canonical();
    }
    let is = |known: &str| name.eq_ignore_ascii_case(known.strip_suffix('.').unwrap_or(known));
    let mut hosts = env.hosts.iter();
    is("localhost")
        || is(env.name.as_str())
        || hosts.any(|known| is(known) || is_renumbered(name, known))
}

/// Returns whether an mDNS responder may have renamed `known` to `name` after a conflict (RFC 6762
/// §9). `pi.local` becomes `pi-2.local`, or `pi7.local` under systemd-resolved; a trailing number
/// is replaced or extended, and a long label is truncated.
///
/// Avahi does not report which number it took, so all are accepted. That does not enable DNS
/// rebinding: only hosts on the link answer for `.local`, and they can forge `known` just as well.
fn is_renumbered(name: &str, known: &str) -> bool {
    fn local_label(name: &str) -> Option<&str> {
        let (label, domain) = name.split_once('.')?;
        let domain = domain.strip_suffix('.').unwrap_or(domain);
        domain.eq_ignore_ascii_case("local").then_some(label)
    }
    fn without_number(label: &str) -> Option<&str> {
        let stem = label.trim_end_matches(|c: char| c.is_ascii_digit());
        (stem.len() < label.len()).then(|| stem.strip_suffix('-').unwrap_or(stem))
    }
    let Some((label, known)) = local_label(name).zip(local_label(known)) else {
        return false;
    };
    let Some(stem) = without_number(label).filter(|stem| !stem.is_empty()) else {
        return false;
    };
    let is_full = label.len() == LABEL_BYTES_MAX;
    let cut = known.get(..stem.len()).filter(|_| is_full);
    let mut stems = [Some(known), without_number(known), cut]
        .into_iter()
        .flatten();
    stems.any(|it| it.eq_ignore_ascii_case(stem))
}

/// Returns the host part of `host`, `host:port`, `[v6]` or `[v6]:port`.
pub fn without_port(host: &str) -> &str {
    if let Some(rest) = host.strip_prefix('[') {
        return match rest.split_once(']') {
            Some((address, "")) => address,
            Some((address, port)) if is_port(port.strip_prefix(':')) => address,
            _ => "",
        };
    }
    match host.split_once(':') {
        None => host,
        Some((name, port)) if is_port(Some(port)) => name,
        Some(_) => "",
    }
}

fn is_port(text: Option<&str>) -> bool {
    text.is_some_and(|text| text.len() <= 5 && text.bytes().all(|b| b.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_stripped_from_host() {
        for (host, name) in [
            ("a", "a"),
            ("a:80", "a"),
            ("a:", "a"),
            ("[::1]", "::1"),
            ("[::1]:80", "::1"),
            ("[::1]80", ""),
            ("a:80:90", ""),
            ("a:http", ""),
            ("user@a:80", "user@a"),
        ] {
            assert_eq!(without_port(host), name, "{host}");
        }
    }

    #[test]
    fn only_local_names_may_be_renumbered() {
        let long = |bytes: usize, end: &str| format!("{}{end}.local", "a".repeat(bytes));
        for (name, known, expected) in [
            ("pi-2.local", "pi.local", true),
            ("PI-17.Local", "pi.local.", true),
            ("pi7.local", "pi.local", true),
            ("pi4-2.local", "pi4.local", true),
            ("pi-4.local", "pi-3.local", true),
            ("pi-3-2.local", "pi-3.local", true),
            (&long(61, "-2"), &long(63, ""), true),
            (&long(60, "-2"), &long(63, ""), false),
            ("pi-.local", "pi.local", false),
            ("pi-x2.local", "pi.local", false),
            ("p-2.local", "pi.local", false),
            ("2.local", "1.local", false),
            ("pi-2.local.evil.example", "pi.local", false),
            ("pi-2.evil.local", "pi.local", false),
            ("pi-2.example", "pi.example", false),
            ("pi-2.local", "pi.example", false),
            ("pi-2", "pi", false),
        ] {
            assert_eq!(is_renumbered(name, known), expected, "{name} of {known}");
        }
    }

    #[test]
    fn body_must_be_declared_as_utf8_json() {
        let with = |content_type: &str| Fields {
            content_type: Some(content_type.into()),
            ..Fields::default()
        };
        for good in [
            "application/json",
            "Application/JSON; charset=UTF-8",
            "application/json-rpc;charset=\"utf-8\"",
        ] {
            assert_eq!(check_json(&with(good)), Ok(()), "{good}");
        }
        for bad in [
            "text/plain",
            "application/bson",
            "application/x-www-form-urlencoded",
            "application/json; charset=latin1",
            "",
        ] {
            assert_eq!(check_json(&with(bad)).unwrap_err().status, 415, "{bad}");
        }
        assert_eq!(check_json(&Fields::default()).unwrap_err().status, 415);
        let gzip = Fields {
            content_encoding: Some("gzip".into()),
            ..with("application/json")
        };
        assert_eq!(check_json(&gzip).unwrap_err().status, 415);
    }
}
