//! Stages an image update until the system installs it, and reads the system's state of the slots.
//!
//! This process may not write to any partition. An update is a file on the data partition; root,
//! which alone can reach the slots, copies it and verifies its signature again (image/readme.md).
//!
//! An upload begins with a head that is validly signed and fits the board, which creates
//! `update.new`. Parts are appended in order and hashed. A file with the right length and hash is
//! synced and renamed to `update.ready`, which root looks for; any other is removed. A file left by
//! a power cut is replaced by the next upload.
//!
//! If this process could write the slots, an attacker who controls it could change one between
//! verification and boot. The upload has parts because signed calls do not cover one long PUT.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::store::{STORE_FORMAT_UNRAISED, format_in_use};
use crate::machine::System;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::sync::lock;
use roundel_security::identity;
use roundel_service::machine::Machine;
use roundel_service::update::{
    Image, Installer, LastUpdate, ProgressFuture, Refused, UpdateRequest, UploadProgress,
};
use roundel_wire::update::{HEAD_BYTES, Installed, SLOT_BYTES, Signed, Update};

/// The release file, which describes the image.
const RELEASE: &str = "etc/roundel-release";
/// The image's public key: a SubjectPublicKeyInfo in PEM (RFC 7468).
const PUBLIC_KEY: &str = "etc/roundel/update.pub";
/// Written by the initramfs: the SD card's device, the prefix of its partitions, and the slot.
const CARD: &str = "dev/.roundel-card";
/// Exists while the slot is on trial.
const TRIAL: &str = "dev/.roundel-trial";
/// The outcome of the last update, written by root; see [`LastUpdate::parse`].
const OUTCOME: &str = "data/update";
/// The store of a board that runs an image.
const STORE: &str = "data/roundel/store";
/// Maximum number of bytes read from each of these files.
const FILE_BYTES_MAX: u64 = 4_096;
/// The file of an upload in progress, in the data directory.
const NEW: &str = "update.new";
/// The file of a complete update, which root installs.
const READY: &str = "update.ready";

/// The description and the public key of the running image.
#[derive(Debug)]
struct RunningImage {
    image: Image,
    installed: Installed,
    /// The owner may add the key while the board runs.
    key_path: PathBuf,
}

impl RunningImage {
    /// Reads the image of the system below `root`. Returns `None` if it was not booted from an
    /// image.
    fn read(root: &Path) -> Option<Self> {
        let card = read_text(&root.join(CARD))?;
        let slot = card.split_whitespace().nth(2)?.to_owned();
        let release = read_text(&root.join(RELEASE))?;
        let value = |name: &str| {
            let mut lines = release.lines().filter_map(|line| line.split_once('='));
            lines.find(|line| line.0 == name).map(|line| line.1)
        };
        let image = Image {
            board: value("BOARD")?.to_owned(),
            version: value("VERSION")?.to_owned(),
            commit: value("COMMIT")?.to_owned(),
            kernel: value("KERNEL")?.to_owned(),
            slot,
            trial: root.join(TRIAL).exists(),
            last_update: None,
        };
        let installed = Installed {
            board: image.board.clone(),
            version: image.version.parse().ok()?,
            built: value("BUILT")?.parse().ok()?,
            kernel: image.kernel.clone(),
            store: STORE_FORMAT_UNRAISED,
        };
        Some(RunningImage {
            image,
            installed,
            key_path: root.join(PUBLIC_KEY),
        })
    }

    /// Verifies that an update's head is signed with this image's key and fits the board, whose
    /// store has the format `store`.
    fn admit(&self, head: &[u8], store: u32, downgrade: bool) -> Result<Update, Refused> {
        let key = read_text(&self.key_path).and_then(|pem| read_pem(&pem));
        let key = key.as_ref().ok_or(Refused::NoKey)?;
        let signed = Signed::parse(head)?;
        let lines = signed.update.emit();
        if !identity::verify(key, lines.as_bytes(), &signed.signature) {
            return Err(Refused::Signature);
        }
        let installed = Installed {
            store,
            ..self.installed.clone()
        };
        signed.update.admit(&installed, downgrade)?;
        Ok(signed.update)
    }
}

/// An upload in progress.
struct Upload {
    update: Update,
    file: File,
    hasher: Sha256,
    written: u64,
    last_write: Instant,
}

/// Receives the image updates of one board.
pub struct Images {
    root: PathBuf,
    system: System,
    running: Option<RunningImage>,
    /// The directory for staged updates. `None` if the board has no storage.
    directory: Option<PathBuf>,
    upload: Mutex<Option<Upload>>,
}

impl Images {
    /// Creates the installer for the system below `root` (`/` except in tests). Updates are staged
    /// in `directory`.
    pub fn new(root: &Path, directory: Option<&Path>) -> Arc<Self> {
        Arc::new(Images {
            root: root.to_owned(),
            system: System(root.to_owned()),
            running: RunningImage::read(root),
            directory: directory.map(Path::to_owned),
            upload: Mutex::default(),
        })
    }

    /// Returns the last update. One that root has not installed yet takes precedence over root's
    /// report.
    fn last_update(&self) -> Option<LastUpdate> {
        let directory = self.directory.as_ref();
        let ready = directory.and_then(|it| File::open(it.join(READY)).ok());
        if let Some(file) = ready {
            let mut head = Vec::new();
            file.take(HEAD_BYTES as u64).read_to_end(&mut head).ok()?;
            return Some(LastUpdate {
                outcome: "waiting".to_owned(),
                version: Signed::parse(&head).ok()?.update.version.to_string(),
                reason: None,
            });
        }
        LastUpdate::parse(&read_text(&self.root.join(OUTCOME))?)
    }

    /// Executes a request. Blocks while the disk is written.
    fn execute(&self, ask: UpdateRequest) -> Result<UploadProgress, Refused> {
        let running = self.running.as_ref().ok_or(Refused::NoImage)?;
        let directory = self.directory.as_ref().ok_or(Refused::Diskless)?;
        let mut upload = lock(&self.upload);
        match ask {
            UpdateRequest::Begin { head, downgrade } => {
                let store = format_in_use(&directory.join("store"));
                let update = running.admit(&head, store, downgrade)?;
                let busy = |upload: &Upload| upload.last_write.elapsed() < limit::UPDATE_IDLE_MAX;
                if upload.as_ref().is_some_and(busy) {
                    return Err(Refused::Busy("another update is being uploaded"));
                }
                if running.image.trial && self.root.join(TRIAL).exists() {
                    return Err(Refused::Busy("the running image is still on trial"));
                }
                if directory.join(READY).exists() {
                    return Err(Refused::Busy("another update is about to start its trial"));
                }
                let mut file = File::create(directory.join(NEW)).map_err(storage_error)?;
                let head = &head[..HEAD_BYTES];
                file.write_all(head).map_err(storage_error)?;
                let active = upload.insert(Upload {
                    update,
                    file,
                    hasher: Sha256::new(),
                    written: 0,
                    last_write: Instant::now(),
                });
                Ok(active.progress())
            }
            UpdateRequest::Write { offset, bytes } => {
                let active = upload.as_mut().ok_or(Refused::NotBegun)?;
                match active.write(offset, &bytes) {
                    // The file's contents are unknown after a failed write.
                    Err(Refused::Storage(kind)) => {
                        *upload = None;
                        let _ = fs::remove_file(directory.join(NEW));
                        Err(Refused::Storage(kind))
                    }
                    result => result,
                }
            }
            UpdateRequest::Finish => {
                let active = upload.take().ok_or(Refused::NotBegun)?;
                let (written, length) = (active.written, active.update.length);
                if written < length {
                    *upload = Some(active);
                    return Err(Refused::Incomplete { written, length });
                }
                let finished = active.finish(directory);
                if finished.is_err() {
                    let _ = fs::remove_file(directory.join(NEW));
                }
                finished
            }
        }
    }
}

impl Installer for Images {
    fn machine(&self) -> Option<&dyn Machine> {
        self.running.is_some().then_some(&self.system)
    }

    fn image(&self) -> Option<Image> {
        let image = self.running.as_ref()?.image.clone();
        Some(Image {
            trial: image.trial && self.root.join(TRIAL).exists(),
            last_update: self.last_update(),
            ..image
        })
    }

    fn ask(self: Arc<Self>, ask: UpdateRequest) -> ProgressFuture {
        Box::pin(async move {
            let progress = tokio::task::spawn_blocking(move || self.execute(ask)).await;
            progress.unwrap_or(Err(Refused::Storage(ErrorKind::Other)))
        })
    }
}

impl Upload {
    fn progress(&self) -> UploadProgress {
        UploadProgress {
            written: self.written,
            length: self.update.length,
        }
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<UploadProgress, Refused> {
        let (expected, length) = (self.written, self.update.length);
        if offset != expected {
            let got = offset;
            return Err(Refused::Offset { expected, got });
        }
        if bytes.len() as u64 > length - expected {
            return Err(Refused::TooLong { length });
        }
        self.file.write_all(bytes).map_err(storage_error)?;
        self.hasher.update(bytes);
        self.written += bytes.len() as u64;
        self.last_write = Instant::now();
        Ok(self.progress())
    }

    fn finish(self, directory: &Path) -> Result<UploadProgress, Refused> {
        let progress = self.progress();
        if Id::from_bytes(self.hasher.finalize().into()) != self.update.sha256 {
            return Err(Refused::Damaged);
        }
        self.file.sync_all().map_err(storage_error)?;
        drop(self.file);
        fs::rename(directory.join(NEW), directory.join(READY)).map_err(storage_error)?;
        let directory = File::open(directory).map_err(storage_error)?;
        directory.sync_all().map_err(storage_error)?;
        Ok(progress)
    }
}

/// The reason why a slot must not be booted.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The slot cannot be read.
    #[error("cannot read {path}: {source}")]
    Io {
        /// The path of the slot or file.
        path: String,
        /// The underlying error.
        source: io::Error,
    },
    /// The slot's contents must not be booted on this board.
    #[error("{path}: {refused}")]
    Refused {
        /// The path of the slot or file.
        path: String,
        /// The reason for the refusal.
        refused: Refused,
    },
}

/// Verifies a slot or an update file: the head's signature against the running image's key, that it
/// fits this board (it may be older), and the hash of the root file system. Root calls this before
/// it boots a slot.
///
/// # Errors
/// [`CheckError`].
pub fn check(system: &Path, path: &Path) -> Result<Update, CheckError> {
    let shown = path.display().to_string();
    let io_error = |source| CheckError::Io {
        path: shown.clone(),
        source,
    };
    let refuse = |refused| CheckError::Refused {
        path: shown.clone(),
        refused,
    };
    let running = RunningImage::read(system).ok_or_else(|| refuse(Refused::NoImage))?;
    let mut file = File::open(path).map_err(io_error)?;
    let size = file.seek(SeekFrom::End(0)).map_err(io_error)?;
    // A slot has its head at the end, a file at the start.
    let (head_at, root_at) = match size == SLOT_BYTES {
        true => (SLOT_BYTES - HEAD_BYTES as u64, 0),
        false => (0, HEAD_BYTES as u64),
    };
    let mut head = vec![0; HEAD_BYTES];
    file.seek(SeekFrom::Start(head_at)).map_err(io_error)?;
    file.read_exact(&mut head).map_err(io_error)?;
    let store = format_in_use(&system.join(STORE));
    let update = running.admit(&head, store, true).map_err(refuse)?;
    file.seek(SeekFrom::Start(root_at)).map_err(io_error)?;
    let (mut hasher, mut left) = (Sha256::new(), update.length);
    let mut piece = vec![0; 64 * 1_024];
    while left > 0 {
        let wanted = piece.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let part = &mut piece[..wanted];
        file.read_exact(part).map_err(io_error)?;
        hasher.update(&*part);
        left -= part.len() as u64;
    }
    match Id::from_bytes(hasher.finalize().into()) == update.sha256 {
        true => Ok(update),
        false => Err(refuse(Refused::Damaged)),
    }
}

fn storage_error(error: io::Error) -> Refused {
    Refused::Storage(error.kind())
}

/// Reads a small text file. Returns `None` if it is missing or unreadable.
fn read_text(path: &Path) -> Option<String> {
    let mut text = String::new();
    let file = File::open(path).ok()?;
    file.take(FILE_BYTES_MAX).read_to_string(&mut text).ok()?;
    Some(text)
}

/// Decodes a PEM document with a single public key.
fn read_pem(pem: &str) -> Option<Vec<u8>> {
    let inner = pem.trim().strip_prefix("-----BEGIN PUBLIC KEY-----")?;
    let inner = inner.strip_suffix("-----END PUBLIC KEY-----")?;
    STANDARD
        .decode(inner.split_whitespace().collect::<String>())
        .ok()
}

#[cfg(test)]
mod tests;
