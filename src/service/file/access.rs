//! Who may read files: public buckets, the scope of the caller, and share links.
//!
//! Files are private by default. Reading a private bucket needs the scope `write`, because
//! unauthenticated clients have the scope `read`. `program/bucket` keeps the S3 keys and the marks
//! of public buckets, and `program/change` notifies the triggers of a bucket.
//!
//! A share link is the URL of a file with the query `expires=SECONDS&share=TAG`. The tag is an
//! HMAC over the expiry, the file's name and its entity tag, under a key derived from the cluster
//! key. Nothing is stored. The link ends when it expires, when the file gets other content, and
//! when that cluster key is dropped after a rotation.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use roundel_base::access::{Access, Caller, Scope};
use roundel_base::object::{BucketName, ObjectName};
use roundel_security::hmac::{self, MacKey, Tag};
use roundel_security::key::ClusterKey;
use roundel_wire::form;

use crate::call::Denial;
use crate::{Backend, Service};

/// The expiry of a share link that does not expire.
const NEVER: u64 = 0;

impl<B: Backend> Service<B> {
    /// Returns whether anybody may read and list a bucket. It need not exist.
    pub(crate) fn is_bucket_public(&self, bucket: &BucketName) -> bool {
        self.keys().access == Access::Open || self.is_bucket_marked(bucket)
    }

    /// Checks that a caller may read and list a bucket. The answer does not depend on whether the
    /// bucket exists. The rules of a private ring are checked separately.
    pub(crate) fn may_read_bucket(
        &self,
        caller: Caller,
        bucket: &BucketName,
    ) -> Result<(), Denial> {
        match self.is_bucket_public(bucket) {
            true => Ok(()),
            false => self.authorize(caller, Scope::Write),
        }
    }

    /// Returns the path and query of a share link. `etag` has no quotes, and `expires` is in
    /// seconds since 1970. An open ring has no key to sign with, and needs none.
    pub(crate) fn share_link(&self, name: &ObjectName, etag: &str, expires: Option<u64>) -> String {
        let (url, keys) = (object_url(name), self.keys());
        let Some(keyring) = &keys.keyring else {
            return url;
        };
        let expires = expires.unwrap_or(NEVER);
        let tag = URL_SAFE_NO_PAD.encode(share_tag(&keyring.current, name, etag, expires));
        let separator = if url.contains('?') { '&' } else { '?' };
        format!("{url}{separator}expires={expires}&share={tag}")
    }

    /// Returns whether `query` is that of a valid share link for this content of the file. `etag`
    /// has no quotes. Other parameters are ignored.
    pub(crate) fn check_share(&self, name: &ObjectName, etag: &str, query: &str) -> bool {
        let (Some((expires, presented)), keys) = (parse_share(query), self.keys()) else {
            return false;
        };
        let policy = &self.env().entrance;
        let is_current = expires == NEVER
            || ((policy.is_clock_set)() && (policy.now)().wall.0 / 1_000 < expires);
        let mut accepted = keys.keyring.iter().flat_map(|keyring| keyring.keys());
        is_current
            && accepted.any(|key| hmac::equal(&share_tag(key, name, etag, expires), &presented))
    }
}

/// Returns the URL of a file on a board, without scheme and host.
///
/// Browsers and curl remove the segments `.` and `..`, even if the dots are percent-encoded. A key
/// with such a segment is therefore sent as a single segment, or else in the query.
pub(crate) fn object_url(name: &ObjectName) -> String {
    let is_dots = |segment: &str| matches!(segment, "." | "..");
    let (bucket, key) = (name.bucket(), name.key());
    let encoded = form::encode(key);
    if is_dots(key) {
        format!("/files/{bucket}?key={encoded}")
    } else if key.split('/').any(is_dots) {
        format!("/files/{bucket}/{}", encoded.replace('/', "%2F"))
    } else {
        format!("/files/{bucket}/{encoded}")
    }
}

/// Returns the expiry and the tag in the query of a share link.
fn parse_share(query: &str) -> Option<(u64, Vec<u8>)> {
    let value_of = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name));
    let tag = URL_SAFE_NO_PAD.decode(value_of("share=")?).ok()?;
    Some((value_of("expires=")?.parse().ok()?, tag))
}

fn share_tag(key: &ClusterKey, name: &ObjectName, etag: &str, expires: u64) -> Tag {
    // A name has no NUL, so the parts cannot be confused.
    let message = format!("{expires}\0{name}\0{etag}");
    MacKey::new(&key.derive(&[b"roundel share link"])).tag(&[message.as_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_survives_the_normalisation_of_dot_segments() {
        for (name, url) in [
            ("box/a//b/", "/files/box/a//b/"),
            ("box/a+b (1)?%2F", "/files/box/a%2Bb%20%281%29%3F%252F"),
            ("box/a/../b", "/files/box/a%2F..%2Fb"),
            ("box/..", "/files/box?key=.."),
        ] {
            assert_eq!(object_url(&ObjectName::parse(name).unwrap()), url);
        }
    }
}
