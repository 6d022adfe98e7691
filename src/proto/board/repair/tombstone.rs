//! Collecting tombstones: a removed key leaves one on each copy, and one day these go too.
//!
//! A tombstone may go when nothing older can come back from anywhere: every board of the roster
//! that keeps copies, absent ones included, holds this tombstone or nothing under the key, all
//! copies of the key among them; and again so after the collection age, so that nothing older was
//! on its way. The owner of the key asks ([`RangePage::Tombstones`]), waits, asks again and tells
//! all ([`RangePage::Collect`]). Any change of those boards' roster and any of them that goes down
//! meanwhile begins it anew, so with one absent nothing is collected.
//!
//! In mode `partial`, where no board knows the whole roster, the owner asks its neighbourhood.
//! Copies and hints of a key lie no further from it than that (`View::substitutes`), and boards
//! that end up further away give up what they still hold (`bucket/stray.rs`). A board that is
//! pushed out of the neighbourhood while it is absent is given up after the grace time, so the
//! collection age is no shorter than that there.
//!
//! A copy that misses the last message keeps its tombstone, offers it to the others when they are
//! next compared, and it is collected again: untidy, never wrong. A board that was given up and
//! returns must not offer what it held (`member`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::*;
use roundel_base::id::Id;
use roundel_base::item::{Head, Key};
use roundel_base::limit;
use roundel_base::store::{Batch, Change, Load, Loaded, StoreError, Which};
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_wire::peer::{Agreement, Message, RangePage};

/// Tombstones of one question: their list fits a frame.
const PAGE_ITEMS: usize = 512;
/// Tombstones are looked at no more often than this.
const LOOK_INTERVAL: Duration = Duration::from_secs(8);
/// A question that nobody has answered for so long is given up.
const ANSWER_TIME: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Question {
    items: Vec<(Key, Version)>,
    /// Boards that have not answered.
    waiting: BTreeSet<Id>,
    /// Positions that some board holds something else under.
    held: BTreeSet<u32>,
    asked: Time,
}

/// Collection on one board.
#[derive(Debug, Default)]
pub(in crate::board) struct Collect {
    /// The roster all that is below was asked over.
    agreed: Agreement,
    /// Tombstones that every board confirmed, and when first.
    confirmed: BTreeMap<Key, (Version, Time)>,
    question: Option<(u64, Question)>,
    /// Where the next page of tombstones begins.
    after: Option<Key>,
    loading: bool,
    looked: Option<Time>,
}

impl Repair {
    /// A board went down or the roster changed: what was confirmed is not any longer.
    pub(in crate::board) fn collect_anew(&mut self) {
        self.collect = Collect::default();
    }

    /// Asks about the next tombstones, when the roster is settled and everybody is there.
    pub(in crate::board) fn collect_round(&mut self, cx: &mut Context) {
        let digest = cx.roster_digest();
        if self.collect.agreed != digest || !cx.absent_holders().is_empty() {
            self.collect_anew();
            self.collect.agreed = digest;
        }
        let late =
            |(_, question): &(u64, Question)| cx.now.time.since(question.asked) >= ANSWER_TIME;
        self.collect.question.take_if(|question| late(question));
        let early = self
            .collect
            .looked
            .is_some_and(|at| cx.now.time.since(at) < LOOK_INTERVAL);
        let busy = self.collect.question.is_some() || self.collect.loading || early;
        if busy || !cx.absent_holders().is_empty() || !self.is_settled_member(cx) {
            return;
        }
        self.collect.looked = Some(cx.now.time);
        cx.load(Load::Tree, LoadPurpose::TombstoneCount);
        self.collect.loading = true;
    }

    fn is_settled_member(&self, cx: &Context) -> bool {
        cx.phase == Phase::Joined && !cx.is_behind() && !self.handover.is_busy()
    }

    /// How many tombstones there are: with none there is nothing to read.
    pub(in crate::board) fn tombstones_counted(
        &mut self,
        cx: &mut Context,
        result: Result<Loaded, StoreError>,
    ) {
        self.collect.loading = false;
        if let Ok(Loaded::Tree { tombstones, .. }) = result
            && tombstones > 0
        {
            let load = Load::Heads {
                after: self.collect.after.take(),
                prefix: String::new(),
                which: Which::Tombstones,
                items_max: PAGE_ITEMS,
                whole_max: 0,
            };
            cx.load(load, LoadPurpose::TombstonePage);
            self.collect.loading = true;
        }
    }

    /// A page of tombstones: those this board owns are asked about.
    pub(in crate::board) fn tombstones_loaded(
        &mut self,
        cx: &mut Context,
        result: Result<Loaded, StoreError>,
    ) {
        self.collect.loading = false;
        let Ok(Loaded::Heads { heads, next }) = result else {
            return;
        };
        self.collect.after = next;
        let Some(view) = cx
            .view()
            .filter(|view| view.digest() == self.collect.agreed)
        else {
            return;
        };
        let age = self.collection_age(cx);
        let due = |key: &Key, version: &Version| match self.collect.confirmed.get(key) {
            Some((held, since)) => held != version || cx.now.time.since(*since) >= age,
            None => self.collect.confirmed.len() < limit::COLLECTED_MAX,
        };
        let mine = |(key, head): &(Key, Head)| {
            let owner = view.target(&key.point()).first().copied();
            head.size.is_none() && owner == Some(cx.me)
        };
        let items: Vec<(Key, Version)> = heads
            .into_iter()
            .filter(mine)
            .map(|(key, head)| (key, head.version))
            .filter(|(key, version)| due(key, version))
            .collect();
        if items.is_empty() {
            return;
        }
        let operation = cx.out.draw();
        let others = cx.present_holders();
        let question = Question {
            items: items.clone(),
            waiting: others.iter().copied().collect(),
            held: BTreeSet::new(),
            asked: cx.now.time,
        };
        self.collect.question = Some((operation, question));
        let points: Vec<Id> = items.iter().map(|(key, _)| key.point()).collect();
        let message = Message::RangePage(RangePage::Tombstones {
            operation,
            agreement: view.agreement(&points),
            items,
        });
        for other in others {
            cx.send(&other, &message);
        }
        self.settle_question(cx);
    }

    /// Another board holds something else at these positions. False: no question of this kind.
    pub(in crate::board) fn tombstones_answered(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        held: Option<&[u32]>,
    ) -> bool {
        let Some((asked, question)) = self.collect.question.as_mut() else {
            return false;
        };
        if *asked != operation {
            return false;
        }
        match held {
            Some(held) if question.waiting.remove(&from) => question.held.extend(held),
            Some(_) => {}
            None => self.collect.question = None,
        }
        self.settle_question(cx);
        true
    }

    /// Everybody has answered: what is old enough goes, the rest waits.
    fn settle_question(&mut self, cx: &mut Context) {
        let answered = |(_, question): &mut (u64, Question)| question.waiting.is_empty();
        let Some((_, question)) = self.collect.question.take_if(|q| answered(q)) else {
            return;
        };
        // A board may have gone offline while a slow card was loading the question's page.
        if self.collect.agreed != cx.roster_digest() || !cx.absent_holders().is_empty() {
            return;
        }
        let age = self.collection_age(cx);
        let mut ripe = Vec::new();
        for (position, (key, version)) in question.items.into_iter().enumerate() {
            if question.held.contains(&(position as u32)) {
                self.collect.confirmed.remove(&key);
                continue;
            }
            match self.collect.confirmed.get(&key) {
                Some((held, since)) if *held == version => {
                    if cx.now.time.since(*since) >= age {
                        self.collect.confirmed.remove(&key);
                        ripe.push((key, version));
                    }
                }
                _ => {
                    self.collect.confirmed.insert(key, (version, cx.now.time));
                }
            }
        }
        if ripe.is_empty() {
            return;
        }
        let message = Message::RangePage(RangePage::Collect {
            agreement: cx.agreement(ripe.iter().map(|(key, _)| key)),
            items: ripe.clone(),
        });
        for other in cx.present_holders() {
            cx.send(&other, &message);
        }
        self.drop_tombstones(cx, ripe);
    }

    /// How long tombstones must have been confirmed.
    fn collection_age(&self, cx: &Context) -> Duration {
        let age = cx.settings.tombstone_age;
        match cx.is_partial() {
            true => age.max(cx.settings.grace_time),
            false => age,
        }
    }

    /// The owner of these keys says that their tombstones may go.
    pub(in crate::board) fn collect_told(
        &mut self,
        cx: &mut Context,
        from: &Id,
        agreement: Agreement,
        items: Vec<(Key, Version)>,
    ) {
        if !cx.may_confirm(agreement, &items) {
            return;
        }
        let Some(mine) = cx.view() else {
            return;
        };
        let owned = |key: &Key| mine.target(&key.point()).first() == Some(from);
        let items = items.into_iter().filter(|(key, _)| owned(key)).collect();
        self.drop_tombstones(cx, items);
    }

    fn drop_tombstones(&mut self, cx: &mut Context, items: Vec<(Key, Version)>) {
        if items.is_empty() {
            return;
        }
        cx.counters
            .count_many("tombstones_collected", items.len() as u64);
        let changes = items
            .into_iter()
            .map(|(key, version)| Change::Drop { key, version })
            .collect();
        let batch = Batch {
            changes,
            high_water: None,
            patient: true,
        };
        cx.store(batch, StorePurpose::Collected);
    }
}
