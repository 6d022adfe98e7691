//! The header of an update file: the target hardware, the contents, and a signature over both.
//!
//! An update file is a header of [`HEAD_BYTES`] followed by the squashfs of the root file system.
//! The header has these text lines in this order, and is padded with zeros:
//!
//! ```text
//! roundel-update 1
//! board=rpi4
//! version=0.1.0
//! commit=40 hex digits
//! built=Unix seconds
//! kernel=6.1.0-40-arm64
//! store=OLDEST-NEWEST        formats of the store that its program writes
//! length=bytes of the root
//! sha256=64 hex digits, of the root
//! signature=hex digits       ECDSA P-256 with SHA-256 in DER, over all lines before it
//! ```
//!
//! The first line is signed too, so a signature made for another purpose is not valid here.
//! `security::identity::verify` checks the signature, and [`Update::admit`] decides whether a board
//! accepts the update.

use std::fmt;
use std::str::FromStr;

use roundel_base::id::Id;

/// Size of the header in bytes, including padding. This is a whole block on every storage device.
pub const HEAD_BYTES: usize = 4_096;
/// Size of a slot's partition in bytes; see image/readme.md.
pub const SLOT_BYTES: u64 = 32 * 1_024 * 1_024;
/// Largest root file system in bytes: a slot minus the header, which is stored at the slot's end.
pub const ROOT_BYTES_MAX: u64 = SLOT_BYTES - HEAD_BYTES as u64;
/// Longest DER-encoded ECDSA P-256 signature, in bytes.
const SIGNATURE_BYTES_MAX: usize = 72;
/// The first line of the signed text.
const FORMAT: &str = "roundel-update 1";
/// Longest board or kernel name, in bytes.
const NAME_BYTES_MAX: usize = 64;

/// Why bytes are not a valid update header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpdateError {
    /// The bytes are not in the header's format at all.
    #[error("it does not begin with '{FORMAT}'")]
    NoUpdate,
    /// The file has only this many bytes, fewer than a header.
    #[error("it is shorter than its header of {HEAD_BYTES} bytes; got {0}")]
    Short(usize),
    /// The named line is missing, out of order or has an invalid value.
    #[error("its line '{0}' is missing or malformed")]
    Line(&'static str),
    /// Something other than zero padding follows the signature.
    #[error("unexpected bytes follow its signature")]
    Trailing,
}

/// A version number: major, minor and patch, compared in that order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub u32, pub u32, pub u32);

impl FromStr for Release {
    type Err = UpdateError;

    fn from_str(text: &str) -> Result<Self, UpdateError> {
        let mut parts = text.split('.').map(str::parse);
        match (parts.next(), parts.next(), parts.next(), parts.next()) {
            (Some(Ok(a)), Some(Ok(b)), Some(Ok(c)), None) => Ok(Release(a, b, c)),
            _ => Err(UpdateError::Line("version")),
        }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

/// The signed description of an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    /// The hardware model, as `image/build.sh` names it.
    pub board: String,
    /// The program's version.
    pub version: Release,
    /// The commit that the update was built from: 40 hex digits.
    pub commit: String,
    /// The time of that commit, in Unix seconds.
    pub built: u64,
    /// The kernel release whose modules the update contains.
    pub kernel: String,
    /// The oldest and the newest store format that the update's program can write.
    pub store: (u32, u32),
    /// Size of the root file system, in bytes.
    pub length: u64,
    /// SHA-256 of the root file system.
    pub sha256: Id,
}

/// An update with its signature, which is not verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed {
    /// The signed fields.
    pub update: Update,
    /// The ECDSA signature, in ASN.1 DER.
    pub signature: Vec<u8>,
}

/// The installed system, against which an update is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installed {
    /// The hardware model.
    pub board: String,
    /// The running version.
    pub version: Release,
    /// The build time of the running version, in Unix seconds.
    pub built: u64,
    /// The running kernel's release.
    pub kernel: String,
    /// The store's format.
    pub store: u32,
}

/// Why a board refuses an update. Each message includes the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    /// The update is for other hardware.
    #[error("this update is for the board {update}, but this is a {own}; use the file for {own}")]
    Board {
        /// The model that the update is for.
        update: String,
        /// This board's model.
        own: String,
    },
    /// The update is for another kernel. The kernel is outside the slots, so an update cannot
    /// replace it.
    #[error(
        "this update is for the kernel {update}, but the SD card has {own}; use the \
         release's file for that kernel, build one with `--kernel {own}`, or flash the SD card \
         again"
    )]
    Kernel {
        /// The kernel that the update is for.
        update: String,
        /// This board's kernel.
        own: String,
    },
    /// The update cannot write the current store format, so a rollback would lose what it had
    /// written.
    #[error(
        "this update supports store formats {} to {}, but this board has format {own}; update to \
         an intermediate version first",
        .update.0, .update.1
    )]
    Store {
        /// The oldest and the newest format that the update can write.
        update: (u32, u32),
        /// The format of this board's store.
        own: u32,
    },
    /// The update is older than the running version.
    #[error(
        "this update ({update}) is older than the running version ({own}); to install it anyway, \
         add --downgrade"
    )]
    Older {
        /// The update's version and time.
        update: String,
        /// The running version and its time.
        own: String,
    },
}

impl Update {
    /// Checks whether a board accepts this update. `downgrade` allows an older version.
    ///
    /// # Errors
    /// The first [`Unfit`] that applies.
    pub fn admit(&self, own: &Installed, downgrade: bool) -> Result<(), Unfit> {
        if self.board != own.board {
            let (update, own) = (self.board.clone(), own.board.clone());
            return Err(Unfit::Board { update, own });
        }
        if self.kernel != own.kernel {
            let (update, own) = (self.kernel.clone(), own.kernel.clone());
            return Err(Unfit::Kernel { update, own });
        }
        if !(self.store.0..=self.store.1).contains(&own.store) {
            let (update, own) = (self.store, own.store);
            return Err(Unfit::Store { update, own });
        }
        if !downgrade && (self.version, self.built) < (own.version, own.built) {
            let text = |version, built| format!("{version} of {built} s");
            return Err(Unfit::Older {
                update: text(self.version, self.built),
                own: text(own.version, own.built),
            });
        }
        Ok(())
    }

    /// Encodes the lines that the signature covers.
    pub fn emit(&self) -> String {
        format!(
            "{FORMAT}\nboard={}\nversion={}\ncommit={}\nbuilt={}\nkernel={}\nstore={}-{}\n\
             length={}\nsha256={}\n",
            self.board,
            self.version,
            self.commit,
            self.built,
            self.kernel,
            self.store.0,
            self.store.1,
            self.length,
            self.sha256
        )
    }
}

impl Signed {
    /// Parses a header. Bytes after the first [`HEAD_BYTES`] are ignored.
    ///
    /// # Errors
    /// [`UpdateError`].
    pub fn parse(bytes: &[u8]) -> Result<Self, UpdateError> {
        if !bytes.starts_with(FORMAT.as_bytes()) {
            return Err(UpdateError::NoUpdate);
        }
        let head = bytes.get(..HEAD_BYTES);
        let head = head.ok_or(UpdateError::Short(bytes.len()))?;
        let end = head.iter().position(|byte| *byte == 0);
        let (text, rest) = head.split_at(end.unwrap_or(HEAD_BYTES));
        if rest.is_empty() || rest.iter().any(|byte| *byte != 0) {
            return Err(UpdateError::Trailing);
        }
        let text = std::str::from_utf8(text).map_err(|_| UpdateError::NoUpdate)?;
        let mut lines = text.split('\n');
        if lines.next() != Some(FORMAT) {
            return Err(UpdateError::NoUpdate);
        }
        let mut value = |name: &'static str| {
            let line = lines.next().and_then(|line| line.strip_prefix(name));
            let value = line.and_then(|line| line.strip_prefix('='));
            value.ok_or(UpdateError::Line(name))
        };
        let update = Update {
            board: parse_name("board", value("board")?)?,
            version: value("version")?.parse()?,
            commit: parse_commit(value("commit")?)?,
            built: parse_number("built", value("built")?)?,
            kernel: parse_name("kernel", value("kernel")?)?,
            store: parse_store_formats(value("store")?)?,
            length: parse_number("length", value("length")?)?,
            sha256: value("sha256")?
                .parse()
                .map_err(|_| UpdateError::Line("sha256"))?,
        };
        if !(1..=ROOT_BYTES_MAX).contains(&update.length) {
            return Err(UpdateError::Line("length"));
        }
        let signature = (hex::decode(value("signature")?).ok())
            .filter(|it| (1..=SIGNATURE_BYTES_MAX).contains(&it.len()))
            .ok_or(UpdateError::Line("signature"))?;
        if lines.next() != Some("") || lines.next().is_some() {
            return Err(UpdateError::Trailing);
        }
        let signed = Signed { update, signature };
        // Accept only the canonical spelling of numbers and hex digits.
        match signed.emit().starts_with(text.as_bytes()) {
            true => Ok(signed),
            false => Err(UpdateError::NoUpdate),
        }
    }

    /// Encodes the header, padded to [`HEAD_BYTES`].
    pub fn emit(&self) -> Vec<u8> {
        let mut text = self.update.emit().into_bytes();
        text.extend(b"signature=");
        text.extend(hex::encode(&self.signature).into_bytes());
        text.push(b'\n');
        text.resize(HEAD_BYTES, 0);
        text
    }
}

fn parse_name(line: &'static str, text: &str) -> Result<String, UpdateError> {
    let legal = |c: char| c.is_ascii_alphanumeric() || "-._+~".contains(c);
    match (1..=NAME_BYTES_MAX).contains(&text.len()) && text.chars().all(legal) {
        true => Ok(text.to_owned()),
        false => Err(UpdateError::Line(line)),
    }
}

fn parse_commit(text: &str) -> Result<String, UpdateError> {
    let legal = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    match text.len() == 40 && text.bytes().all(legal) {
        true => Ok(text.to_owned()),
        false => Err(UpdateError::Line("commit")),
    }
}

fn parse_number(line: &'static str, text: &str) -> Result<u64, UpdateError> {
    text.parse().map_err(|_| UpdateError::Line(line))
}

fn parse_store_formats(text: &str) -> Result<(u32, u32), UpdateError> {
    let read = |(oldest, newest): (&str, &str)| Some((oldest.parse().ok()?, newest.parse().ok()?));
    let pair: Option<(u32, u32)> = text.split_once('-').and_then(read);
    pair.filter(|(oldest, newest)| oldest <= newest)
        .ok_or(UpdateError::Line("store"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn update() -> Update {
        Update {
            board: "rpi4".into(),
            version: Release(0, 2, 0),
            commit: "ab".repeat(20),
            built: 1_000,
            kernel: "6.1.0-40-arm64".into(),
            store: (2, 2),
            length: 5,
            sha256: Id::of(b"hello"),
        }
    }

    fn installed() -> Installed {
        Installed {
            board: "rpi4".into(),
            version: Release(0, 1, 0),
            built: 900,
            kernel: "6.1.0-40-arm64".into(),
            store: 2,
        }
    }

    prop_compose! {
        fn any_update()(
            board in "[a-z0-9-]{1,64}", numbers: [u32; 3], commit in "[0-9a-f]{40}", built: u64,
            kernel in "[a-zA-Z0-9.+~_-]{1,64}", oldest in 0u32..9, more in 0u32..9,
            length in 1..=ROOT_BYTES_MAX, sha256: [u8; 32]
        ) -> Update {
            Update {
                board, commit, built, kernel, length,
                version: Release(numbers[0], numbers[1], numbers[2]),
                store: (oldest, oldest + more),
                sha256: Id::from_bytes(sha256),
            }
        }
    }

    proptest! {
        #[test]
        fn header_round_trips(
            update in any_update(), signature in prop::collection::vec(any::<u8>(), 1..=72)
        ) {
            let signed = Signed { update, signature };
            let head = signed.emit();
            prop_assert_eq!(head.len(), HEAD_BYTES);
            prop_assert_eq!(Signed::parse(&head), Ok(signed));
        }

        #[test]
        fn modified_header_differs_or_is_refused(at in 0..400usize, byte: u8) {
            let signed = Signed { update: update(), signature: vec![7; 70] };
            let mut head = signed.emit();
            prop_assume!(head[at] != byte);
            head[at] = byte;
            if let Ok(read) = Signed::parse(&head) {
                prop_assert_ne!(&read, &signed);
                prop_assert_eq!(read.emit(), head);
            }
        }
    }

    #[test]
    fn error_names_the_invalid_line() {
        let good = Signed {
            update: update(),
            signature: vec![7; 70],
        };
        let text = String::from_utf8(good.emit()).unwrap();
        for (from, to, error) in [
            ("update 1", "update 2", UpdateError::NoUpdate),
            ("board=rpi4", "board=a b", UpdateError::Line("board")),
            (
                "version=0.2.0",
                "version=0.2-1",
                UpdateError::Line("version"),
            ),
            ("commit=ab", "commit=AB", UpdateError::Line("commit")),
            ("built=1000", "built=+100", UpdateError::NoUpdate),
            ("store=2-2", "store=3-2", UpdateError::Line("store")),
            ("length=5", "length=0", UpdateError::Line("length")),
            ("sha256=", "sha257=", UpdateError::Line("sha256")),
            (
                "signature=07",
                "signature=0x",
                UpdateError::Line("signature"),
            ),
        ] {
            let mut changed = text.replace(from, to).into_bytes();
            changed.resize(HEAD_BYTES, 0);
            assert_eq!(Signed::parse(&changed), Err(error), "{to}");
        }
        let long = text.replace("length=5", "length=33550337");
        let long = &long.as_bytes()[..HEAD_BYTES];
        assert_eq!(Signed::parse(long), Err(UpdateError::Line("length")));
        let short = &text.as_bytes()[..HEAD_BYTES - 1];
        assert_eq!(Signed::parse(short), Err(UpdateError::Short(4_095)));
        let mut more = text.into_bytes();
        more[HEAD_BYTES - 1] = b'x';
        assert_eq!(Signed::parse(&more), Err(UpdateError::Trailing));
    }

    #[test]
    fn an_update_for_another_board_or_kernel_is_refused() {
        let other = |change: fn(&mut Update)| {
            let mut update = update();
            change(&mut update);
            update
                .admit(&installed(), true)
                .map_err(|it| it.to_string())
        };
        let text = other(|it| it.board = "rpi5".into()).unwrap_err();
        assert!(text.contains("use the file for rpi4"), "{text}");
        let text = other(|it| it.kernel = "6.2".into()).unwrap_err();
        assert!(text.contains("flash the SD card again"), "{text}");
        assert_eq!(other(|_| {}), Ok(()));
    }

    #[test]
    fn an_update_that_cannot_write_the_stores_format_is_refused() {
        let with = |store| {
            let update = Update { store, ..update() };
            update.admit(&installed(), false)
        };
        let unfit = |update| Err(Unfit::Store { update, own: 2 });
        assert_eq!(with((3, 3)), unfit((3, 3)), "falling back would lose data");
        assert_eq!(with((1, 1)), unfit((1, 1)));
        assert_eq!(with((2, 3)), Ok(()));
    }

    #[test]
    fn an_older_update_needs_the_downgrade_flag() {
        let older = Update {
            version: Release(0, 0, 9),
            ..update()
        };
        let text = older.admit(&installed(), false).unwrap_err().to_string();
        assert!(text.contains("--downgrade"), "{text}");
        assert_eq!(older.admit(&installed(), true), Ok(()));
        let earlier = Update {
            version: Release(0, 1, 0),
            built: 899,
            ..update()
        };
        assert!(earlier.admit(&installed(), false).is_err());
        let same = Update {
            built: 900,
            ..earlier
        };
        assert_eq!(same.admit(&installed(), false), Ok(()));
    }
}
