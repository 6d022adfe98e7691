//! The checksums of content: MD5 for its entity tag, and those that S3 clients ask for.
//!
//! Large content is hashed in batches on the runtime's thread. One batch is hashed while the next
//! one arrives.

use std::sync::{Arc, LazyLock};

use crc::{Crc, Table};
use md5::{Digest, Md5};
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use tokio::sync::oneshot;

use roundel_base::call::CallError;
use roundel_base::object::{Checksum, ChecksumAlgorithm};

use crate::stream::Carrier;

/// Bytes that are handed to the thread at once.
const BATCH_BYTES: usize = 128 * 1_024;

// The tables are computed on first use, which keeps 48 KiB out of the binary.
static CRC32C: LazyLock<Box<Crc<u32, Table<16>>>> =
    LazyLock::new(|| Box::new(Crc::<u32, Table<16>>::new(&crc::CRC_32_ISCSI)));
static CRC64_NVME: LazyLock<Box<Crc<u64, Table<16>>>> =
    LazyLock::new(|| Box::new(Crc::<u64, Table<16>>::new(&crc::CRC_64_NVME)));

/// The checksums of some content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sums {
    /// The MD5.
    pub md5: [u8; 16],
    /// One for each algorithm that was requested.
    others: Vec<Checksum>,
}

impl Sums {
    /// Computes the checksums of a small body in place.
    pub fn of(bytes: &[u8], algorithms: &[ChecksumAlgorithm]) -> Self {
        let mut states = States::new(algorithms);
        states.update(bytes);
        states.finish()
    }

    /// Returns the checksum with this algorithm, if it was requested.
    pub fn get(&self, algorithm: ChecksumAlgorithm) -> Option<&Checksum> {
        self.others.iter().find(|it| it.algorithm == algorithm)
    }
}

enum State {
    Crc32(crc32fast::Hasher),
    Crc32c(crc::Digest<'static, u32, Table<16>>),
    Crc64Nvme(crc::Digest<'static, u64, Table<16>>),
    Sha(Box<Context>),
}

struct States {
    md5: Md5,
    others: Vec<(ChecksumAlgorithm, State)>,
}

impl States {
    fn new(algorithms: &[ChecksumAlgorithm]) -> Self {
        let mut others: Vec<(ChecksumAlgorithm, State)> = Vec::new();
        for &algorithm in algorithms {
            if others.iter().any(|(known, _)| *known == algorithm) {
                continue;
            }
            let sha = |kind| State::Sha(Box::new(Context::new(kind)));
            let state = match algorithm {
                ChecksumAlgorithm::Crc32 => State::Crc32(crc32fast::Hasher::new()),
                ChecksumAlgorithm::Crc32c => State::Crc32c(CRC32C.digest()),
                ChecksumAlgorithm::Crc64Nvme => State::Crc64Nvme(CRC64_NVME.digest()),
                ChecksumAlgorithm::Sha1 => sha(&SHA1_FOR_LEGACY_USE_ONLY),
                ChecksumAlgorithm::Sha256 => sha(&SHA256),
            };
            others.push((algorithm, state));
        }
        let md5 = Md5::new();
        States { md5, others }
    }

    fn update(&mut self, bytes: &[u8]) {
        self.md5.update(bytes);
        for (_, state) in &mut self.others {
            match state {
                State::Crc32(state) => state.update(bytes),
                State::Crc32c(state) => state.update(bytes),
                State::Crc64Nvme(state) => state.update(bytes),
                State::Sha(state) => state.update(bytes),
            }
        }
    }

    fn finish(self) -> Sums {
        let finish = |(algorithm, state)| Checksum {
            algorithm,
            digest: match state {
                State::Crc32(state) => state.finalize().to_be_bytes().to_vec(),
                State::Crc32c(state) => state.finalize().to_be_bytes().to_vec(),
                State::Crc64Nvme(state) => state.finalize().to_be_bytes().to_vec(),
                State::Sha(state) => state.finish().as_ref().to_vec(),
            },
            is_composite: false,
        };
        Sums {
            md5: self.md5.finalize().into(),
            others: self.others.into_iter().map(finish).collect(),
        }
    }
}

/// Computes the checksums of content that arrives in pieces.
pub(super) struct Hasher {
    carrier: Arc<dyn Carrier>,
    /// The bytes that are not handed to the thread yet.
    batch: Vec<u8>,
    /// Yields the states and an empty buffer when the previous batch is hashed.
    previous: oneshot::Receiver<(States, Vec<u8>)>,
}

impl Hasher {
    pub(super) fn new(algorithms: &[ChecksumAlgorithm], carrier: Arc<dyn Carrier>) -> Self {
        let (done, previous) = oneshot::channel();
        let _ = done.send((States::new(algorithms), Vec::new()));
        Hasher {
            carrier,
            batch: Vec::new(),
            previous,
        }
    }

    pub(super) async fn update(&mut self, mut bytes: &[u8]) -> Result<(), CallError> {
        while !bytes.is_empty() {
            let (head, rest) = bytes.split_at(bytes.len().min(BATCH_BYTES - self.batch.len()));
            self.batch.extend_from_slice(head);
            bytes = rest;
            if self.batch.len() == BATCH_BYTES {
                self.offload_batch().await?;
                self.batch.reserve_exact(BATCH_BYTES);
            }
        }
        Ok(())
    }

    /// Hashes the last batch, on the thread unless it has at most `in_place_bytes_max` bytes.
    pub(super) async fn finish(mut self, in_place_bytes_max: usize) -> Result<Sums, CallError> {
        if self.batch.len() > in_place_bytes_max {
            self.offload_batch().await?;
        }
        let (mut states, _) = self.wait().await?;
        states.update(&self.batch);
        Ok(states.finish())
    }

    async fn offload_batch(&mut self) -> Result<(), CallError> {
        let (mut states, empty) = self.wait().await?;
        let mut batch = std::mem::replace(&mut self.batch, empty);
        let (done, previous) = oneshot::channel();
        self.previous = previous;
        self.carrier.offload(Box::new(move || {
            states.update(&batch);
            batch.clear();
            let _ = done.send((states, batch));
        }));
        Ok(())
    }

    async fn wait(&mut self) -> Result<(States, Vec<u8>), CallError> {
        let stopped = |_| CallError::Internal("the thread for checksums has stopped".into());
        (&mut self.previous).await.map_err(stopped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ChecksumAlgorithm::{Crc32, Crc32c, Crc64Nvme, Sha1, Sha256};

    #[test]
    fn checksums_match_the_published_check_values() {
        let expected = [
            (Crc32, "cbf43926"),
            (Crc32c, "e3069283"),
            (Crc64Nvme, "ae8b14860a799888"),
            (Sha1, "f7c3bc1d808e04732adf679965ccc34ca7ae3441"),
            (
                Sha256,
                "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225",
            ),
        ];
        let sums = Sums::of(b"123456789", &expected.map(|it| it.0));
        assert_eq!(hex::encode(sums.md5), "25f9e794323b453885f5181f1b624d0b");
        for (algorithm, digest) in expected {
            assert_eq!(hex::encode(&sums.get(algorithm).unwrap().digest), digest);
        }
    }
}
