//! The worker process: this executable, spawned again to run the owner's JavaScript and nothing
//! else.
//!
//! The worker enters its `sandbox` before it reads any command, reports that it is ready, and
//! then executes commands until the board closes the pipe. Its only resources are that pipe and
//! another for its reports.

mod heap;
mod realm;
pub(super) mod sandbox;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::os::fd::{FromRawFd, OwnedFd};
use std::rc::Rc;
use std::time::Duration;

use nix::libc;
use nix::sys::signal::{SigHandler, Signal, signal};

use realm::{Board, Instance, Progress, Source};
use roundel_script::frame::{self, Order, Report};
use roundel_script::{Fault, HostCall, HostReply, Realm, RunId};

use super::{IDLE_HEAPS_BYTES_MAX, NAME, PROCESS_BYTES_MAX};
use crate::allocator;

/// Runs as a worker and never returns, if a board spawned this process as one.
///
/// `main` calls this first, because anything opened earlier would be exposed to scripts.
pub fn serve_if_asked() {
    if std::env::args_os().next().is_some_and(|name| name == NAME) {
        serve(PROCESS_BYTES_MAX - allocator::RESERVE_BYTES)
    }
}

/// Serves the board on descriptors 0 and 1. The process may map `growth_bytes` more.
pub(super) fn serve(growth_bytes: usize) -> ! {
    // SAFETY: a worker is started with its pipes as descriptors 0 and 1, and nothing else here uses
    // them.
    let [orders, reports] = [0, 1].map(|it| File::from(unsafe { OwnedFd::from_raw_fd(it) }));
    let worker = Rc::new(Worker {
        orders: RefCell::new(BufReader::new(orders)),
        reports,
        realms: RefCell::default(),
        pipelined: RefCell::default(),
        input_bytes: Cell::new(0),
        extended: Cell::default(),
    });
    // Ctrl-C in the board's terminal, or stopping its service, is meant for the board. It shuts
    // down gracefully, and the worker ends with it.
    for ending in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
        // SAFETY: no handler is installed, so none can run at a wrong time.
        let _ = unsafe { signal(ending, SigHandler::SigIgn) };
    }
    if let Err(unfit) = sandbox::enter(growth_bytes) {
        worker.report(&Report::Unfit(unfit.to_string()));
        exit(1)
    }
    worker.report(&Report::Ready);
    let _unexpected = worker.run_until_reply(false);
    exit(1)
}

/// Exits without the C library's exit handlers, which might make a forbidden system call.
fn exit(code: i32) -> ! {
    // SAFETY: ends this process.
    unsafe { libc::_exit(code) }
}

struct Worker {
    /// Buffered, so that a command usually takes one system call.
    orders: RefCell<BufReader<File>>,
    reports: File,
    realms: RefCell<BTreeMap<Realm, LoadedRealm>>,
    /// Pipelined runs that arrived while another run was waiting for its reply.
    pipelined: RefCell<VecDeque<Order>>,
    /// Size of the parameters and events of the runs in progress, which are outside their heaps.
    input_bytes: Cell<usize>,
    /// The sum of all [`Order::Extend`].
    extended: Cell<Duration>,
}

struct LoadedRealm {
    source: Rc<Source>,
    /// `None` if not compiled yet, or in use. A nested run of the same realm gets its own instance.
    idle: Option<Instance>,
}

impl Worker {
    /// Executes commands until a reply arrives, and returns that reply to the waiting run.
    fn run_until_reply(self: &Rc<Self>, is_nested: bool) -> HostReply {
        loop {
            let pipelined = match is_nested {
                true => None,
                false => self.pipelined.borrow_mut().pop_front(),
            };
            match pipelined.unwrap_or_else(|| self.read_order()) {
                Order::Answer(answered) => return answered,
                order @ Order::Run { is_ahead: true, .. } if is_nested => {
                    self.pipelined.borrow_mut().push_back(order);
                }
                Order::Extend(time) => self.extended.set(self.extended.get() + time),
                Order::Drop => self.pipelined.borrow_mut().clear(),
                Order::Load {
                    realm,
                    code,
                    function,
                    me,
                } => {
                    let source = Rc::new(Source { code, function, me });
                    let loaded = LoadedRealm { source, idle: None };
                    self.realms.borrow_mut().insert(realm, loaded);
                }
                Order::Forget(realm) => {
                    self.realms.borrow_mut().remove(&realm);
                }
                Order::Check {
                    run,
                    realm,
                    time_ms,
                } => self.run(run, realm, None, time_ms),
                Order::Run {
                    run,
                    realm,
                    params,
                    event,
                    time_ms,
                    is_ahead: _,
                } => self.run(run, realm, Some((params, event)), time_ms),
            }
        }
    }

    /// Runs a realm, or only compiles it, and reports the result.
    fn run(
        self: &Rc<Self>,
        run: RunId,
        realm: Realm,
        input: Option<(String, String)>,
        time_ms: u64,
    ) {
        // Every realm that is not idle belongs to a run that waits for this one.
        let outer_input = self.input_bytes.get();
        let outer_bytes = heap::total_bytes().saturating_sub(self.idle_bytes()) + outer_input;
        let progress = Progress::new(run, Duration::from_millis(time_ms));
        let progress = match progress.within(outer_bytes) {
            Ok(progress) => progress,
            Err(fault) => {
                let result = Err(fault);
                return self.report(&Report::Done { run, result });
            }
        };
        let own = input.as_ref().map(|it| it.0.len() + it.1.len());
        self.input_bytes.set(outer_input + own.unwrap_or(0));
        let mut realms = self.realms.borrow_mut();
        let Some(loaded) = realms.get_mut(&realm) else {
            exit(1)
        };
        let (source, idle) = (loaded.source.clone(), loaded.idle.take());
        drop(realms);
        let instance = match idle {
            Some(instance) => Ok(instance),
            None => Instance::new(&source, Rc::new(self.clone()), progress),
        };
        let result = instance.and_then(|instance| {
            let whole = source.function.is_none().then_some(source.code.as_str());
            let result = match (&input, whole) {
                (Some((params, event)), _) => instance.run(progress, params, event, whole),
                (None, None) => Ok("null".to_owned()),
                // Compile the code without running it.
                (None, Some(code)) => {
                    let code = format!("if (false) {{ {code}\n}}");
                    instance.run(progress, "null", "null", Some(&code))
                }
            };
            self.retain_instance(&realm, &source, instance, &result);
            result
        });
        self.input_bytes.set(outer_input);
        self.report(&Report::Done { run, result });
    }

    fn idle_bytes(&self) -> usize {
        let realms = self.realms.borrow();
        let idle = realms.values().filter_map(|it| it.idle.as_ref());
        idle.map(Instance::bytes).sum()
    }

    /// Keeps an instance for the next run, if it is healthy and small.
    fn retain_instance(
        &self,
        realm: &Realm,
        source: &Rc<Source>,
        instance: Instance,
        result: &Result<String, Fault>,
    ) {
        let is_unusable = matches!(result, Err(Fault::Late(_) | Fault::Room(_)));
        let is_full = self.idle_bytes() + instance.bytes() > IDLE_HEAPS_BYTES_MAX;
        if is_unusable || is_full || instance.is_large() {
            drop(instance);
            return allocator::give_back_pages();
        }
        if let Some(loaded) = self.realms.borrow_mut().get_mut(realm)
            && Rc::ptr_eq(&loaded.source, source)
        {
            loaded.idle = Some(instance);
        }
    }

    fn read_order(&self) -> Order {
        let mut orders = self.orders.borrow_mut();
        let mut head = [0; 4];
        // The board has closed the pipe or exited.
        if orders.read_exact(&mut head).is_err() {
            exit(0)
        }
        let mut bytes = vec![0; frame::length(head).unwrap_or_else(|_| exit(1))];
        if orders.read_exact(&mut bytes).is_err() {
            exit(0)
        }
        frame::decode(&bytes).unwrap_or_else(|_| exit(1))
    }

    fn report(&self, report: &Report) {
        let bytes = frame::encode(report).unwrap_or_else(|_| exit(1));
        if (&self.reports).write_all(&bytes).is_err() {
            exit(0)
        }
    }
}

impl Board for Rc<Worker> {
    fn ask(&self, run: RunId, call: HostCall) -> HostReply {
        self.report(&Report::Ask { run, asked: call });
        self.run_until_reply(true)
    }

    fn extended(&self) -> Duration {
        self.extended.get()
    }

    fn print(&self, run: RunId, text: String) {
        self.report(&Report::Line { run, text });
    }
}
