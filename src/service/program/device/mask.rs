//! Masks a device for display: hides its credentials, its header values, and the path and query of
//! its URL, any part of which may be a secret. Sending the masked form back keeps the stored
//! values.

use serde_json::Value;

use super::credential;
use crate::Failure;
use crate::program::define::HIDDEN;

/// The parts of a URL. `path` keeps its slash, and `query` its `?` or `#`.
pub(super) struct Parts<'a> {
    scheme: &'a str,
    pub(super) authority: &'a str,
    pub(super) path: &'a str,
    pub(super) query: &'a str,
}

impl<'a> Parts<'a> {
    pub(super) fn of(url: &'a str) -> Self {
        let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + 3));
        let (rest, query) = rest.split_at(rest.find(['?', '#']).unwrap_or(rest.len()));
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        Parts {
            scheme,
            authority,
            path,
            query,
        }
    }

    /// Returns the parts of the URL, with those that may be secret masked.
    fn masked(&self) -> [&'a str; 4] {
        [
            match self.scheme {
                "http://" | "https://" => self.scheme,
                _ => "",
            },
            match is_host_and_port(self.authority) {
                true => self.authority,
                false => HIDDEN,
            },
            if self.path.len() > 1 {
                "/…"
            } else {
                self.path
            },
            if self.query.is_empty() { "" } else { "?…" },
        ]
    }
}

/// Returns false for `user:password@host`, even if a slash in the password truncates it.
fn is_host_and_port(authority: &str) -> bool {
    let after_ipv6 = authority.rsplit(']').next().unwrap_or_default();
    let port = after_ipv6.split_once(':').map_or("", |(_, port)| port);
    !authority.contains('@') && port.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns a URL masked for display.
pub(in crate::program) fn url(url: &str) -> String {
    Parts::of(url).masked().concat()
}

/// Replaces the masked parts of a URL by those of the stored one, if that has the same host.
///
/// # Errors
/// -32602 if a masked part has no stored value.
pub(in crate::program) fn restore_url(
    name: &str,
    given: &str,
    stored: Option<&str>,
) -> Result<String, Failure> {
    if !given.contains(HIDDEN) || stored == Some(given) {
        return Ok(given.to_owned());
    }
    let whole = stored.filter(|stored| url(stored) == given);
    let in_part = || {
        let (given, stored) = (Parts::of(given), Parts::of(stored?));
        let [.., path, query] = stored.masked();
        let pick = |given: &str, masked: &str, stored: &str| match given.contains(HIDDEN) {
            true => (given == masked).then(|| stored.to_owned()),
            false => Some(given.to_owned()),
        };
        let path = pick(given.path, path, stored.path)?;
        let query = pick(given.query, query, stored.query)?;
        let is_same_host = (given.scheme, given.authority) == (stored.scheme, stored.authority);
        is_same_host.then(|| [given.scheme, given.authority, &path, &query].concat())
    };
    whole.map(str::to_owned).or_else(in_part).ok_or_else(|| {
        Failure::params(format!(
            "the URL of device '{name}' contains the placeholder \"{HIDDEN}\", but no value is \
             stored for that part at this address; give the whole URL"
        ))
    })
}

/// Returns the parameters of a method that defines devices as a dry run lists them; `None` for
/// other methods.
pub(in crate::program) fn params(method: &str, params: &str) -> Option<String> {
    if !matches!(method, "set_device" | "set_program") {
        return None;
    }
    let mut params = roundel_wire::jsonrpc::tree::parse(params).unwrap_or_default();
    match (method, &mut params) {
        ("set_device", device) => mask_device(device),
        (_, Value::Object(lists)) => {
            let devices = lists.get_mut("devices").and_then(Value::as_array_mut);
            devices.into_iter().flatten().for_each(mask_device);
        }
        (_, positional) => *positional = HIDDEN.into(),
    }
    Some(params.to_string())
}

fn mask_device(device: &mut Value) {
    let Some(members) = device.as_object_mut() else {
        return *device = HIDDEN.into();
    };
    if let Some(Value::String(given)) = members.get_mut("url") {
        *given = url(given);
    }
    if let Some(Value::Object(headers)) = members.get_mut("headers") {
        headers.values_mut().for_each(|it| *it = HIDDEN.into());
    }
    for name in credential::MEMBERS {
        if let Some(value) = members.get_mut(name) {
            *value = HIDDEN.into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_masked_and_restored() {
        for (stored, shown) in [
            ("http://192.168.1.20/", "http://192.168.1.20/"),
            ("https://chat.home/bot1:x/", "https://chat.home/…"),
            ("http://[::1]:81/a?token=x", "http://[::1]:81/…?…"),
            ("http://hub?x", "http://hub?…"),
            ("http://me:x@hub/", "http://…/"),
            ("http://me:x/y@hub/", "http://…/…"),
        ] {
            assert_eq!(url(stored), shown);
            assert_eq!(restore_url("d", shown, Some(stored)).unwrap(), stored);
        }
    }

    #[test]
    fn masked_parts_are_restored_only_for_the_same_host() {
        let restore = |given| restore_url("d", given, Some("https://hub/hook?token=x")).ok();
        let new_token = restore("https://hub/…?token=y");
        assert_eq!(new_token.unwrap(), "https://hub/hook?token=y");
        for wrong in ["https://other/…?…", "http://hub/…?…", "https://hub/…/a"] {
            assert_eq!(restore(wrong), None, "{wrong}");
        }
        assert!(restore_url("d", "https://hub/…", None).is_err());
    }
}
