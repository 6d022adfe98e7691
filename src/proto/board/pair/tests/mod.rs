//! Tests of a pair with boards in memory: `scenario` has chosen faults, and `campaign` draws them
//! from a seed. They are unit tests so that they can disable a rule.

mod campaign;
mod conflict;
mod incomplete;
mod revocation;
mod scenario;

use std::collections::BTreeSet;
use std::future::Future;
use std::time::Duration;

use crate::board::world::World;
use crate::board::world::task::{self, Task, TaskRing};
use crate::object::{Condition, ListRequest, ObjectError, Objects};
use crate::program::Definitions;
use roundel_base::call::Call;
use roundel_base::health::Problem;
use roundel_base::object::history::Settings;
use roundel_base::object::{BucketName, ObjectName};
use roundel_base::pair::{META_MANDATE, META_WRITTEN, MandateCause, PairState};
use roundel_base::remark::Remark;
use roundel_base::store::META_PROGRAM;

const SECOND: Duration = Duration::from_secs(1);
/// The true time is this far ahead of the world's, so that a guess can be behind it.
const AHEAD_MS: u64 = 3_600_000;
const INTEGRITY_FRAME: u8 = 0x0a;

fn bucket() -> BucketName {
    BucketName::new("album").unwrap()
}

fn name(key: &str) -> ObjectName {
    ObjectName::new(bucket(), key).unwrap()
}

/// Two boards behind a router, and a third that is not running.
struct Home {
    world: World,
    tasks: u64,
}

impl Home {
    fn new(seed: u64, has_history: bool) -> Self {
        let lines = include_str!("../../../../../tests/sim/identity.txt").lines();
        let keys = lines.cycle().skip(seed as usize % 37).take(3);
        let mut world = World::with_keys(&Vec::from_iter(keys.map(|it| hex::decode(it).unwrap())));
        (world.streams_stall, world.tombstone_age) = (true, SECOND * 20);
        (world.nodes.iter_mut()).for_each(|it| it.wall_ahead_ms = AHEAD_MS);
        let mut home = Home { world, tasks: 0 };
        home.heal();
        home.start_both();
        home.world.converge(&[0, 1], SECOND * 10);
        let settings = Settings {
            keep_s: 86_400,
            warns: false,
            is_copy: false,
            is_default: false,
        };
        home.run(0, async move |it| {
            it.create_bucket_with(&bucket(), 0, has_history)
                .await
                .unwrap();
            if has_history {
                it.set_history(Some(&bucket()), settings).await.unwrap();
            }
        });
        home.reunite();
        home
    }

    /// Runs a procedure on files.
    fn run<T, F: Future<Output = T> + 'static>(
        &mut self,
        at: usize,
        work: impl FnOnce(Objects<TaskRing>) -> F,
    ) -> T {
        self.tasks += 1;
        let (mut task, mut calls) = (Task::new(self.tasks, |it, _| work(it)), Vec::new());
        let (deadline, world) = (self.world.now + SECOND * 200, &mut self.world);
        while world.now < deadline {
            if let Some(result) = task.poll(world.now) {
                return result;
            }
            calls.extend(
                task.take_calls()
                    .into_iter()
                    .map(|it| (it.0, world.call(at, it.1))),
            );
            let before = calls.len();
            calls.retain(|it| {
                world
                    .reply(it.1)
                    .map(|reply| task.answer(it.0, reply))
                    .is_none()
            });
            if calls.len() == before {
                world.run_until(world.next_due().unwrap().max(world.now));
            }
        }
        panic!("the procedure does not end");
    }

    fn put(&mut self, at: usize, key: &str, id: u64) -> Result<(), ObjectError> {
        let (name, size) = (name(key), roundel_base::object::INLINE_BYTES_MAX + 8);
        self.run(at, async move |it| {
            task::put(&it, &name, (id, size), &Condition::None)
                .await
                .map(drop)
        })
    }

    fn get(&mut self, at: usize, key: &str) -> Result<u64, ObjectError> {
        let name = name(key);
        self.run(at, async move |it| task::get(&it, &name).await)
    }

    fn remove(&mut self, at: usize, key: &str) -> Result<(), ObjectError> {
        let name = name(key);
        self.run(at, async move |it| {
            it.delete(&name, &Condition::None).await.map(drop)
        })
    }

    fn list(&mut self, at: usize) -> Option<BTreeSet<String>> {
        let listing = self.run(at, async |it| {
            it.list_complete(&bucket(), &ListRequest::first(1_000))
                .await
        });
        Some(listing.ok()?.entries.into_iter().map(|it| it.key).collect())
    }

    fn wait(&mut self, seconds: u32) {
        self.world.run_for(SECOND * seconds);
    }

    /// Runs until the next commit or frame between the boards, for at most ten seconds.
    fn step(&mut self) -> bool {
        let count = |it: &World| {
            (
                it.commits,
                [0, 1].map(|at| it.nodes[at].loads),
                it.sent.get(&INTEGRITY_FRAME).copied(),
            )
        };
        let (before, deadline) = (count(&self.world), self.world.now + SECOND * 10);
        while let Some(next) = self.world.next_due().filter(|it| *it < deadline) {
            self.world.run_until(next.max(self.world.now));
            if count(&self.world) != before {
                return true;
            }
        }
        false
    }

    fn state(&self, at: usize) -> PairState {
        self.world.board(at).cx.pair.state
    }

    fn has_meta(&self, at: usize, name: &str) -> bool {
        self.world.nodes[at].storage.metas.contains_key(name)
    }

    fn carry_on(&mut self, at: usize) -> bool {
        let result = self.world.request(at, Call::CarryOn);
        self.world.run_for(SECOND / 10);
        result.is_ok()
    }

    fn stop(&mut self, at: usize) {
        self.world.request(at, Call::Pause).unwrap();
        self.world.run_for(SECOND / 100);
        self.world.kill(at);
    }

    fn unplug(&mut self, at: usize) {
        self.world.nodes[at].reaches_router = Some(false);
        self.world.partition(&[&[at], &[1 - at, 2]]);
    }

    fn heal(&mut self) {
        self.world.heal();
        self.world
            .nodes
            .iter_mut()
            .for_each(|it| it.reaches_router = Some(true));
    }

    /// Starts a board whose clock is a guess that is `behind` the true time, unless that is zero.
    fn start_behind(&mut self, at: usize, behind: Duration) {
        self.world.nodes[at].wall_ahead_ms = AHEAD_MS - behind.as_millis() as u64;
        self.world.start(at);
        self.world.with_board(at, |board, now| {
            board.handle_clock(now, !behind.is_zero());
        });
    }

    fn start_both(&mut self) {
        for at in [0, 1] {
            if !self.world.is_running(at) {
                self.start_behind(at, Duration::ZERO);
            }
        }
    }

    fn is_paired(&self) -> bool {
        [0, 1].into_iter().all(|at| {
            self.world.is_running(at)
                && self.world.board(at).pair.is_paired
                && self.world.board(at).cx.offline_storage_peers().is_empty()
                && !self.has_meta(at, META_MANDATE)
                && !self.has_meta(at, META_WRITTEN)
        })
    }

    /// Ends all faults, and waits until either board could carry on.
    fn reunite(&mut self) {
        self.heal();
        self.start_both();
        for _ in 0..60 {
            self.world.announce(0);
            self.wait(2);
            self.world.retransmit();
            self.wait(1);
            if self.is_paired() && (0..2).all(|at| self.world.overview(at).health.risk.is_none()) {
                return;
            }
        }
        for at in [0, 1] {
            println!("{:?}", self.world.overview(at).health);
            println!(
                "{:?}\n{:?}",
                self.world.board(at).pair,
                self.world.board(at).cx.pair
            );
        }
        panic!("the boards do not pair again");
    }

    /// Returns whether the ring reports that removed files have come back.
    fn reports_returns(&mut self) -> bool {
        !self.returns().is_empty()
    }

    /// Returns the number of files in each such report.
    fn returns(&mut self) -> Vec<u64> {
        let problems = self.world.overview(0).health.problems.into_iter();
        Vec::from_iter(problems.filter_map(|it| match it {
            Problem::Data(roundel_base::health::Data::Restored(_, count)) => Some(count),
            _ => None,
        }))
    }

    /// Returns the contents of a file and of its copies, in ascending order.
    fn versions(&mut self, at: usize, key: &str) -> Vec<u64> {
        let names = self.list(at).expect("the board lists").into_iter();
        let names = names.filter(|it| it.split(".conflict-").next() == Some(key));
        let mut ids = Vec::from_iter(names.map(|it| self.get(at, &it).unwrap()));
        ids.sort_unstable();
        ids
    }

    /// Returns the remarks that a board has stored.
    fn remarks(&self, at: usize) -> Vec<Remark> {
        let stored = self.world.nodes[at].storage.metas.get(META_PROGRAM);
        let program = stored.map(|it| Definitions::from_bytes(it).unwrap().program());
        Vec::from_iter(program.iter().flat_map(Remark::all).map(|it| it.1))
    }
}
