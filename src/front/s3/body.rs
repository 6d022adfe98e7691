//! Reads the body of an S3 request: removes its framing, and verifies its length, signatures and
//! checksums. Memory does not depend on the size of the content or of its chunks.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use tokio::sync::oneshot;

use roundel_base::object::{BucketName, Checksum, ChecksumAlgorithm, Object, ObjectName};
use roundel_proto::object::ObjectError;
use roundel_security::sigv4::Chain;
use roundel_service::file::checksum::Sums;
use roundel_service::file::{FileError, UploadPlan, Uploaded};
use roundel_service::stream::{Carrier, StreamRequest};

use super::call::S3Call;
use super::error::{failed, wrong_signature};
use crate::wire::chunked::{Decoder, Piece};
use crate::wire::{Code, Error, Framing, checksum, xml};

/// The largest content of one request, as in S3: 5 GiB.
const CONTENT_BYTES_MAX: u64 = 5 << 30;
/// Signed bytes that are verified at once. The last batch of a body is verified in place.
const BATCH_BYTES: usize = 64 * 1_024;
/// The bytes that each piece counts for at least, which bounds a batch of tiny chunks.
const PIECE_BYTES_MIN: usize = 512;

/// Verifies the signatures of chunks on the runtime's thread, while the next ones arrive.
struct Verifier {
    carrier: Arc<dyn Carrier>,
    batch: Vec<Piece>,
    batch_bytes: usize,
    /// Yields the chain after the previous batch, or `None` if a signature was wrong.
    previous: oneshot::Receiver<Option<Chain>>,
}

impl Verifier {
    fn new(chain: Chain, carrier: Arc<dyn Carrier>) -> Self {
        let (done, previous) = oneshot::channel();
        let _ = done.send(Some(chain));
        Verifier {
            carrier,
            batch: Vec::new(),
            batch_bytes: 0,
            previous,
        }
    }

    async fn push(&mut self, piece: Piece) -> Result<(), Error> {
        self.batch_bytes += match &piece {
            Piece::Data(data) => data.len().max(PIECE_BYTES_MIN),
            Piece::Signature(_) => PIECE_BYTES_MIN,
        };
        self.batch.push(piece);
        if self.batch_bytes >= BATCH_BYTES {
            let chain = self.wait().await?;
            let (batch, (done, previous)) = (std::mem::take(&mut self.batch), oneshot::channel());
            (self.batch_bytes, self.previous) = (0, previous);
            let job = move || drop(done.send(verify_chunks(chain, &batch)));
            self.carrier.offload(Box::new(job));
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<Chain, Error> {
        verify_chunks(self.wait().await?, &self.batch).ok_or_else(|| wrong_signature("a chunk"))
    }

    async fn wait(&mut self) -> Result<Chain, Error> {
        let stopped = |_| Error::new(Code::ServiceUnavailable, "the board is stopping; try again");
        let chain = (&mut self.previous).await.map_err(stopped)?;
        chain.ok_or_else(|| wrong_signature("a chunk"))
    }
}

fn verify_chunks(mut chain: Chain, pieces: &[Piece]) -> Option<Chain> {
    for piece in pieces {
        match piece {
            Piece::Data(data) => chain.update(data),
            Piece::Signature(signature) => chain.verify_chunk(signature).then_some(())?,
        }
    }
    Some(chain)
}

/// The content of a body. It is not verified before [`Content::finish`].
struct Content {
    decoder: Option<Decoder>,
    verifier: Option<Verifier>,
    /// Received bytes that are not decoded yet.
    input: Bytes,
    /// The bytes that are still expected, if the length was declared.
    left: Option<u64>,
}

impl Content {
    /// Returns the next bytes, or `None` at the end.
    async fn next(&mut self, request: &mut StreamRequest) -> Result<Option<Bytes>, Error> {
        loop {
            if self.input.is_empty() {
                match request.next_piece().await.map_err(FileError::from)? {
                    Some(input) => self.input = input,
                    None => return Ok(None),
                }
            }
            let piece = match &mut self.decoder {
                Some(decoder) => decoder.next(&mut self.input)?,
                None => Some(Piece::Data(std::mem::take(&mut self.input))),
            };
            if let (Some(verifier), Some(piece)) = (&mut self.verifier, &piece) {
                verifier.push(piece.clone()).await?;
            }
            if let Some(Piece::Data(data)) = piece {
                if let Some(left) = &mut self.left {
                    *left = (left.checked_sub(data.len() as u64)).ok_or_else(wrong_length)?;
                }
                return Ok(Some(data));
            }
        }
    }

    /// Verifies the length and the signatures. Returns the checksum of the trailer.
    async fn finish(self) -> Result<Option<Checksum>, Error> {
        let trailer = self.decoder.map_or(Ok(None), |decoder| decoder.finish())?;
        if let Some(verifier) = self.verifier {
            let chain = verifier.finish().await?;
            if let Some(trailer) = &trailer {
                let signature = trailer.signature.as_deref().unwrap_or_default();
                if !chain.verify_trailer(&trailer.canonical, signature) {
                    return Err(wrong_signature("the trailer"));
                }
            }
        }
        match self.left {
            None | Some(0) => Ok(trailer.map(|trailer| trailer.checksum)),
            Some(_) => Err(wrong_length()),
        }
    }
}

impl S3Call {
    /// Reads a body that is not content. `checksum` is the one in the head, if it is the body's.
    pub(super) async fn read_document(
        &mut self,
        checksum: Option<Checksum>,
    ) -> Result<Bytes, Error> {
        if self.payload.length > Some(xml::DOCUMENT_BYTES_MAX as u64) {
            return Err(xml::too_large());
        }
        let (mut content, mut document) = (self.content(), BytesMut::new());
        // A request without a body keeps its work permit.
        while self.request.length != Some(0)
            && let Some(bytes) = content.next(&mut self.request).await?
        {
            let length = document.len() + bytes.len();
            if length > xml::DOCUMENT_BYTES_MAX {
                return Err(xml::too_large());
            }
            // The parsed form takes about as much again.
            let charged = self.service.charge_body(&self.request, 2 * length);
            charged.map_err(FileError::from)?;
            document.extend_from_slice(&bytes);
        }
        let checksum = content.finish().await?.or(checksum);
        let algorithms = self.algorithms(checksum.as_ref().map(|it| it.algorithm));
        self.verify(&Sums::of(&document, &algorithms), checksum)?;
        Ok(document.freeze())
    }

    /// Stores and verifies the body as the content of an object or a part. The result has the
    /// checksum with `algorithm`.
    pub(super) async fn store_body(
        &mut self,
        bucket: &BucketName,
        algorithm: Option<ChecksumAlgorithm>,
        is_part: bool,
    ) -> Result<Uploaded, Error> {
        let length = self.payload.length.ok_or_else(|| {
            let message = "the upload declares no length; send Content-Length, or \
                           x-amz-decoded-content-length with aws-chunked";
            Error::new(Code::MissingContentLength, message)
        })?;
        let algorithms = self.algorithms(algorithm);
        let plan = plan(bucket, length, &algorithms, is_part);
        let mut upload = self.service.begin_upload(&self.request, plan).await?;
        let mut content = self.content();
        while let Some(bytes) = content.next(&mut self.request).await? {
            upload.write(&bytes).await?;
        }
        let checksum = content.finish().await?.or(self.payload.checksum.clone());
        let uploaded = upload.finish().await?;
        self.verify(&uploaded.sums, checksum)?;
        Ok(uploaded)
    }

    /// Like [`S3Call::store_body`], for a range of another object.
    pub(super) async fn store_copy(
        &self,
        (name, object): (&ObjectName, &Object),
        range: Range<u64>,
        bucket: &BucketName,
        algorithm: Option<ChecksumAlgorithm>,
        is_part: bool,
    ) -> Result<Uploaded, Error> {
        let plan = plan(
            bucket,
            range.end - range.start,
            algorithm.as_slice(),
            is_part,
        );
        let mut upload = self.service.begin_upload(&self.request, plan).await?;
        let mut offset = range.start;
        let mut reader = self.objects().reader(object, range);
        loop {
            match reader.next(upload.window().div_ceil(2)).await {
                Ok(Some(bytes)) => {
                    offset += bytes.len() as u64;
                    upload.write(&bytes).await?;
                }
                Ok(None) => return Ok(upload.finish().await?),
                Err(error) => {
                    if error == ObjectError::BlockLost {
                        self.service.report_lost_block(name, offset).await;
                    }
                    return Err(failed(error));
                }
            }
        }
    }

    fn content(&self) -> Content {
        let (decoder, is_signed) = match self.payload.framing {
            Framing::Chunked { is_signed, trailer } => {
                (Some(Decoder::new(is_signed, trailer)), is_signed)
            }
            Framing::Unsigned | Framing::Hashed(_) => (None, false),
        };
        let carrier = &self.request.account.carrier;
        Content {
            decoder,
            verifier: is_signed.then(|| Verifier::new(self.chain.clone(), carrier.clone())),
            input: Bytes::new(),
            left: self.payload.length,
        }
    }

    /// Returns the algorithms that verify the body, and `kept`.
    fn algorithms(&self, kept: Option<ChecksumAlgorithm>) -> Vec<ChecksumAlgorithm> {
        let is_hashed = matches!(self.payload.framing, Framing::Hashed(_));
        let signed = is_hashed.then_some(ChecksumAlgorithm::Sha256);
        let all = [kept, self.payload.algorithm, signed];
        all.into_iter().flatten().collect()
    }

    fn verify(&self, sums: &Sums, sent: Option<Checksum>) -> Result<(), Error> {
        if let Framing::Hashed(signed) = &self.payload.framing {
            let sha256 = sums.get(ChecksumAlgorithm::Sha256);
            if sha256.is_none_or(|sum| hex::encode(&sum.digest) != *signed) {
                let code = Code::XAmzContentSHA256Mismatch;
                return Err(mismatch(code, "x-amz-content-sha256"));
            }
        }
        if self.payload.md5.is_some_and(|md5| md5 != sums.md5) {
            return Err(mismatch(Code::BadDigest, "Content-MD5"));
        }
        match sent {
            Some(sent) if sums.get(sent.algorithm) != Some(&sent) => {
                let field = checksum::format(sent.algorithm).field;
                Err(mismatch(Code::BadDigest, field))
            }
            _ => Ok(()),
        }
    }
}

/// Refuses content that does not match this header field.
pub(super) fn mismatch(code: Code, field: &str) -> Error {
    let message = format!("the content does not match {field}, so nothing changed; send it again");
    Error::new(code, message)
}

fn wrong_length() -> Error {
    mismatch(Code::IncompleteBody, "its declared length")
}

fn plan<'a>(
    bucket: &'a BucketName,
    length: u64,
    algorithms: &'a [ChecksumAlgorithm],
    is_part: bool,
) -> UploadPlan<'a> {
    UploadPlan {
        bucket,
        length: Some(length),
        bytes_max: CONTENT_BYTES_MAX,
        algorithms,
        is_part,
    }
}
