//! Boards that are refused because their release is older than the last one.
//!
//! Their hellos are not authenticated, so they cause a report, and only delay the automatic removal
//! of a member.

use super::Trust;
use crate::board::context::Context;
use crate::session::version::is_later;
use roundel_base::endpoint::Name;
use roundel_base::health::{self, Problem, Release};
use roundel_base::id::Id;
use roundel_base::time::Time;
use roundel_wire::peer::Hello;

/// The boards that are reported at a time.
const BOARDS_MAX: usize = 16;

impl Trust {
    /// Records a board whose release does not fit, unless both keep apart anyway. One with a later
    /// release reports this board instead.
    pub(super) fn note_refused_release(&mut self, cx: &mut Context, hello: &Hello) {
        let (id, name) = (hello.contact.id, hello.contact.name.clone());
        let is_apart = self.other_ring_of(cx, hello).is_some() && !self.asks_to_join(cx);
        if is_later(hello) || self.keys.is_revoked(&id) || is_apart {
            return;
        }
        let boards = &mut cx.too_old;
        boards.retain(|it| it.0 != id);
        if boards.len() >= BOARDS_MAX {
            boards.remove(0);
        }
        boards.push((id, name, cx.now.time));
    }
}

/// Reports the refused boards that are still running.
pub(in crate::board) fn release_problem(cx: &Context) -> Option<Problem> {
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
