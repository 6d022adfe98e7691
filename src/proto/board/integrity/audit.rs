//! A file can be listed although a part of its content is gone, for example after two disks have
//! lost the same block. The owner must learn that before a restore fails.
//!
//! The audit: finds the files with a block that no board has.
//!
//! A board walks its own records of files and their versions, and looks each block up: first in its
//! own store, then at the block's replicas, and then at every storage member. A block is lost only
//! if all of them deny it and none has a newer record of the file. A board that does not answer
//! makes the audit incomplete. An audit runs after a start, after a pass of the scrub, after damage
//! on any board, and after a removal. It writes only if its result has changed.
//!
//! A removed or replaced file is not reported as lost. Replacing a damaged file is the remedy, and
//! puts that file in the trash.
//!
//! An audit also runs while a member is offline, and finds the files that only that member may
//! have. The ring removes it only if there are none, and `incomplete` keeps clients from them.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::aside::is_member;
use super::incomplete::{Gaps, has_files};
use super::lookup::{Answer, KEYS_MAX, Lookup};
use super::{HOUR, Integrity};
use crate::board::context::{Context, DataLoad, DataStore, LoadPurpose, StorePurpose};
use roundel_base::id::Id;
use roundel_base::integrity::{DamagedFile, Finding, META_LOST_FILES};
use roundel_base::item::{Item, Key};
use roundel_base::limit;
use roundel_base::object::history::{self, VersionId};
use roundel_base::object::{BLOCK_BYTES, Extent, Part, key};
use roundel_base::rate::Backoff;
use roundel_base::store::{Batch, ItemFilter, Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_base::version::Version;

/// The kinds of records that are walked, in order.
const LETTERS: [&str; 3] = [key::OBJECTS, history::TRASH, history::LOG];
/// Requests within this time are combined into one audit.
const DELAY: Duration = Duration::from_secs(1);
/// The longest time for which a member is offline before an audit begins.
const OUTAGE_DELAY: Duration = Duration::from_secs(60);
/// Pause between lookups while clients are served.
const PAUSE: Duration = Duration::from_millis(100);
/// Bytes of the list of damaged files, which must fit a frame. Further files are only counted.
const LIST_BYTES_MAX: usize = 512 * 1_024;
/// Lost ranges that are listed for one file, and the most bytes that one takes in the list.
const RANGES_MAX: usize = 8;
const RANGE_BYTES: usize = 20;

/// The value of the meta [`META_LOST_FILES`].
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LostFiles {
    /// Sorted by name.
    pub(super) files: Vec<DamagedFile>,
    /// The number of damaged files, including those that the list has no room for.
    pub(super) count: u64,
    is_accepted: bool,
}

impl LostFiles {
    pub(super) fn unaccepted(&self) -> u64 {
        if self.is_accepted { 0 } else { self.count }
    }

    fn has(&self, name: &str) -> bool {
        let by_name = |file: &DamagedFile| file.name.as_str().cmp(name);
        self.files.binary_search_by(by_name).is_ok()
    }
}

/// A block that has not been found yet.
#[derive(Debug)]
struct Block {
    key: Key,
    extent: Extent,
    file: (Key, Version),
    is_old: bool,
    /// The bytes of the file that it holds.
    range: Range<u64>,
}

/// The blocks of one part of a file that are still to be looked up.
#[derive(Debug)]
struct Rest {
    file: (Key, Version),
    /// The record is an entry that only the owner's trash keeps, or the twin of a head.
    is_old: bool,
    part: Part,
    /// The position of the part in the file, and of the next block in the part.
    start: u64,
    offset: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Round {
    #[default]
    Local,
    Replicas,
    Everyone,
}

#[derive(Debug, Default)]
struct Walk {
    /// The key after which the next page of records begins; `None` after the last.
    after: Option<Key>,
    /// An index into [`LETTERS`].
    letter: usize,
    /// The writes whose loss is listed. The current version of a file has two records.
    listed: BTreeSet<VersionId>,
    is_loading: bool,
    parts: VecDeque<Rest>,
    blocks: Vec<Block>,
    round: Round,
    not_before: Option<Time>,
    found: LostFiles,
    /// The storage members that have been offline throughout, and the files that need them.
    without: Vec<Id>,
    offline: LostFiles,
    gaps: Gaps,
    last_offline: Option<Version>,
    list_bytes: usize,
    last_damaged: Option<Key>,
    follows_scrub: bool,
    is_incomplete: bool,
    lacks_blocks: bool,
}

/// The state of the audits.
#[derive(Debug, Default)]
pub(super) struct Audit {
    pub(super) lost: LostFiles,
    pub(super) lookup: Lookup,
    /// The last audit could not ask every board.
    pub(super) is_incomplete: bool,
    /// A damaged block was dropped here, and has been neither replaced nor reported as lost.
    pub(super) lacks_blocks: bool,
    /// As in the last [`Walk`].
    without: Vec<Id>,
    pub(super) offline: LostFiles,
    pub(super) gaps: Gaps,
    requested: Option<Time>,
    retries: u32,
    walk: Option<Walk>,
}

impl Audit {
    pub(super) fn restore(&mut self, cx: &Context, stored: Option<&Bytes>) {
        let lost = stored.and_then(|bytes| postcard::from_bytes(bytes).ok());
        self.lost = lost.unwrap_or_default();
        self.request(cx);
    }

    pub(super) fn request(&mut self, cx: &Context) {
        let soon = cx.now.time + DELAY;
        self.requested = Some(self.requested.map_or(soon, |at| at.min(soon)));
    }

    pub(super) fn request_now(&mut self, now: Time) {
        self.requested = Some(now);
    }

    /// Requests an audit if another board or a new item could change the last result.
    pub(super) fn repeat_if_unsettled(&mut self, cx: &Context) {
        if self.is_incomplete
            || self.lacks_blocks
            || self.lost.count > 0
            || self.gaps.has_broken_repository()
        {
            self.request(cx);
        }
    }

    pub(super) fn due(&self) -> Option<Time> {
        match &self.walk {
            Some(walk) => self.lookup.due().or(walk.not_before),
            None => self.requested,
        }
    }

    pub(super) fn offline_finding(&self, cx: &Context) -> Option<Finding> {
        let is_missed = |id: &Id| !cx.is_online(id) && cx.is_member(id);
        (self.offline.count > 0 && (self.without.iter().any(is_missed) || self.gaps.is_current(cx)))
            .then_some(Finding::FilesOffline(self.offline.count))
    }

    /// Returns the damaged files, and those that need an offline board.
    pub(super) fn listed(&self, cx: &Context) -> Vec<DamagedFile> {
        let is_current = self.offline_finding(cx).is_some();
        let offline = self.offline.files.iter().filter(|_| is_current);
        self.lost.files.iter().chain(offline).cloned().collect()
    }

    /// Returns the offline boards that were audited, unless this board has nothing to audit.
    pub(super) fn dispensable(&self, cx: &Context) -> Option<Vec<Id>> {
        (has_files(cx) && !cx.data.has_failed).then(|| self.without.clone())
    }

    /// Requests an audit if a member has gone offline. Most return sooner than that begins.
    fn follow_outages(&mut self, cx: &Context) {
        let offline = cx.offline_storage_peers();
        self.without.retain(|id| offline.contains(id));
        self.gaps.follow(cx);
        match &mut self.walk {
            Some(walk) => {
                walk.without.retain(|id| offline.contains(id));
                walk.gaps.follow(cx);
            }
            None if self.gaps.is_awaited(cx) => self.requested = Some(cx.now.time),
            None if offline.len() > self.without.len() && has_files(cx) => {
                // Beside a full board, the offline one may have the only replica of many files.
                let delay_max = match cx.data.without_room.is_empty() {
                    true => OUTAGE_DELAY,
                    false => DELAY,
                };
                let soon = cx.now.time + (cx.grace_time() / 10).clamp(PAUSE, delay_max);
                self.requested = Some(self.requested.map_or(soon, |at| at.min(soon)));
            }
            None => {}
        }
    }

    pub(super) fn accept(&mut self, cx: &mut Context) {
        if self.lost.unaccepted() > 0 {
            self.lost.is_accepted = true;
            self.save(cx);
        }
    }

    pub(super) fn on_page(&mut self, result: Result<Loaded, StoreError>) {
        let Some(walk) = &mut self.walk else { return };
        walk.is_loading = false;
        let Ok(Loaded::Page { items, next }) = result else {
            walk.is_incomplete = true;
            return;
        };
        walk.letter += usize::from(next.is_none());
        walk.after = next.or_else(|| LETTERS.get(walk.letter).map(|it| key::before(it)));
        for Item { key, record } in items {
            let object = record
                .value
                .as_ref()
                .and_then(|it| history::object_of(&key, it));
            walk.is_incomplete |= object.is_none() && record.value.is_some();
            if let (Some(name), Some(_)) = (key::rest(&key, key::OBJECTS), &record.value) {
                walk.gaps.note_file(name);
            }
            let is_old = (record.value.as_ref()).is_some_and(|it| history::is_unnumbered(&key, it));
            let mut start = 0_u64;
            for part in object.iter().flatten().flat_map(|it| it.content.parts()) {
                walk.parts.push_back(Rest {
                    file: (key.clone(), record.version),
                    is_old,
                    part: *part,
                    start,
                    offset: 0,
                });
                start = start.saturating_add(part.size);
            }
        }
    }

    /// Evaluates the lookup that has ended, and starts the next round for the missing blocks.
    fn next_round(&mut self, cx: &mut Context, walk: &mut Walk) {
        let lookup = std::mem::take(&mut self.lookup);
        let mut rows = lookup.answers.iter();
        let (view, everyone) = (cx.view(), cx.storage_member_ids());
        for block in std::mem::take(&mut walk.blocks) {
            let answers = rows.next().map_or(&[][..], Vec::as_slice);
            let records = (walk.round == Round::Everyone)
                .then(|| rows.next())
                .flatten();
            let versions = records
                .into_iter()
                .flatten()
                .filter_map(|it| it.1.version());
            let replicas = Vec::from_iter(view.iter().flat_map(|it| it.target(&block.key.point())));
            let is_missing_here = !cx.data.without_room.contains(&cx.me)
                && replicas.contains(&cx.me)
                && answers.contains(&(cx.me, Answer::Nothing));
            if answers.iter().any(|(_, it)| it.version().is_some()) {
                walk.lacks_blocks |= is_missing_here;
            } else if walk.round == Round::Local {
                self.lookup.add(cx, &block.key, &replicas);
                walk.blocks.push(block);
            } else if walk.round == Round::Replicas {
                self.lookup.add(cx, &block.key, &everyone);
                self.lookup.add(cx, &block.file.0, &everyone);
                walk.blocks.push(block);
            } else if versions.max() == Some(block.file.1) {
                let is_unknown = answers.iter().any(|(_, it)| *it == Answer::Unknown);
                let name = &match history::entry_name(&block.file.0) {
                    Some((_, id)) if walk.listed.contains(&id) => continue,
                    Some((name, id)) => format!("{name} (version {id})"),
                    None => block.file.0.as_str()[key::OBJECTS.len()..].to_owned(),
                };
                walk.gaps.add(name, block.extent);
                walk.is_incomplete |= is_unknown;
                match !is_unknown || self.lost.has(name) {
                    true if block.is_old => {}
                    true => walk.add_loss(name, &block),
                    false => {
                        walk.lacks_blocks |= is_missing_here;
                        walk.add_offline(name, &block);
                    }
                }
            }
        }
        walk.round = match walk.round {
            Round::Local => Round::Replicas,
            _ => Round::Everyone,
        };
    }

    fn look_up_next_blocks(&mut self, cx: &mut Context, walk: &mut Walk) {
        walk.round = Round::Local;
        while walk.blocks.len() < KEYS_MAX
            && let Some(rest) = walk.parts.front_mut()
        {
            let end = rest.part.size.min(rest.offset + BLOCK_BYTES as u64);
            if rest.offset == end {
                walk.parts.pop_front();
                continue;
            }
            let key = key::block(rest.part.extent, (rest.offset / BLOCK_BYTES as u64) as u32);
            self.lookup.add(cx, &key, &[cx.me]);
            walk.blocks.push(Block {
                key,
                extent: rest.part.extent,
                file: rest.file.clone(),
                is_old: rest.is_old,
                range: rest.start.saturating_add(rest.offset)..rest.start.saturating_add(end),
            });
            rest.offset = end;
        }
    }

    fn save(&self, cx: &mut Context) {
        let bytes = postcard::to_vec(&self.lost).expect("the list can be serialized");
        let batch = Batch::meta(META_LOST_FILES, Some(bytes.into()));
        cx.store(batch, StorePurpose::Data(DataStore::LostFiles));
    }
}

impl Walk {
    fn add_offline(&mut self, name: &str, block: &Block) {
        if self.last_offline.replace(block.file.1) != Some(block.file.1) {
            self.offline.count += 1;
            // The damaged files need room too.
            if self.list_bytes < LIST_BYTES_MAX / 2 {
                self.list_bytes += name.len();
                self.listed.insert(VersionId::of(block.file.1));
                self.offline.files.push(DamagedFile {
                    name: name.to_owned(),
                    lost: Vec::new(),
                });
            }
        }
    }

    fn add_loss(&mut self, name: &str, block: &Block) {
        if self.last_damaged.replace(block.file.0.clone()).as_ref() != Some(&block.file.0) {
            self.found.count += 1;
            if self.list_bytes < LIST_BYTES_MAX {
                self.list_bytes += name.len();
                if key::object_name(&block.file.0).is_some() {
                    self.listed.insert(VersionId::of(block.file.1));
                }
                let (name, lost) = (name.to_owned(), Vec::new());
                self.found.files.push(DamagedFile { name, lost });
            }
        }
        let Some(file) = self.found.files.last_mut().filter(|it| it.name == name) else {
            return;
        };
        let is_full = file.lost.len() == RANGES_MAX;
        match file.lost.last_mut() {
            Some(last) if is_full || last.end == block.range.start => last.end = block.range.end,
            _ => {
                self.list_bytes += RANGE_BYTES;
                file.lost.push(block.range.clone());
            }
        }
    }
}

impl Integrity {
    /// Handles a stored record or block of a file, which may replace or repair a damaged one.
    pub(in crate::board) fn on_file_item(&mut self, cx: &mut Context) {
        if self.audit.requested.is_none() {
            self.audit.repeat_if_unsettled(cx);
            if self.audit.requested.is_some() {
                self.advance(cx);
            }
        }
    }

    pub(super) fn advance_audit(&mut self, cx: &mut Context) {
        let now = cx.now.time;
        self.audit.follow_outages(cx);
        while let Some(mut walk) = self.audit.walk.take().or_else(|| self.begin_audit(cx)) {
            let audit = &mut self.audit;
            walk.not_before.take_if(|at| *at <= now);
            if walk.is_loading || !audit.lookup.is_done(now) || walk.not_before.is_some() {
                audit.walk = Some(walk);
                return;
            } else if !walk.blocks.is_empty() {
                audit.next_round(cx, &mut walk);
                let is_paced = cx.pace.has_clients(now)
                    && !self.ledger.scrub.is_urgent
                    && !audit.gaps.is_awaited(cx);
                walk.not_before = (is_paced && !walk.parts.is_empty()).then_some(now + PAUSE);
            } else if !walk.parts.is_empty() {
                audit.look_up_next_blocks(cx, &mut walk);
            } else if let Some(after) = walk.after.take() {
                walk.is_loading = true;
                let load = Load::Page {
                    after: Some(after),
                    prefix: LETTERS[walk.letter].to_owned(),
                    which: ItemFilter::Own,
                    items_max: limit::PAGE_ITEMS_MAX,
                    bytes_max: limit::PAGE_BYTES_MAX,
                };
                cx.load(load, LoadPurpose::Data(DataLoad::Files));
            } else {
                self.end_audit(cx, walk);
                continue;
            }
            self.audit.walk = Some(walk);
        }
    }

    fn begin_audit(&mut self, cx: &Context) -> Option<Walk> {
        let are_blocks_moving = self.kept.is_busy() || cx.data.is_taking_blocks;
        self.audit
            .requested
            .take_if(|at| *at <= cx.now.time && !are_blocks_moving)?;
        let has_records = has_files(cx);
        Some(Walk {
            without: Vec::from_iter(
                cx.offline_storage_peers()
                    .into_iter()
                    .filter(|_| has_records),
            ),
            gaps: Gaps::new(cx),
            after: has_records.then(|| key::before(key::OBJECTS)),
            follows_scrub: self.ledger.scrub.awaits_audit,
            is_incomplete: cx.files.is_raised && !has_records,
            ..Walk::default()
        })
    }

    fn end_audit(&mut self, cx: &mut Context, mut walk: Walk) {
        let audit = &mut self.audit;
        audit.is_incomplete = walk.is_incomplete;
        (audit.without, audit.offline) = (walk.without, walk.offline);
        audit.gaps = walk.gaps;
        // A board that was catching up does not announce when it has finished.
        let may_change = cx.offline_storage_peers().is_empty()
            || (audit.offline.count > 0 && !cx.online_storage_peers().is_empty());
        match walk.is_incomplete && may_change && is_member(cx) {
            true => {
                let delay = Backoff::new(DELAY, HOUR).after(audit.retries);
                audit.retries = audit.retries.saturating_add(1);
                audit.requested.get_or_insert(cx.now.time + delay);
            }
            false => audit.retries = 0,
        }
        audit.lacks_blocks &= walk.lacks_blocks || walk.is_incomplete || audit.requested.is_some();
        let (old, new) = (&audit.lost, &mut walk.found);
        new.files.sort_by(|one, other| one.name.cmp(&other.name));
        let is_known = new.count <= old.count && new.files.iter().all(|it| old.has(&it.name));
        new.is_accepted = old.is_accepted && is_known && new.count > 0;
        if new != old && !(walk.is_incomplete && is_known) {
            audit.lost = walk.found;
            audit.save(cx);
        }
        audit.follow_outages(cx);
        let position = &mut self.ledger.scrub;
        if walk.follows_scrub && position.awaits_audit {
            position.is_urgent = false;
            if !walk.is_incomplete {
                position.awaits_audit = false;
                position.verified_ms = Some(cx.now.wall.0);
                position.verified_hours = self.ledger.hours;
            }
            self.save(cx);
        }
    }
}
