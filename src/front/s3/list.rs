//! Lists the objects, versions and multipart uploads of a bucket.

use roundel_base::object::{BucketName, ObjectName, Upload, UploadId};
use roundel_proto::object::{Entry, ListRequest, Listing};

use super::call::{Outcome, S3Call};
use super::error::failed;
use super::response::{self, add_user, quoted_etag};
use crate::wire::xml::Writer;
use crate::wire::{ListKind, ListQuery, checksum, date};

impl S3Call {
    pub(super) async fn list(&self, bucket: &BucketName, query: &ListQuery) -> Outcome {
        let objects = self.objects();
        let mut request = ListRequest {
            prefix: query.prefix.clone(),
            delimiter: query.delimiter.clone(),
            after: query.after.clone(),
            limit: query.limit,
        };
        if query.kind == ListKind::Versions
            && let Some(answer) =
                Box::pin(self.list_versions(bucket, query, request.clone())).await?
        {
            return Ok(answer);
        }
        let (xml, is_empty) = if let ListKind::Uploads { id_marker } = &query.kind {
            request.after = request.after.map(|key| match id_marker.as_str() {
                "" => format!("{key}\u{1}"),
                id => format!("{key}\0{id}"),
            });
            let page = objects.list_uploads(bucket, &request).await;
            let page = page.map_err(failed)?;
            (
                uploads(bucket, query, id_marker, &page),
                page.entries.is_empty(),
            )
        } else {
            let page = objects
                .list_complete(bucket, &request)
                .await
                .map_err(failed)?;
            (entries(bucket, query, &page), page.entries.is_empty())
        };
        if is_empty {
            objects.bucket(bucket).await.map_err(failed)?;
        }
        Ok(response::document(xml))
    }
}

fn entries(bucket: &BucketName, query: &ListQuery, page: &Listing<Entry>) -> Writer {
    let is_versions = query.kind == ListKind::Versions;
    let (root, element) = match is_versions {
        true => ("ListVersionsResult", "Version"),
        false => ("ListBucketResult", "Contents"),
    };
    let mut xml = Writer::new(root);
    xml.text("Name", bucket.as_str());
    xml.value("MaxKeys", &query.limit);
    add_query(&mut xml, query, page.next.is_some());
    add_position(&mut xml, query, page);
    let has_owner = !matches!(
        query.kind,
        ListKind::ObjectsV2 {
            has_owner: false,
            ..
        }
    );
    for entry in &page.entries {
        xml.open(element, "");
        xml.text("Key", &query.shown(&entry.key));
        if is_versions {
            xml.text("VersionId", "null");
            xml.text("IsLatest", "true");
        }
        xml.text("LastModified", &date::extended(entry.time_ms));
        add_file(&mut xml, entry, has_owner);
        xml.close();
    }
    add_folders(&mut xml, query, &page.folders);
    xml
}

/// Adds the elements of an object that follow its date.
pub(super) fn add_file(xml: &mut Writer, entry: &Entry, has_owner: bool) {
    xml.text("ETag", &quoted_etag(&entry.etag));
    if let Some(sum) = &entry.checksum {
        xml.text("ChecksumAlgorithm", checksum::format(sum.algorithm).name);
        xml.text("ChecksumType", checksum::type_name(sum.is_composite));
    }
    xml.value("Size", &entry.size);
    if has_owner {
        add_user(xml, "Owner", "");
    }
    xml.text("StorageClass", "STANDARD");
}

/// Adds where the page begins, and where the next one does.
fn add_position(xml: &mut Writer, query: &ListQuery, page: &Listing<Entry>) {
    let marker = query.shown(query.marker.as_deref().unwrap_or_default());
    match &query.kind {
        ListKind::ObjectsV2 { token, .. } => {
            xml.value("KeyCount", &(page.entries.len() + page.folders.len()));
            if query.marker.is_some() {
                xml.text("StartAfter", &marker);
            }
            if let Some(token) = token {
                xml.text("ContinuationToken", token);
            }
            if let Some(next) = &page.next {
                xml.text("NextContinuationToken", &ListQuery::token(next));
            }
        }
        ListKind::Versions => {
            xml.text("KeyMarker", &marker);
            xml.text("VersionIdMarker", "");
            if let Some(next) = &page.next {
                xml.text("NextKeyMarker", &query.shown(next));
                xml.text("NextVersionIdMarker", "null");
            }
        }
        ListKind::Objects | ListKind::Uploads { .. } => {
            xml.text("Marker", &marker);
            if let Some(next) = &page.next {
                xml.text("NextMarker", &query.shown(next));
            }
        }
    }
}

fn uploads(
    bucket: &BucketName,
    query: &ListQuery,
    id_marker: &str,
    page: &Listing<(ObjectName, UploadId, Upload)>,
) -> Writer {
    let mut xml = Writer::new("ListMultipartUploadsResult");
    xml.text("Bucket", bucket.as_str());
    xml.value("MaxUploads", &query.limit);
    add_query(&mut xml, query, page.next.is_some());
    let marker = query.marker.as_deref().unwrap_or_default();
    xml.text("KeyMarker", &query.shown(marker));
    xml.text_if_legal("UploadIdMarker", id_marker);
    if let Some(next) = &page.next {
        let (key, id) = next.split_once('\0').unwrap_or((next, ""));
        xml.text("NextKeyMarker", &query.shown(key));
        xml.text("NextUploadIdMarker", id);
    }
    for (name, id, upload) in &page.entries {
        xml.open("Upload", "");
        xml.text("Key", &query.shown(name.key()));
        add_upload(&mut xml, *id, upload);
        xml.text("Initiated", &date::extended(upload.time_ms));
        xml.close();
    }
    add_folders(&mut xml, query, &page.folders);
    xml
}

/// Adds the elements that describe an upload in both lists.
pub(super) fn add_upload(xml: &mut Writer, id: UploadId, upload: &Upload) {
    xml.value("UploadId", &id);
    add_user(xml, "Initiator", "");
    add_user(xml, "Owner", "");
    xml.text("StorageClass", "STANDARD");
    if let Some(algorithm) = upload.algorithm {
        xml.text("ChecksumAlgorithm", checksum::format(algorithm).name);
        xml.text("ChecksumType", checksum::type_name(upload.is_composite));
    }
}

pub(super) fn add_query(xml: &mut Writer, query: &ListQuery, is_truncated: bool) {
    xml.text("Prefix", &query.shown(&query.prefix));
    if !query.delimiter.is_empty() {
        xml.text("Delimiter", &query.shown(&query.delimiter));
    }
    if query.is_encoded {
        xml.text("EncodingType", "url");
    }
    xml.value("IsTruncated", &is_truncated);
}

pub(super) fn add_folders(xml: &mut Writer, query: &ListQuery, folders: &[String]) {
    for folder in folders {
        xml.open("CommonPrefixes", "");
        xml.text("Prefix", &query.shown(folder));
        xml.close();
    }
}
