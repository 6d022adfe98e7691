//! Bearer tokens, which a script presents instead of the cluster key.
//!
//! A token carries its own scope and expiry, under a tag that every board of the ring can verify;
//! it is not stored anywhere. It becomes invalid when it expires, or when the key that signed it is
//! dropped after a rotation's overlap. Its text is `roundel-token-1.` followed by the unpadded
//! base64url of
//!
//! ```text
//! kid 8 ‖ id 8 ‖ scope u8 (0 read, 1 write, 2 admin) ‖ expires u64be ‖ tag 32
//! ```
//!
//! `expires` is in seconds since 1970; 0 means never. The tag is the HMAC-SHA256 of all preceding
//! bytes, under a key derived from the cluster key. The id distinguishes tokens for people and in
//! logs.
//!
//! The scope of a *revocable* token also has its highest bit set. Such a token is valid only while
//! the ring lists its id, and a release that knows no such list refuses it.
//!
//! A client that knows only a token can have a board prove its id: it sends the token with a tag of
//! zeros, and the board returns the HMAC-SHA256 of its id under the real tag.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hex::FromHex;

use super::hmac::{MacKey, TAG_BYTES, Tag};
use super::key::{ClusterKey, Keyring, Kid};
use roundel_base::access::Scope;
use roundel_base::id::Id;
use roundel_base::time::WallTime;

/// The prefix of every token.
const PREFIX: &str = "roundel-token-1.";
/// Separates the proof of a board's id from other uses of a tag.
const PROOF_DOMAIN: &[u8] = b"roundel board 1";
/// The length of the signed part, before the tag.
const CLAIM_BYTES: usize = 8 + 8 + 1 + 8;
/// The bit of the scope byte that marks a revocable token.
const REVOCABLE: u8 = 0x80;

/// A bearer token: a scope and an expiry, authenticated with the cluster key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Token {
    kid: Kid,
    id: [u8; 8],
    scope: Scope,
    is_revocable: bool,
    /// Seconds since 1970.
    expires: Option<u64>,
    tag: Tag,
}

/// The reason why a token is refused. Only `Unset` is the board's fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The token is malformed, forged or from another cluster. The client is not told which.
    #[error(
        "the token is not valid for this ring, or its cluster key was replaced; create one on the \
         page, or run `roundel login`"
    )]
    Foreign,
    /// The token has expired.
    #[error("the token has expired; create a new one on the page or with `roundel key token`")]
    Expired,
    /// The board's clock is not set, so expiry cannot be checked.
    #[error(
        "the board's clock is not set, so it cannot check whether the token has expired; connect \
         the router to the internet, use --key, or create a token with --expires never"
    )]
    Unset,
    /// The token is revocable, and the ring does not list it.
    #[error("the token has been revoked; create a new one in the Access view of the web page")]
    Revoked,
}

impl Token {
    /// Creates a token under `key`. `id` should be random; `expires` is in seconds since 1970.
    pub fn new(key: &ClusterKey, id: [u8; 8], scope: Scope, expires: Option<u64>) -> Self {
        let mut token = Token {
            kid: key.kid(),
            id,
            scope,
            is_revocable: false,
            expires: expires.map(|seconds| seconds.max(1)),
            tag: [0; TAG_BYTES],
        };
        token.tag = mac_key(key).tag(&[&token.claim()]);
        token
    }

    /// Creates a token that is valid only while the ring lists its id.
    pub fn revocable(key: &ClusterKey, id: [u8; 8], scope: Scope, expires: Option<u64>) -> Self {
        let mut token = Token::new(key, id, scope, expires);
        token.is_revocable = true;
        token.tag = mac_key(key).tag(&[&token.claim()]);
        token
    }

    /// Verifies a token against the board's keys and returns its scope. `is_set` is false if the
    /// board's clock is not set; the real time may then be later than `now`.
    ///
    /// # Errors
    /// [`TokenError`].
    pub fn check(
        text: &str,
        keyring: &Keyring,
        now: WallTime,
        is_set: bool,
    ) -> Result<Scope, TokenError> {
        Token::check_listed(text, keyring, now, is_set, |_| false)
    }

    /// As [`Token::check`], but also accepts a revocable token if `is_listed` knows its id.
    ///
    /// # Errors
    /// [`TokenError`].
    pub fn check_listed(
        text: &str,
        keyring: &Keyring,
        now: WallTime,
        is_set: bool,
        is_listed: impl FnOnce(&str) -> bool,
    ) -> Result<Scope, TokenError> {
        let token = Token::parse(text).ok_or(TokenError::Foreign)?;
        let key = keyring.find(&token.kid).ok_or(TokenError::Foreign)?;
        if !mac_key(key).verify(&[&token.claim()], &token.tag) {
            return Err(TokenError::Foreign);
        }
        if token.is_revocable && !is_listed(&token.id()) {
            return Err(TokenError::Revoked);
        }
        match token.expires {
            Some(expires) if now.0 / 1_000 >= expires => Err(TokenError::Expired),
            Some(_) if !is_set => Err(TokenError::Unset),
            _ => Ok(token.scope),
        }
    }

    /// Returns a token's id if it is revocable, and its expiry. It does not verify the token.
    pub fn lifetime(text: &str) -> (Option<[u8; 8]>, Option<u64>) {
        Token::parse(text).map_or((None, None), |it| {
            (it.is_revocable.then_some(it.id), it.expires)
        })
    }

    /// Returns the id of a token's cluster key. It does not verify the token.
    pub fn kid_of(text: &str) -> Option<Kid> {
        Token::parse(text).map(|token| token.kid)
    }

    /// Returns a token with zeros in place of its tag, which anybody may see.
    pub fn without_secret(text: &str) -> Option<String> {
        let bytes = [&Token::parse(text)?.claim()[..], &[0; TAG_BYTES]].concat();
        Some(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes)))
    }

    /// Returns the proof, in hex, that a board has the cluster key of a token. Its tag is ignored.
    pub fn prove(text: &str, keyring: &Keyring, board: &Id) -> Option<String> {
        let token = Token::parse(text)?;
        let tag = mac_key(keyring.find(&token.kid)?).tag(&[&token.claim()]);
        let proof = MacKey::new(&tag).tag(&[PROOF_DOMAIN, board.as_bytes()]);
        Some(hex::encode(proof))
    }

    /// Returns whether a board with this id has made `proof` for the token.
    pub fn is_proved(text: &str, board: &Id, proof: &str) -> bool {
        let both = Token::parse(text).zip(<[u8; TAG_BYTES]>::from_hex(proof).ok());
        both.is_some_and(|(token, proof)| {
            MacKey::new(&token.tag).verify(&[PROOF_DOMAIN, board.as_bytes()], &proof)
        })
    }

    /// Parses a token without verifying it.
    fn parse(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX)?).ok()?;
        let (claim, tag) = bytes.split_at_checked(CLAIM_BYTES)?;
        let (kid, rest) = claim.split_first_chunk()?;
        let (id, rest) = rest.split_first_chunk()?;
        let (scope, rest) = rest.split_first()?;
        let expires = u64::from_be_bytes(rest.try_into().ok()?);
        Some(Token {
            kid: Kid(*kid),
            id: *id,
            scope: *Scope::ALL.get(usize::from(scope & !REVOCABLE))?,
            is_revocable: scope & REVOCABLE != 0,
            expires: Some(expires).filter(|seconds| *seconds != 0),
            tag: tag.try_into().ok()?,
        })
    }

    /// Returns the token's id in hex.
    pub fn id(&self) -> String {
        hex::encode(self.id)
    }

    fn claim(&self) -> [u8; CLAIM_BYTES] {
        let mut claim = [0; CLAIM_BYTES];
        claim[..8].copy_from_slice(&self.kid.0);
        claim[8..16].copy_from_slice(&self.id);
        claim[16] = self.scope as u8 | if self.is_revocable { REVOCABLE } else { 0 };
        claim[17..].copy_from_slice(&self.expires.unwrap_or_default().to_be_bytes());
        claim
    }

    /// Returns the text that a client presents, which is a secret.
    pub fn to_text(&self) -> String {
        let bytes = [&self.claim()[..], &self.tag].concat();
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Token({}, {}, {:?})",
            self.id(),
            self.scope,
            self.expires
        )
    }
}

fn mac_key(key: &ClusterKey) -> MacKey {
    MacKey::new(&key.derive(&[b"roundel token"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_board_with_the_cluster_key_proves_its_id() {
        let key = ClusterKey::new(0, [1; 32]);
        let token = Token::revocable(&key, [7; 8], Scope::Read, Some(9)).to_text();
        let (keyring, claim) = (Keyring::new(key), Token::without_secret(&token).unwrap());
        let (board, other) = (Id::of(b"board"), Id::of(b"other"));
        let proof = Token::prove(&claim, &keyring, &board).unwrap();
        assert!(Token::is_proved(&token, &board, &proof));
        assert!(!Token::is_proved(&token, &other, &proof));
        assert!(!Token::is_proved(&claim, &board, &proof));
        let foreign = Keyring::new(ClusterKey::new(0, [2; 32]));
        assert_eq!(Token::prove(&claim, &foreign, &board), None);
    }
    use proptest::prelude::*;

    const EXPIRES: u64 = 2_000;

    fn key(byte: u8) -> ClusterKey {
        ClusterKey::new(0, [byte; 32])
    }

    fn check(text: &str, ms: u64) -> Result<Scope, TokenError> {
        Token::check(text, &Keyring::new(key(1)), WallTime(ms), true)
    }

    #[test]
    fn a_token_grants_its_scope_until_it_expires() {
        for scope in Scope::ALL {
            let text = Token::new(&key(1), [7; 8], scope, Some(EXPIRES)).to_text();
            assert_eq!(check(&text, 1_999_999), Ok(scope));
            assert_eq!(check(&text, 2_000_000), Err(TokenError::Expired));
        }
    }

    #[test]
    fn an_unset_clock_refuses_tokens_that_expire_and_no_others() {
        let expiring = Token::new(&key(1), [7; 8], Scope::Read, Some(EXPIRES)).to_text();
        let lasting = Token::new(&key(1), [7; 8], Scope::Read, None).to_text();
        let keyring = Keyring::new(key(1));
        let check = |text: &str, ms| Token::check(text, &keyring, WallTime(ms), false);
        assert_eq!(check(&expiring, 5), Err(TokenError::Unset));
        assert_eq!(check(&lasting, 5), Ok(Scope::Read));
        // Even the unset clock is past the expiry.
        assert_eq!(check(&expiring, 2_000_000), Err(TokenError::Expired));
    }

    #[test]
    fn token_is_invalid_once_its_key_is_dropped() {
        let text = Token::new(&key(1), [7; 8], Scope::Admin, None).to_text();
        let mut keyring = Keyring::new(key(2));
        let checked = |keyring: &Keyring| Token::check(&text, keyring, WallTime(5), true);
        assert_eq!(checked(&keyring), Err(TokenError::Foreign));
        keyring.previous = Some(key(1));
        assert_eq!(checked(&keyring), Ok(Scope::Admin));
    }

    proptest! {
        #[test]
        fn flipping_any_bit_of_a_token_is_refused(bit in 0..8 * (CLAIM_BYTES + TAG_BYTES)) {
            let token = Token::new(&key(1), [7; 8], Scope::Read, Some(EXPIRES));
            let mut bytes = [&token.claim()[..], &token.tag].concat();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let text = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes));
            prop_assert_eq!(check(&text, 1_500_000), Err(TokenError::Foreign));
        }

        #[test]
        fn any_text_is_refused(text in "(roundel-token-1.)?[ -~]{0,90}") {
            prop_assert_eq!(check(&text, 1_500_000), Err(TokenError::Foreign));
        }
    }
}
