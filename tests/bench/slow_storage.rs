//! Slow storage: delays every `fsync`, `fdatasync` and `syncfs` of the servers, as an SD card does.
//!
//! A seccomp filter reports these calls to the benchmark, which lets each continue after the
//! delay (seccomp_unotify(2), Linux 5.19). Unlike a preloaded library this works for static
//! programs, and unlike tracing it stops no other call. The servers are still direct children of
//! the benchmark, so their CPU time and memory are measured as usual.

use std::collections::VecDeque;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{mem, panic, ptr, thread};

use nix::errno::Errno;
use nix::libc;
use nix::sys::time::TimeSpec;

use crate::fault::Fault;

/// The time added to each sync. Syncs of different threads are delayed concurrently.
pub const DELAY: Duration = Duration::from_millis(8);
/// How often the end of the work is checked while no sync is waiting.
const IDLE_POLL: Duration = Duration::from_millis(50);

/// Runs `work` on a thread whose syncs are delayed, as are those of every process that it starts.
/// Counts the delayed syncs in `delayed`.
///
/// # Errors
/// The kernel rejects the filter, or `work` fails.
pub fn run<T: Send>(
    delayed: &AtomicU64,
    work: impl FnOnce() -> Result<T, Fault> + Send,
) -> Result<T, Fault> {
    let (sender, receiver) = mpsc::channel();
    thread::scope(|scope| {
        let worker = scope.spawn(move || {
            let listener = Listener::install()
                .map_err(|it| Fault::from(it).context("slow storage needs seccomp, Linux 5.19"))?;
            sender.send(listener)?;
            work()
        });
        if let Ok(listener) = receiver.recv() {
            listener.serve(delayed, || worker.is_finished())?;
        }
        worker.join().unwrap_or_else(|it| panic::resume_unwind(it))
    })
}

/// Receives the syncs that the filter stops. Once it is dropped, they fail with `ENOSYS`.
struct Listener(OwnedFd);

impl Listener {
    /// Installs the filter on the calling thread, for the rest of its life.
    fn install() -> Result<Self, Errno> {
        let instruction = |code: u32, k, jt| libc::sock_filter {
            code: code as u16,
            jt,
            jf: 0,
            k,
        };
        let jump_if_equal = libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K;
        let number_offset = mem::offset_of!(libc::seccomp_data, nr) as u32;
        let mut filter = [
            instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, number_offset, 0),
            instruction(jump_if_equal, libc::SYS_syncfs as u32, 3),
            instruction(jump_if_equal, libc::SYS_fsync as u32, 2),
            instruction(jump_if_equal, libc::SYS_fdatasync as u32, 1),
            instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
            instruction(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0),
        ];
        let program = libc::sock_fprog {
            len: filter.len() as u16,
            filter: filter.as_mut_ptr(),
        };
        // The filter must not turn on mitigations that slow the processor, and Go's preemption
        // signals must not restart a delay.
        let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER
            | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW
            | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
        nix::sys::prctl::set_no_new_privs()?;
        let mode = libc::SECCOMP_SET_MODE_FILTER;
        // SAFETY: `program` and `filter` outlive the call, which copies them.
        let fd = unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) };
        let fd = Errno::result(fd)? as i32;
        // SAFETY: the call returned a new descriptor, which nothing else owns.
        Ok(Listener(unsafe { OwnedFd::from_raw_fd(fd) }))
    }

    /// Resumes each sync after `DELAY`, until `is_done`.
    fn serve(self, delayed: &AtomicU64, is_done: impl Fn() -> bool) -> Result<(), Errno> {
        let mut waiting: VecDeque<(Instant, u64)> = VecDeque::new();
        while !is_done() {
            let now = Instant::now();
            let step = match waiting.front().copied() {
                Some((due, id)) if due <= now => {
                    waiting.pop_front();
                    self.resume(id).map(|()| {
                        delayed.fetch_add(1, Ordering::Relaxed);
                    })
                }
                first => self
                    .receive(first.map_or(IDLE_POLL, |(due, _)| due - now))
                    .map(|id| waiting.extend(id.map(|id| (Instant::now() + DELAY, id)))),
            };
            match step {
                // ENOENT: the calling thread was interrupted or killed.
                Ok(()) | Err(Errno::ENOENT | Errno::EINTR) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the id of the next stopped sync, or `None` if none arrives within `timeout`.
    fn receive(&self, timeout: Duration) -> Result<Option<u64>, Errno> {
        let fd = self.0.as_raw_fd();
        let mut poll = libc::pollfd {
            fd,
            events: libc::POLLIN,
            revents: 0,
        };
        let timeout = TimeSpec::from_duration(timeout);
        // SAFETY: both pointers are valid during the call, and the signal mask may be null.
        Errno::result(unsafe { libc::ppoll(&mut poll, 1, timeout.as_ref(), ptr::null()) })?;
        if poll.revents & libc::POLLIN == 0 {
            return Ok(None);
        }
        // SAFETY: the struct consists of integers, and the kernel requires it to be zeroed.
        let mut call: libc::seccomp_notif = unsafe { mem::zeroed() };
        // SAFETY: this request writes one `seccomp_notif`.
        Errno::result(unsafe { libc::ioctl(fd, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) })?;
        Ok(Some(call.id))
    }

    /// Lets the kernel execute a stopped sync.
    fn resume(&self, id: u64) -> Result<(), Errno> {
        let mut response = libc::seccomp_notif_resp {
            id,
            val: 0,
            error: 0,
            flags: libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32,
        };
        let request = libc::SECCOMP_IOCTL_NOTIF_SEND;
        // SAFETY: this request reads one `seccomp_notif_resp`.
        let sent = unsafe { libc::ioctl(self.0.as_raw_fd(), request, &raw mut response) };
        Errno::result(sent).map(drop)
    }
}
