//! A key file: the master key, encrypted under a key that scrypt derives from a password.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use scrypt::{Params, scrypt};
use serde::Deserialize;
use zeroize::Zeroizing;

use super::FormatError;
use super::cipher::Key;

/// The longest key file.
pub const KEY_FILE_BYTES_MAX: u64 = 16 * 1_024;
/// The memory that scrypt may take. rustic asks for this much, and restic for a quarter.
const MEMORY_BYTES_MAX: u64 = 128 << 20;
/// The largest `N × r × p`. restic chooses what takes its computer half a second: about 2²¹.
pub const WORK_MAX: u64 = 1 << 24;
/// The largest `r × p`, which determines the size of a second buffer.
const BLOCKS_MAX: u64 = 4_096;

/// A key file whose costs are within the limits.
pub struct KeyFile {
    costs: Params,
    salt: Vec<u8>,
    sealed: Vec<u8>,
    /// The memory that one thread of an attempt takes.
    pub memory_bytes: u64,
    /// `N × r × p`, to which the time of an attempt is proportional.
    pub work: u64,
}

#[derive(Deserialize)]
struct Stored {
    kdf: String,
    #[serde(rename = "N")]
    n: u64,
    r: u32,
    p: u32,
    salt: String,
    data: String,
}

/// Its texts are borrowed, so that no copy remains. Go escapes no character of base64.
#[derive(Deserialize)]
struct Master<'a> {
    #[serde(borrow)]
    mac: Mac<'a>,
    encrypt: &'a str,
}

#[derive(Deserialize)]
struct Mac<'a> {
    k: &'a str,
    r: &'a str,
}

impl KeyFile {
    /// Reads a file of the folder `keys`.
    ///
    /// # Errors
    /// [`FormatError::TooLarge`] if it asks too much of scrypt, or [`FormatError::Malformed`].
    pub fn parse(bytes: &[u8]) -> Result<Self, FormatError> {
        let stored: Stored = serde_json::from_slice(bytes)?;
        let has_costs = stored.n >= 2 && stored.n.is_power_of_two() && stored.r.min(stored.p) > 0;
        if stored.kdf != "scrypt" || !has_costs {
            return Err(FormatError::Malformed);
        }
        let (r, p) = (u64::from(stored.r), u64::from(stored.p));
        let memory_bytes = stored.n.saturating_mul(128 * r);
        let work = stored.n.saturating_mul(r * p);
        if memory_bytes > MEMORY_BYTES_MAX || work > WORK_MAX || r * p > BLOCKS_MAX {
            return Err(FormatError::TooLarge);
        }
        let costs = Params::new(stored.n.ilog2() as u8, stored.r, stored.p);
        let decode = |text: &str| STANDARD.decode(text).map_err(|_| FormatError::Malformed);
        Ok(KeyFile {
            costs: costs.map_err(|_| FormatError::Malformed)?,
            salt: decode(&stored.salt)?,
            sealed: decode(&stored.data)?,
            memory_bytes,
            work,
        })
    }

    /// Returns the number of threads that an attempt may use on so many cores.
    pub fn threads_max(&self, cores: usize) -> usize {
        let fitting = MEMORY_BYTES_MAX / self.memory_bytes.max(1);
        cores.min(fitting.min(self.costs.p().into()) as usize)
    }

    /// Returns the master key. This takes one core of a Raspberry Pi several seconds. Each thread
    /// of the current rayon pool takes [`KeyFile::memory_bytes`], which are not wiped afterwards.
    ///
    /// # Errors
    /// [`FormatError::Unauthentic`] for a wrong password, or [`FormatError::Malformed`].
    pub fn unlock(&self, password: &[u8]) -> Result<Key, FormatError> {
        let derived = Key::filled(|key| scrypt(password, &self.salt, &self.costs, key));
        let derived = derived.map_err(|_| FormatError::Malformed)?;
        parse_master(derived.open(&mut Zeroizing::new(self.sealed.clone()))?)
    }
}

/// Reads a master key, as `restic cat masterkey` prints it.
///
/// # Errors
/// [`FormatError::Malformed`].
pub fn parse_master(json: &[u8]) -> Result<Key, FormatError> {
    let Master { mac, encrypt } = serde_json::from_slice(json)?;
    Key::filled(|key| {
        for (text, range) in [(encrypt, 0..32), (mac.k, 32..48), (mac.r, 48..64)] {
            if STANDARD.decode_slice(text, &mut key[range.clone()]) != Ok(range.len()) {
                return Err(FormatError::Malformed);
            }
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_of_restic_and_rustic_pass_and_higher_costs_do_not() {
        let parse = |n: u64, r: u32, p: u32| {
            let text = format!(r#"{{"kdf":"scrypt","N":{n},"r":{r},"p":{p},"salt":"","data":""}}"#);
            KeyFile::parse(text.as_bytes()).err()
        };
        for (n, p) in [(1 << 15, 1), (1 << 15, 30), (1 << 16, 1), (1 << 17, 1)] {
            assert_eq!(parse(n, 8, p), None, "{n} {p}");
        }
        let costly = [
            (1 << 18, 8, 1),
            (1 << 15, 8, 65),
            (2, 8, 1 << 20),
            (1 << 63, u32::MAX, u32::MAX),
        ];
        for (n, r, p) in costly {
            assert_eq!(parse(n, r, p), Some(FormatError::TooLarge), "{n} {r} {p}");
        }
        for (n, r, p) in [(0, 8, 1), (3, 8, 1), (2, 0, 1), (1 << 40, 0, 0), (2, 8, 0)] {
            assert_eq!(parse(n, r, p), Some(FormatError::Malformed), "{n} {r} {p}");
        }
    }
}
