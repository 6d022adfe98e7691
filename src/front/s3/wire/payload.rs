//! What the head of a request promises about its body: framing, length and checksums.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use roundel_base::object::{Checksum, ChecksumAlgorithm};

use super::checksum;
use super::error::{Code, Error, quoted};
use super::head::{Head, number};

/// How a body is framed and signed: the meaning of `x-amz-content-sha256`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Framing {
    /// Plain bytes that the signature does not cover.
    Unsigned,
    /// Plain bytes with this SHA-256, in lower-case hex.
    Hashed(String),
    /// The `aws-chunked` encoding.
    Chunked {
        /// Each chunk and the trailer have a signature.
        is_signed: bool,
        /// The algorithm of the checksum in the trailer, if there is one.
        trailer: Option<ChecksumAlgorithm>,
    },
}

/// The description of a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payload {
    /// The framing.
    pub framing: Framing,
    /// The length of the content without its framing, if the client declared it.
    pub length: Option<u64>,
    /// Content-MD5.
    pub md5: Option<[u8; 16]>,
    /// The checksum in the head. For CompleteMultipartUpload it is the object's, not the body's.
    pub checksum: Option<Checksum>,
    /// The algorithm of the checksum in the head or in the trailer, or the one to compute.
    pub algorithm: Option<ChecksumAlgorithm>,
}

impl Payload {
    /// Reads the description.
    ///
    /// # Errors
    /// If a field is malformed or contradicts another, or the framing is not supported.
    pub fn parse(head: &Head) -> Result<Self, Error> {
        let framing = framing(head)?;
        let (length_field, trailer) = match framing {
            Framing::Chunked { trailer, .. } => ("x-amz-decoded-content-length", trailer),
            _ => ("content-length", None),
        };
        let length = head.field(length_field).map(|text| {
            number(text).ok_or_else(|| Error::invalid_argument(length_field, text, "a number"))
        });
        let md5 = head.field("content-md5").map(|text| {
            let digest = STANDARD
                .decode(text)
                .ok()
                .and_then(|bytes| bytes.try_into().ok());
            let message = "Content-MD5 is not valid; send the 16 bytes of the MD5 in base64";
            digest.ok_or_else(|| Error::new(Code::InvalidDigest, message))
        });
        // AWS's JavaScript SDK presigns the checksum of an empty body, for lack of the content.
        let is_placeholder = head.parameter("x-amz-checksum-crc32") == Some("AAAAAA==");
        let checksum = checksum::of_head(head)?.filter(|_| !is_placeholder);
        if checksum.is_some() && trailer.is_some() {
            return Err(checksum::several());
        }
        // As in S3, a checksum that is sent takes precedence over the name of an algorithm.
        let named = checksum::algorithm_in(head, "x-amz-sdk-checksum-algorithm")?;
        let named = named.or(checksum::algorithm_in(head, "x-amz-checksum-algorithm")?);
        let sent = checksum.as_ref().map(|it| it.algorithm).or(trailer);
        Ok(Payload {
            framing,
            length: length.transpose()?,
            md5: md5.transpose()?,
            checksum,
            algorithm: sent.or(named),
        })
    }
}

fn framing(head: &Head) -> Result<Framing, Error> {
    const FIELD: &str = "x-amz-content-sha256";
    let trailer = head.field("x-amz-trailer").map(|name| {
        let algorithm = checksum::algorithm("x-amz-checksum-", &name.to_ascii_lowercase());
        algorithm.ok_or_else(|| Error::not_implemented(&format!("trailer {}", quoted(name))))
    });
    let trailer = trailer.transpose()?;
    let chunked = |is_signed| Ok(Framing::Chunked { is_signed, trailer });
    let mut codings = head.field("content-encoding").unwrap_or("").split(',');
    match head.field(FIELD).unwrap_or("UNSIGNED-PAYLOAD") {
        "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => chunked(false),
        "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" if trailer.is_some() => chunked(true),
        "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" if trailer.is_none() => chunked(true),
        // Storing such a body would keep its framing as content.
        hash if trailer.is_some()
            || (head.field("x-amz-decoded-content-length").is_some()
                && codings.any(|coding| coding.trim() == "aws-chunked")) =>
        {
            let expected = "the STREAMING- value that matches x-amz-trailer and aws-chunked";
            Err(Error::invalid_argument(FIELD, hash, expected))
        }
        "UNSIGNED-PAYLOAD" => Ok(Framing::Unsigned),
        hash if hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            Ok(Framing::Hashed(hash.to_ascii_lowercase()))
        }
        hash => {
            let expected = "the body's SHA-256 in hex, or UNSIGNED-PAYLOAD";
            Err(Error::invalid_argument(FIELD, hash, expected))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(fields: &str) -> Result<Payload, Code> {
        Payload::parse(&Head::of(&format!("PUT /b/k\n{fields}"))).map_err(|error| error.code)
    }

    #[test]
    fn chunked_body_has_its_decoded_length() {
        let payload = parse(
            "content-length: 99\nx-amz-decoded-content-length: 5\n\
             x-amz-content-sha256: STREAMING-UNSIGNED-PAYLOAD-TRAILER\n\
             x-amz-trailer: X-Amz-Checksum-Crc32c",
        );
        let payload = payload.unwrap();
        assert_eq!(payload.length, Some(5));
        assert_eq!(payload.algorithm, Some(ChecksumAlgorithm::Crc32c));
    }

    #[test]
    fn malformed_and_contradictory_fields_are_refused() {
        let two = "x-amz-checksum-crc32: AAAAAA==\nx-amz-checksum-crc32c: AAAAAA==";
        let framed = "content-encoding: aws-chunked\nx-amz-decoded-content-length: 1";
        for (fields, code) in [
            ("content-md5: AAAA", Code::InvalidDigest),
            ("x-amz-content-sha256: abc", Code::InvalidArgument),
            ("x-amz-trailer: x-amz-checksum-sha1", Code::InvalidArgument),
            ("x-amz-trailer: x-amz-meta-a", Code::NotImplemented),
            ("x-amz-sdk-checksum-algorithm: XXH3", Code::NotImplemented),
            (two, Code::InvalidRequest),
            (framed, Code::InvalidArgument),
        ] {
            assert_eq!(parse(fields), Err(code), "{fields}");
        }
    }
}
