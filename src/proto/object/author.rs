//! Who has written or removed a file.

use serde::{Deserialize, Serialize};

/// A named key or token, or a kind of client that has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Author {
    /// A client without credentials.
    Nobody,
    /// The owner's login, or a process on a board.
    Owner,
    /// The cluster key, or a token without a name.
    ClusterKey,
    /// A script on a board.
    Script,
    /// An S3 key. Its name is stored, because it is needed after the key is removed.
    Key {
        /// The access key.
        id: String,
        /// The owner's name for it, or empty.
        name: String,
    },
    /// A named token.
    Token {
        /// Tells it from a later token of the same name.
        id: [u8; 8],
        /// The owner's name for it.
        name: String,
    },
}

/// A hash that stands for an [`Author`]. The default is for an unknown one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AuthorTag(pub u32);

impl AuthorTag {
    pub(crate) fn of(author: Option<&Author>) -> Self {
        author.map(Author::tag).unwrap_or_default()
    }

    pub(crate) fn is_known(self) -> bool {
        self.0 != 0
    }

    /// Returns whether this is certainly none of `chosen`. An empty choice stands for all.
    pub(crate) fn is_outside(self, chosen: &[AuthorTag]) -> bool {
        self.is_known() && !chosen.is_empty() && !chosen.contains(&self)
    }
}

impl Author {
    /// Returns the word that selects this author in a command. It needs no quotes.
    pub fn id(&self) -> String {
        match self {
            Author::Nobody => "nobody".into(),
            Author::Owner => "owner".into(),
            Author::ClusterKey => "cluster-key".into(),
            Author::Script => "script".into(),
            Author::Key { id, .. } => id.clone(),
            Author::Token { id, .. } => format!("token-{:016x}", u64::from_be_bytes(*id)),
        }
    }

    /// Returns the owner's name for a key or token.
    pub fn name(&self) -> Option<&str> {
        match self {
            Author::Key { name, .. } | Author::Token { name, .. } if !name.is_empty() => Some(name),
            _ => None,
        }
    }

    /// Returns the hash of the id.
    pub fn tag(&self) -> AuthorTag {
        let hash = roundel_base::id::Id::of(self.id().as_bytes());
        let [a, b, c, d, ..] = *hash.as_bytes();
        AuthorTag(u32::from_be_bytes([a, b, c, d]).max(1))
    }
}

impl std::fmt::Display for Author {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Author::Nobody => f.write_str("a device without a key"),
            Author::Owner => f.write_str("the owner"),
            Author::ClusterKey => f.write_str("the cluster key or an unnamed token"),
            Author::Script => f.write_str("a script"),
            Author::Key { id, .. } => write!(f, "the key {}", self.name().unwrap_or(id)),
            Author::Token { name, .. } => write!(f, "the token {name}"),
        }
    }
}
