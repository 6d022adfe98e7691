//! Links to boards without protocol 5: every frame carries its sequence number and an HMAC.
//!
//! ```text
//! [frame header][payload][sequence u64][tag 32]
//! tag = HMAC(K, version ‖ type ‖ sequence ‖ payload)
//! K(a→b) = HKDF-SHA256(cluster key, salt = nonce a ‖ nonce b,
//!                      info = "roundel link 1" ‖ id a ‖ id b ‖ boot a ‖ boot b)
//! ```
//!
//! A stream neither loses nor reorders, so the sequence number must be exactly the next one. The
//! first frame after the hello has 0.
//!
//! Anybody on the LAN can read these frames. Only frames with scripts and devices are encrypted,
//! under a second key, because they may contain the passwords of devices.

use bytes::Bytes;
use zeroize::Zeroizing;

use super::SessionError;
use roundel_base::id::Id;
use roundel_security::hkdf;
use roundel_security::hmac::{MacKey, TAG_BYTES};
use roundel_security::key::ClusterKey;
use roundel_security::seal::{open_with, seal_with};
use roundel_wire::frame::{self, Frame};
use roundel_wire::peer::{Hello, Message};

const DOMAIN: &[u8] = b"roundel link 1";
const ENCRYPTION_DOMAIN: &[u8] = b"roundel link hidden 1";
/// The length of the trailer after the payload.
pub(super) const TRAILER_BYTES: usize = 8 + TAG_BYTES;
/// Types of frames whose payload is encrypted.
const ENCRYPTED_KINDS: [u8; 1] = [Message::PROGRAM];

/// The keys and sequence numbers of both directions.
#[derive(Debug)]
pub(super) struct Tagged {
    send: MacKey,
    sent: u64,
    receive: MacKey,
    received: u64,
    /// Keys for [`ENCRYPTED_KINDS`] frames: outgoing, then incoming.
    encryption_keys: [Zeroizing<[u8; 32]>; 2],
}

impl Tagged {
    pub(super) fn new(key: &ClusterKey, mine: &Hello, theirs: &Hello) -> Self {
        Tagged {
            send: MacKey::new(&direction_key(DOMAIN, key, mine, theirs)),
            sent: 0,
            receive: MacKey::new(&direction_key(DOMAIN, key, theirs, mine)),
            received: 0,
            encryption_keys: [
                direction_key(ENCRYPTION_DOMAIN, key, mine, theirs).into(),
                direction_key(ENCRYPTION_DOMAIN, key, theirs, mine).into(),
            ],
        }
    }

    pub(super) fn seal(&mut self, frame: &[u8]) -> Bytes {
        let kind = frame[1];
        if !ENCRYPTED_KINDS.contains(&kind) {
            return self.tag(frame);
        }
        let mut payload = frame[frame::HEADER_BYTES..].to_vec();
        seal_with(&self.encryption_keys[0], self.sent, &mut payload);
        let payload = payload.into();
        self.tag(&Frame { kind, payload }.encode())
    }

    fn tag(&mut self, frame: &[u8]) -> Bytes {
        let sequence = self.sent.to_be_bytes();
        self.sent += 1;
        let (head, payload) = (&frame[..2], &frame[frame::HEADER_BYTES..]);
        let tag = self.send.tag(&[head, &sequence, payload]);
        let mut trailer = [0; TRAILER_BYTES];
        trailer[..8].copy_from_slice(&sequence);
        trailer[8..].copy_from_slice(&tag);
        Frame::extend(frame, &trailer)
    }

    pub(super) fn open(&mut self, frame: Frame) -> Result<Frame, SessionError> {
        let Frame { kind, mut payload } = frame;
        let Some(length) = payload.len().checked_sub(TRAILER_BYTES) else {
            return Err(SessionError::Tag);
        };
        let trailer = payload.split_off(length);
        let (sequence, tag) = trailer.split_at(8);
        let head = [frame::VERSION, kind];
        if !self.receive.verify(&[&head, sequence, &payload], tag) {
            return Err(SessionError::Tag);
        }
        if sequence != self.received.to_be_bytes() {
            return Err(SessionError::Replay);
        }
        let number = self.received;
        self.received += 1;
        if ENCRYPTED_KINDS.contains(&kind) {
            let mut plain = payload.to_vec();
            if !open_with(&self.encryption_keys[1], number, &mut plain) {
                return Err(SessionError::Tag);
            }
            payload = plain.into();
        }
        Ok(Frame { kind, payload })
    }
}

fn direction_key(domain: &[u8], key: &ClusterKey, from: &Hello, to: &Hello) -> [u8; 32] {
    let boots = [from.contact.boot, to.contact.boot].map(u64::to_be_bytes);
    let ids: [&Id; 2] = [&from.contact.id, &to.contact.id];
    let info: [&[u8]; 5] = [
        domain,
        ids[0].as_bytes(),
        ids[1].as_bytes(),
        &boots[0],
        &boots[1],
    ];
    let salt = [from.nonce, to.nonce].concat();
    hkdf::derive(key.secret(), &salt, &info)
}
