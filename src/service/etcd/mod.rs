//! etcd's v3 API over the strong keys.
//!
//! A transport decodes a request, identifies its sender with `Session::open`, and passes
//! the message to a method of the session. Calls reach the board through
//! [`Service::execute`](crate::Service::execute), so scopes, limits, counters and triggers apply as
//! for JSON-RPC. The transport charges a request while it arrives, and each encoded response
//! before it awaits anything.
//!
//! | Module | Purpose |
//! |---|---|
//! | `transport` | gRPC and the JSON gateway |
//! | `session` | tokens, Authenticate, and the way to the board |
//! | `kv`, `lease`, `watch` | the services of these names |
//! | `status` | MemberList, Status and Alarm |
//! | `request`, `response` | conversions between etcd's messages and the board's types |
//! | `error` | status codes, and etcd's texts for errors |

mod error;
mod kv;
mod lease;
mod request;
mod response;
mod session;
mod status;
pub(crate) mod transport;
mod watch;

pub(crate) use watch::Hub;
