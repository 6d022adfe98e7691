//! The format of the keyring file: text, with one entry per line.
//!
//! ```text
//! roundel-keyring-1
//! confirmed private 3 on     version and value of the setting "private", if it was ever set
//! confirmed guard closed     or `asking`: the board has an owner, but no confirmed key
//! confirmed earlier 60 <key> a line of a key file, which expires 60 s before the previous key
//! confirmed lineage          starts the section on where the keys come from
//! confirmed drawn <16 hex> <public key> <signature>
//! confirmed past <64 hex>    digests of replaced keys
//! confirmed known [<64 hex>] the known boards: one line without an id, then one per board
//! confirmed no
//! current 0 <64 hex>
//! previous 0 <64 hex>        at most one; next likewise
//! revoked <64 hex>           any number
//! ```
//!
//! Releases that predate lineages use the last line that begins with `confirmed` and ignore the
//! others. Releases before protocol 5 ignore such lines above `confirmed lineage`. Both can
//! therefore open this file.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::time::Duration;

use hex::FromHex;
use zeroize::Zeroizing;

use super::Guard;
use super::lineage::{KeySignature, Lineage};
use roundel_base::id::Id;
use roundel_base::keys::Privacy;
use roundel_base::limit;
use roundel_security::key::{ClusterKey, EarlierKey, Keyring};

const MARK: &str = "roundel-keyring-1";
const EARLIER_PREFIX: &str = "confirmed earlier ";
const GUARDS: [(Guard, &str); 3] = [
    (Guard::LeftBehind, "confirmed guard behind"),
    (Guard::Closed, "confirmed guard closed"),
    (Guard::Asking, "confirmed guard asking"),
];
const PRIVACY_PREFIX: &str = "confirmed private ";

/// The persisted state of a board's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredKeyring {
    /// The previous, current and next cluster keys.
    pub keyring: Keyring,
    /// The owner supplied or confirmed the key.
    pub confirmed: bool,
    /// The protection of the board while the key is not confirmed.
    pub guard: Guard,
    /// The revoked boards, which are never admitted again.
    pub revoked: Vec<Id>,
    /// Where the keys come from; `None` in a file from a release without lineages.
    pub lineage: Option<Lineage>,
    /// The ring's setting "private".
    pub privacy: Privacy,
}

/// The reason why a file is not a valid keyring. The storage is damaged, or the file was edited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyringFormatError {
    /// The first line is not the expected header.
    #[error("the file does not begin with '{MARK}'")]
    Mark,
    /// A line is malformed.
    #[error("line {line} is damaged")]
    Line {
        /// The line number, counted from 1.
        line: usize,
    },
    /// The file has no current key.
    #[error("the file contains no current key")]
    NoKey,
}

impl StoredKeyring {
    /// Creates a confirmed keyring that holds only the owner's key.
    pub fn given(key: ClusterKey, revoked: Vec<Id>) -> StoredKeyring {
        StoredKeyring {
            keyring: Keyring::new(key),
            confirmed: true,
            guard: Guard::None,
            revoked,
            lineage: None,
            privacy: Privacy::default(),
        }
    }

    /// Replaces the keys by one that the owner imports. A private board stays private, but any
    /// value that the key's ring has set takes precedence.
    #[must_use]
    pub fn imported(self, key: ClusterKey) -> StoredKeyring {
        StoredKeyring {
            privacy: Privacy {
                version: 0,
                ..self.privacy
            },
            // Anybody may have paired with this board, so its members must prove the new key.
            lineage: (!self.confirmed && self.keyring.current != key).then(|| Lineage {
                known: Some(BTreeSet::new()),
                ..Lineage::default()
            }),
            ..StoredKeyring::given(key, self.revoked)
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

    /// Returns the text of the file, which is wiped when dropped.
    pub fn to_text(&self) -> Zeroizing<String> {
        let ring = &self.keyring;
        let mut text = Zeroizing::new(String::with_capacity(512 + 80 * self.revoked.len()));
        let confirmed = if self.confirmed { "yes" } else { "no" };
        let _ = writeln!(text, "{MARK}");
        if self.privacy != Privacy::default() {
            let value = if self.privacy.is_on { "on" } else { "off" };
            let _ = writeln!(text, "{PRIVACY_PREFIX}{} {value}", self.privacy.version);
        }
        if let Some((_, line)) = GUARDS.iter().find(|it| it.0 == self.guard) {
            let _ = writeln!(text, "{line}");
        }
        for EarlierKey { key, lead } in ring.previous.iter().flat_map(ClusterKey::earlier) {
            let line = Zeroizing::new(key.to_text());
            let _ = write!(text, "{EARLIER_PREFIX}{} {}", lead.as_secs(), *line);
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

    /// Parses the output of [`StoredKeyring::to_text`].
    ///
    /// # Errors [`KeyringFormatError`], which never quotes the content of a line.
    pub fn from_text(text: &str) -> Result<Self, KeyringFormatError> {
        let mut lines = (1..).zip(text.lines());
        if lines.next().map(|(_, line)| line) != Some(MARK) {
            return Err(KeyringFormatError::Mark);
        }
        let (mut current, mut previous, mut next) = (None, None, None);
        let mut confirmed = false;
        let mut lineage = None;
        let mut revoked = Vec::new();
        for (line, content) in lines {
            let damaged = KeyringFormatError::Line { line };
            let (role, rest) = content.split_once(' ').ok_or(damaged)?;
            let slot = match role {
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
            let secret = FromHex::from_hex(secret).ok().ok_or(damaged)?;
            *slot = Some(ClusterKey::new(epoch, secret));
        }
        let earlier = text
            .lines()
            .filter_map(read_earlier)
            .take(super::EARLIER_KEYS_MAX);
        let guard = GUARDS
            .iter()
            .find(|it| text.lines().any(|line| line == it.1));
        Ok(StoredKeyring {
            keyring: Keyring {
                previous: previous.map(|it| it.with_earlier(earlier.collect())),
                current: current.ok_or(KeyringFormatError::NoKey)?,
                next,
            },
            confirmed,
            guard: guard.map_or(Guard::None, |it| it.0),
            revoked,
            lineage,
            privacy: StoredKeyring::privacy_in(text),
        })
    }
}

fn read_earlier(line: &str) -> Option<EarlierKey> {
    let (seconds, key) = line.strip_prefix(EARLIER_PREFIX)?.split_once(' ')?;
    Some(EarlierKey {
        key: ClusterKey::from_text(key).ok()?,
        lead: Duration::from_secs(seconds.parse().ok()?),
    })
}

fn push_lineage(text: &mut String, lineage: &Lineage) {
    text.push_str("confirmed lineage\n");
    for drawn in &lineage.drawn {
        let [kid, key, signature] =
            [&drawn.kid[..], &drawn.public_key, &drawn.signature].map(hex::encode);
        let _ = writeln!(text, "confirmed drawn {kid} {key} {signature}");
    }
    for digest in &lineage.past {
        let _ = writeln!(text, "confirmed past {}", hex::encode(digest));
    }
    if let Some(known) = &lineage.known {
        text.push_str("confirmed known\n");
        for board in known {
            let _ = writeln!(text, "confirmed known {board}");
        }
    }
}

/// Parses the rest of a line that begins with `confirmed`. Returns `None` if it is malformed.
fn read_lineage(lineage: &mut Lineage, rest: &str) -> Option<()> {
    let words: Vec<&str> = rest.split(' ').collect();
    match words[..] {
        ["yes" | "no"] => {}
        ["drawn", kid, public_key, signature] => lineage.drawn.push(KeySignature {
            kid: FromHex::from_hex(kid).ok()?,
            public_key: hex::decode(public_key).ok()?,
            signature: hex::decode(signature).ok()?,
        }),
        ["past", digest] => lineage.past.push(FromHex::from_hex(digest).ok()?),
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

    fn stored() -> StoredKeyring {
        let [previous, current, next] = [1, 2, 3].map(|n| ClusterKey::new(n, [n as u8; 32]));
        StoredKeyring {
            guard: Guard::None,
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
    fn keyring_round_trips() {
        let whole = stored();
        assert_eq!(
            StoredKeyring::from_text(&whole.to_text()),
            Ok(whole.clone())
        );
        let mut one = whole;
        one.keyring = Keyring::new(one.keyring.current.clone());
        (one.confirmed, one.revoked) = (false, vec![]);
        for guard in [Guard::None, Guard::LeftBehind, Guard::Closed, Guard::Asking] {
            one.guard = guard;
            assert_eq!(StoredKeyring::from_text(&one.to_text()), Ok(one.clone()));
        }
        one.lineage = Some(Lineage {
            drawn: vec![KeySignature {
                kid: [5; 8],
                public_key: vec![6; 91],
                signature: vec![7; 71],
            }],
            past: vec![[8; 32], [9; 32]],
            known: Some([Id::of(b"a"), Id::of(b"b")].into()),
        });
        assert_eq!(StoredKeyring::from_text(&one.to_text()), Ok(one));
    }

    #[test]
    fn privacy_is_read_back_even_from_a_damaged_file() {
        for (version, is_on) in [(0, true), (1, true), (u64::MAX, false)] {
            let mut stored = stored();
            stored.lineage = Some(Lineage::default());
            stored.privacy = Privacy { version, is_on };
            let text = stored.to_text();
            assert_eq!(StoredKeyring::from_text(&text), Ok(stored.clone()));
            assert_eq!(text.lines().nth(2), Some("confirmed lineage"));
            let damaged = text.replace("current", "curr\0nt");
            assert!(StoredKeyring::from_text(&damaged).is_err());
            assert_eq!(StoredKeyring::privacy_in(&damaged), stored.privacy);
        }
    }

    /// After an update is rolled back, the old executable must open the file. It knows only these
    /// keywords, and uses the last `confirmed` line.
    #[test]
    fn releases_before_lineages_read_the_same_keys() {
        for confirmed in [true, false] {
            let mut stored = stored();
            (stored.confirmed, stored.guard) = (confirmed, Guard::Closed);
            stored.lineage = Some(Lineage {
                past: vec![[8; 32]],
                known: Some([Id::of(b"a")].into()),
                ..Lineage::default()
            });
            let text = stored.to_text();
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
    fn truncated_or_damaged_keyring_is_refused() {
        let text = stored().to_text();
        let two: Vec<&str> = text.lines().take(2).collect();
        assert_eq!(
            StoredKeyring::from_text(&two.join("\n")),
            Err(KeyringFormatError::NoKey)
        );
        assert_eq!(StoredKeyring::from_text(""), Err(KeyringFormatError::Mark));
        let short = text.replace(&"02".repeat(32), &"02".repeat(31));
        assert_eq!(
            StoredKeyring::from_text(&short),
            Err(KeyringFormatError::Line { line: 3 })
        );
        let foreign = format!("{}else 1\n", *text);
        assert_eq!(
            StoredKeyring::from_text(&foreign),
            Err(KeyringFormatError::Line { line: 8 })
        );
    }
}
