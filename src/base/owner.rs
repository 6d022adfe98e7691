//! The owner's credential as it is stored and replicated: a password hash with a version.

use serde::{Deserialize, Serialize};

use super::limit;

/// The hash against which the owner's password is checked. It is still a secret, because it allows
/// offline guessing.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Credential {
    /// Incremented with each password change. Ties are broken by comparing `phc`.
    pub version: u64,
    /// The password's hash with its parameters and salt, as a PHC string.
    pub phc: String,
}

impl Credential {
    /// Whether the hash is within the length limit.
    pub fn is_bounded(&self) -> bool {
        self.phc.len() <= limit::OWNER_HASH_BYTES_MAX
    }
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credential")
            .field("version", &self.version)
            .finish_non_exhaustive()
    }
}

/// The reason why the owner's request is refused. Each message also gives the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The rate limit on attempts is exceeded.
    #[error("too many attempts; try again in {seconds} s")]
    TooMany {
        /// The seconds until the next attempt is allowed.
        seconds: u64,
    },
    /// No password has been set yet.
    #[error(
        "this board has no owner's password yet; set one on its web page, or with the code that \
         `sudo roundel key owner-code` prints on the board"
    )]
    Unclaimed,
    /// The password is wrong.
    #[error(
        "the password is wrong; try again, or choose Password forgotten on the web page to set a \
         new one"
    )]
    WrongPassword,
    /// The code for setting a password is wrong or has expired.
    #[error(
        "the code is wrong or has expired; `sudo roundel key owner-code` on the board prints the \
         current one (on a flashed SD card, see also owner-code.txt)"
    )]
    WrongCode,
    /// The password is too short or too long.
    #[error(
        "a password must have {min} to {max} bytes, but this one has {got}; choose another",
        min = limit::PASSWORD_BYTES_MIN,
        max = limit::PASSWORD_BYTES_MAX
    )]
    Length {
        /// The password's length in bytes.
        got: usize,
    },
    /// The session does not exist or has ended.
    #[error("you are not logged in, or your session has expired; log in first")]
    NoSession,
    /// The board adopted another ring's cluster key while the request was being checked.
    #[error("this board has just joined another ring; log in with that ring's password")]
    OtherRing,
}
