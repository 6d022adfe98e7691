//! Tests that check placements against the placement rule, board by board.

use super::*;

fn boards(n: u8) -> BTreeSet<Id> {
    (0..n).map(|i| Id::of(&[i])).collect()
}

#[test]
fn replicas_are_distinct_and_start_at_the_successor_point() {
    let circle = Circle::new(boards(5), 128);
    for key in 0..200u32 {
        let point = Id::of(&key.to_be_bytes());
        let copies = circle.copies(&point, 3);
        let distinct: BTreeSet<&Id> = copies.iter().collect();
        assert_eq!(distinct.len(), 3);
        let primary = circle
            .boards()
            .iter()
            .flat_map(|id| (0..128).map(move |i| (id.point(i), *id)))
            .filter(|(at, _)| *at >= point)
            .min()
            .or_else(|| {
                circle
                    .boards()
                    .iter()
                    .flat_map(|id| (0..128).map(move |i| (id.point(i), *id)))
                    .min()
            })
            .unwrap()
            .1;
        assert_eq!(copies[0], primary);
    }
}

#[test]
fn incremental_circle_equals_fresh_circle() {
    let pick = |wanted: fn(usize) -> bool| -> BTreeSet<Id> {
        let all = boards(12).into_iter().enumerate();
        all.filter(|(i, _)| wanted(*i)).map(|(_, id)| id).collect()
    };
    let picks = [
        pick(|_| true),
        pick(|i| i % 2 == 0),
        pick(|i| i > 3),
        pick(|i| i == 5),
        BTreeSet::new(),
    ];
    for before in &picks {
        let known = Circle::new(before.clone(), 16);
        for after in &picks {
            let derived = known.with_boards(after.clone(), 16);
            assert_eq!(derived, Circle::new(after.clone(), 16));
        }
    }
}

#[test]
fn incremental_view_equals_fresh_view() {
    let state = |standings: &[Standing], points| roundel_wire::peer::RosterState {
        cluster: roundel_base::member::Cluster {
            id: roundel_base::member::ClusterId([7; 16]),
            name: "test".parse().unwrap(),
            copies: 3,
            points,
            mode: RingMode::Full,
        },
        entries: boards(standings.len() as u8)
            .into_iter()
            .zip(standings)
            .map(|(id, standing)| Entry {
                id,
                generation: 1,
                standing: *standing,
            })
            .collect(),
        contacts: vec![],
    };
    use Standing::{Joining, Leaving, Member};
    let states = [
        state(&[Member], 128),
        state(&[Member, Joining], 128),
        state(&[Member, Member], 128),
        state(&[Member, Leaving, Joining, Member, Joining], 128),
        state(&[Member, Member, Joining], 64),
    ];
    let rosters = states.map(Roster::from_state);
    for before in &rosters {
        let known = View::of(before).unwrap();
        for after in &rosters {
            let (derived, fresh) = (View::after(Some(&known), after), View::of(after));
            let (derived, fresh) = (derived.unwrap(), fresh.unwrap());
            assert_eq!((&derived.old, &derived.new), (&fresh.old, &fresh.new));
            assert_eq!(derived.digest(), after.digest());
        }
    }
}

#[test]
fn shared_cells_are_those_replicated_on_both_boards() {
    let cluster = roundel_base::member::Cluster {
        id: roundel_base::member::ClusterId([7; 16]),
        name: "test".parse().unwrap(),
        copies: 3,
        points: 128,
        mode: roundel_base::member::RingMode::Full,
    };
    let member = |id| roundel_base::member::Entry {
        id,
        generation: 1,
        standing: Standing::Member,
    };
    let roster = Roster::from_state(roundel_wire::peer::RosterState {
        cluster,
        entries: boards(7).into_iter().map(member).collect(),
        contacts: vec![],
    });
    let view = View::of(&roster).unwrap();
    let (a, b) = (view.old_boards()[1], view.old_boards()[4]);
    let (shared, agreement) = view.shared_cells(&a, &b);
    assert_eq!((shared.clone(), agreement), view.shared_cells(&b, &a));
    for cell in (0..=u16::MAX).step_by(97).map(Cell) {
        let copies = view.target(&cell.start());
        let both = copies.contains(&a) && copies.contains(&b);
        assert_eq!(shared.contains(cell), both, "{cell:?}");
    }
}

#[test]
fn diskless_boards_are_left_out_of_both_sets() {
    let standing = |index| match index {
        0 => Standing::Diskless,
        1 => Standing::Joining,
        2 => Standing::Leaving,
        _ => Standing::Member,
    };
    let state = roundel_wire::peer::RosterState {
        cluster: roundel_base::member::Cluster {
            id: roundel_base::member::ClusterId([7; 16]),
            name: "test".parse().unwrap(),
            copies: 3,
            points: 128,
            mode: RingMode::Full,
        },
        entries: (0..6u8)
            .map(|index| Entry {
                id: Id::of(&[index]),
                generation: 1,
                standing: standing(index),
            })
            .collect(),
        contacts: vec![],
    };
    let diskless = Id::of(&[0]);
    let view = View::of(&Roster::from_state(state.clone())).unwrap();
    assert_eq!((view.old_boards().len(), view.new_boards().len()), (4, 4));
    for key in 0..200u32 {
        let point = Id::of(&key.to_be_bytes());
        let sets = view.copy_sets(&point);
        let substitutes = view.substitutes(&point, &sets);
        assert!(!sets.all().contains(&diskless) && !substitutes.contains(&diskless));
    }
    let mut alone = state;
    alone.entries.truncate(1);
    assert!(View::of(&Roster::from_state(alone)).is_none());
}

#[test]
fn walk_visits_every_board_once() {
    let circle = Circle::new(boards(7), 16);
    let visited: Vec<Id> = circle.walk(&Id::of(b"key")).collect();
    assert_eq!(visited.len(), 7);
    assert_eq!(visited.iter().collect::<BTreeSet<_>>().len(), 7);
}

#[test]
fn one_more_board_moves_only_ranges_it_takes_over() {
    let before = Circle::new(boards(5), 128);
    let after = Circle::new(boards(6), 128);
    let joined = *boards(6).difference(&boards(5)).next().unwrap();
    for key in 0..500u32 {
        let point = Id::of(&key.to_be_bytes());
        let (old, new) = (before.copies(&point, 3), after.copies(&point, 3));
        if old != new {
            assert!(new.contains(&joined));
            assert!(new.iter().all(|id| *id == joined || old.contains(id)));
        }
    }
}

#[test]
fn most_loaded_of_ten_boards_has_at_most_a_third_more_than_the_mean() {
    let circle = Circle::new(boards(10), 128);
    let mut load = std::collections::BTreeMap::<Id, u32>::new();
    for key in 0..20_000u32 {
        for id in circle.copies(&Id::of(&key.to_be_bytes()), 3) {
            *load.entry(id).or_default() += 1;
        }
    }
    let most = *load.values().max().unwrap() as f64;
    assert!(
        most / 6_000.0 <= 1.3,
        "most loaded / mean is {}",
        most / 6_000.0
    );
}

/// Returns `board`'s view of `ring` in mode `partial`. `odd` overrides one board's standing.
fn neighbourhood(ring: &[Id], board: &Id, odd: Option<(Id, Standing)>) -> View {
    let entry = |id: &Id| Entry {
        id: *id,
        generation: 1,
        standing: match odd {
            Some((other, standing)) if other == *id => standing,
            _ => Standing::Member,
        },
    };
    let state = roundel_wire::peer::RosterState {
        cluster: roundel_base::member::Cluster {
            id: roundel_base::member::ClusterId([1; 16]),
            name: "test".parse().unwrap(),
            copies: 3,
            points: 1,
            mode: RingMode::Partial,
        },
        entries: ring.iter().map(entry).collect(),
        contacts: vec![],
    };
    View::of(&Roster::from_state(state).around(*board)).unwrap()
}

#[test]
fn replicas_agree_on_a_key_although_their_rosters_differ() {
    let ring: Vec<Id> = boards(40).into_iter().collect();
    for key in 0..200u32 {
        let point = Id::of(&key.to_be_bytes());
        let primary = ring.partition_point(|id| *id < point);
        let copies: Vec<Id> = (0..3).map(|k| ring[(primary + k) % 40]).collect();
        let views: Vec<View> = copies
            .iter()
            .map(|id| neighbourhood(&ring, id, None))
            .collect();
        for (view, board) in views.iter().zip(&copies) {
            assert_eq!(view.copy_sets(&point).all(), copies);
            assert_eq!(view.agreement([&point]), views[0].agreement([&point]));
            assert!(view.is_known_to(board, &point) && view.reaches(&point));
        }
        assert_ne!(views[0].digest(), views[1].digest());
        // A leaving replica changes the digest, and a distant board does not know the replicas.
        let odd = Some((copies[1], Standing::Leaving));
        let other = neighbourhood(&ring, &copies[0], odd);
        assert_ne!(other.agreement([&point]), views[0].agreement([&point]));
        let far = ring[(primary + 20) % 40];
        let view = neighbourhood(&ring, &far, None);
        assert!(!view.is_known_to(&far, &point) && !view.reaches(&point));
    }
}

#[test]
fn joiner_is_covered_by_a_read_quorum_of_each_of_its_own_ranges() {
    let ring: Vec<Id> = boards(40).into_iter().collect();
    let joiner = ring[20];
    let odd = Some((joiner, Standing::Joining));
    let view = neighbourhood(&ring, &joiner, odd);
    // The joiner holds its own range and those of its two predecessors, with replicas on 18 to 23.
    let answered = |indexes: &[usize]| indexes.iter().map(|i| ring[*i]).collect();
    assert!(view.is_covered_for(&joiner, &answered(&[18, 19, 21, 22])));
    assert!(
        !view.is_covered_for(&joiner, &answered(&[19, 21])),
        "one of 21, 22, 23"
    );
    assert!(!view.is_covered_for(&joiner, &BTreeSet::from([joiner])));
}
