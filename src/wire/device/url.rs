//! The URL of a device, and references relative to it. Source: RFC 3986 §3, §5.2.
//!
//! `http` reads only the host and the port. It would refuse queries that devices expect, such as
//! `?cmd={"on":1}`, and passwords that are not ASCII.

use std::net::{Ipv4Addr, Ipv6Addr};

use http::uri::Authority;
use percent_encoding::{AsciiSet, utf8_percent_encode};

use crate::mdns::LABEL_BYTES_MAX;

/// The parsed URL of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    /// The scheme is `https`.
    pub secure: bool,
    /// A name or an address. IPv6 has no brackets here, and may end with `%` and a zone.
    pub host: String,
    /// As given, or the scheme's default.
    pub port: u16,
    /// The path with an optional query. Begins with a slash and has only visible ASCII.
    pub path: String,
}

/// Why a text is not a valid device URL. The text is never quoted, since it may hold a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// Neither `http` nor `https`.
    #[error("it must begin with http:// or https://")]
    Scheme,
    /// The host is not a valid name or address.
    #[error("its host is not a name, an IPv4 address or an IPv6 address in brackets")]
    Host,
    /// The port is not a number from 1 to 65535.
    #[error("its port is not a number from 1 to 65535")]
    Port,
    /// White space or a control character.
    #[error("it has a space or a control character; write a space as %20")]
    Character,
    /// The URL has a fragment.
    #[error("the part after '#' is never sent; leave it out, or write the '#' as %23")]
    Fragment,
}

impl Url {
    /// Reads `http[s]://HOST[:PORT][/PATH][?QUERY]`. Credentials and a fragment are dropped.
    ///
    /// # Errors
    /// [`UrlError`], but never [`UrlError::Fragment`].
    pub fn parse(text: &str) -> Result<Self, UrlError> {
        let (scheme, rest) = text.split_once("://").ok_or(UrlError::Scheme)?;
        let secure = match scheme.to_ascii_lowercase().as_str() {
            "http" => false,
            "https" => true,
            _ => return Err(UrlError::Scheme),
        };
        let rest = checked_without_fragment(rest)?;
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let authority = authority.rsplit('@').next().unwrap_or_default();
        let authority = Authority::try_from(authority).map_err(|_| {
            let host = authority.rsplit_once(':').and_then(|it| checked_host(it.0));
            host.map_or(UrlError::Host, |_| UrlError::Port)
        })?;
        let host = checked_host(authority.host()).ok_or(UrlError::Host)?;
        let port = match &authority.as_str()[authority.host().len()..] {
            "" | ":" => Some(default_port(secure)),
            rest if rest.starts_with(':') && !rest.contains('+') => authority.port_u16(),
            _ => None,
        };
        let port = port.filter(|it| *it != 0).ok_or(UrlError::Port)?;
        let slash = if path.starts_with('/') { "" } else { "/" };
        Ok(Url {
            secure,
            host,
            port,
            path: format!("{slash}{}", escape_non_ascii(path)),
        })
    }

    /// Parses a URL for a new device definition. Also refuses likely mistakes: a fragment, and a
    /// numeric host that is not an IPv4 address.
    ///
    /// # Errors
    /// [`UrlError`].
    pub fn parse_strict(text: &str) -> Result<Self, UrlError> {
        // First, because a '#' in a password cuts the URL off before its host.
        if text.contains('#') {
            return Err(UrlError::Fragment);
        }
        let url = Url::parse(text)?;
        let is_numeric = url.host.bytes().all(|b| b.is_ascii_digit() || b == b'.');
        if is_numeric && url.host.parse::<Ipv4Addr>().is_err() {
            return Err(UrlError::Host);
        }
        Ok(url)
    }

    /// Resolves a reference: a whole URL, or a path that is absolute or relative to this one.
    ///
    /// # Errors
    /// [`UrlError`].
    pub fn join(&self, reference: &str) -> Result<Url, UrlError> {
        let first_segment = reference.split(['/', '?']).next().unwrap_or_default();
        if reference[first_segment.len()..].starts_with("//") {
            match first_segment {
                "" if self.secure => return Url::parse(&format!("https:{reference}")),
                "" => return Url::parse(&format!("http:{reference}")),
                scheme if scheme.ends_with(':') => return Url::parse(reference),
                _ => {}
            }
        }
        let reference = escape_non_ascii(checked_without_fragment(reference)?);
        let (own, _) = split_query(&self.path);
        let path = match reference.chars().next() {
            None => return Ok(self.clone()),
            Some('/') => reference,
            Some('?') => format!("{own}{reference}"),
            Some(_) => {
                let directory = own.rfind('/').map_or("/", |at| &own[..=at]);
                format!("{directory}{reference}")
            }
        };
        Ok(Url {
            path: without_dot_segments(&path),
            ..self.clone()
        })
    }

    /// The host without the zone of an IPv6 address, which means nothing to other machines.
    pub fn host_name(&self) -> &str {
        self.host.split('%').next().unwrap_or_default()
    }

    /// The value of the header `Host`.
    pub fn authority(&self) -> String {
        let host = match self.host.contains(':') {
            true => format!("[{}]", self.host_name()),
            false => self.host.clone(),
        };
        match self.port == default_port(self.secure) {
            true => host,
            false => format!("{host}:{}", self.port),
        }
    }
}

fn default_port(secure: bool) -> u16 {
    if secure { 443 } else { 80 }
}

/// Strips the fragment. Refuses text with white space or control characters.
fn checked_without_fragment(text: &str) -> Result<&str, UrlError> {
    match text.chars().any(|c| c.is_whitespace() || c.is_control()) {
        true => Err(UrlError::Character),
        false => Ok(text.split('#').next().unwrap_or_default()),
    }
}

/// Returns a valid host, without its brackets.
fn checked_host(host: &str) -> Option<String> {
    let is_label = |label: &str| {
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        (1..=LABEL_BYTES_MAX).contains(&label.len()) && label.bytes().all(fits)
    };
    let Some(bracketed) = host.strip_prefix('[') else {
        let mut labels = host.strip_suffix('.').unwrap_or(host).split('.');
        return labels.all(is_label).then(|| host.to_owned());
    };
    // RFC 6874 writes the zone after "%25"; people also write it after "%".
    let host = bracketed.strip_suffix(']')?.replacen("%25", "%", 1);
    let (address, zone) = host.split_once('%').unwrap_or((&host, "0"));
    (address.parse::<Ipv6Addr>().is_ok() && zone.split('.').all(is_label)).then_some(host)
}

/// Splits a target into its path and its query.
pub(super) fn split_query(text: &str) -> (&str, Option<&str>) {
    let parts = text.split_once('?');
    parts.map_or((text, None), |(path, query)| (path, Some(query)))
}

/// Percent-encodes what is not ASCII, and leaves the rest as its author wrote it.
fn escape_non_ascii(text: &str) -> String {
    utf8_percent_encode(text, &AsciiSet::EMPTY).collect()
}

fn without_dot_segments(target: &str) -> String {
    let (path, _) = split_query(target);
    let mut segments = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    if path.ends_with("/.") || path.ends_with("/..") {
        segments.push("");
    }
    format!("/{}{}", segments.join("/"), &target[path.len()..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_with_their_host_header() {
        for (text, host, authority, path) in [
            ("http://lamp", "lamp", "lamp", "/"),
            ("https://hub.:443?a=1", "hub.", "hub.", "/?a=1"),
            (
                "http://10.0.0.2:81/bü",
                "10.0.0.2",
                "10.0.0.2:81",
                "/b%C3%BC",
            ),
            ("http://[fe80::1%25eth0]/", "fe80::1%eth0", "[fe80::1]", "/"),
            (
                r#"http://me:ü@lamp/?{"a":1}"#,
                "lamp",
                "lamp",
                r#"/?{"a":1}"#,
            ),
            ("http://[::1]:81/?a=[1]", "::1", "[::1]:81", "/?a=[1]"),
        ] {
            let url = Url::parse_strict(text).unwrap();
            let read = (url.host.as_str(), url.authority(), url.path.as_str());
            assert_eq!(read, (host, authority.to_owned(), path));
        }
    }

    #[test]
    fn invalid_url_is_refused_with_the_right_error() {
        for (text, error) in [
            ("lamp", UrlError::Scheme),
            ("ftp://lamp/", UrlError::Scheme),
            ("http://", UrlError::Host),
            ("http:///lamp", UrlError::Host),
            ("http://a..b/", UrlError::Host),
            ("http://192.168.1.300/", UrlError::Host),
            ("http://192.168.1/", UrlError::Host),
            ("http://[lamp]/", UrlError::Host),
            ("http://küche/", UrlError::Host),
            ("http://fe80::1/", UrlError::Host),
            ("http://lamp:99999/", UrlError::Port),
            ("http://lamp:8o/", UrlError::Port),
            ("http://lamp:0/", UrlError::Port),
            ("http://lamp:+80/", UrlError::Port),
            ("http://lamp/a b", UrlError::Character),
            ("http://lamp/\n", UrlError::Character),
            ("http://lamp/?key=a#b", UrlError::Fragment),
            ("http://me:a#b@lamp/", UrlError::Fragment),
        ] {
            assert_eq!(Url::parse_strict(text), Err(error), "{text}");
        }
        assert_eq!(Url::parse("http://lamp/a#b").unwrap().path, "/a");
    }

    #[test]
    fn references_are_resolved() {
        let base = Url::parse("http://tv:81/desc/root.xml?x").unwrap();
        for (reference, resolved) in [
            ("control", "http://tv:81/desc/control"),
            ("/control?a=/../b", "http://tv:81/control?a=/../b"),
            ("./a/../../../b/.", "http://tv:81/b/"),
            (
                "_urn:x:Sound_control",
                "http://tv:81/desc/_urn:x:Sound_control",
            ),
            ("?y", "http://tv:81/desc/root.xml?y"),
            ("//tv:82/c", "http://tv:82/c"),
            ("https://other/c", "https://other/c"),
        ] {
            assert_eq!(base.join(reference), Url::parse(resolved), "{reference}");
        }
        assert_eq!(base.join("/c\r\nX: 1"), Err(UrlError::Character));
    }
}
