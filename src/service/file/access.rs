//! Who may read files: public buckets, the scope of the caller, and share links.
//!
//! Files are private by default. Reading a private bucket needs the scope `write`, because
//! unauthenticated clients have the scope `read`. `program/bucket` keeps the S3 keys and the marks
//! of public buckets, and `program/change` notifies the triggers of a bucket.
//!
//! A share link is the URL of a file with the query `expires=SECONDS&share=TAG`. The tag is an
//! HMAC under a key derived from the cluster key, followed by the id of the revocable token that
//! made the link, if any. It covers that id, the expiry, the file's name, entity tag and time, and
//! the salt that `end_shares` replaces. No link is stored.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use roundel_base::access::{Access, Caller, Scope};
use roundel_base::object::{BucketName, Object, ObjectName};
use roundel_security::hmac::{self, MacKey, Tag};
use roundel_security::key::{ClusterKey, Kid};
use roundel_wire::form;

use super::total::is_sign_of_backup;
use crate::Service;
use crate::call::Denial;
use crate::principal::{TokenLifetime, is_forwarded, is_proxy_field};
use crate::setting::ProxyTrust;
use crate::stream::StreamRequest;
use roundel_base::health::Refusal;

/// The expiry of a share link that does not expire.
const NEVER: u64 = 0;

/// A file, and the time of its write in milliseconds since 1970.
type Written = (Object, u64);

impl Service {
    /// Returns whether anybody may read and list a bucket. It need not exist.
    pub fn is_bucket_public(&self, bucket: &BucketName) -> bool {
        self.keys().access == Access::Open || self.is_bucket_marked(bucket)
    }

    /// Returns whether a bucket is public. The request then ends when that changes.
    pub fn is_public_for(&self, request: &StreamRequest, bucket: &BucketName) -> bool {
        let is_public = self.is_bucket_public(bucket);
        if is_public {
            let (service, bucket) = (self.clone(), bucket.clone());
            request
                .account
                .depend_on(move || service.is_bucket_public(&bucket));
        }
        is_public
    }

    /// Checks that a caller may read and list a bucket. The answer does not depend on whether the
    /// bucket exists. The rules of a private ring are checked separately.
    pub(crate) fn may_read_bucket(
        &self,
        caller: Caller,
        bucket: &BucketName,
    ) -> Result<(), Denial> {
        match caller {
            _ if self.is_bucket_public(bucket) => Ok(()),
            Caller::Limited(..) => self.check_bucket_reach(caller, bucket),
            _ => self.check_files(caller),
        }
    }

    /// Checks that a client may use all files without credentials.
    pub fn check_address(&self, request: &StreamRequest) -> Result<(), Denial> {
        let caller = self.identify_by_address(&request.head).caller;
        if is_forwarded(request.head.from.ip()) {
            return Err(Denial::NeedsCredentials);
        }
        let (service, is_confidential) = (self.clone(), request.is_confidential());
        let has_proxy = request.headers.iter().any(|it| is_proxy_field(it.0));
        let check = move || {
            if has_proxy && !service.settings().has::<ProxyTrust>("") {
                return Err(Denial::NeedsCredentials);
            }
            service
                .check_privacy(caller, is_confidential)
                .and(service.check_files(caller))
        };
        check().map(|()| request.account.depend_on(move || check().is_ok()))
    }

    /// Checks the rights of an S3 key that do not depend on a bucket being public.
    pub fn check_key(
        &self,
        request: &StreamRequest,
        access_key: &str,
        needed: Scope,
        bucket: Option<&BucketName>,
    ) -> Result<(), String> {
        let key = self.s3_key(access_key);
        let key = key.ok_or("this S3 key was removed; create another with `roundel key s3`")?;
        let privacy = self.check_privacy(Caller::Token(key.scope), request.is_confidential());
        self.note_key_outcome(access_key, privacy.is_err().then_some(Refusal::PrivateRing));
        privacy.map_err(|denial| denial.to_string())?;
        let (service, id) = (self.clone(), access_key.to_owned());
        request
            .account
            .depend_on(move || service.s3_key(&id).is_some());
        match key.bucket {
            Some(own) if bucket.is_some_and(|bucket| *bucket != own) => Err(format!(
                "this S3 key is limited to the bucket '{own}'; create another with `roundel key s3`"
            )),
            _ if key.scope < needed => {
                Err("this S3 key may only read; create another with `roundel key s3`".into())
            }
            _ => {
                let written = bucket.filter(|_| needed == Scope::Write);
                written.inspect(|it| self.health().note_own_key(it));
                Ok(())
            }
        }
    }

    /// Checks that the S3 key which everybody knows may be used. That needs an open ring.
    pub fn check_open_key(&self, bucket: Option<&BucketName>) -> Result<(), &'static str> {
        let access = self.keys().access;
        if let Some(bucket) = bucket.filter(|_| access.has_owner()) {
            self.health().note_open_key(bucket);
        }
        (access == Access::Open).then_some(()).ok_or(
            "only an open ring accepts the S3 key 'roundel', which everybody knows; create a key \
             with `roundel key s3` or under Access on the web page, and use that",
        )
    }

    /// Records that a client has uploaded a file with an S3 key.
    pub fn note_upload(&self, access_key: &str, name: &ObjectName) {
        if is_sign_of_backup(name.key()) && self.s3_key(access_key).is_some() {
            self.backups().note_writer(access_key, name.bucket());
        }
    }

    /// Checks that a bucket is that of the caller's token, if the token is limited.
    pub(crate) fn check_bucket_reach(
        &self,
        caller: Caller,
        bucket: &BucketName,
    ) -> Result<(), Denial> {
        let is_allowed = self.reach(caller).is_none_or(|it| it.has_bucket(bucket));
        is_allowed.then_some(()).ok_or(Denial::Limited)
    }

    /// Returns the path and query of a share link that lasts as long as such a token. An open ring
    /// has no key to sign with, and needs none.
    pub(crate) fn share_link(
        &self,
        name: &ObjectName,
        file: &Written,
        lifetime: TokenLifetime,
    ) -> String {
        let (url, keys) = (object_url(name), self.keys());
        let key = keys
            .keyring
            .as_ref()
            .and_then(|keyring| match lifetime.replaced_key {
                Some(kid) => keyring.find(&Kid(kid)),
                None => Some(&keyring.current),
            });
        let Some(key) = key else {
            return url;
        };
        let expires = lifetime.expires.unwrap_or(NEVER);
        let token = lifetime.id.as_ref().map_or(&[][..], |id| id);
        let message = &self.share_message(name, file, expires, token);
        let tag = URL_SAFE_NO_PAD.encode([&share_tag(key, message), token].concat());
        let separator = if url.contains('?') { '&' } else { '?' };
        format!("{url}{separator}expires={expires}&share={tag}")
    }

    /// Returns whether a request has a valid share link for this file. Other parameters are
    /// ignored. The request ends when the link is ended, but not when it expires.
    pub(crate) fn check_share(
        &self,
        name: &ObjectName,
        file: &Written,
        request: &StreamRequest,
    ) -> bool {
        let (policy, query) = (&self.env().entrance, request.path_and_query().1.to_owned());
        let is_current = parse_share(&query).is_some_and(|(expires, _)| {
            expires == NEVER || (policy.now)().wall.0 / 1_000 < expires
        });
        let (service, name, file) = (self.clone(), name.clone(), file.clone());
        request
            .account
            .depend_on(move || service.is_signed(&name, &file, &query));
        is_current && request.account.check_grant().is_ok()
    }

    /// Returns whether a valid share link may have expired, because no board knows the time.
    pub(crate) fn lacks_time_for_share(&self, request: &StreamRequest) -> bool {
        let share = parse_share(request.path_and_query().1);
        share.is_some_and(|(expires, _)| expires != NEVER) && !(self.env().entrance.is_clock_set)()
    }

    fn is_signed(&self, name: &ObjectName, file: &Written, query: &str) -> bool {
        let (Some((expires, presented)), keys) = (parse_share(query), self.keys()) else {
            return false;
        };
        let (tag, token) = presented.split_at(presented.len().min(hmac::TAG_BYTES));
        let is_listed = |id| self.listed_token(id).is_some();
        let message = self.share_message(name, file, expires, token);
        let mut accepted = keys.keyring.iter().flat_map(|keyring| keyring.keys());
        (token.is_empty() || token.try_into().is_ok_and(is_listed))
            && accepted.any(|key| hmac::equal(&share_tag(key, &message), tag))
    }

    /// Returns the text that a link signs.
    fn share_message(
        &self,
        name: &ObjectName,
        (object, written_ms): &Written,
        expires: u64,
        token: &[u8],
    ) -> String {
        // A name has no NUL, so the parts cannot be confused.
        let (etag, time_ms) = (object.etag(), object.time_ms);
        let (salt, token) = (self.share_salt().unwrap_or_default(), hex::encode(token));
        format!("{expires}\0{name}\0{etag}\0{time_ms}\0{token}\0{salt}\0{written_ms}")
    }
}

/// Returns the URL of a file on a board, without scheme and host.
///
/// Browsers and curl remove the segments `.` and `..`, even if the dots are percent-encoded. A key
/// with such a segment is therefore sent as a single segment, or else in the query.
pub fn object_url(name: &ObjectName) -> String {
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

fn share_tag(key: &ClusterKey, message: &str) -> Tag {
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
