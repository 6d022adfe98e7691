//! Keeps an undo from giving a file and a folder the same name, where the folder hides the file.
//!
//! An empty file is no obstacle, because some S3 clients mark a folder with one. Nor is a file that
//! has a folder beside it already.

use std::collections::BTreeMap;

use crate::object::{ObjectError, Objects, Ring};
use roundel_base::object::ObjectName;

/// The files that are where an undo needs a folder.
#[derive(Debug, Default)]
pub(super) struct Ancestors {
    /// The folders above the last name, from the top, each with whether a file is in its place. An
    /// undo visits names in order, so it reads each folder once.
    folders: Vec<(String, bool)>,
    /// The keys that this step writes, each with whether it counts as a file afterwards.
    written: BTreeMap<String, bool>,
}

impl Ancestors {
    /// Records a write of this step, which may not have been stored yet.
    pub(super) fn note_write(&mut self, name: &ObjectName, is_obstacle: bool) {
        self.written.insert(name.key().to_owned(), is_obstacle);
    }

    /// Returns whether a file is where this name needs a folder.
    pub(super) async fn has_file<R: Ring>(
        &mut self,
        objects: &Objects<R>,
        name: &ObjectName,
    ) -> Result<bool, ObjectError> {
        for (depth, (end, _)) in name.key().match_indices('/').enumerate() {
            let folder = &name.key()[..end];
            if self.folders.get(depth).is_none_or(|it| it.0 != folder) {
                let is_file = match ObjectName::new(name.bucket().clone(), folder) {
                    Ok(name) => self.is_obstacle(objects, &name).await?,
                    Err(_) => false,
                };
                self.folders.truncate(depth);
                self.folders.push((folder.to_owned(), is_file));
            }
            if self.folders[depth].1 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn is_obstacle<R: Ring>(
        &self,
        objects: &Objects<R>,
        name: &ObjectName,
    ) -> Result<bool, ObjectError> {
        let is_file = match self.written.get(name.key()) {
            Some(is_file) => *is_file,
            None => (objects.current(name).await?.and_then(|it| it.entry.object))
                .is_some_and(|it| it.size() > 0),
        };
        Ok(is_file && objects.folder(name.bucket(), name.key()).await?.is_none())
    }
}
