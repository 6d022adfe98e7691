//! Discovery hints: reports of other boards, which are untrusted until a signed hello confirms
//! them.

use std::fmt;
use std::str::FromStr;

use super::endpoint::{Name, SocketAddr};
use super::id::Id;

/// An SSDP announcement of a roundel board, received on the LAN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hint {
    /// The HTTP address in its LOCATION header. This is always the datagram's own source address.
    pub endpoint: SocketAddr,
    /// `CLUSTER.ROUNDEL.ORG`.
    pub cluster: Name,
    /// `NODE.ROUNDEL.ORG`.
    pub node: Id,
    /// `BOOT.ROUNDEL.ORG`, when given.
    pub boot: Option<u64>,
    /// `HINT.ROUNDEL.ORG`, when given. It serves only to skip some boards early.
    pub mac: Option<HintMac>,
    /// Whether the board announced its presence or its departure.
    pub kind: HintKind,
}

/// The MAC in an announcement, which indicates the sender's cluster key. It covers the board's id
/// and cluster and is truncated to half. Any receiver can replay it. Text form: 32 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HintMac(pub [u8; 16]);

impl fmt::Display for HintMac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// The text is not a valid [`HintMac`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected 32 hex digits")]
pub struct HintMacError;

impl FromStr for HintMac {
    type Err = HintMacError;

    fn from_str(text: &str) -> Result<Self, HintMacError> {
        let digits = text.as_bytes();
        if digits.len() != 32 {
            return Err(HintMacError);
        }
        let mut bytes = [0; 16];
        for (byte, pair) in bytes.iter_mut().zip(digits.as_chunks::<2>().0) {
            let digit = |at: usize| char::from(pair[at]).to_digit(16).ok_or(HintMacError);
            *byte = (digit(0)? * 16 + digit(1)?) as u8;
        }
        Ok(HintMac(bytes))
    }
}

/// The kind of an announcement. A byebye can be forged, so the ring only probes the board and never
/// evicts it for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HintKind {
    /// NOTIFY alive, NOTIFY update, or a response to a search.
    Alive,
    /// NOTIFY byebye.
    ByeBye,
}
