//! The rule by which the drive, the web page and the command line find a path in a bucket.
//!
//! Macs send `ö` as two characters (NFD), and most other systems as one (NFC). Each part of a path
//! is therefore tried as it was typed, and then in both forms. A part that does not exist stays as
//! it was typed, and stored names never change. S3 and `/files` do not use this rule.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use unicode_normalization::UnicodeNormalization;

use roundel_base::object::{BucketName, KEY_BYTES_MAX, ObjectName};
use roundel_proto::object::folder::parent_of;
use roundel_proto::object::history::View;
use roundel_proto::object::{ListRequest, Listing, ObjectError, Objects};

use super::{Fallback, ServiceRing};
use crate::context::CallContext;
use crate::method::{Outcome, Raw, Required};
use crate::{Failure, Service, methods, params};

/// The paths in one call of `resolve_paths`.
pub const PATHS_MAX: usize = 250;
/// A folder is listed if a call has at least this many paths directly in it.
const LISTED_PATHS_MIN: usize = 2;
/// The entries of a page, for each of those paths. One page then covers paths that are neighbours.
const ENTRIES_PER_PATH: usize = 2;
/// The pages that are listed of one folder. Names on other pages are looked up one by one.
const PAGES_MAX: usize = 4;

/// The kind of thing at a path. A folder hides a file of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PathKind {
    File,
    Folder,
}

/// A path as the bucket has it.
#[derive(Debug, Serialize, Deserialize, Clone, JsonSchema)]
pub struct Resolved {
    /// The path, with each existing part spelled as it is stored.
    pub key: String,
    /// `None` if nothing has this key.
    pub kind: Option<PathKind>,
    /// The key of a file that is where the path needs a folder.
    pub below_file: Option<String>,
}

impl Resolved {
    /// Returns a path that could not be checked.
    pub fn unchecked(path: &str) -> Self {
        Resolved {
            key: path.to_owned(),
            kind: None,
            below_file: None,
        }
    }
}

/// Finds paths in one bucket. It remembers what it has read, so it serves only one request.
pub struct Resolver<'a> {
    objects: &'a Objects<ServiceRing>,
    bucket: &'a BucketName,
    /// Whether removed files and folders count too.
    includes_trash: bool,
    /// By the prefix of their keys.
    folders: BTreeMap<String, Folder>,
}

/// The entries of a folder that have been read.
#[derive(Default)]
struct Folder {
    lookups: BTreeMap<String, Option<PathKind>>,
    /// Pages of keys, each with the key after which it begins.
    pages: Vec<(Option<String>, Listing<String>)>,
}

impl<'a> Resolver<'a> {
    /// Creates a resolver. It checks no rights.
    pub fn new(objects: &'a Objects<ServiceRing>, bucket: &'a BucketName) -> Self {
        Resolver {
            objects,
            bucket,
            includes_trash: false,
            folders: BTreeMap::new(),
        }
    }

    /// Returns a path with each of its existing parts spelled as it is stored.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn spelling(&mut self, path: &str) -> Result<String, ObjectError> {
        if path.is_ascii() || self.kind(path, 0).await?.is_some() {
            return Ok(path.to_owned());
        }
        Ok(self.resolve(path, 1).await?.key)
    }

    /// Resolves one of the `siblings` paths that a call has in the same folder.
    async fn resolve(&mut self, path: &str, siblings: usize) -> Result<Resolved, ObjectError> {
        let (mut key, mut kind) = (String::new(), Some(PathKind::Folder));
        let (mut below_file, last) = (None, path.matches('/').count());
        for (index, part) in path.split('/').enumerate() {
            if kind == Some(PathKind::File) {
                (below_file, kind) = (Some(key.clone()), None);
            }
            key.extend((index > 0).then_some('/'));
            let mut stored = part.to_owned();
            if kind.is_some() && !part.is_empty() {
                let siblings = if index == last { siblings } else { 0 };
                for form in [part.to_owned(), part.nfc().collect(), part.nfd().collect()] {
                    kind = self.kind(&format!("{key}{form}"), siblings).await?;
                    if kind.is_some() {
                        stored = form;
                        break;
                    }
                }
            }
            key += &stored;
        }
        Ok(Resolved {
            key,
            kind,
            below_file,
        })
    }

    /// Returns what has exactly this key.
    async fn kind(&mut self, key: &str, siblings: usize) -> Result<Option<PathKind>, ObjectError> {
        let current = self.current_kind(key, siblings).await?;
        if current.is_some() || !self.includes_trash {
            return Ok(current);
        }
        // In the log, a NUL separates a key from its versions.
        for (separator, kind) in [('/', PathKind::Folder), ('\0', PathKind::File)] {
            let request = ListRequest {
                prefix: format!("{key}{separator}"),
                ..ListRequest::first(1)
            };
            let page = self.objects.list_history(self.bucket, &request, View::All);
            if !page.await?.entries.is_empty() {
                return Ok(Some(kind));
            }
        }
        Ok(None)
    }

    async fn current_kind(
        &mut self,
        key: &str,
        siblings: usize,
    ) -> Result<Option<PathKind>, ObjectError> {
        let Ok(name) = ObjectName::new(self.bucket.clone(), key) else {
            return Ok(None);
        };
        let prefix = &key[..key.rfind('/').map_or(0, |slash| slash + 1)];
        let folder = self.folders.entry(prefix.to_owned()).or_default();
        let may_list = siblings >= LISTED_PATHS_MIN && folder.pages.len() < PAGES_MAX;
        if may_list && folder.known(key).is_none() {
            // The first page is all of a small folder. In a large one, the next names follow this.
            let request = ListRequest {
                prefix: prefix.to_owned(),
                delimiter: "/".to_owned(),
                after: (!folder.pages.is_empty()).then(|| key.to_owned()),
                limit: siblings * ENTRIES_PER_PATH,
            };
            let page = (self.objects).list_with(self.bucket, &request, |key, _| key.to_owned());
            let page = page.await?;
            folder.pages.push((request.after, page));
        }
        if let Some(kind) = folder.known(key) {
            return Ok(kind);
        }
        let kind = self.objects.resource(&name).await?;
        let kind = kind.map(|resource| match resource.is_folder() {
            true => PathKind::Folder,
            false => PathKind::File,
        });
        folder.lookups.insert(key.to_owned(), kind);
        Ok(kind)
    }
}

impl Folder {
    /// Returns what has a key, if that has been read.
    fn known(&self, key: &str) -> Option<Option<PathKind>> {
        let (file, folder) = (key.to_owned(), format!("{key}/"));
        let covering = self.pages.iter().find(|(after, page)| {
            after.as_ref().is_none_or(|after| *after < file)
                && page.next.as_ref().is_none_or(|last| folder <= *last)
        });
        let Some((_, page)) = covering else {
            return self.lookups.get(key).copied();
        };
        Some(match page.folders.binary_search(&folder) {
            Ok(_) => Some(PathKind::Folder),
            Err(_) => page
                .entries
                .binary_search(&file)
                .ok()
                .map(|_| PathKind::File),
        })
    }
}

/// Returns the result of a check, or `default` if too few boards are online for it. Uploads then
/// continue, as they do through S3.
///
/// # Errors
/// Any other error of the check.
pub fn unless_offline<T>(result: Result<T, ObjectError>, default: T) -> Result<T, ObjectError> {
    match result {
        Err(ObjectError::ListIncomplete) => Ok(default),
        Err(ObjectError::Ring(error)) if error.is_unavailable() => Ok(default),
        result => result,
    }
}

methods! {
    /// Finds the stored spelling of paths, and whether each is a file or a folder. It needs the
    /// rights of list_objects.
    resolve_paths: Read, Files, Reads, Plain;
}

params! {
    struct ResolvePaths {
        /// a bucket's name
        bucket: BucketName,
        /// a list of at most 250 keys, best in order
        paths: Required<Raw> as "array",
        /// true: also find removed files; needs the scope write
        trash: bool,
    }
}

/// The result of `resolve_paths`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ResolvedPaths {
    /// Whether enough boards were online to be sure.
    pub checked: bool,
    pub paths: Vec<Resolved>,
    pub synced_ms: Option<u64>,
}

async fn resolve_paths(
    service: &Service,
    params: ResolvePaths,
    context: &CallContext,
) -> Outcome<ResolvedPaths> {
    let (bucket, caller) = (params.bucket, context.caller);
    service.may_read_bucket(caller, &bucket)?;
    let paths = params
        .paths
        .0
        .json()
        .map(|it| serde_json::from_str(it.text()));
    let paths = paths.and_then(Result::ok).filter(|paths: &Vec<String>| {
        paths.len() <= PATHS_MAX && paths.iter().all(|path| path.len() <= KEY_BYTES_MAX)
    });
    let paths = paths.ok_or_else(|| {
        Failure::params(format!(
            "parameter 'paths' must be a list of at most {PATHS_MAX} keys of at most \
             {KEY_BYTES_MAX} bytes; send more keys in several calls"
        ))
    })?;
    // A board that is left alone knows most folders, which is better than none.
    let synced_ms = Arc::<OnceLock<u64>>::default();
    let objects = service.objects_with(Fallback::Degraded(synced_ms.clone()));
    let mut resolver = Resolver::new(&objects, &bucket);
    resolver.includes_trash = params.trash;
    if resolver.includes_trash {
        service.histories().check_reader(caller, &bucket)?;
    }
    let resolved = async {
        let mut rows = Vec::new();
        for path in &paths {
            let siblings = paths
                .iter()
                .filter(|it| parent_of(it) == parent_of(path))
                .count();
            rows.push(resolver.resolve(path, siblings).await?);
        }
        Ok(Some(rows))
    };
    let rows = unless_offline(resolved.await, None)?;
    let is_checked = rows.is_some() && synced_ms.get().is_none();
    let rows = rows.unwrap_or_else(|| paths.iter().map(|it| Resolved::unchecked(it)).collect());
    Ok(ResolvedPaths {
        checked: is_checked,
        paths: rows,
        synced_ms: synced_ms.get().copied(),
    })
}
