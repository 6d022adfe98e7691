//! HTTP requests, over TCP or UDP, and ZeroMQ messages: authentication, checks and routing.
//!
//! | Module | |
//! |---|---|
//! | [`caller`], `guard` | authenticates the sender; checks the head before the body is read |
//! | `privacy` | the rules of a private ring |
//! | [`charge`] | runs a request within the limits of its source |
//! | `route`, `path` | maps each path to its handler; the JSON-RPC paths |
//! | `notation`, `later` | JSON or BSON; answers that are posted to their client |
//! | `chord`, `message` | ring messages; requests that arrive over ZeroMQ |
//! | `health`, `metrics` | endpoints for monitoring |

mod async_reply;
pub mod caller;
pub mod charge;
mod chord;
pub(crate) mod guard;
mod health;
mod metrics;
mod notation;
mod path;
mod privacy;
mod route;
mod zmq;
