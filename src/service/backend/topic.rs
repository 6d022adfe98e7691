//! The kinds of requests that services send each other through `Call::Relay`, besides JSON-RPC.

/// The first byte of such a request. No JSON text begins with one. The numbers are part of the
/// protocol between boards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Topic {
    /// Frames and queries for the board that drives the council.
    Council = 0,
    /// The ledger of notifications.
    Notifications = 1,
    /// A board's problems and free space.
    Health = 2,
    /// The owner's sessions.
    Sessions = 4,
    /// Asks whether a board could hold the ring's address. It answers with its id, or with null.
    Address = 5,
    /// Says that the ring has an owner, and asks whether the board is ready for a confirmation.
    Ownership = 6,
    /// Asks for the self-signed certificate that a board still presents.
    Certificate = 7,
}

impl Topic {
    /// Returns the request that carries `payload`.
    pub fn request(self, payload: &[u8]) -> Vec<u8> {
        [&[self as u8], payload].concat()
    }

    /// Returns the payload of a request, if it has this topic.
    pub fn payload(self, request: &[u8]) -> Option<&[u8]> {
        request.strip_prefix(&[self as u8])
    }
}
