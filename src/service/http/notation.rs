//! The notation of documents at `/rpc`: JSON or BSON.
//!
//! All other code works on JSON. A BSON request is turned into JSON once its caller is known. An
//! answer is turned into BSON as the last step before it is signed and sent. So credentials cover
//! the bytes that travel, and BSON is refused for the same faults as JSON.
//!
//! Source: RFC 9110 §8.3 (Content-Type), §12.5.1 (Accept).

use std::borrow::Cow;
use std::ops::Range;

use roundel_wire::jsonrpc::{Code, Fault, Json, Response, bson, digest_member};

use crate::exchange::{Answer, Fields};
use crate::visitor::{Refusal, refuse};
use crate::{Backend, Failure, Service};

/// The content type of BSON.
const BSON: &str = "application/bson";
/// Those of JSON; answers have the first.
const JSON: [&str; 2] = ["application/json", "application/json-rpc"];
/// A longer id would not leave room for the error in a datagram.
const ECHOED_ID_BYTES_MAX: usize = 256;

/// How a document is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Notation {
    /// As text.
    #[default]
    Json,
    /// In BSON.
    Bson,
}

impl Notation {
    /// That of a request's body. Any other type is taken for JSON here, and refused as such.
    pub(super) fn of_body(fields: &Fields) -> Self {
        match fields.content_type.as_deref().map(kind) {
            Some(kind) if kind.eq_ignore_ascii_case(BSON) => Notation::Bson,
            _ => Notation::Json,
        }
    }

    /// That of the answer: the one the client names, else that of the request.
    ///
    /// # Errors
    /// 406 when it takes neither.
    pub(super) fn of_answer(fields: &Fields) -> Result<Self, Refusal> {
        let accept = fields.accept.as_deref().unwrap_or_default().trim();
        if accept.is_empty() {
            return Ok(Notation::of_body(fields));
        }
        let names = |known: &[&str]| {
            let mut kinds = accept.split(',').map(kind);
            kinds.any(|kind| known.iter().any(|it| kind.eq_ignore_ascii_case(it)))
        };
        match (names(&JSON), names(&[BSON])) {
            (true, false) => Ok(Notation::Json),
            (false, true) => Ok(Notation::Bson),
            (true, true) => Ok(Notation::of_body(fields)),
            _ if names(&["*/*", "application/*"]) => Ok(Notation::of_body(fields)),
            _ => refuse(
                406,
                "answers are JSON or BSON; send Accept: application/json, application/bson or no \
                 Accept",
            ),
        }
    }

    /// The credentials that a document carries, and where; as [`digest_member`].
    pub(super) fn digest_member(self, body: &[u8]) -> Option<(Range<usize>, &str)> {
        match self {
            Notation::Json => digest_member(body),
            Notation::Bson => bson::digest_member(body),
        }
    }

    /// The JSON of a body.
    ///
    /// # Errors
    /// What is answered when there is none.
    pub(crate) fn read(self, body: &[u8]) -> Result<Cow<'_, [u8]>, Failure> {
        match self {
            Notation::Json => Ok(body.into()),
            Notation::Bson => match bson::to_json(body) {
                Ok(text) => Ok(text.into()),
                Err(fault) => Err(Failure::new(fault.code(), fault.to_string())),
            },
        }
    }
}

/// A media type without its parameters.
fn kind(text: &str) -> &str {
    text.split(';').next().unwrap_or_default().trim()
}

impl Fields {
    /// The request or its answer is in BSON: a copy in the other notation is made on the way.
    pub fn name_bson(&self) -> bool {
        Notation::of_body(self) == Notation::Bson || Notation::of_answer(self) == Ok(Notation::Bson)
    }
}

impl<B: Backend> Service<B> {
    /// The answer in that notation, if it is a JSON document.
    pub(super) fn written(&self, answer: Answer, notation: Notation) -> Answer {
        if notation == Notation::Json || answer.content_type != JSON[0] {
            return answer;
        }
        let text = std::str::from_utf8(&answer.body).expect("a JSON answer is text");
        let (status, document) = match bson::from_json(text) {
            Ok(document) => (answer.status, document),
            Err(fault) => (406, self.unwritten(text, &fault)),
        };
        Answer {
            status,
            content_type: BSON,
            body: document.into(),
            ..answer
        }
    }

    /// The error in place of an answer that BSON cannot carry.
    fn unwritten(&self, text: &str, fault: &Fault) -> Vec<u8> {
        let reason = format!(
            "the request was carried out, but its answer has what BSON has not: {fault}; ask with \
             Accept: application/json"
        );
        let failure = Failure::new(Code::InvalidRequest, reason);
        // The id may be what BSON has not.
        let with_id = bson::from_json(&self.in_place_of(text.as_bytes(), &failure));
        with_id
            .or_else(|_| bson::from_json(&self.in_place_of(b"", &failure)))
            .expect("BSON has all of an error without an id")
    }

    /// What is sent in place of an answer with that body, which does not fit a datagram.
    pub fn too_large(&self, body: &[u8], content_type: &str, location: String) -> Answer {
        let failure = Failure::new(
            Code::TooLarge,
            "the answer does not fit a datagram; ask over TCP at Location",
        );
        let notation = match content_type {
            BSON => Notation::Bson,
            _ => Notation::Json,
        };
        let text = self.in_place_of(&notation.read(body).unwrap_or_default(), &failure);
        let answer = Answer::json(failure.status(), text).with("Location", location);
        self.written(answer, notation)
    }

    /// The same answer without a vector time, which may be what makes it too long; none: it has
    /// none.
    pub fn without_vts(&self, answer: &Answer) -> Option<Answer> {
        self.shared.vector.as_ref()?;
        let notation = match answer.content_type {
            BSON => Notation::Bson,
            _ => Notation::Json,
        };
        let text = notation.read(&answer.body).ok()?;
        let mut response = Response::parse(&text).ok()?;
        response.vts.take()?;
        let written = self.written(Answer::json(answer.status, response.emit()), notation);
        Some(Answer {
            body: written.body,
            ..answer.clone()
        })
    }

    /// An error in place of that answer. It keeps the request's id, so that the client can tell
    /// what to ask again.
    fn in_place_of(&self, answer: &[u8], failure: &Failure) -> String {
        let id = Response::parse(answer)
            .map(|response| response.id)
            .ok()
            .filter(|id| id.text().len() <= ECHOED_ID_BYTES_MAX);
        Response {
            id: id.unwrap_or(Json::NULL),
            ts: Some(self.clock().now()),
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
    fn the_answer_is_in_the_notation_the_client_names_or_the_requests() {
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
