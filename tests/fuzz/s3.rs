//! Fuzzes the S3 parsers: signed heads, aws-chunked bodies and XML documents.

use bytes::Bytes;
use roundel::base::object::ChecksumAlgorithm;
use roundel::s3::wire::chunked::{Decoder, Piece, Trailer};
use roundel::s3::wire::xml::Writer;
use roundel::s3::wire::{Authorization, Code, Error, Head, Operation, Payload, date, document};
use roundel::security::sigv4::Signer;

/// The first line is `METHOD TARGET`, and each further line a header field.
pub fn signature(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let mut lines = text.lines();
    let (method, target) = (lines.next().and_then(|it| it.split_once(' '))).unwrap_or_default();
    let fields = lines.filter_map(|line| line.split_once(':'));
    let fields: Vec<_> = fields.map(|(a, b)| (a.into(), b.into())).collect();
    let head = match Head::parse(method, target, &fields) {
        Ok(head) => head,
        Err(error) => return check_error(&error),
    };
    let errors = [
        Operation::parse(&head, None).err(),
        Payload::parse(&head).err(),
    ];
    errors.iter().flatten().for_each(check_error);
    let signed = match Authorization::parse(&head) {
        Ok(signed) => signed,
        Err(error) => return check_error(&error),
    };
    assert_eq!(date::parse_basic(&signed.timestamp), Some(signed.time_ms));
    let signer = Signer::new("a secret of no seed", &signed.timestamp, &signed.scope);
    for request in signed.canonical_requests(&head) {
        assert!(request.len() <= 8 * text.len() + 64);
        assert!(signer.verify(&request, &signed.signature).is_none());
        assert!(signer.verify(&request, &signer.sign(&request)).is_some());
    }
}

/// The first byte selects the framing and a size of reads. The result must not depend on that size.
pub fn chunked(bytes: &[u8]) {
    let Some((mode, body)) = bytes.split_first() else {
        return;
    };
    let whole = decode(*mode, body, body.len().max(1));
    assert_eq!(whole, decode(*mode, body, usize::from(mode >> 2) + 1));
    if let Ok((content, _, _)) = whole {
        assert!(content.len() < body.len());
    }
}

/// A document of any request. The keys to delete must survive another round trip.
pub fn xml(bytes: &[u8]) {
    let errors = [
        document::chosen_parts(bytes).err(),
        document::check_bucket_configuration(bytes).err(),
        document::versioning(bytes).err(),
    ];
    errors.iter().flatten().for_each(check_error);
    let Ok(request) = document::deletions(bytes) else {
        return;
    };
    // XML has no way to write U+0000, and no key contains it.
    for object in request.objects.iter().filter(|it| !it.key.contains('\0')) {
        let mut xml = Writer::new("Delete");
        xml.open("Object", "");
        xml.text("Key", &object.key);
        let again = document::deletions(xml.finish().as_bytes()).expect("it is well formed");
        assert_eq!(again.objects[0].key, object.key);
    }
}

/// The content, each signature with its position in the content, and the trailer.
type Decoded = (Vec<u8>, Vec<(usize, String)>, Option<Trailer>);

fn decode(mode: u8, body: &[u8], read_bytes: usize) -> Result<Decoded, Code> {
    let trailer = (mode & 2 != 0).then_some(ChecksumAlgorithm::Crc32);
    let mut decoder = Decoder::new(mode & 1 != 0, trailer);
    let (mut content, mut signatures) = (Vec::new(), Vec::new());
    for input in body.chunks(read_bytes) {
        let mut input = Bytes::copy_from_slice(input);
        while let Some(piece) = decoder.next(&mut input).map_err(|error| error.code)? {
            match piece {
                Piece::Data(data) => content.extend_from_slice(&data),
                Piece::Signature(signature) => signatures.push((content.len(), signature)),
            }
        }
    }
    let trailer = decoder.finish().map_err(|error| error.code)?;
    Ok((content, signatures, trailer))
}

/// Checks that a strict parser can read the error, whatever the client has sent.
fn check_error(error: &Error) {
    let parsed = roundel::wire::xml::Element::parse(error.emit("0").as_bytes());
    let parsed = parsed.expect("an error is well-formed XML");
    assert_eq!(parsed.child_text("Code"), Some(error.code.as_str()));
}
