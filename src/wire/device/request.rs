//! A request to a device, written byte for byte as its author gave it. Source: RFC 9112 §3, §6.
//!
//! Header names keep their order and their letter case, since small servers compare them exactly.

use percent_encoding::{AsciiSet, utf8_percent_encode};

use super::url::split_query;
use super::{BODY_BYTES_MAX, is_token_byte};
use crate::form::encode_parameter;
use crate::percent::{RESERVED, completes_escape};

/// Largest total size of the method, the target and the headers, in bytes.
const HEAD_BYTES_MAX: usize = 64 * 1_024;

/// A validated HTTP request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    method: String,
    target: String,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
}

/// Why a request cannot be written. Values are never quoted, since they may be secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The method is not a token.
    #[error("'method' must be one word, like GET or POST")]
    Method,
    /// The path has a dot segment, and could escape from the device's configured path.
    #[error("a path must not contain '..' or '.'")]
    Climbs,
    /// A whole URL in place of a path.
    #[error(
        "'path' must be relative to the device's url, not a URL; register another host with \
         set_device"
    )]
    WholeUrl,
    /// The target lacks the leading slash, or has a byte that is not visible ASCII.
    #[error("its path has a space or a control character")]
    Target,
    /// A header name is not a token.
    #[error("a header name must be one word, like Content-Type")]
    HeaderName,
    /// The value of the header of this name has a control character.
    #[error("header '{0}' has a line break or another control character")]
    HeaderValue(String),
    /// The named part, head or body, is too large.
    #[error("its {0} has more than 64 KiB")]
    TooLarge(&'static str),
}

impl Request {
    /// Validates a request. Converts the method to upper case, and drops `Content-Length` and
    /// `Transfer-Encoding`, because the length is always computed here.
    ///
    /// # Errors
    /// [`RequestError`].
    pub fn new(
        method: &str,
        target: String,
        mut headers: Vec<(String, String)>,
        body: Vec<u8>,
    ) -> Result<Self, RequestError> {
        let is_token = |text: &str| !text.is_empty() && text.bytes().all(is_token_byte);
        let header_bytes = headers.iter().map(|it| it.0.len() + it.1.len() + 4);
        if method.len() + target.len() + header_bytes.sum::<usize>() > HEAD_BYTES_MAX {
            return Err(RequestError::TooLarge("head"));
        }
        if body.len() > BODY_BYTES_MAX {
            return Err(RequestError::TooLarge("body"));
        }
        if !is_token(method) {
            return Err(RequestError::Method);
        }
        if !target.starts_with('/') || !target.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(RequestError::Target);
        }
        for (name, value) in &headers {
            if !is_token(name) {
                return Err(RequestError::HeaderName);
            }
            if value.bytes().any(|b| b.is_ascii_control() && b != b'\t') {
                return Err(RequestError::HeaderValue(name.clone()));
            }
        }
        headers.retain(|(name, _)| {
            !name.eq_ignore_ascii_case("content-length")
                && !name.eq_ignore_ascii_case("transfer-encoding")
        });
        Ok(Request {
            method: method.to_ascii_uppercase(),
            target,
            headers,
            body,
        })
    }

    /// The method, in upper case.
    pub fn method(&self) -> &str {
        &self.method
    }

    /// The path and the query.
    pub fn target(&self) -> &str {
        &self.target
    }

    /// The bytes to send. `authority` is the value of `Host`, unless the request has that header.
    pub fn emit(&self, authority: &str, authorization: Option<&str>) -> Vec<u8> {
        let mut head = format!("{} {} HTTP/1.1\r\n", self.method, self.target);
        let mut push = |name: &str, value: &str| head.push_str(&format!("{name}: {value}\r\n"));
        let mut names = self.headers.iter().map(|(name, _)| name);
        if !names.any(|name| name.eq_ignore_ascii_case("host")) {
            push("Host", authority);
        }
        for (name, value) in &self.headers {
            push(name, value);
        }
        if let Some(value) = authorization {
            push("Authorization", value);
        }
        // Send the length of an empty body too: some servers answer a POST without it with 411.
        if !self.body.is_empty() || !matches!(self.method(), "GET" | "HEAD") {
            push("Content-Length", &self.body.len().to_string());
        }
        [head.as_bytes(), b"\r\n", &self.body].concat()
    }
}

/// Builds the request target for `path` and `query`. The target is always below `listed`, the path
/// of the device's configured URL, and keeps its query, so that devices can share a host.
///
/// # Errors
/// [`RequestError::Climbs`], [`RequestError::WholeUrl`].
pub fn target(
    listed: &str,
    path: &str,
    query: &[(String, String)],
) -> Result<String, RequestError> {
    let (path, own_query) = split_query(path);
    let (listed, listed_query) = split_query(listed);
    if has_dot_segment(path) {
        return Err(RequestError::Climbs);
    }
    let scheme = path.split_once("://").map(|it| it.0.to_ascii_lowercase());
    if matches!(scheme.as_deref(), Some("http" | "https")) {
        return Err(RequestError::WholeUrl);
    }
    let mut target = listed.to_owned();
    if !path.is_empty() {
        target.truncate(listed.trim_end_matches('/').len());
        target.push('/');
        target.push_str(&escape(path.trim_start_matches('/')));
    }
    let pairs = query.iter().map(|(name, value)| {
        let (name, value) = (encode_parameter(name), encode_parameter(value));
        format!("{name}={value}")
    });
    let own_query = own_query.map(escape);
    let listed_query = listed_query.map(str::to_owned).into_iter();
    let query: Vec<_> = listed_query.chain(own_query).chain(pairs).collect();
    if !query.is_empty() {
        target.push('?');
        target.push_str(&query.join("&"));
    }
    Ok(target)
}

/// Whether the path has a dot segment once a server has decoded it.
fn has_dot_segment(path: &str) -> bool {
    let path = path.to_ascii_lowercase().replace("%2e", ".");
    let path = path.replace("%2f", "/").replace("%5c", "/");
    path.split(['/', '\\', ';'])
        .any(|part| matches!(part, "." | ".."))
}

/// Percent-encodes what a target may not contain (RFC 3986 §3.4), and keeps existing escapes.
fn escape(text: &str) -> String {
    const ILLEGAL: AsciiSet = {
        let (mut set, mut legal) = (RESERVED.remove(b'%'), b"/?!$&'()*+,;=:@".as_slice());
        while let [first, rest @ ..] = legal {
            (set, legal) = (set.remove(*first), rest);
        }
        set
    };
    let mut escaped = String::new();
    for (index, piece) in text.split('%').enumerate() {
        if index > 0 {
            escaped += if completes_escape(piece) { "%" } else { "%25" };
        }
        escaped.extend(utf8_percent_encode(piece, &ILLEGAL));
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        let pairs = pairs.iter();
        pairs.map(|&(a, b)| (a.into(), b.into())).collect()
    }

    #[test]
    fn a_request_stays_below_the_configured_url() {
        let lamp = "/relay/0";
        let on = pairs(&[("turn", "on")]);
        assert_eq!(target(lamp, "", &on).unwrap(), "/relay/0?turn=on");
        assert_eq!(target(lamp, "/status", &[]).unwrap(), "/relay/0/status");
        assert_eq!(target("/", "", &[]).unwrap(), "/");
        assert_eq!(target("/", "50%/%41", &[]).unwrap(), "/50%25/%41");
        let odd = target("/", "a b\r\nX: 1", &pairs(&[("q", "ü&%41")])).unwrap();
        assert_eq!(odd, "/a%20b%0D%0AX:%201?q=%C3%BC%26%2541");
        for path in ["../1", "%2e%2E/1", ".%2e%2f1", "..\\1", "..;/1"] {
            assert_eq!(target(lamp, path, &[]), Err(RequestError::Climbs), "{path}");
        }
        assert_eq!(target("/", "http://a/", &[]), Err(RequestError::WholeUrl));
    }

    #[test]
    fn a_configured_url_keeps_its_query_and_trailing_slash() {
        let phone = "/message?token=a%2Bb";
        assert_eq!(target(phone, "", &[]).unwrap(), phone);
        let more = target(phone, "new?x=1", &pairs(&[("y", "2")])).unwrap();
        assert_eq!(more, "/message/new?token=a%2Bb&x=1&y=2");
        assert_eq!(target("/hook/", "", &[]).unwrap(), "/hook/");
    }

    #[test]
    fn header_injection_is_refused() {
        let new = |method, target: &str, header| {
            Request::new(method, target.into(), pairs(&[header]), Vec::new()).unwrap_err()
        };
        assert_eq!(new("GET /", "/", ("A", "b")), RequestError::Method);
        assert_eq!(new("GET", "/\r\n", ("A", "b")), RequestError::Target);
        assert_eq!(new("GET", "/", ("A:", "b")), RequestError::HeaderName);
        let value = RequestError::HeaderValue("A".into());
        assert_eq!(new("GET", "/", ("A", "b\nC: d")), value);
    }
}
