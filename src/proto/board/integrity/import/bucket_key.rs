//! The name of the bucket within an own key, and the names that a bucket can be given instead.

use roundel_base::item::Key;
use roundel_base::object::BucketName;

/// The longest name of a bucket.
const NAME_BYTES_MAX: usize = 63;
/// The longest label within a name.
const LABEL_BYTES_MAX: usize = 24;

/// An own key that belongs to a bucket, in three parts.
#[derive(Clone, Copy, Debug)]
pub(super) struct BucketKey<'a> {
    letters: &'a str,
    pub(super) bucket: &'a str,
    rest: &'a str,
}

impl<'a> BucketKey<'a> {
    /// Splits a key. `base/object` lists the letters.
    pub(super) fn of(key: &'a Key) -> Option<Self> {
        let letter_count = match key.as_str().bytes().next().filter(|_| key.is_own())? {
            b'b' | b'm' | b'o' | b't' | b'v' => 1,
            b'h' | b'r' => 2,
            _ => return None,
        };
        let (letters, text) = key.as_str().split_at_checked(letter_count)?;
        let (bucket, rest) = text.split_at(text.find('/').unwrap_or(text.len()));
        BucketName::new(bucket).ok()?;
        Some(BucketKey {
            letters,
            bucket,
            rest,
        })
    }

    /// Returns the same key in another bucket. Only a key that no board writes can become too long,
    /// and stays as it is.
    pub(super) fn with_bucket(self, bucket: &str) -> Key {
        let key = |bucket| Key::own(&[self.letters, bucket, self.rest].concat());
        key(bucket)
            .or_else(|_| key(self.bucket))
            .expect("the parts are those of a key")
    }
}

/// Returns a valid name of a bucket that ends in the label, and from 2 on in the number.
pub(super) fn with_label(name: &str, label: &str, number: u32) -> String {
    let label = label.to_ascii_lowercase();
    let words = label.split(|it: char| !it.is_ascii_alphanumeric());
    let mut end = String::new();
    for word in words.filter(|it| !it.is_empty()) {
        end += &format!("-{word}");
    }
    end.truncate(LABEL_BYTES_MAX);
    end.truncate(end.trim_end_matches('-').len());
    if number > 1 || end.is_empty() {
        end += &format!("-{number}");
    }
    let start = &name[..name.len().min(NAME_BYTES_MAX - end.len())];
    [start.trim_end_matches(['-', '.']), &end].concat()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_bucket_of_a_key_is_replaced() {
        for (text, expected) in [
            ("babc", Some("bxyz")),
            ("oabc/abc/d", Some("oxyz/abc/d")),
            ("vabc/d\0f", Some("vxyz/d\0f")),
            ("hcabc", Some("hcxyz")),
            ("rsabc/passes", Some("rsxyz/passes")),
            ("hs", None),
            ("pabc", None),
        ] {
            let key = Key::own(text).unwrap();
            let renamed = BucketKey::of(&key).map(|it| it.with_bucket("xyz"));
            assert_eq!(renamed.as_ref().map(Key::as_str), expected);
        }
        assert!(BucketKey::of(&Key::new("babc").unwrap()).is_none());
        assert_eq!(with_label("photos", "Attic_Pi", 1), "photos-attic-pi");
    }

    proptest! {
        #[test]
        fn new_name_is_valid_and_differs_by_its_number(
            name in "[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]",
            label in "[A-Za-z0-9._-]{0,63}",
            number in 1..u32::MAX,
        ) {
            if BucketName::new(&name).is_ok() {
                let [one, next] = [number, number + 1].map(|it| with_label(&name, &label, it));
                prop_assert!(BucketName::new(&one).is_ok() && one != next, "{one}");
            }
        }
    }
}
