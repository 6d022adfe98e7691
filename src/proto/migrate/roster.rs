//! Layout 1 of the stored roster, and the rosters of boards with 0.2.0.

use serde::Deserialize;

use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::id::Id;
use roundel_base::member::{Cluster, Contact, Entry, IncarnationId, RingMode, Standing};
use roundel_wire::peer::RosterState;

/// The layout in which contacts have no incarnation.
pub(crate) const LAYOUT_V1: u8 = 1;

/// A contact in [`LAYOUT_V1`].
#[derive(Deserialize)]
struct ContactV1 {
    id: Id,
    name: Name,
    boot: u64,
    renewal: u32,
    endpoint: SocketAddr,
    version: String,
}

impl From<ContactV1> for Contact {
    fn from(contact: ContactV1) -> Self {
        Contact {
            id: contact.id,
            name: contact.name,
            boot: contact.boot,
            // No board has this incarnation. The board's next hello supplies the real one.
            life: IncarnationId([0; 16]),
            renewal: contact.renewal,
            endpoint: contact.endpoint,
            version: contact.version,
        }
    }
}

/// A stored roster in [`LAYOUT_V1`].
#[derive(Deserialize)]
struct StoredV1 {
    _layout: u8,
    cluster: Cluster,
    entries: Vec<Entry>,
    contacts: Vec<ContactV1>,
}

/// Decodes a roster in [`LAYOUT_V1`], and returns the bytes that follow it.
pub(crate) fn decode_v1(bytes: &[u8]) -> Option<(RosterState, &[u8])> {
    let (stored, rest) = postcard::take_from_bytes::<StoredV1>(bytes).ok()?;
    let state = RosterState {
        cluster: stored.cluster,
        entries: stored.entries,
        contacts: stored.contacts.into_iter().map(Contact::from).collect(),
    };
    Some((state, rest))
}

/// Returns whether two boards have removed each other, by the first one's entries of both, and by a
/// roster of the second. A board with 0.2.0 exchanges no sides, and resolves that itself.
pub(crate) fn is_mutual_removal(
    mine: &[Option<&Entry>; 2],
    theirs: &RosterState,
    [me, sender]: [Id; 2],
) -> bool {
    let there = |id: &Id| theirs.entries.iter().find(|it| it.id == *id);
    let has_removed = |by: Option<&Entry>, own: Option<&Entry>| {
        by.zip(own).is_some_and(|(by, own)| {
            by.standing == Standing::Forgotten
                && own.standing.belongs()
                && by.generation >= own.generation
        })
    };
    theirs.cluster.mode == RingMode::Full
        && has_removed(there(&me), mine[0])
        && has_removed(mine[1], there(&sender))
}
