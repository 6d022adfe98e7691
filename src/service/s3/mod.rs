//! The front end for S3 clients.

use crate::stream::{StreamAnswer, StreamRequest};
use crate::{Backend, Service};

/// Returns whether a request has an AWS signature in its Authorization header or in its URL.
pub(crate) fn is_s3(authorization: Option<&str>, target: &str) -> bool {
    let query = target.split_once('?').map_or("", |it| it.1);
    let is_signature =
        |it: &str| it.starts_with("X-Amz-Algorithm=") || it.starts_with("AWSAccessKeyId=");
    authorization.is_some_and(|it| it.starts_with("AWS")) || query.split('&').any(is_signature)
}

impl<B: Backend> Service<B> {
    /// Handles an S3 request whose Host and Origin are checked.
    pub(crate) async fn handle_s3(&self, _request: StreamRequest) -> StreamAnswer {
        self.refuse_with(501, "S3 is not supported; use /files")
            .into()
    }
}
