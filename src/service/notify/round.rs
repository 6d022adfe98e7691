//! One round: choose the sender, collect the problems of all boards, and deliver.
//!
//! The sender is the first online board that answers, in the order of their ids, rotated by the
//! ledger's turn. Each request and each answer carries the ledger, and the sender passes it on
//! before and after a delivery. Each side of a split has a sender.
//!
//! A board that has lost its own connection takes no part until it has found its peers again.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use roundel_base::access::Caller;
use roundel_base::call::{MemberView, Overview};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::sync::lock;

use super::definition::{Definitions, Target};
use super::format::{Event, Format, Undelivered};
use super::ledger::Ledger;
use super::problem::Problems;
use super::{FallbackTargets, Notifier};
use crate::health::Report;
use crate::program::device::Post;
use crate::race;
use crate::{Topic, online_others};
use roundel_base::health::Access;
use roundel_base::health::{Board, OUTAGE};

/// Leaves room for a resolver that needs its second server.
const DELIVERY_TIME_MAX: Duration = Duration::from_secs(30);
/// An isolated board tries briefly and seldom. An attempt that is under way when its cable returns
/// would deliver what is no longer true.
const ISOLATED_TIME_MAX: Duration = Duration::from_secs(5);
const ISOLATED_PAUSE: Duration = Duration::from_secs(600);
/// With the time between rounds, this stays below Uptime Kuma's default of a minute.
const HEARTBEAT_S: u64 = 40;
/// A board that has lost its disk leaves the first alarm to the rest of its ring.
const FALLBACK_AFTER_S: u64 = 3_600;
/// A larger ring has the own problems of only this many boards collected.
const BOARDS_MAX: usize = 64;

/// A board's answer to a request, which is a ledger and whether it comes from the sender.
#[derive(Serialize, Deserialize)]
struct Answer {
    ledger: Ledger,
    problems: Problems,
    written: BTreeSet<String>,
}

impl Notifier<'_> {
    /// Runs rounds until there is nothing left to watch.
    pub(super) async fn run_rounds(&self, fallback: &FallbackTargets) {
        let mut last = self.service.now().time;
        let (mut pause, mut isolated_until) = (Duration::ZERO, last);
        loop {
            self.service.sleep(pause).await;
            let mut definitions = self.definitions();
            pause = definitions.period();
            let Ok(report) = self.service.health().report(Caller::Owner).await else {
                continue;
            };
            let overview = &report.overview;
            use_fallback(&mut lock(&fallback.0), &mut definitions, overview);
            if definitions.is_empty() {
                return;
            }
            pause = definitions.period();
            // A board that has just started must first meet the others, who know what was sent.
            if overview.uptime < 3 * pause || report.overview.uplink.is_cut_off {
                continue;
            }
            let surveyed = self.survey(&report).await;
            let was_sender = self
                .state
                .is_sender
                .swap(surveyed.is_some(), Ordering::Relaxed);
            let now = self.service.now().time;
            let elapsed = now.since(std::mem::replace(&mut last, now));
            // A new sender waits for one round, in which its predecessor may still deliver.
            if let Some((problems, peers)) = surveyed.filter(|_| was_sender) {
                let before = self.ledger().version();
                self.observe(&definitions, &problems, elapsed, peers.len());
                // If this board dies while it sends, the next must know that there was an alarm.
                let before = self.share(&peers, before).await;
                if may_be_unplugged(&report) && now < isolated_until {
                    continue;
                }
                let deliver = |target| self.deliver(target, &report, &problems, pause);
                let failures = join_all(definitions.targets.iter().map(deliver)).await;
                if failures.contains(&true) && may_be_unplugged(&report) {
                    isolated_until = now + ISOLATED_PAUSE;
                } else if failures.contains(&true) {
                    let mut ledger = self.ledger();
                    ledger.turn = ledger.turn.wrapping_add(1);
                    ledger.note_change();
                }
                self.share(&peers, before).await;
            }
        }
    }

    /// Saves the ledger and passes it on if it has changed since `before`. Returns its version.
    async fn share(&self, peers: &[Id], before: [u64; 3]) -> [u64; 3] {
        let version = self.ledger().version();
        if version != before {
            self.state.changed.notify_one();
            join_all(peers.iter().map(|it| self.ask(*it, false))).await;
        }
        version
    }

    /// Returns the ring's problems and the boards that have answered, if this board is the sender.
    async fn survey(&self, report: &Report) -> Option<(Problems, Vec<Id>)> {
        let (overview, turn) = (&report.overview, self.ledger().turn);
        let mut order = Vec::from_iter(
            overview
                .members
                .iter()
                .filter(|it| it.alive)
                .map(|it| it.id),
        );
        let first = turn % order.len().max(1) as u64;
        order.rotate_left(first as usize);
        let position = order.iter().position(|it| *it == overview.id).unwrap_or(0);
        for id in &order[..position] {
            if self.ask(*id, false).await.is_some() {
                return None;
            }
        }
        let later = order.into_iter().skip(position + 1).take(BOARDS_MAX);
        let ask = |id| async move { Some((id, self.ask(id, true).await?)) };
        let reports = join_all(later.map(ask)).await;
        let (mut problems, mut peers) = (self.collect(report), Vec::new());
        for (id, theirs) in reports.into_iter().flatten() {
            problems.merge(theirs);
            peers.push(id);
        }
        let is_silent = |it: &&MemberView| {
            it.id != overview.id && !peers.contains(&it.id) && it.standing.is_storage_member()
        };
        let silent = overview.members.iter().filter(is_silent).map(Board::of);
        let removed = problems
            .texts
            .keys()
            .filter_map(|it| it.strip_prefix(OUTAGE));
        problems.undecided.extend(
            silent
                .map(|it| it.key_prefix())
                .chain(removed.map(|it| Board::parse(it).key_prefix_of_namesakes())),
        );
        // A board outside its ring knows nothing about the ring's problems.
        problems
            .undecided
            .extend(overview.members.is_empty().then(String::new));
        (self.ledger().turn == turn).then_some((problems, peers))
    }

    /// Exchanges ledgers with a board, and returns its problems if they are wanted.
    async fn ask(&self, dest: Id, wants_problems: bool) -> Option<Problems> {
        let mut request = Topic::Notifications.request(&[]);
        serde_json::to_writer(&mut request, &(&*self.ledger(), wants_problems)).ok()?;
        let call = self.service.board().relay(dest, request.into());
        let answer = race(call, self.service.sleep(limit::RELAY_TIME_MAX)).await??;
        let report: Answer = serde_json::from_slice(&answer).ok()?;
        self.merge(report.ledger);
        report
            .written
            .iter()
            .for_each(|bucket| self.judge_again(bucket));
        Some(report.problems)
    }

    /// Answers a relayed request, if it is one of [`Self::ask`].
    pub(crate) async fn answer(&self, request: &[u8]) -> Option<Bytes> {
        let request = Topic::Notifications.payload(request)?;
        self.state.is_active.load(Ordering::Relaxed).then_some(())?;
        let (ledger, wants_problems) = serde_json::from_slice(request).ok()?;
        self.merge(ledger);
        let (mut problems, mut written) = Default::default();
        if wants_problems {
            let report = Box::pin(self.service.health().report(Caller::Owner)).await;
            problems = self.collect(&report.ok().filter(|it| !it.overview.uplink.is_cut_off)?);
            written = std::mem::take(&mut *lock(&self.state.written));
        }
        let ledger = self.ledger().clone();
        Some(
            serde_json::to_vec(&Answer {
                ledger,
                problems,
                written,
            })
            .ok()?
            .into(),
        )
    }

    fn merge(&self, other: Ledger) {
        self.ledger().merge(other);
        self.state.changed.notify_one();
    }

    fn observe(
        &self,
        definitions: &Definitions,
        problems: &Problems,
        elapsed: Duration,
        peers: usize,
    ) {
        let (mut ledger, targets) = (self.ledger(), &definitions.targets);
        ledger.clock_ms = ledger.clock_ms.saturating_add(elapsed.as_millis() as u64);
        ledger.weight = ledger.weight.saturating_add(1 + 4 * peers as u64);
        ledger
            .outboxes
            .retain(|id, _| targets.iter().any(|it| it.id == *id));
        for target in targets {
            let (now_s, mut problems) = (ledger.now_s(), problems.clone());
            problems.texts.remove(&Access::target_key(&target.id));
            if ledger
                .outbox(&target.id)
                .observe(now_s, target.after_s, &problems)
            {
                ledger.note_change();
            }
        }
    }

    /// Sends what is due for a target. Returns whether an attempt has failed.
    async fn deliver(
        &self,
        target: &Target,
        report: &Report,
        problems: &Problems,
        period: Duration,
    ) -> bool {
        let (now_s, began) = (self.ledger().now_s(), self.service.now().time);
        let outbox = self.ledger().outbox(&target.id).clone();
        let message = outbox.message(now_s, |key| self.ending(report, key));
        let is_heartbeat = target.service == Format::Heartbeat;
        let is_idle = if is_heartbeat {
            outbox.has_open_problem()
        } else {
            message.text.is_empty()
        };
        if is_idle || now_s < outbox.next_s {
            return false;
        }
        let link = message.open_keys().find_map(|key| problems.links.get(key));
        let content = (message.text.as_str(), link.map(String::as_str));
        let time_max = match may_be_unplugged(report) {
            true => ISOLATED_TIME_MAX,
            false => DELIVERY_TIME_MAX,
        };
        let sent = self.send(target, message.event, content, time_max).await;
        let (now, mut ledger) = (self.service.now(), self.ledger());
        let outbox = ledger.outbox(&target.id);
        if let Err(failure) = sent {
            let now_s = now_s.saturating_add(now.time.since(began).as_secs());
            // The ledger must not hold the other boards back once this one has returned.
            if !may_be_unplugged(report) {
                outbox.note_failed(now_s, period.as_secs(), failure);
            }
            return true;
        }
        outbox.note_delivered(now_s, &message);
        outbox.delivered_ms = (self.service.env().entrance.is_clock_set)().then_some(now.wall.0);
        match is_heartbeat {
            true => outbox.next_s = now_s.saturating_add(HEARTBEAT_S),
            false => ledger.deliveries = ledger.deliveries.saturating_add(1),
        }
        false
    }

    pub(super) async fn send(
        &self,
        target: &Target,
        event: Event,
        (text, link): (&str, Option<&str>),
        time_max: Duration,
    ) -> Result<(), Undelivered> {
        let (url, request) = target.service.request(&target.url, event, text, link)?;
        let certificate = target.certificate.clone();
        let post = Post {
            url,
            request,
            certificate,
            time_max,
        };
        target
            .service
            .check(&self.service.env().devices.post(post).await?)
    }
}

/// Returns whether the board reaches no peer, and no longer its router.
fn may_be_unplugged(report: &Report) -> bool {
    report.overview.uplink.is_isolated && report.overview.uplink.has_had_router
}

/// Remembers the targets while the board has them, and supplies them once its disk has failed.
fn use_fallback(kept: &mut Vec<Target>, definitions: &mut Definitions, overview: &Overview) {
    let has_peer = online_others(overview).next().is_some();
    if overview.health.store == "diskless" && !has_peer && definitions.is_empty() {
        return definitions.targets.clone_from(kept);
    }
    kept.clone_from(&definitions.targets);
    kept.retain(|it| it.service != Format::Heartbeat);
    for target in kept.iter_mut().filter(|_| has_peer) {
        target.after_s = target.after_s.max(FALLBACK_AFTER_S);
    }
}
