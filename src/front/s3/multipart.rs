//! Multipart uploads, and the entity tag and checksum of the object that they make.

use roundel_base::object::{
    BucketName, Checksum, ChecksumAlgorithm, Metadata, Object, ObjectName, Upload, UploadId,
};
use roundel_base::site::LEFT_OUT_FIELD;
use roundel_proto::object::{Assembly, Completion, ObjectError};
use roundel_service::file::Uploaded;
use roundel_service::file::checksum::Sums;
use roundel_service::stream::StreamAnswer;
use roundel_wire::form;

use super::body::mismatch;
use super::call::{Outcome, S3Call, condition};
use super::error::failed;
use super::list::add_upload;
use super::response::{self, COPIES, add_checksum, quoted_etag, set_checksum};
use crate::wire::document::{self, ChosenPart};
use crate::wire::xml::Writer;
use crate::wire::{Code, CompleteRequest, CopySource, Error, checksum, date};

impl S3Call {
    pub(super) async fn create_upload(
        &self,
        name: &ObjectName,
        metadata: Metadata,
        algorithm: Option<ChecksumAlgorithm>,
        is_composite: bool,
    ) -> Outcome {
        self.check_destination(name, &metadata).await?;
        let upload = Upload {
            time_ms: self.time_ms,
            metadata,
            algorithm,
            is_composite,
        };
        let id = self.objects().create_upload(name, &upload).await;
        let mut xml = start("InitiateMultipartUploadResult", name);
        xml.value("UploadId", &id.map_err(failed)?);
        let answer = response::document(xml);
        Ok(match algorithm {
            None => answer,
            Some(algorithm) => answer
                .with("x-amz-checksum-algorithm", checksum::format(algorithm).name)
                .with("x-amz-checksum-type", checksum::type_name(is_composite)),
        })
    }

    /// Stores a part: the request's body, or bytes of another object.
    pub(super) async fn put_part(
        &mut self,
        name: &ObjectName,
        id: UploadId,
        number: u16,
        from: Option<&CopySource>,
    ) -> Outcome {
        let objects = self.objects();
        let upload = objects.upload(name, id).await.map_err(failed)?;
        let algorithm = upload.algorithm.or(self.payload.algorithm);
        let uploaded = match from {
            Some(from) => self.copy_range(from, name.bucket(), algorithm).await?,
            None => self.store_body(name.bucket(), algorithm, true).await?,
        };
        self.check_write(name.bucket())?;
        let attributes = self.attributes(&uploaded, algorithm, Metadata::new());
        let (etag, sum) = (part_etag(&attributes.md5), attributes.checksum.clone());
        let stored = objects.put_part(name, (id, number), uploaded.written, attributes);
        let copies = stored.await.map_err(failed)?;
        let mut answer = StreamAnswer::empty(200);
        if from.is_some() {
            let mut xml = Writer::new("CopyPartResult");
            xml.text("LastModified", &date::extended(self.time_ms));
            xml.text("ETag", &etag);
            add_checksum(&mut xml, sum.as_ref(), None);
            answer = response::document(xml);
        } else {
            answer.headers.set("etag", etag);
            set_checksum(&mut answer, sum.as_ref(), None);
        }
        Ok(self
            .with_source_version(answer)
            .with(COPIES, copies.to_string()))
    }

    pub(super) async fn complete(
        &self,
        name: &ObjectName,
        request: CompleteRequest,
        document: &[u8],
    ) -> Outcome {
        let chosen = document::chosen_parts(document)?;
        let listed: Vec<_> = chosen.iter().map(|part| (part.number, part.md5)).collect();
        let md5s: Vec<u8> = chosen.iter().flat_map(|part| part.md5).collect();
        let md5 = Sums::of(&md5s, &[]).md5;
        let objects = self.objects();
        let completion = objects.prepare_completion(name, request.id, &listed).await;
        let assembly = match completion.map_err(failed)? {
            Completion::Ready(assembly) => assembly,
            Completion::Done(object) if object.md5 == md5 => {
                return Ok(self.completed(name, &object));
            }
            Completion::Done(_) => return Err(failed(ObjectError::NoSuchUpload)),
        };
        check_parts(&assembly, &chosen, request.size)?;
        let sum = object_checksum(
            &assembly,
            self.payload.checksum.as_ref(),
            request.is_composite,
        )?;
        let wanted = condition(request.condition);
        let committed = objects.complete(name, assembly, (md5, sum), &wanted);
        let committed = committed.await.map_err(failed)?;
        self.service.note_upload(&self.access_key, name);
        self.notify_written(name, &committed).await;
        let answer = self.completed(name, &committed.object);
        Ok(self.acknowledge(answer, name, &committed).await)
    }

    pub(super) async fn abort(&self, name: &ObjectName, id: UploadId) -> Outcome {
        self.objects().abort(name, id).await.map_err(failed)?;
        Ok(StreamAnswer::empty(204))
    }

    pub(super) async fn list_parts(
        &self,
        name: &ObjectName,
        id: UploadId,
        after: usize,
        limit: usize,
    ) -> Outcome {
        let objects = self.objects();
        // The upload is read last, so that the list is never that of a half-removed upload.
        let mut parts = objects.parts(id).await.map_err(failed)?;
        let upload = objects.upload(name, id).await.map_err(failed)?;
        parts.retain(|(number, _)| usize::from(*number) > after);
        let mut xml = start("ListPartsResult", name);
        add_upload(&mut xml, id, &upload);
        xml.value("PartNumberMarker", &after);
        xml.value("MaxParts", &limit);
        xml.value("IsTruncated", &(limit > 0 && parts.len() > limit));
        parts.truncate(limit);
        let last = parts
            .last()
            .map_or(after, |(number, _)| usize::from(*number));
        xml.value("NextPartNumberMarker", &last);
        for (number, part) in &parts {
            xml.open("Part", "");
            xml.value("PartNumber", number);
            xml.text("LastModified", &date::extended(part.time_ms));
            xml.text("ETag", &part_etag(&part.md5));
            xml.value("Size", &part.part.size);
            add_checksum(&mut xml, part.checksum.as_ref(), None);
            xml.close();
        }
        Ok(response::document(xml))
    }

    async fn copy_range(
        &self,
        from: &CopySource,
        bucket: &BucketName,
        algorithm: Option<ChecksumAlgorithm>,
    ) -> Result<Uploaded, Error> {
        let object = self.source(from).await?.object;
        let first = object
            .header(LEFT_OUT_FIELD)
            .and_then(|it| BucketName::new(it).ok());
        for origin in first.iter().chain([from.name.bucket()]) {
            let follows = self.service.follow_left_out(origin, bucket);
            if follows.await.map_err(failed)? {
                let message = "the source is left out of the off-site copy, and a file that is \
                               copied in parts cannot stay so; copy it with `roundel cp`, or in \
                               one request";
                return Err(Error::new(Code::InvalidRequest, message));
            }
        }
        let size = object.size();
        let range = from.range.clone().unwrap_or(0..size);
        if range.end > size {
            let message = format!("the source has only {size} bytes; copy a range within it");
            return Err(Error::new(Code::InvalidRange, message));
        }
        let source = (&from.name, &object);
        self.store_copy(source, range, bucket, algorithm, true)
            .await
    }

    fn completed(&self, name: &ObjectName, object: &Object) -> StreamAnswer {
        let mut xml = start("CompleteMultipartUploadResult", name);
        let scheme = if self.request.head.secure { "s" } else { "" };
        let host = self.head.field("host").unwrap_or_default();
        let path = match self.host_bucket {
            Some(_) => form::encode(name.key()),
            None => form::encode(&name.to_string()),
        };
        xml.text("Location", &format!("http{scheme}://{host}/{path}"));
        xml.text("ETag", &quoted_etag(&object.etag()));
        let parts = object.content.parts().len();
        add_checksum(&mut xml, object.checksum.as_ref(), Some(parts));
        response::document(xml)
    }
}

/// Starts a document about an upload.
fn start(root: &'static str, name: &ObjectName) -> Writer {
    let mut xml = Writer::new(root);
    xml.text("Bucket", name.bucket().as_str());
    xml.text_if_legal("Key", name.key());
    xml
}

fn part_etag(md5: &[u8; 16]) -> String {
    quoted_etag(&hex::encode(md5))
}

/// Compares the checksums of the parts, and their total size, with what the client expects.
fn check_parts(assembly: &Assembly, chosen: &[ChosenPart], size: Option<u64>) -> Result<(), Error> {
    for (chosen, stored) in chosen.iter().zip(&assembly.parts) {
        if chosen.checksum.is_some() && chosen.checksum != stored.checksum {
            let number = chosen.number;
            let message = format!("part {number} has another checksum, or none; upload it again");
            return Err(Error::new(Code::InvalidPart, message));
        }
    }
    let total: u64 = assembly.parts.iter().map(|it| it.part.size).sum();
    match size.is_none_or(|size| size == total) {
        true => Ok(()),
        false => Err(mismatch(Code::InvalidRequest, "x-amz-mp-object-size")),
    }
}

/// Computes the checksum of the object, and compares it with the one that was `sent`. The
/// algorithm and type are those of the upload, or else those of the request that completes it.
fn object_checksum(
    assembly: &Assembly,
    sent: Option<&Checksum>,
    sent_as_composite: Option<bool>,
) -> Result<Option<Checksum>, Error> {
    use ChecksumAlgorithm::{Sha1, Sha256};
    let (algorithm, is_composite) = match (assembly.upload.algorithm, sent) {
        (Some(algorithm), _) => (algorithm, assembly.upload.is_composite),
        (None, Some(sent)) => {
            let is_hash = matches!(sent.algorithm, Sha1 | Sha256);
            let is_composite = sent_as_composite.unwrap_or(sent.is_composite || is_hash);
            (sent.algorithm, is_composite)
        }
        (None, None) => return Ok(None),
    };
    let digest = joined_digest(assembly, algorithm, is_composite).ok_or_else(|| {
        let message = "this checksum cannot be computed from those of the parts; name its \
                       algorithm when the upload begins";
        Error::new(Code::InvalidRequest, message)
    })?;
    if sent_as_composite.is_some_and(|sent| sent != is_composite) {
        return Err(mismatch(Code::BadDigest, "x-amz-checksum-type"));
    }
    match sent {
        Some(sent) if sent.algorithm != algorithm || sent.digest != digest => {
            let field = checksum::format(sent.algorithm).field;
            Err(mismatch(Code::BadDigest, field))
        }
        _ => Ok(Some(Checksum {
            algorithm,
            digest,
            is_composite,
        })),
    }
}

fn joined_digest(
    assembly: &Assembly,
    algorithm: ChecksumAlgorithm,
    is_composite: bool,
) -> Option<Vec<u8>> {
    let mut parts: Vec<(&[u8], u64)> = Vec::new();
    for part in &assembly.parts {
        let sum = (part.checksum.as_ref()).filter(|sum| sum.algorithm == algorithm)?;
        parts.push((&sum.digest, part.part.size));
    }
    if !is_composite {
        return checksum::combine(algorithm, &parts);
    }
    let digests: Vec<u8> = parts
        .iter()
        .flat_map(|(digest, _)| *digest)
        .copied()
        .collect();
    let sums = Sums::of(&digests, &[algorithm]);
    Some(sums.get(algorithm)?.digest.clone())
}
