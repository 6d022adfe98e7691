//! Runs the tasks of one thread in virtual time.
//!
//! Woken tasks run in the order of their creation. Tokio's paused clock would not replay a seed: a
//! `watch` channel wakes its receivers in a random order, which stable Tokio cannot seed.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use roundel_base::time::Time;
use tokio::sync::oneshot;

type Task = Pin<Box<dyn Future<Output = ()>>>;
type Ready = Arc<Mutex<BTreeSet<u64>>>;

#[derive(Default)]
struct Executor {
    now: Time,
    last_id: u64,
    tasks: BTreeMap<u64, (Task, Waker)>,
    ready: Ready,
    timers: BTreeMap<Time, Vec<oneshot::Sender<()>>>,
}

thread_local!(static EXECUTOR: RefCell<Executor> = RefCell::default());

struct TaskWaker(Ready, u64);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.0.lock().unwrap().insert(self.1);
    }
}

/// Aborts its task when it is dropped.
#[must_use]
pub struct TaskHandle(u64);

impl Drop for TaskHandle {
    fn drop(&mut self) {
        // The task's own destructors use the executor.
        drop(EXECUTOR.with_borrow_mut(|it| it.tasks.remove(&self.0)));
    }
}

pub fn spawn(task: impl Future<Output = ()> + 'static) -> TaskHandle {
    EXECUTOR.with_borrow_mut(|it| {
        it.last_id += 1;
        let waker = Waker::from(Arc::new(TaskWaker(it.ready.clone(), it.last_id)));
        waker.wake_by_ref();
        it.tasks.insert(it.last_id, (Box::pin(task), waker));
        TaskHandle(it.last_id)
    })
}

pub fn now() -> Time {
    EXECUTOR.with_borrow(|it| it.now)
}

pub async fn sleep(duration: Duration) {
    let (timer, elapsed) = oneshot::channel();
    EXECUTOR.with_borrow_mut(|it| it.timers.entry(it.now + duration).or_default().push(timer));
    elapsed.await.unwrap();
}

/// Returns the output of `work`, or `None` after `time_max`.
pub async fn timeout<T>(time_max: Duration, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        output = work => Some(output),
        () = sleep(time_max) => None,
    }
}

/// Polls the first woken task. Returns false if there is none.
pub fn step() -> bool {
    let Some(id) = EXECUTOR.with_borrow(|it| it.ready.lock().unwrap().pop_first()) else {
        return false;
    };
    if let Some((mut task, waker)) = EXECUTOR.with_borrow_mut(|it| it.tasks.remove(&id))
        && (task.as_mut().poll(&mut Context::from_waker(&waker))).is_pending()
    {
        EXECUTOR.with_borrow_mut(|it| it.tasks.insert(id, (task, waker)));
    }
    true
}

/// Moves the clock to the next timer, but not past `limit`.
pub fn advance(limit: Time) {
    EXECUTOR.with_borrow_mut(|it| {
        let next = it.timers.keys().next().map_or(limit, |at| limit.min(*at));
        it.now = it.now.max(next);
        for timer in it.timers.remove(&it.now).unwrap_or_default() {
            let _ = timer.send(());
        }
    });
}
