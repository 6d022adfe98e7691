//! Whole rings as the program stores them.
//!
//! The keeper's settings and its list of parts are two definitions. Boards write only the list, so
//! they never undo a decision of the owner.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::member::ClusterId;
use roundel_base::object::BucketName;
use roundel_base::program::{Definition, Kind, Slot};
use roundel_base::site::{CopyProblem, Share, SiteName};
use roundel_offsite::KeyFile;
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::method::result::is_default;
use roundel_service::program::slot;

use super::offer::Offer;
use super::{CopySettings, Definitions, SiteCopy};
use crate::Sites;
use crate::machine::copy::Findings;
use crate::wire::{Hello, Origin, When};

/// The source's offer of its whole ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sharing {
    /// When it began, in milliseconds since 1970.
    pub(crate) time_ms: u64,
    /// Buckets, and `keys:` for all keys and scripts.
    pub(crate) left_out: Vec<Share>,
}

/// The keeper's settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RingCopy {
    pub(crate) site: SiteName,
    pub(crate) id: u64,
    pub(crate) max_bytes: u64,
    pub(crate) keep_days: u32,
    /// As in [`CopySettings`].
    pub(crate) requested: u64,
    /// The acceptance of each part that has had one.
    pub(crate) accepted: BTreeMap<Share, u64>,
}

/// The keeper's list of parts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartList {
    /// The id of the [`RingCopy`].
    pub(crate) of: u64,
    /// The last ring that has offered itself.
    pub(crate) ring: Option<ClusterId>,
    pub(crate) parts: Vec<Part>,
    /// The first key file of the source, which no attack there can displace, and the newest ones.
    #[serde(default)]
    pub(crate) keys: Vec<KeyFile>,
}

/// The form in which a part is kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Form {
    #[default]
    #[serde(rename = "p")]
    Plain,
    /// Encrypted, but its plain files stay until all have arrived in that form.
    #[serde(rename = "c")]
    Converting,
    #[serde(rename = "e")]
    Encrypted,
}

/// One part of a copy. The members are those of [`SiteCopy`], under names that save room.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    #[serde(rename = "s")]
    pub(crate) share: Share,
    /// The target.
    #[serde(rename = "b")]
    pub(crate) bucket: Share,
    #[serde(rename = "t")]
    pub(crate) time_ms: u64,
    #[serde(rename = "p", default, skip_serializing_if = "is_default")]
    pub(crate) is_public: bool,
    #[serde(rename = "f", default, skip_serializing_if = "is_default")]
    pub(crate) form: Form,
}

/// A ring that this one keeps.
#[derive(Clone, Debug)]
pub(crate) struct KeptRing {
    pub(crate) copy: RingCopy,
    pub(crate) list: PartList,
}

/// The restore of a whole ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RingRestore {
    pub(crate) site: SiteName,
    pub(crate) id: u64,
    pub(crate) time_ms: u64,
    /// The copy is of a ring that this one has replaced.
    pub(crate) is_earlier: bool,
    /// The owner has stopped it. It can continue with the same targets.
    pub(crate) is_stopped: bool,
    /// The settings are the last part.
    pub(crate) parts: Vec<RestorePart>,
    /// What the owner must still do about the scripts.
    pub(crate) note: Option<String>,
    /// Only the keys and the scripts are wanted, maybe as they were at a time.
    #[serde(default)]
    pub(crate) only_keys: bool,
    #[serde(default)]
    pub(crate) as_of_ms: Option<u64>,
    /// The first keys that were skipped.
    #[serde(default)]
    pub(crate) skipped_keys: Vec<String>,
    /// The parts that the source's settings list, and the keeper does not.
    #[serde(default)]
    pub(crate) absent: Vec<Share>,
}

/// One part of a restore, with short names like [`Part`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestorePart {
    #[serde(rename = "s")]
    pub(crate) share: Share,
    /// The target, unless it is the share itself.
    #[serde(rename = "b", default, skip_serializing_if = "is_default")]
    pub(crate) bucket: Option<Share>,
    /// The state before the part's hold is wanted.
    #[serde(rename = "h", default, skip_serializing_if = "is_default")]
    pub(crate) is_before_hold: bool,
    #[serde(rename = "d", default, skip_serializing_if = "is_default")]
    pub(crate) is_done: bool,
    #[serde(rename = "m", default, skip_serializing_if = "is_default")]
    pub(crate) missing: u64,
    /// The copy had never been complete, or has no whole inventory.
    #[serde(rename = "l", default, skip_serializing_if = "is_default")]
    pub(crate) is_lacking: bool,
    #[serde(rename = "k", default, skip_serializing_if = "is_default")]
    pub(crate) skipped: u64,
    /// Its files that were left out of the copy.
    #[serde(rename = "o", default, skip_serializing_if = "is_default")]
    pub(crate) left_out: u64,
    /// The report of the restore has a file about it.
    #[serde(rename = "r", default, skip_serializing_if = "is_default")]
    pub(crate) has_report: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stored {
    RingCopy(RingCopy),
    PartList(PartList),
    RingRestore(RingRestore),
    Offer(Offer),
}

/// The names of the slots of a site.
pub(crate) const COPY_SLOT: &str = "ring";
pub(crate) const LIST_SLOT: &str = "parts";
pub(crate) const RESTORE_SLOT: &str = "ring-restore";
const OFFER_SLOT: &str = "offer";

pub(crate) fn ring_slot(site: &SiteName, name: &str) -> Slot {
    slot(Kind::Copy, &format!("{site}/{name}"))
}

/// Returns a number that depends only on a text.
pub(crate) fn number_of(text: &str) -> u64 {
    let digest = Id::of(text.as_bytes());
    u64::from_le_bytes(*digest.as_bytes().first_chunk().expect("it has 32 bytes"))
}

impl KeptRing {
    /// Returns why no part is updated, given the source's hello.
    pub(crate) fn obstacle(&self, source: &Hello) -> Option<CopyProblem> {
        match self.list.ring == Some(source.ring) {
            _ if source.offers_ring() => None,
            true => (!source.is_abridged()).then_some(CopyProblem::NotShared),
            false => Some(CopyProblem::OtherRing),
        }
    }

    fn copies(&self) -> impl Iterator<Item = SiteCopy> {
        let copy = &self.copy;
        self.list.parts.iter().map(|part| SiteCopy {
            id: number_of(&format!("{}/{}", copy.id, part.share)),
            site: copy.site.clone(),
            origin: match part.form {
                Form::Plain => Origin::Share(part.share.clone()),
                _ => Origin::Encrypted(part.share.clone()),
            },
            target: part.bucket.clone(),
            time_ms: part.time_ms,
            settings: Some(CopySettings {
                max_bytes: copy.max_bytes,
                keep_days: copy.keep_days,
                binding: (self.list.ring).map_or(0, |ring| number_of(&ring.to_string())),
                acceptance: copy.accepted.get(&part.share).copied().unwrap_or(0),
                requested: copy.requested,
            }),
            done: false,
            public: part.is_public,
            missing: 0,
            is_part: true,
            form: part.form,
        })
    }
}

impl RingRestore {
    pub(crate) fn is_done(&self) -> bool {
        self.parts.iter().all(|part| part.is_done)
    }

    pub(crate) fn is_running(&self) -> bool {
        !self.is_stopped && !self.is_done()
    }

    fn copies(&self) -> impl Iterator<Item = SiteCopy> {
        let parts = self.parts.iter().filter(|_| !self.is_stopped);
        parts.map(|part| SiteCopy {
            id: number_of(&format!("{}/{}", self.id, part.share)),
            site: self.site.clone(),
            origin: Origin::at(
                part.share.clone(),
                match self.as_of_ms {
                    Some(time_ms) => When::Partial(time_ms),
                    None if part.is_before_hold => When::BeforeHold,
                    None => When::Latest,
                },
            ),
            target: part.target().clone(),
            time_ms: self.time_ms,
            settings: None,
            done: part.is_done,
            public: false,
            missing: part.missing,
            is_part: true,
            form: Form::default(),
        })
    }
}

impl RestorePart {
    pub(crate) fn new(share: Share) -> Self {
        RestorePart {
            share,
            bucket: None,
            is_before_hold: false,
            is_done: false,
            missing: 0,
            is_lacking: false,
            skipped: 0,
            left_out: 0,
            has_report: false,
        }
    }

    pub(crate) fn target(&self) -> &Share {
        self.bucket.as_ref().unwrap_or(&self.share)
    }
}

impl Definitions {
    /// Adds the whole rings among these definitions, and their parts as copies.
    pub(crate) fn add_rings<'a>(&mut self, texts: impl Iterator<Item = &'a str>) {
        let (mut copies, mut lists) = (Vec::new(), BTreeMap::new());
        for stored in texts.filter_map(|text| serde_json::from_str(text).ok()) {
            match stored {
                Stored::RingCopy(copy) => copies.push(copy),
                Stored::PartList(list) => drop(lists.insert(list.of, list)),
                Stored::RingRestore(it) => drop(self.ring_restores.insert(it.site.clone(), it)),
                Stored::Offer(offer) => drop(self.offers.insert(offer.site.clone(), offer)),
            }
        }
        for copy in copies {
            let empty = || PartList {
                of: copy.id,
                ..PartList::default()
            };
            let list = lists.remove(&copy.id).unwrap_or_else(empty);
            (self.kept_rings).insert(copy.site.clone(), KeptRing { copy, list });
        }
        let sites = &self.sites;
        self.kept_rings.retain(|site, _| sites.contains_key(site));
        (self.ring_restores).retain(|site, _| sites.contains_key(site));
        (self.copies).extend(self.kept_rings.values().flat_map(KeptRing::copies));
        (self.copies).extend(self.ring_restores.values().flat_map(RingRestore::copies));
    }

    /// Returns the parts of this ring's copy of a site, or of its restore from that site.
    pub(crate) fn parts<'a>(
        &'a self,
        site: &'a SiteName,
        is_restore: bool,
    ) -> impl Iterator<Item = &'a SiteCopy> {
        let copies = self.copies_of(site);
        copies.filter(move |copy| copy.is_part && copy.is_restore() == is_restore)
    }

    /// Returns the buckets that share a copy's limit.
    pub(crate) fn buckets_with(&self, copy: &SiteCopy) -> Vec<BucketName> {
        match copy.is_part && !copy.is_restore() {
            true => Vec::from_iter(self.parts(&copy.site, false).flat_map(SiteCopy::buckets)),
            false => Vec::from_iter(copy.buckets()),
        }
        .concat()
    }

    /// Returns the slots of a site's whole-ring copy and restore.
    pub(crate) fn ring_slots(&self, site: &SiteName) -> Vec<Slot> {
        let copy = self.kept_rings.get(site).map(|_| [COPY_SLOT, LIST_SLOT]);
        let restore = self.ring_restores.get(site).map(|_| RESTORE_SLOT);
        let names = copy.into_iter().flatten().chain(restore);
        names.map(|name| ring_slot(site, name)).collect()
    }
}

impl Sites<'_> {
    pub(crate) fn ring_change(
        &self,
        site: &SiteName,
        stored: Stored,
        context: &CallContext,
    ) -> Result<(Slot, Option<Definition>), Failure> {
        let name = match stored {
            Stored::RingCopy(_) => COPY_SLOT,
            Stored::PartList(_) => LIST_SLOT,
            Stored::RingRestore(_) => RESTORE_SLOT,
            Stored::Offer(_) => OFFER_SLOT,
        };
        (self.service).definition_change((Kind::Copy, ring_slot(site, name)), &stored, context)
    }

    /// Stores what a pass has found out about a part, unless that has been removed meanwhile.
    pub(crate) async fn store_part(
        &self,
        part: &SiteCopy,
        findings: &Findings,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let _editing = self.state.editing.lock().await;
        let (sites, share) = (self.definitions(), part.origin.share());
        if !sites.copies.iter().any(|copy| copy.id == part.id) {
            return Ok(());
        }
        let stored = if part.is_restore() {
            let mut restore = sites.ring_restores[&part.site].clone();
            for it in restore.parts.iter_mut().filter(|it| it.share == *share) {
                (it.is_done, it.missing) = (part.done, part.missing);
                // An inventory says exactly what is missing.
                it.is_lacking =
                    findings.is_lacking || (it.is_lacking && findings.missing.is_none());
                (it.skipped, it.left_out) = (findings.skipped, findings.left_out);
                it.has_report = findings.skipped > 0 || findings.missing > Some(0);
            }
            restore.skipped_keys.extend(findings.skipped_keys.clone());
            Stored::RingRestore(restore)
        } else {
            let mut list = sites.kept_rings[&part.site].list.clone();
            for it in list.parts.iter_mut().filter(|it| it.share == *share) {
                (it.is_public, it.form) = (part.public, part.form);
            }
            Stored::PartList(list)
        };
        let change = self.ring_change(&part.site, stored, context)?;
        self.service.define(vec![change], context).await
    }
}
