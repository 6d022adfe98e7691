//! The mount of a directory: its device and its file system.
//!
//! The caller reads the kernel's list of mounts and passes it in (proc(5), `/proc/self/mountinfo`).

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// A directory and the mount that contains it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// The directory's path.
    pub path: String,
    /// The device, like `/dev/sda1`. For a file system without a device, the kernel's placeholder.
    pub device: String,
    /// The file system type, like `ext4` or `tmpfs`.
    pub file_system: String,
}

impl Mount {
    /// Finds the mount of `real`, an absolute path without symbolic links, which is shown as
    /// `path`. Returns `None` if no mount contains it.
    ///
    /// A mount hides earlier ones at the same mount point and below it.
    pub fn find(path: &Path, real: &Path, mounts: &str) -> Option<Self> {
        let (_, device, file_system) = mounts
            .lines()
            .filter_map(parse_line)
            .rfind(|(at, _, _)| real.starts_with(Path::new(OsStr::from_bytes(at))))?;
        Some(Mount {
            path: path.display().to_string(),
            device: String::from_utf8_lossy(&device).into_owned(),
            file_system: file_system.to_owned(),
        })
    }
}

/// Parses the mount point, source and type from a line like `36 35 98:0 /root /at rw,noatime
/// master:1 - ext4 /dev/root rw`. Returns `None` if the line has another form.
fn parse_line(line: &str) -> Option<(Vec<u8>, Vec<u8>, &str)> {
    let (before, after) = line.split_once(" - ")?;
    let at = before.split(' ').nth(4)?;
    let mut words = after.split(' ');
    let file_system = words.next()?;
    Some((unescape(at), unescape(words.next()?), file_system))
}

/// Decodes a field. The kernel escapes spaces, tabs, newlines and backslashes in octal, as in
/// `\040`.
fn unescape(text: &str) -> Vec<u8> {
    let mut parts = text.split('\\');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        match part.get(..3).map(|code| u8::from_str_radix(code, 8)) {
            Some(Ok(byte)) => {
                bytes.push(byte);
                bytes.extend_from_slice(&part.as_bytes()[3..]);
            }
            _ => {
                bytes.push(b'\\');
                bytes.extend_from_slice(part.as_bytes());
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MOUNTS: &str = "\
21 1 0:20 / / ro,relatime - squashfs /dev/vda2 ro
30 21 254:4 / /data rw,noatime shared:7 - ext4 /dev/vda4 rw
44 30 8:1 /roundel-1/store /data/roundel/store rw - ext4 /dev/sda1 rw
45 21 0:31 / /a\\040disk rw - tmpfs none rw
46 21 0:32 / /a\\040disk rw - vfat /dev/sdb\\134 rw
";

    fn at(path: &str) -> Option<(String, String)> {
        let mount = Mount::find(Path::new("shown"), Path::new(path), MOUNTS)?;
        assert_eq!(mount.path, "shown");
        Some((mount.device, mount.file_system))
    }

    fn on(device: &str, file_system: &str) -> Option<(String, String)> {
        Some((device.to_owned(), file_system.to_owned()))
    }

    #[test]
    fn directory_belongs_to_the_innermost_mount() {
        assert_eq!(at("/data/roundel/store"), on("/dev/sda1", "ext4"));
        assert_eq!(at("/data/roundel"), on("/dev/vda4", "ext4"));
        assert_eq!(at("/database"), on("/dev/vda2", "squashfs"));
        assert_eq!(
            at("/a disk/store"),
            on("/dev/sdb\\", "vfat"),
            "the last one"
        );
        assert_eq!(at("relative"), None);
    }

    #[test]
    fn a_mount_over_others_hides_them() {
        let over = format!("{MOUNTS}50 21 0:40 / /data rw - tmpfs tmpfs rw\n");
        let real = Path::new("/data/roundel/store");
        let mount = Mount::find(real, real, &over).unwrap();
        assert_eq!(mount.file_system, "tmpfs");
    }

    proptest! {
        #[test]
        fn arbitrary_mount_list_never_panics(text: String, path: String) {
            let path = Path::new(&path);
            let _ = Mount::find(path, path, &text);
            let _ = Mount::find(path, path, &format!("1 2 3 4 {text} - {text} {text}"));
        }
    }
}
