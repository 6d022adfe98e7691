//! The owner's sessions at the ring's name or address, which survive a move to another board.
//!
//! They stay in memory, as hashes of their tokens, and each ends with the password under which it
//! began. A board that is cut off may miss a logout. So it passes none of its older sessions on,
//! and drops those that the other boards do not confirm when it returns.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::limit::{OWNER_SESSION_IDLE_MAX, OWNER_SESSION_TIME_MAX, OWNER_SESSIONS_MAX};
use roundel_base::pair::Front;
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_proto::owner::Token;

use super::{Failover, LOCAL_NAME, is_same_host};
use crate::Topic;

/// The other boards learn of a session's use this often.
const SHARE_INTERVAL: Duration = Duration::from_secs(60);
/// The logouts that are remembered.
const ENDED_MAX: usize = 4 * OWNER_SESSIONS_MAX;

#[derive(Clone, Copy, Debug)]
struct Session {
    /// The hash of the password's hash.
    password: Id,
    /// Its end if it is not used, and in any case.
    ends: [Time; 2],
    /// This board has been cut off since it last heard of the session.
    is_doubtful: bool,
}

/// The sessions as they are sent, with the time that each has left.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct List {
    live: Vec<(Id, Id, [Duration; 2])>,
    ended: VecDeque<Id>,
}

/// The shared sessions of one board.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    live: BTreeMap<Id, Session>,
    ended: VecDeque<Id>,
    has_news: bool,
    shared: Time,
}

impl Sessions {
    fn insert(&mut self, now: Time, (hash, password, left): (Id, Id, [Duration; 2])) {
        let ends = left.map(|it| now + it.min(OWNER_SESSION_TIME_MAX));
        let new = Session {
            password,
            ends,
            is_doubtful: false,
        };
        let session = self.live.entry(hash).or_insert(new);
        (session.ends[0], session.is_doubtful) = (session.ends[0].max(ends[0]), false);
        let oldest = self
            .live
            .iter()
            .min_by_key(|it| it.1.ends[0])
            .map(|it| *it.0);
        let surplus = oldest.filter(|_| self.live.len() > OWNER_SESSIONS_MAX);
        self.live
            .retain(|hash, _| surplus != Some(*hash) && !self.ended.contains(hash));
    }

    fn expire(&mut self, now: Time) {
        self.live
            .retain(|_, it| it.ends.iter().all(|end| now < *end));
    }

    /// Returns whether a session is live, and extends it.
    fn touch(&mut self, now: Time, hash: &Id, password: Id) -> bool {
        self.expire(now);
        let Some(session) = self.live.get_mut(hash).filter(|it| it.password == password) else {
            return false;
        };
        session.ends[0] = now + OWNER_SESSION_IDLE_MAX;
        self.has_news |= now.since(self.shared) >= SHARE_INTERVAL;
        true
    }

    fn end(&mut self, hash: Id) {
        self.live.remove(&hash);
        if !self.ended.contains(&hash) {
            self.ended.push_front(hash);
            self.ended.truncate(ENDED_MAX);
        }
    }

    pub(super) fn merge(&mut self, now: Time, list: List) {
        list.ended
            .into_iter()
            .take(ENDED_MAX)
            .rev()
            .for_each(|it| self.end(it));
        list.live
            .into_iter()
            .take(OWNER_SESSIONS_MAX)
            .for_each(|it| self.insert(now, it));
    }

    pub(super) fn on_front(&mut self, front: Front) {
        for session in self.live.values_mut().filter(|_| front != Front::Other) {
            session.is_doubtful = front == Front::Yielding;
        }
    }

    pub(super) fn on_member_online(&mut self) {
        self.live.retain(|_, it| !it.is_doubtful);
        self.has_news = !(self.live.is_empty() && self.ended.is_empty());
    }

    fn take_news(&mut self, now: Time) -> Option<List> {
        std::mem::take(&mut self.has_news).then(|| {
            self.expire(now);
            self.shared = now;
            let sure = self.live.iter().filter(|it| !it.1.is_doubtful);
            let live = sure.map(|(hash, it)| (*hash, it.password, it.ends.map(|it| it.since(now))));
            List {
                live: live.collect(),
                ended: self.ended.clone(),
            }
        })
    }
}

impl Failover<'_> {
    fn password(&self) -> Option<Id> {
        Some(Id::of(
            self.state.system.get()?.credential()?.phc.as_bytes(),
        ))
    }

    /// Takes over a new session, if the owner has opened the page at a host that may move.
    pub(crate) fn adopt_session(&self, host: &str, token: &Token) {
        let may_move = is_same_host(host, LOCAL_NAME) || self.state.is_ring_address(host);
        let owner = &self.service.env().owner;
        // A new password has ended the session, unless it is still live after this read.
        if let Some(password) = self
            .password()
            .filter(|_| may_move && owner.is_in_session(token))
        {
            owner.log_out(token);
            let left = [OWNER_SESSION_IDLE_MAX, OWNER_SESSION_TIME_MAX];
            let mut sessions = lock(&self.state.sessions);
            sessions.insert(self.service.now().time, (Id::of(token), password, left));
            sessions.has_news = true;
            self.state.changed.notify_one();
        }
    }

    /// Returns whether the token belongs to a shared session, and extends that.
    pub(crate) fn is_in_session(&self, token: &Token) -> bool {
        let (now, mut sessions) = (self.service.now().time, lock(&self.state.sessions));
        let is_live = self
            .password()
            .is_some_and(|it| sessions.touch(now, &Id::of(token), it));
        if sessions.has_news {
            self.state.changed.notify_one();
        }
        is_live
    }

    /// Ends a shared session on all boards that are online.
    pub(crate) async fn log_out(&self, token: &Token) {
        {
            let (hash, mut sessions) = (Id::of(token), lock(&self.state.sessions));
            if sessions.live.contains_key(&hash) {
                sessions.end(hash);
                sessions.has_news = true;
            }
        }
        self.share_sessions().await;
    }

    pub(super) async fn share_sessions(&self) -> Option<()> {
        let list = lock(&self.state.sessions).take_news(self.service.now().time)?;
        let request = Topic::Sessions.request(&serde_json::to_vec(&list).ok()?);
        self.ask_members(&*self.service.overview().await.ok()?, request.into())
            .await;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time::ZERO;

    /// Returns two boards that have the session `Id::ZERO`.
    fn shared() -> [Sessions; 2] {
        let [mut one, mut other] = <[Sessions; 2]>::default();
        one.insert(
            NOW,
            (
                Id::ZERO,
                Id::ZERO,
                [OWNER_SESSION_IDLE_MAX, OWNER_SESSION_TIME_MAX],
            ),
        );
        meet(&mut one, &mut other);
        [one, other]
    }

    fn meet(one: &mut Sessions, other: &mut Sessions) -> [bool; 2] {
        one.on_member_online();
        other.on_member_online();
        let lists = [other.take_news(NOW), one.take_news(NOW)];
        for (board, list) in [&mut *one, &mut *other].into_iter().zip(lists) {
            list.into_iter().for_each(|it| board.merge(NOW, it));
        }
        [one, other].map(|it| it.touch(NOW, &Id::ZERO, Id::ZERO))
    }

    #[test]
    fn session_ends_with_its_password_and_its_time() {
        let [_, mut other] = shared();
        assert!(other.touch(NOW, &Id::ZERO, Id::ZERO));
        assert!(!other.touch(NOW, &Id::ZERO, Id::of(b"new")));
        assert!(!other.touch(NOW + OWNER_SESSION_IDLE_MAX, &Id::ZERO, Id::ZERO));
    }

    #[test]
    fn board_that_returns_revives_no_session() {
        let [mut stayed, mut returned] = shared();
        returned.on_front(Front::Yielding);
        assert_eq!(meet(&mut stayed, &mut returned), [true; 2]);
        stayed.end(Id::ZERO);
        assert_eq!(meet(&mut stayed, &mut returned), [false; 2]);
        // The board that saw the logout has restarted.
        let [_, mut returned] = shared();
        returned.on_front(Front::Yielding);
        assert_eq!(meet(&mut Sessions::default(), &mut returned), [false; 2]);
    }
}
