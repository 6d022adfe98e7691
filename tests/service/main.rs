//! Seeded worlds that run the real service on real boards, on one thread and in virtual time.
//!
//! | Module | Purpose |
//! |---|---|
//! | `executor` | tasks and timers |
//! | `world` | the rings of `tests/driver`, with a service on each board |
//! | `line` | the connections between sites, in place of `front/site/net` |
//! | `client` | HTTP and JSON-RPC requests |
//! | `health` | the catalogue of problems, and the readers that must agree on them |
//! | `conversion` | plain copies that become encrypted, and a keeper that tampers |
//! | `reading` | the history of keys, and followers over HTTP |
//! | `key_copy` | expiring keys and the history of keys in off-site copies |
//! | `trash` | the trash that buckets have by default |
//! | `council`, `watch`, `copy`, `restore`, `whole`, `first_copy`, `notify` | checked workloads |

#[path = "../driver/mod.rs"]
#[allow(dead_code, unused_imports, reason = "the scenarios use the rest")]
mod driver;
#[path = "../conformance/environment.rs"]
mod environment;

mod client;
mod conversion;
mod copy;
mod council;
mod erasure;
mod executor;
mod first_copy;
mod health;
mod key_copy;
mod line;
mod notify;
mod old_version;
mod reading;
mod restore;
mod trash;
mod watch;
mod whole;
mod world;

/// Seeds of each kind of world, and their number with `--long`.
const SEEDS: (u64, u64) = (4, 500);
/// Seeds that run twice, to compare their traces.
const REPEATED_SEEDS: u64 = 2;

/// Runs the seeds of a workload, as many as `ROUNDEL_SEEDS` says, or the one in `ROUNDEL_SEED`.
fn run_seeds<F: Future<Output = ()> + 'static>(name: &str, workload: fn() -> F) {
    let number = |name| std::env::var(name).ok().map(|it| it.parse().unwrap());
    let count = std::env::var_os("ROUNDEL_LONG").map_or(SEEDS.0, |_| SEEDS.1);
    let count = number("ROUNDEL_SEEDS").unwrap_or(count);
    let seeds = number("ROUNDEL_SEED").map_or(0..count, |seed| seed..seed + 1);
    for seed in seeds {
        let replay = format!("ROUNDEL_SEED={seed} cargo test --test service {name} -- --nocapture");
        // A world's state belongs to its thread.
        let run = || {
            let thread = std::thread::Builder::new().stack_size(32 << 20);
            let thread = thread
                .spawn(move || world::run(seed, 2, workload()))
                .unwrap();
            thread
                .join()
                .unwrap_or_else(|_| panic!("to replay: {replay}"))
        };
        let trace = run();
        assert!(
            seed >= REPEATED_SEEDS || trace == run(),
            "the trace varies: {replay}"
        );
    }
}

#[test]
fn council_never_signs_twice_when_its_driver_fails() {
    run_seeds("council", council::run);
}

#[test]
fn watch_gets_each_event_once_and_in_order_across_leaders() {
    run_seeds("watch", watch::run);
}

#[test]
fn copy_keeps_every_version_when_boards_restart() {
    run_seeds("copy", copy::run);
}

#[test]
fn restore_is_not_copied_back_and_reports_missing_files() {
    run_seeds("restore", restore::run);
}

#[test]
fn whole_ring_is_kept_while_buckets_change_and_comes_back_after_a_fire() {
    run_seeds("whole_ring", whole::run);
}

#[test]
fn history_and_deadlines_come_back_after_a_fire() {
    run_seeds("history_and_deadlines", key_copy::run_burnt);
}

#[test]
fn left_out_bucket_is_never_read_and_a_slow_copy_says_why() {
    run_seeds("left_out", whole::run_left_out);
}

#[test]
fn first_copy_advances_although_its_link_ends_every_35_seconds() {
    world::run(1, 1, first_copy::run_interrupted());
}

#[test]
fn restore_names_each_part_that_the_first_copy_lacked() {
    run_seeds("first_copy", first_copy::run_burnt);
}

#[test]
fn notify_sends_one_alarm_and_one_all_clear_for_an_outage() {
    run_seeds("notify", notify::run);
}

#[test]
#[ignore = "simulates every probe of a week: ./tests/run --long"]
fn week_of_reboots_sends_nothing() {
    world::run(0, 8 * 24, notify::run_week());
}
