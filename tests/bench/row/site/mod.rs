//! Rows 70 to 74: sites. Two rings of one board each are paired over an emulated home line. `home`
//! shares a bucket, and `aunt` keeps a copy of it.

pub mod copy;
mod line;
pub mod link;
mod pair;
mod rclone;
