//! The binary as a script worker: it switches to worker mode before doing anything else.

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use roundel::runtime::worker::Workers;
use roundel::script::{BoxFuture, Engine, Fault, Host, HostCall, HostReply, Job, RunId};

use crate::ROUNDEL;

/// A host that answers each call with the name of the method.
struct Echo;

impl Host for Echo {
    fn ask(&self, _: RunId, request: HostCall) -> BoxFuture<'_, HostReply> {
        Box::pin(async move { Ok(format!("\"{}\"", request.method)) })
    }

    fn print(&self, _: String) {}
}

#[tokio::test]
async fn binary_runs_scripts_as_worker() {
    let workers = Workers::of(ROUNDEL.into());
    let job = Job {
        realm: None,
        code: "[1 + 1, ring.call('who'), ring.me.name, new Date(0).getTime()]".into(),
        function: None,
        params: "null".into(),
        event: "null".into(),
        me: r#"{"name":"attic"}"#.into(),
        time_max: Duration::from_secs(20),
        within: None,
    };
    let outcome = workers.run(job, Arc::new(Echo)).await;
    assert_eq!(outcome.result.as_deref(), Ok(r#"[2,"who","attic",0]"#));
}

/// The dynamic loader of Debian 13, as `tests/debian13.sh` unpacks it beside that C library.
fn debian_13_loader() -> PathBuf {
    let unpacked = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/glibc/root/usr/lib");
    let list = |directory: &Path| {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        entries.map(|entry| entry.path()).collect::<Vec<_>>()
    };
    let mut files = list(&unpacked).into_iter().flat_map(|it| list(&it));
    let is_loader = |file: &PathBuf| {
        file.to_string_lossy().contains("/ld-linux") && file.with_file_name("libc.so.6").exists()
    };
    files.find(is_loader).expect("tests/debian13.sh has run")
}

#[tokio::test]
async fn scripts_run_on_debian_13_glibc() {
    let loader = debian_13_loader();
    let libraries = loader.parent().expect("it is in a directory");
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name: &str| directory.path().join(name);
    symlink(&loader, path("loader")).expect("it is ours");
    symlink(libraries, path("lib")).expect("it is ours");
    symlink(ROUNDEL, path("roundel")).expect("it is ours");
    let wrapper = "#!/bin/sh\ncd \"${0%/*}\" && echo $$ >pid &&\n\
                   exec ./loader --library-path lib --argv0 'roundel worker' ./roundel\n";
    fs::write(path("text"), wrapper).expect("it is ours");
    // Copy with `install`: a file that this process wrote may still be open in a child of another
    // test, and executing it would fail with ETXTBSY.
    let mut install = Command::new("install");
    install.args([path("text"), path("worker")]);
    assert!(install.status().expect("it runs").success());

    let workers = Workers::of(path("worker"));
    let run = async |code: &str| {
        let job = Job {
            realm: None,
            code: code.into(),
            function: None,
            params: "null".into(),
            event: "null".into(),
            me: "{}".into(),
            time_max: Duration::from_secs(20),
            within: None,
        };
        workers.run(job, Arc::new(Echo)).await.result
    };
    let usual = "print('a'); [1 + 1, ring.call('who'), Math.random() < 1, new Date().getDay() < 7]";
    assert_eq!(run(usual).await.as_deref(), Ok(r#"[2,"who",true,true]"#));
    let large = run("let s = 'x'; for (;;) s = (s + s).toUpperCase()").await;
    assert!(matches!(large, Err(Fault::Room(_))), "{large:?}");
    // A worker that has run for long is not reused, so the next job may start another.
    let uses_debian_13 = async || {
        assert_eq!(run("1").await.as_deref(), Ok("1"));
        let id = fs::read_to_string(path("pid")).expect("the wrapper wrote it");
        let maps = fs::read_to_string(format!("/proc/{}/maps", id.trim())).unwrap_or_default();
        let mut lines = maps.lines();
        lines.any(|line| line.contains("/glibc/root/") && line.ends_with("/libc.so.6"))
    };
    assert!(uses_debian_13().await || uses_debian_13().await);
}

#[test]
fn worker_exits_without_board() {
    let worker = Command::new(ROUNDEL)
        .arg0("roundel worker")
        .arg("--help")
        .stdin(Stdio::null())
        .output()
        .expect("it starts");
    // The worker's ready frame.
    assert_eq!(worker.stdout, [0, 0, 0, 1, 0]);
    assert_eq!(worker.stderr, b"");
}
