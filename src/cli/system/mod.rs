//! Access to the local machine: its clock, random numbers, private files and a prompt for
//! secrets.

pub(crate) mod private;
pub(crate) mod secret;

use std::time::{Duration, UNIX_EPOCH};

use crate::failure::Failure;

/// Returns the time since 1970.
pub(crate) fn now() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Returns random bytes that are suitable for secrets.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], Failure> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| {
        Failure::failed(format!(
            "cannot get random numbers from the system: {error}"
        ))
    })?;
    Ok(bytes)
}
