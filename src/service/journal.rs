//! The journal: the ring's recent events, with time and cause, as this board observed them.
//!
//! The journal is bounded and held only in memory, so an event causes no disk write and is lost
//! when the process exits. The node records each event of the board; `get_node_events` and the web
//! page's feed read them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard};

use schemars::JsonSchema;
use serde::Serialize;

use roundel_base::call::{Event, MemberView};
use roundel_base::endpoint::Name;
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::strong::{RecoverySource, is_strong};
use roundel_base::sync::lock;
use roundel_base::text::counted;
use roundel_base::time::{Now, UNSET_BELOW_MS};
use roundel_base::{limit, object};

/// The events that routes and triggers can subscribe to. Only the ring's events are journaled.
pub(super) const EVENTS: [&str; 28] = [
    "founded",
    "joined",
    "merged",
    "departed",
    "conflict",
    "recovered",
    "owner_changed",
    "fingerprint",
    "mode_adopted",
    "cloned_card",
    "node_added",
    "node_removed",
    "node_suspected",
    "node_down",
    "node_up",
    "pre_activate",
    "post_activated",
    "pre_deactivate",
    "post_deactivated",
    "method_added",
    "method_removed",
    "method_updated",
    "message_received",
    "message_executed",
    "log_occurred",
    "site",
    "council",
    "history",
];

/// The only event whose text names a key or a bucket.
const CONFLICT: &str = "conflict";
/// The number of characters of a key that an entry shows.
const SHOWN_KEY_CHARS: usize = 48;

/// A journaled event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Entry {
    /// The sequence number, counted from 1 since the board started.
    pub number: u64,
    /// Milliseconds since the board started.
    pub uptime_ms: u64,
    /// Milliseconds since 1970; `None` if the clock is not set.
    pub time_ms: Option<u64>,
    /// The event's name, as used in triggers.
    pub event: &'static str,
    /// The board that the event concerns.
    #[schemars(with = "Option<String>")]
    pub node: Option<Id>,
    /// A description: a full sentence, or a phrase that follows the board's name.
    pub text: String,
}

/// A bounded list of the most recent events.
#[derive(Debug, Default)]
pub struct Journal(Mutex<JournalState>);

#[derive(Debug, Default)]
struct JournalState {
    entries: VecDeque<Entry>,
    last_number: u64,
    /// Boards that were last reported offline.
    down: BTreeSet<Id>,
    /// The names of the members, and of the former ones that an entry concerns.
    names: BTreeMap<Id, Name>,
}

impl Journal {
    /// Records an event. Returns its name and the board that it concerns.
    pub fn note(&self, now: Now, event: &Event) -> (&'static str, Option<Id>) {
        let mut state = self.state();
        let (event, node, text) = state.describe(event);
        state.last_number += 1;
        let entry = Entry {
            number: state.last_number,
            uptime_ms: now.time.0 / 1_000,
            time_ms: Some(now.wall.0).filter(|ms| *ms >= UNSET_BELOW_MS),
            event,
            node,
            text,
        };
        if state.entries.len() >= limit::EVENTS_KEPT_MAX {
            state.entries.pop_front();
        }
        state.entries.push_back(entry);
        (event, node)
    }

    /// Returns the entries after sequence number `number`, oldest first.
    pub fn after(&self, number: u64) -> Vec<Entry> {
        let state = self.state();
        let later = state.entries.iter().filter(|entry| entry.number > number);
        later.cloned().collect()
    }

    /// Like [`Journal::after`]. With `hides_names`, no entry names a key or a bucket.
    pub(crate) fn read(&self, number: u64, hides_names: bool) -> Vec<Entry> {
        let mut entries = self.after(number);
        for entry in entries
            .iter_mut()
            .filter(|it| hides_names && it.event == CONFLICT)
        {
            entry.text = "A key or a file had two versions, and one was kept.".to_owned();
        }
        entries
    }

    /// Remembers the names of the members, which the ring forgets when it removes a board.
    pub fn note_names(&self, members: &[MemberView]) {
        let mut state = self.state();
        let concerned: BTreeSet<Id> = state.entries.iter().filter_map(|it| it.node).collect();
        state.names.retain(|id, _| concerned.contains(id));
        state.names.extend(
            members
                .iter()
                .filter_map(|it| Some((it.id, it.name.clone()?))),
        );
    }

    pub(crate) fn name_of(&self, board: &Id) -> Option<Name> {
        self.state().names.get(board).cloned()
    }

    fn state(&self) -> MutexGuard<'_, JournalState> {
        lock(&self.0)
    }
}

impl JournalState {
    fn describe(&mut self, event: &Event) -> (&'static str, Option<Id>, String) {
        match event {
            Event::NodeAdded(id) => {
                self.down.remove(id);
                let text = "joined the ring".to_owned();
                ("node_added", Some(*id), text)
            }
            Event::NodeRemoved(id, standing) => {
                self.down.remove(id);
                let text = match *standing == Standing::Forgotten {
                    true => "was removed, either manually or after being offline for too long",
                    false => "handed over its data and left",
                };
                ("node_removed", Some(*id), text.to_owned())
            }
            Event::NodeSuspected(id) => {
                let text = "may be offline: it does not answer".to_owned();
                ("node_suspected", Some(*id), text)
            }
            Event::NodeDown(id) => {
                if self.down.len() >= limit::ROSTER_MAX {
                    self.down.pop_first();
                }
                self.down.insert(*id);
                let text = "is offline: enough boards agree that it does not answer".to_owned();
                ("node_down", Some(*id), text)
            }
            Event::NodeUp(id) => {
                let text = match self.down.remove(id) {
                    true => "is back online",
                    false => "is online",
                };
                ("node_up", Some(*id), text.to_owned())
            }
            _ => {
                let (name, text) = describe_ring_event(event);
                (name, None, text)
            }
        }
    }
}

/// Returns the name and description of an event that concerns this board, its ring or a key.
// Long function: one arm for each event.
fn describe_ring_event(event: &Event) -> (&'static str, String) {
    match event {
        Event::Founded(_) => (
            "founded",
            "This board found no other board and started a new ring.".to_owned(),
        ),
        Event::Joined(_) => ("joined", "This board joined the ring.".to_owned()),
        Event::ModeAdopted(mode) => (
            "mode_adopted",
            format!(
                "The ring runs in mode {}, which overrides this board's ring_mode.",
                mode.as_str()
            ),
        ),
        Event::Merged { survivor, ended } => (
            "merged",
            format!("Two rings of this cluster merged: {ended} is now part of {survivor}."),
        ),
        Event::ClonedCard { endpoint, yields } => (
            "cloned_card",
            format!(
                "The board at {endpoint} has a copy of this board's SD card. {} takes a new \
                 identity and joins the ring with its data.",
                if *yields { "This board" } else { "That board" }
            ),
        ),
        Event::Conflict { key, .. } if key.is_own() => (
            CONFLICT,
            format!(
                "A file in the folder {:?} was written on both sides of a network partition; the \
                 later write was kept.",
                object::key::rest(key, object::key::BUCKETS).unwrap_or_default()
            ),
        ),
        Event::Conflict { key, .. } => {
            let shown: String = key.as_str().chars().take(SHOWN_KEY_CHARS).collect();
            let text = match is_strong(key) {
                true => format!(
                    "{shown:?} existed in both merged rings, or was written on a board without \
                     strong keys; the value of the surviving ring was kept."
                ),
                false => format!(
                    "{shown:?} was written on both sides of a network partition; the later write \
                     was kept."
                ),
            };
            (CONFLICT, text)
        }
        Event::Recovered { from, keys } => ("recovered", describe_recovery(*from, *keys)),
        Event::OwnerChanged(_) => (
            "owner_changed",
            "This board now uses the owner's password of the ring.".to_owned(),
        ),
        Event::Fingerprint { digits, members } => (
            "fingerprint",
            format!("The ring's fingerprint is {digits} (boards: {members})."),
        ),
        Event::Departed => ("departed", "This board has left its ring.".to_owned()),
        Event::NodeAdded(_)
        | Event::NodeRemoved(..)
        | Event::NodeSuspected(_)
        | Event::NodeDown(_)
        | Event::NodeUp(_) => unreachable!("what is about a board has words of its own"),
    }
}

fn describe_recovery(from: RecoverySource, keys: usize) -> String {
    let keys = counted(keys, "strong key");
    let rest = match from {
        RecoverySource::Whole => format!(
            "They were recovered from this board's storage, which has {keys}. Check the latest \
             writes: they may be missing."
        ),
        RecoverySource::Damaged => format!(
            "They were recovered from this board's damaged storage, which has {keys}. Check them: \
             any may be old or missing."
        ),
        RecoverySource::Nothing => {
            "No board has any left, so they start empty. Put them again.".to_owned()
        }
    };
    format!("Too many boards that stored the strong keys have failed. {rest}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::item::Key;
    use roundel_base::time::{Time, WallTime};
    use roundel_base::version::{Stamp, Version};

    fn at(ms: u64) -> Now {
        Now {
            time: Time(ms * 1_000),
            wall: WallTime(UNSET_BELOW_MS + ms),
        }
    }

    #[test]
    fn entries_have_time_and_cause_and_can_be_read_from_any_number() {
        let (journal, id) = (Journal::default(), Id::of(b"board"));
        journal.note(at(5), &Event::NodeUp(id));
        journal.note(at(7), &Event::NodeDown(id));
        journal.note(at(9), &Event::NodeUp(id));
        let all = journal.after(0);
        let texts: Vec<&str> = all.iter().map(|entry| entry.text.as_str()).collect();
        assert!(texts[0].contains("is online") && texts[1].contains("is offline"));
        assert!(texts[2].contains("back"), "{texts:?}");
        assert_eq!((all[1].uptime_ms, all[1].node), (7, Some(id)));
        assert_eq!(all[1].time_ms, Some(UNSET_BELOW_MS + 7));
        assert_eq!(journal.after(2), all[2..]);
    }

    #[test]
    fn removal_is_described_by_roster_state_not_by_liveness() {
        let (journal, gone, left) = (Journal::default(), Id::of(b"gone"), Id::of(b"left"));
        for event in [
            Event::NodeDown(left),
            Event::NodeRemoved(gone, Standing::Forgotten),
            Event::NodeRemoved(left, Standing::Left),
        ] {
            journal.note(at(0), &event);
        }
        let all = journal.after(1);
        assert!(all[0].text.contains("was removed"), "{all:?}");
        assert!(all[1].text.contains("handed over"), "{all:?}");
    }

    #[test]
    fn conflict_names_its_key_only_to_those_who_may_read_it() {
        let (journal, node) = (Journal::default(), Id::of(b"board"));
        let [kept, lost] = [2, 1].map(|it| Version {
            stamp: Stamp(it),
            node,
        });
        for key in ["alarm", "strong/alarm"] {
            let key = Key::new(key).unwrap();
            journal.note(at(0), &Event::Conflict { key, kept, lost });
        }
        let named = |hides| {
            journal
                .read(0, hides)
                .iter()
                .filter(|it| it.text.contains("alarm"))
                .count()
        };
        assert_eq!((named(false), named(true)), (2, 0));
    }

    #[test]
    fn unset_clock_gives_no_wall_time() {
        let journal = Journal::default();
        journal.note(Now::default(), &Event::Departed);
        assert_eq!(journal.after(0)[0].time_ms, None);
    }

    #[test]
    fn journal_is_bounded() {
        let journal = Journal::default();
        for _ in 0..limit::EVENTS_KEPT_MAX + 10 {
            journal.note(at(0), &Event::Departed);
        }
        let all = journal.after(0);
        assert_eq!((all.len(), all[0].number), (limit::EVENTS_KEPT_MAX, 11));
    }
}
