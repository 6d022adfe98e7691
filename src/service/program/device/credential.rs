//! The user, the password and the pinned certificate of a device. Like its headers they are never
//! shown, and a definition that has the mask in their place keeps the stored ones.

use base64::Engine;
use hex::FromHex;

use roundel_base::id::Id;

use crate::Failure;
use crate::program::Device;
use crate::program::define::HIDDEN;

/// The names of the credentials in a definition.
pub(super) const MEMBERS: [&str; 3] = ["user", "password", "certificate"];

/// Name prefixes of headers that hold no secret.
const PUBLIC_HEADERS: [&str; 5] = ["accept", "content-", "user-agent", "cache-", "connection"];
/// The maximum size of a user or a password: room for a long token.
const CREDENTIAL_BYTES_MAX: usize = 1_024;

/// Returns the SHA-256 of a certificate in DER, as OpenSSL prints it: `AB:01:…`.
pub fn fingerprint(certificate: &[u8]) -> String {
    with_colons(Id::of(certificate).as_bytes())
}

impl Device {
    /// Returns the credentials that are set, with their names.
    pub(in crate::program) fn credentials_mut(
        &mut self,
    ) -> impl Iterator<Item = (&'static str, &mut String)> {
        let values = [&mut self.user, &mut self.password, &mut self.certificate];
        let named = MEMBERS.into_iter().zip(values);
        named.filter_map(|(name, value)| Some((name, value.as_mut()?)))
    }
}

/// Returns whether the header of this name holds no secret.
pub(super) fn is_public_header(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    PUBLIC_HEADERS.iter().any(|it| name.starts_with(it))
}

/// Checks the credentials of a new definition, and turns its certificate into a fingerprint.
///
/// # Errors
/// -32602, which never quotes them.
pub(in crate::program) fn check(device: &mut Device) -> Result<(), Failure> {
    let refuse = |reason: &str| Err(Failure::params(reason));
    let is_wrong = |it: &str| it.len() > CREDENTIAL_BYTES_MAX || it.contains(char::is_control);
    let mut names = device.headers.keys();
    let has_header = names.any(|name| name.eq_ignore_ascii_case("authorization"));
    match (&device.user, &device.password) {
        (None, None) => {}
        (None, _) | (_, None) => {
            return refuse("give both 'user' and 'password'; the user of a Shelly is \"admin\"");
        }
        (Some(user), Some(password)) if is_wrong(user) || is_wrong(password) => {
            return refuse(
                "'user' and 'password' are limited to 1,024 bytes and must not contain line breaks",
            );
        }
        (Some(user), _) if user.contains(':') => {
            return refuse("parameter 'user' must not contain ':'");
        }
        _ if has_header => {
            return refuse("give 'user' and 'password', or the header Authorization, not both");
        }
        _ => {}
    }
    let Some(given) = device.certificate.as_mut() else {
        return Ok(());
    };
    if !device
        .url
        .as_ref()
        .is_some_and(|it| it.starts_with("https"))
    {
        return refuse("parameter 'certificate' needs a 'url' that begins with https://");
    }
    match read_pin(given) {
        Some(pin) => *given = pin,
        None if given == HIDDEN => {}
        None => {
            return refuse(
                "parameter 'certificate' must be a SHA-256 fingerprint of 64 hex digits, or the \
                 certificate in PEM; the error of a request without it shows the fingerprint",
            );
        }
    }
    Ok(())
}

/// Replaces masked credentials by those of `stored`, the device at the same address.
///
/// # Errors
/// -32602 if one has no stored value.
pub(in crate::program) fn restore(
    device: &mut Device,
    mut stored: Option<Device>,
) -> Result<(), Failure> {
    if device.password.as_deref() == Some(HIDDEN) {
        device.address = stored.as_ref().and_then(|it| it.address);
    }
    let name = device.name.clone();
    for (member, value) in device.credentials_mut().filter(|(_, it)| *it == HIDDEN) {
        let mut existing = stored.iter_mut().flat_map(Device::credentials_mut);
        let (_, existing) = existing.find(|(it, _)| *it == member).ok_or_else(|| {
            Failure::params(format!(
                "'{member}' of device '{name}' is the placeholder \"{HIDDEN}\", but no value is \
                 stored for it at this address; give the real value"
            ))
        })?;
        value.clone_from(existing);
    }
    Ok(())
}

/// Parses a certificate in PEM, or a fingerprint: with or without colons, and with or without a
/// label like `sha256 Fingerprint=` or `sha256:`.
fn read_pin(text: &str) -> Option<String> {
    let text: String = text.split_whitespace().collect();
    if let Some((_, rest)) = text.split_once("-----BEGINCERTIFICATE-----") {
        let (packed, _) = rest.split_once("-----END")?;
        let der = base64::engine::general_purpose::STANDARD.decode(packed);
        return Some(fingerprint(&der.ok()?));
    }
    let digits = text.rsplit('=').next()?.to_lowercase().replace(':', "");
    let bytes: [u8; 32] = FromHex::from_hex(digits.trim_start_matches("sha256")).ok()?;
    Some(with_colons(&bytes))
}

fn with_colons(bytes: &[u8]) -> String {
    let pairs: Vec<_> = bytes.iter().map(|byte| format!("{byte:02X}")).collect();
    pairs.join(":")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_is_read_in_each_usual_form() {
        let pin = fingerprint(b"abc");
        assert!(pin.starts_with("BA:78:16:BF:"), "{pin}");
        let plain = pin.replace(':', "").to_lowercase();
        let pem = "-----BEGIN CERTIFICATE-----\nYWJj\n-----END CERTIFICATE-----\n";
        let labelled = [
            format!("sha256:{plain}"),
            format!("sha256 Fingerprint={pin}\n"),
        ];
        for text in [&pin, &plain, pem, &labelled[0], &labelled[1]] {
            assert_eq!(read_pin(text).as_ref(), Some(&pin), "{text}");
        }
        for wrong in ["", &plain[..40], "-----BEGIN CERTIFICATE-----"] {
            assert_eq!(read_pin(wrong), None, "{wrong}");
        }
    }
}
