//! Determines the node's cluster key and access state at startup, and builds its access policy.
//!
//! The cluster key comes from the file that the configuration names, else from `cluster.key` in the
//! data directory, else from the keyring. A board without one generates a key and pairs, and its
//! ring trusts the LAN until the owner confirms the key.
//!
//! An unusable file stops the start, unless the configuration is tolerant. The board then uses what
//! its owner has confirmed and what the other files hold. Failing that, the key is withheld: the
//! board forms a ring of its own that no other board can join, never one that trusts the LAN.

use std::io::Read;
use std::net::IpAddr;
use std::path::Path;
use std::sync::{Arc, RwLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::watch;

use super::RunError;
use super::key_file::{KeyFileError, read_key};

use roundel_base::keys::Privacy;
use roundel_base::limit;
use roundel_base::problem::StartupProblem;
use roundel_base::sync::{read_lock, write_lock};
use roundel_base::time::UNSET_BELOW_MS;
use roundel_config::Config;
use roundel_proto::keyring::{Origin, StoredKeyring};
use roundel_proto::ssdp::link::Prefix;
use roundel_runtime::datadir::DataDir;
use roundel_runtime::driver::{BorrowedClock, Clock};
use roundel_runtime::keyring;
use roundel_service::http::caller::{AccessPolicy, Keys};

/// The name of the key file in the data directory.
const KEY_FILE: &str = "cluster.key";
const KEYRING_REMEDY: &str = "fix this and restart the board; until then it admits no new boards \
    and saves no new cluster key";

/// How a board without a confirmed cluster key comes into a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Joining {
    /// The board joins any unconfirmed ring of its cluster name by itself.
    Pairing,
    /// The board waits until the owner accepts it.
    Approval,
    /// The configured cluster key may be unreadable, so the board shares no generated one.
    Withheld,
}

/// Determines the source of the board's keys: the configuration, its keyring, a key file, or none.
/// Also returns the problems that did not stop the start.
///
/// # Errors
/// [`RunError`] if a file is unusable. With a tolerant configuration, only for disk errors.
pub(super) fn origin(
    directory: &DataDir,
    config: &Config,
    joining: Joining,
) -> Result<(Origin, Vec<StartupProblem>), RunError> {
    let own = config.data.join(KEY_FILE);
    let path = match &config.key_file {
        Some(path) => Some(path.clone()),
        None => own.exists().then(|| own.clone()),
    };
    let mut problems = Vec::new();
    if let (true, Some(path)) = (config.open, &path) {
        tolerate(
            config,
            &mut problems,
            KeyFileError::Open(path.clone()).into(),
        )?;
    }
    if config.open && path.is_none() {
        let open = Origin {
            open: true,
            ..Origin::default()
        };
        return Ok((open, problems));
    }
    let mut withheld = false;
    let mut given = None;
    if let Some(path) = path {
        match read_key(&path) {
            Ok(key) => given = Some(key),
            Err(error) => {
                tolerate(config, &mut problems, error.into())?;
                withheld = true;
            }
        }
    }
    let mut salvaged_privacy = Privacy::default();
    let mut stored = match stored(directory) {
        Ok(stored) => stored,
        Err(error) => {
            tolerate(config, &mut problems, error)?;
            withheld = true;
            salvaged_privacy = salvage_privacy(directory);
            None
        }
    };
    if withheld && stored.as_ref().is_some_and(|stored| stored.confirmed) {
        // A keyring that the owner confirmed remains valid when the key file is unusable.
        withheld = false;
    } else if withheld {
        stored = None;
    }
    let none = stored.is_none() && given.is_none();
    let origin = Origin {
        open: false,
        window: match config.pairs && !withheld {
            true => limit::PAIRING_TIME,
            false => Duration::ZERO,
        },
        withheld: withheld || (none && joining == Joining::Withheld),
        kept_ago: stored
            .as_ref()
            .and_then(|_| age(config, &keyring::path(directory))),
        kept: stored,
        given,
        salvaged_privacy,
    };
    Ok((origin, problems))
}

/// Returns the time since a file was written, including time while this machine was off. Returns
/// `None` if the clock is not set, or is behind the file.
fn age(config: &Config, path: &Path) -> Option<Duration> {
    let written = std::fs::metadata(path).and_then(|it| it.modified()).ok()?;
    let ago = SystemTime::now().duration_since(written).ok()?;
    is_clock_set(config.guessed_clock.as_deref()).then_some(ago)
}

/// Returns whether this machine's clock is set. It is not if it shows a year long past, or while
/// the file `guessed` exists, with which start scripts mark a clock that resumed from the last
/// power-off.
fn is_clock_set(guessed: Option<&Path>) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let is_recent = now.is_ok_and(|now| now >= Duration::from_millis(UNSET_BELOW_MS));
    is_recent && !guessed.is_some_and(Path::exists)
}

fn stored(directory: &DataDir) -> Result<Option<StoredKeyring>, RunError> {
    let text = keyring::read(directory)?;
    let stored = text.map(|text| StoredKeyring::from_text(&text)).transpose();
    stored.map_err(|source| RunError::Keyring {
        path: keyring::path(directory).display().to_string(),
        source,
    })
}

/// Reads the setting "private" from a damaged keyring, so that the board does not become public.
fn salvage_privacy(directory: &DataDir) -> Privacy {
    let mut bytes = Vec::new();
    if let Ok(file) = std::fs::File::open(keyring::path(directory)) {
        // Any bytes read before an error are used.
        let _ = file.take(limit::KEYRING_BYTES_MAX).read_to_end(&mut bytes);
    }
    StoredKeyring::privacy_in(&String::from_utf8_lossy(&bytes))
}

/// Records `error` as a problem if the configuration tolerates it, and returns it otherwise.
fn tolerate(
    config: &Config,
    problems: &mut Vec<StartupProblem>,
    error: RunError,
) -> Result<(), RunError> {
    let problem = match &error {
        _ if !config.tolerant || error.is_disk_error() => return Err(error),
        RunError::Key(error) => error.problem(),
        RunError::Keyring { path, source } => {
            StartupProblem::of_file(path, None, &source.to_string(), KEYRING_REMEDY)
        }
        RunError::KeyringFile(error) => StartupProblem {
            file: None,
            line: None,
            reason: error.to_string(),
            remedy: KEYRING_REMEDY.to_owned(),
        },
        _ => return Err(error),
    };
    problems.push(problem);
    Ok(())
}

/// The address prefixes of this board's links, as discovery last saw them.
#[derive(Clone, Debug)]
pub(super) struct OnLink(Arc<RwLock<Vec<Prefix>>>);

impl OnLink {
    /// Reads the current prefixes. Clients arrive while the store opens, before discovery starts.
    pub(super) fn new() -> Self {
        let interfaces = roundel_runtime::interface::list().unwrap_or_default();
        let prefixes = interfaces.into_iter().flat_map(|it| it.addresses);
        OnLink(Arc::new(RwLock::new(prefixes.collect())))
    }

    /// Replaces the prefixes. Must be called at each change.
    pub(super) fn set(&self, prefixes: Vec<Prefix>) {
        *write_lock(&self.0) = prefixes;
    }

    fn contains(&self, address: IpAddr) -> bool {
        let prefixes = read_lock(&self.0);
        prefixes.iter().any(|prefix| prefix.contains(address))
    }
}

/// Builds the access policy. Its time is that of the other boards while this one has only a guess.
pub(super) fn access_policy(
    config: &Config,
    keys: watch::Receiver<Arc<Keys>>,
    on_link: &OnLink,
    clock: Clock,
    borrowed: BorrowedClock,
) -> AccessPolicy {
    let on_link = on_link.clone();
    let guessed = config.guessed_clock.clone();
    let has_borrowed = {
        let borrowed = borrowed.clone();
        move || borrowed.wall_at(clock.now().time).is_some()
    };
    AccessPolicy {
        keys,
        loopback: config.loopback,
        loopback_is_for_all: config.loopback_is_for_all,
        soap_writes: config.soap_writes,
        on_link: Arc::new(move |address| on_link.contains(address)),
        now: Arc::new(move || {
            let mut now = clock.now();
            now.wall = borrowed.wall_at(now.time).unwrap_or(now.wall);
            now
        }),
        is_clock_set: Arc::new(move || is_clock_set(guessed.as_deref()) || has_borrowed()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundel_security::key::{ClusterKey, Keyring};

    /// Returns the key origin and the problems of a tolerant board with these files in its data
    /// directory.
    fn found(files: &[(&str, &str)], set: impl Fn(&mut Config)) -> (Origin, Vec<StartupProblem>) {
        let temp = tempfile::tempdir().unwrap();
        let directory = DataDir::lock(temp.path()).unwrap();
        for (name, text) in files {
            let path = temp.path().join(name);
            roundel_runtime::datadir::write_atomically(&path, text.as_bytes()).unwrap();
        }
        let mut config = Config::new(temp.path().to_owned());
        set(&mut config);
        let joining = match config.pairs {
            true => Joining::Pairing,
            false => Joining::Withheld,
        };
        if !files.is_empty() {
            let strict = origin(&directory, &config, joining);
            config.tolerant = true;
            let (found, problems) = origin(&directory, &config, joining).unwrap();
            assert_eq!(strict.is_err(), !problems.is_empty(), "{problems:?}");
            return (found, problems);
        }
        config.tolerant = true;
        origin(&directory, &config, joining).unwrap()
    }

    fn key() -> ClusterKey {
        ClusterKey::new(3, [7; 32])
    }

    fn stored(confirmed: bool) -> String {
        let stored = StoredKeyring {
            guard: Default::default(),
            keyring: Keyring::new(key()),
            confirmed,
            revoked: vec![],
            lineage: None,
            privacy: Privacy::default(),
        };
        stored.to_text().to_string()
    }

    #[test]
    fn missing_key_file_pairs_and_invalid_one_does_not() {
        let (fresh, problems) = found(&[], |_| ());
        assert!(!fresh.withheld && problems.is_empty());
        assert_eq!(fresh.window, limit::PAIRING_TIME);
        for text in ["", "# nothing\n", "\nroundel-key-1 0 abc\n", "\u{0}"] {
            let (origin, problems) = found(&[(KEY_FILE, text)], |_| ());
            assert!(origin.withheld && !origin.open, "{text:?}");
            assert_eq!(origin.window, Duration::ZERO);
            assert_eq!(problems.len(), 1);
        }
        let (origin, problems) = found(&[(KEY_FILE, "# key\nx\n")], |_| ());
        assert!(
            origin.withheld && problems[0].line == Some(2),
            "{problems:?}"
        );
        assert!(
            problems[0].reason.starts_with("expected 'roundel-key-1"),
            "{problems:?}"
        );
    }

    #[test]
    fn missing_configured_key_file_withholds_the_key() {
        let missing = |config: &mut Config| config.key_file = Some("/nowhere/cluster.key".into());
        let (origin, problems) = found(&[], missing);
        assert!(origin.withheld && origin.window.is_zero());
        assert!(
            problems[0]
                .to_string()
                .starts_with("/nowhere/cluster.key: ")
        );
    }

    #[test]
    fn confirmed_keyring_is_used_when_the_key_file_is_invalid() {
        let (origin, problems) = found(&[(KEY_FILE, "x"), ("keyring", &stored(true))], |_| ());
        assert!(!origin.withheld && problems.len() == 1);
        assert_eq!(origin.kept.unwrap().keyring.current, key());
        // An unconfirmed keyring, which trusted the LAN, is not used once the owner has supplied a
        // key file.
        let (origin, _) = found(&[(KEY_FILE, "x"), ("keyring", &stored(false))], |_| ());
        assert!(origin.withheld && origin.kept.is_none());
    }

    #[test]
    fn damaged_keyring_falls_back_to_the_key_file_and_is_not_overwritten() {
        let files = [
            (KEY_FILE, key().to_text()),
            ("keyring", "rubbish".to_owned()),
        ];
        let files = [
            (files[0].0, files[0].1.as_str()),
            (files[1].0, files[1].1.as_str()),
        ];
        let (origin, problems) = found(&files, |_| ());
        assert_eq!(origin.given, Some(key()));
        assert!(origin.withheld && problems[0].to_string().contains("keyring"));
        let (origin, _) = found(&files[1..], |_| ());
        assert!(origin.withheld && origin.given.is_none() && origin.window.is_zero());
    }

    #[test]
    fn a_private_board_with_a_damaged_keyring_stays_private() {
        let damaged = "roundel-keyring-1\nconfirmed private 3 on\nconfirmed yes\ncurrent 3 07";
        let (origin, problems) = found(&[("keyring", damaged)], |_| ());
        assert_eq!(problems.len(), 1);
        let start = roundel_base::time::Time::ZERO;
        assert!(roundel_proto::keyring::Keys::new(origin, start, [[1; 32]; 2]).is_private());
    }

    #[test]
    fn key_file_overrides_open() {
        let text = key().to_text();
        let (origin, problems) = found(&[(KEY_FILE, &text)], |config| config.open = true);
        assert!(!origin.open && !origin.withheld && problems.len() == 1);
        assert_eq!(origin.given, Some(key()));
    }

    #[test]
    fn guessed_clock_gives_no_file_age() {
        let temp = tempfile::tempdir().unwrap();
        let mark = temp.path().join("clock-guessed");
        let mut config = Config::new(temp.path().to_owned());
        config.guessed_clock = Some(mark.clone());
        let file = temp.path().join("keyring");
        std::fs::write(&file, "").unwrap();
        assert!(age(&config, &file).is_some() && is_clock_set(Some(&mark)));
        std::fs::write(&mark, "").unwrap();
        assert!(age(&config, &file).is_none() && !is_clock_set(Some(&mark)));
    }

    #[test]
    fn locked_down_board_does_not_pair() {
        let (origin, _) = found(&[], |config| config.pairs = false);
        assert!(origin.withheld && origin.window.is_zero());
        let (origin, _) = found(&[("keyring", &stored(false))], |config| {
            config.pairs = false
        });
        assert!(!origin.withheld && origin.kept.is_some() && origin.window.is_zero());
    }
}
