//! Runs a procedure on files (`proto/object`) without a runtime: its calls and its sleeps are
//! passed to the world that polls it.

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use roundel_base::call::{Call, CallError, Reply};
use roundel_base::object::ObjectName;
use roundel_base::time::Time;
use roundel_proto::object::{Attributes, Committed, Condition, ObjectError, Objects, Ring};

#[derive(Default)]
struct Mailbox {
    now: Time,
    task: u64,
    last_number: u64,
    calls: Vec<(u64, Call)>,
    replies: BTreeMap<u64, Result<Reply, CallError>>,
}

/// The board as a task sees it.
#[derive(Clone)]
pub struct TaskRing(Arc<Mutex<Mailbox>>);

impl TaskRing {
    fn next_number(&self) -> u64 {
        let mut mailbox = self.0.lock().unwrap();
        mailbox.last_number += 1;
        mailbox.last_number
    }
}

impl Ring for TaskRing {
    async fn call(&self, call: Call) -> Result<Reply, CallError> {
        let number = self.next_number();
        self.0.lock().unwrap().calls.push((number, call));
        let reply = || self.0.lock().unwrap().replies.remove(&number);
        poll_fn(|_| reply().map_or(Poll::Pending, Poll::Ready)).await
    }

    async fn sleep(&self, duration: Duration) {
        let now = || self.0.lock().unwrap().now;
        let until = now() + duration;
        poll_fn(|_| {
            (now() >= until)
                .then_some(())
                .map_or(Poll::Pending, Poll::Ready)
        })
        .await;
    }

    fn random(&self) -> [u8; 16] {
        let task = self.0.lock().unwrap().task;
        (u128::from(self.next_number()) << 32 | u128::from(task)).to_be_bytes()
    }
}

/// A procedure in progress.
pub struct Task<T> {
    ring: TaskRing,
    future: Pin<Box<dyn Future<Output = T>>>,
}

impl<T> Task<T> {
    /// Starts a procedure. `id` must differ between the tasks of a world.
    pub fn new<F>(id: u64, procedure: impl FnOnce(Objects<TaskRing>, TaskRing) -> F) -> Self
    where
        F: Future<Output = T> + 'static,
    {
        let ring = TaskRing(Arc::default());
        ring.0.lock().unwrap().task = id;
        let future = Box::pin(procedure(Objects::new(ring.clone()), ring.clone()));
        Task { ring, future }
    }

    /// Advances the procedure, and returns its result once it has ended.
    pub fn poll(&mut self, now: Time) -> Option<T> {
        self.ring.0.lock().unwrap().now = now;
        match self
            .future
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
        {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        }
    }

    /// Takes the new calls, each with the number under which it is answered.
    pub fn take_calls(&mut self) -> Vec<(u64, Call)> {
        std::mem::take(&mut self.ring.0.lock().unwrap().calls)
    }

    pub fn answer(&mut self, number: u64, result: Result<Reply, CallError>) {
        self.ring.0.lock().unwrap().replies.insert(number, result);
    }
}

/// The content of the object with this id, which every part of it gives away.
pub fn content(id: u64, size: usize) -> Vec<u8> {
    let words = (0..size as u64)
        .step_by(8)
        .map(|at| (id << 32 | at).to_be_bytes());
    words.flatten().take(size).collect()
}

/// Attributes that carry an object's id in place of its MD5.
pub fn attributes(id: u64) -> Attributes {
    Attributes {
        md5: u128::from(id).to_be_bytes(),
        ..Attributes::default()
    }
}

pub async fn put(
    objects: &Objects<TaskRing>,
    name: &ObjectName,
    (id, size): (u64, usize),
    condition: &Condition,
) -> Result<Committed, ObjectError> {
    let mut writer = objects.writer();
    writer.write(&content(id, size), 4).await?;
    objects
        .put(name, writer.finish().await?, attributes(id), condition)
        .await
}

/// Reads an object, checks its content and returns its id.
pub async fn get(objects: &Objects<TaskRing>, name: &ObjectName) -> Result<u64, ObjectError> {
    let object = objects.get(name).await?;
    let (mut reader, mut bytes) = (objects.reader(&object, 0..u64::MAX), Vec::new());
    while let Some(piece) = reader.next(4).await? {
        bytes.extend_from_slice(&piece);
    }
    let id = u128::from_be_bytes(object.md5) as u64;
    assert!(
        bytes == content(id, object.size() as usize),
        "{name} has other content"
    );
    Ok(id)
}
