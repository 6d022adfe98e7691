//! Interprets the VALUE argument of `roundel put`.
//!
//! `@file` and `-` are stored as bytes, unchanged. Any other argument is JSON if it parses as JSON,
//! and a string otherwise, with a note if it looks like malformed JSON. `--string` and
//! `--json-value` resolve the ambiguity.

use std::io::Read;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use serde_json::value::RawValue;

use super::failure::{Failure, Kind};
use super::output::out::note;
use roundel_base::{limit, text};

/// Options for interpreting VALUE.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions {
    /// Treat VALUE as a string, whatever it looks like.
    pub string: bool,
    /// Require JSON, also from a file or standard input.
    pub json: bool,
}

/// A value in the encoding of a `put` request.
#[derive(Clone, Debug, Serialize)]
pub enum EncodedValue {
    /// JSON text, sent unchanged.
    #[serde(rename = "value")]
    Json(Box<RawValue>),
    /// Bytes in base64.
    #[serde(rename = "value_base64")]
    Base64(String),
}

/// Interprets the VALUE of a put. Reads a file or standard input up to the size limit of a value.
///
/// # Errors
/// A usage error if JSON is required and the text is not JSON; a general failure if a file is
/// unreadable or too large.
pub fn read(argument: &str, options: ReadOptions) -> Result<EncodedValue, Failure> {
    read_within(argument, options, limit::VALUE_BYTES_MAX)
}

/// Like [`read`], with another size limit for a file or standard input.
pub(crate) fn read_within(
    argument: &str,
    options: ReadOptions,
    bytes_max: usize,
) -> Result<EncodedValue, Failure> {
    if options.string {
        return Ok(text(argument));
    }
    let bytes = match argument.strip_prefix('@') {
        Some(path) => {
            let file = std::fs::File::open(path).map_err(|error| unreadable(path, &error))?;
            read_bounded(path, file, bytes_max)?
        }
        None if argument == "-" => {
            read_bounded("standard input", std::io::stdin().lock(), bytes_max)?
        }
        None => return parse_literal(argument, options),
    };
    if !options.json {
        return Ok(EncodedValue::Base64(BASE64_STANDARD.encode(bytes)));
    }
    json(text::read(&bytes).map_err(|error| not_json(error.to_string()))?)
}

fn parse_literal(argument: &str, options: ReadOptions) -> Result<EncodedValue, Failure> {
    match json(argument) {
        Err(failure) if options.json => Err(failure),
        Err(failure) => {
            if argument.trim_start().starts_with(['{', '[']) {
                note(&format!("{}; storing it as a string", failure.what()));
            }
            Ok(text(argument))
        }
        encoded => encoded,
    }
}

fn json(text: &str) -> Result<EncodedValue, Failure> {
    serde_json::from_str::<Box<RawValue>>(text)
        .map(EncodedValue::Json)
        .map_err(|error| not_json(error.to_string()))
}

fn not_json(why: String) -> Failure {
    Failure::usage(
        format!("the value is not JSON: {why}"),
        "correct the JSON, or omit --json-value to store the value as it is",
    )
}

fn text(argument: &str) -> EncodedValue {
    EncodedValue::Json(
        serde_json::value::to_raw_value(argument).expect("a string always serializes to JSON"),
    )
}

fn unreadable(name: &str, error: &std::io::Error) -> Failure {
    Failure::new(
        Kind::Failed,
        format!("{name} cannot be read: {error}"),
        "check the path; to store a string that starts with '@', add --string",
    )
}

fn read_bounded(name: &str, from: impl Read, bytes_max: usize) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    from.take(bytes_max as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| unreadable(name, &error))?;
    if bytes.len() > bytes_max {
        return Err(Failure::new(
            Kind::Failed,
            format!(
                "{name} is too large: a value can be at most {} KiB",
                bytes_max / 1_024
            ),
            "split the data across several keys",
        ));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn encode(argument: &str, string: bool, json: bool) -> String {
        match read(argument, ReadOptions { string, json }) {
            Ok(EncodedValue::Json(raw)) => format!("json {}", raw.get()),
            Ok(EncodedValue::Base64(text)) => format!("base64 {text}"),
            Err(failure) => format!("exit {}: {}", failure.exit_code(), failure.what()),
        }
    }

    #[test]
    fn json_is_unchanged_and_other_text_becomes_a_string() {
        assert_eq!(
            encode("{\"b\": 1.0,  \"a\":2}", false, false),
            "json {\"b\": 1.0,  \"a\":2}"
        );
        assert_eq!(
            encode("12345678901234567890123", false, false),
            "json 12345678901234567890123"
        );
        assert_eq!(encode("hello world", false, false), "json \"hello world\"");
        assert_eq!(encode("", false, false), "json \"\"");
        assert_eq!(encode("-5", false, false), "json -5");
    }

    #[test]
    fn string_flag_treats_any_argument_as_a_string() {
        assert_eq!(encode("42", true, false), "json \"42\"");
        assert_eq!(encode("@home", true, false), "json \"@home\"");
        assert_eq!(encode("-", true, false), "json \"-\"");
    }

    #[test]
    fn json_value_flag_refuses_plain_text() {
        assert!(encode("hello", false, true).starts_with("exit 2: the value is not JSON"));
        assert_eq!(encode("true", false, true), "json true");
    }

    #[test]
    fn file_is_bytes_unless_json_is_required() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), b"{\"a\":1}\n").unwrap();
        let at = format!("@{}", file.path().display());
        assert_eq!(encode(&at, false, false), "base64 eyJhIjoxfQo=");
        assert_eq!(encode(&at, false, true), "json {\"a\":1}");
        std::fs::write(file.path(), b"\xef\xbb\xbf{\"a\":1}\r\n").unwrap();
        assert_eq!(encode(&at, false, true), "json {\"a\":1}");
        std::fs::write(file.path(), b"\xff").unwrap();
        assert!(encode(&at, false, true).starts_with("exit 2: "));
    }

    #[test]
    fn oversized_value_is_refused_before_sending() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let at = format!("@{}", file.path().display());
        std::fs::write(file.path(), vec![0; limit::VALUE_BYTES_MAX]).unwrap();
        assert!(encode(&at, false, false).starts_with("base64"));
        std::fs::write(file.path(), vec![0; limit::VALUE_BYTES_MAX + 1]).unwrap();
        assert!(encode(&at, false, false).contains("at most 512 KiB"));
    }

    #[test]
    fn error_names_the_missing_file() {
        assert!(encode("@/no/such/file", false, false).starts_with("exit 1: /no/such/file"));
    }

    proptest! {
        #[test]
        fn any_literal_round_trips_through_json(word in "[^@].*") {
            prop_assume!(word != "-");
            let Ok(EncodedValue::Json(raw)) = read(&word, ReadOptions::default()) else {
                panic!("a word is never bytes");
            };
            let is_json = serde_json::from_str::<&RawValue>(&word).is_ok();
            if is_json {
                prop_assert_eq!(raw.get(), word.trim_matches([' ', '\t', '\n', '\r']));
            } else {
                prop_assert_eq!(serde_json::from_str::<String>(raw.get()).unwrap(), word);
            }
        }
    }
}
