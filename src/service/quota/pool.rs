//! A limited resource, of which each source address may hold only a part.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use roundel_base::endpoint::IpAddr;
use roundel_base::sync::lock;

/// The limits and the current use. The caller chooses the unit: bytes, or calls.
#[derive(Debug)]
pub(super) struct Pool {
    total_max: usize,
    pub(super) per_source_max: usize,
    used: Mutex<Used>,
}

#[derive(Debug, Default)]
struct Used {
    total: usize,
    /// Only sources that hold something have an entry.
    by_source: BTreeMap<IpAddr, usize>,
}

/// The source, or all sources together, would exceed the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the limit is reached")]
pub struct Exhausted;

/// A part of a pool. It returns to the pool when this is dropped.
#[derive(Debug)]
pub struct Charge {
    pool: Arc<Pool>,
    /// `None` if only the total limit applies.
    source: Option<IpAddr>,
    amount: usize,
}

impl Pool {
    pub(super) fn new(total_max: usize, per_source_max: usize) -> Arc<Self> {
        Arc::new(Pool {
            total_max,
            per_source_max,
            used: Mutex::default(),
        })
    }

    /// Returns an empty charge, to be resized.
    pub(super) fn open(self: &Arc<Self>, source: Option<IpAddr>) -> Charge {
        Charge {
            pool: self.clone(),
            source,
            amount: 0,
        }
    }

    pub(super) fn used(&self) -> usize {
        lock(&self.used).total
    }
}

impl Charge {
    /// Changes the amount that is held.
    ///
    /// # Errors
    /// [`Exhausted`], only when the amount grows. The charge is unchanged then.
    pub fn resize(&mut self, amount: usize) -> Result<(), Exhausted> {
        if amount == self.amount {
            return Ok(());
        }
        let mut used = lock(&self.pool.used);
        let total = (used.total - self.amount).saturating_add(amount);
        if total > self.pool.total_max {
            return Err(Exhausted);
        }
        if let Some(source) = self.source {
            let before = used.by_source.get(&source).copied().unwrap_or_default();
            match before - self.amount + amount {
                0 => used.by_source.remove(&source),
                after if after > self.pool.per_source_max => return Err(Exhausted),
                after => used.by_source.insert(source, after),
            };
        }
        (used.total, self.amount) = (total, amount);
        Ok(())
    }

    pub(super) fn amount(&self) -> usize {
        self.amount
    }

    pub(super) fn clear(&mut self) {
        // Shrinking cannot fail.
        let _ = self.resize(0);
    }

    /// Keeps the charge until the last clone of the returned bytes is dropped.
    pub(crate) fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Charged {
            bytes,
            _charge: self,
        })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.clear();
    }
}

struct Charged {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_base::rng::{RngExt, seeded};

    #[test]
    fn a_charge_is_refused_exactly_when_a_limit_would_be_exceeded() {
        let pool = Pool::new(100, 40);
        let source = |index: usize| IpAddr::from([192, 0, 2, (index % 4) as u8]);
        let mut charges: Vec<_> = (0..12).map(|it| pool.open(Some(source(it)))).collect();
        let mut model = [0; 12];
        let mut rng = seeded([7; 32], 0);
        for _ in 0..5_000 {
            let (index, amount) = (rng.random_range(0..12), rng.random_range(0..30));
            let mut next = model;
            next[index] = amount;
            let of_source: usize = next.iter().skip(index % 4).step_by(4).sum();
            let fits = of_source <= 40 && next.iter().sum::<usize>() <= 100;
            assert_eq!(charges[index].resize(amount).is_ok(), fits);
            model = if fits { next } else { model };
            assert_eq!(pool.used(), model.iter().sum::<usize>());
        }
        assert_eq!(charges[0].resize(usize::MAX), Err(Exhausted));
        drop(charges);
        assert_eq!(pool.used(), 0);
        assert!(lock(&pool.used).by_source.is_empty());
    }

    #[test]
    fn attached_bytes_are_charged_until_their_last_clone_is_dropped() {
        let pool = Pool::new(10, 10);
        let mut charge = pool.open(None);
        charge.resize(4).unwrap();
        let bytes = charge.attach(Bytes::from_static(b"body"));
        let part = bytes.slice(1..2);
        drop(bytes);
        assert_eq!(pool.used(), 4);
        drop(part);
        assert_eq!(pool.used(), 0);
    }
}
