//! Digest authentication with MD5 and `qop=auth` (RFC 7616), which every file manager supports.
//!
//! A nonce is a serial number and a tag that binds it to the client's address. The board remembers
//! it only once a client has proved its password with it, so others cannot fill the table.

use std::collections::BTreeMap;
use std::net::IpAddr;

use md5::{Digest as _, Md5};

use roundel_security::hmac::{self, MacKey};
use roundel_security::window::Window;

use crate::wire::credentials::Digest;

/// The name of what the password protects. Clients hash it with the password.
pub(crate) const REALM: &str = "roundel";
/// The nonces in use. A client whose nonce is dropped gets another without asking its user.
const NONCES_MAX: usize = 256;

/// The result of checking a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Valid,
    /// The password is right, but the nonce is unknown or its number was used.
    Stale,
    Wrong,
}

/// The nonces of one run of a board.
#[derive(Default)]
pub(crate) struct Nonces {
    key: Option<[u8; 32]>,
    issued: u64,
    /// The highest serial number that was dropped.
    dropped: u64,
    /// The request numbers that were used with each serial number.
    used: BTreeMap<u64, Window>,
}

fn md5(parts: &[&str]) -> String {
    hex::encode(Md5::digest(parts.join(":")))
}

impl Nonces {
    /// Returns a new nonce. The first call keeps `random` as its key.
    pub(crate) fn issue(&mut self, client: IpAddr, random: [u8; 32]) -> String {
        self.key.get_or_insert(random);
        self.issued += 1;
        self.nonce(self.issued, client).unwrap_or_default()
    }

    fn nonce(&self, serial: u64, client: IpAddr) -> Option<String> {
        let tag = MacKey::new(&self.key?).tag(&[format!("{serial} {client}").as_bytes()]);
        Some(format!("{serial:016x}{}", hex::encode(&tag[..16])))
    }

    /// Checks a response, and accepts it only once.
    pub(crate) fn check(
        &mut self,
        digest: &Digest,
        (method, password): (&str, &str),
        client: IpAddr,
    ) -> Verdict {
        let Digest {
            nonce,
            count,
            client_nonce,
            ..
        } = digest;
        let (secret, request) = (
            md5(&[&digest.user, REALM, password]),
            md5(&[method, &digest.uri]),
        );
        let expected = md5(&[&secret, nonce, count, client_nonce, "auth", &request]);
        if !hmac::equal(expected.as_bytes(), digest.response.as_bytes()) {
            return Verdict::Wrong;
        }
        let number = |text: Option<&str>| u64::from_str_radix(text?, 16).ok();
        let serial = number(nonce.get(..16)).filter(|serial| {
            self.nonce(*serial, client).as_ref() == Some(nonce) && *serial > self.dropped
        });
        let window = serial.map(|serial| self.used.entry(serial).or_default());
        let is_new = window
            .zip(number(Some(count)))
            .is_some_and(|(window, count)| window.take(count));
        if self.used.len() > NONCES_MAX {
            self.dropped = self
                .used
                .pop_first()
                .map_or(self.dropped, |(serial, _)| serial);
        }
        if is_new {
            Verdict::Valid
        } else {
            Verdict::Stale
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn respond(nonce: &str, count: u32) -> Digest {
        let count = format!("{count:08x}");
        let (secret, request) = (md5(&["user", REALM, "secret"]), md5(&["GET", "/dav/"]));
        Digest {
            response: md5(&[&secret, nonce, &count, "c", "auth", &request]),
            user: "user".into(),
            uri: "/dav/".into(),
            nonce: nonce.into(),
            client_nonce: "c".into(),
            count,
        }
    }

    #[test]
    fn response_counts_once_and_only_from_its_address() {
        let (mut nonces, [own, other]) =
            (Nonces::default(), [1, 2].map(|it| IpAddr::from([it; 4])));
        let (nonce, right) = (nonces.issue(own, [7; 32]), ("GET", "secret"));
        for (count, request, client, verdict) in [
            (2, right, other, Verdict::Stale),
            (2, ("PUT", "secret"), own, Verdict::Wrong),
            (2, ("GET", "guess"), own, Verdict::Wrong),
            (2, right, own, Verdict::Valid),
            (1, right, own, Verdict::Valid),
            (2, right, own, Verdict::Stale),
        ] {
            assert_eq!(
                nonces.check(&respond(&nonce, count), request, client),
                verdict
            );
        }
        for _ in 0..NONCES_MAX {
            let newer = nonces.issue(own, [8; 32]);
            assert_eq!(
                nonces.check(&respond(&newer, 1), right, own),
                Verdict::Valid
            );
        }
        assert_eq!(
            nonces.check(&respond(&nonce, 1), right, own),
            Verdict::Stale
        );
        assert_eq!(nonces.used.len(), NONCES_MAX);
    }
}
