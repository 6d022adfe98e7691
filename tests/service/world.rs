//! Rings of real boards, each with a real service. Does for them what `node` does on a device.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use roundel_base::access::Access;
use roundel_base::call::{Call, CallError, CallId, Reply};
use roundel_base::id::Id;
use roundel_base::program::Program;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::store::META_RAISED;
use roundel_base::time::Time;
use roundel_service::http::caller::Keys;
use roundel_service::{Backend, BoardHandle, Service, notify};
use tokio::sync::{oneshot, watch};

use crate::executor::{self, TaskHandle, now, sleep};
use crate::{driver, environment, line};

pub const SECOND: Duration = Duration::from_secs(1);

pub type CallFuture = Pin<Box<dyn Future<Output = Result<Reply, CallError>> + Send>>;

/// A board, by its ring and its index there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Board {
    pub ring: usize,
    pub index: usize,
}

/// The part of a running board that is outside its state machine.
struct Process {
    service: Service,
    program: watch::Sender<Arc<Program>>,
    keys: watch::Sender<Arc<Keys>>,
    calls: BTreeMap<CallId, oneshot::Sender<Result<Reply, CallError>>>,
    tasks: Vec<TaskHandle>,
}

pub struct World {
    pub rings: Vec<driver::World>,
    /// Carries out each call of a service. A workload replaces it to watch or delay them.
    pub on_call: Rc<dyn Fn(Board, Call) -> CallFuture>,
    /// Sees each council frame that crosses a line.
    pub on_council_frame: Rc<dyn Fn(&Bytes)>,
    processes: BTreeMap<Board, Process>,
    identities: Vec<&'static str>,
    rng: Rng,
    trace: DefaultHasher,
}

thread_local!(static WORLD: RefCell<Option<World>> = const { RefCell::new(None) });

pub fn with<T>(work: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with_borrow_mut(|world| work(world.as_mut().unwrap()))
}

pub fn random(range: Range<usize>) -> usize {
    with(|it| it.rng.random_range(range))
}

pub async fn pause(milliseconds: Range<usize>) {
    sleep(Duration::from_millis(random(milliseconds) as u64)).await;
}

/// Adds an event to the trace, and prints it if a single seed runs.
pub fn log(event: String) {
    static IS_VERBOSE: LazyLock<bool> = LazyLock::new(|| std::env::var("ROUNDEL_SEED").is_ok());
    with(|it| (now(), &event).hash(&mut it.trace));
    if *IS_VERBOSE {
        println!("{:9.3} {event:.300}", now().0 as f64 / 1e6);
    }
}

/// Ends the boards' tasks while the world that their destructors use still exists.
struct Shutdown;

impl Drop for Shutdown {
    fn drop(&mut self) {
        drop(with(|it| std::mem::take(&mut it.processes)));
    }
}

/// Runs a workload to its end, and returns the hash of its trace.
/// A world that has not ended after `hours_max` has stalled.
pub fn run(seed: u64, hours_max: u64, workload: impl Future<Output = ()> + 'static) -> u64 {
    let time_max = Time(hours_max * 3_600_000_000);
    WORLD.set(Some(World {
        rings: Vec::new(),
        on_call: Rc::new(|board, call| Box::pin(board.execute(call))),
        on_council_frame: Rc::new(|_| {}),
        processes: BTreeMap::new(),
        identities: include_str!("../sim/identity.txt").lines().collect(),
        rng: seeded([0; 32], seed),
        trace: DefaultHasher::new(),
    }));
    let (_shutdown, (end, mut ended)) = (Shutdown, oneshot::channel());
    let _workload = executor::spawn(async {
        workload.await;
        end.send(()).unwrap();
    });
    while ended.try_recv().is_err() {
        assert!(now() < time_max, "the world has stalled");
        with(World::deliver);
        if executor::step() {
            while executor::step() {}
        } else {
            with(|it| {
                let due = it.rings.iter().filter_map(driver::World::next_due).min();
                executor::advance(due.unwrap_or(time_max));
                it.rings.iter_mut().for_each(|ring| ring.run_until(now()));
            });
        }
    }
    with(|it| it.trace.finish())
}

impl World {
    /// Passes the boards' outputs to their services.
    fn deliver(&mut self) {
        for (&board, process) in &mut self.processes {
            let ring = &mut self.rings[board.ring];
            let current = &ring.board(board.index).keys().keyring().current;
            if process.keys.borrow().keyring.as_ref().map(|it| &it.current) != Some(current) {
                process.keys.send_replace(board.keys(ring));
            }
            let node = &mut ring.nodes[board.index];
            if !Arc::ptr_eq(&process.program.borrow(), &node.program) {
                process.program.send_replace(node.program.clone());
            }
            for relayed in node.relayed.as_mut().unwrap().drain(..) {
                let service = process.service.clone();
                process.tasks.push(executor::spawn(async move {
                    let answer = service.handle_relayed(relayed.request).await;
                    board.with_ring(|ring| {
                        ring.with_board(board.index, |it, now| {
                            it.handle_relayed(now, relayed.token, answer);
                        });
                    });
                }));
            }
            while let Some((id, reply)) =
                (process.calls.keys()).find_map(|id| Some((*id, ring.reply(*id)?)))
            {
                (now(), board, id.0, reply.is_ok()).hash(&mut self.trace);
                let _ = process.calls.remove(&id).unwrap().send(reply);
            }
        }
    }
}

/// Starts a ring, and returns its number once it has formed.
pub async fn add_ring(size: usize) -> usize {
    let number = with(|it| {
        let draw = |_| {
            let index = it.rng.random_range(0..it.identities.len());
            hex::decode(it.identities.swap_remove(index)).unwrap()
        };
        let mut ring = driver::World::with_keys(&Vec::from_iter((0..size).map(draw)));
        ring.now = now();
        for node in &mut ring.nodes {
            // It seeds the board, and so the id of the ring that it founds.
            node.incarnation = 1_000 * it.rings.len() as u64;
            node.store_delay = Duration::from_millis(it.rng.random_range(1..20));
        }
        it.rings.push(ring);
        it.rings.len() - 1
    });
    (0..size).for_each(|index| {
        Board {
            ring: number,
            index,
        }
        .start()
    });
    sleep(SECOND * 5).await;
    number
}

/// Returns the running boards of a ring.
pub fn boards(ring: usize) -> Vec<Board> {
    with(|it| Vec::from_iter(it.processes.keys().copied().filter(|it| it.ring == ring)))
}

/// Waits until a board of the ring runs, and returns a random one.
pub async fn any_board(ring: usize) -> Board {
    while boards(ring).is_empty() {
        sleep(SECOND).await;
    }
    let boards = boards(ring);
    boards[random(0..boards.len())]
}

impl Board {
    pub fn with_ring<T>(self, work: impl FnOnce(&mut driver::World) -> T) -> T {
        with(|it| work(&mut it.rings[self.ring]))
    }

    pub fn id(self) -> Id {
        self.with_ring(|it| it.nodes[self.index].id)
    }

    /// Executes a call on the state machine.
    pub async fn execute(self, call: Call) -> Result<Reply, CallError> {
        let (sender, reply) = oneshot::channel();
        let id = self.with_ring(|it| it.call(self.index, call));
        with(|it| {
            it.processes
                .get_mut(&self)
                .unwrap()
                .calls
                .insert(id, sender)
        });
        reply.await.unwrap()
    }

    /// Starts a task in the board's process. The result is an error if the board stops first.
    pub fn spawn<T: 'static>(
        self,
        task: impl AsyncFnOnce(Service) -> T + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, result) = oneshot::channel();
        with(|it| {
            if let Some(process) = it.processes.get_mut(&self) {
                let service = process.service.clone();
                let task = async { drop(sender.send(task(service).await)) };
                process.tasks.push(executor::spawn(task));
            }
        });
        result
    }

    fn keys(self, ring: &driver::World) -> Arc<Keys> {
        let keys = ring.board(self.index).keys();
        Arc::new(Keys {
            access: Access::Keyed,
            keyring: Some(keys.client_keyring()),
            is_private: false,
            generation: keys.generation(),
        })
    }

    pub fn start(self) {
        let program = watch::Sender::new(Arc::default());
        let (mut env, keys) = self.with_ring(|ring| {
            ring.nodes[self.index].relayed = Some(Vec::new());
            ring.start(self.index);
            let node = &ring.nodes[self.index];
            let env = environment::environment(node.id, node.endpoint);
            (env, watch::Sender::new(self.keys(ring)))
        });
        env.version = "simulated".into();
        env.entrance.keys = keys.subscribe();
        env.entrance.now = Arc::new(move || self.with_ring(|it| it.clock_of(self.index)));
        (env.program, env.seed) = (program.subscribe(), with(|it| it.rng.random()));
        (env.devices, env.installer) = (Arc::new(self), Arc::new(self));
        let process = Process {
            service: Service::new(
                BoardHandle::new(self),
                env,
                roundel_node::method_table(),
                roundel_node::front_ends(),
            ),
            program,
            keys,
            calls: BTreeMap::new(),
            tasks: Vec::new(),
        };
        with(|it| it.processes.insert(self, process));
        drop(self.spawn(async move |service| line::supervise(self, service).await));
        drop(self.spawn(async move |it| notify::run(it, self, Default::default()).await));
        drop(self.spawn(roundel_service::backup::run));
        drop(self.spawn(async move |service| {
            while !self.with_ring(|it| it.nodes[self.index].storage.metas.contains_key(META_RAISED))
            {
                sleep(SECOND).await;
            }
            let ageing = roundel_service::reading::age_readings(service.clone());
            tokio::join!(biased; roundel_service::keep_histories(service), ageing);
        }));
    }

    pub fn kill(self) {
        log(format!("{self:?} is killed"));
        drop(with(|it| it.processes.remove(&self)));
        self.with_ring(|it| it.kill(self.index));
    }

    /// Kills the board, and starts it again after a while.
    pub async fn restart(self) {
        self.kill();
        pause(100..12_000).await;
        log(format!("{self:?} starts"));
        self.start();
    }

    /// Cuts the board off from its ring for a while. Its links to other sites stay.
    pub async fn isolate(self) {
        self.unplug();
        pause(1_000..20_000).await;
        self.plug();
    }

    pub fn unplug(self) {
        log(format!("{self:?} is cut off"));
        self.with_ring(|ring| {
            let others = Vec::from_iter((0..ring.nodes.len()).filter(|it| *it != self.index));
            ring.partition(&[&[self.index], &others]);
        });
    }

    pub fn plug(self) {
        log(format!("{self:?} is back"));
        self.with_ring(|ring| {
            ring.heal();
            ring.announce(self.index);
        });
    }
}

impl Backend for Board {
    async fn call(&self, call: Call) -> Result<Reply, CallError> {
        let reply = with(|it| it.on_call.clone())(*self, call);
        reply.await
    }

    async fn sleep(&self, duration: Duration) {
        sleep(duration).await;
    }
}
