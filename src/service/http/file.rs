//! Files as HTTP resources: `PUT`, `GET`, `HEAD` and `DELETE /files/BUCKET/KEY`.
//!
//! The key is percent-decoded once and never normalised. `/files/BUCKET?key=KEY` is equivalent, for
//! keys that a client would normalise. Writing needs the scope write. So does reading, unless the
//! bucket is public or the request has a share link. Rights are checked first, so that a refusal
//! does not reveal whether a file exists. `?version=ID` and `?as_of=TIME` read from the bucket's
//! history, which always needs the scope write.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use roundel_base::access::Caller;
use roundel_base::object::{BucketName, NameError, Object, ObjectName};
use roundel_proto::object::history::Selector;
use roundel_proto::object::{Attributes, Committed, Condition, ObjectError};
use roundel_wire::conditional::format_date;
use roundel_wire::form::{self, FormError};
use roundel_wire::jsonrpc::Code;

use super::proxy::is_outsider;
use crate::call::Denial;
use crate::file::zip::Recipient;
use crate::file::{Archive, Fallback, FileError, UploadPlan, Uploaded};
use crate::file::{compared_ms, has_condition, parse_version, stored_headers, write_condition};
use crate::quota::has_credentials;
use crate::stream::{AnswerBody, StreamAnswer, StreamRequest};
use crate::{Failure, Service};

/// The methods of files and chunks.
pub(super) const METHODS: &str = "GET, HEAD, PUT, DELETE";
/// The largest file, as in S3. The record of a file does not grow with its size.
pub const FILE_BYTES_MAX: u64 = 5 << 40;
/// A longer list of part sizes would exceed the header limit of common proxies.
const PART_RUNS_MAX: usize = 200;
/// The names in the parameter `only` of an archive.
const CHOSEN_MAX: usize = 100;
const INVALID_ARCHIVE: &str = "the query is invalid; give zip=FOLDER/, and optionally system=, \
    zone=, and only= with a JSON array of up to 100 names";
const SHARE_NEEDS_TIME: &str = "the ring does not know the time, so it cannot tell whether this \
    link has expired; try again once its router is connected to the internet";
const INVALID_SHARE: &str = "this link has expired or was ended, or its file has changed or is not \
    available; ask for a new link";

/// The reason why a request for a file or a chunk fails.
pub enum Rejection {
    /// The request is refused with this status and reason.
    Refused(u16, String),
    /// The transfer failed.
    Failed(FileError),
}

impl Rejection {
    pub fn bad(reason: impl Into<String>) -> Self {
        Rejection::Refused(400, reason.into())
    }
}

impl From<FileError> for Rejection {
    fn from(error: FileError) -> Self {
        Rejection::Failed(error)
    }
}

impl From<ObjectError> for Rejection {
    fn from(error: ObjectError) -> Self {
        Rejection::Failed(error.into())
    }
}

impl From<Denial> for Rejection {
    fn from(denial: Denial) -> Self {
        Rejection::Refused(401, denial.to_string())
    }
}

impl From<NameError> for Rejection {
    fn from(error: NameError) -> Self {
        Rejection::bad(error.to_string())
    }
}

impl From<FormError> for Rejection {
    fn from(error: FormError) -> Self {
        Rejection::bad(error.to_string())
    }
}

/// A file, and the parameters of the query that are not part of its name.
struct Target {
    name: ObjectName,
    is_download: bool,
    /// The parameter that names a version or a time, and its value.
    earlier: Option<(String, String)>,
    is_partial: bool,
    /// The first other parameter. It belongs to a share link, or is a mistake.
    other: Option<String>,
}

impl Target {
    fn parse(path: &str, query: &str) -> Result<Self, Rejection> {
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        let (mut key, mut is_download, mut other) = (form::decode(key)?, false, None);
        let (mut earlier, mut is_partial) = (None, false);
        for (name, value) in form::parameters(query)? {
            match name.as_str() {
                "version" | "as_of" if earlier.is_none() => earlier = Some((name, value)),
                "version" | "as_of" => return Err(Rejection::bad("give one 'version' or 'as_of'")),
                "partial" => (is_partial, other) = (true, other.or(Some(name))),
                "key" if key.is_empty() => key = value,
                "key" => return Err(Rejection::bad("the file is named twice; leave out 'key'")),
                "download" => is_download = true,
                _ => other = other.or(Some(name)),
            }
        }
        if key.is_empty() {
            let reason = "the path names no file; use /files/BUCKET/KEY, or list with `roundel ls`";
            return Err(Rejection::bad(reason));
        }
        Ok(Target {
            name: ObjectName::new(BucketName::new(&form::decode(bucket)?)?, &key)?,
            is_download,
            earlier,
            is_partial,
            other,
        })
    }
}

impl Service {
    /// Handles a request for `path`, the part of the path after `/files/`.
    pub(super) async fn handle_file(
        &self,
        request: &mut StreamRequest,
        path: &str,
        caller: Caller,
    ) -> Result<StreamAnswer, Rejection> {
        let query = request.path_and_query().1;
        if request.head.method == "GET" && !path.contains('/') && query.starts_with("zip") {
            return Box::pin(self.get_archive(request, path, caller)).await;
        }
        let target = Target::parse(path, request.path_and_query().1)?;
        let is_put = match request.head.method.as_str() {
            "GET" | "HEAD" => return self.get_file(request, &target, caller).await,
            "PUT" => true,
            "DELETE" => false,
            _ => return Ok(self.not_allowed(METHODS).into()),
        };
        self.admit_writer(request, target.name.bucket(), caller)
            .await?;
        self.check_writer(request.head.from.ip(), target.name.bucket())?;
        if let Some(other) = target.other.or(target.earlier.map(|it| it.0)) {
            return Err(Rejection::bad(format!(
                "this request has no parameter '{other:.64}'; write a '?' in a name as %3F"
            )));
        }
        if !is_put {
            return self.delete_file(request, &target.name).await;
        }
        let plan = UploadPlan {
            bucket: target.name.bucket(),
            length: request.length,
            bytes_max: FILE_BYTES_MAX,
            algorithms: &[],
            is_part: false,
        };
        let put = self.put_file(request, &target.name, plan, &|_, _| Ok(()));
        Ok(written(201, &put.await?))
    }

    /// Answers `GET /files/BUCKET?zip=FOLDER/&only=["NAME",…]&system=SYSTEM&zone=ZONE`.
    async fn get_archive(
        &self,
        request: &StreamRequest,
        bucket: &str,
        caller: Caller,
    ) -> Result<StreamAnswer, Rejection> {
        let bucket = BucketName::new(&form::decode(bucket)?)?;
        self.check_reader(request, &bucket, caller)?;
        let (mut prefix, mut only) = (String::new(), vec![String::new()]);
        let (mut system, mut zone) = (None, None);
        for (name, value) in form::parameters(request.path_and_query().1)? {
            match (name.as_str(), serde_json::from_str::<Vec<String>>(&value)) {
                ("zip", _) if value.is_empty() || value.ends_with('/') => prefix = value,
                ("zip", _) => prefix = value + "/",
                ("only", Ok(names)) if names.len() <= CHOSEN_MAX => only = names,
                ("system", _) => system = Some(value),
                ("zone", _) => zone = Some(value),
                _ => return Err(Rejection::bad(INVALID_ARCHIVE)),
            }
        }
        let recipient = Recipient::of(self, request, system.as_deref(), zone.as_deref());
        let recipient = recipient.map_err(|error| Rejection::bad(error.to_string()))?;
        self.admit(request, has_credentials(caller)).await?;
        let folder = prefix.rsplit('/').find(|it| !it.is_empty());
        let answer = Recipient::answer(folder.unwrap_or(bucket.as_str()));
        let mut answer = self.restrict_reuse(answer, &bucket);
        let archive = Archive::open(self, request, bucket, prefix, &only, recipient);
        let Some(archive) = archive.await? else {
            let reason = "these are too many files for one archive; use `roundel cp -r`";
            return Err(Rejection::Refused(413, reason.into()));
        };
        answer.body = AnswerBody::Pieces(Box::new(archive));
        Ok(answer)
    }

    /// Checks that the caller may write to a bucket, and admits the request.
    pub(super) async fn admit_writer(
        &self,
        request: &StreamRequest,
        bucket: &BucketName,
        caller: Caller,
    ) -> Result<(), Rejection> {
        self.check_privacy(caller, request.is_confidential())?;
        self.check_files(caller)?;
        self.check_bucket_reach(caller, bucket)?;
        Ok(self.admit(request, has_credentials(caller)).await?)
    }

    /// Checks that the caller may read a bucket without a share link.
    pub(super) fn check_reader(
        &self,
        request: &StreamRequest,
        bucket: &BucketName,
        caller: Caller,
    ) -> Result<(), Denial> {
        if is_outsider(&request.head, caller) {
            return Err(Denial::NeedsCredentials);
        } else if self.is_public_for(request, bucket) {
            return Ok(());
        }
        self.check_privacy(caller, request.is_confidential())?;
        self.may_read_bucket(caller, bucket)
    }

    async fn get_file(
        &self,
        request: &StreamRequest,
        target: &Target,
        caller: Caller,
    ) -> Result<StreamAnswer, Rejection> {
        let name = &target.name;
        if target.earlier.is_some() {
            self.check_privacy(caller, request.is_confidential())?;
            self.histories().check_reader(caller, name.bucket())?;
        }
        let needs_share = match self.check_reader(request, name.bucket(), caller) {
            Ok(()) => false,
            Err(denial) if target.other.is_none() => return Err(denial.into()),
            Err(_) if self.is_private() && !request.is_confidential() => {
                return Err(Denial::NeedsTls.into());
            }
            Err(_) => true,
        };
        self.admit(request, has_credentials(caller)).await?;
        let version = match &target.earlier {
            Some(earlier) => Some(Box::pin(self.select_version(target, earlier)).await?),
            None => None,
        };
        let file = self
            .objects_with(Fallback::for_read(version.is_some()))
            .get_written(name, version)
            .await;
        let is_shared = |it| self.check_share(name, it, request);
        if needs_share && !file.as_ref().is_ok_and(is_shared) {
            return Err(Rejection::Refused(401, INVALID_SHARE.to_owned()));
        } else if needs_share && self.lacks_time_for_share(request) {
            self.health().note_missing_time();
            return Err(Rejection::Refused(401, SHARE_NEEDS_TIME.to_owned()));
        } else if needs_share && super::proxy::is_forwarded(request.head.from.ip()) {
            // A page of links must not use up the connections on which a proxy's clients log in.
            request.account.carrier.authenticate();
        }
        let (mut object, written_ms) = file?;
        let shown_ms = object.time_ms;
        object.time_ms = compared_ms(request, shown_ms, written_ms);
        let answer = self.answer_object(request, name, &object, None).await?;
        let mut answer = answer.with("last-modified", format_date(shown_ms));
        if let Some(sizes) = part_sizes(&object) {
            answer.headers.set("x-roundel-parts", sizes);
        }
        if target.is_download {
            let file = name.key().trim_end_matches('/').rsplit('/').next();
            let file = form::encode(file.unwrap_or_default());
            let disposition = format!("attachment; filename*=UTF-8''{file}");
            answer.headers.set("content-disposition", disposition);
        }
        Ok(match needs_share {
            _ if version.is_some() => keep_private(answer),
            true => answer.with("cache-control", "private, no-cache"),
            false => self.restrict_reuse(answer, name.bucket()),
        })
    }

    async fn select_version(
        &self,
        target: &Target,
        (name, value): &(String, String),
    ) -> Result<Selector, Rejection> {
        if name == "version" {
            return parse_version(value).map_err(Rejection::bad);
        }
        let time_ms = self
            .histories()
            .parse_time(value)
            .await
            .map_err(Rejection::bad)?;
        let objects = self.objects_with(Fallback::for_read(true));
        let time = objects.moment(target.name.bucket(), time_ms, target.is_partial);
        Ok(Selector::AsOf(time.await?))
    }

    /// Keeps other sites from embedding a private file, and caches from serving it unchecked.
    pub fn restrict_reuse(&self, answer: StreamAnswer, bucket: &BucketName) -> StreamAnswer {
        match self.is_bucket_public(bucket) {
            true if answer.headers.get("cache-control").is_some() => answer,
            true => answer.with("cache-control", "no-cache"),
            false => keep_private(answer),
        }
    }

    /// Stores the request's body as a file, and creates its bucket if that is missing. `finish`
    /// checks the content, and may change the attributes, before anything becomes visible.
    pub(super) async fn put_file(
        &self,
        request: &mut StreamRequest,
        name: &ObjectName,
        plan: UploadPlan<'_>,
        finish: &(dyn Fn(&Uploaded, &mut Attributes) -> Result<(), Rejection> + Sync),
    ) -> Result<Committed, Rejection> {
        if request.header("content-range").is_some() {
            let reason = "a file is written as a whole; leave out Content-Range";
            return Err(Rejection::bad(reason));
        }
        let (objects, generation) = (self.objects().by(request.author.clone()), self.generation());
        let expected_md5 = expected_md5(request)?;
        let mut metadata = stored_headers(&request.headers)?;
        // curl sends this type with --data-binary, whatever the data is.
        metadata.retain(|it| it.0 != "content-type" || it.1 != "application/x-www-form-urlencoded");
        let mut condition = Condition::None;
        if request.may_be_login_probe {
            let current = objects.current(name).await?.and_then(|it| it.entry.object);
            if current.is_some_and(|file| file.size() > 0) {
                return Err(Rejection::Refused(401, super::login_probe::REFUSAL.into()));
            }
        }
        if has_condition(&request.headers) {
            let current = objects.current(name).await?.and_then(|it| it.entry.object);
            condition =
                write_condition(&request.headers, current.map(|it| (it.etag(), it.time_ms)))?;
        }
        let has_bucket = objects.check_bucket(name.bucket()).await.is_ok();
        if !has_bucket {
            objects.prepare_bucket().await?;
        }
        let uploaded = self.store_body(request, plan).await?;
        if expected_md5.is_some_and(|md5| md5 != uploaded.sums.md5) {
            let reason = "the body does not match Content-MD5; send it again";
            return Err(Rejection::bad(reason));
        }
        let mut attributes = Attributes {
            time_ms: self.write_time_ms().await,
            md5: uploaded.sums.md5,
            metadata,
            checksum: None,
        };
        finish(&uploaded, &mut attributes)?;
        let is_valid = self.check_generation(generation);
        is_valid.map_err(|failure| Rejection::Refused(401, failure.reason()))?;
        if !has_bucket {
            let created = objects.create_bucket(name.bucket(), attributes.time_ms);
            created.await?;
        }
        let put = objects.put(name, uploaded.written, attributes, &condition);
        let committed = put.await?;
        let object = Some(&committed.object);
        self.notify_object(name, object, committed.version).await;
        Ok(committed)
    }

    pub(super) async fn delete_file(
        &self,
        request: &StreamRequest,
        name: &ObjectName,
    ) -> Result<StreamAnswer, Rejection> {
        let objects = match request.headers.get("x-roundel-moved") {
            Some(_) => self.objects().with_local_claims(),
            None => self.objects(),
        };
        let current = objects.get(name).await?;
        let condition = write_condition(&request.headers, Some((current.etag(), current.time_ms)))?;
        if let Some(version) = objects
            .by(request.author.clone())
            .delete(name, &condition)
            .await?
        {
            self.notify_object(name, None, version).await;
        }
        Ok(StreamAnswer::empty(204))
    }

    /// Encodes a rejection as a JSON-RPC error.
    pub(super) fn reject(&self, rejection: Rejection) -> StreamAnswer {
        let error = match rejection {
            Rejection::Refused(status, reason) => return self.refuse_with(status, &reason).into(),
            Rejection::Failed(error) => error,
        };
        let status = error.status();
        let code = match status {
            404 => Code::NotFound,
            409 | 412 => Code::Unmet,
            413 | 507 => Code::TooLarge,
            500 => Code::InternalError,
            503 => Code::Unavailable,
            _ => Code::InvalidRequest,
        };
        let failure = match &error {
            FileError::Object(ObjectError::Ring(error)) => error.clone().into(),
            error => Failure::new(code, error.to_string()),
        };
        let answer = StreamAnswer {
            status,
            ..self.fail(failure).into()
        };
        match error {
            FileError::Range(size) => answer.with("content-range", format!("bytes */{size}")),
            _ if status == 503 => answer.with("retry-after", "1"),
            _ => answer,
        }
    }
}

fn keep_private(answer: StreamAnswer) -> StreamAnswer {
    answer
        .with("cache-control", "private, no-cache")
        .with("cross-origin-resource-policy", "same-origin")
}

/// Lists the parts of a multipart upload as `SIZE*COUNT,…`, from which a client computes the ETag.
fn part_sizes(object: &Object) -> Option<String> {
    object.upload?;
    let runs = object.content.parts().chunk_by(|a, b| a.size == b.size);
    let runs = Vec::from_iter(runs.map(|run| format!("{}*{}", run[0].size, run.len())));
    (runs.len() <= PART_RUNS_MAX).then(|| runs.join(","))
}

/// Returns the response to a write.
pub(super) fn written(status: u16, committed: &Committed) -> StreamAnswer {
    let (etag, size) = (committed.object.etag(), committed.object.size());
    let copies = committed.copies;
    let body = format!("{{\"etag\":\"{etag}\",\"size\":{size},\"copies\":{copies}}}\n");
    StreamAnswer::new(status, "application/json", body)
        .with("etag", format!("\"{etag}\""))
        .with("x-roundel-copies", copies.to_string())
}

pub fn expected_md5(request: &StreamRequest) -> Result<Option<[u8; 16]>, Rejection> {
    let parse = |text: &str| {
        let md5 = STANDARD.decode(text).ok().and_then(|it| it.try_into().ok());
        md5.ok_or_else(|| Rejection::bad("Content-MD5 is invalid; send the 16 bytes in base64"))
    };
    request.header("content-md5").map(parse).transpose()
}
