//! Tests of merging in any order, of older layouts, and of the neighbourhood in mode `partial`.

use super::*;
use proptest::prelude::*;
use roundel_base::member::ClusterId;
use roundel_base::member::IncarnationId;

fn cluster() -> Cluster {
    Cluster {
        id: ClusterId([7; 16]),
        name: "test".parse().unwrap(),
        copies: 3,
        points: 128,
        mode: RingMode::Full,
    }
}

#[test]
fn layout_v1_is_read() {
    let endpoint: std::net::SocketAddr = "192.0.2.1:38400".parse().unwrap();
    let contact = (Id::of(b"a"), "a", 3_u64, 1_u32, endpoint, "0");
    let entry = Entry {
        id: contact.0,
        generation: 2,
        standing: Standing::Member,
    };
    let mut bytes =
        postcard::to_vec(&(1_u8, cluster(), vec![entry.clone()], vec![contact])).unwrap();
    bytes.extend(b"note");
    let (roster, rest) = Roster::from_bytes(&bytes).unwrap();
    assert_eq!(rest, b"note");
    assert_eq!(roster.entry(&entry.id), Some(&entry));
    let contact = roster.contact(&entry.id).unwrap();
    assert_eq!((contact.boot, contact.life), (3, IncarnationId([0; 16])));
    assert_eq!(Roster::from_bytes(&roster.to_bytes()).unwrap().0, roster);
}

fn entry() -> impl Strategy<Value = Entry> {
    let standings = vec![
        Standing::Joining,
        Standing::Member,
        Standing::Leaving,
        Standing::Left,
        Standing::Forgotten,
        Standing::Diskless,
    ];
    (0u8..4, 1u32..4, prop::sample::select(standings)).prop_map(|(id, generation, standing)| {
        Entry {
            id: Id::of(&[id]),
            generation,
            standing,
        }
    })
}

fn state() -> impl Strategy<Value = RosterState> {
    proptest::collection::vec(entry(), 0..8).prop_map(|entries| {
        Roster::from_state(RosterState {
            cluster: cluster(),
            entries,
            contacts: vec![],
        })
        .state()
    })
}

proptest! {
    #[test]
    fn merge_is_commutative_associative_and_idempotent(
        a in state(),
        b in state(),
        c in state(),
    ) {
        let merged = |states: &[&RosterState]| {
            let mut roster = Roster::empty(cluster());
            for state in states {
                roster.merge(state);
            }
            roster
        };
        prop_assert_eq!(merged(&[&a, &b]), merged(&[&b, &a]));
        let (left, right) = (merged(&[&a, &b]).state(), merged(&[&b, &c]).state());
        prop_assert_eq!(merged(&[&left, &c]), merged(&[&a, &right]));
        prop_assert_eq!(merged(&[&a, &a]), merged(&[&a]));
    }

    #[test]
    fn stored_bytes_round_trip(a in state()) {
        let roster = Roster::from_state(a);
        let mut bytes = roster.to_bytes();
        bytes.extend_from_slice(b"note");
        let (read, rest) = Roster::from_bytes(&bytes).unwrap();
        prop_assert_eq!(read, roster);
        prop_assert_eq!(rest, b"note");
    }
}

#[test]
fn stale_gossip_does_not_bring_a_board_back() {
    let id = Id::of(b"board");
    let mut roster = Roster::empty(cluster());
    assert!(roster.set(Entry {
        id,
        generation: 1,
        standing: Standing::Left
    }));
    assert!(!roster.set(Entry {
        id,
        generation: 1,
        standing: Standing::Member
    }));
    assert!(!roster.has(&id));
    assert!(roster.set(Entry {
        id,
        generation: 2,
        standing: Standing::Joining
    }));
    assert!(roster.has(&id));
}

#[test]
fn diskless_member_does_not_change_placement() {
    let mut roster = Roster::empty(cluster());
    roster.set(member(0, 3));
    roster.set(member(1, 3));
    let (digest, knowledge) = (roster.digest(), roster.knowledge());
    let board = Entry {
        standing: Standing::Diskless,
        ..member(2, 3)
    };
    assert!(roster.set(board.clone()));
    assert_eq!(roster.digest(), digest);
    assert_ne!(roster.knowledge(), knowledge);
    assert!(roster.has(&board.id) && !roster.is_holder(&board.id));
    assert_eq!((roster.members().count(), roster.holders().count()), (3, 2));
    assert!(roster.is_settled());
    // A stale entry cannot make the board a storage member, and it leaves without becoming one.
    assert!(!roster.set(member(2, 3)));
    assert!(roster.set(Entry {
        standing: Standing::Left,
        ..board.clone()
    }));
    assert!(!roster.has(&board.id));
    assert_ne!(roster.digest(), digest);
}

#[test]
fn newer_layout_is_distinguished_from_damage() {
    assert_eq!(
        Roster::from_bytes(&[9, 0]),
        Err(RosterError::Newer { got: 9 })
    );
    assert_eq!(Roster::from_bytes(&[1, 0]), Err(RosterError::Damaged));
}

/// Returns the entry of board `index` of `count` boards that are spaced evenly round the ring.
fn member(index: u8, count: u8) -> Entry {
    let mut bytes = [0; 32];
    bytes[0] = (u16::from(index) * 256 / u16::from(count)) as u8;
    Entry {
        id: Id::from_bytes(bytes),
        generation: 1,
        standing: Standing::Member,
    }
}

#[test]
fn partial_roster_keeps_the_nearest_on_each_side() {
    let cluster = Cluster {
        points: 1,
        mode: RingMode::Partial,
        ..cluster()
    };
    let count = 40;
    let side = limit::NEIGHBOURS_PER_SIDE as u8;
    let state = RosterState {
        cluster,
        entries: (0..count).map(|i| member(i, count)).collect(),
        contacts: vec![],
    };
    let centre = member(3, count).id;
    let mut roster = Roster::from_state(state.clone()).around(centre);
    let near = (0..=2 * side).map(|k| member((3 + count - side + k) % count, count).id);
    let near: std::collections::BTreeSet<Id> = near.collect();
    let kept = |roster: &Roster| roster.members().map(|entry| entry.id).collect();
    assert_eq!(near, kept(&roster));
    // Gossip about boards outside the neighbourhood changes nothing, whatever it says.
    let digest = roster.digest();
    assert!(roster.merge(&state).is_empty());
    let far = Entry {
        standing: Standing::Left,
        ..member(25, count)
    };
    let rumour = |entry: Entry| RosterState {
        entries: vec![entry],
        ..state.clone()
    };
    assert!(roster.merge(&rumour(far)).is_empty());
    assert_eq!(roster.digest(), digest);
    // A neighbour that leaves keeps its entry, and makes room for the next board.
    let left = Entry {
        standing: Standing::Left,
        ..member(4, count)
    };
    let changes = roster.merge(&rumour(left.clone()));
    assert_eq!(changes.entries, std::slice::from_ref(&left));
    assert!(roster.has_news_for(&member(12, count).id, &state));
    assert!(!roster.has_news_for(&member(25, count).id, &state));
    let next = member(3 + side + 1, count);
    assert_eq!(roster.merge(&state).entries, [next]);
    assert_eq!(roster.entry(&left.id), Some(&left));
}
