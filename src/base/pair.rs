//! The values with which one board of two carries on without the other.
//!
//! `proto/board/pair` describes the protocol.

use serde::{Deserialize, Serialize};

use crate::endpoint::IpAddr;
use crate::id::Id;

/// Meta name of the mandate, which says that this board has every file without its peer.
pub const META_MANDATE: &str = "pair_mark";
/// Meta name of the ids of a revoked board and of the member that has proved that.
pub const META_LOCKED_OUT: &str = "pair_locked_out";
/// Meta name of the ring that had revoked a board before its reset.
pub const META_FORMER_RING: &str = "former_ring";
/// Meta name of the id of the peer that may lack this board's writes of files.
pub const META_WRITTEN: &str = "pair_written";
/// A meta that is never stored. A new store reports it if the one before had [`META_WRITTEN`], or
/// a report of lost records.
pub const META_WRITTEN_LOST: &str = "pair_written_lost";
/// The same for [`META_OTHERS`](crate::store::META_OTHERS).
pub const META_OTHERS_LOST: &str = "others_lost";
/// The name of the setting that forbids the mandate. It is stored like `program::CERTIFICATE`.
pub const NO_FAILOVER: &str = "token//no-failover";
/// The name of the setting with the id of the board that last took over the ring's name and
/// address, as a JSON string.
pub const HOLDER: &str = "token//holder";

/// The reason why a board has the mandate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MandateCause {
    /// The peer said that it stops, or that its disk has failed.
    Resigned,
    /// The peer was silent while the router answered.
    Silent,
    /// The owner gave it, so the board may lack files.
    Owner,
}

/// The availability of the files in a ring of two.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PairState {
    /// Quorums apply: both boards work, or the ring cannot have a mandate.
    #[default]
    Ordinary,
    /// The state changes within seconds, so a request that has failed should wait.
    Deciding,
    /// Both boards have written alone, and compare their files.
    Comparing,
    /// One board serves the files alone.
    Mandated(MandateCause),
    /// The board that is left cannot tell whether it has every file.
    Waiting {
        /// That board has every write up to this time, in milliseconds since 1970.
        synced_ms: Option<u64>,
    },
}

/// A board's part in serving the ring's name and address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Front {
    /// Another board serves them.
    #[default]
    Other,
    /// This board serves them.
    Serving,
    /// This board serves them unless another one does, because it cannot list files.
    Yielding,
}

/// A request for the default gateway on the interface that leads to the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouterQuery {
    /// The peer's address.
    pub peer: IpAddr,
    /// The gateway is to be contacted.
    pub is_probe: bool,
}

/// The reply to a [`RouterQuery`], which is due within a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouterReply {
    /// The gateway, if there is one.
    pub gateway: Option<IpAddr>,
    /// The gateway has answered a probe.
    pub has_answered: bool,
}

/// The state of one board of a pair, as it tells the other members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairStatus {
    /// A random number, which changes whenever the sender needs a new confirmation.
    pub round: u64,
    /// The receiver's round in which the sender has sent it all records and blocks.
    pub sent_for: Option<u64>,
    /// The sender may take the mandate.
    pub is_paired: bool,
    /// The sender's disk has the mandate, or may have it.
    pub has_mandate: bool,
    /// The sender has written files that its peer may lack.
    pub has_written: bool,
    /// The sender stops or cannot store, and is not paired.
    pub has_resigned: bool,
    /// The sender exchanges no records of files until it has compared them.
    pub is_guarded: bool,
    /// The sender is a replica of everything, and has lost nothing.
    pub is_intact: bool,
    /// The sender's router.
    pub gateway: Option<IpAddr>,
    /// The board without which the sender writes.
    pub absent: Option<Id>,
    /// The availability of the files, as the sender sees it.
    pub state: PairState,
}
