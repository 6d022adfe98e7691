//! The files and keys of a ring under a few names, for the tests in which rings meet.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::call::{Call, CallError, Consistency, Reply};
use roundel_base::item::{Key, Value};
use roundel_base::object::{BucketName, INLINE_BYTES_MAX, ObjectName};
use roundel_base::rng::{Rng, RngExt};
use roundel_proto::object::{Condition, ListRequest, ObjectError, Objects};

use super::SECOND;
use super::driver::World;
use super::driver::task::{self, Task, TaskRing};

pub const BUCKETS: [&str; 2] = ["laptop", "photos"];
pub const FILES: [&str; 2] = ["config", "data"];
pub const KEYS: [&str; 2] = ["lamp", "door"];

/// The ids of the files' contents, by bucket and name.
pub type Files = BTreeMap<String, BTreeMap<String, u64>>;

/// A client's change.
#[derive(Clone, Copy, Debug)]
pub enum Change {
    PutFile(&'static str, &'static str),
    RemoveFile(&'static str, &'static str),
    /// Removes the files first.
    RemoveBucket(&'static str),
    PutKey(&'static str),
    RemoveKey(&'static str),
}

impl Change {
    pub fn draw(rng: &mut Rng) -> Self {
        let [bucket, file, key] = [BUCKETS, FILES, KEYS].map(|it| it[rng.random_range(0..2)]);
        match rng.random_range(0..10) {
            0..4 => Change::PutFile(bucket, file),
            4 => Change::RemoveFile(bucket, file),
            5 => Change::RemoveBucket(bucket),
            6..8 => Change::PutKey(key),
            _ => Change::RemoveKey(key),
        }
    }

    /// Returns whether this change replaces or removes what a put has stored.
    pub fn takes(self, put: Change) -> bool {
        match (self, put) {
            (Change::PutFile(a, b) | Change::RemoveFile(a, b), Change::PutFile(c, d)) => {
                (a, b) == (c, d)
            }
            (Change::RemoveBucket(one), Change::PutFile(other, _)) => one == other,
            (Change::PutKey(one) | Change::RemoveKey(one), Change::PutKey(other)) => one == other,
            _ => false,
        }
    }

    /// Makes the change, with `id` as the content. Returns whether it was acknowledged.
    pub fn apply(self, world: &mut World, at: usize, id: u64) -> bool {
        let consistency = Consistency::Quorum;
        let call = match self {
            Change::PutKey(key) => Call::Put {
                key: Key::new(key).unwrap(),
                value: Value::Json(id.to_string().into()),
                consistency,
                ttl_s: None,
            },
            Change::RemoveKey(key) => Call::Remove {
                key: Key::new(key).unwrap(),
                consistency,
            },
            _ => return run(world, at, id, async move |it| self.on_files(it, id).await).is_some(),
        };
        attempt(world, at, call).is_some_and(|it| it.is_ok())
    }

    async fn on_files(self, objects: &Objects<TaskRing>, id: u64) -> Result<(), ObjectError> {
        let none = &Condition::None;
        match self {
            Change::PutFile(bucket, file) => {
                let name = name(bucket, file);
                if objects.check_bucket(name.bucket()).await.is_err() {
                    objects.create_bucket(name.bucket(), 1).await?;
                }
                // Every second file has a block.
                let size = INLINE_BYTES_MAX + id as usize % 2;
                task::put(objects, &name, (id, size), none).await?;
            }
            Change::RemoveFile(bucket, file) => {
                _ = objects.delete(&name(bucket, file), none).await?
            }
            Change::RemoveBucket(bucket) => {
                for file in FILES {
                    objects.delete(&name(bucket, file), none).await?;
                }
                objects.delete_bucket(name(bucket, "a").bucket()).await?;
            }
            Change::PutKey(_) | Change::RemoveKey(_) => unreachable!(),
        }
        Ok(())
    }
}

pub fn name(bucket: &str, file: &str) -> ObjectName {
    ObjectName::new(BucketName::new(bucket).unwrap(), file).unwrap()
}

/// Sends a call, which gets no reply if the board restarts with a new identity.
pub fn attempt(world: &mut World, at: usize, call: Call) -> Option<Result<Reply, CallError>> {
    let id = world.call(at, call);
    (0..6_000).find_map(|_| {
        world.run_for(Duration::from_millis(1));
        world.reply(id)
    })
}

/// Runs a procedure. Returns `None` if it fails, or if the board restarts meanwhile.
fn run<T: 'static>(
    world: &mut World,
    at: usize,
    id: u64,
    procedure: impl AsyncFnOnce(&Objects<TaskRing>) -> Result<T, ObjectError> + 'static,
) -> Option<T> {
    let mut task = Task::new(id, move |it, _| async move { procedure(&it).await });
    let (mut pending, deadline) = (Vec::new(), world.now + SECOND * 10);
    while world.now < deadline {
        if let Some(result) = task.poll(world.now) {
            return result.inspect_err(|it| println!("  at {at}: {it}")).ok();
        }
        for (number, call) in task.take_calls() {
            pending.push((number, world.call(at, call)));
        }
        world.run_for(Duration::from_millis(2));
        pending.retain(|(number, call)| {
            let reply = world.reply(*call);
            reply.map(|it| task.answer(*number, it)).is_none()
        });
    }
    None
}

/// Lists all buckets, and reads every file whole.
pub fn read_files(world: &mut World, at: usize) -> Option<Files> {
    run(world, at, 0, async |objects| {
        let mut all = Files::new();
        for (bucket, _) in objects.buckets().await? {
            let files = all.entry(bucket.to_string()).or_default();
            for entry in objects
                .list(&bucket, &ListRequest::first(99))
                .await?
                .entries
            {
                let id = task::get(objects, &name(bucket.as_str(), &entry.key)).await?;
                files.insert(entry.key, id);
            }
        }
        Ok(all)
    })
}

/// Returns those of [`KEYS`] that exist.
pub fn read_keys(world: &mut World, at: usize) -> Vec<&'static str> {
    (KEYS.into_iter().filter(|key| world.get(at, key).is_ok())).collect()
}
