//! Authenticated datagrams between members. They need no handshake, because both incarnations are
//! already known.
//!
//! ```text
//! [frame header][payload][sender's id 32][kid 8][sequence u64][tag 32]
//! tag    = HMAC(K, version ‖ type ‖ sender's id ‖ sequence ‖ payload)
//! K(a→b) = HKDF-SHA256(cluster key, salt = incarnation a ‖ incarnation b,
//!                      info = "roundel datagram 1" ‖ id a ‖ id b)
//! ```
//!
//! A board generates a random incarnation id at each start. It is sent in signed hellos and in
//! rosters, which travel over links, so both sides know the session key before the first datagram.
//! After a restart, datagrams captured from the old incarnation no longer verify, and a captured
//! datagram can neither start nor end a session. A datagram from an unknown incarnation is dropped;
//! the hello of a link will announce it.
//!
//! An incarnation uses one sequence counter for all receivers, so the sender needs no state per
//! receiver. The receiver maintains a replay window of [`limit::SEQUENCE_WINDOW`] numbers for as
//! long as the sender is a member, across key changes. Dropping the window would allow replays.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::SessionError;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::IncarnationId;
use roundel_security::hkdf;
use roundel_security::hmac::{MacKey, TAG_BYTES};
use roundel_security::key::{ClusterKey, Keyring, Kid};
use roundel_wire::frame::{self, Frame};

const DOMAIN: &[u8] = b"roundel datagram 1";
const ID_BYTES: usize = 32;
const TRAILER_BYTES: usize = ID_BYTES + 8 + 8 + TAG_BYTES;
const WORDS: usize = (limit::SEQUENCE_WINDOW / 64) as usize;

/// One incarnation of a board.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Party {
    /// The board's id.
    pub id: Id,
    /// The incarnation id.
    pub life: IncarnationId,
}

/// All datagram sessions of one board.
#[derive(Debug)]
pub struct Datagrams {
    me: Party,
    sent: u64,
    outgoing: BTreeMap<Id, Session>,
    incoming: BTreeMap<Id, Inbound>,
}

/// A derived session key, with the incarnation and cluster key that it belongs to.
#[derive(Debug)]
struct Session {
    incarnation: IncarnationId,
    kid: Kid,
    mac: MacKey,
}

/// The receive state for one sender.
#[derive(Debug)]
struct Inbound {
    session: Session,
    window: ReplayWindow,
}

/// The replay window: which of the latest sequence numbers were accepted.
#[derive(Debug, Default)]
struct ReplayWindow {
    /// The highest accepted number plus one.
    end: u64,
    accepted: [u64; WORDS],
}

impl Datagrams {
    /// Creates the state without sessions.
    pub fn new(me: Party) -> Self {
        Datagrams {
            me,
            sent: 0,
            outgoing: BTreeMap::new(),
            incoming: BTreeMap::new(),
        }
    }

    /// Appends the authentication trailer to an encoded frame for a member.
    pub fn seal(&mut self, to: Party, key: &ClusterKey, frame: &[u8]) -> Bytes {
        let ready = |session: &Session| session.incarnation == to.life && session.kid == key.kid();
        if !self.outgoing.get(&to.id).is_some_and(ready) {
            if self.outgoing.len() >= limit::SESSIONS_MAX {
                // Outgoing keys are derived again on demand.
                self.outgoing.clear();
            }
            let session = Session::new(key, &self.me, &to, to.life);
            self.outgoing.insert(to.id, session);
        }
        let sequence = self.sent.to_be_bytes();
        self.sent += 1;
        let (head, payload) = (&frame[..2], &frame[frame::HEADER_BYTES..]);
        let mac = &self.outgoing[&to.id].mac;
        let tag = mac.tag(&[head, self.me.id.as_bytes(), &sequence, payload]);
        let mut trailer = [0; TRAILER_BYTES];
        trailer[..32].copy_from_slice(self.me.id.as_bytes());
        trailer[32..40].copy_from_slice(&key.kid().0);
        trailer[40..48].copy_from_slice(&sequence);
        trailer[48..].copy_from_slice(&tag);
        Frame::extend(frame, &trailer)
    }

    /// Returns the claimed sender of a frame, unverified, or `None` if the frame is too short.
    pub fn sender(frame: &Frame) -> Option<Id> {
        let start = frame.payload.len().checked_sub(TRAILER_BYTES)?;
        let bytes = frame.payload[start..start + ID_BYTES].try_into().ok()?;
        Some(Id::from_bytes(bytes))
    }

    /// Verifies a frame from a member and strips its trailer. A frame that fails leaves no state.
    ///
    /// # Errors
    /// [`SessionError`]. The datagram must be dropped.
    pub fn open(
        &mut self,
        from: Party,
        keyring: &Keyring,
        frame: Frame,
    ) -> Result<Frame, SessionError> {
        let Frame { kind, mut payload } = frame;
        let Some(length) = payload.len().checked_sub(TRAILER_BYTES) else {
            return Err(SessionError::Tag);
        };
        let trailer = payload.split_off(length);
        let (id, rest) = trailer.split_at(ID_BYTES);
        let (named, rest) = rest.split_at(8);
        let (sequence, tag) = rest.split_at(8);
        let mut kid = Kid([0; 8]);
        kid.0.copy_from_slice(named);
        let key = keyring.find(&kid).ok_or(SessionError::Key)?;
        let mut number = [0; 8];
        number.copy_from_slice(sequence);
        let number = u64::from_be_bytes(number);
        let known = self.incoming.get(&from.id);
        let known = known.filter(|inbound| inbound.session.incarnation == from.life);
        if known.is_some_and(|inbound| !inbound.window.is_fresh(number)) {
            return Err(SessionError::Replay);
        }
        let ready = known.filter(|inbound| inbound.session.kid == kid);
        let derived = match ready {
            Some(_) => None,
            None => Some(Session::new(key, &from, &self.me, from.life)),
        };
        let head = [frame::VERSION, kind];
        let session = derived.as_ref().or(ready.map(|inbound| &inbound.session));
        if !session.is_some_and(|it| it.mac.verify(&[&head, id, sequence, &payload], tag)) {
            return Err(SessionError::Tag);
        }
        self.record(from, number, derived)?;
        Ok(Frame { kind, payload })
    }

    /// Records a verified datagram.
    fn record(
        &mut self,
        from: Party,
        number: u64,
        derived: Option<Session>,
    ) -> Result<(), SessionError> {
        if let Some(session) = derived {
            let full = self.incoming.len() >= limit::SESSIONS_MAX;
            match self.incoming.get_mut(&from.id) {
                // The same incarnation switched keys. Its counter continues, so keep the window.
                Some(inbound) if inbound.session.incarnation == from.life => {
                    inbound.session = session
                }
                Some(inbound) => {
                    *inbound = Inbound {
                        session,
                        window: ReplayWindow::default(),
                    };
                }
                None if full => return Err(SessionError::Full),
                None => {
                    let window = ReplayWindow::default();
                    self.incoming.insert(from.id, Inbound { session, window });
                }
            }
        }
        if let Some(inbound) = self.incoming.get_mut(&from.id) {
            inbound.window.insert(number);
        }
        Ok(())
    }

    /// Drops senders that are no longer members, once the table is more than half full.
    pub fn retain(&mut self, is_member: impl Fn(&Id) -> bool) {
        if self.incoming.len() > limit::SESSIONS_MAX / 2 {
            self.incoming.retain(|id, _| is_member(id));
        }
    }

    /// Returns the number of sessions in memory, in both directions.
    pub fn count(&self) -> usize {
        self.outgoing.len() + self.incoming.len()
    }
}

impl Session {
    fn new(key: &ClusterKey, from: &Party, to: &Party, incarnation: IncarnationId) -> Self {
        let salt = [from.life.0, to.life.0].concat();
        let info: [&[u8]; 3] = [DOMAIN, from.id.as_bytes(), to.id.as_bytes()];
        Session {
            incarnation,
            kid: key.kid(),
            mac: MacKey::new(&hkdf::derive(key.secret(), &salt, &info)),
        }
    }
}

impl ReplayWindow {
    /// Returns whether the number is neither a duplicate nor older than the window.
    fn is_fresh(&self, number: u64) -> bool {
        if number >= self.end {
            // `end` would overflow for the highest possible number.
            return number < u64::MAX;
        }
        self.end - number <= limit::SEQUENCE_WINDOW && !self.contains(number)
    }

    fn contains(&self, number: u64) -> bool {
        let bit = number % limit::SEQUENCE_WINDOW;
        self.accepted[(bit / 64) as usize] >> (bit % 64) & 1 == 1
    }

    fn insert(&mut self, number: u64) {
        if number >= self.end {
            if number - self.end >= limit::SEQUENCE_WINDOW {
                self.accepted = [0; WORDS];
            } else {
                for between in self.end..number {
                    let bit = between % limit::SEQUENCE_WINDOW;
                    self.accepted[(bit / 64) as usize] &= !(1 << (bit % 64));
                }
            }
            self.end = number + 1;
        }
        let bit = number % limit::SEQUENCE_WINDOW;
        self.accepted[(bit / 64) as usize] |= 1 << (bit % 64);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use roundel_wire::peer::{Message, RosterDigest};

    fn party(number: u8, incarnation: u8) -> Party {
        Party {
            id: Id::of(&[number]),
            life: IncarnationId([incarnation; 16]),
        }
    }

    fn key(number: u32) -> ClusterKey {
        ClusterKey::new(number, [number as u8; 32])
    }

    fn swim(number: u64) -> Bytes {
        Message::Swim {
            knowledge: RosterDigest(number),
            wall_ms: 0,
            packet: Bytes::from_static(b"packet"),
        }
        .encode()
    }

    fn frame(bytes: &[u8]) -> Frame {
        Frame::from_datagram(bytes).unwrap()
    }

    #[test]
    fn datagrams_arrive_once_in_any_order() {
        let (a, b) = (party(1, 1), party(2, 2));
        let (mut from, mut to) = (Datagrams::new(a), Datagrams::new(b));
        let ring = Keyring::new(key(1));
        let mut sent: Vec<Bytes> = (0..50).map(|n| from.seal(b, &key(1), &swim(n))).collect();
        sent.reverse();
        for (n, bytes) in sent.iter().enumerate() {
            assert_eq!(
                to.open(a, &ring, frame(bytes)),
                Ok(frame(&swim(49 - n as u64)))
            );
        }
        for bytes in &sent {
            assert_eq!(to.open(a, &ring, frame(bytes)), Err(SessionError::Replay));
        }
    }

    #[test]
    fn captured_datagram_fails_after_either_side_restarts() {
        let (a, b) = (party(1, 1), party(2, 2));
        let mut from = Datagrams::new(a);
        let ring = Keyring::new(key(1));
        let captured = from.seal(b, &key(1), &swim(0));
        let mut restarted = Datagrams::new(party(2, 3));
        assert_eq!(
            restarted.open(a, &ring, frame(&captured)),
            Err(SessionError::Tag)
        );
        let mut to = Datagrams::new(b);
        to.open(a, &ring, frame(&captured)).unwrap();
        let later = party(1, 9);
        assert_eq!(
            to.open(later, &ring, frame(&captured)),
            Err(SessionError::Tag)
        );
        // The replay from the old incarnation has not affected the session.
        let next = from.seal(b, &key(1), &swim(1));
        to.open(a, &ring, frame(&next)).unwrap();
        let fresh = Datagrams::new(later).seal(b, &key(1), &swim(0));
        to.open(later, &ring, frame(&fresh)).unwrap();
    }

    #[test]
    fn key_change_does_not_reset_the_replay_window() {
        let (a, b) = (party(1, 1), party(2, 2));
        let (mut from, mut to) = (Datagrams::new(a), Datagrams::new(b));
        let mut ring = Keyring::new(key(1));
        let old = from.seal(b, &key(1), &swim(0));
        to.open(a, &ring, frame(&old)).unwrap();
        let new = from.seal(b, &key(2), &swim(1));
        assert_eq!(to.open(a, &ring, frame(&new)), Err(SessionError::Key));
        ring = Keyring {
            previous: Some(key(1)),
            ..Keyring::new(key(2))
        };
        to.open(a, &ring, frame(&new)).unwrap();
        for replayed in [&old, &new] {
            assert_eq!(
                to.open(a, &ring, frame(replayed)),
                Err(SessionError::Replay)
            );
        }
        assert_eq!(to.count(), 1);
    }

    #[test]
    fn forgeries_leave_no_state() {
        let (a, b) = (party(1, 1), party(2, 2));
        let (mut from, mut to) = (Datagrams::new(a), Datagrams::new(b));
        let ring = Keyring::new(key(1));
        let sealed = frame(&from.seal(b, &key(1), &swim(0)));
        for bit in 0..8 * sealed.payload.len() {
            let mut payload = sealed.payload.to_vec();
            payload[bit / 8] ^= 1 << (bit % 8);
            let forged = Frame {
                kind: sealed.kind,
                payload: payload.into(),
            };
            to.open(a, &ring, forged).unwrap_err();
        }
        for other in 3..100 {
            to.open(party(other, 1), &ring, sealed.clone()).unwrap_err();
        }
        to.open(a, &ring, frame(&swim(0))).unwrap_err();
        assert_eq!(to.count(), 0);
        to.open(a, &ring, sealed).unwrap();
    }

    #[test]
    fn sender_table_is_bounded_and_retains_members() {
        let ring = Keyring::new(key(1));
        let me = party(0, 1);
        let mut to = Datagrams::new(me);
        let sender = |number: usize| Party {
            id: Id::of(&number.to_be_bytes()),
            life: IncarnationId([1; 16]),
        };
        let receive = |to: &mut Datagrams, number: usize, key: &ClusterKey| {
            let bytes = Datagrams::new(sender(number)).seal(me, key, &swim(0));
            to.open(sender(number), &ring, frame(&bytes)).map(|_| ())
        };
        for number in 0..limit::SESSIONS_MAX {
            receive(&mut to, number, &key(1)).unwrap();
            let forged = receive(&mut to, limit::SESSIONS_MAX + number, &key(2));
            assert_eq!(forged, Err(SessionError::Key));
        }
        let one_more = receive(&mut to, limit::SESSIONS_MAX, &key(1));
        assert_eq!(one_more, Err(SessionError::Full));
        assert_eq!(to.count(), limit::SESSIONS_MAX);
        // The member's window survives, so its datagram is not accepted again.
        assert_eq!(receive(&mut to, 0, &key(1)), Err(SessionError::Replay));
        let members: BTreeSet<Id> = (0..3).map(|number| sender(number).id).collect();
        to.retain(|id| members.contains(id));
        assert_eq!(to.count(), 3);
        assert_eq!(receive(&mut to, 0, &key(1)), Err(SessionError::Replay));
        receive(&mut to, limit::SESSIONS_MAX, &key(1)).unwrap();
    }

    proptest! {
        #[test]
        fn window_takes_each_number_once(
            numbers in proptest::collection::vec(0u64..4_000, 0..400),
        ) {
            let mut window = ReplayWindow::default();
            let mut accepted = BTreeSet::new();
            let mut highest = 0;
            for number in numbers {
                let expected = !accepted.contains(&number)
                    && number + limit::SEQUENCE_WINDOW > highest;
                prop_assert_eq!(window.is_fresh(number), expected, "{}", number);
                if expected {
                    window.insert(number);
                    accepted.insert(number);
                    highest = highest.max(number);
                }
            }
        }
    }
}
