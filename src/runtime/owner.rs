//! Keeps the owner's credential: the file, the clock, the entropy and the thread that hashes.
//!
//! One hash runs at a time and few wait for it, so that strangers cannot take the board's cores.
//! What is allowed is `proto/owner`. When the board's authority becomes void, the driver calls
//! [`Keeper::set_generation`]; a claim or change that began earlier then fails.
//!
//! ```text
//! owner   `roundel-owner-1 VERSION HASH` and a line feed; mode 0600
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use super::datadir::write_atomically;
use roundel_base::endpoint::IpAddr;
use roundel_base::limit;
use roundel_base::owner::{Credential, Refused};
use roundel_base::sync::lock;
use roundel_base::text::without_mark;
use roundel_base::time::Time;
use roundel_proto::owner::{CODE_BYTES, Code, Owner, TOKEN_BYTES, Token, check_length};
use roundel_security::password::{self, PasswordError, SALT_BYTES};
use roundel_service::owner::{Ask, Begun, Desk, DeskError};

const FILE: &str = "owner";
const FORMAT: &str = "roundel-owner-1";
/// Bytes of the file: format, a version of twenty digits, a hash.
const FILE_BYTES_MAX: u64 = 64 + limit::OWNER_HASH_BYTES_MAX as u64;

/// The credential and the sessions of one board.
pub struct Keeper {
    owner: Mutex<Owner>,
    /// The board's generation of authority. It changes only while `owner` is locked.
    generation: AtomicU64,
    path: PathBuf,
    /// The generation in which the file was written; locked while the file is changed.
    file_generation: Mutex<u64>,
    start: Instant,
    /// The hash under way.
    hashing: tokio::sync::Mutex<()>,
    /// Who may wait for it.
    waiting: Semaphore,
    changed: watch::Sender<Option<Credential>>,
}

impl Keeper {
    /// Reads the credential of a data directory. A damaged file is as good as none: the code from
    /// the console, or another board, replaces it. `card` has the code that is written on the card.
    ///
    /// # Errors
    /// [`DeskError::NoEntropy`].
    pub fn new(directory: &Path, card: Option<&Path>) -> Result<Arc<Self>, DeskError> {
        let path = directory.join(FILE);
        let kept = match read(&path) {
            Ok(kept) => kept,
            Err(error) => {
                tracing::warn!(
                    path = %path.display(), %error,
                    "the owner's password cannot be read; claim the board anew"
                );
                None
            }
        };
        let (changed, _) = watch::channel(kept.clone());
        let card = card.and_then(card_code);
        Ok(Arc::new(Keeper {
            owner: Mutex::new(Owner::new(kept, random::<CODE_BYTES>()?).with_card(card)),
            generation: AtomicU64::new(0),
            path,
            file_generation: Mutex::new(0),
            start: Instant::now(),
            hashing: tokio::sync::Mutex::default(),
            waiting: Semaphore::new(limit::OWNER_WAITING_MAX),
            changed,
        }))
    }

    /// The credential, whenever it changes.
    pub fn changes(&self) -> watch::Receiver<Option<Credential>> {
        self.changed.subscribe()
    }

    /// The ring's credential, as the board says: a newer one replaces ours, and ours may count for
    /// less. Blocks while the file is written.
    ///
    /// # Errors
    /// [`DeskError::Storage`], [`PasswordError::Damaged`]; ours stands.
    pub fn adopt(&self, theirs: Credential) -> Result<(), DeskError> {
        self.adopt_in(self.generation(), theirs)
    }

    /// As [`Keeper::adopt`], for a credential that the board received in that generation.
    pub(crate) fn adopt_in(&self, generation: u64, theirs: Credential) -> Result<(), DeskError> {
        if !self.owner().is_to_replace(&theirs) {
            return Ok(());
        }
        if !theirs.is_bounded() || !password::is_hash(&theirs.phc) {
            return Err(PasswordError::Damaged.into());
        }
        self.keep(generation, theirs)
    }

    /// Forgets the password and ends all sessions if the board's generation of authority has
    /// changed. The file stays until [`Keeper::remove_void_file`].
    pub(crate) fn set_generation(&self, generation: u64) {
        let mut owner = self.owner();
        if self.generation.swap(generation, Ordering::SeqCst) == generation {
            return;
        }
        if owner.is_claimed() {
            tracing::info!("this board has a new cluster key; its former password is void");
        }
        owner.reset();
        self.changed.send_replace(None);
    }

    /// Deletes the file if it is from an earlier generation. Blocks until that is durable.
    pub(crate) fn remove_void_file(&self) -> io::Result<()> {
        let mut file_generation = self.lock_file();
        let generation = self.generation();
        if *file_generation != generation {
            remove_file(&self.path)?;
            *file_generation = generation;
        }
        Ok(())
    }

    /// Returns whether this is the current credential.
    pub(crate) fn holds(&self, credential: &Credential) -> bool {
        self.owner().credential() == Some(credential)
    }

    fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    fn lock_file(&self) -> MutexGuard<'_, u64> {
        lock(&self.file_generation)
    }

    /// Locks the machine, unless the board's authority has become void since `generation`.
    fn owner_in(&self, generation: u64) -> Result<MutexGuard<'_, Owner>, Refused> {
        let owner = self.owner();
        match self.generation() == generation {
            true => Ok(owner),
            false => Err(Refused::OtherRing),
        }
    }

    fn owner(&self) -> MutexGuard<'_, Owner> {
        lock(&self.owner)
    }

    fn now(&self) -> Time {
        Time::ZERO + self.start.elapsed()
    }

    async fn begin(self: Arc<Self>, source: IpAddr, ask: Ask) -> Result<Token, DeskError> {
        let generation = self.generation();
        self.owner().attempt(self.now(), source)?;
        let _place = self.waiting.try_acquire().map_err(|_| DeskError::Busy)?;
        let _alone = self.hashing.lock().await;
        match ask {
            Ask::LogIn { password } => self.check(password).await?,
            Ask::Claim { code, password } => {
                let code = code.as_deref();
                self.owner().check_claim(self.now(), code, &password)?;
                self.clone().set(generation, password).await?;
            }
            Ask::Change {
                password,
                new_password,
            } => {
                check_length(&new_password)?;
                self.check(password).await?;
                self.clone().set(generation, new_password).await?;
            }
        }
        let token = random::<TOKEN_BYTES>()?;
        self.owner_in(generation)?.begin(self.now(), source, &token);
        Ok(token)
    }

    /// The password is the owner's.
    async fn check(&self, password: String) -> Result<(), DeskError> {
        let phc = self.owner().hash()?.to_owned();
        if password.len() > limit::PASSWORD_BYTES_MAX {
            return Err(Refused::WrongPassword.into());
        }
        let verified = tokio::task::spawn_blocking(move || password::verify(&password, &phc));
        match verified.await.map_err(|_| DeskError::Busy)?? {
            true => Ok(()),
            false => Err(Refused::WrongPassword.into()),
        }
    }

    /// Makes it the owner's.
    async fn set(self: Arc<Self>, generation: u64, password: String) -> Result<(), DeskError> {
        let salt = random::<SALT_BYTES>()?;
        let set = move || {
            let phc = password::hash(&password, salt)?;
            let credential = self.owner().next(phc);
            self.keep(generation, credential)
        };
        let set = tokio::task::spawn_blocking(set).await;
        set.map_err(|_| DeskError::Busy)?
    }

    /// On flash first: what is lost in a power cut must not have let anybody in.
    fn keep(&self, generation: u64, credential: Credential) -> Result<(), DeskError> {
        let mut file_generation = self.lock_file();
        drop(self.owner_in(generation)?);
        let text = format!("{FORMAT} {} {}\n", credential.version, credential.phc);
        write_atomically(&self.path, text.as_bytes())
            .map_err(|error| DeskError::Storage(error.kind()))?;
        *file_generation = generation;
        let mut owner = self.owner_in(generation)?;
        owner.handle_kept(credential.clone());
        self.changed.send_replace(Some(credential));
        Ok(())
    }
}

impl Desk for Keeper {
    fn is_claimed(&self) -> bool {
        self.owner().is_claimed()
    }

    fn has_card(&self) -> bool {
        self.owner().has_card()
    }

    fn is_in_session(&self, token: &Token) -> bool {
        self.owner().is_in_session(self.now(), token)
    }

    fn log_out(&self, token: &Token) {
        self.owner().log_out(token);
    }

    fn code(&self) -> Result<String, DeskError> {
        let random = random()?;
        Ok(self.owner().code(self.now(), random))
    }

    fn ask(self: Arc<Self>, source: IpAddr, ask: Ask) -> Begun {
        Box::pin(self.begin(source, ask))
    }
}

/// Deletes the owner's password from the data directory of a board that is given another key.
///
/// # Errors
/// The system's.
pub fn remove_password(directory: &Path) -> io::Result<()> {
    remove_file(&directory.join(FILE))
}

/// Deletes a file durably, if it exists.
fn remove_file(path: &Path) -> io::Result<()> {
    if !fs::exists(path)? {
        return Ok(());
    }
    fs::remove_file(path)?;
    fs::File::open(path.parent().ok_or(io::ErrorKind::InvalidInput)?)?.sync_all()
}

fn random<const N: usize>() -> Result<[u8; N], DeskError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|_| DeskError::NoEntropy)?;
    Ok(bytes)
}

/// The code of a file: its first line.
fn card_code(path: &Path) -> Option<Code> {
    let text = fs::read(path).ok();
    let text = text
        .as_ref()
        .map(|it| String::from_utf8_lossy(without_mark(it)));
    let code = text.and_then(|it| Code::read(it.lines().next()?.trim()));
    if code.is_none() {
        let path = path.display();
        tracing::warn!(%path, "this file has no code: the console's claims the page");
    }
    code
}

/// The credential of a file; none when there is no file.
fn read(path: &Path) -> io::Result<Option<Credential>> {
    let bytes = match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
        Ok(metadata) if metadata.len() > FILE_BYTES_MAX => {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(_) => fs::read_to_string(path)?,
    };
    let parse = || {
        let rest = bytes
            .strip_suffix('\n')?
            .strip_prefix(FORMAT)?
            .strip_prefix(' ')?;
        let (version, phc) = rest.split_once(' ')?;
        let version = version.parse().ok()?;
        password::is_hash(phc).then(|| Credential {
            version,
            phc: phc.to_owned(),
        })
    };
    match parse() {
        Some(credential) => Ok(Some(credential)),
        None => Err(io::ErrorKind::InvalidData.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(keeper: &Arc<Keeper>) -> Begun {
        let (code, password) = (keeper.code().ok(), "correct horse".to_owned());
        (keeper.clone()).ask([192, 0, 2, 1].into(), Ask::Claim { code, password })
    }

    #[tokio::test]
    async fn a_new_generation_voids_the_password_its_sessions_and_its_file() {
        let temp = tempfile::tempdir().unwrap();
        let keeper = Keeper::new(temp.path(), None).unwrap();
        let session = claim(&keeper).await.unwrap();
        let credential = keeper.changes().borrow().clone().unwrap();
        keeper.set_generation(0);
        keeper.remove_void_file().unwrap();
        assert!(keeper.is_in_session(&session) && temp.path().join(FILE).exists());
        keeper.set_generation(1);
        assert!(!keeper.is_in_session(&session) && !keeper.is_claimed());
        assert!(keeper.adopt_in(0, credential.clone()).is_err());
        keeper.remove_void_file().unwrap();
        assert!(!Keeper::new(temp.path(), None).unwrap().is_claimed());
        keeper.set_generation(2);
        keeper.adopt_in(2, credential).unwrap();
        keeper.remove_void_file().unwrap();
        assert!(Keeper::new(temp.path(), None).unwrap().is_claimed());
    }

    #[tokio::test]
    async fn a_claim_that_is_being_hashed_fails_when_the_generation_changes() {
        let temp = tempfile::tempdir().unwrap();
        let keeper = Keeper::new(temp.path(), None).unwrap();
        let change = async { keeper.set_generation(1) };
        let (claimed, ()) = tokio::join!(biased; claim(&keeper), change);
        assert!(matches!(
            claimed,
            Err(DeskError::Refused(Refused::OtherRing))
        ));
        keeper.remove_void_file().unwrap();
        assert!(!keeper.is_claimed() && !temp.path().join(FILE).exists());
    }

    #[test]
    fn credential_broken_off_at_any_step_is_the_old_one_or_the_new_one() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("owner");
        let phc = password::hash("correct horse battery", [7; SALT_BYTES]).unwrap();
        let [old, new] = [1, 2].map(|version| Credential {
            version,
            phc: phc.clone(),
        });
        let text = |it: &Credential| format!("{FORMAT} {} {}\n", it.version, it.phc);
        for before in [None, Some(&old)] {
            let bytes = before.map(text);
            let bytes = bytes.as_ref().map(String::as_bytes);
            super::super::datadir::break_off(
                &path,
                bytes,
                text(&new).as_bytes(),
                |is_new, what| {
                    let expected = if is_new { Some(&new) } else { before };
                    assert_eq!(read(&path).unwrap().as_ref(), expected, "{what}");
                },
            );
        }
    }
}
