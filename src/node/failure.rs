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
        "{path}: {source}; restore the file, or move it away and import the cluster key again \
         (`roundel key import`)"
    )]
    Keyring {
        /// The path of the keyring file.
        path: String,
        /// The parse error.
        source: KeyringFormatError,
    },
    /// The identity file is not a key.
    #[error(
        "{path}: {source}; restore this board's own file, or move the data directory away to start \
         as a new board"
    )]
    Identity {
        /// The path of the identity file.
        path: String,
        /// The parse error.
        source: IdentityError,
    },
    /// The disk of the data directory is unusable, and no in-memory directory is available either.
    #[error(
        "{cause}; check its device (`dmesg`). Running without storage needs a private directory \
         on an in-memory file system, and none is available: {source}"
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
        "bind_addr = \"{0}\" is not an address of this machine; choose one from `ip address`, or \
         remove bind_addr to listen on all addresses"
    )]
    Address(IpAddr),
    /// No port could be bound.
    #[error("cannot listen on port {port}: {source}; free the port, or choose another with --port")]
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
        "{0}. This is the second failure in a short time, so the device that holds the store is \
         probably worn out. Replace it and restart the board"
    )]
    WornOut(OpenError),
    /// Another board runs with a clone of this board's SD card. [`run`](crate::run) then continues
    /// under a new identity, and does not return this.
    #[error("another board at {endpoint} has the same identity; this one needs a new identity")]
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
    #[error("the system's random number generator failed; a board cannot run without it")]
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
