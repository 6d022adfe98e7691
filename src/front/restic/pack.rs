//! Reads ranges of packs, through a small cache of blocks.
//!
//! The ring stores a pack in blocks, and one block has many small blobs. A reader also requests the
//! blocks of its next blobs early, so that the disks work while it decrypts.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;

use roundel_base::object::{BLOCK_BYTES, Object};
use roundel_script::BoxFuture;

use crate::error::{Error, check_memory};
use crate::store::Store;
use crate::table::Location;
use crate::wire::Hash;

/// The blocks that are kept, with those that are on their way.
const BLOCKS_MAX: usize = 10;
/// The blocks that are requested before they are needed.
pub(crate) const BLOCKS_AHEAD: usize = 4;
/// The records of packs that are kept. restic fills several packs at the same time.
const PACKS_MAX: usize = 8;
const BLOCK: u64 = BLOCK_BYTES as u64;

/// The cache of one request.
#[derive(Default)]
pub(crate) struct Packs {
    records: VecDeque<(Hash, Arc<Object>)>,
    /// The most recently used one is last.
    blocks: VecDeque<Block>,
}

struct Block {
    pack: Hash,
    number: u64,
    state: State,
}

enum State {
    Requested(BoxFuture<'static, Result<Bytes, Error>>),
    Arrived(Result<Bytes, Error>),
}

/// Returns the numbers of the blocks that hold a blob.
pub(crate) fn blocks_of(location: &Location) -> RangeInclusive<u64> {
    let start = u64::from(location.offset);
    start / BLOCK..=(start + u64::from(location.length.saturating_sub(1))) / BLOCK
}

impl Packs {
    /// Returns the stored bytes of a blob. `next` has the blocks that will be needed after it.
    pub(crate) async fn read(
        &mut self,
        store: &Store,
        location: &Location,
        next: &[(Hash, u64)],
    ) -> Result<Vec<u8>, Error> {
        let start = u64::from(location.offset);
        let end = start + u64::from(location.length);
        if end > self.record(store, location.pack).await?.size() {
            return Err(Error::Damaged);
        }
        check_memory(end - start)?;
        let mut sealed = Vec::with_capacity(location.length as usize);
        let numbers = blocks_of(location);
        for number in numbers.clone() {
            let own = (number..=*numbers.end()).map(|it| (location.pack, it));
            for (pack, number) in own.chain(next.iter().copied()).take(1 + BLOCKS_AHEAD) {
                // A failure is reported when that block is needed.
                let _ = self.request(store, pack, number).await;
            }
            let (block, first) = (self.wait(location.pack, number).await?, number * BLOCK);
            let wanted = start.saturating_sub(first) as usize..BLOCK.min(end - first) as usize;
            sealed.extend_from_slice(block.get(wanted).ok_or(Error::Damaged)?);
        }
        Ok(sealed)
    }

    async fn record(&mut self, store: &Store, pack: Hash) -> Result<Arc<Object>, Error> {
        if let Some((_, record)) = self.records.iter().find(|it| it.0 == pack) {
            return Ok(record.clone());
        }
        let name = pack.to_string();
        let record = Arc::new(store.find(&format!("data/{}/{name}", &name[..2])).await?);
        if self.records.len() == PACKS_MAX {
            self.records.pop_front();
        }
        self.records.push_back((pack, record.clone()));
        Ok(record)
    }

    fn position(&self, pack: Hash, number: u64) -> Option<usize> {
        (self.blocks.iter()).position(|it| it.number == number && it.pack == pack)
    }

    async fn request(&mut self, store: &Store, pack: Hash, number: u64) -> Result<(), Error> {
        if let Some(block) = (self.position(pack, number)).and_then(|at| self.blocks.remove(at)) {
            self.blocks.push_back(block);
            return Ok(());
        }
        let record = self.record(store, pack).await?;
        let mut reader = (store.objects).reader(&record, number * BLOCK..(number + 1) * BLOCK);
        let read = async move {
            let first = reader.next(1).await?.unwrap_or_default();
            // The blocks of a pack that was uploaded in parts need not be aligned.
            let mut joined = Vec::new();
            while let Some(piece) = reader.next(1).await? {
                joined.extend_from_slice(&piece);
            }
            Ok(match joined.is_empty() {
                true => first,
                false => [&first, &joined[..]].concat().into(),
            })
        };
        if self.blocks.len() == BLOCKS_MAX {
            self.blocks.pop_front();
        }
        self.blocks.push_back(Block {
            pack,
            number,
            state: State::Requested(Box::pin(read)),
        });
        Ok(())
    }

    /// Advances all requests until this block has arrived.
    async fn wait(&mut self, pack: Hash, number: u64) -> Result<Bytes, Error> {
        let at = self.position(pack, number).ok_or(Error::Unavailable)?;
        poll_fn(|context| {
            for block in &mut self.blocks {
                if let State::Requested(read) = &mut block.state
                    && let Poll::Ready(result) = read.as_mut().poll(context)
                {
                    block.state = State::Arrived(result);
                }
            }
            match &self.blocks[at].state {
                State::Arrived(result) => Poll::Ready(result.clone()),
                State::Requested(_) => Poll::Pending,
            }
        })
        .await
    }
}
