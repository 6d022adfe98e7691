//! The parts that S3's responses share, and the response of a slow operation.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;

use roundel_base::object::Checksum;
use roundel_service::stream::{AnswerBody, PieceFuture, Pieces, StreamAnswer};
use roundel_service::{Service, race};

use crate::wire::checksum;
use crate::wire::xml::{DECLARATION, Writer};

/// The content type of documents.
pub(super) const XML: &str = "application/xml";
/// The region of every bucket. Requests may be signed for any.
pub(super) const REGION: &str = "roundel";
/// The header field with the number of boards that have confirmed a write.
pub(super) const COPIES: &str = "x-roundel-copies";
/// The id and the name of the only user, who owns everything.
const OWNER: &str = "roundel";
/// The longest silence of a slow operation. Clients time out after 30 to 60 seconds.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// An operation whose response has a complete document.
pub(super) type Work = Pin<Box<dyn Future<Output = StreamAnswer> + Send>>;

/// The body of a response that has begun before its operation has ended.
struct KeepAlive {
    service: Service,
    has_begun: bool,
    /// `None` once the document is sent.
    work: Option<Work>,
}

impl Pieces for KeepAlive {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async move {
            if !std::mem::replace(&mut self.has_begun, true) {
                return Ok(Some(Bytes::from_static(DECLARATION.as_bytes())));
            }
            let Some(work) = &mut self.work else {
                return Ok(None);
            };
            let Some(answer) = race(work, self.service.sleep(SILENCE_MAX)).await else {
                return Ok(Some(Bytes::from_static(b" ")));
            };
            self.work = None;
            let AnswerBody::Whole(document) = answer.body else {
                return Ok(None);
            };
            let root = document.strip_prefix(DECLARATION.as_bytes());
            Ok(root.map(|root| document.slice_ref(root)))
        })
    }
}

/// Returns the response of `work`. If that takes long, the status is 200 and white space is sent
/// until the result or the error is known, as S3 does.
pub(super) async fn keep_alive(service: Service, mut work: Work) -> StreamAnswer {
    if let Some(answer) = race(&mut work, service.sleep(SILENCE_MAX)).await {
        return answer;
    }
    let body = KeepAlive {
        service,
        has_begun: false,
        work: Some(work),
    };
    StreamAnswer {
        body: AnswerBody::Pieces(Box::new(body)),
        ..StreamAnswer::empty(200).with("content-type", XML)
    }
}

/// Returns a successful response with this document.
pub(super) fn document(xml: Writer) -> StreamAnswer {
    StreamAnswer::new(200, XML, xml.finish())
}

/// Returns an entity tag in quotes.
pub(super) fn quoted_etag(etag: &str) -> String {
    format!("\"{etag}\"")
}

/// Adds an element that describes the only user.
pub(super) fn add_user(xml: &mut Writer, element: &'static str, attributes: &'static str) {
    xml.open(element, attributes);
    xml.text("ID", OWNER);
    xml.text("DisplayName", OWNER);
    xml.close();
}

/// Adds the checksum of an object with this many parts, or that of a part.
pub(super) fn add_checksum(xml: &mut Writer, sum: Option<&Checksum>, parts: Option<usize>) {
    if let Some(sum) = sum {
        let element = checksum::format(sum.algorithm).element;
        xml.text(element, &checksum::text(sum, parts.unwrap_or(1)));
        if parts.is_some() {
            xml.text("ChecksumType", checksum::type_name(sum.is_composite));
        }
    }
}

/// Like [`add_checksum`], for the header.
pub(super) fn set_checksum(
    answer: &mut StreamAnswer,
    sum: Option<&Checksum>,
    parts: Option<usize>,
) {
    if let Some(sum) = sum {
        let (headers, field) = (&mut answer.headers, checksum::format(sum.algorithm).field);
        headers.set(field, checksum::text(sum, parts.unwrap_or(1)));
        if parts.is_some() {
            headers.set("x-amz-checksum-type", checksum::type_name(sum.is_composite));
        }
    }
}
