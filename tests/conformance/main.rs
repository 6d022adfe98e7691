//! Conformance tests: one for each rule of the standards and of the protocol page. They run against
//! the state machines, over real sockets on loopback, or in temporary network namespaces where they
//! need a kernel. Product scenarios belong elsewhere.

mod access;
mod chord;
mod destination;
mod discovery;
mod environment;
mod execute;
mod fake;
mod grpc;
mod http;
mod http2;
mod httpu;
mod jsonrpc;
mod method;
mod owner;
mod page;
mod ssdp;
mod upnp;
