//! Serves the connection of a foreign peer, which exchanges deltas in DeCube's frames.
//!
//! Every frame gets one answer, and the next frame is read only after that answer is sent.
//! A front end interprets the frames. A bad header or checksum, a slow frame, or a frame that
//! exceeds the memory of its source gets an error frame and closes the connection. So does an idle
//! connection, without an error.

use std::sync::Arc;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use roundel_base::limit;
use roundel_service::Failure;
use roundel_service::front::frame::{FrameRequest, error_frame};
use roundel_service::http::charge::Arrival;
use roundel_service::quota::RequestMemory;
use roundel_wire::foreign::{Frame, Header, Version};
use roundel_wire::frame::HEADER_BYTES;
use roundel_wire::jsonrpc::Code;

use super::origin::Origin;
use super::reception::{Connections, Options, Slot, stopped};
use super::tls::Channel;

const TOO_SLOW: &str = "the frame is incomplete or arrived too slowly; connect again, and send as \
    many bytes as the header announces";
/// Input is read in pieces of this size.
const READ_BYTES_MAX: usize = 16 * 1_024;

/// Serves a peer until it disconnects or the board shuts down.
pub(crate) async fn serve(
    mut channel: Channel,
    origin: Origin,
    slot: Arc<Slot>,
    connections: Arc<Connections>,
    mut shutdown: watch::Receiver<bool>,
) {
    let (options, from) = (&connections.options, origin.from);
    let secure = matches!(channel, Channel::Tls(_));
    loop {
        let mut memory = connections.request_memory(&slot, from);
        let received = tokio::select! {
            received = receive(&mut channel, &mut memory, options) => received,
            () = stopped(&mut shutdown) => return,
        };
        let frame = match received {
            Ok(frame) => frame,
            Err(error) => {
                drop(memory);
                return close(channel, error, options).await;
            }
        };
        let request = FrameRequest {
            frame,
            from,
            local: origin.local,
            secure,
            is_privileged: origin.is_privileged,
        };
        let arrival = Arrival {
            source: slot.source(from),
            memory,
            connection: None,
        };
        let busy = slot.busy();
        let answer = Box::pin(connections.service.handle_frame(request, arrival)).await;
        drop(busy);
        if answer.is_authenticated {
            slot.authenticate();
        }
        if !send(&mut channel, &answer.bytes, options).await {
            return;
        }
    }
}

/// Receives the next frame and charges it to `memory`. An error ends the connection, and holds the
/// frame that tells the peer why, unless the peer was idle or has disconnected.
async fn receive(
    channel: &mut Channel,
    memory: &mut RequestMemory,
    options: &Options,
) -> Result<Frame, Option<Bytes>> {
    let mut bytes = Vec::new();
    let idle_until = Instant::now() + options.idle_time_max;
    if !read_some(channel, &mut bytes, HEADER_BYTES, idle_until).await {
        return Err(None);
    }
    let version = Version::of(bytes[0]).unwrap_or(Version::V1_0);
    let refuse = |failure: Failure| Some(error_frame(version, &failure));
    let start = Instant::now();
    let mut header: Option<Header> = None;
    loop {
        if let (None, Some(first)) = (header, bytes.first_chunk()) {
            header = Some(Header::parse(*first).map_err(|error| refuse(error.into()))?);
        }
        let missing = HEADER_BYTES + header.map_or(0, |it| it.payload_bytes()) - bytes.len();
        if let (Some(header), 0) = (header, missing) {
            let frame = header.with_payload(Bytes::from(bytes).slice(HEADER_BYTES..));
            return frame.map_err(|error| refuse(error.into()));
        }
        let deadline = start + options.pace().time_for(bytes.len());
        if !read_some(channel, &mut bytes, missing, deadline).await {
            return Err(refuse(Failure::new(Code::InvalidRequest, TOO_SLOW)));
        }
        let charged = memory.resize(bytes.len());
        charged.map_err(|overload| refuse(overload.into()))?;
    }
}

/// Appends up to `missing` bytes. Returns false if none arrive before the deadline.
async fn read_some(
    channel: &mut Channel,
    bytes: &mut Vec<u8>,
    missing: usize,
    deadline: Instant,
) -> bool {
    // The buffer grows with the bytes that have arrived, not with the length that is announced.
    bytes.reserve(missing.min(bytes.len().clamp(512, READ_BYTES_MAX)));
    let mut limited = channel.take(missing as u64);
    let read = timeout_at(deadline, limited.read_buf(bytes)).await;
    matches!(read, Ok(Ok(1..)))
}

/// Sends a frame. Returns false if the connection ended, or if the peer reads too slowly.
async fn send(channel: &mut Channel, frame: &[u8], options: &Options) -> bool {
    let deadline = Instant::now() + limit::UNREAD_TIME_MAX + options.pace().time_for(frame.len());
    let sent = timeout_at(deadline, async {
        channel.write_all(frame).await?;
        channel.flush().await
    });
    matches!(sent.await, Ok(Ok(())))
}

/// Closes the connection after an optional error frame. Closing a socket with unread bytes resets
/// the connection, and the peer would lose that frame, so the rest of its input is discarded first.
async fn close(mut channel: Channel, error: Option<Bytes>, options: &Options) {
    if let Some(error) = &error {
        send(&mut channel, error, options).await;
    }
    let deadline = Instant::now() + options.header_time_max;
    let _ = timeout_at(deadline, channel.shutdown()).await;
    let mut left_bytes = error.map_or(0, |_| 2 * limit::MESSAGE_BYTES_MAX);
    let mut discarded = Vec::new();
    while left_bytes > 0 && read_some(&mut channel, &mut discarded, left_bytes, deadline).await {
        left_bytes -= discarded.len();
        discarded.clear();
    }
}
