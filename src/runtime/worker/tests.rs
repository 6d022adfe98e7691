//! Tests of the whole engine. The test executable acts as the board and is spawned again as its
//! workers.

use std::fs;
use std::path::Path;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roundel_script::{HostCall, HostReply};
use tokio::time::timeout;

use super::*;

/// Runs before `main`, because a test executable has no `main` of its own that could start a
/// worker.
#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = serve_if_asked;

extern "C" fn serve_if_asked() {
    let arguments = fs::read("/proc/self/cmdline").unwrap_or_default();
    if arguments.split(|byte| *byte == 0).next() == Some(NAME.as_bytes()) {
        inside::serve(PROCESS_BYTES_MAX)
    }
}

/// A host that answers `deeper` with a nested job, and never answers `wait`.
struct NestingHost(Workers);

impl Host for NestingHost {
    fn ask(&self, run: RunId, call: HostCall) -> BoxFuture<'_, HostReply> {
        Box::pin(async move {
            if call.method == "wait" {
                return std::future::pending().await;
            }
            let mut deeper = job("sum");
            deeper.params = call.params.unwrap_or_default();
            deeper.within = Some(run);
            let ran = self
                .0
                .run(deeper, Arc::new(NestingHost(self.0.clone())))
                .await;
            ran.result.map_err(|fault| {
                format!(
                    r#"{{"code":-32023,"message":"{}"}}"#,
                    fault.to_string().replace('"', "'")
                )
            })
        })
    }

    fn print(&self, _: String) {}
}

const SUM: &str = "function sum(n) { return n ? n + ring.call('deeper', n - 1) : 0 }";

/// Returns a job that calls [`SUM`] in the named realm.
fn job(realm: &str) -> Job {
    Job {
        realm: Some(Realm(realm.into())),
        code: SUM.into(),
        function: Some("sum".into()),
        params: "0".into(),
        event: "null".into(),
        me: r#"{"name":"attic"}"#.into(),
        time_max: Duration::from_secs(20),
        within: None,
    }
}

fn text(code: &str, time_ms: u64) -> Job {
    Job {
        realm: None,
        code: code.into(),
        function: None,
        time_max: Duration::from_millis(time_ms),
        ..job("")
    }
}

async fn run(workers: &Workers, job: Job) -> Result<String, Fault> {
    workers
        .run(job, Arc::new(NestingHost(workers.clone())))
        .await
        .result
}

fn idle(workers: &Workers) -> Vec<u32> {
    let state = workers.0.state();
    state.idle.iter().filter_map(|it| it.process.id()).collect()
}

#[tokio::test]
async fn worker_starts_on_demand_and_is_reused() {
    let workers = Workers::default();
    assert!(idle(&workers).is_empty());
    assert_eq!(run(&workers, text("1 + 1", 20_000)).await.unwrap(), "2");
    let first = idle(&workers);
    assert_eq!(
        run(&workers, text("ring.me.name", 20_000)).await.unwrap(),
        r#""attic""#
    );
    assert_eq!(first.len(), 1);
    // Local time needs a file, which was read before the sandbox forbade files.
    let hours = run(&workers, text("typeof new Date(0).getHours()", 20_000)).await;
    assert_eq!(hours.unwrap(), r#""number""#);
    assert_eq!(idle(&workers), first);
    let process = format!("/proc/{}", first[0]);
    assert_eq!(
        fs::read_to_string(format!("{process}/oom_score_adj")).unwrap(),
        "1000\n"
    );
    let status = fs::read_to_string(format!("{process}/status")).unwrap();
    for line in [
        "Name:\troundel-worker",
        "Threads:\t1",
        "NoNewPrivs:\t1",
        "Seccomp:\t2",
    ] {
        assert!(status.contains(line), "{status}");
    }

    workers
        .0
        .state()
        .expire_idle(Instant::now() + IDLE_TIME_MAX);
    assert!(idle(&workers).is_empty());
    let gone = async {
        while Path::new(&process).exists() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(20), gone)
        .await
        .expect("it is ended and reaped");
}

#[tokio::test]
#[ignore = "needs root, because a worker is not dumpable: ./tests/run lab"]
async fn worker_has_no_environment_and_only_its_two_pipes() {
    let workers = Workers::default();
    assert_eq!(run(&workers, text("1 + 1", 20_000)).await.unwrap(), "2");
    let process = format!("/proc/{}", idle(&workers)[0]);
    assert_eq!(fs::read(format!("{process}/environ")).unwrap(), b"");
    assert_eq!(fs::read_dir(format!("{process}/fd")).unwrap().count(), 2);
}

#[tokio::test]
#[ignore = "depends on real time: ./tests/run lab"]
async fn endless_job_times_out_without_affecting_others() {
    let workers = Workers::default();
    let time = Duration::from_millis(200);
    for code in [
        "while (true) {}",
        "/^(a+)+$/.test('a'.repeat(60) + 'b')",
        // A single call into the engine, which ignores interrupts.
        "const a = 'a'.repeat(1 << 20); (a + a).indexOf(a + 'b')",
        "ring.call('wait')",
        "try { ring.call('wait') } catch { 1 }",
    ] {
        let start = Instant::now();
        let host = Arc::new(NestingHost(workers.clone()));
        let late = workers.run(text(code, 200), host);
        let (late, other) = tokio::join!(late, run(&workers, text("2 + 2", 20_000)));
        assert_eq!(late.result, Err(Fault::Late(time)), "{code}");
        assert_eq!(other.unwrap(), "4");
        let took = start.elapsed();
        assert!(took >= time, "{code}: {took:?}");
        assert!(late.cpu <= took, "{code}: {:?} in {took:?}", late.cpu);
        // The machine may be busy with other tests.
        assert!(
            took < time + GRACE + Duration::from_secs(5),
            "{code}: {took:?}"
        );
    }
}

#[tokio::test]
async fn only_the_run_of_a_process_that_dies_is_lost() {
    let workers = Workers::default();
    run(&workers, job("a")).await.unwrap();
    let id = i32::try_from(idle(&workers)[0]).unwrap();
    let lost = run(&workers, text("ring.call('wait')", 20_000));
    let other = run(
        &workers,
        text("for (let n = 0; n < 1e6; n += 1); 'fine'", 20_000),
    );
    let crash = async {
        while !idle(&workers).is_empty() {
            tokio::task::yield_now().await;
        }
        kill(Pid::from_raw(id), Signal::SIGKILL).unwrap();
    };
    let (lost, other, ()) = tokio::join!(lost, other, crash);
    assert!(
        matches!(&lost, Err(Fault::Crashed(why)) if why.contains("killed")),
        "{lost:?}"
    );
    assert_eq!(other.unwrap(), r#""fine""#);
    assert_eq!(run(&workers, text("5", 20_000)).await.unwrap(), "5");

    // A process that dies while idle affects no job.
    for id in idle(&workers) {
        kill(Pid::from_raw(i32::try_from(id).unwrap()), Signal::SIGKILL).unwrap();
    }
    let is_any_alive = || {
        let mut state = workers.0.state();
        state.idle.iter_mut().any(|it| it.process.is_alive())
    };
    while is_any_alive() {
        tokio::task::yield_now().await;
    }
    assert_eq!(run(&workers, text("6", 20_000)).await.unwrap(), "6");
}

#[tokio::test]
async fn full_workers_never_wait_for_each_other() {
    let workers = Workers::default();
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..2 * WORKERS_MAX {
        let workers = workers.clone();
        let mut job = job(&format!("realm {}", number % 3));
        job.params = "4".into();
        tasks.spawn(async move { run(&workers, job).await });
    }
    for result in tasks.join_all().await {
        assert_eq!(result.unwrap(), "10");
    }
    assert_eq!(idle(&workers).len(), WORKERS_MAX);
    assert!(workers.0.state().nested_calls.is_empty());
}

#[tokio::test]
#[ignore = "depends on real time: ./tests/run lab"]
async fn nested_run_ends_at_the_outer_deadline() {
    let workers = Workers::default();
    let mut outer = job("a");
    outer.code = "function sum(n) { while (!n); return ring.call('deeper', 3) }".into();
    outer.params = "1".into();
    outer.time_max = Duration::from_millis(300);
    let start = Instant::now();
    let host = Arc::new(EndlessHost(workers.clone()));
    let late = workers.run(outer, host).await.result;
    assert_eq!(late, Err(Fault::Late(Duration::from_millis(300))));
    assert!(start.elapsed() < Duration::from_secs(10));
    assert_eq!(run(&workers, text("7", 20_000)).await.unwrap(), "7");
}

/// A host that answers with an endless nested job, limited to one minute.
struct EndlessHost(Workers);

impl Host for EndlessHost {
    fn ask(&self, run: RunId, _: HostCall) -> BoxFuture<'_, HostReply> {
        let mut job = text("while (true) {}", 60_000);
        job.within = Some(run);
        let ran = self.0.run(job, Arc::new(EndlessHost(self.0.clone())));
        Box::pin(async move {
            ran.await
                .result
                .map_err(|_| r#"{"code":1,"message":""}"#.into())
        })
    }

    fn print(&self, _: String) {}
}

#[tokio::test]
async fn a_realm_is_kept_until_others_need_its_place_or_its_code_changes() {
    let workers = Workers::default();
    let count = |realm: &str, step: &str| {
        let mut job = job(realm);
        job.code = format!("let n = 0; function sum() {{ return n += {step} }}").into();
        run(&workers, job)
    };
    assert_eq!(count("a", "1").await.unwrap(), "1");
    assert_eq!(count("a", "1").await.unwrap(), "2");
    for other in 0..REALMS_MAX {
        count(&other.to_string(), "1").await.unwrap();
    }
    assert_eq!(count("a", "1").await.unwrap(), "1");
    assert_eq!(count("a", "5").await.unwrap(), "5");
    assert_eq!(idle(&workers).len(), 1);
}

#[tokio::test]
async fn code_is_checked_without_a_call() {
    let workers = Workers::default();
    let check = |job: Job| {
        let ran = workers.check(job, Arc::new(NestingHost(workers.clone())));
        async { ran.await.result }
    };
    let mut endless = job("a");
    endless.code = "function sum() { while (true); }".into();
    assert_eq!(check(endless).await.unwrap(), "null");
    assert_eq!(check(text("while (true);", 20_000)).await.unwrap(), "null");
    for (code, line) in [("\n1 +", Some(2)), ("function other() {}", None)] {
        let mut broken = job("a");
        broken.code = code.into();
        let fault = check(broken).await.unwrap_err();
        assert!(
            matches!(&fault, Fault::Compile { line: at, .. } if *at == line),
            "{fault:?}"
        );
    }
    let fault = check(text("1;\n2 +;", 20_000)).await.unwrap_err();
    assert!(
        matches!(&fault, Fault::Compile { line: Some(2), .. }),
        "{fault:?}"
    );
}

#[tokio::test]
async fn too_many_jobs_are_refused() {
    let workers = Workers::default();
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..WORKERS_MAX + WAITING_MAX {
        let workers = workers.clone();
        tasks.spawn(async move { run(&workers, text("ring.call('wait')", 20_000)).await });
    }
    while workers.0.state().waiting.len() < WAITING_MAX {
        tokio::task::yield_now().await;
    }
    assert_eq!(run(&workers, text("1", 1_000)).await, Err(Fault::Busy));
}

/// Runs a job with a shell script as a fake worker, and returns the error.
async fn on(directory: &Path, script: &str) -> String {
    let program = directory.join("worker");
    let source = directory.join("source");
    fs::write(&source, format!("#!/bin/sh\n{script}\n")).unwrap();
    // A fork in another test may keep the source open for writing, so that it cannot be executed.
    let installed = std::process::Command::new("install")
        .args([&source, &program])
        .status();
    assert!(installed.unwrap().success());
    let workers = Workers::of(program);
    let result = run(&workers, text("1", 20_000)).await;
    assert!(idle(&workers).is_empty());
    result.unwrap_err().to_string()
}

#[tokio::test]
async fn worker_that_fails_to_start_or_sends_garbage_is_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let on = |script: &'static str| on(directory.path(), script);
    assert!(on("exit 1").await.contains("restart the board"));
    // The report `Unfit`, with a reason.
    let unfit = r"printf '\0\0\0\4\1\2no'";
    assert!(on(unfit).await.contains("(no); use a Linux kernel"));
    let ready = r"printf '\0\0\0\1\0'; ";
    // A malformed frame, an unknown run, a result that is not JSON, an oversized frame.
    for nonsense in [
        r"\0\0\0\1\11",
        r"\0\0\0\5\4\7\0\1\61",
        r"\0\0\0\5\4\1\0\1x",
        r"\377\0\0\0",
    ] {
        let script = format!("{ready}printf '{nonsense}'; read -r line");
        let error = super::tests::on(directory.path(), &script).await;
        assert!(error.contains("malformed"), "{nonsense}: {error}");
    }
    // Call 435 is the same on every architecture.
    let forbidden = format!(r"{ready}printf '\0\0\0\3\5\263\3'; read -r line");
    let error = super::tests::on(directory.path(), &forbidden).await;
    assert!(error.contains("forbidden system call clone3"), "{error}");
    let none = Workers::of("/nowhere".into());
    let fault = run(&none, text("1", 1_000)).await.unwrap_err();
    assert!(
        matches!(&fault, Fault::Engine(why) if why.contains("free some memory")),
        "{fault}"
    );
    assert_eq!(none.trouble(), Some(fault.to_string()));
}

/// A script that returns its parameter, or loops forever if that is 'loop'. Some runs call the
/// board first.
const MOSTLY_SHORT: &str = "function sum(n) {
    if (n === 'loop') for (;;);
    return n % 16 === 9 ? ring.call('deeper', 0) + n : n
}";

#[tokio::test]
#[ignore = "depends on real time: ./tests/run lab"]
async fn short_runs_follow_each_other_and_none_waits_for_a_loop_among_them() {
    let workers = Workers::default();
    let call = |params: String, time_ms| Job {
        code: MOSTLY_SHORT.into(),
        params,
        time_max: Duration::from_millis(time_ms),
        ..job("mostly")
    };
    let loops = 2;
    for turn in 0..20 {
        let mut tasks = tokio::task::JoinSet::new();
        for n in 0..WAITING_MAX {
            // Two loops arrive once these runs are known to be short.
            let is_loop = turn == 19 && (20..20 + loops).contains(&n);
            let params = if is_loop {
                "\"loop\"".to_owned()
            } else {
                n.to_string()
            };
            let (workers, call) = (workers.clone(), call(params.clone(), 4_000));
            tasks.spawn(async move { (params, run(&workers, call).await) });
        }
        let began = Instant::now();
        let mut late = 0;
        while let Some(ended) = tasks.join_next().await {
            let (params, result) = ended.unwrap();
            match result {
                Ok(answer) => {
                    assert_eq!(answer, params);
                    assert!(began.elapsed() < Duration::from_secs(3), "{params} waited");
                }
                Err(Fault::Late(_)) => late += 1,
                Err(other) => panic!("{params}: {other}"),
            }
        }
        assert_eq!(late, if turn == 19 { loops } else { 0 });
    }
    // The processes that ran the loops were killed, and new ones work.
    assert_eq!(run(&workers, call("1".into(), 4_000)).await.unwrap(), "1");
}

#[tokio::test]
async fn busy_process_gets_idle_priority_and_is_not_reused() {
    let workers = Workers::default();
    // Only the time in which the script runs counts, not that in which it waits for a core.
    let waits = "for (let ticks = 0, last; ticks < 120; ) { const now = Date.now(); \
                 ticks += now != last; last = now }; 1";
    let busy = tokio::spawn({
        let workers = workers.clone();
        async move { run(&workers, text(waits, 200_000)).await }
    });
    let has_idle_priority = async {
        // The 41st field is the policy: 5 is SCHED_IDLE.
        while !any_child_stat(|stat| stat.split(' ').nth(40) == Some("5")) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(20), has_idle_priority)
        .await
        .unwrap();
    assert_eq!(busy.await.unwrap().unwrap(), "1");
    assert!(idle(&workers).is_empty());
    assert_eq!(run(&workers, text("1", 20_000)).await.unwrap(), "1");
    assert_eq!(idle(&workers).len(), 1);
}

/// Returns whether the `/proc/PID/stat` line of any child process matches.
fn any_child_stat(is_wanted: impl Fn(&str) -> bool) -> bool {
    let tasks = fs::read_dir("/proc/self/task").unwrap().flatten();
    let children = tasks.filter_map(|task| fs::read_to_string(task.path().join("children")).ok());
    let children: Vec<String> = children.collect();
    let mut ids = children.iter().flat_map(|ids| ids.split_whitespace());
    ids.any(|id| {
        let stat = fs::read_to_string(format!("/proc/{id}/stat"));
        stat.is_ok_and(|stat| is_wanted(&stat))
    })
}
