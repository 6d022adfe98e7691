//! Answers a device's challenge with its user and password. Source: RFC 7616 §3.4, RFC 7617 §2.

use std::sync::atomic::{AtomicU32, Ordering};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::Md5;
use sha2::{Digest as _, Sha256};

use roundel_service::program::Device;
use roundel_wire::device::challenge::{Algorithm, Digest};
use roundel_wire::device::request::Request;

use super::DeviceError;

/// The account at a device.
pub(super) struct Login<'a> {
    user: &'a str,
    password: &'a str,
}

/// A Digest challenge, and the number of requests that have answered it.
pub(super) struct Nonce {
    challenge: Digest,
    count: AtomicU32,
}

/// The answer to a challenge.
pub(super) struct Proof {
    /// The value of `Authorization`.
    pub(super) header: String,
    /// The part of the header that is derived from the password.
    secret: String,
}

impl<'a> Login<'a> {
    pub(super) fn of(device: &'a Device) -> Option<Self> {
        Some(Login {
            user: device.user.as_deref()?,
            password: device.password.as_deref()?,
        })
    }

    pub(super) fn basic(&self) -> Proof {
        let secret = STANDARD.encode(format!("{}:{}", self.user, self.password));
        let header = format!("Basic {secret}");
        Proof { header, secret }
    }

    pub(super) fn digest(&self, nonce: &Nonce, request: &Request) -> Result<Proof, DeviceError> {
        let mut random = [0; 16];
        getrandom::fill(&mut random)
            .map_err(|error| DeviceError::Unusable(format!("cannot generate a nonce: {error}")))?;
        Ok(self.digest_with(nonce, request, &hex::encode(random)))
    }

    fn digest_with(&self, nonce: &Nonce, request: &Request, cnonce: &str) -> Proof {
        let count = format!("{:08x}", nonce.count.fetch_add(1, Ordering::Relaxed));
        let challenge = &nonce.challenge;
        let hash = |parts: &[&str]| match challenge.algorithm {
            Algorithm::Md5 => hex::encode(Md5::digest(parts.join(":"))),
            Algorithm::Sha256 => hex::encode(Sha256::digest(parts.join(":"))),
        };
        let mut key = hash(&[self.user, &challenge.realm, self.password]);
        if challenge.is_session {
            key = hash(&[&key, &challenge.nonce, cnonce]);
        }
        let ha2 = hash(&[request.method(), request.target()]);
        let secret = match challenge.has_qop {
            true => hash(&[&key, &challenge.nonce, &count, cnonce, "auth", &ha2]),
            false => hash(&[&key, &challenge.nonce, &ha2]),
        };
        let algorithm = match challenge.algorithm {
            Algorithm::Md5 => "MD5",
            Algorithm::Sha256 => "SHA-256",
        };
        let variant = if challenge.is_session { "-sess" } else { "" };
        let mut parts = vec![
            quoted("username", self.user),
            quoted("realm", &challenge.realm),
            quoted("nonce", &challenge.nonce),
            quoted("uri", request.target()),
            format!("algorithm={algorithm}{variant}"),
            quoted("response", &secret),
        ];
        parts.extend(challenge.has_qop.then(|| format!("qop=auth, nc={count}")));
        parts.extend((challenge.has_qop || challenge.is_session).then(|| quoted("cnonce", cnonce)));
        parts.extend(challenge.opaque.as_ref().map(|it| quoted("opaque", it)));
        let header = format!("Digest {}", parts.join(", "));
        Proof { header, secret }
    }
}

impl Nonce {
    pub(super) fn new(challenge: Digest) -> Self {
        let count = AtomicU32::new(1);
        Nonce { challenge, count }
    }
}

impl Proof {
    /// Hides the proof in a response that quotes it: a script could guess passwords against it.
    pub(super) fn redact(&self, text: &str) -> String {
        text.replace(&self.secret, "…")
    }
}

fn quoted(name: &str, value: &str) -> String {
    let value = value.replace('\\', "\\\\").replace('"', "\\\"");
    format!("{name}=\"{value}\"")
}

#[cfg(test)]
mod tests {
    use roundel_wire::device::challenge::Challenge;

    use super::*;

    fn proof(password: &str, challenge: &str, cnonce: &str) -> Proof {
        let Some(Challenge::Digest(digest)) = Challenge::strongest(challenge) else {
            panic!("{challenge}")
        };
        let request = Request::new("GET", "/dir/index.html".into(), vec![], vec![]).unwrap();
        let user = "Mufasa";
        Login { user, password }.digest_with(&Nonce::new(digest), &request, cnonce)
    }

    #[test]
    fn the_examples_of_rfc_7616_are_answered() {
        let md5 = "8ca523f5e9506fed4657c9700eebdbec";
        let sha256 = "753927fa0e85d155564e2e272a28d1802ca10daf4496794697cf8db5856cb6c1";
        for (algorithm, expected) in [("MD5", md5), ("SHA-256", sha256)] {
            let challenge = format!(
                "Digest realm=\"http-auth@example.org\", qop=\"auth, auth-int\", opaque=\"o\", \
                 algorithm={algorithm}, nonce=\"7ypf/xlj9XXwfDPEoM4URrv/xwf94BcCAzFZH4GiTo0v\""
            );
            let cnonce = "f2/wE4q74E6zIJEtWaHKaf5wv/H5QzzpXusqGemxURZJ";
            let proof = proof("Circle of Life", &challenge, cnonce);
            assert_eq!(proof.secret, expected);
            assert!(proof.header.ends_with("opaque=\"o\""), "{}", proof.header);
        }
    }

    #[test]
    fn a_challenge_without_qop_is_answered_as_in_rfc_2069() {
        let challenge =
            "Digest realm=\"testrealm@host.com\", nonce=\"dcd98b7102dd2f0e8b11d0f600bfb0c093\"";
        let proof = proof("CircleOfLife", challenge, "unused");
        assert_eq!(proof.secret, "1949323746fe6a43ef61f9606e7febea");
        assert!(!proof.header.contains("cnonce"), "{}", proof.header);
    }
}
