//! One handoff pass over the local items. Page by page, each item is classified and offered. A
//! displaced item is dropped once it is safe on its replicas.

use std::collections::BTreeMap;

use super::*;
use roundel_base::call::EVERY_ITEM;

impl Repair {
    pub(super) fn begin_pass(&mut self, cx: &mut Context, view: Arc<View>) {
        let survey = std::mem::take(&mut self.handoff.survey) || !view.is_comparable();
        let holds_all = survey && self.holds_all(cx, &view);
        let survey = survey && !holds_all;
        let mut targets = BTreeMap::new();
        let not_compared = std::mem::take(&mut self.handoff.not_compared);
        if view.is_comparable() {
            for peer in not_compared.keys() {
                targets.insert(*peer, OfferScope::Differing(Difference::default()));
            }
            for (peer, difference) in std::mem::take(&mut self.handoff.differing) {
                targets.insert(peer, OfferScope::Differing(difference));
            }
        } else {
            let lagging = self.handoff.lagging.iter().copied();
            let all = lagging.chain(self.handoff.differing.keys().copied());
            let online = all.filter(|id| cx.is_online(id));
            targets.extend(online.map(|id| (id, OfferScope::All)));
            self.handoff.differing.clear();
        }
        // A board that lags again during this pass is handled by the next one.
        let lagging = &mut self.handoff.lagging;
        lagging.retain(|id| !targets.contains_key(id));
        let compared = std::mem::take(&mut self.handoff.compared);
        let complete = match view.is_comparable() {
            true => compared,
            false => targets.keys().copied().collect(),
        };
        let other_view = not_compared.values().any(|w| *w == CompareError::OtherView);
        self.handoff.pass = Some(Pass {
            view,
            after: None,
            more: true,
            survey,
            holds_all,
            targets,
            complete,
            failed: not_compared.into_keys().collect(),
            other_view,
            refusing: BTreeSet::new(),
            page: Vec::new(),
            offers: BTreeMap::new(),
            is_long: false,
            has_overflow: false,
            reoffer: (None, 0),
            queue: VecDeque::new(),
            pushes: BTreeMap::new(),
            displaced_left: 0,
            blocks_left: 0,
            under_replicated: Lacking::default(),
            started: cx.now.time,
            last_progress: cx.now.time,
        });
        cx.rearm(cx.now.time + STALL_TIME, Timer::Handoff);
        if survey {
            self.handoff.new_hints = 0;
            self.publish_pending(cx);
        }
        self.load_handoff_page(cx, None);
    }

    /// Returns whether every board is a replica of every key, so that no local item is displaced.
    fn holds_all(&self, cx: &Context, view: &View) -> bool {
        let boards = view.new_boards();
        let replicas = cx
            .roster
            .as_ref()
            .map_or(0, |it| usize::from(it.cluster().copies));
        view.is_comparable()
            && boards.len() <= replicas
            && boards.contains(&cx.me)
            && !cx.is_rejoining()
    }

    /// Returns the cells that the pass covers, or `None` if it covers every item.
    fn pass_cells(&self) -> Option<CellSet> {
        let pass = self.handoff.pass.as_ref().filter(|pass| !pass.survey)?;
        let mut all = CellSet::empty();
        for scope in pass.targets.values() {
            match scope {
                OfferScope::Differing(it) if !it.has_all_blocks => all.extend(&it.cells),
                _ => return None,
            }
        }
        Some(all)
    }

    /// Aborts the pass. Its targets remain marked as lagging.
    pub(in crate::board) fn abandon_pass(&mut self) {
        if let Some(pass) = self.handoff.pass.take() {
            self.handoff.lagging.extend(pass.targets.into_keys());
            self.handoff.survey |= pass.survey || pass.holds_all;
        }
    }

    /// Returns the first key range from `first` on in which the pass has something to offer.
    fn next_range(&self, cx: &Context, first: KeyRange) -> Option<KeyRange> {
        let pass = self.handoff.pass.as_ref()?;
        let is_wanted = |range: &KeyRange| {
            let mut targets = pass
                .targets
                .iter()
                .filter(|(id, _)| !pass.failed.contains(id));
            targets.any(|(id, scope)| match scope {
                _ if range.has_blocks() && cx.data.without_room.contains(id) => false,
                OfferScope::All => true,
                OfferScope::Differing(difference) => difference.touches(*range),
            })
        };
        KeyRange::all().find(|range| *range >= first && (pass.survey || is_wanted(range)))
    }

    /// Loads the next page that may have something to offer, or ends the pass.
    fn load_handoff_page(&mut self, cx: &mut Context, after: Option<Key>) {
        let current = after.as_ref().map_or(KeyRange(0), KeyRange::of);
        let after = match self.next_range(cx, current) {
            None => return self.end_pass(cx),
            Some(range) if range == current => after,
            Some(range) => range.after(),
        };
        let which = self.pass_cells().map_or(ItemFilter::All, ItemFilter::Cells);
        let load = Load::Heads {
            after,
            prefix: String::new(),
            which,
            items_max: PAGE_ITEMS,
            whole_max: INLINE_BYTES_MAX,
        };
        cx.load(load, LoadPurpose::HandoffPage);
    }

    pub(in crate::board) fn on_handoff_page(
        &mut self,
        cx: &mut Context,
        result: Result<Loaded, StoreError>,
    ) {
        let Ok(Loaded::Heads { heads, next }) = result else {
            self.on_pass_load_failed(cx);
            return;
        };
        let digest = cx.placement_digest();
        let stale = self
            .handoff
            .pass
            .as_ref()
            .is_some_and(|p| p.view.digest() != digest);
        if stale {
            self.abandon_pass();
            self.handoff.wanted = true;
            cx.rearm(cx.now.time + DEBOUNCE_TIME, Timer::Handoff);
            return;
        }
        let Some(mut pass) = self.handoff.pass.take() else {
            return;
        };
        pass.last_progress = cx.now.time;
        pass.more = next.is_some();
        pass.after = next;
        pass.is_long |= pass.more;
        pass.reoffer = (None, 0);
        pass.page = heads
            .into_iter()
            .map(|(key, head)| self.classify_item(cx, &mut pass, key, head))
            .collect();
        self.handoff.pass = Some(pass);
        self.offer_page(cx);
        self.advance_pass(cx);
    }

    /// Aborts the pass after a store error and schedules another.
    pub(super) fn on_pass_load_failed(&mut self, cx: &mut Context) {
        self.abandon_pass();
        self.handoff.wanted = true;
        cx.rearm(cx.now.time + STALL_TIME, Timer::Handoff);
    }

    /// Decides which boards an item is offered to.
    fn classify_item(&self, cx: &Context, pass: &mut Pass, key: Key, head: Head) -> OfferedItem {
        // A removed board cannot tell which of its removals it made while it still was a member.
        let is_withheld = head.size.is_none() && cx.is_rejoining();
        if is_withheld || !cx.may_offer(&head.version) {
            return OfferedItem::new(key, head);
        }
        let replicas = pass.view.target(&key.point());
        // An item whose replicas are unknown stays until it is resolved as a stray.
        let reached = pass.view.reaches(&key.point());
        let displaced = reached && !replicas.contains(&cx.me);
        pass.displaced_left += u64::from(!reached);
        let online = |id: &Id| cx.is_online(id);
        let complete = replicas
            .iter()
            .all(|id| online(id) && !pass.failed.contains(id));
        if !complete && head.size.is_some() {
            pass.under_replicated.items += 1;
            pass.under_replicated.keys += u64::from(!key.is_own());
        }
        let count = replicas.len();
        let mut unconfirmed: BTreeSet<Id> =
            replicas.into_iter().filter(|id| *id != cx.me).collect();
        let overflow = match is_block(&key) && (displaced || pass.survey) {
            true => overflow_of(cx, &pass.view, &key),
            false => VecDeque::new(),
        };
        if !reached || (!displaced && cx.data.withholds_blocks && is_block(&key)) {
            unconfirmed.clear();
        } else if !displaced {
            // A replica without room is asked only to learn whether the next board needs the block.
            unconfirmed.retain(|id| match cx.lacks_room_for(id, &key) {
                true => !overflow.is_empty(),
                false => pass.targets.get(id).is_some_and(|s| s.covers(&key)),
            });
        } else {
            unconfirmed.retain(|id| !self.handoff.is_equal_at(id, &key));
        }
        OfferedItem {
            displaced,
            stray: !reached,
            replicas: count,
            unconfirmed,
            overflow,
            ..OfferedItem::new(key, head)
        }
    }

    pub(super) fn end_page(&mut self, cx: &mut Context) {
        let standing = cx.standing_of(&cx.me);
        let (is_rejoining, unconfirmed_max) = (cx.is_rejoining(), cx.unconfirmed_max());
        let Some(pass) = self.handoff.pass.as_mut() else {
            return;
        };
        let may_drop =
            pass.view.is_settled() && standing == Some(Standing::Member) && !is_rejoining;
        let page = std::mem::take(&mut pass.page);
        let newest_ms = cx.clock.high_water().wall_ms();
        let is_old = |offered: &OfferedItem| {
            let age_ms = newest_ms.saturating_sub(offered.head.version.stamp.wall_ms());
            age_ms >= limit::HINT_AGE_MAX.as_millis() as u64
        };
        let is_leaving = standing == Some(Standing::Leaving);
        let displaced = page.iter().filter(|offered| offered.displaced);
        let (confirmed, mut left): (Vec<&OfferedItem>, Vec<&OfferedItem>) =
            displaced.partition(|offered| match is_rejoining {
                // It drops nothing: its records are set aside, and its blocks stay.
                true => offered.unconfirmed.len() <= unconfirmed_max,
                false if is_leaving => offered.is_handed_off(),
                false => offered.may_drop(may_drop && is_old(offered)),
            });
        // A block for which too few replicas have room stays here until one reports room.
        let is_stuck = |offered: &&OfferedItem| offered.unconfirmed.is_empty();
        if is_leaving && left.iter().any(is_stuck) {
            cx.expire_leave();
        }
        left.retain(|offered| is_leaving || !is_stuck(offered));
        pass.displaced_left += left.len() as u64;
        pass.blocks_left += left.iter().filter(|it| is_block(&it.key)).count() as u64;
        if is_leaving {
            self.handoff.transferred += confirmed.len() as u64;
        }
        let strays = page.iter().filter(|offered| offered.stray && may_drop);
        let strays: Vec<(Key, Version)> = strays
            .map(|offered| (offered.key.clone(), offered.head.version))
            .collect();
        // This board is no replica, and all replicas have confirmed the item as durable, or a write
        // quorum has for an old hint. For a block, as many boards before this one have.
        let changes: Vec<Change> = confirmed
            .iter()
            .filter(|_| may_drop)
            .map(|offered| Change::Drop {
                key: offered.key.clone(),
                version: offered.head.version,
            })
            .collect();
        cx.notify(Notice::Strays(strays));
        drop_items(cx, changes);
        self.next_page(cx);
    }

    pub(in crate::board) fn on_items_dropped(
        &mut self,
        cx: &mut Context,
        stored: bool,
        count: usize,
    ) {
        if stored {
            cx.counters.count_many("items_dropped", count as u64);
        } else {
            // The items may or may not have been dropped, so another pass checks.
            self.handoff.wanted = true;
            self.handoff.survey = true;
            if self.handoff.pass.is_none() && !cx.is_armed(Timer::Handoff) {
                cx.rearm(cx.now.time + STALL_TIME, Timer::Handoff);
            }
        }
    }

    pub(super) fn next_page(&mut self, cx: &mut Context) {
        let Some(pass) = self.handoff.pass.as_mut() else {
            return;
        };
        if pass.more {
            let after = pass.after.clone();
            self.load_handoff_page(cx, after);
        } else {
            self.end_pass(cx);
        }
    }

    /// Returns the delay before the next pass, and updates the backoff.
    pub(super) fn next_pass_delay(
        &mut self,
        cx: &mut Context,
        other_view: bool,
        undone: bool,
    ) -> Duration {
        if other_view {
            let doublings = self.handoff.differing_views.min(OTHER_VIEW_DOUBLINGS_MAX);
            self.handoff.differing_views += 1;
            let wait_ms = (OTHER_VIEW_TIME * (1 << doublings)).as_millis() as u64;
            return cx.jitter_ms(wait_ms * 3 / 4, wait_ms * 5 / 4);
        }
        self.handoff.differing_views = 0;
        if cx.is_leaving() {
            RETRY_TIME
        } else if undone {
            // Back off from a board that is online but refuses.
            self.handoff.failed_passes = (self.handoff.failed_passes + 1).min(FAILED_PASSES_MAX);
            RETRY_TIME * (1 << (self.handoff.failed_passes - 1))
        } else {
            DEBOUNCE_TIME
        }
    }

    /// Updates the counts of displaced and under-replicated items from a finished pass.
    fn update_stats(&mut self, cx: &mut Context, pass: &Pass) {
        if pass.survey {
            self.handoff.displaced_left = pass.displaced_left;
            self.handoff.blocks_left = pass.blocks_left;
            self.handoff.under_replicated = pass.under_replicated;
        }
        if pass.holds_all {
            // Only replicas count: no pass is repeated for a failed link to a removed board.
            let is_complete =
                |id: &Id| *id == cx.me || (cx.is_online(id) && !pass.failed.contains(id));
            let all_complete = pass.view.new_boards().iter().all(is_complete);
            (self.handoff.displaced_left, self.handoff.blocks_left) = (0, 0);
            self.handoff.new_hints = 0;
            let count = if all_complete { 0 } else { EVERY_ITEM };
            self.handoff.under_replicated = Lacking {
                items: count,
                keys: count,
            };
        }
        self.publish_pending(cx);
    }

    /// Advances a rejoining board after a pass. `clean` means that enough replicas confirmed all
    /// offers. Returns whether no further pass is needed.
    fn finish_offering(&mut self, cx: &mut Context, clean: bool) -> bool {
        if cx.rejoin == Rejoin::Offering && clean {
            cx.rejoin = Rejoin::Discarding;
            cx.discard(AsideReason::Removed);
            cx.rearm(cx.now.time + BOOTSTRAP_PERIOD, Timer::Bootstrap);
        }
        cx.rejoin == Rejoin::Discarding
    }

    pub(super) fn end_pass(&mut self, cx: &mut Context) {
        let Some(pass) = self.handoff.pass.take() else {
            return;
        };
        self.update_stats(cx, &pass);
        for target in pass.targets.keys() {
            if pass.failed.contains(target) {
                self.handoff.lagging.insert(*target);
            } else if pass.complete.contains(target)
                && let Some(operation) = self.handoff.requesters.remove(target)
            {
                let done = RangePage::Done { operation };
                cx.send(target, &Message::RangePage(done));
            }
        }
        let roster = cx.roster.as_ref();
        let stays = |id: &Id| roster.is_some_and(|roster| roster.has(id));
        self.handoff.requesters.retain(|id, _| stays(id));
        let undone = pass.failed.iter().any(|id| cx.is_online(id))
            || self.handoff.requesters.keys().any(|id| cx.is_online(id));
        let lacking = |id: &&Id| pass.failed.contains(*id) || pass.refusing.contains(*id);
        let confirmed = pass.complete.iter().filter(|id| !lacking(id)).copied();
        cx.notify(Notice::UpToDate(confirmed.collect()));
        if self.finish_offering(cx, pass.survey && pass.displaced_left == 0) {
            return;
        }
        let leaving = cx.is_leaving();
        let standing = cx.standing_of(&cx.me);
        if leaving && standing == Some(Standing::Leaving) {
            if !cx.has_handoff_target() {
                // The boards that were to take over are leaving too, or are offline.
                cx.expire_leave();
                return;
            }
            if pass.displaced_left == 0 && !self.handoff.wanted {
                cx.notify(Notice::HandoffDone);
                return;
            }
            if !undone && !self.handoff.wanted {
                // Only offline boards have not confirmed, and their return cannot be predicted.
                cx.expire_leave();
                return;
            }
        }
        let waits = leaving || cx.is_rejoining();
        let again = self.handoff.wanted || undone || (waits && pass.displaced_left > 0);
        if again {
            self.handoff.wanted = true;
            self.handoff.survey |= pass.survey || pass.holds_all;
            let wait = self.next_pass_delay(cx, pass.other_view, undone || waits);
            cx.rearm(cx.now.time + wait, Timer::Handoff);
        } else {
            self.handoff.failed_passes = 0;
            self.handoff.differing_views = 0;
            cx.timers.retain(|(_, timer)| *timer != Timer::Handoff);
            if self.handoff.displaced_left + self.handoff.new_hints > 0 {
                cx.rearm(cx.now.time + HINT_REVIEW_TIME, Timer::HintReview);
            }
        }
    }
}

/// Returns the boards that may have to take a block in place of those without room.
fn overflow_of(cx: &Context, view: &View, key: &Key) -> VecDeque<Id> {
    match cx.data.without_room.len() {
        0 => VecDeque::new(),
        full => view.overflow(&key.point()).take(full).collect(),
    }
}

/// Stores the drops of displaced items, if there are any.
fn drop_items(cx: &mut Context, changes: Vec<Change>) {
    let view = cx.view();
    let is_replica = |key: &Key| {
        let mine = view.as_ref().map(|view| view.target(&key.point()));
        mine.is_some_and(|replicas| replicas.contains(&cx.me))
    };
    let drops_own = |change: &Change| matches!(change, Change::Drop { key, .. } if is_replica(key));
    assert!(
        !changes.iter().any(drops_own),
        "a copy drops nothing of its own"
    );
    if !changes.is_empty() {
        let count = changes.len();
        cx.store(Batch::deferred(changes), StorePurpose::Dropped(count));
    }
}
