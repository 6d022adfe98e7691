//! The steps around a call on the board that do not depend on the client's protocol: the audit log
//! (`audit`) and calls that wait (`wait`, `watches`).

mod audit;
mod wait;
pub(crate) mod watches;
