//! A year of a home ring, in some minutes.
//!
//! The ring starts on the previous release and is updated board by board. Then something goes wrong
//! each month (`mishap`), while the family's programs keep writing (`family`). The owner acts only
//! on notifications (`owner`). `audit` compares each status with the disks.
//!
//! The timers that no setting shortens are played by commands: the scrub, the passes of history and
//! of the off-site copy, and the quiet hour of a notification's target. A restart of the
//! relative's board stands for the ten minutes after which it learns of new boards. At the end,
//! `nodes --forget` stands for the 30 days for which a ring keeps all blocks for a removed board.
//!
//! `ROUNDEL_SEEDS` and `ROUNDEL_FIRST_SEED` choose the seeds, `ROUNDEL_BOARDS` one size of ring,
//! and `ROUNDEL_YEARS_AT_ONCE` how many run in parallel. `ROUNDEL_PREVIOUS_BINARY` saves building
//! the previous release.

mod audit;
mod family;
mod mishap;
mod owner;

use std::net::{SocketAddrV4, TcpListener};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal::SIGTERM;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use roundel_test_support::inbox::Inbox;
use roundel_test_support::lab::router::{Internet, Router};
use roundel_test_support::lab::{Lab, node};
use roundel_test_support::namespace::isolated;
use roundel_test_support::release::previous_binary;
use roundel_test_support::wait::poll;

use self::family::Family;
use self::mishap::MISHAPS;
use crate::ROUNDEL;
use crate::house::{GRACE_TIME, House, TIME_MAX};

const FAILOVER_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_secs(2);

struct Year<'a> {
    house: House<'a>,
    aunt: House<'a>,
    router: Router<'a>,
    family: &'a Family,
    inbox: Inbox,
    rng: StdRng,
    has_blundered: bool,
    /// The problems that the owner has read.
    read: Vec<String>,
}

thread_local! {
    static STORY: (Instant, Mutex<String>) = (Instant::now(), Mutex::default());
}

/// Adds a line to the story of this thread's year.
fn say(text: &str) {
    STORY.with(|(start, story)| {
        *story.lock().unwrap() += &format!("{:4} s  {text}\n", start.elapsed().as_secs());
    });
}

/// Stops the family's programs, also after a panic.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Year<'_> {
    fn wait_until_well(&self) {
        let audit = || self.audit_status(Instant::now());
        poll(TIME_MAX, POLL_INTERVAL, audit).expect("all is well");
    }

    /// Sets up the backups, and then updates the boards as `docs/operating/upgrading.md` says.
    fn begin(&mut self, current: &Path, reach: &str) {
        self.family.restic(&self.house, "restic init");
        self.family.back_up(&self.house, &mut self.rng);
        let invite = format!("site invite home --reach {reach} --as aunt 2>/dev/null");
        let invitation = self.aunt.command(&invite);
        self.house
            .command(&format!("site add {}", invitation.trim()));
        for bucket in ["photos", "backup"] {
            self.house.command(&format!("site share aunt {bucket}"));
            let keep = format!("site keep home {bucket} --max 100M");
            poll(TIME_MAX, POLL_INTERVAL, || self.aunt.try_command(0, &keep)).unwrap();
        }
        self.house.command("site set aunt --rate 20M");
        self.aunt.command("site set home --rate 20M");
        for at in self.house.boards() {
            let is_safe = || {
                let status = self.house.status(at);
                (status["safe_to_unplug"] == true)
                    .then_some(())
                    .ok_or(status)
            };
            poll(TIME_MAX, POLL_INTERVAL, is_safe).expect("the board is safe to unplug");
            self.house.power_off(at, SIGTERM);
            self.house.machines[at].program = current.to_owned();
            self.house.power_on(at);
        }
        self.wait_until_well();
        self.family.has_drive.store(true, Ordering::Relaxed);
        let has_trash = || {
            self.house
                .try_command(0, "history ring:photos | grep '30 days'")
        };
        poll(TIME_MAX, POLL_INTERVAL, has_trash).expect("the updated ring keeps removed files");
    }

    /// Before the owner has acted, a backup succeeds, unless the ring reports that it cannot.
    fn back_up_at_night(&self) {
        const STOPPED: [&str; 2] = ["Backups have stopped", "refuses uploads"];
        let outcome = poll(FAILOVER_TIME_MAX, POLL_INTERVAL, || {
            let problems = self.house.status(self.house.working())["problems"].to_string();
            match STOPPED.into_iter().find(|it| problems.contains(it)) {
                Some(report) => Ok(report),
                None => (self
                    .family
                    .try_restic(&self.house, "timeout 15 restic backup papers"))
                .map(|_| "succeeded")
                .map_err(|it| it + &problems),
            }
        });
        say(&format!(
            "the nightly backup: {}",
            outcome.expect("it succeeds or is reported")
        ));
    }

    /// Does what the clock does in a month. No board is offline.
    fn pass_time(&mut self, month: usize) {
        self.family.back_up(&self.house, &mut self.rng);
        if month % 4 == 3 {
            (self.family).restic(
                &self.house,
                "restic unlock; restic forget --keep-last 2 --prune",
            );
        }
        // A scrub that finds damage is complete only after the repair.
        let scrub = || self.house.try_command(0, "check --now");
        poll(TIME_MAX, POLL_INTERVAL, scrub).expect("the data is verified");
        self.house.command("history ring:photos --now");
        for bucket in ["photos", "backup"] {
            self.aunt.command(&format!("site keep home {bucket} --now"));
        }
        let _ = self.house.try_command(0, "notify remove phone");
        let url = &self.inbox.url;
        (self.house).command(&format!("notify add {url}{month} --name phone --after 4s"));
    }

    /// Lets the relative's ring learn of a new or returned board. It limits how often it stores
    /// them, and a month of this test is shorter than that interval.
    fn restart_aunt(&mut self) {
        self.aunt.power_off(0, SIGTERM);
        self.aunt.power_on(0);
        let is_linked = || {
            let sites = self.aunt.command("site --json");
            sites
                .contains(r#""linked":true"#)
                .then_some(())
                .ok_or(sites)
        };
        poll(TIME_MAX, POLL_INTERVAL, is_linked).expect("the site has a link");
    }

    /// Lets the owner act on the notifications that have arrived.
    fn follow_notifications(&mut self) {
        let texts = self.inbox.take_texts();
        for problem in texts.iter().flat_map(|it| it.split("\n\n")) {
            say(&format!("notification: {problem}"));
            let ends = ["Resolved", "is back online", "is no longer part of"];
            if !ends.iter().any(|it| problem.contains(it)) {
                owner::follow(
                    &mut self.house,
                    &self.aunt,
                    problem,
                    &mut self.has_blundered,
                );
                self.read.push(problem.to_owned());
            }
        }
    }

    /// Lets the owner follow the notifications until all is well again.
    fn recover(&mut self) {
        let since = Instant::now();
        // An owner who is away reads the messages only after the ring has removed a board.
        let away = GRACE_TIME * 3 / 2 * self.rng.random_range(0..2);
        let is_over = poll(away + TIME_MAX, POLL_INTERVAL, || {
            if since.elapsed() > away {
                self.follow_notifications();
            }
            self.audit_status(since).inspect_err(|status| {
                if status.contains("The copy of the folder photos") && !self.has_blundered {
                    owner::release_photos(&self.aunt, status, &self.read);
                    self.aunt.command("site keep home photos --now");
                }
            })?;
            match self.has_blundered {
                true => Err("the photos are still deleted".to_owned()),
                false => Ok(()),
            }
        });
        is_over.expect("the notifications lead the owner to a healthy ring");
    }
}

fn live(seed: u64, boards: usize, previous: &Path) {
    let (name, current) = (format!("year-{boards}-{seed}"), node::binary(ROUNDEL));
    let internet = Internet::new(ROUNDEL, &name);
    let labs = [boards + 2, 2].map(|hosts| Lab::new(ROUNDEL, &name, hosts));
    let (router, far_router) = (internet.connect(&labs[0], 1), internet.connect(&labs[1], 2));
    far_router.forward(SocketAddrV4::new(labs[1].board(0).address(), 38_480));
    let public = far_router.address();
    let listen = move || TcpListener::bind((public, 0)).unwrap();
    let house = House::new(&labs[0], boards, previous, "01");
    let is_formed = || {
        house
            .boards()
            .all(|at| house.status(at)["safe_to_unplug"] == true)
    };
    poll(TIME_MAX, POLL_INTERVAL, || {
        is_formed().then_some(()).ok_or(())
    })
    .unwrap();
    let (family, laptop) = (&Family::new(&house), house.laptop());
    let mut year = Year {
        house,
        aunt: House::new(&labs[1], 1, current.as_ref(), "02"),
        router,
        family,
        inbox: Inbox::serve(labs[1].board(1).agent().run(listen)),
        rng: StdRng::seed_from_u64(seed * 4 + boards as u64),
        has_blundered: false,
        read: Vec::new(),
    };
    let footprint = thread::scope(|scope| {
        let _stop = Stop(&family.is_over);
        scope.spawn(|| family.run_phone(laptop));
        scope.spawn(|| family.run_sensor(laptop));
        year.begin(current.as_ref(), &format!("{public}:38480"));
        year.pass_time(1);
        let (footprint, mut mishaps) = (year.footprint(), MISHAPS);
        mishaps.shuffle(&mut year.rng);
        for (month, mishap) in (2..).zip(mishaps) {
            year.suffer(mishap);
            year.back_up_at_night();
            // The owner also acts on old messages, and deletes what `status` shows as kept.
            for problem in year.read.sample(&mut year.rng, 2) {
                owner::follow_again(&year.house, problem);
            }
            year.recover();
            year.house.command("check --accept");
            year.restart_aunt();
            year.pass_time(month);
            year.assert_ring_is_complete("monthly");
            year.recover();
        }
        footprint
    });
    let counts = family.counts_acknowledged.load(Ordering::Relaxed);
    let photos = family.photos_before(Instant::now()).len();
    say(&format!(
        "{photos} photos and {counts} counts were acknowledged"
    ));
    assert!(photos > 24 && counts > 100);
    year.audit_year(footprint);
}

#[test]
#[ignore = "each year takes minutes: ./tests/run --long"]
fn owner_who_only_follows_notifications_loses_nothing_in_a_year() {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (first, previous) = (number("ROUNDEL_FIRST_SEED", 0), previous_binary());
    let seeds = first..first + number("ROUNDEL_SEEDS", 20);
    let years = seeds.flat_map(|seed| [(seed, 2), (seed, 3)]);
    let years = Mutex::new(years.filter(|it| number("ROUNDEL_BOARDS", it.1 as u64) == it.1 as u64));
    let failed = Mutex::new(Vec::new());
    let work = || {
        while let Some((seed, boards)) = { years.lock().unwrap().next() } {
            isolated(|| {
                let result = catch_unwind(AssertUnwindSafe(|| live(seed, boards, &previous)));
                let outcome = if result.is_ok() { "passed" } else { "FAILED" };
                let story = STORY.with(|it| it.1.lock().unwrap().clone());
                println!("{story}seed {seed} with {boards} boards {outcome}\n");
                (failed.lock().unwrap()).extend(result.is_err().then_some((seed, boards)));
            });
        }
    };
    thread::scope(|scope| {
        (0..number("ROUNDEL_YEARS_AT_ONCE", 4)).for_each(|_| drop(scope.spawn(work)));
    });
    assert_eq!(*failed.lock().unwrap(), [], "seeds and numbers of boards");
}
