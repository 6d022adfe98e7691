//! Stores the owner's credential, and provides the file, clock, entropy and hashing thread for it.
//!
//! One hash runs at a time and only a few may wait, so unauthenticated clients cannot occupy the
//! board's cores. The policy is in `proto/owner`. When the board's authority is invalidated, the
//! driver calls `Keeper::set_generation`; a claim or password change that began earlier then
//! fails.
//!
//! ```text
//! owner   `roundel-owner-1 VERSION HASH` and a line feed; mode 0600
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, mpsc};

use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use super::datadir::{remove_secret, write_secret};
use roundel_base::endpoint::IpAddr;
use roundel_base::limit;
use roundel_base::owner::{Credential, Refused};
use roundel_base::sync::lock;
use roundel_base::text::without_mark;
use roundel_base::time::Time;
use roundel_proto::owner::{CODE_BYTES, Code, Owner, TOKEN_BYTES, Token, check_length};
use roundel_script::BoxFuture;
use roundel_security::password::{self, PasswordError, SALT_BYTES};
use roundel_service::owner::{OwnerError, OwnerRequest, OwnerStore, SessionFuture};

const FILE: &str = "owner";
const FORMAT: &str = "roundel-owner-1";
/// Maximum file size: the format name, a version of twenty digits and a hash.
const FILE_BYTES_MAX: u64 = 64 + limit::OWNER_HASH_BYTES_MAX as u64;

/// The credential and the sessions of one board.
pub struct Keeper {
    owner: Mutex<Owner>,
    /// The board's generation of authority, which changes when a new cluster key invalidates the
    /// password. Written only while `owner` is locked.
    generation: AtomicU64,
    path: PathBuf,
    /// The generation in which the file was written; locked while the file is changed.
    file_generation: Mutex<u64>,
    start: Instant,
    /// Held while a hash is computed.
    hashing: tokio::sync::Mutex<()>,
    /// Limits the number of requests that compute a hash or wait to.
    waiting: Semaphore,
    changed: watch::Sender<Option<Credential>>,
    /// The credentials that the board reports, each with its generation.
    reported: mpsc::Sender<(u64, Credential)>,
    /// The other end of `reported`; locked while credentials are adopted.
    unadopted: Mutex<mpsc::Receiver<(u64, Credential)>>,
}

impl Keeper {
    /// Loads the credential from a data directory. A damaged file is treated as missing: a claim
    /// with the console code, or another board, replaces it. `card` is the file with the claim code
    /// written on the SD card.
    ///
    /// # Errors
    /// [`OwnerError::NoEntropy`].
    pub fn new(directory: &Path, card: Option<&Path>) -> Result<Arc<Self>, OwnerError> {
        let path = directory.join(FILE);
        let stored = match read(&path) {
            Ok(stored) => stored,
            Err(error) => {
                tracing::warn!(
                    path = %path.display(), %error,
                    "cannot read the owner's password; claim the board again"
                );
                None
            }
        };
        let (changed, _) = watch::channel(stored.clone());
        let card = card.and_then(read_claim_code);
        let (reported, unadopted) = mpsc::channel();
        Ok(Arc::new(Keeper {
            owner: Mutex::new(Owner::new(stored, random::<CODE_BYTES>()?).with_card(card)),
            generation: AtomicU64::new(0),
            path,
            file_generation: Mutex::new(0),
            start: Instant::now(),
            hashing: tokio::sync::Mutex::default(),
            waiting: Semaphore::new(limit::OWNER_WAITING_MAX),
            changed,
            reported,
            unadopted: Mutex::new(unadopted),
        }))
    }

    /// Subscribes to changes of the credential.
    pub fn changes(&self) -> watch::Receiver<Option<Credential>> {
        self.changed.subscribe()
    }

    /// Queues a credential that the board has reported in that generation, for
    /// [`Keeper::adopt_queued`].
    pub(crate) fn queue(&self, generation: u64, credential: Credential) {
        // The receiver lives as long as the sender.
        let _ = self.reported.send((generation, credential));
    }

    /// Adopts the queued credentials in their order. Blocks while the file is written.
    ///
    /// The order matters: a board that joins first demotes its own credential, and only then does
    /// the ring's take precedence.
    pub(crate) fn adopt_queued(&self) {
        for (generation, credential) in lock(&self.unadopted).try_iter() {
            if let Err(error) = self.adopt_in(generation, credential) {
                tracing::warn!(%error, "cannot save the owner's password on this board");
            }
        }
    }

    /// Stores the ring's credential if it takes precedence. After an error, the local one stays.
    fn adopt_in(&self, generation: u64, theirs: Credential) -> Result<(), OwnerError> {
        if !self.owner().is_superseded_by(&theirs) {
            return Ok(());
        }
        if !theirs.is_bounded() || !password::is_hash(&theirs.phc) {
            return Err(PasswordError::Damaged.into());
        }
        self.persist(generation, theirs)
    }

    /// Clears the password and ends all sessions if the board's generation of authority has
    /// changed. The file stays until [`Keeper::remove_stale_file`].
    pub(crate) fn set_generation(&self, generation: u64) {
        let mut owner = self.owner();
        if self.generation.swap(generation, Ordering::SeqCst) == generation {
            return;
        }
        if owner.is_claimed() {
            tracing::info!(
                "this board has a new cluster key, so the owner's previous password no longer works"
            );
        }
        owner.reset();
        self.changed.send_replace(None);
    }

    /// Deletes the file if it is from an earlier generation. Blocks until that is durable.
    pub(crate) fn remove_stale_file(&self) -> io::Result<()> {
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

    /// Locks the state machine, unless the board's authority was invalidated since `generation`.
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

    async fn authenticate(
        self: Arc<Self>,
        source: IpAddr,
        ask: OwnerRequest,
    ) -> Result<Token, OwnerError> {
        let generation = self.generation();
        self.owner().attempt(self.now(), source)?;
        let _permit = self.waiting.try_acquire().map_err(|_| OwnerError::Busy)?;
        let _hashing = self.hashing.lock().await;
        match ask {
            OwnerRequest::LogIn { password } => self.verify_password(password).await?,
            OwnerRequest::Claim { code, password } => {
                let code = code.as_deref();
                self.owner().check_claim(self.now(), code, &password)?;
                self.clone().set_password(generation, password).await?;
            }
            OwnerRequest::Change {
                password,
                new_password,
            } => {
                check_length(&new_password)?;
                self.verify_password(password).await?;
                self.clone().set_password(generation, new_password).await?;
            }
        }
        let token = random::<TOKEN_BYTES>()?;
        self.owner_in(generation)?.begin(self.now(), source, &token);
        Ok(token)
    }

    /// Verifies that `password` is the owner's password.
    async fn verify_password(&self, password: String) -> Result<(), OwnerError> {
        let phc = self.owner().hash()?.to_owned();
        if password.len() > limit::PASSWORD_BYTES_MAX {
            return Err(Refused::WrongPassword.into());
        }
        let verified = tokio::task::spawn_blocking(move || password::verify(&password, &phc));
        match verified.await.map_err(|_| OwnerError::Busy)?? {
            true => Ok(()),
            false => Err(Refused::WrongPassword.into()),
        }
    }

    /// Hashes `password` and stores it as the owner's password.
    async fn set_password(
        self: Arc<Self>,
        generation: u64,
        password: String,
    ) -> Result<(), OwnerError> {
        let salt = random::<SALT_BYTES>()?;
        let set = move || {
            let phc = password::hash(&password, salt)?;
            let credential = self.owner().next(phc);
            self.persist(generation, credential)
        };
        let set = tokio::task::spawn_blocking(set).await;
        set.map_err(|_| OwnerError::Busy)?
    }

    /// Persists the credential and then activates it, so that a credential lost in a power cut has
    /// never let anyone in.
    fn persist(&self, generation: u64, credential: Credential) -> Result<(), OwnerError> {
        let mut file_generation = self.lock_file();
        drop(self.owner_in(generation)?);
        let text = format!("{FORMAT} {} {}\n", credential.version, credential.phc);
        write_secret(&self.path, text.as_bytes())
            .map_err(|error| OwnerError::Storage(error.kind()))?;
        *file_generation = generation;
        let mut owner = self.owner_in(generation)?;
        owner.handle_persisted(credential.clone());
        self.changed.send_replace(Some(credential));
        Ok(())
    }
}

impl OwnerStore for Keeper {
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

    fn code(&self) -> Result<String, OwnerError> {
        let random = random()?;
        Ok(self.owner().code(self.now(), random))
    }

    fn hash(&self) -> Option<String> {
        self.owner().hash().ok().map(str::to_owned)
    }

    fn verify(self: Arc<Self>, password: String, hash: String) -> BoxFuture<'static, bool> {
        Box::pin(async move {
            let _hashing = self.hashing.lock().await;
            let verified = tokio::task::spawn_blocking(move || password::verify(&password, &hash));
            matches!(verified.await, Ok(Ok(true)))
        })
    }

    fn rehash(
        self: Arc<Self>,
        password: String,
        settings: String,
    ) -> BoxFuture<'static, Option<String>> {
        Box::pin(async move {
            let _hashing = self.hashing.lock().await;
            let hash = tokio::task::spawn_blocking(move || password::rehash(&password, &settings));
            hash.await.ok()?.ok()
        })
    }

    fn ask(self: Arc<Self>, source: IpAddr, ask: OwnerRequest) -> SessionFuture {
        Box::pin(self.authenticate(source, ask))
    }
}

/// Deletes the owner's password from the data directory, for a board that gets another cluster key.
///
/// # Errors
/// Any I/O error.
pub fn remove_password(directory: &Path) -> io::Result<()> {
    remove_file(&directory.join(FILE))
}

/// Deletes a file durably, if it exists.
fn remove_file(path: &Path) -> io::Result<()> {
    match fs::exists(path)? {
        true => remove_secret(path),
        false => Ok(()),
    }
}

fn random<const N: usize>() -> Result<[u8; N], OwnerError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|_| OwnerError::NoEntropy)?;
    Ok(bytes)
}

/// Reads the claim code from the first line of a file.
fn read_claim_code(path: &Path) -> Option<Code> {
    let text = fs::read(path).ok();
    let text = text
        .as_ref()
        .map(|it| String::from_utf8_lossy(without_mark(it)));
    let code = text.and_then(|it| Code::read(it.lines().next()?.trim()));
    if code.is_none() {
        let path = path.display();
        tracing::warn!(
            %path,
            "no valid claim code in this file; use the code shown on the console"
        );
    }
    code
}

/// Reads the credential file. Returns `None` if there is no file.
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

    fn claim(keeper: &Arc<Keeper>) -> SessionFuture {
        let (code, password) = (keeper.code().ok(), "correct horse".to_owned());
        (keeper.clone()).ask(
            [192, 0, 2, 1].into(),
            OwnerRequest::Claim { code, password },
        )
    }

    #[tokio::test]
    async fn new_generation_invalidates_password_sessions_and_file() {
        let temp = tempfile::tempdir().unwrap();
        let keeper = Keeper::new(temp.path(), None).unwrap();
        let session = claim(&keeper).await.unwrap();
        let credential = keeper.changes().borrow().clone().unwrap();
        keeper.set_generation(0);
        keeper.remove_stale_file().unwrap();
        assert!(keeper.is_in_session(&session) && temp.path().join(FILE).exists());
        keeper.set_generation(1);
        assert!(!keeper.is_in_session(&session) && !keeper.is_claimed());
        assert!(keeper.adopt_in(0, credential.clone()).is_err());
        keeper.remove_stale_file().unwrap();
        assert!(!Keeper::new(temp.path(), None).unwrap().is_claimed());
        keeper.set_generation(2);
        keeper.adopt_in(2, credential).unwrap();
        keeper.remove_stale_file().unwrap();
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
            Err(OwnerError::Refused(Refused::OtherRing))
        ));
        keeper.remove_stale_file().unwrap();
        assert!(!keeper.is_claimed() && !temp.path().join(FILE).exists());
    }

    #[test]
    fn board_that_joins_ends_with_the_password_of_the_ring() {
        let hash = |salt| password::hash("correct horse battery", [salt; SALT_BYTES]).unwrap();
        let (own, rings) = (hash(1), hash(2));
        let credential = |version, phc: &String| Credential {
            version,
            phc: phc.clone(),
        };
        for _ in 0..20 {
            let temp = tempfile::tempdir().unwrap();
            let keeper = Keeper::new(temp.path(), None).unwrap();
            keeper.adopt_in(0, credential(2, &own)).unwrap();
            std::thread::scope(|scope| {
                for reported in [credential(0, &own), credential(1, &rings)] {
                    keeper.queue(0, reported);
                    scope.spawn(|| keeper.adopt_queued());
                }
            });
            assert!(keeper.holds(&credential(1, &rings)));
        }
    }

    #[test]
    fn interrupted_credential_write_leaves_old_or_new() {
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
            crate::datadir::tests::interrupt_at_each_step(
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
