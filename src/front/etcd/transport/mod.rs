//! The two transports of etcd's API: gRPC over HTTP/2, and the JSON gateway over HTTP/1.
//!
//! The gateway translates its body into gRPC's frames. From there on both take the same path:
//! `inbox` yields the client's messages, and `dispatch` decodes them and calls the handlers.

mod dispatch;
mod gateway;
mod grpc;
mod health;
mod inbox;

pub(crate) use gateway::is_gateway_path;
