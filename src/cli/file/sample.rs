//! The file that `roundel demo` stores and reads back.

use std::net::SocketAddr;

use bytes::Bytes;

use super::download::download;
use super::meter::Meter;
use super::session::Session;
use super::source::Source;
use super::upload::send;
use crate::failure::Failure;
use roundel_base::object::ObjectName;

/// The file's bucket and key.
pub(crate) const NAME: &str = "demo/sample.bin";
/// The file's size: several blocks.
pub(crate) const BYTES: u32 = 2 * 1_024 * 1_024;

/// Uploads the file through this board.
pub(crate) async fn store(board: SocketAddr) -> Result<(), Failure> {
    let (mut session, mut gauge) = (Session::with_board(board), Meter::default().gauge());
    let source = Source::of_bytes(content());
    let sent = send(&mut session, source, &name(), &mut gauge).await;
    sent.map(drop)
}

/// Downloads the file through this board, and returns whether it is unchanged.
pub(crate) async fn is_intact(board: SocketAddr) -> Result<bool, Failure> {
    let (mut session, mut gauge) = (Session::with_board(board), Meter::default().gauge());
    let mut received = Vec::new();
    download(&mut session, &name(), &mut received, &mut gauge).await?;
    Ok(received == content())
}

fn name() -> ObjectName {
    ObjectName::parse(NAME).expect("the name is valid")
}

fn content() -> Bytes {
    (0..BYTES / 4).flat_map(u32::to_le_bytes).collect()
}
