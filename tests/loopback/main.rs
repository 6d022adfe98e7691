//! The product's main job, with real boards on the loopback interface. These tests need neither
//! root nor other programs. Each ring has its own cluster name and ports.
//!
//! | Module | Covers |
//! |---|---|
//! | `upnp` | an SSDP search, the descriptions, and actions of a third-party control point |
//! | `call` | joining; JSON-RPC over HTTP and HTTPU; scripts |
//! | `s3` | a file through S3 |
//! | `crash` | killed and stopped boards, and their restart from disk; the demo |
//! | `erase` | boards that are erased or reset |
//! | `private` | the permissions of the files that commands write |
//! | `release` | the stores that earlier releases have written |
//! | `release_ring` | the same for a ring of three with a site |

mod call;
mod crash;
mod erase;
mod private;
mod release;
mod release_ring;
mod ring;
mod s3;
mod upnp;
mod watch;

/// The program under test.
const ROUNDEL: &str = roundel_test_support::program!();
