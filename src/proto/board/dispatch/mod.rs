//! Passes each input of the board to the part that handles it, and each part's results to the
//! others. This module has no state of its own.
//!
//! | Module | Dispatches |
//! |---|---|
//! | `client`, `own`, `survivor` | calls: all; those for files; those for a pair |
//! | `activity` | refuses the calls that a waiting or revoked board must not serve |
//! | `link`, `message` | the steps of a handshake; the messages of authenticated peers |
//! | `key`, `ring` | the results of `trust`; those of `chord`, and scans |
//! | `storage`, `timer`, `notice` | results of the store; expired timers; notices |
//! | `output` | the queues that the driver polls |

mod activity;
mod client;
mod key;
mod link;
mod message;
mod notice;
mod output;
mod own;
mod ring;
mod storage;
mod survivor;
mod timer;
