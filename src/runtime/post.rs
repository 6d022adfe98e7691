//! Delivers replies that go to a third party instead of the requesting client.
//!
//! The service charges the body of each post to the client, which bounds the number of tasks here.

use tokio::sync::mpsc;

use roundel_base::limit;
use roundel_service::exchange::{Post, Transport, Work};

use super::client::Connection;
use super::dealer;

/// The receiver's response is ignored. A larger one closes the connection.
const RESPONSE_BYTES_MAX: usize = 4 * 1_024;

/// Finishes a request's remaining work in the background, and delivers the resulting post.
pub(crate) fn finish(work: Work, posts: Option<mpsc::Sender<Post>>) {
    tokio::spawn(async move {
        if let Some(post) = work.finish().await {
            deliver(post, posts);
        }
    });
}

/// Sends a reply to a third party. Delivery is best effort.
pub(crate) fn deliver(post: Post, posts: Option<mpsc::Sender<Post>>) {
    match (post.transport, posts) {
        (Transport::Tcp, _) => {
            tokio::spawn(async move {
                let mut connection = Connection::bounded(post.to, RESPONSE_BYTES_MAX);
                // Cloned because the body carries the charge, which must outlive the connection.
                let sent = connection.post(
                    &post.path,
                    "application/json",
                    post.body.clone(),
                    limit::OPERATION_TIME_MAX,
                );
                if let Err(error) = sent.await {
                    tracing::debug!(to = %post.to, %error, "cannot send a reply by HTTP POST");
                }
            });
        }
        (Transport::Zmq, _) => {
            tokio::spawn(async move {
                let sent = dealer::send(post.to, &post.body, limit::OPERATION_TIME_MAX).await;
                if !matches!(sent, Ok(true)) {
                    tracing::debug!(to = %post.to, ?sent, "cannot send a reply over ZeroMQ");
                }
            });
        }
        (Transport::Udp, Some(posts)) => {
            if posts.try_send(post).is_err() {
                tracing::debug!("reply dropped: the send queue is full");
            }
        }
        (Transport::Udp, None) => tracing::debug!(
            to = %post.to,
            "cannot open a socket to send a reply"
        ),
    }
}
