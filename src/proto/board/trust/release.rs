//! Boards that are refused because their release is older than the last one.
//!
//! Their hellos are not authenticated, so they cause a report, and only delay the automatic removal
//! of a member.

use crate::board::Board;
use crate::board::context::Context;
use crate::migrate::hello::predates_last_release;
use crate::session::version::is_later;
use roundel_base::endpoint::Name;
use roundel_base::health::{self, Problem, Release};
use roundel_base::id::Id;
use roundel_base::time::Time;
use roundel_wire::peer::Hello;

/// The boards that are reported at a time.
const BOARDS_MAX: usize = 16;

impl Context {
    /// Returns whether a member still runs, but is refused. The roster must confirm what its hello
    /// says, because this stops its removal and rolls an update back.
    pub(in crate::board) fn runs_too_old(&self, id: &Id) -> bool {
        let is_running = |at| self.is_online(id) || self.is_recent(at);
        (self.too_old.iter()).any(|it| it.0 == *id && is_running(it.2))
            && self.is_member(id)
            && self.roster_contact(id).is_some_and(predates_last_release)
    }
}

impl Board {
    /// Records a board whose release does not fit, unless both keep apart anyway. One with a later
    /// release reports this board instead.
    pub(in crate::board) fn note_refused_release(&mut self, hello: &Hello) {
        let (id, name) = (hello.contact.id, hello.contact.name.clone());
        let is_apart = self.other_ring_of(hello).is_some() && !self.asks_to_join();
        if is_later(hello) || self.keys.is_revoked(&id) || is_apart {
            return;
        }
        let boards = &mut self.cx.too_old;
        boards.retain(|it| it.0 != id);
        if boards.len() >= BOARDS_MAX {
            boards.remove(0);
        }
        boards.push((id, name, self.cx.now.time));
    }

    /// Reports the refused boards that are still running.
    pub(in crate::board) fn release_problem(&self) -> Option<Problem> {
        let cx = &self.cx;
        let is_running = |(id, _, at): &&(Id, Name, Time)| {
            cx.runs_too_old(id) || cx.is_recent(*at) && !cx.is_linked(id)
        };
        let mut running = Vec::from_iter(cx.too_old.iter().filter(is_running));
        running.sort_by_key(|it| it.0);
        let boards = running.iter();
        let problem = Release::TooOld {
            has_member: running.iter().any(|it| cx.runs_too_old(&it.0)),
            boards: Vec::from_iter(boards.map(|it| health::Board::new(it.0, Some(it.1.as_str())))),
        };
        (!running.is_empty()).then(|| problem.into())
    }
}
