//! The codec for SWIM packets. The format is postcard, as in foca's own codec. That codec needs
//! postcard 1, and writes each byte of an id to the buffer separately, which accounts for 5 % of
//! the cost of probes and gossip.

use bytes::{Buf, BufMut};
use foca::{Codec, Header, Member};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Peer;

/// The longest header contains three identities of 67 bytes each.
const PART_BYTES_MAX: usize = 256;

/// Encodes and decodes headers and members.
#[derive(Clone, Copy, Debug)]
pub(super) struct SwimCodec;

/// Why a header or a member was not encoded or decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CodecError {
    #[error("the packet is full")]
    Full,
    #[error("the packet is malformed")]
    Malformed,
}

fn encode(part: &impl Serialize, mut buf: impl BufMut) -> Result<(), CodecError> {
    let mut bytes = [0; PART_BYTES_MAX];
    let bytes = postcard::to_slice(part, &mut bytes).map_err(|_| CodecError::Full)?;
    if buf.remaining_mut() < bytes.len() {
        return Err(CodecError::Full);
    }
    buf.put_slice(bytes);
    Ok(())
}

/// foca passes a slice, so the first chunk is the whole rest of the packet.
fn decode<T: DeserializeOwned>(mut buf: impl Buf) -> Result<T, CodecError> {
    let bytes = buf.chunk();
    let (part, rest) = postcard::take_from_bytes(bytes).map_err(|_| CodecError::Malformed)?;
    buf.advance(bytes.len() - rest.len());
    Ok(part)
}

impl Codec<Peer> for SwimCodec {
    type Error = CodecError;

    fn encode_header(&mut self, header: &Header<Peer>, buf: impl BufMut) -> Result<(), CodecError> {
        encode(header, buf)
    }

    fn decode_header(&mut self, buf: impl Buf) -> Result<Header<Peer>, CodecError> {
        decode(buf)
    }

    fn encode_member(&mut self, member: &Member<Peer>, buf: impl BufMut) -> Result<(), CodecError> {
        encode(member, buf)
    }

    fn decode_member(&mut self, buf: impl Buf) -> Result<Member<Peer>, CodecError> {
        decode(buf)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::id::Id;

    #[test]
    fn longest_header_fits_and_matches_postcard() {
        let peer = |name: &[u8]| Peer {
            id: Id::of(name),
            boot: u64::MAX,
            renewal: u32::MAX,
            endpoint: "[fd77:1234:5678:9abc:def0:1234:5678:9abc]:65535"
                .parse()
                .unwrap(),
        };
        let header = Header {
            src: peer(b"a"),
            src_incarnation: u16::MAX,
            dst: peer(b"b"),
            message: foca::Message::IndirectPing {
                origin: peer(b"c"),
                probe_number: u8::MAX,
            },
        };
        let mut bytes = Vec::new();
        SwimCodec.encode_header(&header, &mut bytes).unwrap();
        // The SHA-256 of what foca's `PostcardCodec` writes, and so of what earlier releases send.
        let released = "f9ca9690f8e303ae6e1c3d2051373142d65f58827315f6e19d3db9fb918a7353";
        assert_eq!(Id::of(&bytes).to_string(), released);
        let truncated = SwimCodec.decode_header(&bytes[..bytes.len() - 1]);
        assert_eq!(truncated, Err(CodecError::Malformed));
        bytes.push(7);
        let mut packet = &bytes[..];
        assert_eq!(SwimCodec.decode_header(&mut packet).as_ref(), Ok(&header));
        assert_eq!(packet, [7]);
        let mut short = [0; 40];
        assert!(SwimCodec.encode_header(&header, &mut short[..]).is_err());
    }
}
