//! Compares the sides of two boards with one ring id (`board/trust/separation`). Both compare the
//! same two messages, and so reach the same result.

use roundel_base::id::Id;
use roundel_base::member::{Entry, Standing};
use roundel_base::program::CredentialState;
use roundel_wire::peer::integrity::Side;

/// A board knows which members run after this time.
pub(crate) const SETTLING_MS: u64 = 8_000;
/// After a power cut, the boards start within this time of each other.
const START_SPREAD_MS: u64 = 15_000;

fn entry<'a>(side: &'a Side, id: &Id) -> Option<&'a Entry> {
    side.entries.iter().find(|it| it.id == *id)
}

/// Returns both sides' entries of a board.
fn entries<'a>(one: &'a Side, other: &'a Side, id: &Id) -> Option<(&'a Entry, &'a Entry)> {
    entry(one, id).zip(entry(other, id))
}

/// Returns whether one side has removed by hand a board that runs on the other.
fn has_removed_by_hand(one: &Side, other: &Side) -> bool {
    let is_later = |(here, there): &(&Entry, &Entry)| here.hand_removals() > there.hand_removals();
    // The sender may only have missed that another board was removed and accepted again.
    let mut removed = (one.entries.iter()).filter(|it| it.standing == Standing::Forgotten);
    entries(one, other, &other.board).is_some_and(|it| is_later(&it))
        || removed.any(|it| {
            it.hand_removals() > 0
                && other.others.contains(&it.id)
                && entries(one, other, &it.id).is_some_and(|it| is_later(&it))
        })
}

/// Returns whether one side has removed the other's sender in any way.
fn has_removed(one: &Side, other: &Side) -> bool {
    entries(one, other, &other.board).is_some_and(|(here, there)| {
        here.standing == Standing::Forgotten
            && there.standing.belongs()
            && here.generation >= there.generation
    })
}

/// Returns whether the senders are in two rings. That includes two that have removed each other
/// with an earlier release, because one roster with both removals could be left without members.
pub(crate) fn are_two_rings(one: &Side, other: &Side) -> bool {
    // One of them may not have noticed yet that a board has died which the other has removed.
    let are_in_contact = one.others.contains(&other.board) && other.others.contains(&one.board);
    !are_in_contact
        && (has_removed_by_hand(one, other)
            || has_removed_by_hand(other, one)
            || (has_removed(one, other) && has_removed(other, one)))
}

/// Returns the rank of a side. The higher one goes on serving: the one that the owner has chosen,
/// or else the larger one, or else the one that was there first.
pub(crate) fn rank(side: &Side) -> impl Ord + use<> {
    let stores = |it: &&Entry| it.standing.is_storage_member();
    let is_online = |it: &&Entry| it.id == side.board || side.others.contains(&it.id);
    let members = side.entries.iter().filter(stores);
    let size = members.clone().filter(is_online).count();
    // Of two sides that have started together, one that can serve counts as the first.
    let can_serve = side.is_mandated || size * 2 > members.count();
    let age_ms = (side.uptime_ms).saturating_add(u64::from(can_serve) * START_SPREAD_MS);
    (side.accepts, size, !side.was_outranked, age_ms, side.board)
}

/// Returns whether `mine` accepts the other side by itself, or `None` if that is not its task. Only
/// the lowest ids of both sides decide, so that the sides do not accept each other. They wait until
/// they have found their own members.
pub(crate) fn decides_without_owner(mine: &Side, theirs: &Side) -> Option<bool> {
    let decides = |it: &Side| !it.has_owner && it.others.iter().all(|id| *id > it.board);
    let is_settled = |it: &Side| it.uptime_ms >= SETTLING_MS;
    (decides(mine) && decides(theirs) && rank(mine) > rank(theirs))
        .then(|| is_settled(mine) && is_settled(theirs))
}

/// Returns the names of the credentials that end if `kept` stays the ring: those that only the
/// other side has, and those that it has revoked or replaced.
pub(crate) fn stopped_credentials(kept: &Side, other: &Side) -> Vec<String> {
    let stopped = other.credentials.iter().flat_map(|theirs| {
        let mine = kept.credentials.iter().find(|it| it.slot == theirs.slot);
        let name = |it: &CredentialState| it.name.clone();
        match mine {
            Some(mine) if mine.version == theirs.version => None,
            Some(mine) if mine.version < theirs.version => name(mine).or(name(theirs)),
            // What this ring has revoked has stopped already.
            Some(mine) if mine.name.is_none() => None,
            _ => name(theirs),
        }
    });
    let mut names = Vec::from_iter(stopped);
    names.sort();
    names.dedup();
    names
}

#[cfg(test)]
mod tests {
    use roundel_base::version::{Stamp, Version};

    use super::*;

    fn id(board: u8) -> Id {
        Id::of(&[board])
    }

    /// Each letter is a board: `m` a member, `a` removed automatically, `h` removed by hand, and
    /// `r` accepted again after that. The first of `online` is the sender.
    fn side(roster: &str, online: &[u8]) -> Side {
        let entries = roster.chars().zip(0..).map(|(letter, board)| {
            let (id, generation, standing) = (id(board), 1, Standing::Member);
            let member = Entry {
                id,
                generation,
                standing,
            };
            match letter {
                'm' => member,
                'a' => Entry {
                    standing: Standing::Forgotten,
                    ..member
                },
                'h' => member.removed_by_hand(),
                _ => Entry {
                    generation: member.removed_by_hand().generation + 1,
                    ..member
                },
            }
        });
        Side {
            board: id(online[0]),
            others: Vec::from_iter(online[1..].iter().copied().map(id)),
            entries: entries.collect(),
            accepts: false,
            was_outranked: false,
            is_mandated: false,
            uptime_ms: 0,
            has_owner: true,
            credentials: Vec::new(),
            horizon: None,
        }
    }

    #[test]
    fn only_a_removal_by_hand_or_a_mutual_one_makes_two_rings() {
        for (one, other, are_two) in [
            (side("mh", &[0]), side("mm", &[1]), true),
            (side("mh", &[0]), side("hm", &[1]), true),
            (side("ma", &[0]), side("am", &[1]), true),
            (side("mma", &[0, 1]), side("mmm", &[2]), false),
            // A member has missed the removal of a dead board, or its return.
            (side("mmh", &[0]), side("mmm", &[1]), false),
            (side("mmr", &[0, 2]), side("mmm", &[1, 2]), false),
            (side("mmr", &[2]), side("mmh", &[1]), false),
            // The board that was removed runs beside that member.
            (side("mmh", &[0]), side("mmm", &[1, 2]), true),
            (side("mmh", &[0, 1]), side("mmm", &[1, 0, 2]), false),
            // An old copy of a board that has been accepted again.
            (side("mr", &[0]), side("mm", &[1]), true),
        ] {
            let found = [are_two_rings(&one, &other), are_two_rings(&other, &one)];
            assert_eq!(found, [are_two; 2], "{one:?} {other:?}");
        }
    }

    #[test]
    fn choice_counts_before_size_and_size_before_arrival() {
        let (large, mut small) = (side("mmh", &[0, 1]), side("hhm", &[2]));
        small.uptime_ms = 1;
        assert!(rank(&large) > rank(&small) && rank(&small) > rank(&side("mmh", &[0])));
        small.was_outranked = true;
        assert!(rank(&small) < rank(&side("mmh", &[0])));
        small.accepts = true;
        assert!(rank(&small) > rank(&large));
    }

    #[test]
    fn stale_board_that_starts_a_little_earlier_yields_to_the_side_that_serves() {
        let (home, mut stale) = (side("mh", &[0]), side("mm", &[1]));
        stale.uptime_ms = START_SPREAD_MS - 1;
        assert!(rank(&home) > rank(&stale));
        stale.is_mandated = true;
        assert!(rank(&home) < rank(&stale));
    }

    #[test]
    fn question_names_what_either_side_loses() {
        let with = |states: &[(&str, u64, bool)]| Side {
            credentials: Vec::from_iter(states.iter().map(|&(name, stamp, is_valid)| {
                CredentialState {
                    slot: name.to_owned(),
                    version: Version {
                        stamp: Stamp(stamp),
                        node: id(0),
                    },
                    name: is_valid.then(|| name.to_owned()),
                }
            })),
            ..side("m", &[0])
        };
        let kept = with(&[
            ("both", 1, true),
            ("here", 2, true),
            ("old", 3, false),
            ("gone", 1, true),
        ]);
        let other = with(&[
            ("both", 1, true),
            ("new", 2, true),
            ("old", 1, true),
            ("gone", 3, false),
        ]);
        assert_eq!(stopped_credentials(&kept, &other), ["gone", "new"]);
    }
}
