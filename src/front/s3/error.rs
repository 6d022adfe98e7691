//! Translates failures to S3's error codes, and counts requests by their outcome.

use roundel_proto::object::ObjectError;
use roundel_proto::object::history::HistoryError;
use roundel_service::file::FileError;
use roundel_service::stream::{BodyError, StreamAnswer};
use roundel_wire::jsonrpc;

use super::response::XML;
use crate::wire::{Code, Error};

impl From<FileError> for Error {
    fn from(error: FileError) -> Self {
        let code = match &error {
            FileError::Object(ObjectError::NoSuchBucket) => Code::NoSuchBucket,
            FileError::Object(ObjectError::NoSuchKey) => Code::NoSuchKey,
            FileError::Object(ObjectError::NoSuchUpload) => Code::NoSuchUpload,
            FileError::Object(ObjectError::BucketNotEmpty) => Code::BucketNotEmpty,
            FileError::Object(ObjectError::TrashFull(_)) => Code::QuotaExceeded,
            FileError::Object(ObjectError::Conflict) => Code::ConditionalRequestConflict,
            FileError::Object(ObjectError::InvalidPart(_)) => Code::InvalidPart,
            FileError::Object(ObjectError::InvalidPartOrder) => Code::InvalidPartOrder,
            FileError::Object(ObjectError::PartTooSmall(_)) => Code::EntityTooSmall,
            FileError::Object(ObjectError::MetadataTooLarge) => Code::MetadataTooLarge,
            FileError::Object(ObjectError::History(HistoryError::NoSuchVersion)) => {
                Code::NoSuchVersion
            }
            FileError::Object(ObjectError::History(HistoryError::Marker)) => Code::MethodNotAllowed,
            FileError::Body(BodyError::TooSlow) => Code::RequestTimeout,
            FileError::Body(BodyError::Broken) => Code::IncompleteBody,
            FileError::Overloaded(_) | FileError::Busy => Code::SlowDown,
            other => match other.status() {
                403 => Code::AccessDenied,
                412 => Code::PreconditionFailed,
                413 => Code::EntityTooLarge,
                416 => Code::InvalidRange,
                500 => Code::InternalError,
                501 => Code::NotImplemented,
                507 => Code::InsufficientStorage,
                _ => Code::ServiceUnavailable,
            },
        };
        let converted = Error::new(code, error.to_string());
        match error {
            FileError::Range(size) => converted.with(SIZE, size.to_string()),
            _ => converted,
        }
    }
}

/// The detail of [`Code::InvalidRange`] that holds the object's size.
const SIZE: &str = "ActualObjectSize";

/// Translates the failure of a procedure on files.
pub(super) fn failed(error: ObjectError) -> Error {
    FileError::from(error).into()
}

/// Refuses the signature of `what`.
pub(super) fn wrong_signature(what: &str) -> Error {
    let message = format!(
        "the signature of {what} is wrong; check the secret key, and that no proxy changes the \
         request"
    );
    Error::new(Code::SignatureDoesNotMatch, message)
}

/// Returns the response for an error. Its details named `x-amz-*` are header fields.
pub(super) fn answer(error: &Error, request_id: &str) -> StreamAnswer {
    let mut error = error.clone();
    let fields = Vec::from_iter(
        error
            .details
            .extract_if(.., |(name, _)| name.starts_with("x-amz-")),
    );
    let answer = StreamAnswer::new(error.code.status(), XML, error.emit(request_id));
    let answer = fields
        .into_iter()
        .fold(answer, |answer, (name, value)| answer.with(name, value));
    match error.details.iter().find(|(name, _)| *name == SIZE) {
        Some((_, size)) => answer.with("content-range", format!("bytes */{size}")),
        None => answer,
    }
}

/// Counts a request under the same outcomes as a JSON-RPC method.
pub(super) fn count(label: &'static str, error: Option<&Error>) {
    let code = error.map(|error| match (error.code, error.code.status()) {
        (Code::EntityTooLarge, _) => jsonrpc::Code::TooLarge,
        (_, 400) => jsonrpc::Code::InvalidParams,
        (_, 404) => jsonrpc::Code::NotFound,
        (_, 503) => jsonrpc::Code::Unavailable,
        _ => jsonrpc::Code::InternalError,
    });
    roundel_telemetry::count_request(label, code.map_or(0, jsonrpc::Code::number));
}
