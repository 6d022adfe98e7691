//! When two boards meet again, the later write is not always the right one. For example, one has
//! pruned a pack that a new snapshot on the other still uses.
//!
//! If both boards have written files alone, a file beats its removal.
//!
//! A backup on one board may rely on files that a prune has removed on the other. So a board that
//! has written alone exchanges no records of files until it knows that its peer has not, or has
//! compared both stores. It writes each file that only one of them still has again, with a version
//! above the removal. In a bucket with history that is a new version, as after an undo.
//!
//! A board of three records nothing when it writes with a majority. So the files are also compared
//! when the owner has given the mandate, and when a removed board returns to a ring of one or two.
//! Then only the removals of the side without such a record are undone, unless it has written too.
//!
//! It also keeps both saves of a file if their order is unknown (`conflict`). Each board looks
//! after its own saves, because only it knows exactly which of them it has made alone. A board that
//! may have written with a guessed clock compares even if its peer has not written alone: an
//! interrupted save that only the peer has stored could have the higher timestamp.
//!
//! The comparison only adds records to the local store, so it may be cut short and repeated. No
//! block is missing: the board that still has a file has not freed its blocks.
//!
//! Dropping the tombstone instead would not last, because hints and repairs would deliver it again.

use std::collections::BTreeMap;
use std::time::Duration;

use super::conflict::{Copies, copy_name, has_content, object_of};
use super::{Pair, is_intact};
use crate::board::context::{
    CallPurpose, Context, DataEvent, LoadPurpose, Notice, Phase, Rejoin, StorePurpose,
};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Record};
use roundel_base::limit;
use roundel_base::member::Standing;
use roundel_base::object::history::{Head, VersionId};
use roundel_base::object::{Stored, key};
use roundel_base::pair::MandateCause;
use roundel_base::store::{Batch, Change, ItemFilter, Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_base::version::{Stamp, Version};
use roundel_wire::peer::{RingCall, RingReply};

/// The delay before a step that has failed is repeated.
const RETRY_TIME: Duration = Duration::from_secs(1);

/// A guessed clock resumes from a time at most this long before the power cut.
const GUESS_ERROR_MS_MAX: u64 = 3_600_000;

/// The records of a page, and the key after which more follow.
type Page = (Vec<Item>, Option<Key>);

#[derive(Debug)]
enum Step {
    /// The next page is loaded at this time.
    Due(Time),
    Loading,
    /// The partner is asked for its page. The version is older than its reply.
    Listing(Page, Version),
    /// The files are stored once their report is. The key ends the page.
    Reporting(Vec<Change>, Option<Key>),
    Storing(Option<Key>),
}

/// The side that is known to have written without the other. Its files beat the other's removals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writer {
    Me,
    Partner,
    Both,
}

#[derive(Debug)]
struct Comparison {
    writer: Writer,
    number: u64,
    partner: Id,
    /// Neither store has lost records, so an old file that one of them lacks was removed there.
    are_intact: bool,
    /// See [`Pair::met`].
    met: Stamp,
    copies: Copies,
    after: Key,
    step: Step,
}

/// The comparison in progress.
#[derive(Debug, Default)]
pub(in crate::board) struct Rescue(Option<Comparison>);

fn removed_count(cx: &Context) -> usize {
    cx.roster.as_ref().map_or(0, |it| it.forgotten_count())
}

/// Returns the next member with which a removed board compares its files, if one is left.
fn partner_for_rejoin(cx: &Context) -> Option<Option<(Id, Writer)>> {
    let is_small = cx.files.is_raised && cx.storage_members().nth(2).is_none();
    // A ring that has removed this board counts as having written.
    let writer = match cx.pair.written_without {
        Some(_) => Writer::Both,
        None if is_small && !cx.is_diskless() => Writer::Partner,
        None => return None,
    };
    let (compared, mut linked) = (&cx.pair.compared, cx.linked_peers().into_iter());
    let next =
        linked.find(|id| cx.standing_of(id) == Some(Standing::Member) && !compared.contains(id));
    (next.is_some() || compared.is_empty()).then_some(next.map(|id| (id, writer)))
}

impl Pair {
    /// Returns whether files need a comparison before they are exchanged, and the board for it.
    fn rescue_partner(&self, cx: &Context) -> Option<Option<(Id, Writer)>> {
        // A board that sets its records aside exchanges none.
        if cx.rejoin == Rejoin::Discarding {
            return None;
        } else if cx.is_rejoining() {
            return partner_for_rejoin(cx);
        }
        let other = cx
            .pair
            .written_without
            .filter(|_| cx.pair.compared.is_empty())?;
        if self.peer != Some(other) || !cx.is_linked(&other) {
            return None;
        }
        let Some(theirs) = self.statuses.of(cx, &other) else {
            return Some(None);
        };
        // One comparison at a time, so that each file is written and reported once.
        let is_turn =
            !(theirs.is_guarded && other < cx.me) && self.present_status(cx, other).is_some();
        // With two mandates, a backup may have listed the files and not have written yet.
        let has_two_mandates = theirs.has_mandate && self.stored.mandate.is_some();
        let writer = match theirs.has_written || has_two_mandates {
            true => Writer::Both,
            false if self.may_be_misdated => Writer::Me,
            false if self.stored.mandate?.cause == MandateCause::Owner => Writer::Me,
            false => return None,
        };
        Some(is_turn.then_some((other, writer)))
    }

    pub(super) fn advance_rescue(&mut self, cx: &mut Context) {
        if !std::mem::replace(&mut self.is_rejoining, cx.is_rejoining()) && self.is_rejoining {
            // Before the board knew of its removal, it may have taken its peer for idle.
            (self.rescue.0, cx.pair.compared) = (None, Vec::new());
        } else if cx.is_rejoining() && !cx.pair.compared.is_empty() {
            let compared = cx.pair.compared.clone();
            self.stored.save(cx, None, None);
            cx.pair.compared = compared;
        } else if cx.pair.written_without.is_none() {
            cx.pair.compared.clear();
        }
        let is_guessing = cx.pair.lone.is_some() && !cx.clock.is_set(cx.unguessed_now().wall);
        self.may_be_misdated =
            cx.pair.written_without.is_some() && (self.may_be_misdated || is_guessing);
        let needed = self.rescue_partner(cx);
        match (
            std::mem::replace(&mut cx.pair.is_guarded, needed.is_some()),
            needed,
        ) {
            (false, Some(_)) => {
                (self.sync, self.met) = (None, cx.clock.high_water());
                cx.notify(Notice::HandoffAborted);
            }
            (true, None) => {
                cx.notify(Notice::Restored);
                cx.notify(Notice::HandoffUrgent);
            }
            _ => {}
        }
        let is_ready = |_: &(Id, Writer)| cx.phase == Phase::Joined && !cx.awaits_rollback_check();
        let partner = needed.flatten().filter(is_ready);
        self.rescue
            .0
            .take_if(|it| Some(it.partner) != partner.map(|it| it.0));
        let Some((partner, writer)) = partner else {
            return;
        };
        let Some(theirs) = self.statuses.of(cx, &partner) else {
            return self.statuses.send(cx, &partner);
        };
        // A member that was never alone lacks a removal only because it is behind.
        let was_alone = theirs.has_written || removed_count(cx) > 1;
        if writer == Writer::Partner && !(was_alone && theirs.is_intact) && self.rescue.0.is_none()
        {
            cx.pair.compared.push(partner);
            return cx.notify(Notice::Pair);
        }
        let comparison = self.rescue.0.get_or_insert_with(|| Comparison {
            writer,
            number: cx.out.next_id(),
            partner,
            are_intact: theirs.is_intact && is_intact(cx),
            met: self.met,
            copies: Copies::default(),
            after: key::before(key::OBJECTS),
            step: Step::Due(cx.now.time),
        });
        comparison.advance(cx);
    }
}

impl Comparison {
    fn advance(&mut self, cx: &mut Context) {
        match &mut self.step {
            Step::Due(at) if *at <= cx.now.time => {
                let load = Load::Page {
                    after: Some(self.after.clone()),
                    prefix: key::OBJECTS.to_owned(),
                    which: ItemFilter::Own,
                    items_max: limit::PAGE_ITEMS_MAX,
                    bytes_max: limit::PAGE_BYTES_MAX,
                };
                cx.load(load, LoadPurpose::Rescue(self.number));
                self.step = Step::Loading;
            }
            Step::Reporting(changes, end) => {
                let batch =
                    Batch::new(std::mem::take(changes)).with_high_water(cx.clock.high_water());
                cx.store(batch, StorePurpose::Rescue(self.number));
                self.step = Step::Storing(end.take());
            }
            _ => {}
        }
    }

    fn end_page(&mut self, cx: &mut Context, end: Option<Key>) {
        match end {
            Some(after) => (self.after, self.step) = (after, Step::Due(cx.now.time)),
            None => cx.pair.compared.push(self.partner),
        }
    }

    /// Returns whether a page shows that the other side has written too. That takes a majority,
    /// which the owner has broken up; otherwise such a record was never acknowledged.
    fn has_second_writer(&self, cx: &Context, [mine, theirs]: [&BTreeMap<Key, Record>; 2]) -> bool {
        let removed = removed_count(cx);
        let is_newer = |it: &Record, other: &Record| it.version > other.version;
        match self.writer {
            Writer::Me if removed > 0 => theirs.iter().any(|(key, it)| {
                mine.get(key)
                    .map_or(it.value.is_some(), |other| is_newer(it, other))
            }),
            Writer::Partner if removed > 1 => mine.iter().any(|(key, it)| {
                theirs
                    .get(key)
                    .map_or(it.version.stamp > cx.known_until(), |other| {
                        is_newer(it, other)
                    })
            }),
            _ => false,
        }
    }

    /// Returns the record that brings a file back, if the other store has removed it.
    fn revive(
        &self,
        cx: &Context,
        (kept, other): (&Record, Option<&Record>),
        keeper: Writer,
        drawn: Version,
    ) -> Option<Record> {
        let object = object_of(kept)?;
        let is_removed = match other.map(|it| (it.version, &it.value)) {
            Some((version, None)) => version > kept.version,
            // A client has deleted exactly this version.
            Some((version, Some(value))) => {
                Head::is_lookup(value) && VersionId::of(version) == VersionId::of(kept.version)
            }
            // The tombstone was collected, unless the file is new. A new one is sent afterwards,
            // but a removed board sends none that the other side has written.
            None => {
                let is_withheld = keeper == Writer::Me && !cx.may_offer(&kept.version);
                self.are_intact
                    && self.writer == Writer::Both
                    && (kept.version.stamp <= cx.known_until() || is_withheld)
            }
        };
        let stamp = drawn.stamp.max(other.unwrap_or(kept).version.stamp.next());
        is_removed.then(|| Record {
            version: Version { stamp, ..drawn },
            value: Some(object.to_value()),
        })
    }

    /// Returns whether a record will be replaced by a write that may not have known it.
    fn is_replaced_unseen(
        &self,
        cx: &Context,
        (lost, winner): (&Record, &Record),
        side: Writer,
    ) -> bool {
        let (known, version) = (cx.known_until(), lost.version);
        let is_unseen = match side {
            Writer::Me => version.stamp > known,
            // A ring does not compare its files with those of a board that it has removed.
            _ => {
                cx.is_rejoining()
                    && cx.may_offer(&winner.version)
                    && version.node != cx.me
                    && version.stamp.wall_ms() + GUESS_ERROR_MS_MAX > known.wall_ms()
            }
        };
        is_unseen && winner.version > version && winner.value.is_some()
    }

    /// Returns the records to add for a page, and the number of removed files that come back.
    fn compare(
        &mut self,
        cx: &Context,
        [mine, theirs]: [&BTreeMap<Key, Record>; 2],
        end: Option<&Key>,
        drawn: Version,
    ) -> (Vec<Change>, u64) {
        let (mut changes, mut revived, mut copies) = (Vec::new(), 0, BTreeMap::new());
        let mut add = |key, record| changes.push(Change::Merge(Item { key, record }));
        let is_in_page = |it: &Key| *it > self.after && end.is_none_or(|end| it <= end);
        for (side, one, other) in [(Writer::Me, mine, theirs), (Writer::Partner, theirs, mine)] {
            if ![side, Writer::Both].contains(&self.writer) {
                continue;
            }
            for (key, kept) in one.iter().filter(|it| !is_lock(it.0)) {
                let other = other.get(key);
                if let Some(record) = self.revive(cx, (kept, other), side, drawn) {
                    add(key.clone(), record);
                    revived += 1;
                    continue;
                }
                let Some(winner) = other.filter(|it| self.is_replaced_unseen(cx, (kept, it), side))
                else {
                    continue;
                };
                // A save undoes a removal. One that a comparison has written is counted already.
                revived += u64::from(kept.value.is_none() && winner.version.stamp <= self.met);
                let object = object_of(kept).filter(|it| !has_content(winner, it));
                let Some((object, name)) = object.zip(key::object_name(key)) else {
                    continue;
                };
                // No file is replaced: either the page shows that the name is free, or the name
                // derives from a new version. A repeated comparison finds its earlier copy.
                let usual =
                    copy_name(&name, kept.version).filter(|it| is_in_page(&key::object(it)));
                let Some(copy) = usual.or_else(|| copy_name(&name, drawn)) else {
                    continue;
                };
                let copy_key = key::object(&copy);
                let mut earlier = [mine, theirs].into_iter().flat_map(|it| it.get(&copy_key));
                if earlier.all(|it| it.value.is_none()) {
                    let (version, value) = (drawn, Some(object.to_value()));
                    add(copy_key, Record { version, value });
                }
                copies.insert(key, copy);
            }
        }
        (copies.iter()).for_each(|(key, copy)| self.copies.count(key, copy));
        (changes, revived)
    }
}

/// Returns whether a file is a lock of restic, which would block its repository if it came back.
fn is_lock(key: &Key) -> bool {
    let name = key.as_str().rsplit_once("/locks/").map(|it| it.1);
    name.is_some_and(|it| it.len() == 64 && it.bytes().all(|it| it.is_ascii_hexdigit()))
}

impl Rescue {
    /// Takes the step of a running comparison, which then repeats its page unless it is told more.
    fn take_step(&mut self, cx: &Context, number: u64) -> Option<(&mut Comparison, Step)> {
        let comparison = self.0.as_mut().filter(|it| it.number == number)?;
        let step = std::mem::replace(&mut comparison.step, Step::Due(cx.now.time + RETRY_TIME));
        Some((comparison, step))
    }

    pub(in crate::board) fn on_loaded(
        &mut self,
        cx: &mut Context,
        number: u64,
        result: Result<Loaded, StoreError>,
    ) {
        if let (Some((it, _)), Ok(Loaded::Page { items, next })) =
            (self.take_step(cx, number), result)
        {
            it.step = Step::Listing((items, next), cx.next_version());
            let call = RingCall::List {
                prefix: key::OBJECTS.to_owned(),
                after: Some(it.after.clone()),
                limit: limit::PAGE_ITEMS_MAX as u32,
            };
            cx.call(&it.partner, call, CallPurpose::Rescue(number));
        }
    }

    pub(in crate::board) fn on_listed(
        &mut self,
        cx: &mut Context,
        number: u64,
        reply: Option<RingReply>,
    ) {
        let (
            Some((it, Step::Listing((mine, next), drawn))),
            Some(RingReply::Items { items, more }),
        ) = (self.take_step(cx, number), reply)
        else {
            return;
        };
        let last = items.last().filter(|_| more).map(|it| it.key.clone());
        let end = next.into_iter().chain(last).min();
        let [mine, theirs] = [mine, items].map(|page| {
            let within = page
                .into_iter()
                .filter(|it| end.as_ref().is_none_or(|end| it.key <= *end));
            BTreeMap::from_iter(within.map(|it| (it.key, it.record)))
        });
        if it.has_second_writer(cx, [&mine, &theirs]) {
            (it.writer, it.copies) = (Writer::Both, Copies::default());
            it.end_page(cx, Some(key::before(key::OBJECTS)));
            return cx.notify(Notice::Pair);
        }
        let (changes, revived) = it.compare(cx, [&mine, &theirs], end.as_ref(), drawn);
        if revived > 0 {
            cx.notify(Notice::Data(DataEvent::Revived(revived)));
        }
        // Until the last page is stored, a repeated comparison finds the same conflicts.
        let has_copies = end.is_none() && it.copies.report(cx);
        if changes.is_empty() && revived == 0 && !has_copies {
            it.end_page(cx, end);
        } else {
            it.step = Step::Reporting(changes, end);
        }
        cx.notify(Notice::Pair);
    }

    pub(in crate::board) fn on_stored(&mut self, cx: &mut Context, number: u64, is_durable: bool) {
        if let (Some((it, Step::Storing(end))), true) = (self.take_step(cx, number), is_durable) {
            it.end_page(cx, end);
            cx.notify(Notice::Pair);
        }
    }
}
