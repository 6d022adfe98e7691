//! S3 versioning: its configuration, the ids in requests and responses, and ListObjectVersions.
//!
//! S3 clients see the log of a bucket only once versioning has been enabled, and never its trash.

use roundel_base::object::history::{VersionId, Versioning};
use roundel_base::object::{BucketName, Object, ObjectName};
use roundel_proto::object::history::{HistoryError, Listed, Row, Selector, View};
use roundel_proto::object::{Committed, ListRequest, Listing, ObjectError};
use roundel_service::stream::StreamAnswer;

use super::call::{Outcome, S3Call, condition};
use super::error::failed;
use super::list::{add_file, add_folders, add_query};
use super::response::{self, COPIES, add_user};
use crate::wire::xml::Writer;
use crate::wire::{Code, Error, ListQuery, WriteCondition, check_version, date, document};

/// The header field with the id of a version.
pub(super) const VERSION_ID: &str = "x-amz-version-id";
/// The header field which says that a version is a delete marker.
pub(super) const DELETE_MARKER: &str = "x-amz-delete-marker";
const NULL: &str = "null";

/// The result of a deletion.
#[derive(Clone, Debug, Default)]
pub(super) struct Deleted {
    /// The id of the delete marker that was written or removed.
    pub(super) marker: Option<String>,
}

fn shown_id(id: VersionId, is_numbered: bool) -> String {
    match is_numbered {
        true => id.to_string(),
        false => NULL.to_owned(),
    }
}

impl S3Call {
    async fn versioning(&self, bucket: &BucketName) -> Result<Versioning, Error> {
        self.objects().versioning(bucket).await.map_err(failed)
    }

    pub(super) async fn get_versioning(&self, bucket: &BucketName) -> Outcome {
        let mut xml = Writer::new("VersioningConfiguration");
        match self.versioning(bucket).await? {
            Versioning::Off => {}
            Versioning::Enabled => xml.text("Status", "Enabled"),
            Versioning::Suspended => xml.text("Status", "Suspended"),
        }
        Ok(response::document(xml))
    }

    pub(super) async fn set_versioning(&self, bucket: &BucketName, document: &[u8]) -> Outcome {
        let (versioning, objects) = (document::versioning(document)?, self.objects());
        objects.bucket(bucket).await.map_err(failed)?;
        objects
            .set_versioning(bucket, versioning)
            .await
            .map_err(failed)?;
        Ok(StreamAnswer::empty(200))
    }

    /// Interprets the id in a request. Without versioning, `null` is the current object.
    pub(super) async fn selector(
        &self,
        bucket: &BucketName,
        id: Option<&str>,
    ) -> Result<Option<Selector>, Error> {
        check_version(id)?;
        let selector = match id.map(VersionId::parse) {
            Some(Some(id)) => Selector::Numbered(id),
            Some(None) if self.versioning(bucket).await? != Versioning::Off => Selector::Null,
            _ => return Ok(None),
        };
        self.check_private_read(bucket)?;
        Ok(Some(selector))
    }

    /// Reads the object that the request names, and its id if it has one.
    pub(super) async fn read_version(
        &self,
        name: &ObjectName,
    ) -> Result<(Object, Option<String>), Error> {
        let (objects, bucket) = (self.objects(), name.bucket());
        let selector = self
            .selector(bucket, self.head.parameter("versionId"))
            .await?;
        let found = match selector {
            Some(selector) => objects.find_version(name, selector).await.map(Some),
            None => objects.current(name).await,
        };
        let (error, marker) = match found {
            Ok(Some(Row { id, entry, .. })) => {
                let id = shown_id(id, entry.is_numbered);
                match (entry.object, selector) {
                    (Some(object), _) => {
                        return Ok((
                            object,
                            (entry.is_numbered || selector.is_some()).then_some(id),
                        ));
                    }
                    (None, Some(_)) => (HistoryError::Marker.into(), Some(id)),
                    (None, None) => (ObjectError::NoSuchKey, Some(id)),
                }
            }
            Ok(None)
                if self
                    .versioning(bucket)
                    .await
                    .is_ok_and(|versioning| versioning != Versioning::Off) =>
            {
                let first = objects.first_entry(name, true).await.ok().flatten();
                let marker = first.filter(|version| version.entry.object.is_none());
                (
                    ObjectError::NoSuchKey,
                    marker.map(|marker| shown_id(marker.id, marker.entry.is_numbered)),
                )
            }
            Ok(None) => (ObjectError::NoSuchKey, None),
            Err(error @ ObjectError::History(_)) => (error, None),
            Err(error) => return Err(failed(error)),
        };
        objects.check_bucket(bucket).await.map_err(failed)?;
        Err(
            match marker.filter(|_| self.check_private_read(bucket).is_ok()) {
                Some(id) => failed(error)
                    .with(DELETE_MARKER, "true".into())
                    .with(VERSION_ID, id),
                None => failed(error),
            },
        )
    }

    /// Adds the replicas of a written object to the response, and its id if versioning is enabled.
    pub(super) async fn acknowledge(
        &self,
        answer: StreamAnswer,
        name: &ObjectName,
        written: &Committed,
    ) -> StreamAnswer {
        let answer = answer.with(COPIES, written.copies.to_string());
        match self.versioning(name.bucket()).await {
            Ok(Versioning::Enabled) => {
                answer.with(VERSION_ID, VersionId::of(written.version).to_string())
            }
            _ => answer,
        }
    }

    /// Deletes an object or one of its versions if it exists, and notifies the triggers.
    pub(super) async fn remove(
        &self,
        name: &ObjectName,
        id: Option<&str>,
        wanted: WriteCondition,
    ) -> Result<Deleted, Error> {
        let (objects, versioning) = (self.objects(), self.versioning(name.bucket()).await?);
        let marker = match self.selector(name.bucket(), id).await? {
            None => {
                let removed = objects
                    .delete(name, &condition(wanted))
                    .await
                    .map_err(failed)?;
                if let Some(version) = removed {
                    self.service.notify_object(name, None, version).await;
                }
                let marker = removed.filter(|_| versioning != Versioning::Off);
                marker
                    .map(|stamp| shown_id(VersionId::of(stamp), versioning == Versioning::Enabled))
            }
            Some(_) if wanted != WriteCondition::None => {
                return Err(Error::not_implemented(
                    "a condition on the deletion of a version",
                ));
            }
            Some(_) if versioning == Versioning::Off => None,
            Some(selector) => {
                let deleted = Box::pin(objects.delete_version(name, selector))
                    .await
                    .map_err(failed)?;
                self.service.histories().note_write(name.bucket());
                let marker = deleted.filter(|version| version.entry.object.is_none());
                marker.map(|marker| shown_id(marker.id, marker.entry.is_numbered))
            }
        };
        Ok(Deleted { marker })
    }

    /// Lists the versions of a bucket, or returns `None` if it never had versioning.
    pub(super) async fn list_versions(
        &self,
        bucket: &BucketName,
        query: &ListQuery,
        mut request: ListRequest,
    ) -> Result<Option<StreamAnswer>, Error> {
        if self.versioning(bucket).await? == Versioning::Off {
            return Ok(None);
        }
        self.check_private_read(bucket)?;
        let (objects, marker) = (
            self.objects(),
            self.head.parameter("version-id-marker").unwrap_or_default(),
        );
        match (&request.after, marker) {
            (_, "") => {}
            (None, _) => {
                let message =
                    "version-id-marker needs key-marker; send both from the previous page";
                return Err(Error::new(Code::InvalidArgument, message));
            }
            (Some(key), NULL) => {
                let name = ObjectName::new(bucket.clone(), key)?;
                let null = objects.find_version(&name, Selector::Null).await.ok();
                request.after =
                    Some(null.map_or(key.clone(), |version| format!("{key}\0{}", version.id)));
            }
            (Some(key), id) => request.after = Some(format!("{key}\0{id}")),
        }
        let page = objects
            .list_history(bucket, &request, View::S3)
            .await
            .map_err(failed)?;
        Ok(Some(response::document(versions(
            bucket, query, marker, &page,
        ))))
    }
}

fn versions(
    bucket: &BucketName,
    query: &ListQuery,
    id_marker: &str,
    page: &Listing<Listed>,
) -> Writer {
    let mut xml = Writer::new("ListVersionsResult");
    xml.text("Name", bucket.as_str());
    xml.value("MaxKeys", &query.limit);
    add_query(&mut xml, query, page.next.is_some());
    xml.text(
        "KeyMarker",
        &query.shown(query.marker.as_deref().unwrap_or_default()),
    );
    xml.text("VersionIdMarker", id_marker);
    if let Some(next) = &page.next {
        let (key, id) = next.split_once('\0').unwrap_or((next, ""));
        xml.text("NextKeyMarker", &query.shown(key));
        xml.text("NextVersionIdMarker", id);
    }
    for listed in &page.entries {
        xml.open(
            if listed.file.is_some() {
                "Version"
            } else {
                "DeleteMarker"
            },
            "",
        );
        xml.text("Key", &query.shown(&listed.key));
        xml.text("VersionId", &shown_id(listed.id, listed.is_numbered));
        xml.value("IsLatest", &listed.is_current);
        // Clients find the state at a time by this. An undo keeps the date of the file.
        let time_ms = listed
            .file
            .as_ref()
            .filter(|_| !listed.is_undo)
            .map(|file| file.time_ms);
        xml.text(
            "LastModified",
            &date::extended(time_ms.unwrap_or(listed.id.time_ms())),
        );
        match &listed.file {
            Some(file) => add_file(&mut xml, file, true),
            None => add_user(&mut xml, "Owner", ""),
        }
        xml.close();
    }
    add_folders(&mut xml, query, &page.folders);
    xml
}
