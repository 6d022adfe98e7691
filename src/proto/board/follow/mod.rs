//! Lets clients follow the keys below a prefix.
//!
//! ```text
//! any commit ─▶ publisher ─Committed─▶ subscription ─▶ reader ─get─▶ log ─▶ waiting calls
//!  (each replica)                      (the follower's board)
//! ```
//!
//! A board with followers subscribes to their prefixes at every online storage member. Each reports
//! the keys that it commits, whatever wrote them. The board reads such a key by quorum, and appends
//! the result to its log. The read after a key's last commit finds its latest value, so a follower
//! ends on that. Commits that arrive meanwhile share one read.
//!
//! A follower holds only a position in the log. Whatever may have lost a commit is a *gap*: a lost
//! message, a board that comes or goes, too many changes at once. A gap makes every position
//! invalid. A follower then gets a new one, and reads all keys. Without followers nothing is sent.

mod log;
mod publisher;
mod reader;
mod subscription;

use std::collections::VecDeque;
use std::time::Duration;

use self::log::Log;
use self::publisher::Publisher;
use self::reader::Reader;
use self::subscription::Subscription;
use super::context::{Context, Timer};
use roundel_base::call::{CallError, CallId, FollowRequest, Followed, Reply, Unavailability};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::time::Time;
use roundel_wire::peer::follow::{Commit, FollowMessage};

/// The oldest call is answered early if more than this many wait.
const WAITING_MAX: usize = 1_024;
/// The interval at which deadlines and subscriptions are checked.
const TICK: Duration = Duration::from_millis(250);

/// The followers of this board, and the other boards' subscriptions to it.
#[derive(Debug, Default)]
pub(super) struct Follow {
    publisher: Publisher,
    /// `None` while no client follows.
    feed: Option<Box<Feed>>,
}

#[derive(Debug)]
struct Feed {
    subscription: Subscription,
    reader: Reader,
    log: Log,
    waiting: VecDeque<Waiting>,
    /// Something has changed that may answer a waiting call.
    has_news: bool,
}

#[derive(Debug)]
struct Waiting {
    call: CallId,
    request: FollowRequest,
    since: Time,
}

impl Follow {
    /// Handles a client's call.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context,
        call: CallId,
        request: FollowRequest,
    ) -> Result<(), CallError> {
        cx.check_readings()?;
        let feed = self.feed.get_or_insert_with(|| {
            cx.rearm(cx.now.time + TICK, Timer::Follow);
            Box::new(Feed::new(cx))
        });
        feed.subscription.cover(cx, &request.prefix, &mut feed.log);
        let since = cx.now.time;
        let mut waiting = Waiting {
            call,
            request,
            since,
        };
        if !feed.try_answer(cx, &mut waiting) {
            feed.waiting.push_back(waiting);
        }
        if feed.waiting.len() > WAITING_MAX
            && let Some(mut oldest) = feed.waiting.pop_front()
        {
            oldest.request.wait = Duration::ZERO;
            if !feed.try_answer(cx, &mut oldest) {
                cx.out.answer(oldest.call, Err(Unavailability::Busy.into()));
            }
        }
        Ok(())
    }

    /// Handles the keys that this board has committed.
    pub(super) fn on_commits(&mut self, cx: &mut Context, mut commits: Vec<Commit>) {
        self.publisher.publish(cx, &commits);
        if let Some(feed) = &mut self.feed {
            commits.retain(|it| feed.subscription.covers(&it.key));
            feed.note(commits);
        }
    }

    pub(super) fn handle(&mut self, cx: &mut Context, from: Id, message: FollowMessage) {
        match (message, &mut self.feed) {
            _ if !cx.is_member(&from) => {}
            (
                FollowMessage::Subscribe {
                    generation,
                    prefixes,
                },
                _,
            ) => self.publisher.subscribe(cx, from, generation, prefixes),
            (_, None) => {}
            (FollowMessage::Subscribed { generation, number }, Some(feed)) => {
                if !feed.subscription.on_subscribed(from, generation, number) {
                    feed.on_gap();
                }
                feed.has_news = true;
            }
            (FollowMessage::Committed { number, commits }, Some(feed)) => {
                match feed.subscription.on_committed(cx, from, number) {
                    true => feed.note(commits),
                    false => feed.on_gap(),
                }
            }
        }
    }

    /// Renews the subscriptions, because a board has come or gone, or a link was lost.
    pub(super) fn on_boards_changed(&mut self, cx: &mut Context) {
        if let Some(feed) = &mut self.feed {
            feed.subscription.renew_soon(cx);
        }
    }

    /// Makes every follower read all keys again.
    pub(super) fn restart_followers(&mut self) {
        if let Some(feed) = &mut self.feed {
            feed.on_gap();
        }
    }

    /// Handles the timer.
    pub(super) fn tick(&mut self, cx: &mut Context) {
        let Some(feed) = &mut self.feed else {
            return;
        };
        let followed = feed.waiting.iter().map(|it| it.request.prefix.as_str());
        if !feed.subscription.tick(cx, followed) {
            feed.on_gap();
        }
        (feed.has_news, feed.reader.budget) = (true, reader::READS_PER_TICK);
        let is_unused = feed.subscription.is_empty() && feed.waiting.is_empty();
        match is_unused && feed.reader.is_idle() {
            true => self.feed = None,
            false => cx.arm(cx.now.time + TICK, Timer::Follow),
        }
    }

    /// Reads the changed keys and answers the calls that can be. Follows every input.
    pub(super) fn poll(&mut self, cx: &mut Context) {
        let Some(feed) = &mut self.feed else {
            return;
        };
        let position = feed.log.position();
        let has_strong = feed.subscription.has_strong_keys();
        match feed.reader.poll(cx, &mut feed.log, has_strong) {
            reader::Progress::Continuous => {}
            reader::Progress::Gap => feed.on_gap(),
        }
        if std::mem::take(&mut feed.has_news) || feed.log.position() != position {
            let mut waiting = std::mem::take(&mut feed.waiting);
            waiting.retain_mut(|it| !feed.try_answer(cx, it));
            feed.waiting = waiting;
        }
    }
}

impl Feed {
    fn new(cx: &mut Context) -> Self {
        Feed {
            subscription: Subscription::new(cx),
            reader: Reader::default(),
            log: Log::new(cx),
            waiting: VecDeque::new(),
            has_news: false,
        }
    }

    fn note(&mut self, commits: Vec<Commit>) {
        if !self.reader.note(commits) {
            self.on_gap();
        }
    }

    fn on_gap(&mut self) {
        self.log.clear();
        self.reader.on_gap();
        self.has_news = true;
    }

    /// Answers a call if it has changes, needs a new position, or has waited long enough.
    fn try_answer(&mut self, cx: &mut Context, waiting: &mut Waiting) -> bool {
        let (request, waited) = (&mut waiting.request, cx.now.time.since(waiting.since));
        let first = self.subscription.first_position(&request.prefix);
        let is_valid = |since: &u64| first.is_some_and(|it| it <= *since) && self.log.has(*since);
        let followed = if let Some(since) = request.since.filter(is_valid) {
            let (items, since) = self.log.after(since, &request.prefix, request.is_exact);
            request.since = Some(since);
            if items.is_empty() && waited < request.wait {
                return false;
            }
            let changes = Some(items);
            Ok(Followed { since, changes })
        } else {
            let silent = self.subscription.silent_boards(cx, &request.prefix);
            let is_late = waited >= request.wait.max(limit::OPERATION_TIME_MAX);
            let is_ready = is_late || self.reader.is_ready(&request.prefix);
            match cx.check_readings() {
                Ok(()) if silent.is_empty() && is_ready => Ok(Followed {
                    since: self.log.begin_listing(),
                    changes: None,
                }),
                Ok(()) if !is_late => return false,
                Ok(()) => {
                    let names = silent.iter().map(|id| cx.name_of(id)).collect();
                    Err(Unavailability::NotFollowed(names).into())
                }
                Err(error) => Err(error),
            }
        };
        cx.out.answer(waiting.call, followed.map(Reply::Followed));
        true
    }
}
