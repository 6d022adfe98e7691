//! Arguments of the form `ring:BUCKET/KEY`.

use std::fmt;

use crate::failure::Failure;
use crate::output::out::escaped;
use roundel_base::object::{BucketName, NameError, ObjectName};

/// The start of every argument that names something in the ring.
pub(crate) const SCHEME: &str = "ring:";

/// A bucket, or a file or folder in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) bucket: BucketName,
    /// Everything after the first slash; empty for the bucket itself.
    pub(super) key: String,
}

impl Location {
    /// Parses an argument. `next` is the advice for one that does not start with `ring:`.
    pub(super) fn parse(text: &str, next: &str) -> Result<Self, Failure> {
        let Some(name) = text.strip_prefix(SCHEME) else {
            let what = format!("'{}' does not have the form ring:BUCKET/KEY", escaped(text));
            return Err(Failure::usage(what, next));
        };
        let (bucket, key) = name.split_once('/').unwrap_or((name, ""));
        let bucket = BucketName::new(bucket).map_err(|error| invalid(text, error))?;
        let key = key.to_owned();
        Ok(Location { bucket, key })
    }

    /// Returns whether this is a bucket or ends in a slash.
    pub(super) fn is_folder(&self) -> bool {
        self.key.is_empty() || self.key.ends_with('/')
    }

    /// Returns the folder of this name: its key is empty or ends in a slash.
    pub(super) fn as_folder(&self) -> Location {
        let slash = if self.is_folder() { "" } else { "/" };
        Location {
            bucket: self.bucket.clone(),
            key: format!("{}{slash}", self.key),
        }
    }

    /// Returns the name of the file whose key is this one followed by `rest`.
    pub(super) fn name(&self, rest: &str) -> Result<ObjectName, Failure> {
        ObjectName::new(self.bucket.clone(), &format!("{}{rest}", self.key)).map_err(|error| {
            invalid(
                &format!("{SCHEME}{}/{}{rest}", self.bucket, self.key),
                error,
            )
        })
    }
}

impl fmt::Display for Location {
    /// Control characters are escaped.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}", self.bucket, escaped(&self.key))
    }
}

fn invalid(text: &str, error: NameError) -> Failure {
    let error = error.to_string();
    let (what, next) = error.rsplit_once("; ").unwrap_or((&error, ""));
    Failure::usage(what, next).at(&escaped(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_is_kept_as_typed() {
        for (text, key, folder) in [
            ("ring:photos", "", ""),
            ("ring:photos/", "", ""),
            ("ring:photos/a", "a", "a/"),
            ("ring:photos//../a//", "/../a//", "/../a//"),
        ] {
            let location = Location::parse(text, "").unwrap();
            assert_eq!(location.key, key);
            assert_eq!(location.as_folder().key, folder);
        }
    }

    #[test]
    fn a_bad_bucket_is_a_usage_error() {
        for text in ["photos/a", "ring:", "ring:/a", "ring:Photos/a"] {
            assert_eq!(Location::parse(text, "").unwrap_err().exit_code(), 2);
        }
    }
}
