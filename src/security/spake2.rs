//! Proof of a one-time code that reveals only whether both sides have the same one: SPAKE2 over
//! edwards25519, with mutual key confirmation.
//!
//! ```text
//! newcomer → member   X = x·B + w·M
//! member → newcomer   Y = y·B + w·N
//! K   = SPAKE2's key: SHA-256 of the code's hash, both ids' hashes, X, Y and the agreed point
//! keys = HKDF-SHA256(K, salt = context, info = "roundel code 1"), 64 bytes: a key for each side
//! newcomer → member   cA = HMAC(first key, newcomer ‖ member ‖ X ‖ Y ‖ context)
//! member → newcomer   cB = HMAC(second key, the same)
//! ```
//!
//! An attacker without the code can test one guess per exchange, and a recorded exchange allows no
//! offline guessing. `context` is the digest of both hellos of the link, so a man in the middle has
//! two links with two contexts and two keys. A small-order component in a share does not help: it
//! gives the sender more keys to try, not fewer codes.
//!
//! Sources: RFC 9382 §3.3, §4 (shares and confirmation). The group, the constants M and N and the
//! derivation of K are those of the `spake2` crate, which implements none of the RFC's cipher
//! suites. The crate does not wipe its state, but an exchange lasts only seconds.

use rand_core::{CryptoRng, RngCore};
use spake2::{Ed25519Group, Identity, Password, Spake2};
use zeroize::Zeroizing;

use super::hkdf;
use super::hmac::{self, MacKey, Tag};
use roundel_base::code::JoinCode;
use roundel_base::id::Id;

const DOMAIN: &[u8] = b"roundel code 1";
/// The length of a share.
pub const SHARE_BYTES: usize = 32;
/// The number of random bytes that an exchange needs.
pub const RANDOM_BYTES: usize = 64;
/// The byte that the library puts before a share to identify its side. It is not transmitted,
/// because the role implies it.
const SIDE_PREFIXES: [u8; 2] = *b"AB";

/// A board's side in the exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The board that wants to join, on which a person entered the code.
    Newcomer,
    /// The board that generated the code.
    Member,
}

/// The two boards and the link that an exchange is bound to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parties {
    /// The board that wants to join.
    pub newcomer: Id,
    /// The board that generated the code.
    pub member: Id,
    /// Digest of both hellos of their link.
    pub context: [u8; 32],
}

/// One side of an exchange, waiting for the peer's share.
pub struct Exchange {
    role: Role,
    parties: Parties,
    share: [u8; SHARE_BYTES],
    spake: Spake2<Ed25519Group>,
}

/// The confirmation tags of both sides. The two boards compute the same tags if their codes are
/// equal.
#[derive(Clone, PartialEq, Eq)]
pub struct Agreed {
    role: Role,
    tags: [Tag; 2],
}

impl Exchange {
    /// Starts one side.
    pub fn new(
        role: Role,
        code: &JoinCode,
        parties: Parties,
        random: &Zeroizing<[u8; RANDOM_BYTES]>,
    ) -> Self {
        let password = Password::new(code.digits());
        let [a, b] = [&parties.newcomer, &parties.member].map(|id| Identity::new(id.as_bytes()));
        let rng = FixedRng(&random[..]);
        let (spake, prefixed) = match role {
            Role::Newcomer => Spake2::start_a_with_rng(&password, &a, &b, rng),
            Role::Member => Spake2::start_b_with_rng(&password, &a, &b, rng),
        };
        let mut share = [0; SHARE_BYTES];
        share.copy_from_slice(&prefixed[1..]);
        Exchange {
            role,
            parties,
            share,
            spake,
        }
    }

    /// Returns the share to send to the peer.
    pub fn share(&self) -> [u8; SHARE_BYTES] {
        self.share
    }

    /// Completes the key agreement with the peer's share. Returns `None` if the share is invalid or
    /// is this side's own, reflected.
    pub fn agree(self, theirs: &[u8; SHARE_BYTES]) -> Option<Agreed> {
        if *theirs == self.share {
            return None;
        }
        let (x, y, prefix) = match self.role {
            Role::Newcomer => (&self.share, theirs, SIDE_PREFIXES[1]),
            Role::Member => (theirs, &self.share, SIDE_PREFIXES[0]),
        };
        let mut prefixed = vec![prefix];
        prefixed.extend_from_slice(theirs);
        let key = Zeroizing::new(self.spake.finish(&prefixed).ok()?);
        let Parties {
            newcomer,
            member,
            context,
        } = &self.parties;
        let mut keys = Zeroizing::new([0; 64]);
        hkdf::expand(&key, context, &[DOMAIN], &mut keys[..]);
        let transcript: [&[u8]; 5] = [newcomer.as_bytes(), member.as_bytes(), x, y, context];
        let (first, second) = keys.split_at(32);
        Some(Agreed {
            role: self.role,
            tags: [first, second].map(|key| MacKey::new(key).tag(&transcript)),
        })
    }
}

impl Agreed {
    /// Returns the confirmation tag to send to the peer.
    pub fn mine(&self) -> Tag {
        self.tags[usize::from(self.role == Role::Member)]
    }

    /// Verifies in constant time that the peer's tag proves the same code.
    pub fn is_theirs(&self, tag: &Tag) -> bool {
        hmac::equal(&self.tags[usize::from(self.role == Role::Newcomer)], tag)
    }
}

impl std::fmt::Debug for Exchange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Exchange(…)")
    }
}

impl std::fmt::Debug for Agreed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Agreed(…)")
    }
}

/// Presents pre-generated random bytes as the generator that the library requires. The library
/// reads only the bytes for one scalar.
struct FixedRng<'a>(&'a [u8]);

impl RngCore for FixedRng<'_> {
    fn next_u32(&mut self) -> u32 {
        rand_core::impls::next_u32_via_fill(self)
    }

    fn next_u64(&mut self) -> u64 {
        rand_core::impls::next_u64_via_fill(self)
    }

    fn fill_bytes(&mut self, out: &mut [u8]) {
        let (now, later) = self.0.split_at(out.len());
        out.copy_from_slice(now);
        self.0 = later;
    }

    fn try_fill_bytes(&mut self, out: &mut [u8]) -> Result<(), rand_core::Error> {
        self.fill_bytes(out);
        Ok(())
    }
}

impl CryptoRng for FixedRng<'_> {}

#[cfg(test)]
mod tests {
    use super::*;

    fn parties() -> Parties {
        Parties {
            newcomer: Id::of(b"newcomer"),
            member: Id::of(b"member"),
            context: [3; 32],
        }
    }

    fn side(role: Role, code: &str, parties: Parties) -> Exchange {
        let random = match role {
            Role::Newcomer => [1; RANDOM_BYTES],
            Role::Member => [2; RANDOM_BYTES],
        };
        Exchange::new(role, &code.parse().unwrap(), parties, &random.into())
    }

    /// Returns both sides' tags, and whether the peer accepts each.
    fn run(newcomer: Exchange, member: Exchange) -> ([Tag; 2], [bool; 2]) {
        let (x, y) = (newcomer.share(), member.share());
        let (a, b) = (newcomer.agree(&y).unwrap(), member.agree(&x).unwrap());
        let tags = [a.mine(), b.mine()];
        (tags, [b.is_theirs(&tags[0]), a.is_theirs(&tags[1])])
    }

    #[test]
    fn the_same_code_agrees_and_any_other_does_not() {
        let code = "1234-5678";
        let a = side(Role::Newcomer, code, parties());
        let b = side(Role::Member, code, parties());
        let (tags, accepted) = run(a, b);
        assert_eq!(accepted, [true, true]);
        assert_ne!(tags[0], tags[1], "a tag sent back is not the other side's");
        for other in ["1234-5679", "0234-5678", "8765-4321"] {
            let a = side(Role::Newcomer, other, parties());
            let b = side(Role::Member, code, parties());
            let (_, accepted) = run(a, b);
            assert_eq!(accepted, [false, false], "{other}");
        }
    }

    #[test]
    fn other_boards_and_other_links_do_not_agree() {
        let code = "1234-5678";
        let other = Id::of(b"in between");
        let changed = [
            Parties {
                newcomer: other,
                ..parties()
            },
            Parties {
                member: other,
                ..parties()
            },
            Parties {
                context: [4; 32],
                ..parties()
            },
        ];
        for theirs in changed {
            let a = side(Role::Newcomer, code, parties());
            let (_, accepted) = run(a, side(Role::Member, code, theirs));
            assert_eq!(accepted, [false, false], "{theirs:?}");
        }
    }

    #[test]
    fn reflected_or_same_role_share_proves_nothing() {
        let code = "1234-5678";
        let a = side(Role::Newcomer, code, parties());
        let own = a.share();
        assert_eq!(a.agree(&own), None);
        let a = side(Role::Newcomer, code, parties());
        let random = [9; RANDOM_BYTES].into();
        let twin = Exchange::new(Role::Newcomer, &code.parse().unwrap(), parties(), &random);
        let (x, y) = (a.share(), twin.share());
        let (a, twin) = (a.agree(&y).unwrap(), twin.agree(&x).unwrap());
        assert!(!a.is_theirs(&twin.mine()) && !twin.is_theirs(&a.mine()));
    }

    #[test]
    fn share_that_is_not_a_curve_point_is_refused() {
        // Half of all byte strings are not the y-coordinate of a curve point.
        let refused = (0..=255u8).filter(|first| {
            let mut share = [0x5a; SHARE_BYTES];
            share[0] = *first;
            side(Role::Member, "1234-5678", parties())
                .agree(&share)
                .is_none()
        });
        let refused = refused.count();
        assert!((64..192).contains(&refused), "{refused}");
    }

    #[test]
    fn any_flipped_bit_of_a_share_or_a_tag_is_refused() {
        let code = "1234-5678";
        let sides = || {
            let a = side(Role::Newcomer, code, parties());
            (a, side(Role::Member, code, parties()))
        };
        for bit in 0..8 * SHARE_BYTES {
            let (a, b) = sides();
            let (x, mut y) = (a.share(), b.share());
            y[bit / 8] ^= 1 << (bit % 8);
            let b = b.agree(&x).unwrap();
            let accepted = a.agree(&y).is_some_and(|a| b.is_theirs(&a.mine()));
            assert!(!accepted, "share bit {bit}");
        }
        let (a, b) = sides();
        let (x, y) = (a.share(), b.share());
        let (a, b) = (a.agree(&y).unwrap(), b.agree(&x).unwrap());
        for bit in 0..8 * hmac::TAG_BYTES {
            let mut tag = a.mine();
            tag[bit / 8] ^= 1 << (bit % 8);
            assert!(!b.is_theirs(&tag), "tag bit {bit}");
        }
    }
}
