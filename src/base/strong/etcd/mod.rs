//! The calls of etcd's v3 API on the strong keys, independent of gRPC and JSON.
//!
//! The etcd key `K` is the strong key `strong/K`; see [`strong_key`] and [`etcd_key`].
//! `wire::etcd::value` converts between etcd's bytes and stored values.
//!
//! The board validates each call ([`EtcdCall::check`]), raises the ring before the first write,
//! repeats a call when the leader changes, and assembles a reply that exceeds a frame. It notifies
//! triggers of the keys that a call removes; the caller notifies them of its puts.

mod check;
mod error;
mod key;
mod limit;
mod reply;
mod request;

pub use error::EtcdError;
pub use key::{KeyRange, etcd_key, strong_key};
pub use limit::{
    DEPTH_MAX, KEY_BYTES_MAX, LEASE_TTL_S, READ_REPLY_BYTES_MAX, REQUEST_BYTES_MAX, STEPS_MAX,
    WRITE_REPLY_BYTES_MAX,
};
pub use reply::{EtcdReply, EtcdResult, Event, EventPage, KeyValue, LeaseStatus, OpResult};
pub use request::{
    Compare, CompareResult, CompareTarget, DeleteRange, EtcdCall, EventQuery, LeaseId, Op, Put,
    PutLease, Range, SortTarget, Txn,
};
