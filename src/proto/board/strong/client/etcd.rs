//! Replies to calls of etcd's API, and the download of those that exceed a frame.

use bytes::Bytes;

use roundel_base::call::{CallError, Reply, StrongReply, Unavailability};
use roundel_base::strong::etcd::{EtcdError, EtcdReply, EtcdResult};
use roundel_base::strong::request::Revision;
use roundel_wire::peer::strong::{ClientOp, ClientReply, LargeReply};

use crate::board::context::Context;

/// The largest reply that is accepted: the events of one revision, with three copies of each key.
const REPLY_BYTES_MAX: u32 = 10 * 1_024 * 1_024;

/// A large reply of which some chunks have arrived.
#[derive(Clone, Debug)]
pub(in crate::board) struct Download {
    /// The operation to repeat if the leader no longer has the reply.
    op: ClientOp,
    reply: LargeReply,
    chunks: Vec<Bytes>,
    received: u32,
}

/// Takes a chunk, and returns the operation that continues the call. After the last chunk it
/// replaces `reply` by the whole one. `op` is the operation that `reply` answers. An invalid
/// chunk is left in place, and fails the call.
pub(super) fn next_op(
    slot: &mut Option<Box<Download>>,
    op: &ClientOp,
    reply: &mut ClientReply,
) -> Option<ClientOp> {
    let ClientReply::Chunk {
        reply: large,
        offset,
        bytes,
    } = reply
    else {
        return None;
    };
    let mut download = slot.take().unwrap_or_else(|| {
        Box::new(Download {
            op: op.clone(),
            reply: *large,
            chunks: Vec::new(),
            received: 0,
        })
    });
    let is_next = *large == download.reply && *offset == download.received;
    if !is_next || bytes.is_empty() {
        return Some(download.op);
    }
    if large.length > REPLY_BYTES_MAX {
        return None;
    }
    download.received += bytes.len() as u32;
    download.chunks.push(bytes.clone());
    if download.received < large.length {
        let (reply, offset) = (download.reply, download.received);
        *slot = Some(download);
        return Some(ClientOp::Chunk { reply, offset });
    }
    let result = postcard::from_bytes(&download.chunks.concat()).ok()?;
    *reply = ClientReply::Etcd(large.revision, Ok(result));
    None
}

/// Returns the reply to a call of etcd's API.
pub(in crate::board) fn etcd_reply(
    cx: &Context,
    revision: Revision,
    result: Result<EtcdResult, EtcdError>,
) -> Result<Reply, CallError> {
    let ring = cx.ring_id().ok_or(Unavailability::Left)?;
    let reply = EtcdReply {
        ring,
        revision,
        result,
    };
    Ok(Reply::Strong(StrongReply::Etcd(Box::new(reply))))
}
