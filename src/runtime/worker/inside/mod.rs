//! The worker: this program, started again to run the JavaScript of owners and nothing else.
//!
//! It confines itself ([`sandbox`]) before it reads its first order, says that it is ready and then
//! carries out orders until the board closes their pipe. That one and another for what it reports
//! are all that it has.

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
use roundel_script::{Answered, Asked, Fault, Realm, RunId};

use super::{IDLE_HEAPS_BYTES_MAX, NAME};
use crate::allocator;

/// Serves a board and never returns, if a board has started this program for that.
///
/// `main` calls it before anything else: whatever it did before would be left open to scripts.
pub fn serve_if_asked() {
    if std::env::args_os().next().is_some_and(|name| name == NAME) {
        serve()
    }
}

/// Serves the board at descriptors 0 and 1.
pub(super) fn serve() -> ! {
    // SAFETY: a worker is started with its pipes as descriptors 0 and 1, and nothing else here uses
    // them.
    let [orders, reports] = [0, 1].map(|it| File::from(unsafe { OwnedFd::from_raw_fd(it) }));
    let worker = Rc::new(Worker {
        orders: RefCell::new(BufReader::new(orders)),
        reports,
        realms: RefCell::default(),
        later: RefCell::default(),
        given_bytes: Cell::new(0),
        extended: Cell::default(),
    });
    // A key pressed in the board's terminal, or the end of its service, is for the board: it has a
    // last word to say, and its worker ends with it.
    for ending in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
        // SAFETY: no handler is installed, so none can run at a wrong time.
        let _ = unsafe { signal(ending, SigHandler::SigIgn) };
    }
    if let Err(unfit) = sandbox::enter() {
        worker.report(&Report::Unfit(unfit.to_string()));
        leave(1)
    }
    worker.report(&Report::Ready);
    let _unasked = worker.obey(false);
    leave(1)
}

/// Ends the process, without what the C library does then: it may be a forbidden call.
fn leave(code: i32) -> ! {
    // SAFETY: ends this process.
    unsafe { libc::_exit(code) }
}

struct Worker {
    /// An order is read with one system call, as a rule.
    orders: RefCell<BufReader<File>>,
    reports: File,
    realms: RefCell<BTreeMap<Realm, Loaded>>,
    /// Runs that came while another waited for its answer, and are no part of that.
    later: RefCell<VecDeque<Order>>,
    /// Parameters and events of the runs in progress, which lie outside their heaps.
    given_bytes: Cell<usize>,
    /// The sum of all [`Order::Extend`].
    extended: Cell<Duration>,
}

struct Loaded {
    source: Rc<Source>,
    /// None: not compiled yet, or in use. A run within it has an instance of its own.
    idle: Option<Instance>,
}

impl Worker {
    /// Carries out orders up to an answer, which is for whoever waits.
    fn obey(self: &Rc<Self>, is_within: bool) -> Answered {
        loop {
            let later = match is_within {
                true => None,
                false => self.later.borrow_mut().pop_front(),
            };
            match later.unwrap_or_else(|| self.order()) {
                Order::Answer(answered) => return answered,
                order @ Order::Run { is_ahead: true, .. } if is_within => {
                    self.later.borrow_mut().push_back(order);
                }
                Order::Extend(time) => self.extended.set(self.extended.get() + time),
                Order::Drop => self.later.borrow_mut().clear(),
                Order::Load {
                    realm,
                    code,
                    function,
                    me,
                } => {
                    let source = Rc::new(Source { code, function, me });
                    let loaded = Loaded { source, idle: None };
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

    /// Runs a realm, or only compiles it, and reports.
    fn run(
        self: &Rc<Self>,
        run: RunId,
        realm: Realm,
        given: Option<(String, String)>,
        time_ms: u64,
    ) {
        // Every realm that is not idle belongs to a run that waits for this one.
        let outer_given = self.given_bytes.get();
        let outer_bytes = heap::total_bytes().saturating_sub(self.idle_bytes()) + outer_given;
        let progress = Progress::new(run, Duration::from_millis(time_ms));
        let progress = match progress.within(outer_bytes) {
            Ok(progress) => progress,
            Err(fault) => {
                let result = Err(fault);
                return self.report(&Report::Done { run, result });
            }
        };
        let own = given.as_ref().map(|it| it.0.len() + it.1.len());
        self.given_bytes.set(outer_given + own.unwrap_or(0));
        let mut realms = self.realms.borrow_mut();
        let Some(loaded) = realms.get_mut(&realm) else {
            leave(1)
        };
        let (source, idle) = (loaded.source.clone(), loaded.idle.take());
        drop(realms);
        let instance = match idle {
            Some(instance) => Ok(instance),
            None => Instance::new(&source, Rc::new(self.clone()), progress),
        };
        let result = instance.and_then(|instance| {
            let whole = source.function.is_none().then_some(source.code.as_str());
            let result = match (&given, whole) {
                (Some((params, event)), _) => instance.run(progress, params, event, whole),
                (None, None) => Ok("null".to_owned()),
                // It compiles what it does not run.
                (None, Some(code)) => {
                    let code = format!("if (false) {{ {code}\n}}");
                    instance.run(progress, "null", "null", Some(&code))
                }
            };
            self.keep(&realm, &source, instance, &result);
            result
        });
        self.given_bytes.set(outer_given);
        self.report(&Report::Done { run, result });
    }

    fn idle_bytes(&self) -> usize {
        let realms = self.realms.borrow();
        let idle = realms.values().filter_map(|it| it.idle.as_ref());
        idle.map(Instance::bytes).sum()
    }

    /// Keeps an instance for the next run, if it is in order and small.
    fn keep(
        &self,
        realm: &Realm,
        source: &Rc<Source>,
        instance: Instance,
        result: &Result<String, Fault>,
    ) {
        let is_spoilt = matches!(result, Err(Fault::Late(_) | Fault::Room(_)));
        let is_full = self.idle_bytes() + instance.bytes() > IDLE_HEAPS_BYTES_MAX;
        if is_spoilt || is_full || instance.is_large() {
            drop(instance);
            return allocator::give_back_pages();
        }
        if let Some(loaded) = self.realms.borrow_mut().get_mut(realm)
            && Rc::ptr_eq(&loaded.source, source)
        {
            loaded.idle = Some(instance);
        }
    }

    fn order(&self) -> Order {
        let mut orders = self.orders.borrow_mut();
        let mut head = [0; 4];
        // The board has closed it, or is gone.
        if orders.read_exact(&mut head).is_err() {
            leave(0)
        }
        let mut bytes = vec![0; frame::length(head).unwrap_or_else(|_| leave(1))];
        if orders.read_exact(&mut bytes).is_err() {
            leave(0)
        }
        frame::decode(&bytes).unwrap_or_else(|_| leave(1))
    }

    fn report(&self, report: &Report) {
        let bytes = frame::encode(report).unwrap_or_else(|_| leave(1));
        if (&self.reports).write_all(&bytes).is_err() {
            leave(0)
        }
    }
}

impl Board for Rc<Worker> {
    fn ask(&self, run: RunId, asked: Asked) -> Answered {
        self.report(&Report::Ask { run, asked });
        self.obey(true)
    }

    fn extended(&self) -> Duration {
        self.extended.get()
    }

    fn print(&self, run: RunId, text: String) {
        self.report(&Report::Line { run, text });
    }
}
