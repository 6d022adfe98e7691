//! The board as a UPnP device: its services and actions ([`device`]), SOAP control ([`control`])
//! and GENA subscriptions (`subscribe`), whose events include the changes of keys (`last_change`).
//!
//! Source: UPnP Device Architecture 1.1 §2 to §4.

pub mod control;
pub mod device;
mod last_change;
mod subscribe;

pub use last_change::LastChange;
pub use subscribe::Subscriber;
