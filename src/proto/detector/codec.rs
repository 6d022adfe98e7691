//! The codec for SWIM packets. The format is postcard, as in foca's own codec. That codec writes
//! each byte of an id to the buffer separately, which accounts for 5 % of the cost of probes and
//! gossip.

use bytes::{Buf, BufMut};
use foca::{Codec, Header, Member, PostcardCodec};
use serde::Serialize;

use super::Peer;

/// The longest header contains three identities of 67 bytes each.
const PART_BYTES_MAX: usize = 256;

/// Encodes and decodes headers and members.
#[derive(Clone, Copy, Debug)]
pub(super) struct SwimCodec;

fn encode(part: &impl Serialize, mut buf: impl BufMut) -> postcard::Result<()> {
    let mut bytes = [0; PART_BYTES_MAX];
    let bytes = postcard::to_slice(part, &mut bytes)?;
    if buf.remaining_mut() < bytes.len() {
        return Err(postcard::Error::SerializeBufferFull);
    }
    buf.put_slice(bytes);
    Ok(())
}

impl Codec<Peer> for SwimCodec {
    type Error = postcard::Error;

    fn encode_header(&mut self, header: &Header<Peer>, buf: impl BufMut) -> postcard::Result<()> {
        encode(header, buf)
    }

    fn decode_header(&mut self, buf: impl Buf) -> postcard::Result<Header<Peer>> {
        PostcardCodec.decode_header(buf)
    }

    fn encode_member(&mut self, member: &Member<Peer>, buf: impl BufMut) -> postcard::Result<()> {
        encode(member, buf)
    }

    fn decode_member(&mut self, buf: impl Buf) -> postcard::Result<Member<Peer>> {
        PostcardCodec.decode_member(buf)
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
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        SwimCodec.encode_header(&header, &mut ours).unwrap();
        PostcardCodec.encode_header(&header, &mut theirs).unwrap();
        assert_eq!(ours, theirs);
        let read: Header<Peer> = SwimCodec.decode_header(&ours[..]).unwrap();
        assert_eq!(read, header);
        let mut short = [0; 40];
        assert!(SwimCodec.encode_header(&header, &mut short[..]).is_err());
    }
}
