//! The value of an Authorization header.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use roundel_wire::device::challenge::split_challenges;

/// A user, and the proof that the client knows the password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// The user and the password.
    Basic(String, String),
    /// An answer to a challenge with MD5 and `qop=auth`.
    Digest(Digest),
}

/// The parameters of a Digest response, as the client has hashed them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Digest {
    /// The user's name.
    pub user: String,
    /// The request's target.
    pub uri: String,
    /// The server's nonce.
    pub nonce: String,
    /// The number of this request with that nonce, in hex.
    pub count: String,
    /// The client's nonce.
    pub client_nonce: String,
    /// The hash, in hex.
    pub response: String,
}

impl Credentials {
    /// Parses the value. Returns `None` for another scheme, or if something is missing.
    pub fn parse(value: &str) -> Option<Self> {
        let (scheme, rest) = value.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("basic") {
            let pair = String::from_utf8(STANDARD.decode(rest.trim()).ok()?).ok()?;
            let (user, password) = pair.split_once(':')?;
            return Some(Credentials::Basic(user.to_owned(), password.to_owned()));
        }
        let first = split_challenges(value).into_iter().next();
        let parameters = first
            .filter(|credentials| credentials.scheme == "digest")?
            .parameters;
        let get = |name: &str| {
            Some(
                parameters
                    .iter()
                    .find(|(parameter, _)| *parameter == name)?
                    .1
                    .clone(),
            )
        };
        Some(Credentials::Digest(Digest {
            user: get("username")?,
            uri: get("uri")?,
            nonce: get("nonce")?,
            count: get("nc")?,
            client_nonce: get("cnonce")?,
            response: get("response")?.to_ascii_lowercase(),
        }))
    }

    /// Returns the user's name, without the domain that Windows puts before it.
    pub fn user(&self) -> &str {
        let (Credentials::Basic(user, _) | Credentials::Digest(Digest { user, .. })) = self;
        user.rsplit('\\').next().unwrap_or_default()
    }
}
