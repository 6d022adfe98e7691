//! Parses the supported challenges in `WWW-Authenticate`. Source: RFC 9110 §11.6.1, RFC 7616 §3.3,
//! RFC 7617 §2.

use super::is_token_byte;

/// How a device wants a client to authenticate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Challenge {
    /// The password is sent as it is.
    Basic,
    /// A hash of the password is sent.
    Digest(Digest),
}

/// The parameters of a Digest challenge. Its texts have no control characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Digest {
    /// The protection space: the set of accounts that applies.
    pub realm: String,
    /// Chosen by the server.
    pub nonce: String,
    /// A value that the client sends back unchanged.
    pub opaque: Option<String>,
    /// The hash function.
    pub algorithm: Algorithm,
    /// The algorithm's `-sess` variant, which also hashes the nonces into the key.
    pub is_session: bool,
    /// `qop=auth` is offered. Servers of RFC 2069 offer no `qop`.
    pub has_qop: bool,
    /// The last request had the right password and an expired nonce.
    pub is_stale: bool,
}

/// The hash function of a Digest challenge, the weaker first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Algorithm {
    /// The default.
    Md5,
    /// SHA-256.
    Sha256,
}

/// A challenge of any scheme. The scheme and the names of its parameters are in lower case.
pub struct RawChallenge {
    pub scheme: String,
    pub parameters: Vec<(String, String)>,
}

impl Challenge {
    /// Returns the strongest supported challenge in the header's value. The caller joins several
    /// headers with commas.
    pub fn strongest(header: &str) -> Option<Challenge> {
        let offers = split_challenges(header);
        let digests = offers.iter().filter_map(RawChallenge::digest);
        let digest = digests.max_by_key(|it| it.algorithm).map(Challenge::Digest);
        let has_basic = offers.iter().any(|it| it.scheme == "basic");
        digest.or(has_basic.then_some(Challenge::Basic))
    }
}

impl RawChallenge {
    fn get(&self, name: &str) -> Option<&str> {
        let found = self.parameters.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    fn digest(&self) -> Option<Digest> {
        let mut values = self.parameters.iter().map(|(_, value)| value);
        if self.scheme != "digest" || values.any(|it| it.contains(char::is_control)) {
            return None;
        }
        let name = self.get("algorithm").unwrap_or("MD5").to_ascii_uppercase();
        let plain = name.strip_suffix("-SESS");
        let algorithm = match plain.unwrap_or(&name) {
            "MD5" => Algorithm::Md5,
            "SHA-256" | "SHA256" => Algorithm::Sha256,
            _ => return None,
        };
        let qop = self.get("qop").filter(|it| !it.is_empty());
        let is_auth = |it: &str| it.trim().eq_ignore_ascii_case("auth");
        if qop.is_some_and(|all| !all.split(',').any(is_auth)) {
            return None;
        }
        let stale = self.get("stale").unwrap_or_default();
        Some(Digest {
            realm: self.get("realm").unwrap_or_default().to_owned(),
            nonce: self.get("nonce")?.to_owned(),
            opaque: self.get("opaque").map(str::to_owned),
            algorithm,
            is_session: plain.is_some(),
            has_qop: qop.is_some(),
            is_stale: stale.eq_ignore_ascii_case("true"),
        })
    }
}

/// Splits a header into challenges. A token that is not followed by '=' begins one, and the pairs
/// after it are its parameters.
pub fn split_challenges(mut rest: &str) -> Vec<RawChallenge> {
    let is_token = |c: char| u8::try_from(c).is_ok_and(is_token_byte);
    let mut offers: Vec<RawChallenge> = Vec::new();
    while let Some(start) = rest.find(is_token) {
        rest = &rest[start..];
        let (word, after) = rest.split_at(rest.find(|c| !is_token(c)).unwrap_or(rest.len()));
        let word = word.to_ascii_lowercase();
        rest = after;
        let Some(after) = after.trim_start().strip_prefix('=') else {
            offers.push(RawChallenge {
                scheme: word,
                parameters: Vec::new(),
            });
            continue;
        };
        let (value, after) = parse_value(after.trim_start());
        rest = after;
        if let Some(offer) = offers.last_mut() {
            offer.parameters.push((word, value));
        }
    }
    offers
}

/// Reads a quoted or a bare value, and returns it with the text after it.
fn parse_value(text: &str) -> (String, &str) {
    let Some(quoted) = text.strip_prefix('"') else {
        let (value, rest) = text.split_at(text.find([',', ' ']).unwrap_or(text.len()));
        return (value.to_owned(), rest);
    };
    let (mut value, mut chars) = (String::new(), quoted.chars());
    while let Some(c) = chars.next() {
        match c {
            '"' => break,
            '\\' => value.extend(chars.next()),
            _ => value.push(c),
        }
    }
    (value, chars.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(header: &str) -> Digest {
        match Challenge::strongest(header) {
            Some(Challenge::Digest(digest)) => digest,
            other => panic!("{header}: {other:?}"),
        }
    }

    #[test]
    fn challenges_of_a_fritz_box_and_a_shelly_are_read() {
        let fritz = digest(r#"Digest realm="HTTPS Access",nonce="A6",algorithm=MD5,qop="auth""#);
        assert_eq!((&*fritz.realm, &*fritz.nonce), ("HTTPS Access", "A6"));
        assert_eq!((fritz.algorithm, fritz.has_qop), (Algorithm::Md5, true));
        let shelly = digest(r#"Digest qop="auth", realm="s", nonce="60", algorithm=SHA-256"#);
        assert_eq!(shelly.algorithm, Algorithm::Sha256);
        let old = digest(r#"digest Realm = "a\"b, c=d", nonce=x/y=, STALE=TRUE, opaque="""#);
        assert_eq!((&*old.realm, &*old.nonce), ("a\"b, c=d", "x/y="));
        assert!(old.is_stale && !old.has_qop && old.opaque == Some(String::new()));
    }

    #[test]
    fn the_strongest_supported_challenge_is_chosen() {
        let all = "Negotiate YII=, Basic realm=a, Digest nonce=1, \
            Digest nonce=2, algorithm=SHA-256-sess, qop=\"auth-int, auth\", \
            Digest nonce=3, algorithm=SHA-512-256";
        assert_eq!((&*digest(all).nonce, digest(all).is_session), ("2", true));
        let basic = Challenge::strongest("Digest nonce=1, qop=auth-int, Basic");
        assert_eq!(basic, Some(Challenge::Basic));
        for none in [
            "",
            "Bearer realm=\"Basic\"",
            "Digest",
            "Digest nonce=\"\r\"",
        ] {
            assert_eq!(Challenge::strongest(none), None, "{none}");
        }
    }
}
