//! GET, PUT and MKCOL.

use roundel_base::access::Scope;
use roundel_base::mtime;
use roundel_base::object::{BucketName, Object, ObjectName};
use roundel_proto::object::folder::{Resource, marker_of};
use roundel_proto::object::{Attributes, Condition};
use roundel_service::file::path::unless_offline;
use roundel_service::file::{
    FileError, UploadPlan, Uploaded, compared_ms, has_condition, write_condition,
};
use roundel_service::http::file::{FILE_BYTES_MAX, Rejection, expected_md5};
use roundel_service::stream::StreamAnswer;
use roundel_wire::conditional::format_date;

use super::call::{DavCall, MISSING, Outcome, refused};
use super::lock::Write;
use super::property::STORED;

impl DavCall {
    pub(super) async fn get(&self) -> Outcome {
        if self.place.key.is_empty() {
            return Box::pin(self.index()).await;
        }
        let name = self.name(&self.place, Scope::Read)?;
        let Some((mut object, written_ms)) = self
            .objects
            .current(&name)
            .await?
            .and_then(|version| Some((version.entry.object?, version.id.time_ms())))
        else {
            return match self.objects.folder(name.bucket(), name.key()).await? {
                Some(_) => Box::pin(self.index()).await,
                None => refused(404, MISSING),
            };
        };
        let shown_ms = object.modified_ms();
        object.time_ms = compared_ms(
            &self.request,
            validator_ms(&object),
            written_ms.max(object.time_ms),
        );
        let answer = self
            .service
            .answer_object(&self.request, &name, &object, None);
        let answer = answer.await?.with("last-modified", format_date(shown_ms));
        let mut answer = self.service.restrict_reuse(answer, name.bucket());
        // A file manager reads a film only as fast as it is played.
        answer.may_pause |= self.access_key.is_some();
        Ok(answer)
    }

    pub(super) async fn put(&mut self) -> Outcome {
        let name = self.name(&self.place, Scope::Write)?;
        if self.request.header("content-range").is_some() {
            return refused(400, "a file is written as a whole; leave out Content-Range");
        }
        let md5 = expected_md5(&self.request)?;
        let old = self.old_file(&name).await?;
        if self.request.may_be_login_probe && old.as_ref().is_some_and(|file| file.size() > 0) {
            return refused(401, roundel_service::http::login_probe::REFUSAL);
        }
        let condition = self.condition(old.clone().map(Resource::File).as_ref())?;
        let write = [(
            &name,
            if old.is_some() {
                Write::Change
            } else {
                Write::Create
            },
        )];
        self.check_locks(&write).await?;
        let started = self.service.now().time;
        let uploaded = self.store(name.bucket()).await?;
        if md5.is_some_and(|md5| md5 != uploaded.sums.md5) {
            return refused(400, "the body does not match Content-MD5; send it again");
        }
        // The key may have been removed meanwhile, or another client may have taken a lock.
        self.check(name.bucket(), Scope::Write)?;
        if self.service.now().time.since(started).as_secs() > 0 {
            self.check_holder(&write).await?;
            // The client's own lock may have ended, and another client may have written since.
            if self.request.header("if").is_some()
                && self.old_file(&name).await?.map(|file| file.md5)
                    != old.as_ref().map(|file| file.md5)
            {
                self.check_locks(&write).await?;
            }
        }
        let date = self.request.header("x-oc-mtime").and_then(mtime::parse);
        let properties = old
            .as_ref()
            .and_then(|object| object.header(STORED))
            .map(str::to_owned);
        let fields = [
            (mtime::FIELD, date.map(mtime::format)),
            (STORED, properties),
        ];
        let attributes = Attributes {
            time_ms: self.service.write_time_ms().await,
            md5: uploaded.sums.md5,
            metadata: fields
                .into_iter()
                .filter_map(|(name, value)| Some((name.to_owned(), value?)))
                .collect(),
            checksum: None,
        };
        let put = self
            .objects
            .put(&name, uploaded.written, attributes, &condition)
            .await?;
        let key = self.access_key.as_deref();
        key.inspect(|it| self.service.note_upload(it, &name));
        self.service
            .notify_object(&name, Some(&put.object), put.version)
            .await;
        let answer = StreamAnswer::empty(if old.is_some() { 204 } else { 201 });
        let answer = answer.with("etag", format!("\"{}\"", put.object.etag()));
        Ok(date
            .into_iter()
            .fold(answer, |answer, _| answer.with("x-oc-mtime", "accepted")))
    }

    /// Returns the file that an upload replaces, if it is known, after checking that it may.
    async fn old_file(&self, name: &ObjectName) -> Result<Option<Object>, Rejection> {
        match unless_offline(self.objects.resource(name).await.map(Some), None)? {
            Some(Some(Resource::Folder(_))) => {
                refused(405, "a folder has this name; choose another one")
            }
            Some(Some(Resource::File(old))) => Ok(Some(old)),
            Some(None) => self.check_parent(name).await.map(|()| None),
            None if has_condition(&self.request.headers) => Ok(self
                .objects
                .current(name)
                .await?
                .and_then(|version| version.entry.object)),
            None => Ok(None),
        }
    }

    /// Evaluates the preconditions of a write or a PROPFIND. A folder has no entity tag.
    pub(super) fn condition(&self, target: Option<&Resource>) -> Result<Condition, Rejection> {
        let current = target.map(|resource| match resource {
            Resource::File(file) => (
                file.etag(),
                compared_ms(&self.request, validator_ms(file), file.time_ms),
            ),
            Resource::Folder(marker) => ("/".into(), marker.as_ref().map_or(0, validator_ms)),
        });
        Ok(write_condition(&self.request.headers, current)?)
    }

    /// Stores the body. Finder sends it in chunks, and its length in a field of its own.
    async fn store(&mut self, bucket: &BucketName) -> Result<Uploaded, Rejection> {
        let expected = self.request.header("x-expected-entity-length");
        let plan = UploadPlan {
            bucket,
            length: self
                .request
                .length
                .or(expected.and_then(|it| it.parse().ok())),
            bytes_max: FILE_BYTES_MAX,
            algorithms: &[],
            is_part: false,
        };
        let (mut upload, mut bytes) = (self.service.begin_upload(&self.request, plan).await?, 0);
        while let Some(piece) = self.request.next_piece().await.map_err(FileError::from)? {
            upload.write(&piece).await?;
            bytes += piece.len() as u64;
        }
        match plan.length.is_none_or(|length| length == bytes) {
            true => Ok(upload.finish().await?),
            false => refused(
                400,
                "the body is shorter than declared; send the file again",
            ),
        }
    }

    pub(super) async fn make_folder(&mut self) -> Outcome {
        const EXISTS: &str = "a file or folder has this name; choose another one";
        let bucket = self.bucket(&self.place, Scope::Write)?;
        if !self.document().await?.is_empty() {
            return refused(415, "MKCOL takes no body; leave it out");
        }
        let time_ms = self.service.write_time_ms().await;
        if self.place.key.is_empty() {
            return match self.objects.create_bucket(&bucket, time_ms).await? {
                true => Ok(StreamAnswer::empty(201)),
                false => refused(405, EXISTS),
            };
        }
        let name = ObjectName::new(bucket, &self.place.key)?;
        let Some(marker) = marker_of(&name) else {
            return refused(400, "this name is too long for a folder; shorten it");
        };
        if unless_offline(self.objects.resource(&name).await, None)?.is_some() {
            return refused(405, EXISTS);
        }
        self.check_parent(&name).await?;
        self.condition(None)?;
        self.check_locks(&[(&name, Write::Create)]).await?;
        self.objects
            .put_empty(&marker, time_ms, &Condition::None)
            .await?;
        self.service.histories().note_write(name.bucket());
        Ok(StreamAnswer::empty(201))
    }
}

/// Returns a file's date for a condition, which cannot name one before 1970.
fn validator_ms(object: &Object) -> u64 {
    object.modified_ms().max(0) as u64
}
