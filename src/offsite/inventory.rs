//! The inventory of a bucket: all its files, by name, in pages that a root lists.

use serde::{Deserialize, Serialize};

use crate::{Cipher, ContentId, Domain, Name, Tag, Unauthentic};
use roundel_base::object::{BLOCK_BYTES, Checksum, Metadata};

/// The pages of a root. Four million files need about 8,600.
pub const PAGES_MAX: usize = 9_500;
/// Bytes of an encrypted page or root.
pub const DOCUMENT_BYTES_MAX: usize = BLOCK_BYTES;
/// The roots of one state that a restore reads. A held copy gains one with each change.
const LAYERS_MAX: usize = 8;

/// A file, or a key with its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub name: String,
    pub size: u64,
    /// As in the record of an object.
    pub md5: [u8; 16],
    pub time_ms: u64,
    pub metadata: Metadata,
    pub checksum: Option<Checksum>,
    /// The sizes of the parts of a multipart upload; empty for any other file.
    pub parts: Vec<u64>,
    /// `None` for a file of restic, which the keeper has as it is, under its name.
    pub content: Option<ContentId>,
    pub is_temporary: bool,
    /// A digest of the ids of the source's blocks, which are never rewritten. While it is the same,
    /// so is `content`.
    pub blocks: Option<[u8; 8]>,
}

impl Entry {
    /// Returns the entity tag that the file has at the source.
    pub fn etag(&self) -> String {
        match self.parts.len() {
            0 => hex::encode(self.md5),
            count => format!("{}-{count}", hex::encode(self.md5)),
        }
    }

    /// Returns the key of the keeper's object with the file's content.
    pub fn object_key(&self, cipher: &Cipher, page: Tag) -> String {
        let name = |id| Name::File {
            page,
            tag: cipher.tag(&self.name),
            id,
            is_temporary: self.is_temporary,
        };
        (self.content).map_or_else(|| self.name.clone(), |id| name(id).to_string())
    }
}

/// A page, as its root lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRef {
    /// The tag of its first entry.
    pub tag: Tag,
    pub id: ContentId,
    /// The length of its ciphertext.
    pub bytes: u32,
    /// It has an entry that is not encrypted.
    pub has_plain: bool,
}

impl PageRef {
    /// Encrypts a page. Returns `None` if it has no entry.
    pub fn seal(cipher: &Cipher, entries: &[Entry]) -> Option<(Self, Vec<u8>)> {
        let tag = cipher.tag(&entries.first()?.name);
        let (id, encrypted) = cipher.seal(Domain::Page, &entries);
        let page = PageRef {
            tag,
            id,
            bytes: encrypted.len() as u32,
            has_plain: entries.iter().any(|it| it.content.is_none()),
        };
        Some((page, encrypted))
    }

    /// Decrypts this page, and returns its entries by name.
    ///
    /// # Errors
    /// [`Unauthentic`].
    pub fn open(&self, cipher: &Cipher, encrypted: &[u8]) -> Result<Vec<Entry>, Unauthentic> {
        cipher.open(Domain::Page, self.id, encrypted)
    }

    pub fn name(&self) -> Name {
        Name::Page(self.tag, self.id)
    }
}

/// One state of a bucket, of the keys or of the settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Root {
    /// The share, so that the keeper cannot pass one bucket off as another.
    pub share: String,
    /// When the source found this state, in milliseconds since 1970. It only grows.
    pub time_ms: u64,
    /// The source had one board of two, which may have lacked recent writes.
    pub is_outdated: bool,
    pub is_public: bool,
    pub files: u64,
    pub bytes: u64,
    /// The files that are not listed, because they came from a bucket that is left out.
    pub left_out: u64,
    /// In the order of their entries.
    pub pages: Vec<PageRef>,
}

impl Root {
    /// Returns the identity and the ciphertext.
    pub fn seal(&self, cipher: &Cipher) -> (ContentId, Vec<u8>) {
        cipher.seal(Domain::Root, self)
    }

    /// Decrypts the root with this identity.
    ///
    /// # Errors
    /// [`Unauthentic`].
    pub fn open(cipher: &Cipher, id: ContentId, encrypted: &[u8]) -> Result<Self, Unauthentic> {
        cipher.open(Domain::Root, id, encrypted)
    }

    /// Sorts roots into the order in which a restore takes files from them.
    pub fn sort(roots: &mut [Root]) {
        roots.sort_by_key(Root::rank);
    }

    /// Returns its place in the order of [`Root::sort`].
    pub fn rank(&self) -> (bool, std::cmp::Reverse<u64>) {
        (self.is_outdated, std::cmp::Reverse(self.time_ms))
    }
}

/// Chooses among the roots of one state: the newest ones, and the oldest. The keeper removes a root
/// only once it has all files of the next, so the oldest is complete unless it is the very first.
pub fn layers<T>(mut roots: Vec<T>, time_ms: impl Fn(&T) -> u64) -> Vec<T> {
    roots.sort_by_key(|it| std::cmp::Reverse(time_ms(it)));
    if roots.len() > LAYERS_MAX {
        roots.drain(LAYERS_MAX - 1..roots.len() - 1);
    }
    roots
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CopyKey;

    /// A copy must open in every later release.
    #[test]
    fn format_does_not_change() {
        let cipher = Cipher::new(&CopyKey::new([7; 16]));
        let entry = Entry {
            name: "a/b".into(),
            size: 3,
            md5: [1; 16],
            time_ms: 4,
            metadata: vec![("c".into(), "d".into())],
            checksum: None,
            parts: vec![3],
            content: Some(cipher.identify(Domain::File, b"abc")),
            is_temporary: false,
            blocks: Some([2; 8]),
        };
        let (page, encrypted) = PageRef::seal(&cipher, std::slice::from_ref(&entry)).unwrap();
        let root = Root {
            share: "photos".into(),
            is_public: true,
            pages: vec![page],
            ..Root::default()
        };
        let (id, sealed) = root.seal(&cipher);
        let key = entry.object_key(&cipher, page.tag);
        assert_eq!(page.open(&cipher, &encrypted), Ok(vec![entry]));
        assert_eq!(Root::open(&cipher, id, &sealed), Ok(root));
        assert_eq!(
            [key, hex::encode(&sealed[sealed.len() - 16..])],
            [
                ".encrypted/ec23c4ebceea/fec23c4ebceea.84a93f9da08b1b18a37d3b856f60c058",
                "1f0e07682b5b4e4c20d8f4b7ba1cfd08"
            ]
        );
    }

    #[test]
    fn restore_reads_the_newest_roots_and_the_oldest() {
        let chosen = layers(Vec::from_iter(1..=20), |it| *it);
        assert_eq!(chosen, [20, 19, 18, 17, 16, 15, 14, 1]);
    }
}
