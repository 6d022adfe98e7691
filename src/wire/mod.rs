//! Layer 1: wire formats. Parses bytes into valid types and encodes them again, without state or
//! time.

pub mod conditional;
pub mod control;
pub mod date;
pub mod description;
pub mod device;
pub mod etcd_value;
pub mod foreign;
pub mod form;
pub mod frame;
pub mod gena;
pub mod grpc;
pub mod httpu;
pub mod jsonrpc;
pub mod mdns;
pub mod peer;
mod percent;
pub mod relay;
pub mod scpd;
pub mod soap;
pub mod ssdp;
pub mod update;
pub mod xml;
pub mod zmtp;
pub mod zre;
