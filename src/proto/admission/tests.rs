//! Tests that forged and replayed requests are refused in any order and at any time, and leave no
//! state.

use std::time::Duration;

use proptest::prelude::*;

use super::*;
use roundel_security::key::ClusterKey;
use roundel_security::rnd1::body_digest;

const BOARD: Party = [9; 32];
const BOOT: u64 = 4;
const BODY: &[u8] = b"{}";
const REQUEST: RequestFields<'static> = RequestFields {
    carriage: Carriage::Http,
    method: "POST",
    target: "/rpc",
    host: "a:1",
    content_type: "application/json",
};

fn key(byte: u8) -> ClusterKey {
    ClusterKey::new(0, [byte; 32])
}

fn board() -> Admission {
    Admission::new(BOARD, BOOT, &[5; 32])
}

/// A client's session.
struct Client {
    key: ClusterKey,
    session: Party,
    seq: u64,
}

impl Client {
    fn new(key: ClusterKey, challenge: [u8; CHALLENGE_BYTES], own: u8) -> Self {
        let mut session = [own; 32];
        session[..CHALLENGE_BYTES].copy_from_slice(&challenge);
        Client {
            key,
            session,
            seq: 0,
        }
    }

    fn sign_next(&mut self) -> Credentials {
        self.seq += 1;
        self.sign(self.seq)
    }

    fn sign(&self, seq: u64) -> Credentials {
        let keys = SessionKeys::derive(&self.key, &self.session, &BOARD, BOOT);
        let canonical = Canonical {
            carriage: REQUEST.carriage,
            kid: self.key.kid(),
            session: self.session,
            board: BOARD,
            boot: BOOT,
            seq,
            method: REQUEST.method,
            target: REQUEST.target,
            host: REQUEST.host,
            content_type: REQUEST.content_type,
            digest: body_digest(BODY),
            status: None,
        };
        Credentials {
            kid: self.key.kid(),
            session: self.session,
            boot: BOOT,
            seq,
            mac: canonical.tag(&keys),
        }
    }
}

fn at(seconds: u64) -> Time {
    Time::ZERO + Duration::from_secs(seconds)
}

fn admits(board: &mut Admission, now: Time, credentials: &Credentials) -> bool {
    let keyring = Keyring::new(key(1));
    let possible = board.may_admit(now, &keyring, credentials);
    let admitted = board.admit(now, &keyring, credentials, &REQUEST, || body_digest(BODY));
    assert!(
        possible || admitted.is_err(),
        "what is admitted is worth reading"
    );
    admitted.is_ok()
}

#[test]
fn one_challenge_admits_many_calls_each_once() {
    let mut board = board();
    let mut client = Client::new(key(1), board.challenge(at(10)), 7);
    let calls: Vec<_> = (0..100).map(|_| client.sign_next()).collect();
    for (call, second) in calls.iter().zip(20..) {
        assert!(admits(&mut board, at(second), call));
    }
    for second in [120, 130, 10_000] {
        for call in &calls {
            assert!(!admits(&mut board, at(second), call), "replayed");
        }
    }
    assert!(
        admits(&mut board, at(100_000), &client.sign_next()),
        "the session goes on"
    );
}

#[test]
fn expired_or_forged_challenge_is_refused() {
    let mut board = board();
    let challenge = board.challenge(at(10));
    let late = at(11) + limit::CHALLENGE_TIME_MAX;
    assert!(!admits(
        &mut board,
        late,
        &Client::new(key(1), challenge, 7).sign_next()
    ));
    assert!(!admits(
        &mut board,
        at(9),
        &Client::new(key(1), challenge, 7).sign_next()
    ));
    let mut forged = challenge;
    forged[7] ^= 1;
    assert!(!admits(
        &mut board,
        at(11),
        &Client::new(key(1), forged, 7).sign_next()
    ));
    let foreign = Admission::new(BOARD, BOOT, &[6; 32]).challenge(at(10));
    assert!(!admits(
        &mut board,
        at(11),
        &Client::new(key(1), foreign, 7).sign_next()
    ));
    assert_eq!(board.sessions(), 0);
}

#[test]
fn restart_invalidates_recorded_requests() {
    let mut before = board();
    let mut client = Client::new(key(1), before.challenge(at(10)), 7);
    let call = client.sign_next();
    assert!(admits(&mut before, at(11), &call));
    let mut after = Admission::new(BOARD, BOOT + 1, &[6; 32]);
    assert!(!admits(&mut after, at(11), &call));
    // Refused even if the boot count was reset.
    let mut after = Admission::new(BOARD, BOOT, &[6; 32]);
    assert!(!admits(&mut after, at(11), &call));
}

#[test]
fn unauthenticated_clients_leave_no_state() {
    let mut board = board();
    for own in 0..=255 {
        let mut unauthenticated = Client::new(key(2), board.challenge(at(10)), own);
        assert!(
            !admits(&mut board, at(11), &unauthenticated.sign_next()),
            "a foreign key"
        );
        let mut named = unauthenticated.sign_next();
        named.kid = key(1).kid();
        assert!(
            !admits(&mut board, at(11), &named),
            "a tag that was made up"
        );
    }
    assert_eq!(board.sessions(), 0);
}

#[test]
fn full_table_evicts_idle_sessions_but_not_new_ones() {
    let mut board = board();
    let open = |board: &mut Admission, number: usize, now: Time| {
        let mut client = Client::new(key(1), board.challenge(now), 0);
        client.session[16..24].copy_from_slice(&(number as u64).to_be_bytes());
        let first = client.sign_next();
        (admits(board, now, &first), first)
    };
    let (admitted, first) = open(&mut board, 0, at(1));
    assert!(admitted);
    for number in 1..limit::CLIENT_SESSIONS_MAX {
        assert!(open(&mut board, number, at(2)).0);
    }
    assert!(!open(&mut board, 5_000, at(3)).0, "all are young");
    let later = at(4) + limit::CHALLENGE_TIME_MAX;
    assert!(open(&mut board, 5_001, later).0, "the oldest went");
    assert_eq!(board.sessions(), limit::CLIENT_SESSIONS_MAX);
    assert!(
        !admits(&mut board, later, &first),
        "its first request is not taken again"
    );
}

#[test]
fn dropping_a_key_ends_its_sessions() {
    let mut board = board();
    let mut client = Client::new(key(1), board.challenge(at(10)), 7);
    assert!(admits(&mut board, at(11), &client.sign_next()));
    let mut keyring = Keyring::new(key(2));
    keyring.previous = Some(key(1));
    let digest = || body_digest(BODY);
    let call = client.sign_next();
    assert!(
        board
            .admit(at(12), &keyring, &call, &REQUEST, digest)
            .is_ok(),
        "the overlap"
    );
    keyring.previous = None;
    let call = client.sign_next();
    assert!(
        board
            .admit(at(13), &keyring, &call, &REQUEST, digest)
            .is_err()
    );
}

proptest! {
    #[test]
    fn flipping_any_bit_of_a_request_is_refused(
        field in 0..5_usize, bit in any::<prop::sample::Index>(), text in 0..4_usize,
    ) {
        let mut board = board();
        let mut client = Client::new(key(1), board.challenge(at(10)), 7);
        prop_assert!(admits(&mut board, at(11), &client.sign_next()));
        let mut credentials = client.sign_next();
        let flip = |bytes: &mut [u8]| {
            let bit = bit.index(8 * bytes.len());
            bytes[bit / 8] ^= 1 << (bit % 8);
        };
        match field {
            0 => flip(&mut credentials.kid.0),
            1 => flip(&mut credentials.session),
            2 => credentials.boot ^= 1 << bit.index(64),
            3 => credentials.seq ^= 1 << bit.index(64),
            _ => flip(&mut credentials.mac),
        }
        prop_assert!(!admits(&mut board, at(11), &credentials));
        let mut texts = [REQUEST.method, REQUEST.target, REQUEST.host, REQUEST.content_type]
            .map(|text| text.as_bytes().to_vec());
        let at_bit = bit.index(7 * texts[text].len());
        texts[text][at_bit / 7] ^= 1 << (at_bit % 7);
        let texts = texts.map(|text| String::from_utf8(text).unwrap());
        let [method, target, host, content_type] = texts.each_ref().map(String::as_str);
        let forged = RequestFields { carriage: Carriage::Http, method, target, host, content_type };
        let (keyring, genuine) = (Keyring::new(key(1)), client.sign_next());
        let digest = || body_digest(BODY);
        prop_assert!(board.admit(at(11), &keyring, &genuine, &forged, digest).is_err());
        let other = RequestFields { carriage: Carriage::Httpu, ..REQUEST };
        prop_assert!(board.admit(at(11), &keyring, &genuine, &other, digest).is_err());
        let body = || body_digest(b"{ }");
        prop_assert!(board.admit(at(11), &keyring, &genuine, &REQUEST, body).is_err());
        prop_assert!(board.admit(at(11), &keyring, &genuine, &REQUEST, digest).is_ok());
    }

    #[test]
    fn the_order_of_arrival_does_not_matter_within_the_window(
        order in Just((1..=60_u64).collect::<Vec<_>>()).prop_shuffle(),
    ) {
        let mut board = board();
        let client = Client::new(key(1), board.challenge(at(10)), 7);
        for seq in &order {
            prop_assert!(admits(&mut board, at(11), &client.sign(*seq)));
        }
        for seq in order {
            prop_assert!(!admits(&mut board, at(11), &client.sign(seq)));
        }
    }
}
