//! The account that has called `sudo`, for which `login` and `logout` act.
//!
//! Source: sudo(8), "Environment".

use std::path::PathBuf;
use std::sync::OnceLock;

use nix::unistd::{Uid, User, geteuid, setgid, setgroups, setuid};

use crate::failure::{Failure, Kind};

const NEXT: &str = "run `roundel login` without sudo, with --token TOKEN or --key FILE";

static HOME: OnceLock<PathBuf> = OnceLock::new();

/// An account other than root that has started this process with `sudo`.
pub(crate) struct Sudoer(User);

impl Sudoer {
    /// Returns the account, if this process runs as root on its behalf.
    ///
    /// # Errors
    /// Fails if the system does not know the account.
    pub(crate) fn find() -> Result<Option<Self>, Failure> {
        let uid = std::env::var("SUDO_UID").ok();
        let uid = uid.and_then(|it| it.parse().ok()).map(Uid::from_raw);
        let Some(uid) = uid.filter(|it| geteuid().is_root() && !it.is_root()) else {
            return Ok(None);
        };
        let what = format!("cannot find the home folder of user {uid}, who has called sudo");
        let user = User::from_uid(uid).ok().flatten();
        let user = user.ok_or_else(|| Failure::new(Kind::Failed, what, NEXT))?;
        Ok(Some(Sudoer(user)))
    }

    /// Continues as that account, for good. New files then belong to it, and a symbolic link in its
    /// home folder leads only to files that it may change anyway.
    ///
    /// # Errors
    /// Fails if the system refuses the change.
    pub(crate) fn switch(self) -> Result<(), Failure> {
        let Sudoer(user) = self;
        let switched = setgroups(&[user.gid])
            .and_then(|()| setgid(user.gid))
            .and_then(|()| setuid(user.uid));
        let what = |error| format!("cannot continue as {}: {error}", user.name);
        switched.map_err(|error| Failure::new(Kind::Failed, what(error), NEXT))?;
        HOME.get_or_init(|| user.dir);
        Ok(())
    }
}

/// Returns the account's home folder after [`Sudoer::switch`]. `sudo` sets `HOME` to that of root.
pub(super) fn home() -> Option<PathBuf> {
    HOME.get().cloned()
}
