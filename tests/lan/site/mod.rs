//! Sites: rings in different homes, each behind a NAT router. The ring `home` invites the ring
//! `aunt`, which dials it and keeps the copies.

mod call;
mod copy;
pub mod home;
pub mod lying;
mod pairing;
mod resume;
mod router;
mod server;
mod undo;
mod unpaired;
