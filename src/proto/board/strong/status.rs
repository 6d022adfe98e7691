//! What this board can say of the strong keys, and why a client has to wait.

use std::time::Duration;

use roundel_base::call::{
    CallError, CallId, Coverage, PageRequest, StrongView, Trouble, VotersView, WriteOutcome,
};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::strong::PREFIX;
use roundel_base::time::Now;
use roundel_wire::peer::strong::{Figures, Wish};

use super::Strong;
use super::form::Form;
use crate::board::context::{Context, Notice};
use crate::roster::absence::majority;

/// Keys without room that are named.
const NAMED_MAX: usize = 3;
/// A scan waits so long for the strong keys.
const SCAN_TIME: Duration = Duration::from_secs(3);

impl Context {
    /// So many cards have a write of a strong key.
    pub(super) fn strong_coverage(&self, copies: u8) -> Coverage {
        Coverage {
            acks: copies.into(),
            hinted: 0,
            degraded: copies <= 1 && self.holder_ids().len() > 1,
        }
    }

    /// How long a board has been away; none: it is there.
    pub(super) fn away(&self, now: Now, id: &Id) -> Option<Duration> {
        let since = self.counters.since.get(id).copied();
        let away = !self.is_present(id) && *id != self.me;
        away.then(|| now.time.since(since.unwrap_or(self.started)))
    }

    /// Returns whether clients wait for locks in queues. Clients of a board without protocol 5
    /// cannot join a queue, and would never get their turn.
    pub(super) fn has_lock_queues(&self) -> bool {
        let mut boards = self.present_others().into_iter().chain([self.me]);
        boards.all(|id| self.lists_current_protocol(&id))
    }

    /// The online boards that run a release without strong keys.
    fn older_boards(&self) -> Vec<Id> {
        let mut boards = self.present_others();
        boards.retain(|id| self.lacks_strong_keys(id));
        boards
    }

    fn names_of(&self, ids: &[Id]) -> String {
        let names: Vec<_> = ids.iter().map(|id| self.name_of(id)).collect();
        names.join(", ")
    }
}

impl Strong {
    /// The board that leads, as far as this one knows.
    pub(super) fn leader(&self, cx: &Context) -> Id {
        self.word().leader.unwrap_or(cx.me)
    }

    /// Who decides.
    pub(in crate::board) fn voters(&self, cx: &Context) -> VotersView {
        let word = self.word();
        let is_absent = |id: &&Id| **id != cx.me && !cx.is_present(id);
        let absent: Vec<Id> = word.boards.iter().filter(is_absent).copied().collect();
        let there = word.boards.len() - absent.len();
        // Of two voters the first has the casting vote.
        let needed = match word.boards.len() {
            2 => 1,
            voters => majority(voters),
        };
        let has_casting = word.boards.len() != 2 || !absent.contains(&word.boards[0]);
        let are_enough = !word.boards.is_empty() && there >= needed && has_casting;
        let unheard = self.recovery.unheard();
        let is_told = !are_enough && unheard.iter().any(|id| absent.contains(id));
        let lacks_logs = !unheard.is_empty() && !is_told;
        VotersView {
            can_decide: are_enough && !lacks_logs,
            lacks_logs,
            needed,
            leader: word.leader.filter(|id| *id == cx.me || cx.is_present(id)),
            epoch: self.card.note.epoch,
            voters: word.boards,
            absent: if lacks_logs { unheard.to_vec() } else { absent },
        }
    }

    /// No other board has been given the strong keys yet.
    pub(in crate::board) fn votes_alone(&self, cx: &Context) -> bool {
        self.word().boards == [cx.me]
    }

    /// A page of a scan may have strong keys. That of this board's own look for ordinary ones has
    /// none.
    pub(in crate::board) fn has_page(&self, call: CallId, page: &PageRequest) -> bool {
        let is_there = self.card.note.is_founded || !self.word().boards.is_empty();
        let prefix = page.prefix.as_str();
        let is_asked = prefix.starts_with(PREFIX) || PREFIX.starts_with(prefix);
        is_there && is_asked && self.scan != Some(call) && !self.strays.is_scan(call)
    }

    pub(in crate::board) fn scan_page(
        &mut self,
        cx: &mut Context,
        now: Now,
        scan: u64,
        page: PageRequest,
    ) {
        let is_below = page.prefix.starts_with(PREFIX);
        let wish = Wish::Watch {
            prefix: if is_below { page.prefix } else { PREFIX.into() },
            since: None,
            after: page.after,
            wait_ms: 0,
        };
        if self
            .wish(cx, now, None, Form::Scan(scan), wish, SCAN_TIME)
            .is_err()
        {
            cx.notify(Notice::StrongPage { scan, page: None });
        }
        self.work(cx, now);
    }

    /// What keeps strong keys from being decided, or from coming here.
    pub(in crate::board) fn troubles(
        &self,
        cx: &Context,
        now: Now,
    ) -> impl Iterator<Item = Trouble> {
        let view = self.voters(cx);
        let absent = view.trouble(|id| cx.name_of(id));
        let waiting = self.waiting_keys().map(Trouble::StrongKeysWait);
        let ordinary = self.voter.as_ref().and_then(|voter| {
            let keys = voter.state.ordinary();
            let count = keys.len();
            let names = keys.take(NAMED_MAX).map(Key::to_string).collect();
            (count > 0).then_some(Trouble::StrongKeysOrdinary { names, count })
        });
        let older: Vec<_> = cx.older_boards().iter().map(|id| cx.name_of(id)).collect();
        let is_passed_over = self.card.note.is_founded && !older.is_empty();
        let older = is_passed_over.then_some(Trouble::StrongKeysPassedOver(older));
        absent
            .into_iter()
            .chain(waiting)
            .chain(ordinary)
            .chain(older)
            .chain(self.strays.trouble(now))
            .chain(self.usage_troubles(cx))
    }

    pub(super) fn view(&self, cx: &Context, figures: Figures) -> StrongView {
        StrongView {
            voters: self.voters(cx),
            election: cx.settings.election.as_str(),
            revision: figures.revision,
            items: figures.items,
            bytes: figures.bytes,
            leases: figures.leases,
        }
    }

    /// Why nobody has answered, and what to do.
    pub(super) fn why_silent(&self, cx: &Context, outcome: Option<WriteOutcome>) -> CallError {
        let view = self.voters(cx);
        let (needed, absent, there) = match view.voters.is_empty() {
            _ if view.lacks_logs => (view.needed, view.absent, 0),
            true => {
                let holders = cx.holder_ids();
                let absent: Vec<Id> = cx.absent_holders().into_iter().collect();
                let there = holders.len() - absent.len();
                (majority(holders.len()), absent, there)
            }
            false => {
                let there = view.voters.len() - view.absent.len();
                (view.needed, view.absent, there)
            }
        };
        let names = cx.names_of(&absent);
        let advice = "bring it back, or strike it off with `roundel nodes --forget ID` if it is \
                      lost for good";
        let mut reason = match (view.voters.len(), view.can_decide) {
            _ if view.lacks_logs => format!(
                "too few of the boards that are there have the strong keys, and another may have \
                 newer ones. Absent: {names}; {advice}"
            ),
            (0, _) if self.card.note.is_founded && !absent.is_empty() => {
                format!("no board that decides on strong keys is online. Absent: {names}; {advice}")
            }
            (0, _) if there < needed => format!(
                "nobody decides on strong keys yet: that begins once {needed} of the boards that \
                 keep copies are there, and {there} are. Absent: {names}; {advice}"
            ),
            // One of them may have been let begin a group.
            (0, _) if !absent.is_empty() => format!(
                "the boards have not agreed on who decides on strong keys, and may be waiting for \
                 another. Absent: {names}; {advice}"
            ),
            (0, _) => "the boards are agreeing on who decides on strong keys; try again".into(),
            (_, true) => "the boards that decide on strong keys did not answer; try again".into(),
            (2, false) => format!(
                "of the two boards that decide on strong keys the one with the casting vote is \
                 absent: {names}; {advice}"
            ),
            (voters, false) => format!(
                "{there} of the {voters} boards that decide on strong keys are there, and {needed} \
                 have to be. Absent: {names}; {advice}"
            ),
        };
        let older = cx.older_boards();
        if !older.is_empty() {
            let names = cx.names_of(&older);
            reason += &format!(". Update {names}: a release without strong keys runs there");
        }
        CallError::Unavailable {
            reason,
            outcome,
            acks: 0,
            needed,
            absent,
        }
    }
}
