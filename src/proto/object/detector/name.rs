//! The conclusions that are drawn from the name of a file. All are guesses.

/// The role of a file in a restic repository. Each refers only to those before it.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub enum Restic {
    Pack,
    Index,
    Snapshot,
    Lock,
}

impl Restic {
    /// Returns the folder of the repository, with its slash, if a file has this role.
    pub(crate) fn repository_of(self, name: &str) -> Option<&str> {
        let depth = 1 + usize::from(self == Restic::Pack);
        let (end, _) = name.rmatch_indices('/').nth(depth)?;
        (Restic::of(name) == Some(self)).then(|| &name[..=end])
    }

    pub fn of(key: &str) -> Option<Self> {
        let mut names = key.rsplit('/');
        names
            .next()
            .filter(|it| it.len() == 64 && it.bytes().all(|it| it.is_ascii_hexdigit()))?;
        match (names.next()?, names.next()) {
            ("index", _) => Some(Restic::Index),
            ("snapshots", _) => Some(Restic::Snapshot),
            ("locks", _) => Some(Restic::Lock),
            (_, Some("data")) => Some(Restic::Pack),
            _ => None,
        }
    }
}

/// Returns whether this is a lock of restic or of an office program. A stale one blocks its
/// program.
pub(crate) fn is_lock(key: &str) -> bool {
    let name = key.rsplit('/').next().unwrap_or_default();
    name.starts_with("~$") || name.starts_with(".~lock.") || Restic::of(key) == Some(Restic::Lock)
}

/// Returns whether programs create and remove such a file while they save another.
pub fn is_temporary(key: &str) -> bool {
    const STARTS: [&str; 6] = [
        "._",
        ".#",
        ".DS_Store",
        ".goutputstream-",
        ".fuse_hidden",
        "Thumbs.db",
    ];
    const ENDS: [&str; 8] = [
        "~",
        ".tmp",
        ".TMP",
        ".swp",
        ".swx",
        ".part",
        ".partial",
        ".crdownload",
    ];
    let name = key.rsplit('/').next().unwrap_or_default();
    is_lock(key)
        || key.contains(".sb-")
        || STARTS.iter().any(|it| name.starts_with(it))
        || ENDS.iter().any(|it| name.ends_with(it))
}

/// Returns a key without its last one to five extensions. A final number, which rotating logs get,
/// is none.
pub(super) fn stems(key: &str) -> impl Iterator<Item = &str> {
    let has_extension = key
        .rsplit('.')
        .next()
        .is_some_and(|it| it.contains(char::is_alphabetic));
    let dots = key
        .rmatch_indices(['.', '/'])
        .take_while(move |it| has_extension && it.1 == ".");
    dots.take(5).map(|it| &key[..it.0])
}
