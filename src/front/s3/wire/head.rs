//! The method, target and header fields of an S3 request, decoded but not yet interpreted.

use roundel_wire::form::{self, FormError};

use super::error::{Code, Error, quoted};

/// The maximum number of query parameters. A presigned URL may carry its header fields as such.
const PARAMETERS_MAX: usize = 64;

/// The head of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    pub(super) method: String,
    /// The path as it was sent.
    pub(super) raw_path: String,
    /// The decoded path, which starts with a slash. It is never normalised.
    pub(super) path: String,
    /// The decoded query. No name occurs twice.
    pub(super) parameters: Vec<(String, String)>,
    /// Lower-case names and their values. The values of a repeated field are joined with commas.
    fields: Vec<(String, String)>,
    /// How many of `fields` were sent as header fields. The rest are the `x-amz-` parameters.
    sent_fields: usize,
}

impl Head {
    /// Decodes a request's head.
    ///
    /// # Errors
    /// If the target is not a percent-encoded path and query, or a parameter is repeated.
    pub fn parse(method: &str, target: &str, sent: &[(String, String)]) -> Result<Self, Error> {
        let invalid = |error| match error {
            FormError::TooMany => {
                let message = format!("there are over {PARAMETERS_MAX} parameters; send fewer");
                Error::new(Code::InvalidURI, message)
            }
            FormError::Repeated(name) => {
                let message = format!("parameter {} occurs twice; send it once", quoted(&name));
                Error::new(Code::InvalidURI, message)
            }
            _ => Error::new(Code::InvalidURI, error.to_string()),
        };
        let (raw_path, query) = target.split_once('?').unwrap_or((target, ""));
        if !raw_path.starts_with('/') {
            let message = "the request target must start with /; send a path";
            return Err(Error::new(Code::InvalidURI, message));
        }
        let mut fields: Vec<(String, String)> = Vec::new();
        for (name, value) in sent {
            let value = value.trim_ascii();
            let name = name.to_ascii_lowercase();
            match fields.iter_mut().find(|(known, _)| *known == name) {
                Some((_, known)) => known.extend([",", value]),
                None => fields.push((name, value.to_owned())),
            }
        }
        let mut head = Head {
            method: method.to_owned(),
            raw_path: raw_path.to_owned(),
            path: form::decode(raw_path).map_err(invalid)?,
            parameters: form::parameters_up_to(query, PARAMETERS_MAX).map_err(invalid)?,
            sent_fields: fields.len(),
            fields,
        };
        head.add_fields_of_query()?;
        Ok(head)
    }

    /// Returns the method.
    pub fn method(&self) -> &str {
        &self.method
    }

    /// Returns the header field with this lower-case name. A query parameter that starts with
    /// `x-amz-` counts as one.
    pub fn field(&self, name: &str) -> Option<&str> {
        find(&self.fields, name)
    }

    pub(super) fn fields(&self) -> &[(String, String)] {
        &self.fields
    }

    pub(super) fn sent_fields(&self) -> &[(String, String)] {
        &self.fields[..self.sent_fields]
    }

    pub fn parameter(&self, name: &str) -> Option<&str> {
        find(&self.parameters, name)
    }

    fn add_fields_of_query(&mut self) -> Result<(), Error> {
        for (name, value) in self.parameters.iter().filter(|(name, _)| is_amz(name)) {
            let name = name.to_ascii_lowercase();
            let is_valid = name.bytes().all(is_token_byte) && is_field_value(value);
            match find(&self.fields, &name) {
                None if is_valid => self.fields.push((name, value.clone())),
                Some(known) if known == value => {}
                // The payload of a presigned request is usually unsigned, whatever its field says.
                Some(_) if name == "x-amz-content-sha256" => {}
                _ => {
                    let expected = "it once, and without control characters";
                    return Err(Error::invalid_argument("a parameter", &name, expected));
                }
            }
        }
        Ok(())
    }
}

pub(super) fn find<'a>(all: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let found = all.iter().find(|(known, _)| known == name);
    found.map(|(_, value)| value.as_str())
}

/// Returns whether a name starts with `x-amz-`, in any case.
pub(super) fn is_amz(name: &str) -> bool {
    let start = name.get(.."x-amz-".len());
    start.is_some_and(|start| start.eq_ignore_ascii_case("x-amz-"))
}

/// Returns whether a text can be sent as the value of a header field (RFC 9110 §5.5).
pub(super) fn is_field_value(text: &str) -> bool {
    !text
        .bytes()
        .any(|byte| byte.is_ascii_control() && byte != b'\t')
}

/// Parses decimal digits, without a sign.
pub(super) fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

fn is_token_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Head {
        /// Parses `METHOD TARGET`, followed by a line for each header field.
        pub(in crate::wire) fn of(text: &str) -> Self {
            let mut lines = text.lines();
            let (method, target) = lines.next().unwrap().split_once(' ').unwrap();
            let fields = lines.map(|line| line.trim_start().split_once(':').unwrap());
            let fields: Vec<_> = fields.map(|(a, b)| (a.into(), b.into())).collect();
            Head::parse(method, target, &fields).unwrap()
        }
    }

    #[test]
    fn repeated_fields_are_joined_and_amz_parameters_are_fields() {
        let head = Head::of("PUT /b?X-Amz-Meta-A=1+2\nX-Amz-Meta-B: 1 \nx-amz-meta-b: 2");
        assert_eq!(head.field("x-amz-meta-a"), Some("1 2"));
        assert_eq!(head.field("x-amz-meta-b"), Some("1,2"));
        assert_eq!(head.sent_fields().len(), 1);
    }

    #[test]
    fn parameter_cannot_inject_or_contradict_a_field() {
        for query in [
            "x-amz-meta-a=1%0D%0Aa:b",
            "x-amz-meta-a%3A=1",
            "x-amz-acl=b",
        ] {
            let fields = [("x-amz-acl".into(), "a".into())];
            let error = Head::parse("PUT", &format!("/b?{query}"), &fields).unwrap_err();
            assert_eq!(error.code, Code::InvalidArgument, "{query}");
        }
    }

    #[test]
    fn malformed_target_is_refused() {
        for target in ["*", "/b/50%", "/b/%ff", "/b?acl&acl"] {
            let error = Head::parse("GET", target, &[]).unwrap_err();
            assert_eq!(error.code, Code::InvalidURI, "{target}");
        }
    }
}
