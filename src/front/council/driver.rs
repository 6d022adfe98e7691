//! Chooses the board that drives, and runs the council's state machine there.
//!
//! The online board with the lowest id among those of the seat drives. Two boards may both do so
//! for a while: each write expects the record's last version, so only one of them can send votes.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::join_all;

use roundel_base::call::CallError;
use roundel_base::id::Id;
use roundel_base::rate::Backoff;
use roundel_security::identity::{self, Identity};
use roundel_service::wait;
use roundel_service::{Failure, race};

use super::CouncilDriver;
use super::exchange::{Answer, Request};
use super::problem::CouncilProblem;
use super::state::Tables;
use super::store::Loaded;
use crate::machine::{Config, Council};

/// Interval at which a board looks at the ring's state, without sending anything.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pauses after the rows could not be loaded or stored.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(16));
/// A machine that has run for this long starts again after the shortest pause.
const STABLE_TIME: Duration = Duration::from_secs(64);
/// The pauses before incomplete rows are read again: those of a merged ring may still be arriving.
const RELOAD_PAUSES: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(120));

/// Clears this board's state when its task ends or is aborted.
struct Cleanup<'a>(&'a CouncilDriver<'a>, fn(&mut Tables));

impl Drop for Cleanup<'_> {
    fn drop(&mut self) {
        let Self(driver, clear) = self;
        clear(&mut driver.tables());
    }
}

impl CouncilDriver<'_> {
    /// Takes this board's part in a council, for as long as the ring is in it.
    pub async fn run_council(&self, council: Id) {
        let _cleanup = Cleanup(self, |tables| *tables = Tables::default());
        let roles = async {
            loop {
                if self.choose_driver().await {
                    race(Box::pin(self.run_driver(council)), async {
                        while self.choose_driver().await {
                            self.service.sleep(CHECK_INTERVAL).await;
                        }
                    })
                    .await;
                }
                self.service.sleep(CHECK_INTERVAL).await;
            }
        };
        race(self.report_links(council), roles).await;
    }

    /// Records which board drives, and returns whether it is this one. If no board of the seat is
    /// online, another one serves reads and applies for new boards.
    async fn choose_driver(&self) -> bool {
        let (online, seat) = (self.service.online_boards().await, self.membership());
        let is_outside = |id: &Id| !seat.as_ref().is_ok_and(|seat| seat.boards.contains(id));
        let driver = online.iter().copied().min_by_key(is_outside);
        self.tables().driver = driver;
        self.drive(|driving, now| driving.retain_routes(now, &|_, board| online.contains(&board)));
        driver == Some(self.service.env().id)
    }

    pub(super) fn identity(&self) -> Option<Identity> {
        self.sites.identity()
    }

    async fn run_driver(&self, council: Id) {
        let _cleanup = Cleanup(self, |tables| tables.driving = None);
        self.tables().driving = Some(Box::default());
        let machine = async {
            let mut pauses = PAUSES;
            loop {
                let began = self.service.now().time;
                let Err(failure) = self.run_machine(council).await;
                let error = format!(
                    "its state in the strong keys is not usable: {}",
                    failure.reason()
                );

                self.with_driving(|driving| driving.error = Some(error));
                if self.service.now().time.since(began) > STABLE_TIME {
                    pauses = PAUSES;
                }
                let pause = pauses.advance() + self.service.jitter(PAUSES.after(0));
                self.service.sleep(pause).await;
            }
        };
        let sending = race(
            self.send_council_frames(council),
            self.notify_boards(council),
        );
        race(sending, async {
            race(self.maintain_seat(council), machine).await;
        })
        .await;
    }

    /// Runs a new machine from the stored rows, until a write fails.
    async fn run_machine(&self, council: Id) -> Result<Infallible, Failure> {
        let keys = self.wanted_keys(&[]).await?;
        let loaded = self.load_rows(Some(council)).await?;
        let identity = self.identity();
        let config = Config {
            council,
            epoch: loaded.epoch,
            signer: Box::new(identity.ok_or(CallError::unavailable("the board is starting"))?),
            verify: identity::verify,
            keys,
        };
        let mut machine = Council::new(self.service.now().time, config, &loaded.rows);
        let mut version = loaded.version;
        let incomplete = machine.ledger().is_none().then_some(loaded);
        self.drive(|driving, now| {
            (driving.routes.keys()).for_each(|pairing| machine.handle_link(now, *pairing, true));
            (driving.machine, driving.error) = (Some(machine), None);
        });
        let storing = async {
            let mut inputs = self.state.inputs.subscribe();
            loop {
                match self
                    .with_driving(|driving| driving.running()?.poll_store())
                    .flatten()
                {
                    Some(write) => {
                        version = self.store_rows(council, &write, version).await?;
                        self.drive(|driving, now| {
                            driving.running().map(|machine| machine.handle_stored(now))
                        });
                    }
                    None => wait(&mut inputs).await,
                }
            }
        };
        let others = async {
            race(
                self.await_other_rows(council, incomplete),
                self.run_timers(),
            )
            .await;
        };
        let changed = || Err(CallError::unavailable("it has changed").into());
        race(storing, others).await.unwrap_or_else(changed)
    }

    async fn run_timers(&self) {
        let mut inputs = self.state.inputs.subscribe();
        loop {
            let (now, due) = (
                self.service.now().time,
                self.with_driving(|driving| driving.running()?.poll_timeout()),
            );
            match due.flatten() {
                Some(at) if at <= now => {
                    self.drive(|driving, now| {
                        driving.running().map(|machine| machine.handle_timeout(now))
                    });
                }
                Some(at) => self.wait_for(&mut inputs, at.since(now)).await,
                None => wait(&mut inputs).await,
            }
        }
    }

    /// Returns if incomplete rows change before a snapshot has replaced them.
    async fn await_other_rows(&self, council: Id, incomplete: Option<Loaded>) {
        let lacks_ledger = || {
            self.with_driving(|driving| driving.running()?.ledger().map(drop))
                .flatten()
                .is_none()
        };
        let mut pauses = RELOAD_PAUSES;
        while incomplete.is_some() && lacks_ledger() {
            self.service.sleep(pauses.advance()).await;
            let loaded = self.load_rows(Some(council)).await.ok();
            if loaded.is_some() && loaded != incomplete && lacks_ledger() {
                return;
            }
        }
        drop(incomplete);
        std::future::pending().await
    }

    /// Passes the machine's messages to the boards that have their links.
    async fn send_council_frames(&self, council: Id) {
        let me = self.service.env().id;
        let take = |is_local: bool| {
            let queues = self.with_driving(|driving| {
                let queues = std::mem::take(&mut driving.outbox).into_iter();
                let (taken, left) = queues.partition(|(board, _)| (*board == me) == is_local);
                driving.outbox = left;
                taken
            });
            queues.unwrap_or_default().into_iter()
        };
        // A board that does not answer must not delay this one's own links.
        let run = |is_local: bool| async move {
            let mut inputs = self.state.inputs.subscribe();
            loop {
                let send = |(board, frames)| self.ask_board(board, council, Request::Send(frames));
                join_all(take(is_local).map(|(board, batch)| send((board, batch.frames)))).await;
                wait(&mut inputs).await;
            }
        };
        race::<()>(run(true), run(false)).await;
    }

    /// Tells the other boards of each decision and problem, and raises the event `council`.
    async fn notify_boards(&self, council: Id) {
        let mut changes = self.state.changes.subscribe();
        let (mut greeted, mut informed) = (BTreeSet::new(), BTreeSet::new());
        let (mut last, mut raised) = (None, BTreeSet::new());
        loop {
            let warnings = self.warnings();
            let problems: Vec<String> = warnings.iter().map(CouncilProblem::sentence).collect();
            let height =
                self.with_driving(|driving| Some(driving.machine.as_ref()?.ledger()?.height()));
            let news = Some((height, problems.clone()));
            if std::mem::replace(&mut last, news) != last {
                informed.clear();
            }
            let online = self.service.online_boards().await;
            greeted.retain(|board| online.contains(board));
            informed.retain(|board| online.contains(board));
            let notify = |board: Id| {
                let notice = Request::Notice(problems.clone(), !greeted.contains(&board));
                let causes = (!warnings.is_empty()).then(|| Request::Causes(warnings.clone()));
                async move {
                    if let Some(causes) = causes {
                        self.ask_board(board, council, causes).await;
                    }
                    (board, self.ask_board(board, council, notice).await)
                }
            };
            for answer in join_all(online.difference(&informed).copied().map(notify)).await {
                if let (board, Answer::Done) = answer {
                    greeted.insert(board);
                    informed.insert(board);
                }
            }
            // A site that is ignored for a minute again and again raises one event.
            raised.retain(|old| {
                matches!(old, CouncilProblem::Muted(_))
                    || warnings.iter().any(|it| it.identity() == *old)
            });
            for warning in warnings {
                if raised.insert(warning.identity()) {
                    self.service
                        .scripts()
                        .raise_text_event("council", &warning.sentence())
                        .await;
                }
            }
            self.wait_for(&mut changes, CHECK_INTERVAL).await;
        }
    }
}
