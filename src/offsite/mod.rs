//! The format of an encrypted off-site copy, as `docs/reference/off-site-format.md` states it.
//!
//! The source encrypts each file into one object of the keeper's bucket. Its *inventory* binds the
//! names to those objects: a [`Root`] lists pages, and each page lists an [`Entry`] for each file.
//! Every object is named after its content, so none is ever replaced.
//!
//! | Module | Purpose |
//! |---|---|
//! | `key` | the key on the recovery sheet, and the file that wraps it with the owner's password |
//! | `id`, `stream`, `cipher` | the identity of content, and its encryption |
//! | `inventory` | roots, pages and entries |
//! | `name` | the names of the keeper's objects |
//! | `listing`, `part` | reading a copy at the keeper: its files by name; its key and its share |

mod cipher;
mod id;
mod inventory;
mod key;
mod listing;
mod name;
mod part;
mod stream;

pub use cipher::{
    Cipher, Domain, ENCRYPTED_BLOCK_BYTES, Hasher, READ_BYTES_MAX, Span, Unauthentic,
    encrypted_size, plain_size,
};
pub use id::{ContentId, Tag};
pub use inventory::{DOCUMENT_BYTES_MAX, Entry, PAGES_MAX, PageRef, Root, layers};
pub use key::{CopyKey, KEY_FILE_BYTES_MAX, KeyFile, PlainFiles};
pub use listing::{Holder, Listing, Step, Version};
pub use name::{FOLDER, Name};
pub use part::{KeyFiles, is_named_after, is_only_part, is_readings, label_of, readings, share_of};
