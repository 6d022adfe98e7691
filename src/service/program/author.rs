//! Names the client that writes a file.

use roundel_base::access::{Caller, Scope};
use roundel_proto::object::history::Author;

use crate::{Backend, Service};

impl<B: Backend> Service<B> {
    /// Returns the author for a caller, which may have a named token with this id.
    pub(crate) fn file_author(&self, caller: Caller, token: Option<[u8; 8]>) -> Option<Author> {
        if let Some(id) = token {
            let name = self.catalog()?.token_names.get(&id)?.to_string();
            return Some(Author::Token { id, name });
        }
        match caller {
            Caller::Owner | Caller::Loopback(_) | Caller::Relayed(Scope::Admin) => {
                Some(Author::Owner)
            }
            Caller::Member | Caller::Token(_) => Some(Author::ClusterKey),
            Caller::Script(_) => Some(Author::Script),
            Caller::Stranger { .. } => Some(Author::Nobody),
            Caller::Relayed(_) | Caller::Site(_) | Caller::Limited(..) => None,
        }
    }

    /// Returns the author for an S3 key.
    pub(crate) fn key_author(&self, access_key: &str) -> Option<Author> {
        let name = self.s3_key(access_key).and_then(|it| it.name);
        Some(Author::Key {
            id: access_key.to_owned(),
            name: name.as_deref().unwrap_or_default().to_owned(),
        })
    }

    /// Returns whether an author is a key or token that has not been revoked.
    pub(crate) fn is_revocable(&self, author: &Author) -> bool {
        match author {
            Author::Key { id, .. } => self.s3_key(id).is_some(),
            Author::Token { id, .. } => self.listed_token(*id).is_some(),
            _ => false,
        }
    }
}
