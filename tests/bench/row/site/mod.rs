//! Rows 70 to 74: sites. Two rings of one board each are paired over an emulated home line. `home`
//! shares a bucket, and `aunt` keeps a copy of it. Rows 75 and 76 measure a council of four rings.

pub mod copy;
pub mod council;
mod line;
pub mod link;
mod pair;
mod rclone;
