//! Which existing files a copy may replace without asking.

use std::path::Path;
use std::sync::Arc;

use serde_json::json;
use tokio::sync::OnceCell;

use super::earlier::call;
use super::session::Session;
use super::source::Source;
use super::warning;
use roundel_base::object::{BucketName, ObjectName};
use roundel_service::file::history::method::Versions;

/// The rule for a target that exists with other content.
#[derive(Clone, Debug, Default)]
pub(super) enum Overwrite {
    /// The user has named the target, or has agreed.
    Always,
    /// Only if the ring keeps the target's content. The cell says whether the target's bucket has
    /// a trash, once a job has needed to know.
    IfKept(Arc<OnceCell<bool>>),
    #[default]
    Never,
}

impl Overwrite {
    /// Returns whether a file in the ring may be replaced.
    pub(super) async fn allows_stored(&self, session: &mut Session, name: &ObjectName) -> bool {
        match self {
            Overwrite::Always => true,
            Overwrite::IfKept(cell) => {
                *cell.get_or_init(|| has_trash(session, name.bucket())).await
            }
            Overwrite::Never => false,
        }
    }

    /// Returns whether a download of `name` may replace a local file.
    pub(super) async fn allows_local(
        &self,
        session: &mut Session,
        name: &ObjectName,
        path: &Path,
    ) -> bool {
        match self {
            Overwrite::Always => true,
            // Without a trash, an old version is listed only until the next pass.
            Overwrite::IfKept(_) => {
                is_version_of(session, name, path).await == Some(true)
                    && has_trash(session, name.bucket()).await
            }
            Overwrite::Never => false,
        }
    }
}

/// Returns whether a bucket is known to keep removed and replaced files.
pub(super) async fn has_trash(session: &mut Session, bucket: &BucketName) -> bool {
    let state = warning::fetch(session.client(), Some(bucket.as_str())).await;
    state.is_ok_and(|state| warning::first(&state).keep_s > 0)
}

/// Returns whether the ring has the content of a local file as a version of `name`. That is so for
/// an earlier download that nobody has changed. Dates prove nothing: a namesake may be older.
async fn is_version_of(session: &mut Session, name: &ObjectName, path: &Path) -> Option<bool> {
    let params = json!({"bucket": name.bucket().as_str(), "key": name.key()});
    let page: Versions = call(session.client(), "list_versions", params).await.ok()?;
    let mut local = Source::open(path).await.ok()?;
    let size = local.length()?;
    let mut versions = page.versions;
    versions.retain(|it| it.size == Some(size));
    versions.first()?;
    let md5 = local.md5().await.ok()?;
    Some(versions.iter().any(|it| it.etag.as_ref() == Some(&md5)))
}
