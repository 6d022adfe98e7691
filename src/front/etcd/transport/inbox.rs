//! The messages of one call, charged to their source until they are decoded.

use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;

use roundel_base::strong::etcd::EtcdError;
use roundel_service::quota::RequestMemory;
use roundel_service::race;
use roundel_service::stream::{BodyError, Pieces};

use crate::error::RpcError;
use crate::wire::{Code, DecodeError, FrameDecoder};

/// A timeout that keeps running when the future that waits for it is dropped.
pub(super) type Timer = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The part of a request's body that has not been handled yet.
pub(super) struct Inbox {
    /// `None` once the body has ended.
    body: Option<Box<dyn Pieces>>,
    /// Bytes that have arrived, and that the decoder has not seen.
    unread: Bytes,
    decoder: FrameDecoder,
    memory: RequestMemory,
    /// Starts the timeout for one message. `None` while the runtime enforces the minimum rate.
    start_timer: Option<Box<dyn Fn() -> Timer + Send + Sync>>,
    /// Runs while the decoder holds the beginning of a message.
    timer: Option<Timer>,
}

impl Inbox {
    /// Creates the inbox of a body that is still arriving.
    pub fn arriving(body: Box<dyn Pieces>, memory: RequestMemory) -> Self {
        Inbox {
            body: Some(body),
            ..Inbox::complete(Bytes::new(), memory)
        }
    }

    /// Creates the inbox of a whole body, for which `memory` is already charged.
    pub fn complete(frames: Bytes, memory: RequestMemory) -> Self {
        Inbox {
            body: None,
            unread: frames,
            decoder: FrameDecoder::default(),
            memory,
            start_timer: None,
            timer: None,
        }
    }

    /// Limits the time from the first byte of each message to its last.
    pub fn limit_time(&mut self, start_timer: Box<dyn Fn() -> Timer + Send + Sync>) {
        self.start_timer = Some(start_timer);
    }

    /// Returns the next message, which the caller must decode before it waits. Returns `None` at
    /// the end of the body. The future may be dropped without losing a message.
    pub async fn next(&mut self) -> Result<Option<Bytes>, RpcError> {
        self.receive(0).await
    }

    /// Returns the only message of a unary call, once the body has ended.
    pub async fn into_only_message(mut self) -> Result<Bytes, RpcError> {
        if let Some(message) = self.receive(0).await?
            && self.receive(message.len()).await?.is_none()
        {
            return Ok(message);
        }
        let reason = "this call takes exactly one message; send one request for each call";
        Err(RpcError::new(Code::InvalidArgument, reason))
    }

    /// As [`Inbox::next`], for a caller that holds `kept_bytes` of earlier messages.
    async fn receive(&mut self, kept_bytes: usize) -> Result<Option<Bytes>, RpcError> {
        loop {
            if let Some(message) = self.decoder.next(&mut self.unread)? {
                self.timer = None;
                if self.unread.is_empty() {
                    self.memory.resize(kept_bytes)?;
                }
                return Ok(Some(message));
            }
            let held_bytes = kept_bytes + self.decoder.held_bytes();
            self.memory.resize(held_bytes)?;
            let Some(body) = &mut self.body else {
                self.decoder.finish()?;
                return Ok(None);
            };
            let piece = match &self.start_timer {
                Some(start_timer) if held_bytes > 0 => {
                    let timer = self.timer.get_or_insert_with(start_timer);
                    race(body.next(), timer).await.ok_or(BodyError::TooSlow)?
                }
                _ => body.next().await,
            };
            match piece? {
                Some(piece) => self.unread = piece,
                None => self.body = None,
            }
            self.memory.resize(held_bytes + self.unread.len())?;
        }
    }
}

impl From<DecodeError> for RpcError {
    fn from(error: DecodeError) -> Self {
        // Clients recognise these two by etcd's texts.
        let message = match error {
            DecodeError::TooLarge => return EtcdError::RequestTooLarge.into(),
            DecodeError::TooManyParts => "etcdserver: too many operations in txn request",
            _ => return RpcError::new(error.code(), error.to_string()),
        };
        RpcError {
            reason: Some(error.to_string()),
            ..RpcError::new(error.code(), message)
        }
    }
}

impl From<BodyError> for RpcError {
    fn from(error: BodyError) -> Self {
        let code = match error {
            BodyError::TooSlow => Code::DeadlineExceeded,
            BodyError::Broken => Code::InvalidArgument,
        };
        RpcError::new(code, error.to_string())
    }
}
