//! Logical clocks, which order events by causality where wall clocks cannot.

pub mod hybrid;
pub mod lamport;
pub mod others;
pub mod vector;
