//! The copy of a whole ring: every bucket, the keys and the settings, under one limit.
//!
//! It is a list of *parts*, each an ordinary copy with history, so `copier` and its passes do the
//! work. The source offers the reserved share of its settings, and lists its buckets in the hello.
//! The keeper adds a part for each. A bucket that is removed or left out looks empty, so its part
//! is held and expires like any other loss.
//!
//! A restore is a list of parts too. Its last one applies the settings, and offers the ring again.
//! The keeper updates nothing while the ring is not offered, and follows any ring that offers it.
//!
//! | Module | Purpose |
//! |---|---|
//! | `offer` | the source: what it shares, and its settings as a file |
//! | `key` | the source: the key of its copy, and what is still readable |
//! | `left_out` | the source: what stays at home, also under another name |
//! | `keep` | the keeper: its settings, and the list of parts |
//! | `restore` | the way back |
//! | `summary` | adds the parts up, for `get_sites` and the problems |
//! | `row` | the rows of the parts, the state of the encryption, and what a restore lacks |

mod keep;
mod key;
mod left_out;
mod offer;
mod restore;
mod row;
mod summary;

use roundel_base::object::BucketName;

/// The length of a name that leaves room for `.old`.
const NAME_CHARS_MAX: usize = 59;

/// Returns names for a new bucket, the best first: `STEM` and `ending`, then with `-2` and so on.
fn bucket_names<'a>(stem: &'a str, ending: &'a str) -> impl Iterator<Item = BucketName> + 'a {
    (1..100).filter_map(move |number| {
        let ending = match number {
            1 => ending.to_owned(),
            _ => format!("{ending}-{number}"),
        };
        let stem = &stem[..stem.floor_char_boundary(NAME_CHARS_MAX - ending.len())];
        BucketName::new(&format!("{}{ending}", stem.trim_end_matches(['.', '-']))).ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_bucket_gets_distinct_names_that_leave_room_for_old_files() {
        let stem = format!("0123456789abcdef.{}", "a.".repeat(31) + "b");
        let names = Vec::from_iter(bucket_names(&stem, "").take(3));
        assert!(names[0] != names[1] && names[1] != names[2]);
        assert!((names.iter()).all(|it| crate::definition::old_bucket(it).is_some()));
        let first = bucket_names("photos", "-restored").next().unwrap();
        assert_eq!(first.as_str(), "photos-restored");
    }
}
