//! Further targets that involve secrets: tokens, the keyring file, cluster keys that other boards
//! offer, and the failure detector's packets, which arrive authenticated by a tag.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use roundel::base::access::Scope;
use roundel::base::id::Id;
use roundel::base::rng::seeded;
use roundel::base::time::{Time, WallTime};
use roundel::proto::detector::swim::Swim;
use roundel::proto::detector::{Detector, Peer};
use roundel::proto::keyring::{Admission, Keys, OfferSender, Origin, StoredKeyring};
use roundel::security::key::{ClusterKey, Keyring};
use roundel::security::token::Token;

fn key(number: u8) -> ClusterKey {
    ClusterKey::new(u32::from(number), [number; 32])
}

/// Uses the input as the text of a token, and then as mutations of a genuine token, three bytes
/// each: offset, set or flip, and value. Only the genuine token may grant anything.
pub fn token(bytes: &[u8]) {
    let ring = Keyring::new(key(1));
    let genuine = Token::new(&key(1), [7; 8], Scope::Read, Some(2_000)).to_text();
    let granted = |text: &str| Token::check(text, &ring, WallTime(1_000_000), true);
    if let Ok(text) = std::str::from_utf8(bytes) {
        assert!(text == genuine || granted(text).is_err(), "{text} grants");
    }
    let (mark, body) = genuine.split_at(genuine.len() - 76);
    let mut changed = URL_SAFE_NO_PAD.decode(body).expect("our own token");
    for change in bytes.as_chunks::<3>().0 {
        let offset = usize::from(change[0]) % changed.len();
        match change[1] % 2 {
            0 => changed[offset] = change[2],
            _ => changed[offset] ^= change[2],
        }
    }
    let text = format!("{mark}{}", URL_SAFE_NO_PAD.encode(&changed));
    match text == genuine {
        true => assert_eq!(granted(&text), Ok(Scope::Read)),
        false => assert!(granted(&text).is_err(), "{text} grants"),
    }
}

/// The keyring file, as a power cut or a manual edit may leave it.
pub fn keyring(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes)
        && let Ok(read) = StoredKeyring::from_text(text)
    {
        let again = StoredKeyring::from_text(&read.to_text()).expect("our own text");
        assert_eq!(again, read);
    }
}

/// A cluster key that another board offers. The first byte selects how that board was admitted, and
/// this board's state. Only a member may replace a key that the owner has confirmed.
pub fn offer(bytes: &[u8]) {
    let Some((how, offer)) = bytes.split_first() else {
        return;
    };
    let admission = [
        Admission::Member,
        Admission::Window,
        Admission::Asked,
        Admission::Accepted,
    ][usize::from(how % 4)];
    let (confirmed, settled) = (how & 4 != 0, how & 8 != 0);
    let origin = Origin {
        kept: Some(StoredKeyring {
            guard: Default::default(),
            privacy: Default::default(),
            keyring: Keyring::new(key(3)),
            confirmed,
            revoked: vec![],
            lineage: None,
        }),
        window: Duration::from_secs(600),
        ..Origin::default()
    };
    let mut keys = Keys::new(origin, Time::ZERO, [[1; 32], [2; 32]]);
    let giver = |how| OfferSender {
        how,
        proved: None,
        settled,
        is_member: &|_| true,
    };
    keys.handle_offer(Time::ZERO, offer, &giver(admission));
    let own = keys.keyring().current == key(3);
    assert!(
        own || admission != Admission::Accepted,
        "an invited board's key was taken"
    );
    assert!(
        own || admission == Admission::Member || !confirmed,
        "a stranger's key was taken"
    );
    assert!(
        keys.is_confirmed() || !confirmed,
        "a confirmation was taken back"
    );
    let again = keys.offer(settled, true);
    keys.handle_offer(Time::ZERO, &again, &giver(Admission::Member));
}

fn peer(number: u8) -> Peer {
    Peer {
        id: Id::of(&[number]),
        boot: 1,
        renewal: 0,
        endpoint: format!("192.0.2.{}:38400", number + 1)
            .parse()
            .expect("an address"),
    }
}

/// Packets of the failure detector, each as sender (one byte), length (two bytes) and data. If the
/// sender byte has its top bit set, time passes instead.
pub fn swim(bytes: &[u8]) {
    let mut now = Time(3_000_000);
    let mut detector = Detector::new(peer(0), seeded([3; 32], 1), Box::new(Swim::default()));
    for number in 1..4 {
        detector.add(now, peer(number));
    }
    let mut rest = bytes;
    for _ in 0..64 {
        let [from, high, low, after @ ..] = rest else {
            return;
        };
        if from & 0x80 != 0 {
            now = now + Duration::from_millis(u64::from(*high) * 16);
            detector.handle_timeout(now);
            rest = &rest[2..];
        } else {
            let length = usize::from(u16::from_be_bytes([*high, *low])).min(after.len());
            let (packet, after) = after.split_at(length);
            let id = Id::of(&[from % 4]);
            match from & 0x40 {
                0 => detector.handle_packet(now, &id, packet),
                _ => detector.handle_packet_about(now, &id, packet, |id| id.as_bytes()[0] < 0x80),
            }
            rest = after;
        }
        while detector.poll_transmit().is_some() || detector.poll_finding().is_some() {}
    }
}

/// A chain and its key in PEM, or the DER of a certificate that follows a valid key.
pub fn certificate(bytes: &[u8]) {
    use base64::Engine;
    use roundel_service::certificate::Chain;

    let section = |label: &str, der: &[u8]| {
        let encoded = base64::engine::general_purpose::STANDARD.encode(der);
        format!("-----BEGIN {label}-----\n{encoded}\n-----END {label}-----\n")
    };
    // PKCS#8 for Ed25519 (RFC 8410 §7), followed by a seed of zeros.
    let header = [48, 46, 2, 1, 0, 48, 5, 6, 3, 43, 101, 112, 4, 34, 4, 32];
    let key = section("PRIVATE KEY", &[&header[..], &[0; 32]].concat());
    let texts = [
        String::from_utf8_lossy(bytes).into_owned(),
        key + &section("CERTIFICATE", bytes),
    ];
    for chain in texts.iter().filter_map(|it| Chain::parse(it).ok()) {
        chain
            .certified()
            .keys_match()
            .expect("the first one is for the key");
        assert!(!chain.covers(""));
    }
}
