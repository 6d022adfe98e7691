//! The keyring as its file holds it: text, a line for each thing.
//!
//! ```text
//! roundel-keyring-1
//! confirmed private 3 on     version and value of the setting "private", if it was ever set
//! confirmed lineage          from here on: where the keys come from
//! confirmed drawn <16 hex> <public key> <signature>
//! confirmed past <64 hex>    traces of replaced keys
//! confirmed known [<64 hex>] since a revocation; none at first, then one a line
//! confirmed no
//! current 0 <64 hex>
//! previous 0 <64 hex>        at most one; next likewise
//! revoked <64 hex>           any number
//! ```
//!
//! Programs before lineages take the last line that begins with `confirmed` for the answer, and
//! pass over the others. Programs before protocol 5 pass over such lines above
//! `confirmed lineage`. Both therefore open this file.

use std::collections::BTreeSet;
use std::fmt::Write;

use zeroize::Zeroizing;

use super::lineage::{Drawn, Lineage};
use roundel_base::id::Id;
use roundel_base::keys::Privacy;
use roundel_base::limit;
use roundel_security::hex;
use roundel_security::key::{ClusterKey, Keyring};

const MARK: &str = "roundel-keyring-1";
const PRIVACY_PREFIX: &str = "confirmed private ";

/// What a board keeps of its keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    /// The keys.
    pub keyring: Keyring,
    /// The owner gave the key, or has confirmed it.
    pub confirmed: bool,
    /// Boards that are not let in again.
    pub revoked: Vec<Id>,
    /// Where the keys come from; none in a file of a program that did not know.
    pub lineage: Option<Lineage>,
    /// The ring's setting "private".
    pub privacy: Privacy,
}

/// Why a file is not a keyring; the medium or whoever wrote to it is to blame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeptError {
    /// Another first line.
    #[error("it does not begin with '{MARK}'")]
    Mark,
    /// A line of another form.
    #[error("line {line} is damaged")]
    Line {
        /// Counted from 1.
        line: usize,
    },
    /// No current key.
    #[error("it holds no current key")]
    NoKey,
}

impl Kept {
    /// The owner's key in place of whatever was there.
    pub fn given(key: ClusterKey, revoked: Vec<Id>) -> Kept {
        Kept {
            keyring: Keyring::new(key),
            confirmed: true,
            revoked,
            lineage: None,
            privacy: Privacy::default(),
        }
    }

    /// Replaces the keys by one that the owner imports. A private board stays private, but any
    /// value that the key's ring has set takes precedence.
    #[must_use]
    pub fn imported(self, key: ClusterKey) -> Kept {
        Kept {
            privacy: Privacy {
                version: 0,
                ..self.privacy
            },
            ..Kept::given(key, self.revoked)
        }
    }

    /// Reads the setting "private" alone, even from a file that is damaged elsewhere.
    pub fn privacy_in(text: &str) -> Privacy {
        let mut lines = text.lines();
        let Some(rest) = lines.find_map(|line| line.strip_prefix(PRIVACY_PREFIX)) else {
            return Privacy::default();
        };
        let (version, value) = rest.split_once(' ').unwrap_or_default();
        Privacy {
            version: version.parse().unwrap_or_default(),
            is_on: value != "off",
        }
    }

    /// The file's text; wiped when dropped.
    pub fn to_text(&self) -> Zeroizing<String> {
        let ring = &self.keyring;
        let mut text = Zeroizing::new(String::with_capacity(512 + 80 * self.revoked.len()));
        let confirmed = if self.confirmed { "yes" } else { "no" };
        let _ = writeln!(text, "{MARK}");
        if self.privacy != Privacy::default() {
            let value = if self.privacy.is_on { "on" } else { "off" };
            let _ = writeln!(text, "{PRIVACY_PREFIX}{} {value}", self.privacy.version);
        }
        if let Some(lineage) = &self.lineage {
            push_lineage(&mut text, lineage);
        }
        let _ = writeln!(text, "confirmed {confirmed}");
        let keys = [
            ("current", Some(&ring.current)),
            ("previous", ring.previous.as_ref()),
            ("next", ring.next.as_ref()),
        ];
        for (role, key) in keys {
            if let Some(key) = key {
                let secret = Zeroizing::new(hex::encode(key.secret()));
                let _ = writeln!(text, "{role} {} {}", key.epoch(), *secret);
            }
        }
        for id in &self.revoked {
            let _ = writeln!(text, "revoked {id}");
        }
        text
    }

    /// Reads what [`Kept::to_text`] wrote.
    ///
    /// # Errors
    /// [`KeptError`]; it never repeats what a line holds.
    pub fn from_text(text: &str) -> Result<Self, KeptError> {
        let mut lines = (1..).zip(text.lines());
        if lines.next().map(|(_, line)| line) != Some(MARK) {
            return Err(KeptError::Mark);
        }
        let (mut current, mut previous, mut next) = (None, None, None);
        let mut confirmed = false;
        let mut lineage = None;
        let mut revoked = Vec::new();
        for (line, content) in lines {
            let damaged = KeptError::Line { line };
            let (role, rest) = content.split_once(' ').ok_or(damaged)?;
            let place = match role {
                "confirmed" if rest == "lineage" => {
                    lineage = Some(Lineage::default());
                    continue;
                }
                "confirmed" => {
                    confirmed = rest == "yes";
                    if let Some(lineage) = lineage.as_mut() {
                        read_lineage(lineage, rest).ok_or(damaged)?;
                    }
                    continue;
                }
                "revoked" if revoked.len() < limit::REVOKED_MAX => {
                    revoked.push(rest.parse().map_err(|_| damaged)?);
                    continue;
                }
                "current" => &mut current,
                "previous" => &mut previous,
                "next" => &mut next,
                _ => return Err(damaged),
            };
            let (epoch, secret) = rest.split_once(' ').ok_or(damaged)?;
            let epoch = epoch.parse().map_err(|_| damaged)?;
            let secret = hex::decode(secret).ok_or(damaged)?;
            *place = Some(ClusterKey::new(epoch, secret));
        }
        Ok(Kept {
            keyring: Keyring {
                previous,
                current: current.ok_or(KeptError::NoKey)?,
                next,
            },
            confirmed,
            revoked,
            lineage,
            privacy: Kept::privacy_in(text),
        })
    }
}

fn push_lineage(text: &mut String, lineage: &Lineage) {
    text.push_str("confirmed lineage\n");
    for drawn in &lineage.drawn {
        let [kid, key, signature] =
            [&drawn.kid[..], &drawn.public_key, &drawn.signature].map(hex::encode);
        let _ = writeln!(text, "confirmed drawn {kid} {key} {signature}");
    }
    for trace in &lineage.past {
        let _ = writeln!(text, "confirmed past {}", hex::encode(trace));
    }
    if let Some(known) = &lineage.known {
        text.push_str("confirmed known\n");
        for board in known {
            let _ = writeln!(text, "confirmed known {board}");
        }
    }
}

/// Reads what follows `confirmed` on a line; none when it is damaged.
fn read_lineage(lineage: &mut Lineage, rest: &str) -> Option<()> {
    let words: Vec<&str> = rest.split(' ').collect();
    match words[..] {
        ["yes" | "no"] => {}
        ["drawn", kid, public_key, signature] => lineage.drawn.push(Drawn {
            kid: hex::decode(kid)?,
            public_key: hex::decode_all(public_key)?,
            signature: hex::decode_all(signature)?,
        }),
        ["past", trace] => lineage.past.push(hex::decode(trace)?),
        ["known"] => lineage.known = Some(BTreeSet::new()),
        ["known", board] => {
            lineage.known.as_mut()?.insert(board.parse().ok()?);
        }
        _ => return None,
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept() -> Kept {
        let [previous, current, next] = [1, 2, 3].map(|n| ClusterKey::new(n, [n as u8; 32]));
        Kept {
            keyring: Keyring {
                previous: Some(previous),
                current,
                next: Some(next),
            },
            confirmed: true,
            revoked: vec![Id::of(b"a"), Id::of(b"b")],
            lineage: None,
            privacy: Privacy::default(),
        }
    }

    #[test]
    fn keyring_is_read_back() {
        let whole = kept();
        assert_eq!(Kept::from_text(&whole.to_text()), Ok(whole.clone()));
        let mut one = whole;
        one.keyring = Keyring::new(one.keyring.current.clone());
        (one.confirmed, one.revoked) = (false, vec![]);
        assert_eq!(Kept::from_text(&one.to_text()), Ok(one.clone()));
        one.lineage = Some(Lineage {
            drawn: vec![Drawn {
                kid: [5; 8],
                public_key: vec![6; 91],
                signature: vec![7; 71],
            }],
            past: vec![[8; 32], [9; 32]],
            known: Some([Id::of(b"a"), Id::of(b"b")].into()),
        });
        assert_eq!(Kept::from_text(&one.to_text()), Ok(one));
    }

    #[test]
    fn privacy_is_read_back_even_from_a_damaged_file() {
        for (version, is_on) in [(0, true), (1, true), (u64::MAX, false)] {
            let mut kept = kept();
            kept.lineage = Some(Lineage::default());
            kept.privacy = Privacy { version, is_on };
            let text = kept.to_text();
            assert_eq!(Kept::from_text(&text), Ok(kept.clone()));
            assert_eq!(text.lines().nth(2), Some("confirmed lineage"));
            let damaged = text.replace("current", "curr\0nt");
            assert!(Kept::from_text(&damaged).is_err());
            assert_eq!(Kept::privacy_in(&damaged), kept.privacy);
        }
    }

    /// A card that falls back to its old program must open the file: that program knows these words
    /// alone, and takes the last `confirmed` for the answer.
    #[test]
    fn programs_before_lineages_read_the_same_keys() {
        for confirmed in [true, false] {
            let mut kept = kept();
            kept.confirmed = confirmed;
            kept.lineage = Some(Lineage {
                past: vec![[8; 32]],
                known: Some([Id::of(b"a")].into()),
                ..Lineage::default()
            });
            let text = kept.to_text();
            let words = text
                .lines()
                .skip(1)
                .map(|line| line.split_once(' ').unwrap());
            let known = ["confirmed", "current", "previous", "next", "revoked"];
            assert!(
                words.clone().all(|(word, _)| known.contains(&word)),
                "{text:?}"
            );
            let answer = words.filter(|(word, _)| *word == "confirmed").last();
            assert_eq!(answer.unwrap().1 == "yes", confirmed);
        }
    }

    #[test]
    fn cut_or_damaged_keyring_is_refused() {
        let text = kept().to_text();
        let two: Vec<&str> = text.lines().take(2).collect();
        assert_eq!(Kept::from_text(&two.join("\n")), Err(KeptError::NoKey));
        assert_eq!(Kept::from_text(""), Err(KeptError::Mark));
        let short = text.replace(&"02".repeat(32), &"02".repeat(31));
        assert_eq!(Kept::from_text(&short), Err(KeptError::Line { line: 3 }));
        let foreign = format!("{}else 1\n", *text);
        assert_eq!(Kept::from_text(&foreign), Err(KeptError::Line { line: 8 }));
    }
}
