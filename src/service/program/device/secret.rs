//! Finds a device's secrets, and hides them from the scripts that use it.
//!
//! Requests that ask a server to reflect or forward them are refused. A server may still quote a
//! request, in a redirect or an error page, so the secrets are also replaced in every response.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use super::Exchange;
use super::credential::is_public_header;
use super::mask::{self, Parts};
use crate::Failure;
use crate::method::Outcome;
use crate::program::Device;
use crate::program::define::HIDDEN;

/// Methods that return the request itself, or open a tunnel (RFC 9110 §9.3.6, §9.3.8).
const REFLECTING_METHODS: [&str; 3] = ["TRACE", "TRACK", "CONNECT"];
/// Name prefixes of headers that change where a request goes or how it is framed.
const ROUTING_HEADERS: [&str; 11] = [
    "forwarded",
    "x-forwarded-",
    "x-original-",
    "x-rewrite-",
    "x-host",
    "x-http-host",
    "x-http-destination",
    "proxy",
    "max-forwards",
    "transfer-encoding",
    "upgrade",
];
/// Substrings of the names of parameters that hold a secret.
const SECRET_NAMES: [&str; 7] = ["auth", "token", "key", "secret", "pass", "pw", "sig"];
/// The minimum length of a secret that is replaced. Shorter text occurs in responses by chance.
const SECRET_BYTES_MIN: usize = 4;

/// Refuses a request that could make the device reveal its headers or send them elsewhere.
///
/// # Errors
/// -32602, with the method or the header.
pub(super) fn check(exchange: &Exchange) -> Result<(), Failure> {
    let refuse = |what: String| {
        Err(Failure::params(format!(
            "{what} is not sent to devices, since it could reveal their secrets; leave it out"
        )))
    };
    // Web frameworks also take the method from a header or a parameter.
    let mut methods: Vec<String> = exchange.method.iter().cloned().collect();
    for (name, value) in exchange.headers.iter().flatten() {
        let name = name.to_ascii_lowercase().replace('_', "-");
        if let Some(start) = ROUTING_HEADERS.iter().find(|it| name.starts_with(**it)) {
            return refuse(format!("a header that starts with '{start}'"));
        }
        methods.extend(name.contains("method").then(|| value.clone()));
    }
    let parameter = exchange.query.as_ref().and_then(|it| it.get("_method"));
    methods.extend(parameter.and_then(Value::as_str).map(str::to_owned));
    let path = percent_decoded(exchange.path.as_deref().unwrap_or_default());
    methods.extend(path.split("_method=").skip(1).map(str::to_owned));
    for method in methods {
        let method = method.trim().to_ascii_uppercase();
        if let Some(it) = REFLECTING_METHODS
            .iter()
            .find(|it| method.starts_with(**it))
        {
            return refuse(format!("the method {it}"));
        }
    }
    Ok(())
}

/// Returns the values of a device's headers that may be secret.
pub(super) fn secret_headers(device: &Device) -> impl Iterator<Item = &str> {
    let headers = device.headers.iter();
    headers.filter_map(|(name, value)| (!is_public_header(name)).then_some(value.as_str()))
}

impl Device {
    /// Returns the values that give access to the device. A thief needs none for one that has none.
    pub(in crate::program) fn secrets(&self) -> Vec<String> {
        let headers = self.headers.iter().filter(|(name, value)| {
            !is_public_header(name) && (is_secret_name(name) || is_token(value))
        });
        let values = headers.map(|(_, value)| value).chain(&self.password);
        let values = values.cloned().collect();
        let Some(url) = self.url.as_deref().filter(|url| mask::url(url) != *url) else {
            return values;
        };
        // A key in the path stays the same when the device gets another address.
        let segments = Parts::of(url).path.split('/').filter(|it| is_token(it));
        let mut all = url_secrets(url, values);
        all.extend(segments.max_by_key(|it| it.len()).map(str::to_owned));
        all
    }
}

/// Adds the secrets in a URL to those that are sent with it. The address itself is one if it looks
/// generated, or if nothing else protects it. Other spellings of it give the same value.
pub(in crate::program) fn url_secrets(url: &str, mut all: Vec<String>) -> Vec<String> {
    let url = Parts::of(url);
    let (login, host) = url
        .authority
        .rsplit_once('@')
        .unwrap_or(("", url.authority));
    all.extend((!login.is_empty()).then(|| login.to_owned()));
    for pair in url.query.split(['?', '&', '#']) {
        let (name, value) = pair.split_once('=').unwrap_or_default();
        all.extend(is_secret_name(name).then(|| value.to_owned()));
    }
    let path = url.path.trim_end_matches('/');
    if all.is_empty() || is_token(path) {
        // A query beside a secret path holds options, such as a priority.
        let query = if is_token(path) { "" } else { url.query };
        all.push([host, path, query].concat().to_ascii_lowercase());
    }
    all
}

fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_NAMES.iter().any(|it| name.contains(it))
}

/// Returns the forms in which a response could quote a device's credentials.
fn credentials(device: &Device) -> Vec<String> {
    let mut all = Vec::new();
    if let (Some(user), Some(password)) = (&device.user, &device.password) {
        let pair = format!("{user}:{password}");
        all.extend([STANDARD_NO_PAD.encode(&pair), pair, password.clone()]);
        // A name like "admin" is also a word in responses, and is replaced only as a credential.
        all.push(format!("username=\"{user}\""));
        all.extend(is_token(user).then(|| user.clone()));
    }
    if let Some(pin) = &device.certificate {
        all.extend([pin.clone(), pin.replace(':', "").to_ascii_lowercase()]);
    }
    all
}

/// The text that no response of a device may show, longest first.
pub(super) struct Secrets(Vec<String>);

impl Secrets {
    pub(super) fn of(device: &Device) -> Self {
        let mut all = Vec::new();
        for value in secret_headers(device) {
            all.push(value);
            // The credentials after their scheme, and each cookie.
            all.extend(value.strip_prefix("Bearer "));
            all.extend(value.split([' ', ';', ',', '=']).filter(|it| is_token(it)));
        }
        let url = Parts::of(device.url.as_deref().unwrap_or_default());
        let path = url.path.trim_end_matches('/');
        // A short path like `/api` is a part of the links that the device returns.
        all.extend((path.len() >= 2 * SECRET_BYTES_MIN).then_some(path));
        all.extend(path.split('/').filter(|it| is_token(it)));
        for pair in url.query.split(['?', '&', '#']) {
            all.push(pair);
            let (name, value) = pair.split_once('=').unwrap_or_default();
            all.extend((is_secret_name(name) || is_token(value)).then_some(value));
        }
        let all = all
            .into_iter()
            .flat_map(|it| [it.into(), percent_decoded(it)])
            .chain(credentials(device));
        let mut all: Vec<String> = all.filter(|it| it.len() >= SECRET_BYTES_MIN).collect();
        all.sort_by(|a, b| (b.len(), b).cmp(&(a.len(), a)));
        all.dedup();
        Secrets(all)
    }

    /// Replaces the secrets in a device's response, or in the failure of a request.
    pub(super) fn redact(&self, outcome: Outcome) -> Outcome {
        if self.0.is_empty() {
            return outcome;
        }
        let json = |json: Box<RawValue>| {
            let mut value = serde_json::from_str(json.get()).unwrap_or_default();
            self.redact_value(&mut value);
            to_raw_value(&value).unwrap_or_default()
        };
        outcome.map(json).map_err(|failure| Failure {
            data: failure.data.map(json),
            ..failure
        })
    }

    fn redact_value(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.redact_text(text),
            Value::Object(members) => members.values_mut().for_each(|it| self.redact_value(it)),
            Value::Array(items) => items.iter_mut().for_each(|it| self.redact_value(it)),
            _ => {}
        }
    }

    fn redact_text(&self, mut rest: &str) -> String {
        let mut out = String::with_capacity(rest.len());
        while let Some(first) = rest.chars().next() {
            let strip = |secret: &String| secret.chars().try_fold(rest, strip_char);
            let after = self.0.iter().find_map(strip);
            let (plain, after_plain) = rest.split_at(first.len_utf8());
            out.push_str(if after.is_some() { HIDDEN } else { plain });
            rest = after.unwrap_or(after_plain);
        }
        out
    }
}

/// Returns the text after its first character if that is `wanted`: plain, or escaped as URLs, JSON
/// and HTML do it.
fn strip_char(text: &str, wanted: char) -> Option<&str> {
    if wanted.is_ascii_alphanumeric() || !text.starts_with(['%', '\\', '&']) {
        return text.strip_prefix(wanted);
    }
    let code = u32::from(wanted);
    let utf8 = wanted.to_string().into_bytes().into_iter();
    let escapes = [
        format!("%25{code:02x}"),
        utf8.map(|byte| format!("%{byte:02x}")).collect(),
        format!("%{code:02x}"),
        format!("\\u{code:04x}"),
        format!("\\{wanted}"),
        format!("&#{code};"),
        format!("&#x{code:x};"),
        (if wanted == '&' { "&amp;" } else { "&quot;" }).to_owned(),
    ];
    let escaped = escapes.iter().find_map(|escape| {
        let (start, rest) = text.split_at_checked(escape.len())?;
        start.eq_ignore_ascii_case(escape).then_some(rest)
    });
    escaped.or_else(|| text.strip_prefix(wanted))
}

/// Returns whether text looks generated, unlike the words that responses also use.
fn is_token(text: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphanumeric()).any(|run| {
        let is_word = run.bytes().skip(1).all(|byte| byte.is_ascii_lowercase());
        run.len() >= if is_word { 20 } else { 8 }
    })
}

fn percent_decoded(text: &str) -> String {
    let bytes = Vec::from_iter(percent_decode_str(text));
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secrets() -> Secrets {
        let device = r#"{"name": "d", "url": "http://hub/bot12:aB3dE5fG/?token=a%2Bb/c&city=Bonn",
            "headers": {"Authorization": "Bearer se/same", "Accept": "text/plain"}}"#;
        Secrets::of(&serde_json::from_str(device).unwrap())
    }

    #[test]
    fn url_shares_a_secret_with_its_other_spellings_and_not_with_its_replacement() {
        let cases = "
            same https://ntfy.sh/topic http://NTFY.sh/topic/
            same https://ntfy.sh/roundel-k3j4h5g6 https://ntfy.sh/roundel-k3j4h5g6?priority=5
            same https://gotify/message?token=a https://gotify.home/message?priority=5&token=a
            new https://ntfy.sh/topic https://ntfy.sh/other
            new https://me:a@ntfy.sh/topic https://me:b@ntfy.sh/topic
            new https://gotify/message?token=a https://gotify/message?token=b
            new http://t/b1:aB3dE5fG/s?to=12345678 http://t/b1:hJ7kL9mN/s?to=12345678";
        for case in cases.trim().lines() {
            let words = Vec::from_iter(case.split_whitespace());
            let [old, new] = [1, 2].map(|it| url_secrets(words[it], Vec::new()));
            let is_shared = old.iter().any(|it| new.contains(it));
            assert_eq!(is_shared, words[0] == "same", "{case}");
        }
    }

    #[test]
    fn device_at_another_address_has_the_same_key() {
        let secrets = |url: &str| {
            let device = serde_json::json!({"name": "hue", "url": url}).to_string();
            serde_json::from_str::<Device>(&device).unwrap().secrets()
        };
        let old = secrets("http://10.0.0.5/api/aB3dE5fG/");
        let shares = |url| secrets(url).iter().any(|it| old.contains(it));
        assert!(shares("http://10.0.0.6:81/api/aB3dE5fG/lights/"));
        assert!(!shares("http://10.0.0.5/api/hJ7kL9mN/"));
    }

    #[test]
    fn secrets_are_replaced_however_they_are_escaped_and_other_text_stays() {
        for (text, expected) in [
            ("no /bot12:aB3dE5fG/x", "no …/x"),
            ("bot12%3AaB3dE5fG", "…"),
            ("a+b/c a%2bb%2Fc a%252Bb/c a&#43;b\\/c", "… … … …"),
            ("bad token se\\u002fsame", "bad token …"),
            ("Bonn has text/plain, ü%", "Bonn has text/plain, ü%"),
        ] {
            assert_eq!(secrets().redact_text(text), expected);
        }
    }

    #[test]
    fn a_secret_is_replaced_beside_broken_escapes() {
        let pieces = [
            "", "%", "%2", "%ü", "%ff", "\\", "\\u00ü", "&", "&#ü;", "se/", "…",
        ];
        for before in pieces {
            for after in pieces {
                let text = format!("{before}se/same{after}");
                assert_eq!(secrets().redact_text(&text), format!("{before}…{after}"));
                assert!(percent_decoded(&text).contains("se/same"));
            }
        }
    }
}
