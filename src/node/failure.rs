//! Errors that prevent a board from starting or force it to stop, each with a remedy.

use std::net::{IpAddr, SocketAddr};

use super::key_file::KeyFileError;
use roundel_proto::keyring::KeyringFormatError;
use roundel_runtime::datadir::{self, DataDirError};
use roundel_runtime::identity::IdentityFileError;
use roundel_runtime::keyring::KeyringFileError;
use roundel_runtime::memorydir::MemoryDirError;
use roundel_runtime::store::OpenError;
use roundel_runtime::tls::TlsError;
use roundel_security::identity::IdentityError;

/// The reason why a board could not start or had to stop. Each message includes a remedy.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The identity file cannot be used.
    #[error(transparent)]
    IdentityFile(#[from] IdentityFileError),
    /// The keyring's file cannot be used.
    #[error(transparent)]
    KeyringFile(#[from] KeyringFileError),
    /// The keyring's file is damaged.
    #[error(
        "{path}: {source}; restore it, or move it away: the board then needs the cluster's key \
         anew (`roundel key import`)"
    )]
    Keyring {
        /// The path of the keyring file.
        path: String,
        /// The parse error.
        source: KeyringFormatError,
    },
    /// The identity file is not a key.
    #[error(
        "{path}: {source}; put back the board's own file, or move the data directory away to \
         start as a new board"
    )]
    Identity {
        /// The path of the identity file.
        path: String,
        /// The parse error.
        source: IdentityError,
    },
    /// The disk of the data directory is unusable, and no in-memory directory is available either.
    #[error(
        "{cause}; check the card (`dmesg`). To run without it a board needs a private directory \
         on a file system in memory, and none can be had: {source}"
    )]
    NoMemory {
        /// The error of the data directory.
        cause: Box<RunError>,
        /// The error of each in-memory location.
        source: MemoryDirError,
    },
    /// The cluster key cannot be used.
    #[error(transparent)]
    Key(#[from] KeyFileError),
    /// The configured listen address is not an address of this machine.
    #[error(
        "bind_addr = \"{0}\" is no address of this machine; `ip address` lists them. Without \
         bind_addr the board listens on all"
    )]
    Address(IpAddr),
    /// No port could be bound.
    #[error("port {port} cannot be used: {source}; free it, or choose another with --port")]
    Port {
        /// The configured port, or the first one tried.
        port: u16,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The store cannot be opened; nothing in it was changed.
    #[error(transparent)]
    Store(#[from] OpenError),
    /// The store failed twice within a short time.
    #[error(
        "{0}. It did so a moment ago as well: the card is worn out. Replace it, and start this \
         board again"
    )]
    WornOut(OpenError),
    /// Another board runs with a clone of this board's SD card.
    #[error(
        "another board with this board's identity answers at {endpoint}: its card is a clone of \
         this one. Stop one of the two, then remove identity.pk8 and the rest of the clone's data \
         directory, so that it starts as a board of its own"
    )]
    ClonedCard {
        /// The address of the other board.
        endpoint: SocketAddr,
    },
    /// A system facility that the board needs has failed.
    #[error("{what}: {source}")]
    System {
        /// The operation that failed.
        what: &'static str,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The identity key cannot sign for TLS.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The system's random source failed.
    #[error("the system's random source failed; a board needs one")]
    NoEntropy,
}

impl RunError {
    /// Returns the exit code of the process.
    pub fn exit_code(&self) -> u8 {
        1
    }

    /// Returns whether the error means that the data directory's disk is not writable.
    pub(super) fn is_disk_error(&self) -> bool {
        match self {
            RunError::DataDir(DataDirError::Io { source, .. })
            | RunError::IdentityFile(IdentityFileError::Io { source, .. })
            | RunError::KeyringFile(KeyringFileError::Io { source, .. })
            | RunError::System { source, .. } => datadir::is_storage_failure(source),
            _ => false,
        }
    }
}

/// Returns a function that wraps an I/O error with the operation that failed.
pub(super) fn system(what: &'static str) -> impl FnOnce(std::io::Error) -> RunError {
    move |source| RunError::System { what, source }
}
