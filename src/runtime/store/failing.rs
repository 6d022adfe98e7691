//! Serves reads from a store on a failing or read-only disk.
//!
//! The board runs as a diskless member, so this store is no replica and no witness, and takes no
//! mark. It answers only while no board with a store is online. It may be incomplete, so nothing
//! is "not found", and every listing is degraded.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::reader::Reader;
use super::{FreeSpaceLevels, Shared, THREAD_STACK_BYTES, format, large, shadow};
use roundel_base::call::{Call, CallError, Coverage, PageRequest, Reply};
use roundel_base::item::{Key, Record};
use roundel_base::store::{Load, Loaded, META_PROGRAM};
use roundel_base::sync::write_lock;
use roundel_base::version::Stamp;
use roundel_base::{limit, merge};

type Answer = oneshot::Sender<Result<Reply, CallError>>;

/// The handle of the thread that reads the store. Nothing waits for it, since the disk may hang.
pub struct FailingStore {
    calls: mpsc::SyncSender<(Call, Answer)>,
    /// The stored program, if no ring can have a newer one.
    pub program: Option<Bytes>,
}

fn unreadable() -> CallError {
    CallError::unavailable(
        "this board's disk is failing, and this is not in the part that can be read; see `roundel \
         status`",
    )
}

impl FailingStore {
    /// Opens the store at `path`. The receiver gets it, unless there is none or it cannot be read.
    pub fn open(path: PathBuf, scratch: PathBuf) -> oneshot::Receiver<FailingStore> {
        let (opened, receiver) = oneshot::channel();
        let work = move || {
            if path.join("db").exists()
                && let Err(error) = serve(&path, &scratch, opened)
            {
                tracing::warn!(%error, "cannot read the store on the failing disk");
            }
        };
        let builder = thread::Builder::new().name("store failing".to_owned());
        let _ = builder.stack_size(THREAD_STACK_BYTES).spawn(work);
        receiver
    }

    /// Returns whether a call is one that this store answers.
    pub(crate) fn answers(call: &Call) -> bool {
        use Call::{Get, ListItems, ScanItems, ScanRecords, Survivor};
        matches!(
            call,
            Get { .. } | ListItems(_) | ScanItems(_) | ScanRecords(_) | Survivor
        )
    }

    pub(crate) fn call(&self, call: Call, answer: Answer) {
        use mpsc::TrySendError::{Disconnected, Full};
        if let Err(Full((_, answer)) | Disconnected((_, answer))) =
            self.calls.try_send((call, answer))
        {
            let _ = answer.send(Err(unreadable()));
        }
    }
}

fn serve(path: &Path, scratch: &Path, opened: oneshot::Sender<FailingStore>) -> io::Result<()> {
    let db = shadow::open(path, scratch, false)?;
    let blocks = std::path::absolute(path.join(large::DIRECTORY))?;
    std::os::unix::fs::symlink(blocks, scratch.join(large::DIRECTORY))?;
    let meta = |name| db.meta(name).ok().flatten();
    let newest = meta(format::HIGH_WATER).and_then(|it| format::decode_u64(&it));
    let is_alone = matches!(path.join(super::db::OTHERS).try_exists(), Ok(false));
    let program = meta(META_PROGRAM)
        .filter(|_| is_alone)
        .map(|it| Bytes::copy_from_slice(&it));
    let shared = Arc::new(Shared::default());
    *write_lock(&shared.db) = Some(db);
    let (loads, replies) = (mpsc::channel().1, tokio::sync::mpsc::unbounded_channel().0);
    let reader = Reader::new(scratch, FreeSpaceLevels::default(), shared, loads, replies);
    let (calls, queue) = mpsc::sync_channel(limit::STORE_QUEUE_MAX);
    let _ = opened.send(FailingStore { calls, program });
    for (call, answer) in queue {
        let reply = match call {
            _ if answer.is_closed() => None,
            Call::Get { key, .. } => get(&reader, key),
            Call::ListItems(request) | Call::ScanItems(request) => page(&reader, request, true),
            Call::ScanRecords(request) => page(&reader, request, false),
            _ => Some(Reply::Survivor(newest.map(|it| Stamp(it).wall_ms()))),
        };
        let _ = answer.send(reply.ok_or_else(unreadable));
    }
    Ok(())
}

fn get(reader: &Reader, key: Key) -> Option<Reply> {
    let Ok(Loaded::Item(Some(Record { version, value }))) = reader.serve(Load::Item(key)) else {
        return None;
    };
    let coverage = Coverage {
        acks: 1,
        hinted: 0,
        degraded: true,
        is_buffered: false,
    };
    Some(Reply::Value {
        value: merge::shown(value?, &version),
        version,
        coverage,
    })
}

fn page(reader: &Reader, request: PageRequest, is_shown: bool) -> Option<Reply> {
    let Ok(Loaded::Page {
        mut items,
        mut next,
    }) = reader.serve(request.load())
    else {
        return None;
    };
    request.clip(&mut items, &mut next);
    items.retain(|it| it.record.value.is_some());
    for Record { version, value } in items
        .iter_mut()
        .map(|it| &mut it.record)
        .filter(|_| is_shown)
    {
        *value = value.take().map(|it| merge::shown(it, version));
    }
    Some(Reply::Page {
        items,
        next,
        degraded: true,
        leased: Default::default(),
    })
}
