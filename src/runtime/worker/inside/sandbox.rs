//! The sandbox that a worker enters, irreversibly, before it reads its first command: no files,
//! sockets, processes or privileges, and only system calls that move bytes, manage memory or read
//! the clock.
//!
//! An attacker who breaks the engine is left with two pipes to the board, some memory and low
//! priority. The filter is classic BPF (seccomp(2)), written by hand because the list is short and
//! the crates for it do not support 32-bit ARM.
//!
//! The kernel refuses a forbidden call and raises SIGSYS. The handler sends the call's number to
//! the board and exits.

use std::fs;
use std::io;

use nix::libc::{self, c_int, c_long, c_void, sock_filter, sock_fprog};
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};

use roundel_script::frame;

/// The priority of a `nice` background job, so that a script never slows a put or get.
const NICE: libc::c_int = 10;

/// A sandbox feature that this system does not support.
#[derive(Debug, thiserror::Error)]
#[error("{what}: {error}")]
pub struct SandboxError {
    what: &'static str,
    error: io::Error,
}

fn sandbox_error<E: Into<io::Error>>(what: &'static str) -> impl FnOnce(E) -> SandboxError {
    move |error| SandboxError {
        what,
        error: error.into(),
    }
}

/// Confines the calling process, which must have a single thread. Descriptors 0 and 1 stay
/// open, and its address space may grow by `growth_bytes`.
///
/// # Errors
/// [`SandboxError`]: the process is only partly confined, and must not run any script.
pub fn enter(growth_bytes: usize) -> Result<(), SandboxError> {
    lower_priority();
    read_time_zone();
    let own = fs::read_to_string("/proc/self/statm").map_err(sandbox_error(
        "cannot determine the process \
            size",
    ))?;
    close_all_but_pipes();
    let process = [
        (
            Resource::RLIMIT_AS,
            address_space(&own) + growth_bytes as libc::rlim_t,
        ),
        (Resource::RLIMIT_CORE, 0),
        (Resource::RLIMIT_NOFILE, 0),
        (Resource::RLIMIT_NPROC, 0),
    ];
    for (what, max) in process {
        setrlimit(what, max, max).map_err(sandbox_error("cannot set a resource limit"))?;
    }
    prctl::set_dumpable(false).map_err(sandbox_error("cannot disable memory dumps"))?;
    prctl::set_pdeathsig(Signal::SIGKILL).map_err(sandbox_error(
        "cannot set the parent-death \
        signal",
    ))?;
    prctl::set_no_new_privs().map_err(sandbox_error("cannot set no_new_privs"))?;
    set_signal_handlers().map_err(sandbox_error(
        "cannot install the handler for forbidden system \
        calls",
    ))?;
    filter_calls().map_err(sandbox_error("cannot install the system call filter"))
}

fn set_signal_handlers() -> nix::Result<()> {
    let report = SigHandler::SigAction(report_forbidden);
    // Rust's own handlers of memory faults make forbidden calls, which would hide the crash.
    for (signal, handler) in [
        (Signal::SIGSYS, report),
        (Signal::SIGSEGV, SigHandler::SigDfl),
        (Signal::SIGBUS, SigHandler::SigDfl),
    ] {
        let action = SigAction::new(handler, SaFlags::empty(), SigSet::empty());
        // SAFETY: the one handler takes no lock, does not allocate and does not return.
        unsafe { sigaction(signal, &action) }?;
    }
    SigSet::from(Signal::SIGSYS).thread_unblock()
}

/// The start of the kernel's `siginfo_t` for SIGSYS (sigaction(2)).
#[repr(C)]
struct SigsysInfo {
    signal: c_int,
    error: c_int,
    code: c_int,
    address: *mut c_void,
    number: u32,
}

/// The `code` of a signal that a filter has raised.
const SYS_SECCOMP: c_int = 1;

extern "C" fn report_forbidden(_: c_int, info: *mut libc::siginfo_t, _: *mut c_void) {
    // SAFETY: the kernel passes a whole `siginfo_t`, which is larger and aligned alike.
    let info = unsafe { &*info.cast::<SigsysInfo>() };
    if info.code == SYS_SECCOMP {
        let mut buffer = [0; 16];
        let report = frame::encode_forbidden(info.number, &mut buffer);
        // SAFETY: write(2) reads these bytes, which outlive the call.
        unsafe { libc::write(1, report.as_ptr().cast(), report.len()) };
    }
    super::exit(1)
}

/// Lowers the process's priority and sets its name. Best effort: the sandbox does not depend on it.
fn lower_priority() {
    let _ = prctl::set_name(c"roundel-worker");
    let _ = std::env::set_current_dir("/");
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    // SAFETY: setpriority(2) changes a number of this process and reads no memory of it.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, NICE) };
}

/// Makes the C library load and cache the time zone, for which it opens files.
fn read_time_zone() {
    // On 32-bit processors `time_t` has 4 or 8 bytes, and this value is right for both.
    let now = 0u64;
    // SAFETY: all zeroes is valid for this struct of numbers and one pointer, which is not read.
    let mut local: libc::tm = unsafe { std::mem::zeroed() };
    // SAFETY: localtime_r(3) reads the first and writes the second, and both outlive the call.
    unsafe { libc::localtime_r((&raw const now).cast(), &mut local) };
}

fn close_all_but_pipes() {
    // SAFETY: close_range(2) reads no memory. Descriptor 2 was opened at start-up and has no owner;
    // no other descriptor has an owner here either.
    let closed = unsafe { libc::syscall(libc::SYS_close_range, 2u32, u32::MAX, 0u32) };
    if closed != 0 {
        // Linux before 5.9.
        let (max, _) = getrlimit(Resource::RLIMIT_NOFILE).unwrap_or((1_024, 1_024));
        for descriptor in 2..max.min(65_536) {
            // SAFETY: as above.
            unsafe { libc::close(descriptor as libc::c_int) };
        }
    }
}

/// Returns the bytes that the process has mapped. `statm`: proc_pid_statm(5).
fn address_space(statm: &str) -> libc::rlim_t {
    let pages = statm.split(' ').next().and_then(|it| it.parse().ok());
    // SAFETY: sysconf(3) only returns a number.
    let page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    pages.unwrap_or(0) * libc::rlim_t::try_from(page_bytes).unwrap_or(4_096)
}

#[cfg(target_arch = "x86_64")]
const ARCHITECTURE: u32 = 0xc000_003e;
#[cfg(target_arch = "aarch64")]
const ARCHITECTURE: u32 = 0xc000_00b7;
#[cfg(target_arch = "arm")]
const ARCHITECTURE: u32 = 0x4000_0028;
/// Matches no kernel, so every call is refused and no worker ever becomes ready.
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64", target_arch = "arm")))]
const ARCHITECTURE: u32 = 0;

const CALLS: &[c_long] = &[
    libc::SYS_read,
    libc::SYS_write,
    libc::SYS_brk,
    libc::SYS_munmap,
    libc::SYS_mremap,
    libc::SYS_madvise,
    libc::SYS_clock_gettime,
    libc::SYS_gettimeofday,
    // Seeds of hash tables.
    libc::SYS_getrandom,
    libc::SYS_exit_group,
    // A panic and abort(3) call these first.
    libc::SYS_getpid,
    libc::SYS_gettid,
    // clock_gettime64, which the C libraries of 32-bit ARM use for times after 2038.
    #[cfg(target_arch = "arm")]
    403,
];

/// Calls that report success and do nothing. Since 2.41 glibc blocks signals while it sets up
/// getrandom(3). No handler here returns, so none needs blocking, and SIGSYS stays deliverable.
const IGNORED_CALLS: &[c_long] = &[libc::SYS_rt_sigprocmask];

/// Calls whose third argument is a memory protection, in which `PROT_EXEC` is forbidden.
const MEMORY_CALLS: &[c_long] = &[
    #[cfg(not(target_arch = "arm"))]
    libc::SYS_mmap,
    #[cfg(target_arch = "arm")]
    libc::SYS_mmap2,
    libc::SYS_mprotect,
];

/// The only allowed futex(2) operation. A one-time lock wakes its possible waiters with it.
const WAKE: u32 = (libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG) as u32;

/// Offsets in the kernel's `struct seccomp_data`; all of these processors are little-endian.
const NUMBER: u32 = 0;
const ARCHITECTURE_AT: u32 = 4;
const FIRST_ARGUMENT: u32 = 16;
const SECOND_ARGUMENT: u32 = 16 + 8;
const THIRD_ARGUMENT: u32 = 16 + 2 * 8;

const fn step(code: u32, k: u32, if_true: u8, if_false: u8) -> sock_filter {
    sock_filter {
        code: code as u16,
        jt: if_true,
        jf: if_false,
        k,
    }
}

/// Builds the filter, in which a forbidden call raises SIGSYS.
fn filter() -> Vec<sock_filter> {
    let load = |at| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, at, 0, 0);
    let equal = |k, if_true, if_false| {
        let code = libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K;
        step(code, k, if_true, if_false)
    };
    let ret = |k| step(libc::BPF_RET | libc::BPF_K, k, 0, 0);
    let allow = ret(libc::SECCOMP_RET_ALLOW);
    // With an error number of zero.
    let ignore = ret(libc::SECCOMP_RET_ERRNO);
    let forbid = ret(libc::SECCOMP_RET_TRAP);
    let kill = ret(libc::SECCOMP_RET_KILL_PROCESS);
    // Call numbers differ between architectures, and one kernel may support two.
    let mut filter = vec![load(ARCHITECTURE_AT), equal(ARCHITECTURE, 1, 0), kill];
    filter.push(load(NUMBER));
    for &call in CALLS {
        filter.extend([equal(call as u32, 0, 1), allow]);
    }
    for &call in IGNORED_CALLS {
        filter.extend([equal(call as u32, 0, 1), ignore]);
    }
    for &call in MEMORY_CALLS {
        let runs = libc::BPF_JMP | libc::BPF_JSET | libc::BPF_K;
        filter.extend([
            equal(call as u32, 0, 4),
            load(THIRD_ARGUMENT),
            step(runs, libc::PROT_EXEC as u32, 1, 0),
            allow,
            forbid,
        ]);
    }
    // The allocator names its mappings, on kernels that support that.
    filter.extend([
        equal(libc::SYS_prctl as u32, 0, 4),
        load(FIRST_ARGUMENT),
        equal(libc::PR_SET_VMA as u32, 0, 1),
        ignore,
        forbid,
    ]);
    filter.extend([
        equal(libc::SYS_futex as u32, 0, 3),
        load(SECOND_ARGUMENT),
        equal(WAKE, 0, 1),
        allow,
        forbid,
    ]);
    filter
}

fn filter_calls() -> io::Result<()> {
    let mut filter = filter();
    let program = sock_fprog {
        len: filter.len() as u16,
        filter: filter.as_mut_ptr(),
    };
    // SAFETY: the kernel copies the program, whose length is correct, and keeps no pointer.
    let set = unsafe {
        libc::prctl(
            libc::PR_SET_SECCOMP,
            libc::SECCOMP_MODE_FILTER,
            &raw const program,
        )
    };
    match set {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::fd::AsRawFd;
    use std::process::Command;

    use nix::sys::wait::{WaitStatus, waitpid};
    use nix::unistd::{ForkResult, fork};

    use super::*;
    use crate::worker::{PROCESS_BYTES_MAX, syscall};

    /// Forks a process that enters the sandbox and runs `act`. Returns its exit status and the name
    /// of the forbidden call that it reports, if any.
    fn confined(act: fn() -> bool) -> (WaitStatus, Option<&'static str>) {
        let (mut reports, pipe) = io::pipe().unwrap();
        // SAFETY: the C library keeps its allocator usable in a child, which needs no other lock
        // that a thread of this program could hold, and leaves without running destructors.
        match unsafe { fork() }.unwrap() {
            ForkResult::Parent { child } => {
                drop(pipe);
                let mut bytes = Vec::new();
                reports.read_to_end(&mut bytes).unwrap();
                let name = match bytes.get(4..).map(frame::decode) {
                    Some(Ok(frame::Report::Forbidden(number))) => syscall::name(number),
                    _ => None,
                };
                (waitpid(child, None).unwrap(), name)
            }
            ForkResult::Child => {
                // SAFETY: nothing in this child owns descriptor 1.
                unsafe { libc::dup2(pipe.as_raw_fd(), 1) };
                let code = match enter(PROCESS_BYTES_MAX) {
                    Ok(()) => i32::from(!act()),
                    Err(_) => 99,
                };
                // SAFETY: ends this process.
                unsafe { libc::_exit(code) }
            }
        }
    }

    fn exited_cleanly(ended: (WaitStatus, Option<&str>)) -> bool {
        matches!(ended, (WaitStatus::Exited(_, 0), None))
    }

    #[test]
    fn memory_and_time_are_all_that_is_left() {
        let status = confined(|| {
            let large = vec![1u8; 32 << 20];
            let now = std::time::SystemTime::now();
            large[5 << 20] == 1 && now > std::time::UNIX_EPOCH
        });
        assert!(exited_cleanly(status), "{status:?}");
        let status = confined(|| {
            Vec::<u8>::new()
                .try_reserve_exact(PROCESS_BYTES_MAX)
                .is_err()
        });
        assert!(exited_cleanly(status), "{status:?}");
    }

    #[test]
    fn files_sockets_processes_and_code_are_forbidden() {
        let forbidden: [fn() -> bool; 7] = [
            || fs::read("/etc/passwd").is_ok(),
            || fs::write("/tmp/roundel-sandbox", "").is_ok(),
            || std::net::UdpSocket::bind("127.0.0.1:0").is_ok(),
            || std::os::unix::net::UnixStream::pair().is_ok(),
            || Command::new("/bin/true").spawn().is_ok(),
            || std::thread::Builder::new().spawn(|| ()).is_ok(),
            || {
                let (protection, flags) = (
                    libc::PROT_READ | libc::PROT_EXEC,
                    libc::MAP_PRIVATE | libc::MAP_ANONYMOUS,
                );
                // SAFETY: a new mapping touches no memory that is in use.
                let page =
                    unsafe { libc::mmap(std::ptr::null_mut(), 4_096, protection, flags, -1, 0) };
                page != libc::MAP_FAILED
            },
        ];
        for (number, act) in forbidden.into_iter().enumerate() {
            let status = confined(act);
            let is_reported = matches!(status, (WaitStatus::Exited(_, 1), Some(_)));
            assert!(is_reported, "{number}: {status:?}");
        }
    }

    #[test]
    fn blocking_signals_succeeds_and_a_forbidden_call_is_still_named() {
        let status = confined(|| SigSet::all().thread_block().is_ok());
        assert!(exited_cleanly(status), "{status:?}");
        let (_, name) = confined(|| {
            SigSet::all().thread_block().is_ok() && std::net::UdpSocket::bind("127.0.0.1:0").is_ok()
        });
        assert_eq!(name, Some("socket"));
    }

    #[test]
    fn naming_a_mapping_succeeds_and_other_settings_of_the_process_are_forbidden() {
        // SAFETY: the filter answers the call, so the kernel reads none of the arguments.
        let status = confined(|| unsafe { libc::prctl(libc::PR_SET_VMA, 0, 0, 0, 0) } == 0);
        assert!(exited_cleanly(status), "{status:?}");
        let (_, name) = confined(|| prctl::set_dumpable(true).is_ok());
        assert_eq!(name, Some("prctl"));
    }

    #[test]
    fn the_first_two_descriptors_alone_stay_open() {
        let status = confined(|| {
            // SAFETY: the pointer is valid, and zero bytes are written.
            let wrote = |to| unsafe { libc::write(to, c"".as_ptr().cast(), 0) };
            (2..200).all(|descriptor| wrote(descriptor) == -1)
        });
        assert!(exited_cleanly(status), "{status:?}");
    }
}
