//! Answers GET and HEAD for an object: conditions, one range, and the content block by block.
//!
//! Source: RFC 9110 §13.2.2 (the order of conditions), §14 (ranges).

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use roundel_base::object::{Object, ObjectName};
use roundel_proto::object::{ObjectError, Reader};
use roundel_wire::conditional::{
    Conditions, Selection, Validators, Verdict, format_date, parse_date,
};

use super::ServiceRing;
use super::error::FileError;
use super::media_type::content_type;
use super::slot::Transfer;
use super::transfer::SMALL_BYTES_MAX;
use crate::Service;
use crate::stream::{AnswerBody, BodyError, PieceFuture, Pieces, StreamAnswer, StreamRequest};

/// The content of a response that is being read from the ring.
pub(super) struct Download {
    service: Service,
    name: ObjectName,
    reader: Reader<ServiceRing>,
    /// The position in the object of the next byte to read.
    offset: u64,
    /// `None` for small content.
    transfer: Option<Arc<Transfer>>,
    /// The block that was read before the head was sent.
    first: Option<Bytes>,
}

/// A block that keeps its transfer slot until it is sent.
struct HeldBlock {
    bytes: Bytes,
    _transfer: Option<Arc<Transfer>>,
}

impl AsRef<[u8]> for HeldBlock {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Service {
    /// Answers a GET or HEAD with 200, 206 or 304, the stored header fields and those that keep a
    /// browser from running the content. `part` selects bytes in place of the Range header.
    ///
    /// # Errors
    /// [`FileError::Changed`], [`FileError::Range`], [`FileError::Busy`], or if the first block
    /// cannot be read. A later failure closes the connection.
    pub async fn answer_object(
        &self,
        request: &StreamRequest,
        name: &ObjectName,
        object: &Object,
        part: Option<Range<u64>>,
    ) -> Result<StreamAnswer, FileError> {
        if request.head.method == "HEAD" {
            self.objects().check_complete(object).await?;
        }
        let (etag, size) = (object.etag(), object.size());
        let current = Validators {
            etag: &etag,
            time_ms: object.time_ms,
        };
        let headers = &request.headers;
        let (matching, excluded) = (headers.joined("if-match"), headers.joined("if-none-match"));
        let conditions = Conditions {
            if_match: matching.as_deref(),
            if_none_match: excluded.as_deref(),
            if_modified_since: headers.get("if-modified-since"),
            if_unmodified_since: headers.get("if-unmodified-since"),
        };
        match conditions.evaluate(current) {
            Verdict::Proceed => {}
            Verdict::NotModified => return Ok(describe(304, object, &etag)),
            Verdict::Failed => return Err(FileError::Changed),
        }
        let selection = match part {
            Some(part) if part.is_empty() => Selection::Whole,
            Some(part) => Selection::Part(part),
            None => Selection::of(headers.get("range"), headers.get("if-range"), current, size),
        };
        let (answer, range) = match selection {
            Selection::Whole => (describe(200, object, &etag), 0..size),
            Selection::Part(range) => {
                let place = format!("bytes {}-{}/{size}", range.start, range.end - 1);
                let answer = describe(206, object, &etag).with("content-range", place);
                (answer, range)
            }
            Selection::Unsatisfiable => return Err(FileError::Range(size)),
        };
        let content_type = content_type(name.key(), object.header("content-type"));
        let mut answer = answer
            .with("content-type", content_type)
            .with("content-length", (range.end - range.start).to_string())
            .with("accept-ranges", "bytes");
        super::dlna::adapt(headers, name.key(), &mut answer.headers)?;
        if request.head.method != "HEAD" {
            answer.body = self.content(request, name, object, range).await?;
            // A paused transfer ends as soon as its slot is needed.
            answer.may_pause = matches!(answer.body, AnswerBody::Pieces(_))
                || self.is_bucket_public(name.bucket());
        }
        Ok(answer)
    }

    async fn content(
        &self,
        request: &StreamRequest,
        name: &ObjectName,
        object: &Object,
        range: Range<u64>,
    ) -> Result<AnswerBody, FileError> {
        let length = range.end - range.start;
        let transfer = match length {
            ..=SMALL_BYTES_MAX => None,
            _ => Some(Arc::new(self.take_transfer(request).await?)),
        };
        let mut download = Download::new(self, name, object, range, transfer);
        if download.transfer.is_some() {
            download.first = download.read().await?;
            return Ok(AnswerBody::Pieces(Box::new(download)));
        }
        // A copy, because a slice would keep its whole block in memory.
        let mut whole = BytesMut::with_capacity(length as usize);
        while let Some(bytes) = download.read().await? {
            whole.extend_from_slice(&bytes);
        }
        Ok(AnswerBody::Whole(whole.freeze()))
    }
}

impl Download {
    pub(super) fn new(
        service: &Service,
        name: &ObjectName,
        object: &Object,
        range: Range<u64>,
        transfer: Option<Arc<Transfer>>,
    ) -> Self {
        Download {
            service: service.clone(),
            name: name.clone(),
            offset: range.start,
            reader: service.objects().reader(object, range),
            transfer,
            first: None,
        }
    }

    async fn read(&mut self) -> Result<Option<Bytes>, ObjectError> {
        let window = self.transfer.as_deref().map_or(1, Transfer::window);
        let set_idle_since = |time| self.transfer.iter().for_each(|it| it.set_idle_since(time));
        set_idle_since(None);
        let read = self.reader.next(window).await;
        set_idle_since(Some(self.service.now().time));
        match &read {
            Ok(bytes) => self.offset += bytes.as_ref().map_or(0, |it| it.len() as u64),
            Err(ObjectError::BlockLost) => {
                self.service
                    .report_lost_block(&self.name, self.offset)
                    .await
            }
            Err(_) => {}
        }
        read
    }
}

impl Pieces for Download {
    fn next(&mut self) -> PieceFuture<'_> {
        Box::pin(async move {
            let bytes = match self.first.take() {
                Some(first) => Some(first),
                None => self.read().await.map_err(|_| BodyError::Broken)?,
            };
            let _transfer = self.transfer.clone();
            Ok(bytes.map(|bytes| Bytes::from_owner(HeldBlock { bytes, _transfer })))
        })
    }
}

/// Returns the time with which a request's dates are compared. A new or restored file may show an
/// old date, so that counts only if the client names exactly it.
pub fn compared_ms(request: &StreamRequest, shown_ms: u64, written_ms: u64) -> u64 {
    let is_named = |name| request.header(name).and_then(parse_date) == Some(shown_ms / 1_000);
    let fields = ["if-modified-since", "if-unmodified-since", "if-range"];
    match fields.into_iter().any(is_named) {
        true => shown_ms,
        false => shown_ms.max(written_ms),
    }
}

/// Returns a response with the header fields that describe an object. A stored page must not run
/// with the board's origin, where it could act as the owner.
fn describe(status: u16, object: &Object, etag: &str) -> StreamAnswer {
    let mut answer = StreamAnswer::empty(status);
    for (name, value) in &object.metadata {
        if status != 304 || matches!(name.as_str(), "cache-control" | "expires") {
            answer.headers.set(name, value);
        }
    }
    answer
        .with("etag", format!("\"{etag}\""))
        .with("last-modified", format_date(object.time_ms))
        .with("content-security-policy", "sandbox")
        .with("x-content-type-options", "nosniff")
}
