//! The persistent form of the strong keys: rows of plain bytes.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::item::Value;
use roundel_base::strong::request::{Answer, Revision};

use super::result_cache::Caller;
use super::row_name::RowName;
use super::{Changes, Item, Lease, LeaseOwner, State};

/// A row's name and its new contents; `None` if the row was removed.
pub type Row = (Bytes, Option<Bytes>);

/// The rows are damaged, or were not written by this program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stored state of the strong keys is damaged")]
pub struct Damaged;

/// Encodes a row or its name. This cannot fail, since only our own types are encoded.
fn encode(value: &impl Serialize) -> Bytes {
    postcard::to_vec(value)
        .map(Bytes::from)
        .expect("a row can be serialized")
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Damaged> {
    postcard::from_bytes(bytes).map_err(|_| Damaged)
}

/// Encodes an item. Older releases have only the first three fields, and until the entry `Raise`
/// the others follow from them.
fn encode_item(item: &Item) -> Bytes {
    let released = (&item.value, item.revision, item.lease);
    match item.version {
        1 => encode(&released),
        _ => encode(&(released, item.created, item.version)),
    }
}

fn decode_item(bytes: &[u8]) -> Result<Item, Damaged> {
    let (released, rest) = postcard::take_from_bytes(bytes).map_err(|_| Damaged)?;
    let (value, revision, lease): (Value, _, _) = released;
    let (created, version) = match rest {
        [] => (revision, 1),
        rest => decode(rest)?,
    };
    Ok(Item {
        value,
        revision,
        created,
        version,
        lease,
        lease_id: None,
    })
}

impl State {
    /// Returns the rows that have changed since the last call.
    pub fn take_rows(&mut self) -> Vec<Row> {
        let names = std::mem::take(&mut self.unsaved);
        let rows = names.names().map(|name| (encode(name), self.row(name)));
        rows.collect()
    }

    fn row(&self, name: &RowName) -> Option<Bytes> {
        match name {
            RowName::Item(key) => self.items.get(key).map(|item| encode_item(item)),
            RowName::Lease(lease) | RowName::Grant(lease) => {
                self.leases.get(lease).map(|lease| match &lease.owner {
                    LeaseOwner::Key(key) => encode(&(lease.age, key)),
                    LeaseOwner::Grant(id) => encode(&(lease.age, id)),
                })
            }
            RowName::Raised => self.is_raised.then(Bytes::new),
            RowName::Caller(board) => self.results.callers.get(board).map(encode),
            RowName::Answer(board, call) => self.results.cached.get(&(*board, *call)).map(encode),
            RowName::Adopted => self.has_adopted.then(Bytes::new),
            RowName::MergedRing(ring) => self.merges.rings.get(ring).map(encode),
            RowName::MergedKey(ring, key) => {
                let imported = self.merges.keys.get(&(*ring, key.clone()));
                imported.map(encode)
            }
            RowName::Ordinary(key) => self.ordinary.get(key).map(encode),
        }
    }

    /// Returns all rows, for storage that has none.
    pub fn rows(&self) -> Vec<(Bytes, Bytes)> {
        let items = self.items.keys().cloned().map(RowName::Item);
        let leases = self.leases.iter().map(|(at, lease)| lease.row_name(*at));
        let callers = self.results.callers.keys().copied().map(RowName::Caller);
        let cached = self.results.cached.keys();
        let answers = cached.map(|(board, call)| RowName::Answer(*board, *call));
        let names = items.chain(leases).chain(callers).chain(answers);
        let rings = self.merges.rings.keys().copied().map(RowName::MergedRing);
        let keys = self.merges.keys.keys().cloned();
        let merges = rings.chain(keys.map(|(ring, key)| RowName::MergedKey(ring, key)));
        let ordinary = self.ordinary.keys().cloned().map(RowName::Ordinary);
        let rows = names
            .chain([RowName::Adopted, RowName::Raised])
            .chain(ordinary)
            .chain(merges)
            .filter_map(|name| Some((encode(&name), self.row(&name)?)));
        rows.collect()
    }

    /// Restores the state from rows that reflect all entries up to `revision`.
    ///
    /// # Errors
    /// [`Damaged`] if a row cannot be decoded or contradicts the others.
    pub fn load(
        revision: Revision,
        rows: impl IntoIterator<Item = (Bytes, Bytes)>,
    ) -> Result<Self, Damaged> {
        let mut state = State::new(revision);
        for (name, bytes) in rows {
            match decode(&name)? {
                RowName::Item(key) => {
                    let item = decode_item(&bytes)?;
                    state.bytes += item.bytes(&key);
                    state.items.insert(key, Arc::new(item));
                }
                RowName::Lease(lease) => {
                    let (age, key) = decode(&bytes)?;
                    let (owner, keys) = (LeaseOwner::Key(key), BTreeSet::new());
                    state.leases.insert(lease, Lease { age, owner, keys });
                }
                RowName::Grant(lease) => {
                    let (age, id) = decode(&bytes)?;
                    let (owner, keys) = (LeaseOwner::Grant(id), BTreeSet::new());
                    state.leases.insert(lease, Lease { age, owner, keys });
                    state
                        .grants
                        .insert(id, lease)
                        .map_or(Ok(()), |_| Err(Damaged))?;
                }
                RowName::Raised => state.is_raised = true,
                RowName::Caller(board) => {
                    let caller: Caller = decode(&bytes)?;
                    state.results.callers.insert(board, caller);
                }
                RowName::Adopted => state.has_adopted = true,
                RowName::MergedRing(ring) => {
                    state.merges.rings.insert(ring, decode(&bytes)?);
                }
                RowName::MergedKey(ring, key) => {
                    let imported = decode(&bytes)?;
                    state.merges.keys.insert((ring, key), imported);
                }
                RowName::Ordinary(key) => {
                    state.ordinary.insert(key, decode(&bytes)?);
                }
                RowName::Answer(board, call) => {
                    let answer: Answer = decode(&bytes)?;
                    state.results.cached.insert((board, call), answer);
                }
            }
        }
        if !state.results.callers.is_empty() || !state.items.is_empty() {
            state.changes = Changes::new(revision);
        }
        state.attach_keys().map(|()| state)
    }

    /// Connects the loaded items and leases.
    fn attach_keys(&mut self) -> Result<(), Damaged> {
        for (key, item) in &mut self.items {
            if let Some(at) = item.lease {
                let lease = self.leases.get_mut(&at).ok_or(Damaged)?;
                lease.keys.insert(key.clone());
                Arc::make_mut(item).lease_id = Some(lease.id(at));
            }
        }
        let is_consistent = |lease: &Lease| lease.key().is_none_or(|key| lease.keys.contains(key));
        match self.leases.values().all(is_consistent) {
            true => Ok(()),
            false => Err(Damaged),
        }
    }
}
