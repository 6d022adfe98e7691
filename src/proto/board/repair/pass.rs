//! One pass over what is held here: page by page, each item sorted, offered, and dropped when it is
//! somebody else's and safe there.

use super::*;
use roundel_base::call::EVERY_ITEM;
use roundel_base::table::Table;

impl Repair {
    pub(super) fn begin_pass(&mut self, cx: &mut Context, view: Arc<View>) {
        let survey = std::mem::take(&mut self.handover.survey) || !view.is_comparable();
        let holds_all = survey && self.holds_all(cx, &view);
        let survey = survey && !holds_all;
        let mut targets = Table::new();
        let not_compared = std::mem::take(&mut self.handover.not_compared);
        if view.is_comparable() {
            for peer in not_compared.keys() {
                targets.insert(*peer, Scope::Cells(CellSet::empty()));
            }
            for (peer, cells) in std::mem::take(&mut self.handover.differing) {
                targets.insert(peer, Scope::Cells(cells));
            }
        } else {
            let lagging = self.handover.lagging.iter().copied();
            let all = lagging.chain(self.handover.differing.keys().copied());
            let present = all.filter(|id| cx.is_present(id));
            targets.extend(present.map(|id| (id, Scope::All)));
            self.handover.differing.clear();
        }
        // Whoever lags again while the pass is under way lags for the next one.
        let lagging = &mut self.handover.lagging;
        lagging.retain(|id| !targets.contains_key(id));
        let compared = std::mem::take(&mut self.handover.compared);
        let whole = match view.is_comparable() {
            true => compared,
            false => targets.keys().copied().collect(),
        };
        let other_view = not_compared.values().any(|w| *w == NoFinding::OtherView);
        self.handover.pass = Some(Pass {
            view,
            after: None,
            more: true,
            survey,
            holds_all,
            targets,
            whole,
            failed: not_compared.into_keys().collect(),
            other_view,
            refusing: BTreeSet::new(),
            page: Vec::new(),
            offers: BTreeMap::new(),
            queue: VecDeque::new(),
            pushes: BTreeMap::new(),
            dropping: false,
            displaced_left: 0,
            under_replicated: 0,
            moved: cx.now.time,
        });
        cx.rearm(cx.now.time + STALL_TIME, Timer::Handover);
        if self.pass_cells().is_some_and(|cells| cells.is_empty()) {
            self.end_pass(cx);
            return;
        }
        if survey {
            self.handover.hints_kept = 0;
            self.tell_waiting(cx);
        }
        self.load_handover_page(cx, None);
    }

    /// Every board of the ring is a copy of everything, so that nothing here is somebody else's.
    fn holds_all(&self, cx: &Context, view: &View) -> bool {
        let boards = view.new_boards();
        let copies = cx
            .roster
            .as_ref()
            .map_or(0, |it| usize::from(it.cluster().copies));
        view.is_comparable()
            && boards.len() <= copies
            && boards.contains(&cx.me)
            && !cx.is_returning()
    }

    /// The cells the pass is about; none when it is about every item.
    pub(super) fn pass_cells(&self) -> Option<CellSet> {
        let pass = self.handover.pass.as_ref().filter(|pass| !pass.survey)?;
        let mut all = CellSet::empty();
        for scope in pass.targets.values() {
            match scope {
                Scope::All => return None,
                Scope::Cells(cells) => all.extend(cells),
            }
        }
        Some(all)
    }

    /// The pass comes to nothing; whom it was for still lags.
    pub(in crate::board) fn abandon_pass(&mut self) {
        if let Some(pass) = self.handover.pass.take() {
            self.handover.lagging.extend(pass.targets.into_keys());
            self.handover.survey |= pass.survey || pass.holds_all;
        }
    }

    pub(super) fn load_handover_page(&mut self, cx: &mut Context, after: Option<Key>) {
        let which = self.pass_cells().map_or(Which::All, Which::Cells);
        let load = Load::Heads {
            after,
            prefix: String::new(),
            which,
            items_max: PAGE_ITEMS,
            whole_max: WHOLE_MAX,
        };
        cx.load(load, LoadPurpose::HandoverPage);
    }

    pub(in crate::board) fn handover_page(
        &mut self,
        cx: &mut Context,
        result: Result<Loaded, StoreError>,
    ) {
        let Ok(Loaded::Heads { heads, next }) = result else {
            self.pass_unreadable(cx);
            return;
        };
        let digest = cx.roster_digest();
        let stale = self
            .handover
            .pass
            .as_ref()
            .is_some_and(|p| p.view.digest() != digest);
        if stale {
            self.abandon_pass();
            self.handover.wanted = true;
            cx.rearm(cx.now.time + GATHER_TIME, Timer::Handover);
            return;
        }
        let Some(mut pass) = self.handover.pass.take() else {
            return;
        };
        pass.moved = cx.now.time;
        pass.more = next.is_some();
        pass.after = next;
        pass.page = heads
            .into_iter()
            .map(|(key, head)| self.sort_item(cx, &mut pass, key, head))
            .collect();
        self.handover.pass = Some(pass);
        self.offer_page(cx);
        self.advance_pass(cx);
    }

    /// The store cannot be read now: another pass tries.
    pub(super) fn pass_unreadable(&mut self, cx: &mut Context) {
        self.abandon_pass();
        self.handover.wanted = true;
        cx.rearm(cx.now.time + STALL_TIME, Timer::Handover);
    }

    /// Decides to whom an item of this board is to be offered.
    fn sort_item(&self, cx: &Context, pass: &mut Pass, key: Key, head: Head) -> Offered {
        if !cx.may_offer(&head.version) {
            return Offered {
                key,
                head,
                displaced: false,
                stray: false,
                copies: 0,
                unconfirmed: BTreeSet::new(),
            };
        }
        let copies = pass.view.target(&key.point());
        // What nobody known here is to hold stays until the neighbourhood says otherwise.
        let reached = pass.view.reaches(&key.point());
        let displaced = reached && !copies.contains(&cx.me);
        pass.displaced_left += u64::from(!reached);
        let present = |id: &Id| cx.is_present(id);
        let whole = copies
            .iter()
            .all(|id| present(id) && !pass.failed.contains(id));
        if !whole && head.size.is_some() {
            pass.under_replicated += 1;
        }
        let count = copies.len();
        let mut unconfirmed: BTreeSet<Id> = copies.into_iter().filter(|id| *id != cx.me).collect();
        if !reached {
            unconfirmed.clear();
        } else if !displaced {
            let wanted = |id: &Id| pass.targets.get(id).is_some_and(|s| s.covers(&key));
            unconfirmed.retain(wanted);
        } else {
            unconfirmed.retain(|id| !self.handover.is_equal_at(id, &key));
        }
        Offered {
            key,
            head,
            displaced,
            stray: !reached,
            copies: count,
            unconfirmed,
        }
    }

    pub(super) fn end_page(&mut self, cx: &mut Context) {
        let standing = cx.standing_of(&cx.me);
        let may_lack = cx.may_lack();
        let Some(pass) = self.handover.pass.as_mut() else {
            return;
        };
        let may_drop = pass.view.is_settled() && standing == Some(Standing::Member);
        let page = std::mem::take(&mut pass.page);
        let newest_ms = cx.clock.high_water().wall_ms();
        let is_old = |offered: &Offered| {
            let age_ms = newest_ms.saturating_sub(offered.head.version.stamp.wall_ms());
            age_ms >= limit::HINT_AGE_MAX.as_millis() as u64
        };
        let displaced = page.iter().filter(|offered| offered.displaced);
        let (confirmed, left): (Vec<&Offered>, Vec<&Offered>) = displaced.partition(|offered| {
            let old = may_drop && is_old(offered);
            offered.unconfirmed.len() <= may_lack || offered.may_drop(old)
        });
        pass.displaced_left += left.len() as u64;
        if standing == Some(Standing::Leaving) {
            self.handover.transferred += confirmed.len() as u64;
        }
        let strays = page.iter().filter(|offered| offered.stray && may_drop);
        let strays: Vec<(Key, Version)> = strays
            .map(|offered| (offered.key.clone(), offered.head.version))
            .collect();
        let changes: Vec<Change> = confirmed
            .iter()
            .filter(|_| may_drop)
            .map(|offered| Change::Drop {
                key: offered.key.clone(),
                version: offered.head.version,
            })
            .collect();
        pass.dropping = !changes.is_empty();
        cx.notify(Notice::Strays(strays));
        let view = cx.view();
        let is_copy = |key: &Key| {
            let mine = view.as_ref().map(|view| view.target(&key.point()));
            mine.is_some_and(|copies| copies.contains(&cx.me))
        };
        for change in &changes {
            let Change::Drop { key, .. } = change else {
                continue;
            };
            assert!(!is_copy(key), "a copy drops nothing of its own");
        }
        if changes.is_empty() {
            self.next_page(cx);
        } else {
            let count = changes.len();
            let batch = Batch {
                changes,
                high_water: None,
                patient: true,
            };
            cx.store(batch, StorePurpose::Dropped(count));
            self.next_page(cx);
        }
    }

    pub(in crate::board) fn dropped(&mut self, cx: &mut Context, stored: bool, count: usize) {
        if stored {
            cx.counters.count_many("items_dropped", count as u64);
        } else {
            // Whether they are gone is not known: another pass looks.
            self.handover.wanted = true;
            self.handover.survey = true;
            if self.handover.pass.is_none() && !cx.is_armed(Timer::Handover) {
                cx.rearm(cx.now.time + STALL_TIME, Timer::Handover);
            }
        }
        if let Some(pass) = self.handover.pass.as_mut() {
            pass.dropping = false;
        }
    }

    pub(super) fn next_page(&mut self, cx: &mut Context) {
        let Some(pass) = self.handover.pass.as_mut() else {
            return;
        };
        pass.dropping = false;
        if pass.more {
            let after = pass.after.clone();
            self.load_handover_page(cx, after);
        } else {
            self.end_pass(cx);
        }
    }

    /// How long after a pass the next is made.
    pub(super) fn wait_for_next(
        &mut self,
        cx: &mut Context,
        other_view: bool,
        undone: bool,
    ) -> Duration {
        if other_view {
            let doublings = self.handover.differing_views.min(OTHER_VIEW_DOUBLINGS_MAX);
            self.handover.differing_views += 1;
            let wait_ms = (OTHER_VIEW_TIME * (1 << doublings)).as_millis() as u64;
            return cx.jitter_ms(wait_ms * 3 / 4, wait_ms * 5 / 4);
        }
        self.handover.differing_views = 0;
        if cx.is_leaving() {
            RETRY_TIME
        } else if undone {
            // A board that is there and refuses (its medium is full, say) is asked ever less.
            self.handover.futile = (self.handover.futile + 1).min(FUTILE_MAX);
            RETRY_TIME * (1 << (self.handover.futile - 1))
        } else {
            GATHER_TIME
        }
    }

    /// What a pass found out of items that wait for copies, and of copies that items lack.
    fn note_figures(&mut self, cx: &mut Context, pass: &Pass) {
        if pass.survey {
            self.handover.displaced_left = pass.displaced_left;
            self.handover.under_replicated = pass.under_replicated;
        }
        if pass.holds_all {
            let is_there = |id: &Id| *id == cx.me || cx.is_present(id);
            let are_whole = pass.failed.is_empty() && pass.view.new_boards().iter().all(is_there);
            self.handover.displaced_left = 0;
            self.handover.hints_kept = 0;
            self.handover.under_replicated = if are_whole { 0 } else { EVERY_ITEM };
        }
        self.tell_waiting(cx);
    }

    /// A pass of a board on its way back has ended; `clean` when enough copies confirmed what it
    /// offered. Whether there is nothing more to do for it.
    fn has_offered(&mut self, cx: &mut Context, clean: bool) -> bool {
        if cx.returning == Returning::Offering && clean {
            cx.returning = Returning::Discarding;
            cx.discard();
            cx.rearm(cx.now.time + CONSIDER_PERIOD, Timer::Consider);
        }
        cx.returning == Returning::Discarding
    }

    pub(super) fn end_pass(&mut self, cx: &mut Context) {
        let Some(pass) = self.handover.pass.take() else {
            return;
        };
        self.note_figures(cx, &pass);
        for target in pass.targets.keys() {
            if pass.failed.contains(target) {
                self.handover.lagging.insert(*target);
            } else if pass.whole.contains(target)
                && let Some(operation) = self.handover.askers.remove(target)
            {
                let done = RangePage::Done { operation };
                cx.send(target, &Message::RangePage(done));
            }
        }
        let roster = cx.roster.as_ref();
        let stays = |id: &Id| roster.is_some_and(|roster| roster.has(id));
        self.handover.askers.retain(|id, _| stays(id));
        let undone = pass.failed.iter().any(|id| cx.is_present(id))
            || self.handover.askers.keys().any(|id| cx.is_present(id));
        let lacking = |id: &&Id| pass.failed.contains(*id) || pass.refusing.contains(*id);
        let confirmed = pass.whole.iter().filter(|id| !lacking(id)).copied();
        cx.notify(Notice::UpToDate(confirmed.collect()));
        if self.has_offered(cx, pass.survey && pass.displaced_left == 0) {
            return;
        }
        let leaving = cx.is_leaving();
        let standing = cx.standing_of(&cx.me);
        if leaving && standing == Some(Standing::Leaving) {
            if !cx.has_takers() {
                // Whoever was to take over is leaving as well, or is gone.
                cx.leave_is_hopeless();
                return;
            }
            if pass.displaced_left == 0 && !self.handover.wanted {
                cx.notify(Notice::HandedOver);
                return;
            }
            if !undone && !self.handover.wanted {
                // Only absent boards have not confirmed, and nobody knows when they will be back.
                cx.leave_is_hopeless();
                return;
            }
        }
        let waits = leaving || cx.is_returning();
        let again = self.handover.wanted || undone || (waits && pass.displaced_left > 0);
        if again {
            self.handover.wanted = true;
            self.handover.survey |= pass.survey || pass.holds_all;
            let wait = self.wait_for_next(cx, pass.other_view, undone || waits);
            cx.rearm(cx.now.time + wait, Timer::Handover);
        } else {
            self.handover.futile = 0;
            self.handover.differing_views = 0;
            cx.timers.retain(|(_, timer)| *timer != Timer::Handover);
            if self.handover.displaced_left + self.handover.hints_kept > 0 {
                cx.rearm(cx.now.time + HINT_REVIEW_TIME, Timer::HintReview);
            }
        }
    }
}
