//! HTTP requests, over TCP or UDP, and ZeroMQ messages: authentication, checks and routing.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`caller`] | authenticates the sender |
//! | `guard` | checks the head of a request before its body is read |
//! | [`origin`] | calls from pages of other origins |
//! | `privacy` | the access rules of a private ring |
//! | [`charge`] | runs a request within the limits of its source |
//! | `route` | maps each path to its handler |
//! | `path` | the paths of the endpoints |
//! | `notation` | JSON or BSON |
//! | `async_reply` | responses that are posted to a client's callback URL |
//! | `kv` | keys as HTTP resources |
//! | [`streamed`] | routes the requests whose bodies are streamed |
//! | `file`, `chunk` | files and content-addressed chunks as HTTP resources |
//! | `webhook` | requests from devices that can only call a URL |
//! | `link` | requests from control points that have a link |
//! | `chord` | ring messages |
//! | `zmq` | requests that arrive over ZeroMQ |
//! | `health`, `metrics` | endpoints for monitoring |

mod async_reply;
pub mod caller;
pub mod charge;
mod chord;
mod chunk;
pub mod file;
pub mod guard;
mod health;
pub mod kv;
mod link;
pub mod login_probe;
mod metrics;
mod notation;
pub mod origin;
pub mod path;
mod privacy;
pub mod proxy;
pub mod revocation;
mod route;
pub mod streamed;
mod webhook;
mod zmq;
