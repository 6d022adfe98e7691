//! Replies that go elsewhere than to the client that asked.
//!
//! The service has charged the body of each post to the client, which bounds the tasks here.

use tokio::sync::mpsc;

use roundel_base::limit;
use roundel_service::exchange::{Post, Transport, Work};

use super::client::Connection;
use super::dealer;

/// The receiver's answer to a post is not used: more bytes than this end the connection.
const RECEIPT_BYTES_MAX: usize = 4 * 1_024;

/// Goes on with what an answer has left, and sends what comes of it.
pub(crate) fn finish(work: Work, posts: Option<mpsc::Sender<Post>>) {
    tokio::spawn(async move {
        if let Some(post) = work.finish().await {
            deliver(post, posts);
        }
    });
}

/// Sends a reply elsewhere; what becomes of it is that receiver's matter.
pub(crate) fn deliver(post: Post, posts: Option<mpsc::Sender<Post>>) {
    match (post.transport, posts) {
        (Transport::Tcp, _) => {
            tokio::spawn(async move {
                let mut connection = Connection::bounded(post.to, RECEIPT_BYTES_MAX);
                // A clone: the body carries the charge, which must outlast the connection.
                let sent = connection.post(
                    &post.path,
                    "application/json",
                    post.body.clone(),
                    limit::OPERATION_TIME_MAX,
                );
                if let Err(error) = sent.await {
                    tracing::debug!(to = %post.to, %error, "a reply could not be posted");
                }
            });
        }
        (Transport::Zmq, _) => {
            tokio::spawn(async move {
                let sent = dealer::send(post.to, &post.body, limit::OPERATION_TIME_MAX).await;
                if !matches!(sent, Ok(true)) {
                    tracing::debug!(to = %post.to, ?sent, "a reply could not be sent by ZeroMQ");
                }
            });
        }
        (Transport::Udp, Some(posts)) => {
            if posts.try_send(post).is_err() {
                tracing::debug!("a reply was dropped: too many wait to be sent");
            }
        }
        (Transport::Udp, None) => tracing::debug!(to = %post.to, "no socket to post a reply from"),
    }
}
