//! What a reader decides about one bucket of the keeper: its key, and the part that it holds.

use crate::{CopyKey, KeyFile, Root};
use roundel_base::site::Share;

/// The settings of Argon2 with which one password is tried. Each takes a board up to a second.
const SETTINGS_MAX: usize = 6;
/// The keeper shortens the name of a bucket to at least this length.
const SHORTENED_CHARS_MIN: usize = 50;

/// The prefix under which the history of keys is a part. A keeper need not know what it stands for.
const READINGS_PREFIX: &str = "\u{1}history";
/// Its name in a root. That is no share of keys, so no reader takes its files for keys.
const READINGS_LABEL: &str = "history:";

/// Returns the part that has the history of keys.
pub fn readings() -> Share {
    Share::Keys(READINGS_PREFIX.to_owned())
}

/// Returns whether a share is [`readings`].
pub fn is_readings(share: &Share) -> bool {
    matches!(share, Share::Keys(prefix) if prefix == READINGS_PREFIX)
}

/// Returns whether a share exists only as a part of a whole ring.
pub fn is_only_part(share: &Share) -> bool {
    share.is_reserved() || is_readings(share)
}

/// Returns [`Root::share`].
pub fn label_of(share: &Share) -> String {
    match is_readings(share) {
        true => READINGS_LABEL.to_owned(),
        false => share.to_string(),
    }
}

/// The key files of a copy, those that are most likely to open first.
#[derive(Debug, Default)]
pub struct KeyFiles(pub Vec<KeyFile>);

impl KeyFiles {
    /// Returns the key that was typed, if a file names it.
    pub fn typed_key(&self, typed: &str) -> Option<CopyKey> {
        self.0.iter().find_map(|it| it.typed_key(typed))
    }

    /// Returns the different settings with which a password must be hashed.
    pub fn password_settings(&self) -> Vec<&str> {
        let mut all = Vec::new();
        for settings in self.0.iter().filter_map(KeyFile::password_settings) {
            if all.len() < SETTINGS_MAX && !all.contains(&settings) {
                all.push(settings);
            }
        }
        all
    }

    /// Returns the key, if this hash unwraps one of the files.
    pub fn unwrap_key(&self, password_hash: &str) -> Option<CopyKey> {
        self.0.iter().find_map(|it| it.unwrap_key(password_hash))
    }
}

impl Root {
    /// Returns the name of its bucket at the source, or a word such as `keys` or `settings`.
    pub fn title(&self) -> &str {
        title_of(&self.share)
    }
}

fn title_of(share: &str) -> &str {
    match Share::parse(share) {
        _ if share == READINGS_LABEL => "keys-history",
        Ok(Share::Keys(_)) => "keys",
        Ok(Share::StrongKeys) => "strong-keys",
        Ok(Share::Settings) => "settings",
        Ok(Share::Bucket(_)) | Err(_) => share,
    }
}

/// Returns whether the keeper would give this name to the bucket for a root's share.
pub fn is_named_after(bucket: &str, share: &str) -> bool {
    let stem = title_of(share);
    // A name that was taken gets a number.
    let unnumbered = bucket.rsplit_once('-');
    let unnumbered = unnumbered.filter(|(_, number)| number.parse::<u8>().is_ok());
    let mut names = unnumbered.map(|it| it.0).into_iter().chain([bucket]);
    names.any(|name| match name.split_once('.') {
        Some((_, rest)) if name.len() >= SHORTENED_CHARS_MIN => stem.starts_with(rest),
        Some((_, rest)) => stem == rest,
        None => false,
    })
}

/// Returns the share that a bucket holds, given those of its roots from the newest. The roots of
/// any other share must be ignored.
///
/// The keeper's owner may have named the bucket herself, so it need not be [named after] its share.
/// A reader must then say which share it shows.
///
/// [named after]: is_named_after
pub fn share_of<'a>(
    bucket: &str,
    mut shares: impl Iterator<Item = &'a str> + Clone,
) -> Option<&'a str> {
    let newest = shares.clone().next();
    shares.find(|it| is_named_after(bucket, it)).or(newest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PlainFiles;

    #[test]
    fn root_of_another_part_does_not_take_a_bucket_over() {
        let (long, strong) = ("a".repeat(63), Share::StrongKeys.to_string());
        let shares = ["newest", "photos", "a.b-1", "keys:", &strong, &long];
        for (bucket, share) in [
            ("home.photos", "photos"),
            ("home.photos-2", "photos"),
            ("home.a.b-1", "a.b-1"),
            ("home.keys", "keys:"),
            ("home.strong-keys", &strong),
            (&format!("home.{}-2", &long[..52]), &long),
            ("home.photo", "newest"),
            ("chosen", "newest"),
        ] {
            assert_eq!(share_of(bucket, shares.into_iter()), Some(share));
        }
    }

    #[test]
    fn many_key_files_cost_few_hashes() {
        let key = CopyKey::new([7; 16]);
        let file = |it| KeyFile::new(&key, PlainFiles::Never, Some(&format!("{}$hash", it / 2)));
        let files = KeyFiles((0..99).map(file).collect());
        assert_eq!(files.password_settings(), ["0", "1", "2", "3", "4", "5"]);
        assert_eq!(files.unwrap_key("3$hash"), Some(key.clone()));
        assert_eq!(files.unwrap_key("3$other"), None);
        assert_eq!(files.typed_key(&key.to_string()), Some(key));
    }
}
