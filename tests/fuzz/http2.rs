//! Fuzzes the meter that examines a client's HTTP/2 frames before h2 decodes them.

use std::time::Instant;

use roundel::runtime::http::Http2Meter;

/// The bytes of the connection preface, which the meter skips.
const PREFACE_BYTES: usize = 24;
/// The first byte of a literal `:authority` that enters the dynamic table, and of `set-cookie`.
const RENAMING: (u8, u8) = (0x41, 0x77);

/// The first byte is the size of the pieces in which the rest arrives after the preface.
pub fn meter(bytes: &[u8]) {
    let Some((size, frames)) = bytes.split_first() else {
        return;
    };
    let sent = [&[0; PREFACE_BYTES], frames].concat();
    let whole = receive(sent.clone(), usize::MAX);
    assert_eq!(receive(sent.clone(), usize::from(*size) + 1), whole);
    let mut pairs = sent.into_iter().zip(whole.0);
    assert!(pairs.all(|pair| pair.0 == pair.1 || pair == RENAMING));
}

/// Returns the bytes that h2 gets, whether they are a flood, and the rest of the last frame.
fn receive(mut bytes: Vec<u8>, piece_bytes: usize) -> (Vec<u8>, bool, usize) {
    let now = Instant::now().into();
    let mut meter = Http2Meter::new(now);
    for piece in bytes.chunks_mut(piece_bytes) {
        meter.receive(piece, now);
    }
    (bytes, meter.is_flooded(), meter.payload_left())
}
