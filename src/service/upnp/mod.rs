//! The board as a UPnP device: its services and actions ([`device`]), SOAP control ([`control`])
//! and GENA subscriptions (`subscribe`). The ring's [`media`] server is a second device.
//!
//! Source: UPnP Device Architecture 1.1 §2 to §4.

pub mod control;
pub mod device;
pub mod media;
mod subscribe;
