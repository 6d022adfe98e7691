//! Keeps an undo from giving a file and a folder the same name, where the folder hides the file.
//!
//! An empty file is no obstacle, because some S3 clients mark a folder with one. Nor is a file that
//! an undo has restored: the bucket had it beside the folder before.

use crate::object::{ObjectError, Objects, Ring};
use roundel_base::object::ObjectName;

/// The folders above the last name that was checked, from the top, each with whether a file has
/// its name. An undo visits names in order, so it reads each folder once.
#[derive(Debug, Default)]
pub(super) struct Ancestors(Vec<(String, bool)>);

impl Ancestors {
    /// Returns whether a file is where this name needs a folder.
    pub(super) async fn has_file<R: Ring>(
        &mut self,
        objects: &Objects<R>,
        name: &ObjectName,
    ) -> Result<bool, ObjectError> {
        for (depth, (end, _)) in name.key().match_indices('/').enumerate() {
            let folder = &name.key()[..end];
            if self.0.get(depth).is_none_or(|it| it.0 != folder) {
                let is_file = match ObjectName::new(name.bucket().clone(), folder) {
                    Ok(name) => objects.is_obstacle(&name).await?,
                    Err(_) => false,
                };
                self.0.truncate(depth);
                self.0.push((folder.to_owned(), is_file));
            }
            if self.0[depth].1 {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl<R: Ring> Objects<R> {
    async fn is_obstacle(&self, name: &ObjectName) -> Result<bool, ObjectError> {
        let file = self.current(name).await?.and_then(|it| it.entry.object);
        Ok(file.is_some_and(|it| it.size() > 0)
            && (self.first_entry(name, false).await?).is_none_or(|it| !it.entry.is_undo))
    }
}
