//! Hides the `:authority` of Go's gRPC clients from h2, which resets a stream if it is invalid.
//!
//! etcd's Go client 3.5.0, which CoreDNS and other programs contain, sends `#initially=[URL;…]`
//! there, and `etcdctl endpoint status` 3.4 sends a whole URL. etcd accepts both. gRPC on a board
//! does not use the field, so it is renamed to `set-cookie`, which has no meaning in a request:
//!
//! - Both names are in HPACK's static table, so only one byte changes.
//! - Both have ten letters, so the dynamic tables of client and board keep the same size.
//! - An ordinary field may not precede a pseudo-header, so the field is renamed only after
//!   `:method`, `:scheme` and `:path`. That is Go's order. Other header blocks are left alone.
//!
//! A patched copy of h2 would avoid this, but would not receive its security fixes.
//!
//! Source: RFC 7541 §4.1 (the size of an entry), §6 (representations), Appendix A (static table).

/// The first bit of a field that is an index, and of an integer's byte that is not its last.
const HIGH_BIT: u8 = 0x80;
/// The bit of a literal field that enters the dynamic table.
const INDEXING: u8 = 0x40;
/// The largest number in a 7-bit prefix, which means that more bytes follow.
const LONG: u8 = 0x7f;
const AUTHORITY: u8 = 1;
const METHOD_POST: u8 = 3;
const PATHS: [u8; 2] = [4, 5];
const SCHEMES: [u8; 2] = [6, 7];
const SET_COOKIE: u8 = 55;

/// The part of a header block that the next byte belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    /// The start of a block.
    Method,
    Scheme,
    Path,
    /// The further bytes of a path's index in the dynamic table.
    PathIndex,
    PathLength,
    /// The text of a path, of which this many bytes are left.
    PathText(u8),
    Authority,
    /// Nothing more is changed in this frame.
    Rest,
}

impl Position {
    /// Follows the next bytes of a frame's payload, and renames the field if it is among them.
    pub(super) fn advance(&mut self, payload: &mut [u8]) {
        for byte in payload {
            match self {
                Position::Rest => return,
                Position::Authority if *byte == INDEXING | AUTHORITY => {
                    *byte = INDEXING | SET_COOKIE;
                }
                _ => {}
            }
            *self = self.after(*byte);
        }
    }

    fn after(self, byte: u8) -> Position {
        let (is_high, low_bits) = (byte & HIGH_BIT != 0, byte & !HIGH_BIT);
        match self {
            Position::Method if is_high && low_bits == METHOD_POST => Position::Scheme,
            Position::Scheme if is_high && SCHEMES.contains(&low_bits) => Position::Path,
            Position::Path if is_high && low_bits == LONG => Position::PathIndex,
            Position::Path if is_high => Position::Authority,
            Position::Path if PATHS.contains(&(byte & !INDEXING)) => Position::PathLength,
            Position::PathIndex if is_high => Position::PathIndex,
            Position::PathIndex | Position::PathText(1) => Position::Authority,
            Position::PathLength if (1..LONG).contains(&low_bits) => Position::PathText(low_bits),
            Position::PathText(left) => Position::PathText(left - 1),
            _ => Position::Rest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the block as h2 receives it, which must not depend on where a read ends.
    fn filtered(block: &[u8]) -> Vec<u8> {
        let in_pieces = |size| {
            let (mut position, mut block) = (Position::Method, block.to_vec());
            block.chunks_mut(size).for_each(|it| position.advance(it));
            block
        };
        let whole = in_pieces(block.len());
        (1..block.len()).for_each(|size| assert_eq!(in_pieces(size), whole));
        whole
    }

    #[test]
    fn authority_after_the_other_pseudo_headers_is_renamed() {
        // A literal path that contains the byte 0x41, an index, and an index of two bytes.
        for path in [&b"\x45\x02/A"[..], b"\xc0", b"\xff\x41"] {
            let block = |name: &[u8]| [b"\x83\x86", path, name, b"\x02#A\x41"].concat();
            assert_eq!(filtered(&block(b"\x41")), block(b"\x77"));
        }
    }

    #[test]
    fn other_header_blocks_are_unchanged() {
        for block in [
            &b"\x83\x86\x41\x01A\x45\x02/A"[..],
            b"\x45\x02/A\x41\x01A\x83\x86",
            b"\x83\x87\xc0\xbf\x41",
            b"\x83\x86\x45\x00\x41",
            b"\x83\x86\x45\x7f\x41\x41",
        ] {
            assert_eq!(filtered(block), block);
        }
    }
}
