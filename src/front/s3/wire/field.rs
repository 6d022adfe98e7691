//! The header fields of S3 requests: which are supported where, and the values of those that
//! describe metadata, conditions and the source of a copy.

use std::ops::Range;

use roundel_base::object::history::VersionId;
use roundel_base::object::{Metadata, ObjectName};
use roundel_wire::conditional::{Conditions, Validators, Verdict, parse_date, strong_tags};
use roundel_wire::form;

use super::checksum;
use super::error::{Code, Error, quoted};
use super::head::{Head, is_amz, is_field_value, number};

/// The standard fields that are stored with an object, and that `response-` parameters replace.
pub(super) const STORED: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

/// The fields of every request, as a list of words without `x-amz-`: credentials, the description
/// of the body, and those that cannot change a result here.
const GENERAL: &str = "algorithm credential date expires signature signedheaders content-sha256 \
                       decoded-content-length trailer sdk-checksum-algorithm checksum-algorithm \
                       checksum-type checksum-mode user-agent api-version te request-payer \
                       optional-object-attributes bypass-governance-retention";

/// The state that an object must have for a write to happen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteCondition {
    /// Any state.
    None,
    /// `If-None-Match: *`.
    Absent,
    /// `If-Match: *`.
    Exists,
    /// `If-Match` with these entity tags, without their quotes.
    Matches(Vec<String>),
}

/// The object that a copy reads, and the conditions on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopySource {
    /// The object.
    pub name: ObjectName,
    /// The bytes that UploadPartCopy reads; `None` for all. Never empty.
    pub range: Option<Range<u64>>,
    if_match: Option<String>,
    if_none_match: Option<String>,
    if_modified_since: Option<String>,
    if_unmodified_since: Option<String>,
}

impl WriteCondition {
    /// Returns the condition of an If-Match field.
    pub fn matching(text: &str) -> Self {
        match text.trim() {
            "*" => WriteCondition::Exists,
            list => WriteCondition::Matches(strong_tags(list).map(str::to_owned).collect()),
        }
    }

    pub(super) fn parse(head: &Head) -> Result<Self, Error> {
        match (head.field("if-match"), head.field("if-none-match")) {
            (None, None) => Ok(WriteCondition::None),
            (Some(text), None) => Ok(WriteCondition::matching(text)),
            (None, Some("*" | "\"*\"")) => Ok(WriteCondition::Absent),
            _ => Err(Error::not_implemented(
                "If-None-Match on a write, with an ETag or beside If-Match,",
            )),
        }
    }
}

impl CopySource {
    /// Returns whether the conditions hold for an object. As in RFC 9110 §13.2.2, a condition on
    /// the entity tag takes precedence over the corresponding one on the time.
    pub fn accepts(&self, etag: &str, time_ms: u64) -> bool {
        let conditions = Conditions {
            if_match: self.if_match.as_deref(),
            if_none_match: self.if_none_match.as_deref(),
            if_modified_since: self.if_modified_since.as_deref(),
            if_unmodified_since: self.if_unmodified_since.as_deref(),
        };
        conditions.evaluate(Validators { etag, time_ms }) == Verdict::Proceed
    }

    pub(super) fn parse(head: &Head) -> Result<Self, Error> {
        const FIELD: &str = "x-amz-copy-source";
        let text = head.field(FIELD).unwrap_or_default();
        let invalid = || Error::invalid_argument(FIELD, text, "BUCKET/KEY, percent-encoded");
        let (path, version) = text.split_once("?versionId=").unwrap_or((text, "null"));
        check_version(Some(version))?;
        let path = form::decode(path).map_err(|_| invalid())?;
        let name = ObjectName::parse(path.strip_prefix('/').unwrap_or(&path));
        let field = |suffix: &str| head.field(&format!("{FIELD}-{suffix}"));
        let time = |suffix: &str| match field(suffix) {
            Some(text) if parse_date(text).is_none() => {
                Err(Error::invalid_argument(suffix, text, "an HTTP date"))
            }
            text => Ok(text.map(str::to_owned)),
        };
        Ok(CopySource {
            name: name.map_err(|_| invalid())?,
            range: field("range").map(copied_range).transpose()?,
            if_match: field("if-match").map(str::to_owned),
            if_none_match: field("if-none-match").map(str::to_owned),
            if_modified_since: time("if-modified-since")?,
            if_unmodified_since: time("if-unmodified-since")?,
        })
    }
}

/// Refuses every field that has a meaning which the operation would not honour. `allowed` lists the
/// operation's own fields without `x-amz-`; a word that ends in a hyphen is a prefix.
pub(super) fn check_supported(head: &Head, allowed: &str) -> Result<(), Error> {
    let is_listed = |name: &str| {
        let mut words = GENERAL.split(' ').chain(allowed.split(' '));
        words.any(|word| word == name || (word.ends_with('-') && name.starts_with(word)))
    };
    for (name, value) in head.fields() {
        let short = name.strip_prefix("x-amz-").unwrap_or(name);
        let is_supported = match short {
            "content-range" => false,
            "if-match" | "if-none-match" | "if-modified-since" | "if-unmodified-since" => {
                // Browsers and caches add these to any read, and a full response is always valid.
                !is_amz(name) && (is_listed(short) || matches!(head.method(), "GET" | "HEAD"))
            }
            _ if !is_amz(name) => true,
            "security-token" if !value.is_empty() => {
                let message = "S3 keys of a ring have no session token; unset AWS_SESSION_TOKEN";
                return Err(Error::new(Code::InvalidToken, message));
            }
            // A read may ignore all but a client's encryption key.
            _ if matches!(head.method(), "GET" | "HEAD") => !short.contains("encryption-customer"),
            "security-token" | "tagging" => value.is_empty(),
            "bucket-object-lock-enabled" => value.eq_ignore_ascii_case("false"),
            "acl" if is_listed(short) => check_private(value).map(|()| true)?,
            _ => is_listed(short) || checksum::algorithm("checksum-", short).is_some(),
        };
        if !is_supported {
            return Err(unsupported(name));
        }
    }
    Ok(())
}

fn unsupported(field: &str) -> Error {
    let mut error = Error::not_implemented(&format!("header {}", quoted(field)));
    let settings = [
        (
            "server-side-encryption",
            " (--sse, rclone's server_side_encryption, s3fs's use_sse)",
        ),
        ("tagging", " (--tagging, Tagging)"),
        (
            "object-lock",
            " (object lock, retention or immutable backups)",
        ),
        ("grant-", " (--grants, --acl-grant)"),
    ];
    let setting = settings.iter().find(|(part, _)| field.contains(part));
    error.message += setting.map_or("", |(_, setting)| setting);
    error
}

/// Checks that a canned ACL grants nothing to others. All objects have one owner.
fn check_private(acl: &str) -> Result<(), Error> {
    match acl {
        "" | "private" | "bucket-owner-read" | "bucket-owner-full-control" => Ok(()),
        _ => Err(Error::new(
            Code::NotImplemented,
            format!(
                "the ACL {} is not supported; use 'private', and publish a whole bucket with \
                 `roundel share ring:BUCKET --public`",
                quoted(acl)
            ),
        )),
    }
}

/// Returns the fields to store with an object.
pub(super) fn metadata(head: &Head) -> Metadata {
    let mut metadata = Metadata::new();
    for (name, value) in head.fields() {
        if name == "content-encoding" {
            let is_kept = |coding: &&str| !coding.trim().eq_ignore_ascii_case("aws-chunked");
            let codings: Vec<&str> = value.split(',').filter(is_kept).collect();
            if !codings.is_empty() {
                metadata.push((name.clone(), codings.join(",").trim().to_owned()));
            }
        } else if name.starts_with("x-amz-meta-") || STORED.contains(&name.as_str()) {
            metadata.push((name.clone(), value.clone()));
        }
    }
    metadata
}

/// Returns the fields that `response-` parameters set.
pub(super) fn overrides(head: &Head) -> Result<Metadata, Error> {
    let mut fields = Metadata::new();
    for name in STORED {
        let parameter = format!("response-{name}");
        match head.parameter(&parameter) {
            Some(value) if is_field_value(value) => fields.push((name.into(), value.into())),
            Some(value) => {
                let expected = "a text without control characters";
                return Err(Error::invalid_argument(&parameter, value, expected));
            }
            None => {}
        }
    }
    Ok(fields)
}

/// Checks the form of a version's id.
///
/// # Errors
/// If it is neither `null` nor an id.
pub fn check_version(version: Option<&str>) -> Result<(), Error> {
    match version {
        Some(id) if id != "null" && VersionId::parse(id).is_none() => {
            let expected = "'null' or an id from the list of versions";
            Err(Error::invalid_argument("versionId", id, expected))
        }
        _ => Ok(()),
    }
}

fn copied_range(text: &str) -> Result<Range<u64>, Error> {
    let bounds = text
        .strip_prefix("bytes=")
        .and_then(|range| range.split_once('-'));
    let range =
        bounds.and_then(|(first, last)| Some(number(first)?..number(last)?.checked_add(1)?));
    let invalid = || Error::invalid_argument("x-amz-copy-source-range", text, "bytes=FIRST-LAST");
    range.filter(|range| !range.is_empty()).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(fields: &str) -> Result<CopySource, Error> {
        CopySource::parse(&Head::of(&format!("PUT /\nx-amz-copy-source: {fields}")))
    }

    #[test]
    fn aws_chunked_is_not_stored_as_an_encoding() {
        let stored = |codings| metadata(&Head::of(&format!("PUT /\nContent-Encoding: {codings}")));
        assert_eq!(stored("aws-chunked"), []);
        assert_eq!(stored("aws-chunked, gzip, br")[0].1, "gzip, br");
    }

    #[test]
    fn source_of_a_copy_is_decoded_once() {
        let parsed = source("/abc/a+b%20%2541//..?versionId=null").unwrap();
        assert_eq!(parsed.name.key(), "a+b %41//..");
        for text in ["abc", "abc/k?versionId=1", "abc/%"] {
            assert_eq!(source(text).unwrap_err().code, Code::InvalidArgument);
        }
        let range = |text| source(&format!("abc/k\nx-amz-copy-source-range: {text}"));
        assert_eq!(range("bytes=2-2").unwrap().range, Some(2..3));
        for text in ["2-3", "bytes=2-", "bytes=3-2", "bytes=0-1,3-4"] {
            assert!(range(text).is_err(), "{text}");
        }
    }

    #[test]
    fn etag_of_a_source_takes_precedence_over_its_time() {
        let accepts = |conditions: &[&str]| {
            let lines = conditions
                .iter()
                .map(|it| format!("\nx-amz-copy-source-if-{it}"));
            let source = source(&format!("abc/k{}", lines.collect::<String>()));
            source.unwrap().accepts("e", 1_500)
        };
        let since = |second| format!("modified-since: Thu, 01 Jan 1970 00:00:0{second} GMT");
        assert!(accepts(&[&since(0)]) && !accepts(&[&since(1)]));
        assert!(!accepts(&[&format!("un{}", since(0))]));
        assert!(accepts(&[
            "match: \"a\", \"e\"",
            &format!("un{}", since(0))
        ]));
        assert!(!accepts(&["none-match: e", &since(0)]) && !accepts(&["match: a"]));
    }
}
