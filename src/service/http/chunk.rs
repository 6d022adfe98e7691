//! DeCube's content-addressed chunks: `PUT`, `GET`, `HEAD` and `DELETE /cas/chunks/HASH`.
//!
//! A chunk is a file of the bucket `cas` whose name is the SHA-256 of its content, in hex. It has
//! the rights of any other file, and stays until it is deleted.

use roundel_base::access::Caller;
use roundel_base::object::{BucketName, ChecksumAlgorithm, ObjectName};
use roundel_proto::object::{Attributes, ObjectError};

use super::file::{METHODS, Rejection, written};
use crate::Service;
use crate::file::{CHUNK_BUCKET, FileError, UploadPlan, Uploaded};
use crate::quota::has_credentials;
use crate::stream::{StreamAnswer, StreamRequest};

/// Bytes of a chunk.
const CHUNK_BYTES_MAX: u64 = 64 * 1_024 * 1_024;
/// The position of a chunk in the client's file. It is only stored.
const INDEX_FIELD: &str = "x-chunk-index";
const SIZE_FIELD: &str = "x-chunk-size";
const HASH_FIELD: &str = "x-chunk-hash";

impl Service {
    /// Handles a request for `hash`, the part of the path after `/cas/chunks/`.
    pub(super) async fn handle_chunk(
        &self,
        request: &mut StreamRequest,
        hash: &str,
        caller: Caller,
    ) -> Result<StreamAnswer, Rejection> {
        if hash.len() != 64 || !hash.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            let reason = "the path names no chunk; end it with the SHA-256 in 64 hex digits";
            return Err(Rejection::bad(reason));
        }
        let name = ObjectName::new(BucketName::new(CHUNK_BUCKET)?, &hash.to_ascii_lowercase())?;
        match request.head.method.as_str() {
            "GET" | "HEAD" => {
                self.check_reader(request, name.bucket(), caller)?;
                self.admit(request, has_credentials(caller)).await?;
                let object = self.objects().get(&name).await?;
                let answer = self.answer_object(request, &name, &object, None).await?;
                let answer = answer.with(SIZE_FIELD, object.size().to_string());
                Ok(self.restrict_reuse(answer.with(HASH_FIELD, name.key()), name.bucket()))
            }
            "PUT" => {
                self.admit_writer(request, name.bucket(), caller).await?;
                self.put_chunk(request, &name).await
            }
            "DELETE" => {
                self.admit_writer(request, name.bucket(), caller).await?;
                match self.delete_file(request, &name).await {
                    Err(Rejection::Failed(FileError::Object(
                        ObjectError::NoSuchKey | ObjectError::NoSuchBucket,
                    ))) => Ok(StreamAnswer::empty(204)),
                    other => other,
                }
            }
            _ => Ok(self.not_allowed(METHODS).into()),
        }
    }

    /// Stores a chunk. One that exists is written again, which repairs it if it is damaged.
    async fn put_chunk(
        &self,
        request: &mut StreamRequest,
        name: &ObjectName,
    ) -> Result<StreamAnswer, Rejection> {
        let length = declared_length(request, name.key())?;
        let index = request
            .header(INDEX_FIELD)
            .map(str::parse::<u64>)
            .transpose();
        let index = index.map_err(|_| Rejection::bad("X-Chunk-Index is invalid; send a number"))?;
        let existed = self.objects().get(name).await.is_ok();
        let plan = UploadPlan {
            bucket: name.bucket(),
            length: Some(length),
            bytes_max: CHUNK_BYTES_MAX,
            algorithms: &[ChecksumAlgorithm::Sha256],
            is_part: false,
        };
        let finish = |uploaded: &Uploaded, attributes: &mut Attributes| {
            let sum = uploaded.sums.get(ChecksumAlgorithm::Sha256);
            let hash = sum.map(|it| hex::encode(&it.digest)).unwrap_or_default();
            if hash != name.key() {
                return Err(Rejection::bad(format!(
                    "the body's SHA-256 is {hash}, not the one in the path; send it again"
                )));
            }
            attributes.checksum = sum.cloned();
            let index = index.map(|index| (INDEX_FIELD.to_owned(), index.to_string()));
            attributes.metadata.extend(index);
            Ok(())
        };
        let committed = self.put_file(request, name, plan, &finish).await?;
        let status = if existed { 200 } else { 201 };
        Ok(written(status, &committed).with(HASH_FIELD, name.key()))
    }
}

/// Returns the length of a chunk, after comparing the header fields that repeat it or its hash.
fn declared_length(request: &StreamRequest, hash: &str) -> Result<u64, Rejection> {
    let Some(length) = request.header("content-length").and(request.length) else {
        let reason = "the length of the chunk is missing; send Content-Length";
        return Err(Rejection::Refused(411, reason.to_owned()));
    };
    if length > CHUNK_BYTES_MAX {
        return Err(FileError::TooLarge(CHUNK_BYTES_MAX).into());
    }
    if (request.header(SIZE_FIELD)).is_some_and(|size| size.parse() != Ok(length)) {
        return Err(Rejection::bad(format!(
            "X-Chunk-Size differs from the body's {length} bytes; correct it or leave it out"
        )));
    }
    if (request.header(HASH_FIELD)).is_some_and(|other| !other.eq_ignore_ascii_case(hash)) {
        let reason = "X-Chunk-Hash differs from the hash in the path; correct it or leave it out";
        return Err(Rejection::bad(reason));
    }
    Ok(length)
}
