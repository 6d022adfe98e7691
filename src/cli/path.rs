//! Local paths of a board: the default data directory, `~` expansion, and reading the configuration
//! file.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::failure::Failure;

/// The data directory of a system service.
const SYSTEM_DATA_DIR: &str = "/var/lib/roundel";
/// Maximum size of a configuration file; a larger one is assumed to be a mistake.
const CONFIG_BYTES_MAX: u64 = 1_024 * 1_024;

/// Returns the system's data directory if this process may write it, else the user's.
pub(super) fn default_data_dir() -> Option<PathBuf> {
    use nix::unistd::{AccessFlags, access, geteuid};
    let use_system = geteuid().is_root() || access(SYSTEM_DATA_DIR, AccessFlags::W_OK).is_ok();
    data_dir(
        use_system,
        std::env::var_os("XDG_DATA_HOME"),
        std::env::var_os("HOME"),
    )
}

/// Chooses the data directory. Relative paths are ignored, as the XDG Base Directory Specification
/// requires.
fn data_dir(use_system: bool, xdg: Option<OsString>, home: Option<OsString>) -> Option<PathBuf> {
    if use_system {
        return Some(PathBuf::from(SYSTEM_DATA_DIR));
    }
    let absolute = |path: OsString| Some(PathBuf::from(path)).filter(|path| path.is_absolute());
    xdg.and_then(absolute)
        .or_else(|| {
            home.and_then(absolute)
                .map(|home| home.join(".local/share"))
        })
        .map(|data| data.join("roundel"))
}

/// Replaces a leading `~` by the home directory. A shell does not do so in a file, nor after
/// `--data=`.
///
/// # Errors
/// A usage error if this process has no home directory.
pub(super) fn expand_home(path: &mut PathBuf) -> Result<(), Failure> {
    let Ok(rest) = path.strip_prefix("~") else {
        return Ok(());
    };
    let home = std::env::home_dir().filter(|home| home.is_absolute());
    let home = home.ok_or_else(|| {
        Failure::usage(
            format!(
                "cannot expand '~' in {}: this user has no home directory",
                path.display()
            ),
            "use an absolute path",
        )
    })?;
    *path = home.join(rest);
    Ok(())
}

/// Reads the bytes of a configuration file.
///
/// # Errors
/// As for [`read_at_most`], or the file cannot be opened.
pub(super) fn read_config(path: &Path) -> io::Result<Vec<u8>> {
    read_at_most(File::open(path)?, CONFIG_BYTES_MAX)
}

/// Reads all of `input`.
///
/// # Errors
/// Any I/O error, and `FileTooLarge` if it has more than `bytes_max` bytes.
pub(super) fn read_at_most(input: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let reason = format!("it is larger than {bytes_max} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    Ok(bytes)
}

/// Returns whether the path cannot be replaced by a rename: a pipe, a device or an open file
/// descriptor.
pub(crate) fn is_stream(path: &Path) -> bool {
    let descriptors = ["/dev/stdout", "/dev/stderr", "/dev/fd", "/proc/self/fd"];
    descriptors.iter().any(|it| path.starts_with(it))
        || path
            .metadata()
            .is_ok_and(|found| !found.is_file() && !found.is_dir())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_past_the_limit_is_refused_and_not_truncated() {
        assert_eq!(read_at_most(&b"1234"[..], 4).unwrap(), b"1234");
        let error = read_at_most(&b"12345"[..], 4).unwrap_err();
        assert_eq!(error.to_string(), "it is larger than 4 bytes");
    }

    #[test]
    fn data_dir_is_system_then_xdg_then_home() {
        let of = |system, xdg: Option<&str>, home: Option<&str>| {
            data_dir(system, xdg.map(Into::into), home.map(Into::into))
                .map(|path| path.display().to_string())
        };
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(of(true, Some("/x"), None), some("/var/lib/roundel"));
        assert_eq!(of(false, Some("/x"), Some("/h")), some("/x/roundel"));
        assert_eq!(
            of(false, Some("x"), Some("/h")),
            some("/h/.local/share/roundel")
        );
        assert_eq!(of(false, Some(""), None), None);
    }
}
