//! GetObject, HeadObject, PutObject, CopyObject and DeleteObject.

use std::ops::Range;

use roundel_base::object::{ChecksumAlgorithm, Content, Metadata, Object, ObjectName};
use roundel_base::site::{LEFT_OUT_FIELD, mark_left_out};
use roundel_proto::object::history::HistoryError;
use roundel_proto::object::{Attributes, Committed, ObjectError, Source, check_metadata};
use roundel_service::file::Uploaded;
use roundel_service::stream::StreamAnswer;

use super::call::{Outcome, S3Call, condition};
use super::error::failed;
use super::response::{self, add_checksum, quoted_etag, set_checksum};
use super::version::{DELETE_MARKER, VERSION_ID};
use crate::wire::xml::Writer;
use crate::wire::{Code, CopySource, Error, WriteCondition, date};

impl S3Call {
    pub(super) async fn get(
        &self,
        name: &ObjectName,
        part: Option<u16>,
        overrides: &Metadata,
        has_checksum: bool,
    ) -> Outcome {
        let (mut object, version) = self.read_version(name).await?;
        let range = part
            .map(|number| select_part(&mut object, number))
            .transpose()?;
        let answer = self
            .service
            .answer_object(&self.request, name, &object, range);
        let mut answer = answer.await?;
        if let Some(id) = version {
            answer.headers.set(VERSION_ID, id);
        }
        if answer.status == 304 {
            return Ok(answer);
        }
        // S3 clients expect the type that they stored, and not the one of the key's extension.
        if let Some(stored) = object.header("content-type") {
            answer.headers.set("content-type", stored);
        }
        for (field, value) in overrides {
            answer.headers.set(field, value);
        }
        let parts = object.content.parts().len();
        if part.is_some() && object.upload.is_some() {
            answer = answer.with("x-amz-mp-parts-count", parts.to_string());
        }
        // Clients would compare the checksum of the object with that of a range.
        if has_checksum && answer.status == 200 && part.is_none() {
            set_checksum(&mut answer, object.checksum.as_ref(), Some(parts));
        }
        Ok(answer)
    }

    pub(super) async fn put(
        &mut self,
        name: &ObjectName,
        metadata: Metadata,
        wanted: WriteCondition,
    ) -> Outcome {
        self.check_destination(name, &metadata).await?;
        let algorithm = self.payload.algorithm;
        let uploaded = self.store_body(name.bucket(), algorithm, false).await?;
        let committed = self.commit(name, uploaded, metadata, wanted).await?;
        self.service.note_upload(&self.access_key, name);
        let object = &committed.object;
        let mut answer = StreamAnswer::empty(200).with("etag", quoted_etag(&object.etag()));
        set_checksum(&mut answer, object.checksum.as_ref(), Some(1));
        Ok(self.acknowledge(answer, name, &committed).await)
    }

    /// Copies an object. No data moves, unless the client asks for another checksum.
    pub(super) async fn copy(
        &self,
        name: &ObjectName,
        from: &CopySource,
        metadata: Option<Metadata>,
        wanted: WriteCondition,
    ) -> Outcome {
        let algorithm = self.payload.algorithm;
        let has_class = self.head.field("x-amz-storage-class").is_some();
        let is_same = from.name == *name && self.source_version().is_none();
        if is_same && metadata.is_none() && algorithm.is_none() && !has_class {
            let message = "copying an object onto itself changes nothing; name another key, or \
                           send x-amz-metadata-directive: REPLACE";
            return Err(Error::new(Code::InvalidRequest, message));
        }
        let mut source = self.source(from).await?;
        let mut metadata = metadata.unwrap_or_else(|| source.object.metadata.clone());
        let follows = self
            .service
            .follow_left_out(from.name.bucket(), name.bucket());
        let origin = follows
            .await
            .map_err(failed)?
            .then(|| from.name.bucket().as_str());
        if let Some(bucket) = origin.or(source.object.header(LEFT_OUT_FIELD)) {
            mark_left_out(&mut metadata, bucket);
        }
        self.check_destination(name, &metadata).await?;
        let stored = source.object.checksum.as_ref().map(|it| it.algorithm);
        let committed = if algorithm.is_none() || algorithm == stored {
            (source.object.time_ms, source.object.metadata) = (self.time_ms, metadata);
            let (objects, wanted) = (self.objects(), condition(wanted));
            let committed = objects.copy(source, name, &wanted).await.map_err(failed)?;
            self.notify_written(name, &committed).await;
            committed
        } else {
            let (whole, source) = (0..source.object.size(), (&from.name, &source.object));
            let uploaded = self
                .store_copy(source, whole, name.bucket(), algorithm, false)
                .await?;
            self.commit(name, uploaded, metadata, wanted).await?
        };
        let (mut xml, object) = (Writer::new("CopyObjectResult"), &committed.object);
        xml.text("LastModified", &date::extended(object.time_ms));
        xml.text("ETag", &quoted_etag(&object.etag()));
        let parts = object.content.parts().len();
        add_checksum(&mut xml, object.checksum.as_ref(), Some(parts));
        let answer = self
            .acknowledge(response::document(xml), name, &committed)
            .await;
        Ok(self.with_source_version(answer))
    }

    pub(super) async fn delete(&self, name: &ObjectName, wanted: WriteCondition) -> Outcome {
        let objects = self.objects();
        objects.check_bucket(name.bucket()).await.map_err(failed)?;
        let id = self.head.parameter("versionId");
        let (deleted, answer) = (
            self.remove(name, id, wanted).await?,
            StreamAnswer::empty(204),
        );
        Ok(match (deleted.marker, id) {
            (Some(id), _) => answer.with(DELETE_MARKER, "true").with(VERSION_ID, id),
            (None, Some(id)) => answer.with(VERSION_ID, id),
            (None, None) => answer,
        })
    }

    fn source_version(&self) -> Option<&str> {
        Some(
            self.head
                .field("x-amz-copy-source")?
                .split_once("?versionId=")?
                .1,
        )
    }

    /// Repeats the version that a copy has named as its source.
    pub(super) fn with_source_version(&self, answer: StreamAnswer) -> StreamAnswer {
        match self.source_version() {
            Some(id) => answer.with("x-amz-copy-source-version-id", id),
            None => answer,
        }
    }

    /// Reads the source of a copy, and checks the conditions on it.
    pub(super) async fn source(&self, from: &CopySource) -> Result<Source, Error> {
        let version = self
            .selector(from.name.bucket(), self.source_version())
            .await?;
        let source = self.objects().source_version(&from.name, version).await;
        let source = source.map_err(|error| match error {
            ObjectError::History(HistoryError::Marker) => {
                Error::new(Code::InvalidRequest, error.to_string())
            }
            error => failed(error),
        })?;
        match from.accepts(&source.object.etag(), source.object.time_ms) {
            true => Ok(source),
            false => Err(Error::new(
                Code::PreconditionFailed,
                "a condition on the source does not hold, so nothing was copied; read it again",
            )),
        }
    }

    /// Makes the checks of a new object that need no content.
    pub(super) async fn check_destination(
        &self,
        name: &ObjectName,
        metadata: &Metadata,
    ) -> Result<(), Error> {
        check_metadata(metadata).map_err(failed)?;
        let objects = self.objects();
        objects.check_bucket(name.bucket()).await.map_err(failed)
    }

    /// Returns the attributes of verified content, with the checksum of this algorithm.
    pub(super) fn attributes(
        &self,
        uploaded: &Uploaded,
        algorithm: Option<ChecksumAlgorithm>,
        metadata: Metadata,
    ) -> Attributes {
        Attributes {
            time_ms: self.time_ms,
            md5: uploaded.sums.md5,
            metadata,
            checksum: algorithm.and_then(|it| uploaded.sums.get(it).cloned()),
        }
    }

    pub(super) async fn notify_written(&self, name: &ObjectName, committed: &Committed) {
        let (object, version) = (Some(&committed.object), committed.version);
        self.service.notify_object(name, object, version).await;
    }

    /// Makes verified content visible.
    async fn commit(
        &self,
        name: &ObjectName,
        uploaded: Uploaded,
        metadata: Metadata,
        wanted: WriteCondition,
    ) -> Result<Committed, Error> {
        self.check_write(name.bucket())?;
        let attributes = self.attributes(&uploaded, self.payload.algorithm, metadata);
        let (objects, wanted) = (self.objects(), condition(wanted));
        let committed = objects.put(name, uploaded.written, attributes, &wanted);
        let committed = committed.await.map_err(failed)?;
        self.notify_written(name, &committed).await;
        Ok(committed)
    }
}

/// Returns the bytes of a part. An object that was not uploaded in parts has one.
fn select_part(object: &mut Object, number: u16) -> Result<Range<u64>, Error> {
    let index = usize::from(number) - 1;
    match &mut object.content {
        Content::Parts(parts) if index < parts.len() => {
            // HTTP has no empty range, so an empty part is sent as an empty object.
            if parts[index].size == 0 {
                parts.iter_mut().for_each(|part| part.size = 0);
            }
            let start: u64 = parts[..index].iter().map(|part| part.size).sum();
            Ok(start..start + parts[index].size)
        }
        content if index == 0 => Ok(0..content.size()),
        content => Err(Error::new(
            Code::InvalidPartNumber,
            format!(
                "the file has no part {number}; request one from 1 to {}",
                content.parts().len().max(1)
            ),
        )),
    }
}
