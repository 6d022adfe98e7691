//! The mutant `QuorumSkipped`: the driver forges acknowledgements from other boards, which never
//! receive the write or the log entries.

use std::collections::BTreeMap;

use bytes::Bytes;
use roundel_base::strong::Voter;
use roundel_proto::board::{LinkEvent, Route, Transmit};
use roundel_wire::peer::strong::{Body, Consensus, Strong};
use roundel_wire::peer::{Message, WriteResult};

use crate::network::StreamId;
use crate::process::frame_of;
use crate::world::World;

/// Each board's voter identity, as seen in its messages.
pub type Voters = BTreeMap<usize, Voter>;

/// The voter that sent a message, if the message names one.
fn voter_of(message: &Consensus) -> Option<Voter> {
    match message {
        Consensus::RequestVote { voter, .. }
        | Consensus::Vote { voter, .. }
        | Consensus::Append { voter, .. }
        | Consensus::Appended { voter, .. }
        | Consensus::CheckIn { voter } => Some(*voter),
        Consensus::Install { .. } | Consensus::Known { .. } | Consensus::Refused { .. } => None,
    }
}

/// Builds the reply of a follower that has accepted the leader's entries.
fn forge_appended(strong: &Strong, voter: Voter) -> Option<Message> {
    let Body::Consensus(message) = &strong.body else {
        return None;
    };
    let Consensus::Append {
        ballot,
        before,
        entries,
        round,
        ..
    } = &**message
    else {
        return None;
    };
    let appended = Consensus::Appended {
        ballot: *ballot,
        voter,
        matched: Some(before.place + entries.len() as u64),
        hint: 0,
        round: *round,
    };
    Some(Message::Strong(Strong {
        body: Body::Consensus(Box::new(appended)),
        ..strong.clone()
    }))
}

impl World {
    /// May acknowledge a write in the replica's name, or an append in the voter's. Returns true if
    /// it did; the request must then not be sent.
    pub fn forge(
        &mut self,
        index: usize,
        (stream, side): (StreamId, usize),
        bytes: &Bytes,
    ) -> bool {
        let there = self.network.end(stream, 1 - side);
        let answer = match Message::from_frame(&frame_of(bytes)) {
            Ok(Message::ReplicaWrite(write)) if !write.hint => Some(Message::WriteAck {
                operation: write.operation,
                result: WriteResult::Stored,
            }),
            Ok(Message::Strong(strong)) => {
                if let Body::Consensus(message) = &strong.body {
                    let voter = voter_of(message);
                    voter.map(|voter| self.voters.insert(index, voter));
                }
                let voter = self.voters.get(&there.node);
                voter.and_then(|voter| forge_appended(&strong, *voter))
            }
            _ => None,
        };
        let Some(answer) = answer.filter(|_| self.rng.coin()) else {
            return false;
        };
        // The forged reply is sealed by the replica's own driver, which has the link's keys.
        if self.nodes[there.node].incarnation != there.incarnation {
            return false;
        }
        let acknowledged = Transmit {
            to: Route::Link(there.link),
            bytes: answer.encode(),
            after: None,
        };
        let Some(sealed) = self.seal(there.node, &acknowledged) else {
            return false;
        };
        let frame = frame_of(&sealed);
        self.send_stream((stream, side), LinkEvent::Frame(frame));
        true
    }
}
