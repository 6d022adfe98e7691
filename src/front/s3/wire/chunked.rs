//! A streaming decoder of the `aws-chunked` content encoding, with signatures and a trailer.
//!
//! The decoder expects a *header* line with a size, that much *data*, and a *separator*; then the
//! next header. A chunk of size 0 is followed by the *trailer*, which runs to the end of the body.
//! Data is passed on as it arrives, so memory does not depend on the size of a chunk. A signature
//! is reported after the data that it covers, which must stay invisible until it is verified.
//!
//! Source: the S3 API Reference, "Transferring Payload in Multiple Chunks" and "Including Trailing
//! Headers".

use bytes::{Buf, Bytes};

use roundel_base::object::{Checksum, ChecksumAlgorithm};

use super::checksum;
use super::error::{Code, Error};

/// Bytes of a chunk's header, or of the whole trailer. Valid ones have fewer than 200.
const TEXT_BYTES_MAX: usize = 512;

/// A piece of a decoded body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Content; never empty.
    Data(Bytes),
    /// The signature of the content since the previous signature, as it was sent.
    Signature(String),
}

/// The checksum that follows the content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trailer {
    /// The checksum.
    pub checksum: Checksum,
    /// The text that the signature covers.
    pub canonical: String,
    /// The signature as it was sent, if the body is signed.
    pub signature: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Header,
    /// Holds the bytes that are left of the chunk; never 0.
    Data(u64),
    Separator,
    Trailer,
}

/// Decodes one body.
#[derive(Debug)]
pub struct Decoder {
    state: State,
    is_signed: bool,
    trailer: Option<ChecksumAlgorithm>,
    /// The incomplete line, or the trailer so far.
    text: Vec<u8>,
    /// The signature in the header of the current chunk.
    signature: Option<String>,
}

impl Decoder {
    /// Creates a decoder for [`Framing::Chunked`](super::Framing::Chunked).
    pub fn new(is_signed: bool, trailer: Option<ChecksumAlgorithm>) -> Self {
        Decoder {
            state: State::Header,
            is_signed,
            trailer,
            text: Vec::new(),
            signature: None,
        }
    }

    /// Takes the next piece from `input`. Returns `None` once `input` is empty.
    ///
    /// # Errors
    /// If the framing is malformed. The decoder must then be dropped.
    pub fn next(&mut self, input: &mut Bytes) -> Result<Option<Piece>, Error> {
        while !input.is_empty() {
            match self.state {
                State::Data(left) => {
                    let data = input.split_to(left.min(input.len() as u64) as usize);
                    self.state = match left - data.len() as u64 {
                        0 => State::Separator,
                        left => State::Data(left),
                    };
                    return Ok(Some(Piece::Data(data)));
                }
                State::Trailer => self.take_text(input, input.len())?,
                State::Header | State::Separator => {
                    let end = input.iter().position(|byte| *byte == b'\n');
                    self.take_text(input, end.map_or(input.len(), |at| at + 1))?;
                    if end.is_some()
                        && let Some(signature) = self.end_line()?
                    {
                        return Ok(Some(Piece::Signature(signature)));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Ends the body, and returns the trailer that was announced.
    ///
    /// # Errors
    /// If the last chunk is missing, or the trailer is not the announced one.
    pub fn finish(&self) -> Result<Option<Trailer>, Error> {
        if self.state != State::Trailer {
            let message = "the body ends before its last chunk; send it again";
            return Err(Error::new(Code::IncompleteBody, message));
        }
        let malformed = || {
            let message = "the trailer is not what x-amz-trailer announces; update the client";
            Error::new(Code::MalformedTrailerError, message)
        };
        // Clients differ in their line endings, and in the empty lines that they add.
        let text = std::str::from_utf8(&self.text).map_err(|_| malformed())?;
        let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let mut value = |name: &str| {
            let field = lines.next().and_then(|line| line.split_once(':'));
            let field = field.filter(|(found, _)| found.eq_ignore_ascii_case(name));
            field.map(|(_, value)| value.trim()).ok_or_else(malformed)
        };
        let mut trailer = None;
        if let Some(algorithm) = self.trailer {
            let name = checksum::format(algorithm).field;
            let digest = value(name)?;
            let signature = self.is_signed.then(|| value("x-amz-trailer-signature"));
            trailer = Some(Trailer {
                checksum: checksum::parse(algorithm, digest)?,
                canonical: format!("{name}:{digest}\n"),
                signature: signature.transpose()?.map(str::to_owned),
            });
        }
        match lines.next() {
            None => Ok(trailer),
            Some(_) => Err(malformed()),
        }
    }

    fn take_text(&mut self, input: &mut Bytes, length: usize) -> Result<(), Error> {
        if self.text.len() + length > TEXT_BYTES_MAX {
            return Err(malformed_chunk());
        }
        self.text.extend_from_slice(&input[..length]);
        input.advance(length);
        Ok(())
    }

    /// Interprets a complete line. Returns the signature of the chunk that it ends, if any.
    fn end_line(&mut self) -> Result<Option<String>, Error> {
        let text = std::mem::take(&mut self.text);
        let line = std::str::from_utf8(&text).ok();
        let line = line.and_then(|line| line.strip_suffix("\r\n"));
        let line = line.ok_or_else(malformed_chunk)?;
        if self.state == State::Separator {
            self.state = State::Header;
            let is_empty = line.is_empty();
            return (is_empty.then(|| self.signature.take())).ok_or_else(malformed_chunk);
        }
        let size = match line.split_once(";chunk-signature=") {
            Some((size, signature)) if self.is_signed => {
                self.signature = Some(signature.to_owned());
                size
            }
            None if !self.is_signed => line,
            _ => return Err(malformed_chunk()),
        };
        let is_hex = size.bytes().all(|byte| byte.is_ascii_hexdigit());
        let size = u64::from_str_radix(size, 16).ok().filter(|_| is_hex);
        self.state = match size.ok_or_else(malformed_chunk)? {
            0 => State::Trailer,
            size => State::Data(size),
        };
        Ok(self.signature.take_if(|_| self.state == State::Trailer))
    }
}

fn malformed_chunk() -> Error {
    let message = "the body is not in the aws-chunked encoding that x-amz-content-sha256 \
                   announces; check the sizes and signatures of its chunks";
    Error::new(Code::InvalidRequest, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const CRC32: Option<ChecksumAlgorithm> = Some(ChecksumAlgorithm::Crc32);

    /// Returns the content with each signature in brackets, and the trailer.
    fn decode(
        mut decoder: Decoder,
        body: &str,
        step: usize,
    ) -> Result<(String, Option<Trailer>), Error> {
        let mut content = String::new();
        for input in body.as_bytes().chunks(step) {
            let mut input = Bytes::copy_from_slice(input);
            while let Some(piece) = decoder.next(&mut input)? {
                match piece {
                    Piece::Data(data) => content += std::str::from_utf8(&data).unwrap(),
                    Piece::Signature(signature) => content += &format!("[{signature}]"),
                }
            }
        }
        Ok((content, decoder.finish()?))
    }

    #[test]
    fn signed_trailers_of_the_aws_sdks_and_of_minio_go_are_read() {
        for ending in ["\r\n", "\n\r\n"] {
            let body = format!(
                "2;chunk-signature=a\r\nhi\r\n0;chunk-signature=b\r\n\
                 x-amz-checksum-crc32:AAAAAQ=={ending}x-amz-trailer-signature:c\r\n\r\n"
            );
            let (content, trailer) = decode(Decoder::new(true, CRC32), &body, 7).unwrap();
            let trailer = trailer.unwrap();
            assert_eq!(content, "hi[a][b]");
            assert_eq!(trailer.canonical, "x-amz-checksum-crc32:AAAAAQ==\n");
            assert_eq!(trailer.signature.as_deref(), Some("c"));
        }
    }

    #[test]
    fn huge_chunk_is_passed_on_without_a_copy() {
        let mut decoder = Decoder::new(false, None);
        let mut header = Bytes::from_static(b"6400000\r\n");
        assert_eq!(decoder.next(&mut header), Ok(None));
        let block = Bytes::from(vec![b'\n'; 1 << 20]);
        for _ in 0..100 {
            let Ok(Some(Piece::Data(data))) = decoder.next(&mut block.clone()) else {
                panic!("no data");
            };
            assert_eq!((data.as_ptr(), data.len()), (block.as_ptr(), block.len()));
        }
        assert_eq!(decoder.state, State::Separator);
    }

    #[test]
    fn malformed_bodies_are_refused() {
        let endless = "0".repeat(TEXT_BYTES_MAX + 1);
        let unsigned = "0;chunk-signature=a\r\nx-amz-checksum-crc32:AAAAAQ==\r\n";
        for (is_signed, trailer, body, code) in [
            (false, None, "", Code::IncompleteBody),
            (false, None, "2\r\nhi\r\n", Code::IncompleteBody),
            (false, None, "1\r\nhi\r\n0\r\n", Code::InvalidRequest),
            (false, None, "+2\r\nhi\r\n0\r\n", Code::InvalidRequest),
            (false, None, "10000000000000000\r\n", Code::InvalidRequest),
            (false, None, &endless, Code::InvalidRequest),
            (true, None, "2\r\nhi\r\n0\r\n", Code::InvalidRequest),
            (false, None, "0\r\n\r\nmore", Code::MalformedTrailerError),
            (false, CRC32, "0\r\n\r\n", Code::MalformedTrailerError),
            (true, CRC32, unsigned, Code::MalformedTrailerError),
        ] {
            let error = decode(Decoder::new(is_signed, trailer), body, 3).unwrap_err();
            assert_eq!(error.code, code, "{body:?}");
        }
    }

    proptest! {
        #[test]
        fn chunks_round_trip_however_the_body_is_split(
            chunks in prop::collection::vec("[0a;\r\n]{1,40}", 0..5),
            is_signed: bool,
            step in 1..200_usize,
        ) {
            let (mut body, mut expected) = (String::new(), String::new());
            for (at, chunk) in chunks.iter().chain([&String::new()]).enumerate() {
                let (extension, mark) = match is_signed {
                    true => (format!(";chunk-signature={at}"), format!("[{at}]")),
                    false => Default::default(),
                };
                body += &format!("{:x}{extension}\r\n{chunk}\r\n", chunk.len());
                expected += &format!("{chunk}{mark}");
            }
            let decoded = decode(Decoder::new(is_signed, None), &body, step);
            prop_assert_eq!(decoded, Ok((expected, None)));
        }
    }
}
