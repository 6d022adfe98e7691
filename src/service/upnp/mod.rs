//! The board as a UPnP device: its services and actions ([`device`]), SOAP control ([`control`])
//! and GENA subscriptions (`subscribe`).
//!
//! Source: UPnP Device Architecture 1.1 §2 to §4.

pub mod control;
pub mod device;
mod subscribe;

pub use subscribe::Subscriber;
