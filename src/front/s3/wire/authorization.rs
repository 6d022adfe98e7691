//! The credentials of Signature Version 4, in the Authorization field or in a presigned URL, and
//! the canonical request that they sign. `security/sigv4` computes the signatures.

use std::collections::BTreeMap;

use roundel_wire::form;

use super::date;
use super::error::{Code, Error, quoted};
use super::head::{Head, find, is_amz, number};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The longest life of a presigned URL, as in S3: seven days.
const EXPIRES_S_MAX: u64 = 7 * 86_400;

/// The credentials of a request. They are well formed, but not yet verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authorization {
    /// The id of the S3 key.
    pub access_key: String,
    /// `DATE/REGION/s3/aws4_request`, with any region.
    pub scope: String,
    /// The time of signing, as `20130524T000000Z`.
    pub timestamp: String,
    /// The same time in milliseconds since 1970.
    pub time_ms: u64,
    /// The life of a presigned URL in seconds; `None` for a signature in the header.
    pub expires_s: Option<u64>,
    /// The signature as it was sent, which should be hex.
    pub signature: String,
    signed_fields: String,
    payload_hash: String,
}

/// Returns whether a request has an AWS signature of any version, in its Authorization field or in
/// its query.
pub fn is_signed(authorization: Option<&str>, target: &str) -> bool {
    let query = target.split_once('?').map_or("", |(_, query)| query);
    let mut names = query
        .split('&')
        .filter_map(|parameter| parameter.split('=').next());
    authorization.is_some_and(|it| it.starts_with("AWS4-") || it.starts_with("AWS "))
        || names.any(|name| {
            matches!(
                name,
                "X-Amz-Algorithm" | "X-Amz-Signature" | "AWSAccessKeyId"
            )
        })
}

impl Authorization {
    /// Reads the credentials.
    ///
    /// # Errors
    /// If they are missing, malformed or of another version, or leave a field unsigned that can
    /// change the request's meaning.
    pub fn parse(head: &Head) -> Result<Self, Error> {
        let field = head.field("authorization");
        if field.is_some_and(|it| it.starts_with("AWS "))
            || head.parameter("AWSAccessKeyId").is_some()
        {
            return Err(Error::new(
                Code::InvalidRequest,
                "Signature Version 2 is not supported; set the client's region to 'roundel', or \
                 its signature version to s3v4, so that it uses AWS4-HMAC-SHA256",
            ));
        }
        let authorization = match (field, head.parameter("X-Amz-Signature")) {
            (Some(field), None) => Authorization::of_field(head, field)?,
            (None, _) => Authorization::of_query(head)?,
            (Some(_), Some(_)) => {
                let message = "the request has credentials twice; send either Authorization or \
                               a presigned URL";
                return Err(Error::new(Code::InvalidArgument, message));
            }
        };
        authorization.check_coverage(head)?;
        Ok(authorization)
    }

    /// Returns the canonical requests that the client may have signed. Most clients sign the path
    /// in AWS's encoding, and some as they send it. Both name the same object.
    pub fn canonical_requests(&self, head: &Head) -> Vec<String> {
        let encode = form::encode_parameter;
        let parameters = head.parameters.iter();
        let signed = parameters.filter(|(name, _)| name != "X-Amz-Signature");
        // A map sorts by name. No name occurs twice.
        let signed: BTreeMap<String, String> = signed
            .map(|(name, value)| (encode(name), encode(value)))
            .collect();
        let mut rest = String::new();
        for (name, value) in &signed {
            rest.extend([if rest.is_empty() { "" } else { "&" }, name, "=", value]);
        }
        for name in self.signed_fields.split(';') {
            let value = find(head.sent_fields(), name).unwrap_or_default();
            let words: Vec<&str> = value.split_ascii_whitespace().collect();
            rest.extend(["\n", name, ":", &words.join(" ")]);
        }
        rest.extend(["\n\n", &self.signed_fields, "\n", &self.payload_hash]);
        let mut paths = vec![form::encode(&head.path), head.raw_path.clone()];
        paths.dedup();
        let request = |path: &String| format!("{}\n{path}\n{rest}", head.method);
        paths.iter().map(request).collect()
    }

    fn of_field(head: &Head, field: &str) -> Result<Self, Error> {
        let code = Code::AuthorizationHeaderMalformed;
        let (algorithm, list) = field.split_once(' ').unwrap_or((field, ""));
        check_algorithm(algorithm, code)?;
        let component = |name: &str| {
            let mut all = list
                .split(',')
                .filter_map(|parameter| parameter.trim().split_once('='));
            let found = all.find(|(known, _)| *known == name);
            found
                .map(|(_, value)| value)
                .ok_or_else(|| missing(code, name))
        };
        let time_ms = match head.field("x-amz-date") {
            Some(text) => date::parse_basic(text).or_else(|| date::parse_http(text)),
            None => (head.field("date"))
                .and_then(|text| date::parse_http(text).or_else(|| date::parse_basic(text))),
        };
        let time_ms = time_ms.ok_or_else(|| {
            let message = "the request has no valid date; send X-Amz-Date as 20260524T120000Z";
            Error::new(Code::AccessDenied, message)
        })?;
        let payload_hash = head.field("x-amz-content-sha256").ok_or_else(|| {
            let message = "x-amz-content-sha256 is missing; send the body's SHA-256 in hex, or \
                           UNSIGNED-PAYLOAD";
            Error::new(Code::InvalidRequest, message)
        })?;
        let timestamp = date::basic(time_ms);
        let (access_key, scope) = split_credential(component("Credential")?, &timestamp, code)?;
        Ok(Authorization {
            access_key,
            scope,
            timestamp,
            time_ms,
            expires_s: None,
            signature: component("Signature")?.to_owned(),
            signed_fields: component("SignedHeaders")?.to_owned(),
            payload_hash: payload_hash.to_owned(),
        })
    }

    fn of_query(head: &Head) -> Result<Self, Error> {
        let code = Code::AuthorizationQueryParametersError;
        let parameter = |name: &str| head.parameter(name).ok_or_else(|| missing(code, name));
        check_algorithm(parameter("X-Amz-Algorithm")?, code)?;
        let timestamp = parameter("X-Amz-Date")?;
        let time_ms = date::parse_basic(timestamp)
            .ok_or_else(|| Error::new(code, "X-Amz-Date is no date; write 20260524T120000Z"))?;
        let expires_s =
            number(parameter("X-Amz-Expires")?).filter(|seconds| *seconds <= EXPIRES_S_MAX);
        let expires_s = expires_s.ok_or_else(|| {
            let message = "X-Amz-Expires must be 0 to 604800 seconds; sign the link for at most \
                           a week, or use `roundel share`";
            Error::new(code, message)
        })?;
        let (access_key, scope) =
            split_credential(parameter("X-Amz-Credential")?, timestamp, code)?;
        let signed_fields = parameter("X-Amz-SignedHeaders")?;
        let hash_field = "x-amz-content-sha256";
        let is_hash_signed = signed_fields.split(';').any(|name| name == hash_field);
        let payload_hash = head.parameter("X-Amz-Content-Sha256");
        let payload_hash = payload_hash.or(head.field(hash_field).filter(|_| is_hash_signed));
        Ok(Authorization {
            access_key,
            scope,
            timestamp: timestamp.to_owned(),
            time_ms,
            expires_s: Some(expires_s),
            signature: parameter("X-Amz-Signature")?.to_owned(),
            signed_fields: signed_fields.to_owned(),
            payload_hash: payload_hash.unwrap_or("UNSIGNED-PAYLOAD").to_owned(),
        })
    }

    /// Checks that the host and all `x-amz-` fields are signed. Otherwise the holder of a link for
    /// an upload could add `x-amz-copy-source`, for example.
    fn check_coverage(&self, head: &Head) -> Result<(), Error> {
        let signed: Vec<&str> = self.signed_fields.split(';').collect();
        // Each name makes the canonical request longer by its value.
        if !signed.is_sorted_by(|one, other| one < other) {
            let message = "SignedHeaders is not sorted, or repeats a name; check the client";
            return Err(Error::new(Code::AuthorizationHeaderMalformed, message));
        }
        let sent = head.sent_fields().iter().map(|(name, _)| name.as_str());
        let needed = sent.filter(|name| is_amz(name) && *name != "x-amz-content-sha256");
        match needed.chain(["host"]).find(|name| !signed.contains(name)) {
            None => Ok(()),
            Some(name) => Err(Error::new(
                Code::AccessDenied,
                format!("header {} is not signed; sign it too", quoted(name)),
            )),
        }
    }
}

fn missing(code: Code, name: &str) -> Error {
    Error::new(code, format!("the credentials lack {name}; sign again"))
}

fn check_algorithm(algorithm: &str, code: Code) -> Result<(), Error> {
    match algorithm {
        ALGORITHM => Ok(()),
        "AWS4-ECDSA-P256-SHA256" => Err(Error::not_implemented("Signature Version 4A")),
        other => Err(Error::new(
            code,
            format!("{} is no known algorithm; use {ALGORITHM}", quoted(other)),
        )),
    }
}

/// Splits a credential into its access key and its scope.
fn split_credential(text: &str, timestamp: &str, code: Code) -> Result<(String, String), Error> {
    let (access_key, scope) = text.split_once('/').unwrap_or_default();
    match scope.splitn(5, '/').collect::<Vec<_>>()[..] {
        [day, _, "s3", "aws4_request"] if timestamp.get(..8) == Some(day) => {
            Ok((access_key.to_owned(), scope.to_owned()))
        }
        _ => Err(Error::new(
            code,
            "the credential must be KEY/DATE/REGION/s3/aws4_request, with the date of the \
             request; sign for the service s3",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const CREDENTIAL: &str = "AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request";

    fn signed(request: &str, names: &str) -> Head {
        Head::of(&format!(
            "{request}\nHost: h\nx-amz-date: 20130524T000000Z\nx-amz-content-sha256: HASH\n\
             Authorization: {ALGORITHM} Credential={CREDENTIAL}, SignedHeaders={names},Signature=0"
        ))
    }

    fn canonical(head: &Head) -> Vec<String> {
        Authorization::parse(head).unwrap().canonical_requests(head)
    }

    #[test]
    fn canonical_request_sorts_encodes_and_trims() {
        let head = signed(
            "GET /b/a+b%20(1)//..?prefix=a/b+c&a-b&a=%7E\nx-amz-meta-a:  1   2",
            "host;x-amz-date;x-amz-meta-a",
        );
        let rest = "a=~&a-b=&prefix=a%2Fb%20c\nhost:h\nx-amz-date:20130524T000000Z\n\
                    x-amz-meta-a:1 2\n\nhost;x-amz-date;x-amz-meta-a\nHASH";
        let paths = ["/b/a%2Bb%20%281%29//..", "/b/a+b%20(1)//.."];
        let expected = paths.map(|path| format!("GET\n{path}\n{rest}"));
        assert_eq!(canonical(&head), expected);
    }

    /// The example of a presigned URL in the S3 API Reference.
    #[test]
    fn presigned_url_has_the_published_canonical_request() {
        let query = format!(
            "X-Amz-Algorithm={ALGORITHM}&X-Amz-Credential={}&X-Amz-Date=20130524T000000Z&\
             X-Amz-Expires=86400&X-Amz-SignedHeaders=host",
            CREDENTIAL.replace('/', "%2F")
        );
        let host = "host:examplebucket.s3.amazonaws.com";
        let head = Head::of(&format!("GET /test.txt?{query}&X-Amz-Signature=0\n{host}"));
        let expected = format!("GET\n/test.txt\n{query}\n{host}\n\nhost\nUNSIGNED-PAYLOAD");
        assert_eq!(canonical(&head), [expected]);
        let parsed = Authorization::parse(&head).unwrap();
        assert_eq!(parsed.expires_s, Some(86_400));
        assert_eq!(parsed.time_ms, 1_369_353_600_000);
    }

    #[test]
    fn host_and_amz_fields_must_be_signed_once() {
        let code = |request, names| Authorization::parse(&signed(request, names)).map(drop);
        let code = |request, names| code(request, names).unwrap_err().code;
        assert_eq!(code("GET /", "x-amz-date"), Code::AccessDenied);
        let copy = "PUT /b/k\nx-amz-copy-source: other/k";
        assert_eq!(code(copy, "host;x-amz-date"), Code::AccessDenied);
        let repeated = code("GET /", "host;host;x-amz-date");
        assert_eq!(repeated, Code::AuthorizationHeaderMalformed);
    }

    #[test]
    fn version_2_is_recognised_and_refused_with_advice() {
        assert!(is_signed(Some("AWS a:b"), "/") && is_signed(None, "/b?a&AWSAccessKeyId=a"));
        assert!(!is_signed(
            Some("Bearer AWS"),
            "/X-Amz-Signature?key=X-Amz-Signature"
        ));
        for request in ["GET /\nAuthorization: AWS a:b", "GET /?AWSAccessKeyId=a"] {
            let error = Authorization::parse(&Head::of(request)).unwrap_err();
            assert!(error.message.contains("region"), "{error}");
        }
    }

    proptest! {
        #[test]
        fn different_targets_never_share_a_canonical_request(
            one in "/([ab/+?&=]|%2[5BF0]|%3[DF]|%0A){0,5}",
            other in "/([ab/+?&=]|%2[5BF0]|%3[DF]|%0A){0,5}",
        ) {
            let parse = |target: &str| {
                Head::parse("GET", target, &[]).ok()?;
                Some(signed(&format!("GET {target}"), "host;x-amz-date"))
            };
            if let (Some(mut one), Some(mut other)) = (parse(&one), parse(&other))
                && canonical(&one).iter().any(|it| canonical(&other).contains(it))
            {
                one.parameters.sort();
                other.parameters.sort();
                prop_assert_eq!((one.path, one.parameters), (other.path, other.parameters));
            }
        }
    }
}
