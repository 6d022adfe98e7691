//! Recognises floods by the frame headers that a client sends.
//!
//! Flow control limits only DATA. Every other frame costs one unit of credit, which time and the
//! board's responses replenish. gRPC clients send a ping and a window update for almost every
//! response, in order to measure the link, so no fixed rate would suit both them and a flood.
//!
//! Source: RFC 9113 §4.1 (the frame header), §10.5 (denial of service).

use tokio::time::Instant;

use roundel_base::limit;

use super::authority::Position;

/// The first bytes of a connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The credit of a new connection, and the most that one can save.
const CREDIT_MAX: usize = 2_048;
/// Milliseconds in which a connection gains one unit of credit.
const CREDIT_INTERVAL_MS: u128 = 10;
/// Bytes of an encoded header block. Up to here, a head that is too large is answered with 431.
const HEADER_BLOCK_BYTES_MAX: usize = 2 * limit::HEAD_BYTES_MAX;
const FRAME_HEADER_BYTES: usize = 9;
const DATA: u8 = 0x0;
const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;
/// The flags of a HEADERS frame whose payload does not begin with the header block.
const PADDED_OR_PRIORITY: u8 = 0x28;

/// Follows the frames of one connection.
pub struct Meter {
    /// Bytes before the next frame header.
    payload_left: usize,
    header: [u8; FRAME_HEADER_BYTES],
    /// Bytes of `header` that have arrived.
    header_len: usize,
    /// Bytes of the latest header block so far.
    block_bytes: usize,
    position: Position,
    credit: usize,
    replenished_at: Instant,
    is_flooded: bool,
}

impl Meter {
    /// Creates the meter of a connection whose preface has not been read yet.
    pub fn new(now: Instant) -> Self {
        Meter {
            payload_left: PREFACE.len(),
            header: [0; FRAME_HEADER_BYTES],
            header_len: 0,
            block_bytes: 0,
            position: Position::Rest,
            credit: CREDIT_MAX,
            replenished_at: now,
            is_flooded: false,
        }
    }

    /// Returns whether the client has exceeded a limit. That is final.
    pub fn is_flooded(&self) -> bool {
        self.is_flooded
    }

    /// Returns the bytes that are missing from the current frame.
    pub fn payload_left(&self) -> usize {
        self.payload_left
    }

    pub(super) fn add_credit(&mut self, credit: usize) {
        self.credit = self.credit.saturating_add(credit).min(CREDIT_MAX);
    }

    /// Examines the next bytes from the client, and hides `:authority` in them (`authority`).
    pub fn receive(&mut self, mut bytes: &mut [u8], now: Instant) {
        let intervals = (now - self.replenished_at).as_millis() / CREDIT_INTERVAL_MS;
        if intervals > 0 {
            self.add_credit(usize::try_from(intervals).unwrap_or(CREDIT_MAX));
            self.replenished_at = now;
        }
        loop {
            let skipped = self.payload_left.min(bytes.len());
            self.payload_left -= skipped;
            self.position.advance(&mut bytes[..skipped]);
            let missing = &mut self.header[self.header_len..];
            let length = missing.len().min(bytes.len() - skipped);
            missing[..length].copy_from_slice(&bytes[skipped..skipped + length]);
            bytes = &mut bytes[skipped + length..];
            self.header_len += length;
            if self.header_len < FRAME_HEADER_BYTES {
                return;
            }
            self.header_len = 0;
            self.count_frame();
        }
    }

    fn count_frame(&mut self) {
        let [high, middle, low, kind, flags, ..] = self.header;
        self.position = match (kind, flags & PADDED_OR_PRIORITY) {
            (HEADERS, 0) => Position::Method,
            _ => Position::Rest,
        };
        self.payload_left = u32::from_be_bytes([0, high, middle, low]) as usize;
        match kind {
            DATA => return,
            HEADERS => self.block_bytes = self.payload_left,
            CONTINUATION => self.block_bytes = self.block_bytes.saturating_add(self.payload_left),
            _ => {}
        }
        self.is_flooded |= self.credit == 0 || self.block_bytes > HEADER_BLOCK_BYTES_MAX;
        self.credit = self.credit.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const PING: u8 = 0x6;

    fn frame(kind: u8, length: usize) -> Vec<u8> {
        let [_, high, middle, low] = (length as u32).to_be_bytes();
        // The payload looks like the headers of pings, so a meter that loses its place counts them.
        let payload = [0, 0, 0, PING].into_iter().cycle().take(length);
        let header = [high, middle, low, kind, 0, 0, 0, 0, 1];
        header.into_iter().chain(payload).collect()
    }

    fn opened(now: Instant) -> Meter {
        let mut meter = Meter::new(now);
        meter.receive(&mut PREFACE.to_vec(), now);
        meter
    }

    #[test]
    fn frames_are_counted_however_the_bytes_are_split() {
        let frames = [frame(HEADERS, 30), frame(DATA, 300), frame(PING, 0)].concat();
        let mut bytes = [PREFACE, &frames.repeat(5)].concat();
        let now = Instant::now();
        for size in 1..=400 {
            let mut meter = Meter::new(now);
            bytes.chunks_mut(size).for_each(|it| meter.receive(it, now));
            assert_eq!((meter.credit, meter.payload_left), (CREDIT_MAX - 10, 0));
        }
    }

    #[test]
    fn pings_are_a_flood_only_beyond_what_time_and_responses_allow() {
        let mut now = Instant::now();
        let mut meter = opened(now);
        for _ in 0..3 * CREDIT_MAX {
            now += Duration::from_millis(10);
            meter.add_credit(1);
            meter.receive(&mut frame(PING, 8).repeat(2), now);
        }
        assert!(!meter.is_flooded());
        now += Duration::from_secs(3_600);
        meter.receive(&mut frame(PING, 8).repeat(CREDIT_MAX), now);
        assert!(!meter.is_flooded());
        meter.receive(&mut frame(PING, 8), now);
        assert!(meter.is_flooded(), "credit is not saved beyond its limit");
    }

    #[test]
    fn header_block_is_limited_across_its_frames() {
        let now = Instant::now();
        let mut meter = opened(now);
        let half = HEADER_BLOCK_BYTES_MAX / 2;
        let block = [frame(HEADERS, half), frame(CONTINUATION, half)].concat();
        meter.receive(&mut block.repeat(2), now);
        assert!(!meter.is_flooded());
        meter.receive(&mut frame(CONTINUATION, 1), now);
        assert!(meter.is_flooded());
    }
}
