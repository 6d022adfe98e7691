//! A ledger as named rows, for the ring's strong keys and for the snapshots between sites.
//!
//! | Name | Value, in postcard |
//! |---|---|
//! | `a` and a number | an amendment |
//! | `e` and a key | an entry without its key |
//! | `f` | the first charter |
//! | `h` | the head: the last block with its certificate, and the members |
//! | `r`, `x` | never in a snapshot: the record and the evidence (`record`) |

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::site::SiteName;

use super::ledger::Ledger;
use super::proof::root;
use super::state::{Entries, Members, State, insert};
use super::verifier::{Chain, Verifier};
use crate::wire::{
    AMENDMENTS_MAX, Certified, Charter, ENTRIES_MAX, Entry, Fetch, Kind, Octets, PART_BYTES,
    SEATS_MAX, decode, encode,
};

const FIRST: &str = "f";
const HEAD: &str = "h";
const AMENDMENT: char = 'a';
const ENTRY: char = 'e';
/// Rows of a snapshot.
const ROWS_MAX: usize = 2 + AMENDMENTS_MAX + SEATS_MAX * ENTRIES_MAX;

/// Rows by name. In a write, `None` removes the row. In a snapshot it stands for an entry that the
/// receiver already has.
pub type Rows = BTreeMap<String, Option<Bytes>>;

type Head = (Option<Certified>, Members);
type EntryRow = (SiteName, u64, bool, Octets);

fn amendment_name(index: usize) -> String {
    format!("{AMENDMENT}{index:03}")
}

fn entry_row(entry: &Entry, has_value: bool) -> (String, Option<Bytes>) {
    let value = has_value.then(|| encode(&(&entry.by, entry.version, entry.is_json, &entry.value)));
    (format!("{ENTRY}{}", entry.key), value)
}

/// Decodes a row that exists and has a value.
pub(super) fn read<T: serde::de::DeserializeOwned>(rows: &Rows, name: &str) -> Option<T> {
    decode(rows.get(name)?.as_ref()?)
}

/// Removes the head and the latest amendment from the rows, and returns them.
pub(super) fn take_head(rows: &mut Rows) -> Rows {
    let amendment = rows
        .keys()
        .rfind(|name| name.starts_with(AMENDMENT))
        .cloned();
    let names = amendment.as_deref().into_iter().chain([HEAD]);
    names.filter_map(|name| rows.remove_entry(name)).collect()
}

impl Chain {
    /// Reads the amendments that follow `known`, up to the first one that is missing or invalid.
    /// Without a verifier their signatures are trusted.
    pub(super) fn from_rows(
        council: Id,
        known: Option<&Chain>,
        rows: &Rows,
        verifier: Option<&Verifier>,
    ) -> Option<Chain> {
        let first = || read(rows, FIRST).filter(|charter: &Charter| charter.hash() == council);
        let mut chain = known.cloned().or_else(|| first().map(Chain::new))?;
        while let Some(amendment) = read(rows, &amendment_name(chain.charters.amendments.len()))
            && chain.extend(amendment, verifier)
        {}
        chain.charters.is_valid().then_some(chain)
    }
}

impl Ledger {
    /// Returns the head, the first charter if `amendments` is `None`, and the later amendments.
    fn charter_rows(&self, amendments: Option<usize>) -> Rows {
        let charters = &self.chain.charters;
        let head = (
            HEAD.to_owned(),
            encode(&(&self.commit, &self.state.members)),
        );
        let first = (amendments.is_none()).then(|| (FIRST.to_owned(), encode(&charters.first)));
        let later = (charters.amendments.iter().enumerate()).skip(amendments.unwrap_or(0));
        let later = later.map(|(index, amendment)| (amendment_name(index), encode(amendment)));
        let rows = later.chain(first).chain([head]);
        rows.map(|(name, value)| (name, Some(value))).collect()
    }

    /// Returns the rows that differ from those of an earlier ledger.
    pub(super) fn changed_rows(&self, old: Option<&Ledger>) -> Rows {
        let mut rows = self.charter_rows(old.map(|ledger| ledger.chain.charters.amendments.len()));
        let (none, new) = (Entries::new(), &self.state.entries);
        let old = old.map_or(&none, |ledger| &ledger.state.entries);
        let removed = old.iter().filter(|(key, _)| !new.contains_key(*key));
        rows.extend(removed.map(|(_, leaf)| entry_row(&leaf.entry, false)));
        let put = (new.iter())
            .filter(|(key, entry)| old.get(*key).is_none_or(|old| old.hash != entry.hash));
        rows.extend(put.map(|(_, leaf)| entry_row(&leaf.entry, true)));
        rows
    }

    /// Returns the ledger that rows describe, if it matches its last block. `known` supplies the
    /// entries without a value. The block's certificate is not checked.
    pub(super) fn from_rows(
        chain: Arc<Chain>,
        rows: &Rows,
        known: Option<&Ledger>,
    ) -> Option<Self> {
        let (commit, members): Head = read(rows, HEAD)?;
        let Some(header) = commit.as_ref().map(|it| it.block.header) else {
            return (chain.height() == 0).then(|| Ledger::founded(chain.current.clone()));
        };
        let mut entries = Entries::new();
        for (name, value) in rows {
            match (name.strip_prefix(ENTRY), value) {
                (Some(key), Some(value)) => {
                    let (by, version, is_json, value): EntryRow = decode(value)?;
                    let key = key.to_owned();
                    let entry = Entry {
                        key,
                        by,
                        version,
                        is_json,
                        value,
                    };
                    insert(&mut entries, entry);
                }
                (Some(key), None) => {
                    entries.insert(key.into(), known?.state.entries.get(key)?.clone());
                }
                (None, _) => {}
            }
        }
        let state = State {
            height: header.height,
            charter: chain.current.clone(),
            members,
            entries,
        };
        let matches = header.height >= chain.height()
            && header.next_charter == state.charter.hash()
            && state.is_possible(chain.charters.amendments.len())
            && header.root == root(&state.leaves());
        matches.then_some(Ledger {
            chain,
            commit,
            state,
        })
    }

    /// Encodes the rows that a site needs to reach this ledger.
    pub(super) fn snapshot(&self, fetch: &Fetch) -> Bytes {
        let amendments = Some(fetch.amendments as usize).filter(|count| *count > 0);
        let mut rows = self.charter_rows(amendments);
        rows.extend((self.entries("")).map(|entry| entry_row(entry, entry.version > fetch.since)));
        let rows: Vec<Bytes> = rows.iter().map(|row| encode(&row)).collect();
        rows.concat().into()
    }
}

/// The rows that another site has sent.
pub(super) struct Snapshot {
    rows: Rows,
    /// The height that it claims to have.
    pub(super) height: u64,
}

impl Snapshot {
    /// Splits a snapshot into its rows. Each is limited, so that decoding takes little memory.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut rows = Rows::new();
        while !bytes.is_empty() {
            let ((name, value), rest): ((String, Option<Bytes>), _) =
                postcard::take_from_bytes(bytes).ok()?;
            if bytes.len() - rest.len() > PART_BYTES || rows.len() == ROWS_MAX {
                return None;
            }
            rows.insert(name, value);
            bytes = rest;
        }
        let (commit, _): Head = read(&rows, HEAD)?;
        let height = commit.filter(Certified::is_valid)?.block.header.height;
        Some(Snapshot { rows, height })
    }

    /// Returns the ledger, if the chain, the certificate and the root prove it.
    pub(super) fn verify(
        &self,
        verifier: &Verifier,
        chain: Option<&Chain>,
        known: Option<&Ledger>,
    ) -> Option<Ledger> {
        let chain = Chain::from_rows(verifier.council, chain, &self.rows, Some(verifier))?;
        let ledger = Ledger::from_rows(Arc::new(chain), &self.rows, known)?;
        let Certified { block, certificate } = ledger.commit.as_ref()?;
        let is_certified =
            verifier.certifies(ledger.signers(), Kind::Vote, &block.header, certificate);
        is_certified.then_some(ledger)
    }
}
