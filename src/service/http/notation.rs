//! The notation of documents at `/rpc`: JSON or BSON.
//!
//! All other code works on JSON. A BSON request is converted to JSON after authentication. A
//! response is converted to BSON as the last step before it is signed and sent. Signatures
//! therefore cover the bytes on the wire, and BSON is refused for the same faults as JSON.
//!
//! Source: RFC 9110 §8.3 (Content-Type), §12.5.1 (Accept).

use std::borrow::Cow;
use std::ops::Range;

use roundel_wire::jsonrpc::{Code, Fault, Json, Response, bson, digest_member};

use crate::exchange::{Answer, Fields};
use crate::principal::{Refusal, refuse};
use crate::{Failure, Service};

/// The content type of BSON.
const BSON: &str = "application/bson";
/// The content types of JSON. Responses use the first.
const JSON: [&str; 2] = ["application/json", "application/json-rpc"];
/// The longest request id that a replacement error echoes. A longer one would not leave room for
/// the error in a datagram.
const ECHOED_ID_BYTES_MAX: usize = 256;

/// The encoding of a document.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Notation {
    /// JSON text.
    #[default]
    Json,
    /// Binary BSON.
    Bson,
}

impl Notation {
    /// Returns the notation of a request's body. Any other content type counts as JSON here, and is
    /// refused by the JSON check.
    pub(super) fn of_body(fields: &Fields) -> Self {
        match fields.content_type.as_deref() {
            // The usual value needs no parsing.
            Some("application/json") => Notation::Json,
            Some(text) if media_type(text).eq_ignore_ascii_case(BSON) => Notation::Bson,
            _ => Notation::Json,
        }
    }

    /// Returns the notation of the response: the one that the client accepts, or else the
    /// request's.
    ///
    /// # Errors
    /// 406 if the client accepts neither notation.
    pub(super) fn of_answer(fields: &Fields) -> Result<Self, Refusal> {
        let accept = fields.accept.as_deref().unwrap_or_default().trim();
        match accept {
            "" | "*/*" => return Ok(Notation::of_body(fields)),
            "application/json" => return Ok(Notation::Json),
            _ => {}
        }
        let names = |known: &[&str]| {
            let mut kinds = accept.split(',').map(media_type);
            kinds.any(|kind| known.iter().any(|it| kind.eq_ignore_ascii_case(it)))
        };
        match (names(&JSON), names(&[BSON])) {
            (true, false) => Ok(Notation::Json),
            (false, true) => Ok(Notation::Bson),
            (true, true) => Ok(Notation::of_body(fields)),
            _ if names(&["*/*", "application/*"]) => Ok(Notation::of_body(fields)),
            _ => refuse(
                406,
                "responses are JSON or BSON; send Accept: application/json, application/bson or \
                 no Accept",
            ),
        }
    }

    /// Returns the credentials in a document and their byte range, as [`digest_member`] does.
    pub(super) fn digest_member(self, body: &[u8]) -> Option<(Range<usize>, &str)> {
        match self {
            Notation::Json => digest_member(body),
            Notation::Bson => bson::digest_member(body),
        }
    }

    /// Converts a body to JSON.
    ///
    /// # Errors
    /// The failure to respond with, if the body cannot be converted.
    pub(crate) fn to_json(self, body: &[u8]) -> Result<Cow<'_, [u8]>, Failure> {
        match self {
            Notation::Json => Ok(body.into()),
            Notation::Bson => match bson::to_json(body) {
                Ok(text) => Ok(text.into()),
                Err(fault) => Err(Failure::new(fault.code(), fault.to_string())),
            },
        }
    }
}

/// Returns a media type without its parameters.
fn media_type(text: &str) -> &str {
    text.split(';').next().unwrap_or_default().trim()
}

impl Fields {
    /// Returns whether the request or its response is BSON, so that a converted copy is made.
    pub fn name_bson(&self) -> bool {
        Notation::of_body(self) == Notation::Bson || Notation::of_answer(self) == Ok(Notation::Bson)
    }
}

impl Service {
    /// Converts a response to `notation`, if it is a JSON document.
    pub(super) fn encode_answer(&self, answer: Answer, notation: Notation) -> Answer {
        if notation == Notation::Json || answer.content_type != JSON[0] {
            return answer;
        }
        let text = std::str::from_utf8(&answer.body).expect("a JSON response is valid UTF-8");
        let (status, document) = match bson::from_json(text) {
            Ok(document) => (answer.status, document),
            Err(fault) => (406, self.unencodable_error(text, &fault)),
        };
        Answer {
            status,
            content_type: BSON,
            body: document.into(),
            ..answer
        }
    }

    /// Returns the error that replaces a response which BSON cannot represent.
    fn unencodable_error(&self, text: &str, fault: &Fault) -> Vec<u8> {
        let reason = format!(
            "the request was carried out, but its result cannot be encoded in BSON: {fault}; use \
             Accept: application/json"
        );
        let failure = Failure::new(Code::InvalidRequest, reason);
        // The id itself may be the value that BSON cannot represent.
        let with_id = bson::from_json(&self.replacement_error(text.as_bytes(), &failure));
        with_id
            .or_else(|_| bson::from_json(&self.replacement_error(b"", &failure)))
            .expect("BSON can represent an error that has no id")
    }

    /// Returns the error that replaces a response with this body, which does not fit a datagram.
    pub fn too_large(&self, body: &[u8], content_type: &str, location: String) -> Answer {
        let failure = Failure::new(
            Code::TooLarge,
            "the response is too large for a datagram; repeat the request over TCP at the URL in \
             Location",
        );
        let notation = match content_type {
            BSON => Notation::Bson,
            _ => Notation::Json,
        };
        let text = self.replacement_error(&notation.to_json(body).unwrap_or_default(), &failure);
        let answer = Answer::json(failure.status(), text).with("Location", location);
        self.encode_answer(answer, notation)
    }

    /// Returns the response without its vector timestamp, which may be what makes it too long.
    /// Returns `None` if it has none.
    pub fn without_vts(&self, answer: &Answer) -> Option<Answer> {
        self.env().has_vector_clock.then_some(())?;
        let notation = match answer.content_type {
            BSON => Notation::Bson,
            _ => Notation::Json,
        };
        let text = notation.to_json(&answer.body).ok()?;
        let mut response = Response::parse(&text).ok()?;
        response.vts.take()?;
        let written = self.encode_answer(Answer::json(answer.status, response.emit()), notation);
        Some(Answer {
            body: written.body,
            ..answer.clone()
        })
    }

    /// Returns an error that replaces `answer`. It keeps the request's id, so that the client knows
    /// which request to repeat.
    fn replacement_error(&self, answer: &[u8], failure: &Failure) -> String {
        let id = Response::parse(answer)
            .map(|response| response.id)
            .ok()
            .filter(|id| id.text().len() <= ECHOED_ID_BYTES_MAX);
        Response {
            id: id.unwrap_or(Json::NULL),
            ts: Some(self.rpc().clock().now()),
            vts: None,
            outcome: Err(failure.error_object()),
        }
        .emit()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_uses_accepted_notation_or_that_of_the_request() {
        use Notation::{Bson, Json};
        for (accept, to_json, to_bson) in [
            ("", Json, Bson),
            ("*/*", Json, Bson),
            ("application/*;q=0.5", Json, Bson),
            ("application/bson", Bson, Bson),
            ("text/html, Application/BSON;q=0.9, */*;q=0.1", Bson, Bson),
            ("application/json", Json, Json),
            ("application/json-rpc, */*", Json, Json),
            ("application/bson, application/json", Json, Bson),
        ] {
            let of = |content_type: &str| {
                Notation::of_answer(&Fields {
                    accept: Some(accept.into()),
                    content_type: Some(content_type.into()),
                    ..Fields::default()
                })
            };
            assert_eq!(of("application/json"), Ok(to_json), "{accept}");
            assert_eq!(of("application/bson; a=b"), Ok(to_bson), "{accept}");
        }
        let html = Fields {
            accept: Some("text/html".into()),
            ..Fields::default()
        };
        assert_eq!(Notation::of_answer(&html).unwrap_err().status, 406);
    }
}
