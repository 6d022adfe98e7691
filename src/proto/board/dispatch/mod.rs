//! Passes each input of the board to the part that handles it.

mod activity;
mod client;
mod message;
mod notice;
mod output;
mod own;
mod ring;
mod storage;
mod survivor;
mod timer;
