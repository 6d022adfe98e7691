//! Sites: links to other rings, and copies of their buckets and keys.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`link`] | the state machine of one link: requests, priorities, the rate, pings |
//! | [`collection`] | a bucket or a key prefix as a list of objects; answers a copy's requests |
//! | `value` | a key as such an object |
//! | `reading` | the history of keys as such objects |
//! | [`encrypted`] | the source's inventory of a share; serves its encrypted form |
//! | `complete` | the times at which a copy with history was complete |
//! | [`copy`] | a pass, which brings a copy up to date or restores one |
//!
//! `front/site/wire` has the messages. `front/site` pairs rings and checks rights, and
//! `front/site/net` owns the connections.

pub mod collection;
mod complete;
pub mod copy;
pub mod encrypted;
pub mod link;
pub(crate) mod reading;
pub(crate) mod value;
mod versions;
