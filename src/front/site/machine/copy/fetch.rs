//! Fetches the lacking objects of a pass. Reads are sent ahead, also across objects, so that the
//! line stays busy.

use std::collections::VecDeque;

use roundel_base::object::{BLOCK_BYTES, ObjectName, metadata_bytes};
use roundel_base::site::{CopyProblem, Share};
use roundel_offsite::{Cipher, ENCRYPTED_BLOCK_BYTES, Name};
use roundel_proto::object::detector::name::Restic;
use roundel_proto::object::{Condition, Ring};

use super::compare::Wanted;
use super::download::Download;
use super::keeper::read_listed;
use super::miss::{Miss, Reading};
use super::past::{cost, file_bytes};
use super::{Host, Pass, Stop};
use crate::machine::link::BULK_REQUESTS_MAX;
use crate::wire::{Chunk, Description, Head, Origin, Request};

/// Bytes that are requested ahead. No more than this travels twice after an interruption.
const WINDOW_BYTES: u64 = 2 * ENCRYPTED_BLOCK_BYTES;
/// A small object may grow by this much between the list and its read.
const GROWTH_BYTES_MAX: u64 = 4 * 1_024;
/// A pass begins no object after this many bytes, so that other copies get their turn.
const PASS_BYTES_MAX: u64 = 1 << 30;
/// The free space is measured again after this many bytes.
const ROOM_CHECK_BYTES: u64 = 64 << 20;
/// Attempts at an object whose content is wrong.
const TRIES_MAX: usize = 3;
/// Passes in a row that end when the source cannot read an object. The next ones skip it.
const FAILED_READS_MAX: u32 = 3;

/// The reads of a list of objects, in order.
struct Reads<'a> {
    host: &'a dyn Host,
    origin: Origin,
    cipher: Option<Cipher>,
    wanted: &'a [Wanted],
    /// The index of the object to request next, and the offset in it.
    next: (usize, u64),
    /// Open requests, each with its object's index and its length.
    open: VecDeque<(usize, u64, Reading)>,
}

impl Reads<'_> {
    fn fill(&mut self) {
        while let Some(Wanted { head, listed, .. }) = self.wanted.get(self.next.0) {
            let (index, offset) = self.next;
            let is_small = head.size <= BLOCK_BYTES as u64;
            let left = head.size - offset + if is_small { GROWTH_BYTES_MAX } else { 0 };
            // The source then reads each of its blocks once.
            let length = left.min(match Name::parse(&head.key) {
                Some(_) if matches!(self.origin, Origin::Encrypted(_)) => {
                    ENCRYPTED_BLOCK_BYTES - offset % ENCRYPTED_BLOCK_BYTES
                }
                _ => BLOCK_BYTES as u64,
            });
            let requested: u64 = self.open.iter().map(|(_, length, _)| length).sum();
            if self.open.len() == BULK_REQUESTS_MAX || requested + length > WINDOW_BYTES {
                return;
            }
            let is_last = is_small || length == left;
            self.next = if is_last {
                (index + 1, 0)
            } else {
                (index, offset + length)
            };
            if let Some((listed, cipher)) = listed.as_deref().zip(self.cipher.as_ref()) {
                if length > 0 {
                    let (origin, range) = (self.origin.clone(), offset..offset + length);
                    let reading = read_listed((self.host, cipher), origin, listed, range);
                    self.open.push_back((index, length, reading));
                }
            } else if length > 0 {
                let response = self.host.request(Request::Read {
                    origin: self.origin.clone(),
                    key: head.key.clone(),
                    // Any version of a small object will do, or a busy key would never be copied.
                    etag: (!is_small).then(|| head.etag.clone()),
                    offset,
                    length: length as u32,
                });
                let reading = async { Chunk::decode(response.await?).ok_or(Miss::Invalid) };
                self.open.push_back((index, length, Box::pin(reading)));
            }
        }
    }

    /// Returns the next chunk of an object, with the length that was requested. The rest of earlier
    /// objects is skipped.
    async fn next(&mut self, index: usize) -> Result<(Chunk, u64), Miss> {
        self.open.retain(|(of, ..)| *of >= index);
        self.next = self.next.max((index, 0));
        self.fill();
        let (_, length, response) = self.open.pop_front().ok_or(Miss::Invalid)?;
        let response = response.await?;
        self.fill();
        Ok((response, length))
    }
}

/// The bytes that a pass may still write.
struct Budget {
    /// Under the copy's limit.
    limit_left: u64,
    /// Under nine tenths of the ring's disks, as far as it was measured.
    room_left: u64,
    /// Bytes that the pass has begun to fetch.
    spent: u64,
    /// The first object that was skipped because the source cannot read it.
    unreadable: Option<String>,
}

impl<'a, R: Ring> Pass<'a, R> {
    /// Fetches objects, oldest first. `used` is the cost of the copy so far. Returns whether one
    /// was added.
    pub(super) async fn fetch(&mut self, mut wanted: Vec<Wanted>, used: u64) -> Result<bool, Stop> {
        let mut resumed = match &self.plan.target {
            Share::Bucket(bucket) => {
                let find = |key: &str| {
                    wanted
                        .iter()
                        .map(|wanted| &wanted.head)
                        .find(|head| head.key == key)
                };
                let may_want = self.is_quiet || self.plan.restore.key.is_some();
                Download::resume(self.objects, (bucket, may_want), find).await?
            }
            _ => None,
        };
        if let Some(download) = &resumed {
            wanted.sort_by_key(|wanted| wanted.head.key != download.name().key());
            self.add_progress(download.received());
        }
        let max_bytes = self.plan.rules.as_ref().map_or(u64::MAX, |it| it.max_bytes);
        let mut budget = Budget {
            limit_left: max_bytes.saturating_sub(used),
            room_left: 0,
            spent: 0,
            unreadable: None,
        };
        let lacking = self.status.lacking;
        let stored = resumed.as_ref().map_or(0, Download::received);
        let no_room = self
            .leave_out_large(&mut wanted, budget.limit_left, stored)
            .await?;
        let is_left_out = |download: &mut Download<'a, R>| {
            wanted
                .first()
                .is_none_or(|first| first.head.key != download.name().key())
        };
        if let Some(download) = resumed.take_if(is_left_out) {
            download.discard().await?;
            self.status.bytes -= stored;
            self.status.lacking_bytes = self.status.lacking_bytes.saturating_add(stored);
        }
        for _ in 0..TRIES_MAX {
            wanted = self.fetch_once(wanted, resumed.take(), &mut budget).await?;
        }
        let has_progress = self.status.lacking < lacking && self.has_written;
        let invalid = wanted.into_iter().next().map(|wanted| wanted.head.key);
        match invalid
            .or(budget.unreadable)
            .map(CopyProblem::Object)
            .or(no_room)
        {
            Some(problem) if !has_progress => Err(problem.into()),
            _ => Ok(has_progress),
        }
    }

    /// Removes the objects for which there is no room, and returns the problem of the first one.
    /// `stored` bytes of the first wanted object are on the disks already.
    async fn leave_out_large(
        &self,
        wanted: &mut Vec<Wanted>,
        mut limit_left: u64,
        stored: u64,
    ) -> Result<Option<CopyProblem>, Stop> {
        if wanted.is_empty() {
            return Ok(None);
        }
        let max_bytes = self.plan.rules.as_ref().map_or(0, |it| it.max_bytes);
        let mut room = self.room().await?.saturating_add(stored);
        let (mut problem, mut lacks_pack) = (None, false);
        wanted.retain(|Wanted { head, .. }| {
            let (cost, is_restic) = (cost(head), Restic::of(&head.key).is_some());
            // An index or a snapshot without its packs would damage the repository.
            if cost <= limit_left.min(room) && !(is_restic && lacks_pack) {
                (limit_left, room) = (limit_left - cost, room - cost);
                return true;
            }
            lacks_pack |= is_restic;
            problem.get_or_insert_with(|| match cost > limit_left {
                true if cost <= max_bytes && limit_left < max_bytes / 2 => {
                    CopyProblem::LimitReached
                }
                false if room < ROOM_CHECK_BYTES => CopyProblem::DiskFull,
                _ => CopyProblem::too_large(&head.key),
            });
            false
        });
        Ok(problem)
    }

    /// Returns the bytes that the ring's disks have for this pass.
    async fn room(&self) -> Result<u64, Stop> {
        let usage = self.objects.usage().await?;
        // A restore brings the ring's own data back, and may use all the room.
        let tenth = usage.bytes.saturating_add(usage.room_bytes) / 10;
        let reserve = self.plan.rules.as_ref().map_or(0, |_| tenth);
        Ok(usage.room_bytes.saturating_sub(reserve))
    }

    /// Tries each object once. Returns those that are worth another try.
    // Long function: one arm for each way in which an object can end.
    async fn fetch_once(
        &mut self,
        wanted: Vec<Wanted>,
        mut resumed: Option<Download<'a, R>>,
        budget: &mut Budget,
    ) -> Result<Vec<Wanted>, Stop> {
        let mut reads = Reads {
            host: self.host,
            origin: self
                .notes
                .origin
                .as_ref()
                .unwrap_or(&self.plan.origin)
                .sent(),
            cipher: self
                .plan
                .restore
                .key
                .as_ref()
                .map(|(key, _)| Cipher::new(key)),
            wanted: &wanted,
            next: (0, resumed.as_ref().map_or(0, Download::received)),
            open: VecDeque::new(),
        };
        let mut failed = Vec::new();
        for (index, one) in wanted.iter().enumerate() {
            if budget.spent >= PASS_BYTES_MAX && self.has_written {
                break;
            }
            let shown = |size| file_bytes(&one.head.key, size);
            let stored = resumed.as_ref().map_or(0, Download::received);
            let before = (
                self.status.bytes - stored,
                self.status.lacking_bytes.saturating_add(stored),
            );
            self.spend(budget, cost(&one.head), stored).await?;
            let size_max = one.head.size.saturating_add(budget.limit_left);
            let fetched = self.fetch_object(&mut reads, index, resumed.take(), size_max);
            let result = fetched.await;
            if !matches!(result, Err(Miss::Stop(_) | Miss::Unreadable(_))) {
                (self.status.bytes, self.status.lacking_bytes) = before;
            }
            if let Ok(_) | Err(Miss::Removed) = result {
                (self.notes.done).extend(one.listed.as_ref().map(|_| one.head.key.clone()));
                self.status.lacking = self.status.lacking.saturating_sub(1);
                let (_, lacking_bytes) = before;
                self.status.lacking_bytes = lacking_bytes.saturating_sub(shown(one.head.size));
            }
            match result {
                Err(Miss::Removed) if self.plan.rules.is_none() => {
                    (self.notes).add_gap(&one.head.key, self.plan.target.bucket().is_none());
                }
                Ok(size) => {
                    self.memory.failed_reads = 0;
                    self.status.objects += u64::from(one.replaces.is_none());
                    self.status.bytes = (self.status.bytes + shown(size)).saturating_sub(
                        one.replaces
                            .as_ref()
                            .map_or(0, |replaced| shown(replaced.size)),
                    );
                    let more = size.saturating_sub(one.head.size);
                    budget.limit_left = budget.limit_left.saturating_sub(more);
                    if let Some(old) = &one.replaces {
                        self.count_loss(old, false).await?;
                    }
                }
                Err(Miss::Stop(stop)) => return Err(stop),
                // The source may lack a board for a moment. Going on would lose the blocks so far.
                Err(Miss::Unreadable(reason)) if self.memory.failed_reads < FAILED_READS_MAX => {
                    self.memory.failed_reads += 1;
                    return Err(CopyProblem::Remote(reason).into());
                }
                // Another try in this pass would begin at the first block again.
                Err(Miss::Unreadable(_)) => {
                    budget
                        .unreadable
                        .get_or_insert_with(|| one.head.key.clone());
                }
                Err(miss) => {
                    budget.limit_left = budget.limit_left.saturating_add(cost(&one.head));
                    failed.extend(matches!(miss, Miss::Invalid).then(|| one.clone()));
                }
            }
            self.report();
        }
        Ok(failed)
    }

    /// Reserves `cost` bytes, of which `stored` are on the disks already.
    async fn spend(&self, budget: &mut Budget, cost: u64, stored: u64) -> Result<(), Stop> {
        let needed = cost - stored;
        budget.limit_left =
            (budget.limit_left.checked_sub(cost)).ok_or(CopyProblem::LimitReached)?;
        if budget.room_left < needed {
            budget.room_left = self.room().await?.min(needed.max(ROOM_CHECK_BYTES));
        }
        budget.room_left = (budget.room_left.checked_sub(needed)).ok_or(CopyProblem::DiskFull)?;
        budget.spent += needed;
        Ok(())
    }

    /// Fetches one object and makes it visible, unless it has grown beyond `size_max`. Returns its
    /// size.
    async fn fetch_object(
        &mut self,
        reads: &mut Reads<'_>,
        index: usize,
        resumed: Option<Download<'a, R>>,
        size_max: u64,
    ) -> Result<u64, Miss> {
        let Wanted { head, replaces, .. } = &reads.wanted[index];
        let (mut download, size) = match (resumed, &self.plan.target) {
            (Some(download), _) => (download, head.size),
            (None, Share::Keys(_) | Share::StrongKeys | Share::Settings) => {
                let (chunk, length) = reads.next(index).await?;
                let description = described(head, &chunk, length)?;
                return self.restore_key(&head.key, description, chunk.bytes).await;
            }
            (None, Share::Bucket(bucket)) => {
                let (chunk, length) = reads.next(index).await?;
                let description = described(head, &chunk, length)?;
                let name = ObjectName::new(bucket.clone(), &head.key).map_err(|_| Miss::Invalid)?;
                let size = description.size;
                if size > size_max {
                    return Err(Miss::Changed);
                }
                let mut download = Download::begin(self.objects, name, description).await?;
                download.write(&chunk.bytes).await?;
                self.add_progress(download.received().min(head.size));
                (download, size)
            }
        };
        let received = self.receive(reads, index, &mut download, size).await;
        match received.and_then(|()| download.verify().then_some(()).ok_or(Miss::Invalid)) {
            Ok(()) => {}
            Err(miss @ (Miss::Stop(_) | Miss::Unreadable(_))) => return Err(miss),
            Err(miss) => return Err(download.discard().await.map_or_else(Miss::from, |()| miss)),
        }
        let kept = match replaces {
            Some(_) => self.keep_old(download.name()).await.map_err(Miss::Stop)?,
            None => None,
        };
        let condition = match (kept, &self.plan.rules) {
            (Some((_, is_kept)), _) => is_kept,
            (None, Some(_)) => Condition::Absent,
            // A restore must work in a ring whose strong keys have no quorum.
            (None, None) => Condition::None,
        };
        self.has_written = true;
        download.commit(&condition).await?;
        Ok(size)
    }

    async fn receive(
        &mut self,
        reads: &mut Reads<'_>,
        index: usize,
        download: &mut Download<'a, R>,
        size: u64,
    ) -> Result<(), Miss> {
        while download.received() < size {
            let (chunk, length) = reads.next(index).await?;
            if chunk.bytes.len() as u64 != length {
                return Err(Miss::Invalid);
            }
            download.write(&chunk.bytes).await?;
            self.add_progress(length);
            self.memory.failed_reads = 0;
        }
        Ok(())
    }

    fn add_progress(&mut self, bytes: u64) {
        self.status.bytes += bytes;
        self.status.lacking_bytes = self.status.lacking_bytes.saturating_sub(bytes);
        self.report();
    }
}

/// Returns the description in an object's first chunk, if both agree with the object's head.
fn described(head: &Head, chunk: &Chunk, length: u64) -> Result<Description, Miss> {
    let description = chunk.description.clone().ok_or(Miss::Invalid)?;
    let is_listed = (description.size, &description.etag) == (head.size, &head.etag);
    let is_whole = head.size <= BLOCK_BYTES as u64 && description.size <= length;
    if !(is_listed || is_whole) || chunk.bytes.len() as u64 != length.min(description.size) {
        return Err(Miss::Invalid);
    }
    // The size limit was checked against the head.
    match metadata_bytes(&description.metadata) <= head.metadata_bytes.into() {
        true => Ok(description),
        false => Err(Miss::Changed),
    }
}
