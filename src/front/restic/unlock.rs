//! Finds the master key of a repository with a password, and limits the attempts.

use std::time::Duration;

use serde::Deserialize;
use zeroize::Zeroizing;

use roundel_base::pace::Pace;
use roundel_base::time::Time;

use roundel_runtime::background::{core_count, in_pool};

use crate::error::{Error, check_memory};
use crate::store::Store;
use crate::wire::FormatError;
use crate::wire::cipher::Key;
use crate::wire::key::{KEY_FILE_BYTES_MAX, KeyFile, WORK_MAX};

/// The key files that are tried, as in restic.
const KEY_FILES_MAX: usize = 20;
/// The work of scrypt for all key files together.
const TOTAL_WORK_MAX: u64 = 2 * WORK_MAX;
const CONFIG_BYTES_MAX: u64 = 16 * 1_024;
/// The newest format of a repository that can be read.
const FORMAT_MAX: u32 = 2;
/// Wrong passwords in a row. After them, one more is allowed in each [`ATTEMPT_PERIOD`].
const ATTEMPTS_AT_ONCE: u32 = 10;
const ATTEMPT_PERIOD: Duration = Duration::from_secs(60);
/// The job's password has this many groups of four hex digits.
const GROUPS: usize = 6;

/// The rate of wrong passwords for all backups of a board.
pub(crate) struct Attempts(Pace);

impl Attempts {
    pub(crate) fn new() -> Self {
        Attempts(Pace::new(
            Time::ZERO,
            ATTEMPT_PERIOD * (ATTEMPTS_AT_ONCE - 1),
        ))
    }

    /// Checks that another password may be tried.
    pub(crate) fn check(&self, now: Time) -> Result<(), Error> {
        match self.0.ready_at().since(now) {
            Duration::ZERO => Ok(()),
            wait => Err(Error::TooManyAttempts {
                wait_s: wait.as_secs() + 1,
            }),
        }
    }

    pub(crate) fn count_failure(&mut self, now: Time) {
        self.0.spend(now, ATTEMPT_PERIOD);
    }
}

/// Returns the master key.
pub(crate) async fn unlock(store: &Store, typed: &str) -> Result<Key, Error> {
    let mut listed = store.list("keys").await?;
    // The oldest come first, so that files which an attacker adds cannot use up the work.
    listed.sort_by_key(|it| it.time_ms);
    let (mut files, mut work, mut failure) = (Vec::new(), 0, None);
    for file in listed.iter().take(KEY_FILES_MAX) {
        let path = format!("keys/{}", file.id);
        let bytes = store.read(&path, KEY_FILE_BYTES_MAX).await;
        match bytes.map(|it| KeyFile::parse(&it)) {
            Ok(Ok(file)) if work + file.work <= TOTAL_WORK_MAX => {
                work += file.work;
                files.push(file);
            }
            Ok(Ok(_) | Err(FormatError::TooLarge)) => {
                failure = Some(Error::TooLarge("the key of this backup"));
            }
            Err(error) if !error.is_damage() => failure = Some(error),
            _ => {}
        }
    }
    let tidied = tidy(typed);
    let spellings = [tidied.as_str(), typed];
    for password in &spellings[..1 + usize::from(*tidied != typed)] {
        for file in &files {
            let fits = |threads: &usize| check_memory(*threads as u64 * file.memory_bytes).is_ok();
            let threads = (1..=file.threads_max(core_count())).rfind(fits);
            let threads = threads.ok_or(Error::NoMemory)?;
            let unlocked = in_pool(threads, || file.unlock(password.as_bytes()));
            if let Ok(key) = unlocked.map_err(|_| Error::NoMemory)? {
                return Ok(key);
            }
        }
    }
    Err(match failure {
        None if files.is_empty() => Error::NoRepository,
        Some(failure) if files.is_empty() => failure,
        _ => Error::WrongPassword,
    })
}

/// Returns the repository's format. Nothing else in `config` is needed, so it may be lost.
pub(crate) async fn read_format(store: &Store, key: &Key) -> Result<u32, Error> {
    #[derive(Deserialize)]
    struct Config {
        version: u32,
    }
    let mut sealed = (store.read("config", CONFIG_BYTES_MAX).await).unwrap_or_default();
    let config = serde_json::from_slice(key.open(&mut sealed).unwrap_or_default());
    match config.map_or(FORMAT_MAX, |config: Config| config.version) {
        format @ ..=FORMAT_MAX => Ok(format),
        format => Err(Error::Unsupported(format)),
    }
}

/// Removes the spaces around a password. One that the job has generated is also found if it was
/// copied from paper with capitals, with the letters O and l, or with other separators.
fn tidy(typed: &str) -> Zeroizing<String> {
    let digits = typed.chars().filter(|it| it.is_alphanumeric());
    let digits = digits.map(|digit| match digit.to_ascii_lowercase() {
        'o' => '0',
        'l' | 'i' => '1',
        digit => digit,
    });
    if digits.clone().count() != 4 * GROUPS || !digits.clone().all(|it| it.is_ascii_hexdigit()) {
        return Zeroizing::new(typed.trim().to_owned());
    }
    let mut password = Zeroizing::new(String::with_capacity(5 * GROUPS));
    for (at, digit) in digits.enumerate() {
        password.extend((at > 0 && at % 4 == 0).then_some('-'));
        password.push(digit);
    }
    password
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_from_paper_is_tidied() {
        let password = "0a1b-2c3d-4e5f-6789-abcd-ef01";
        for typed in [" OAlB 2C3D–4e5f 6789abcd-ef01\n", password] {
            assert_eq!(*tidy(typed), password);
        }
        assert_eq!(*tidy(" Two  Words "), "Two  Words");
    }

    #[test]
    fn ten_wrong_passwords_pass_and_then_one_each_minute() {
        let (mut attempts, mut now) = (Attempts::new(), Time::ZERO + 99 * ATTEMPT_PERIOD);
        for allowed in [10, 1, 1] {
            for _ in 0..allowed {
                assert_eq!(attempts.check(now), Ok(()));
                attempts.count_failure(now);
            }
            let wait_s = 61;
            assert_eq!(attempts.check(now), Err(Error::TooManyAttempts { wait_s }));
            now = now + ATTEMPT_PERIOD;
        }
    }
}
