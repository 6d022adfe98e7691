//! Drops root privileges once the ports are bound, and raises the limit on open files.
//!
//! All capabilities are dropped, from the bounding set too, and child processes cannot regain any.
//! If the data directory belongs to another user, the process becomes that user; otherwise its
//! files would lock that user out. Capabilities are per thread and are inherited by new threads, so
//! this must run before the store's threads start. Source: capabilities(7), prctl(2).

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use caps::{CapSet, Capability, CapsHashSet};
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{Gid, Uid, geteuid, setgroups, setresgid, setresuid};

/// Set once the process has switched to another user, keeping the capabilities that it needs to
/// reach that user's directory.
static HAS_SWITCHED_USER: AtomicBool = AtomicBool::new(false);

/// Drops all privileges that are no longer needed. If the data directory belongs to another user,
/// keeps the right to reach it, whatever the permissions of its parents.
///
/// # Errors
/// Any system error. Some privileges may already have been dropped.
pub fn drop_privileges(data: &Path) -> io::Result<()> {
    if HAS_SWITCHED_USER.load(Ordering::Relaxed) {
        return Ok(());
    }
    prctl::set_no_new_privs()?;
    let owner = std::fs::metadata(data).map(|metadata| (metadata.uid(), metadata.gid()));
    let own = owner
        .as_ref()
        .is_ok_and(|(user, _)| *user == geteuid().as_raw());
    let retained: CapsHashSet = match own {
        true => CapsHashSet::new(),
        false => [Capability::CAP_DAC_OVERRIDE, Capability::CAP_FOWNER].into(),
    };
    let permitted = caps::read(None, CapSet::Permitted).map_err(io::Error::other)?;
    if permitted.contains(&Capability::CAP_SETPCAP) {
        let bounding = caps::read(None, CapSet::Bounding).map_err(io::Error::other)?;
        for capability in bounding.difference(&retained) {
            caps::drop(None, CapSet::Bounding, *capability).map_err(io::Error::other)?;
        }
    }
    let retained: CapsHashSet = retained.intersection(&permitted).copied().collect();
    if let Ok((user, group)) = owner
        && !own
        && geteuid().is_root()
    {
        let (user, group) = (Uid::from_raw(user), Gid::from_raw(group));
        prctl::set_keepcaps(true)?;
        setgroups(&[group])?;
        setresgid(group, group, group)?;
        setresuid(user, user, user)?;
        HAS_SWITCHED_USER.store(true, Ordering::Relaxed);
    }
    caps::clear(None, CapSet::Ambient).map_err(io::Error::other)?;
    caps::clear(None, CapSet::Inheritable).map_err(io::Error::other)?;
    caps::set(None, CapSet::Effective, &retained).map_err(io::Error::other)?;
    caps::set(None, CapSet::Permitted, &retained).map_err(io::Error::other)
}

/// Raises the limit on open files to the hard limit: each link and each client needs one.
///
/// # Errors
/// Any system error.
pub fn raise_open_file_limit() -> io::Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    if soft < hard {
        setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?;
    }
    Ok(())
}
