//! The names of the objects of an encrypted copy. They show which objects belong to one page of
//! the inventory, which are temporary, and which have equal content.

use std::fmt;

use hex::FromHex;

use crate::{ContentId, Tag};

/// The folder of all encrypted objects in the keeper's bucket.
pub const FOLDER: &str = ".encrypted/";

/// The name of an object. Its text form is its key in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name {
    /// `key.ID`
    Key(ContentId),
    /// `root.ID`
    Root(ContentId),
    /// `PAGE/page.ID`, where the page has the tag of its first entry.
    Page(Tag, ContentId),
    /// `PAGE/fTAG.ID`, or with `t` for a file whose loss is no sign of an attack.
    File {
        page: Tag,
        tag: Tag,
        id: ContentId,
        is_temporary: bool,
    },
}

impl Name {
    /// The start of the names of all key files, and of all roots, after [`FOLDER`].
    pub const KEYS: &str = "key.";
    pub const ROOTS: &str = "root.";

    /// Parses the text form. Any other spelling is the name of an ordinary file.
    pub fn parse(key: &str) -> Option<Self> {
        let rest = key.strip_prefix(FOLDER)?;
        if rest.bytes().any(|it| it.is_ascii_uppercase()) {
            return None;
        }
        let (stem, id) = rest.split_once('.')?;
        let (id, tag) = (ContentId(FromHex::from_hex(id).ok()?), |it| {
            FromHex::from_hex(it).ok().map(Tag)
        });
        Some(match stem.split_once('/') {
            None if stem == "key" => Name::Key(id),
            None if stem == "root" => Name::Root(id),
            None => return None,
            Some((page, "page")) => Name::Page(tag(page)?, id),
            Some((page, file)) => Name::File {
                page: tag(page)?,
                tag: tag(file.strip_prefix(['f', 't'])?)?,
                id,
                is_temporary: file.starts_with('t'),
            },
        })
    }

    pub fn id(self) -> ContentId {
        let (Name::Key(id) | Name::Root(id) | Name::Page(_, id) | Name::File { id, .. }) = self;
        id
    }

    /// Returns whether a key is that of a key file, a root or a page.
    pub fn is_inventory(key: &str) -> bool {
        Name::parse(key).is_some_and(|it| !matches!(it, Name::File { .. }))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(FOLDER)?;
        match self {
            Name::Key(id) => write!(f, "{}{id}", Name::KEYS),
            Name::Root(id) => write!(f, "{}{id}", Name::ROOTS),
            Name::Page(page, id) => write!(f, "{page}/page.{id}"),
            Name::File {
                page,
                tag,
                id,
                is_temporary,
            } => {
                let kind = if *is_temporary { 't' } else { 'f' };
                write!(f, "{page}/{kind}{tag}.{id}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_have_one_spelling() {
        let (page, tag, id) = (Tag([0xfa; 6]), Tag([0xff; 6]), ContentId([0xab; 16]));
        let file = |is_temporary| Name::File {
            page,
            tag,
            id,
            is_temporary,
        };
        let others = [Name::Key(id), Name::Root(id), Name::Page(page, id)];
        for name in others.into_iter().chain([true, false].map(file)) {
            let text = name.to_string();
            assert_eq!(Name::parse(&text), Some(name));
            for other in [&text.replace("ab", "AB"), &format!("{text}0"), &text[1..]] {
                assert_eq!(Name::parse(other), None, "{other}");
            }
        }
    }
}
