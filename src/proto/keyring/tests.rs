//! Tests of which key offers a board accepts and which it refuses.

use std::time::Duration;

use super::{Admission, Keys, OfferSender, Origin};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_security::identity::{Identity, Signer};
use roundel_security::key::ClusterKey;

/// Returns the keys of a board that pairs, generated from this byte.
fn pairing(byte: u8) -> Keys {
    let origin = Origin {
        window: Duration::from_secs(600),
        ..Origin::default()
    };
    Keys::new(origin, Time::ZERO, [[byte; 32], [byte + 1; 32]])
}

/// Returns a sender without a common key.
fn sender(how: Admission, settled: bool) -> OfferSender<'static> {
    OfferSender {
        how,
        proved: None,
        settled,
        is_member: &|_| true,
    }
}

fn keyed_board() -> Keys {
    let origin = Origin {
        given: Some(ClusterKey::new(7, [9; 32])),
        ..Origin::default()
    };
    Keys::new(origin, Time::ZERO, [[0; 32], [1; 32]])
}

#[test]
fn window_link_cannot_replace_a_confirmed_key() {
    let offer = keyed_board().offer(true, false);
    let mut before = pairing(1);
    let result = before.handle_offer(Time::ZERO, &offer, &sender(Admission::Window, false));
    assert!(
        result.is_some_and(|result| result.is_news),
        "the LAN is trusted so far"
    );
    let mut keys = pairing(1);
    let own = keys.keyring().current.clone();
    assert!(keys.confirm());
    for settled in [false, true] {
        let result = keys.handle_offer(Time::ZERO, &offer, &sender(Admission::Window, settled));
        assert!(result.is_some_and(|result| !result.is_news));
    }
    assert_eq!(keys.keyring().current, own);
    // A later key from a member is accepted, as in a rotation.
    let result = keys.handle_offer(Time::ZERO, &offer, &sender(Admission::Member, false));
    assert!(result.is_some_and(|result| result.is_news));
}

#[test]
fn restart_does_not_restore_a_revoked_key() {
    let restarted = |without: Option<Id>, kept_ago| {
        let mut keys = keyed_board();
        keys.begin([5; 32], without);
        assert!(keys.advance(Time::ZERO));
        assert!(
            keys.keyring().previous.is_some(),
            "for members on their way"
        );
        let origin = Origin {
            kept: keys.poll_persist(),
            kept_ago,
            ..Origin::default()
        };
        Keys::new(origin, Time::ZERO, [[0; 32], [1; 32]])
    };
    let thief = restarted(Some(Id::of(b"thief")), Some(Duration::ZERO));
    assert_eq!(thief.keyring().previous, None);
    assert_eq!(thief.keyring().current.epoch(), 9);
    let hour = Duration::from_secs(3_600);
    let orderly = restarted(None, Some(23 * hour));
    assert!(orderly.keyring().previous.is_some());
    assert_eq!(
        orderly.poll_timeout(),
        Some(Time::ZERO + hour),
        "the time it was off counts"
    );
    for ago in [Some(24 * hour), None] {
        let keys = restarted(None, ago);
        assert_eq!(keys.keyring().previous, None, "{ago:?}");
        assert!(keys.needs_persist(), "the file loses it, too");
    }
}

#[test]
fn revoking_key_wins_over_a_concurrent_rotation() {
    let mut keys = keyed_board();
    let kid = keys.begin([5; 32], Some(Id::of(b"thief")));
    // Another board missed the revocation and gave the key that it generated to the thief.
    let mut other = keyed_board();
    let known = other.begin([6; 32], None);
    assert!(other.advance(Time::ZERO));
    let offer = other.offer(true, false);
    let mut by_member = sender(Admission::Member, true);
    by_member.proved = Some(keys.keyring().current.kid());
    let result = keys.handle_offer(Time::ZERO, &offer, &by_member);
    assert_ne!(keys.keyring().current.kid(), known);
    assert!(result.is_some_and(|result| !result.is_news));
    assert!(keys.advance(Time::ZERO));
    assert_eq!(keys.keyring().current.kid(), kid);
    assert_eq!(keys.client_keyring().previous, None, "the thief holds it");
    // The other board adopts this key, although its own has a higher epoch.
    for byte in 7..12 {
        other.begin([byte; 32], None);
        assert!(other.advance(Time::ZERO));
    }
    let offer = keys.offer(true, false);
    let result = other.handle_offer(Time::ZERO, &offer, &sender(Admission::Member, true));
    assert!(result.is_some_and(|result| result.is_news && result.revokes));
    assert_eq!(other.keyring().current.kid(), kid);
}

#[test]
fn unreadable_key_admits_nobody_and_is_never_persisted() {
    let origin = |given| Origin {
        given,
        withheld: true,
        ..Origin::default()
    };
    let random = [[3; 32], [4; 32]];
    let mut keys = Keys::new(origin(None), Time::ZERO, random);
    assert!(keys.is_confirmed() && !keys.is_open());
    assert_eq!(
        keys.pairing_state(Time::ZERO, true),
        roundel_wire::peer::PairingState::Shut
    );
    assert!(!keys.needs_persist() && keys.poll_persist().is_none());
    keys.begin([5; 32], None);
    assert!(keys.advance(Time::ZERO));
    assert!(!keys.needs_persist() && keys.poll_persist().is_none());
    // A key from a key file is not persisted either while the other is unreadable.
    let given = ClusterKey::new(7, [9; 32]);
    let mut keys = Keys::new(origin(Some(given.clone())), Time::ZERO, random);
    assert_eq!(keys.keyring().current, given);
    assert!(keys.poll_persist().is_none());
}

#[test]
fn key_lineage_is_checked_after_a_revocation() {
    let identity = || Identity::from_pkcs8(&Identity::generate().unwrap()).unwrap();
    let (thief, outsider, member) = (identity(), identity(), identity());
    // Each sender knows of the revocation, or claims to, and offers a higher epoch.
    let offer = |signer: Option<&Identity>| {
        let mut other = keyed_board();
        other.begin([1; 32], Some(thief.id()));
        assert!(other.advance(Time::ZERO));
        other.begin([2; 32], None);
        if let Some(signer) = signer {
            other.sign(signer);
        }
        assert!(other.advance(Time::ZERO));
        other.offer(true, false)
    };
    let own = || {
        let mut keys = keyed_board();
        keys.begin([3; 32], Some(thief.id()));
        assert!(keys.advance(Time::ZERO));
        keys
    };
    let is_member = |id: &Id| [thief.id(), member.id()].contains(id);
    let adopts = |mut keys: Keys, offer: &[u8], proved| {
        let sender = OfferSender {
            proved,
            is_member: &is_member,
            ..sender(Admission::Member, true)
        };
        let result = keys.handle_offer(Time::ZERO, offer, &sender);
        result.is_some_and(|result| result.is_news)
    };
    for signer in [None, Some(&thief), Some(&outsider)] {
        assert!(!adopts(own(), &offer(signer), None));
    }
    assert!(adopts(own(), &offer(Some(&member)), None));
    let keys = own();
    let (current, replaced) = (&keys.keyring().current, &keys.keyring().previous);
    let [current, replaced] = [current.kid(), replaced.as_ref().unwrap().kid()];
    assert!(
        adopts(own(), &offer(None), Some(current)),
        "by a key in force"
    );
    assert!(
        !adopts(own(), &offer(None), Some(replaced)),
        "the thief has that one"
    );
    // A sender that proves it held this board's key is ahead in the same lineage.
    let mut later = own();
    later.begin([4; 32], None);
    assert!(later.advance(Time::ZERO));
    assert!(adopts(own(), &later.offer(true, false), None));
    // A board that was offline during the revocation accepts any member's key.
    assert!(adopts(keyed_board(), &offer(None), None));
}

#[test]
fn key_that_the_ring_never_adopted_expires_early() {
    let mut ring = pairing(1);
    let mut left = pairing(1);
    ring.confirm();
    left.confirm();
    // One board leaves in the middle of a rotation, and completes the rotation alone.
    left.begin([2; 32], None);
    left.advance(Time::ZERO);
    let offer = ring.offer(true, false);
    let result = left.handle_offer(Time::ZERO, &offer, &sender(Admission::Member, false));
    assert!(result.is_some_and(|result| result.is_news));
    assert_eq!(left.keyring().current, ring.keyring().current);
    assert!(left.keyring().previous.is_some(), "links are made under it");
    left.handle_timeout(Time::ZERO + limit::REVOKED_KEY_TIME);
    assert_eq!(left.keyring().previous, None);
}

#[test]
fn board_that_missed_two_rotations_ends_its_key_as_the_ring_has() {
    for rotations in [1, 2] {
        let (mut ring, mut late) = (keyed_board(), keyed_board());
        for number in 0..rotations {
            ring.begin([number; 32], None);
            ring.advance(Time::ZERO);
        }
        let offer = ring.offer(true, false);
        late.handle_offer(Time::ZERO, &offer, &sender(Admission::Member, true));
        late.handle_timeout(Time::ZERO + limit::REVOKED_KEY_TIME);
        assert_eq!(late.keyring().current, ring.keyring().current);
        assert_eq!(late.keyring().previous.is_some(), rotations == 1);
    }
}

#[test]
fn each_replaced_key_gets_its_own_day_unless_a_board_is_revoked() {
    let hours = |count: u64| Duration::from_secs(count * 3_600);
    let epochs = |keys: &Keys| Vec::from_iter(keys.client_keyring().keys().map(ClusterKey::epoch));
    let rotate = |keys: &mut Keys, hour: u8, without| {
        keys.begin([hour; 32], without);
        keys.advance(Time::ZERO + hours(hour.into()));
    };
    let mut keys = keyed_board();
    [0, 2, 5]
        .into_iter()
        .for_each(|hour| rotate(&mut keys, hour, None));
    assert_eq!(epochs(&keys), [10, 9, 7, 8]);
    assert_eq!(
        keys.keyring().keys().count(),
        2,
        "links get no further keys"
    );

    let origin = Origin {
        kept: super::StoredKeyring::from_text(&keys.poll_persist().unwrap().to_text()).ok(),
        kept_ago: Some(hours(20)),
        ..Origin::default()
    };
    let mut restarted = Keys::new(origin, Time::ZERO, [[0; 32]; 2]);
    assert_eq!(epochs(&restarted), [10, 9, 8]);
    rotate(&mut restarted, 0, Some(Id::of(b"stolen")));
    rotate(&mut restarted, 0, None);
    assert_eq!(epochs(&restarted), [13, 12]);

    for (hour, left) in [(24, &[10, 9, 8][..]), (26, &[10, 9]), (29, &[10])] {
        assert_eq!(keys.poll_timeout(), Some(Time::ZERO + hours(hour)));
        keys.handle_timeout(Time::ZERO + hours(hour));
        assert_eq!(epochs(&keys), left);
    }
}
