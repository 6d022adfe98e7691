//! Network namespaces: created and removed with `ip`, and each entered by a dedicated thread.
//!
//! Names contain the process id, to distinguish leftovers of a killed run from the namespaces of a
//! concurrent one. The host's own interfaces are never touched.

use std::fs::{self, File};
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread::JoinHandle;

use nix::sched::{CloneFlags, setns};

/// Prefix of every lab namespace. The process id follows it.
const PREFIX: &str = "rndl";

/// Returns the full name of namespace `name` in this process's lab number `lab`.
pub fn name(lab: usize, name: &str) -> String {
    format!("{PREFIX}{}-{lab}-{name}", std::process::id())
}

/// Runs `ip -batch`, in a namespace if one is given.
///
/// # Panics If a command fails.
pub fn ip(namespace: Option<&str>, lines: &str) {
    let arguments: &[&str] = match namespace {
        Some(namespace) => &["-n", namespace, "-batch", "-"],
        None => &["-batch", "-"],
    };
    run_with_input("ip", arguments, lines);
}

/// Runs a program with `input` on its standard input.
///
/// # Panics If the program fails.
pub fn run_with_input(program: &str, arguments: &[&str], input: &str) {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("{program} runs ({error}); tests/install.sh installs it"));
    child
        .stdin
        .take()
        .expect("standard input is a pipe")
        .write_all(input.as_bytes())
        .expect("the child reads its input");
    let output = child.wait_with_output().expect("the child exits");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{program} {arguments:?}: {errors}{input}"
    );
}

/// Removes the namespaces of test processes that no longer exist, and kills whatever still runs in
/// them.
pub fn remove_stale() {
    let Ok(entries) = fs::read_dir("/run/netns") else {
        return;
    };
    for entry in entries.flatten() {
        let Ok(name) = entry.file_name().into_string() else {
            continue;
        };
        let owner = name
            .strip_prefix(PREFIX)
            .and_then(|rest| rest.split('-').next());
        let owner = owner.and_then(|pid| pid.parse::<u32>().ok());
        if owner.is_some_and(|pid| !fs::exists(format!("/proc/{pid}")).unwrap_or(true)) {
            kill_all_in(&name);
            let _ = Command::new("ip").args(["netns", "del", &name]).status();
        }
    }
}

/// Kills every other process in a lab namespace.
pub fn kill_all_in(namespace: &str) {
    assert!(namespace.starts_with(PREFIX), "{namespace} is not ours");
    let Ok(output) = Command::new("ip")
        .args(["netns", "pids", namespace])
        .output()
    else {
        return;
    };
    for pid in String::from_utf8_lossy(&output.stdout).split_whitespace() {
        if let Ok(pid) = pid.parse::<i32>()
            && pid != std::process::id() as i32
        {
            let pid = nix::unistd::Pid::from_raw(pid);
            let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
        }
    }
}

type Job = Box<dyn FnOnce() + Send>;

/// A thread inside a network namespace. Sockets that it opens and processes that it starts belong
/// to that namespace.
pub struct Agent {
    jobs: Option<mpsc::Sender<Job>>,
    thread: Option<JoinHandle<()>>,
}

impl Agent {
    /// Starts a thread that enters `namespace`.
    ///
    /// # Panics If the namespace does not exist. The thread panics without root.
    pub fn enter(namespace: &str) -> Self {
        let file = File::open(format!("/run/netns/{namespace}")).expect("the namespace exists");
        let (jobs, queue) = mpsc::channel::<Job>();
        let run = move || {
            setns(&file, CloneFlags::CLONE_NEWNET).expect("entering a namespace needs root");
            queue.into_iter().for_each(|job| job());
        };
        Agent {
            jobs: Some(jobs),
            thread: Some(std::thread::spawn(run)),
        }
    }

    /// Runs `job` in the namespace and waits for its result.
    ///
    /// # Panics If `job` panics.
    pub fn run<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        self.submit(job)
            .recv()
            .expect("the job in the namespace succeeds")
    }

    /// Queues `job` to run in the namespace. The result arrives on the returned channel.
    pub fn submit<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> mpsc::Receiver<T> {
        let (done, result) = mpsc::channel();
        let job = Box::new(move || {
            let _ = done.send(job());
        });
        let jobs = self.jobs.as_ref().expect("the sender lives until the drop");
        jobs.send(job).expect("the agent's thread lives");
        result
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}
