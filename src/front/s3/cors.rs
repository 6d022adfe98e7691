//! Lets pages of any site use presigned URLs. The signature is their only credential.
//!
//! Source: Fetch Standard §3.3 (CORS protocol).

use roundel_service::stream::{StreamAnswer, StreamRequest};

/// Answers the preflight of a presigned URL, which reads nothing.
pub(super) fn preflight(request: &StreamRequest) -> Option<StreamAnswer> {
    if request.head.method != "OPTIONS" || request.header("authorization").is_some() {
        return None;
    }
    let mut answer = allow(StreamAnswer::empty(204));
    for (requested, allowed) in [
        (
            "access-control-request-method",
            "access-control-allow-methods",
        ),
        (
            "access-control-request-headers",
            "access-control-allow-headers",
        ),
    ] {
        if let Some(value) = request.header(requested) {
            answer.headers.set(allowed, value);
        }
    }
    Some(answer)
}

/// Lets a page read a response.
pub(super) fn allow(answer: StreamAnswer) -> StreamAnswer {
    answer.with("access-control-allow-origin", "*").with(
        "access-control-expose-headers",
        "ETag, Content-Range, Accept-Ranges",
    )
}
