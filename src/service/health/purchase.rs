//! Says which disks to buy for more room, and what they gain.

use roundel_base::capacity::{fill, with_at_least};
use roundel_base::health::{amount, decimal};
use roundel_base::integrity::FileReplicas;
use roundel_base::limit;

/// The space that files leave free on a small disk.
const UNUSED_BYTES: u64 =
    limit::FREE_BYTES_PUT_MIN + limit::FREE_BYTES_BLOCK_EXTRA + limit::RESERVE_BYTES;

/// The boards' space for files, the smallest first.
pub(super) struct Disks<'a> {
    sizes: Vec<(u64, &'a str)>,
    copies: usize,
    stored_bytes: u64,
}

impl<'a> Disks<'a> {
    /// Returns `None` unless every board has answered.
    pub(super) fn of(files: &'a FileReplicas) -> Option<Self> {
        let sizes = files.boards.iter().map(|board| {
            let usage = board.usage?;
            Some((usage.bytes.saturating_add(usage.room_bytes), &*board.name))
        });
        let mut sizes: Vec<_> = sizes.collect::<Option<_>>()?;
        sizes.sort_unstable();
        (!sizes.is_empty()).then_some(Disks {
            sizes,
            copies: files.bytes_by_replicas.len(),
            stored_bytes: files.usage.bytes,
        })
    }

    /// Returns the name of the board that should get the next disk.
    pub(super) fn smallest(&self) -> &'a str {
        self.sizes[0].1
    }

    /// Describes the disks that double the room of a full ring.
    pub(super) fn for_more_room(&self) -> String {
        let bytes = self.largest_bytes().saturating_mul(2);
        let (size, first) = (disk_size(bytes), self.smallest());
        let now = self.capacity(0, 0, 1);
        let Some((_, second)) = self.sizes.get(1).filter(|_| self.copies > 1) else {
            let gain = amount(self.capacity(1, bytes, 1).saturating_sub(now));
            return format!("A disk of {size} in {first} adds {gain}.");
        };
        let gain = |count| self.capacity(count, bytes, 2).saturating_sub(now);
        let one = match gain(1) {
            gain if gain < now / 20 => "nothing".to_owned(),
            gain => amount(gain),
        };
        format!(
            "Two disks of {size}, in {first} and {second}, add {} for files with two replicas; \
             one alone adds {one}.",
            amount(gain(2))
        )
    }

    /// Describes the disk that matches the largest one.
    pub(super) fn for_second_replica(&self) -> String {
        let bytes = self.largest_bytes();
        format!(
            "A disk of {} in {} gives every file two replicas, and leaves room for {} more.",
            disk_size(bytes),
            self.smallest(),
            amount(self.capacity(1, bytes, 2).saturating_sub(self.stored_bytes))
        )
    }

    /// Describes the disk that matches the second largest one.
    pub(super) fn for_third_replica(&self) -> String {
        let size = disk_size(self.sizes[self.sizes.len().saturating_sub(2)].0);
        let board = self.smallest();
        format!("A disk of {size} in {board} gives every file a third replica, and adds no room.")
    }

    fn largest_bytes(&self) -> u64 {
        self.sizes[self.sizes.len() - 1].0
    }

    /// Returns what fits with this many replicas, once the smallest `count` boards have `bytes`.
    fn capacity(&self, count: usize, bytes: u64, replicas: usize) -> u64 {
        let kept = self.sizes[count..].iter().map(|it| it.0);
        let sizes = kept.chain(std::iter::repeat_n(bytes, count));
        with_at_least(&fill(sizes, self.copies), replicas)
    }
}

/// Returns the size of a disk with this much room, rounded up to one digit as disks are sold.
fn disk_size(room_bytes: u64) -> String {
    let bytes = room_bytes.saturating_add(UNUSED_BYTES);
    let step = 10_u64.pow(bytes.max(1).ilog10());
    decimal(bytes.div_ceil(step).saturating_mul(step))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disks(gb: &[u64], stored_gb: u64) -> Disks<'static> {
        let names = ["attic", "cellar", "garage", "shed"];
        Disks {
            sizes: gb.iter().map(|it| it * 1_000_000_000).zip(names).collect(),
            copies: gb.len().min(3),
            stored_bytes: stored_gb * 1_000_000_000,
        }
    }

    #[test]
    fn advice_names_the_disks_to_buy_and_their_gain() {
        assert_eq!(
            disks(&[3_930], 0).for_more_room(),
            "A disk of 8 TB in attic adds 3.9 TB."
        );
        assert_eq!(
            disks(&[28, 980, 985], 0).for_more_room(),
            "Two disks of 2 TB, in attic and cellar, add 980 GB for files with two replicas; one \
             alone adds nothing."
        );
        let four = disks(&[28, 3_930, 3_930, 3_930], 0).for_more_room();
        assert!(four.ends_with("one alone adds 1.3 TB."), "{four}");
        assert_eq!(
            disks(&[28, 3_930], 900).for_second_replica(),
            "A disk of 4 TB in attic gives every file two replicas, and leaves room for 3 TB more."
        );
    }
}
