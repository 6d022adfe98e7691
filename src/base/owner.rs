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

/// Why the owner is not let in; each says what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// Attempts are used up; the client is to blame.
    #[error("too many attempts; try again in {seconds} s")]
    TooMany {
        /// When there is one more.
        seconds: u64,
    },
    /// There is no password yet.
    #[error(
        "nobody has claimed this board yet; claim it on its page, or with the code from its \
         console (`roundel key owner-code` on the board prints it)"
    )]
    Unclaimed,
    /// It is not the password.
    #[error(
        "the password is wrong; try again, or set a new one with the code that \
         `roundel key owner-code` prints on the board; a flashed card has it in owner-code.txt"
    )]
    WrongPassword,
    /// It is not the code.
    #[error(
        "the code is wrong or has run out; `roundel key owner-code` on the board prints the one \
         that holds; a flashed card has one in owner-code.txt"
    )]
    WrongCode,
    /// The password is too short or too long.
    #[error(
        "a password has {min} to {max} bytes, this one {got}; choose another",
        min = limit::PASSWORD_BYTES_MIN,
        max = limit::PASSWORD_BYTES_MAX
    )]
    Length {
        /// Its bytes.
        got: usize,
    },
    /// There is no such session.
    #[error("nobody is logged in here, or not any more; log in first")]
    NoSession,
    /// The board took another ring's key while the request was being checked.
    #[error("this board has just joined another ring; log in with that ring's password")]
    OtherRing,
}
