//! Says whether a board's data is replicated, and whether the board may be unplugged.

use roundel_base::call::{Health, MemberView, Overview, Risk, VotersView};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::Standing;
use roundel_base::text::counted;

/// Returns "yes", "no" or "unknown": whether the other replicas have all of this board's data. The
/// reason for any other answer than "yes" is that of the risk or, without one, a missing disk.
pub(crate) fn replicated(health: &Health, members: &[MemberView]) -> &'static str {
    let has_outage = |it: &MemberView| !it.alive && it.standing.belongs();
    let storing = members
        .iter()
        .filter(|member| member.standing.is_storage_member());
    let lacks_disk = storing.count() < limit::COPIES_MAX
        && members
            .iter()
            .any(|member| member.standing == Standing::Diskless);
    match health.risk {
        // A diskless board is safe to unplug, but knows nothing of the replicas.
        None if health.store == "diskless" => match members.iter().any(has_outage) {
            true => "no",
            false => "unknown",
        },
        None if lacks_disk => "no",
        None => "yes",
        Some(Risk::Unconfirmed(_) | Risk::Unsettled | Risk::Copying(_)) => "unknown",
        Some(_) => "no",
    }
}

/// Returns why the board should not be unplugged, or an empty string if it is safe to.
pub(crate) fn unplug_reason(risk: Option<&Risk>) -> String {
    let fixed = match risk {
        None => "",
        Some(Risk::LeftAtOnce) => {
            "it left without handing over its data, some of which may exist nowhere else"
        }
        Some(Risk::NoRing) => "the board is not in a ring, so no other board has its data",
        Some(Risk::OnlyHolder) => {
            "it is the only board that stores replicas, so no other board has its data"
        }
        Some(Risk::Unsettled) => "boards are joining or leaving; wait until that is done",
        Some(Risk::Copying(None)) => "data is still being replicated; wait a moment",
        Some(Risk::Copying(Some(keys))) => {
            let keys = counted(*keys, "key");
            return format!("data is still being replicated ({keys}); wait a moment");
        }
        Some(Risk::Absent(names)) => {
            return format!("another board is already offline: {}", names.join(", "));
        }
        Some(Risk::Unwritable(names)) => {
            return format!("the disk of {} is full or has failed", names.join(", "));
        }
        Some(Risk::Unconfirmed(names)) => {
            let names = names.join(", ");
            return format!("the replicas on {names} are not confirmed yet; wait a moment");
        }
        Some(Risk::Filling(names)) => {
            let names = names.join(", ");
            return format!("data is still being replicated to {names}; wait a moment");
        }
    };
    fixed.to_owned()
}

/// Returns what stops or is lost without this board, even though no acknowledged data is.
pub(crate) fn unplug_caveat(overview: &Overview) -> Option<String> {
    let files = overview.router_misses.map(
        |_| "backups stop unless you shut it down first, because no router answers the boards",
    );
    let mut counters = overview.counters.iter();
    let readings = (counters.any(|it| matches!(it, ("keys_buffered", 1..))))
        .then_some("its buffered readings are lost unless you shut it down first");
    let voter = voter_caveat(&overview.id, &overview.strong);
    let all = Vec::from_iter([readings, files, voter].into_iter().flatten());
    (!all.is_empty()).then(|| all.join(", and "))
}

fn voter_caveat(board: &Id, strong: &VotersView) -> Option<&'static str> {
    let is_needed = strong.voters.len() == 2 && strong.voters[0] == *board;
    is_needed.then_some("strong keys and locks stop without it, because it is the tie-breaker")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_of_two_voters_has_an_unplug_caveat() {
        let ids = [b"a", b"b", b"c"].map(|name| Id::of(name));
        let warned = |count: usize| {
            let strong = VotersView {
                voters: ids[..count].to_vec(),
                ..VotersView::default()
            };
            ids.map(|id| voter_caveat(&id, &strong).is_some())
        };
        assert_eq!(warned(0), [false; 3]);
        assert_eq!(warned(2), [true, false, false]);
        assert_eq!(warned(3), [false; 3]);
    }

    #[test]
    fn unplug_reason_is_empty_when_safe() {
        assert_eq!(unplug_reason(None), "");
        let copying = unplug_reason(Some(&Risk::Copying(Some(7))));
        assert_eq!(
            copying,
            "data is still being replicated (7 keys); wait a moment"
        );
    }
}
