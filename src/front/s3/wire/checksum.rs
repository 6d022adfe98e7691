//! The checksums of S3: their names and text forms, and the CRC of joined parts.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use roundel_base::object::{Checksum, ChecksumAlgorithm};

use super::error::{Code, Error, quoted};
use super::head::Head;

const ALGORITHMS: [ChecksumAlgorithm; 5] = [
    ChecksumAlgorithm::Crc32,
    ChecksumAlgorithm::Crc32c,
    ChecksumAlgorithm::Crc64Nvme,
    ChecksumAlgorithm::Sha1,
    ChecksumAlgorithm::Sha256,
];

/// The names and the size of an algorithm's checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Format {
    /// The algorithm's name, such as `CRC32`.
    pub name: &'static str,
    /// The header field or trailer that carries a checksum.
    pub field: &'static str,
    /// The XML element that carries a checksum.
    pub element: &'static str,
    /// The length of a digest in bytes.
    pub bytes: usize,
}

/// Returns the format of an algorithm.
pub fn format(algorithm: ChecksumAlgorithm) -> Format {
    let (element, field, bytes) = match algorithm {
        ChecksumAlgorithm::Crc32 => ("ChecksumCRC32", "x-amz-checksum-crc32", 4),
        ChecksumAlgorithm::Crc32c => ("ChecksumCRC32C", "x-amz-checksum-crc32c", 4),
        ChecksumAlgorithm::Crc64Nvme => ("ChecksumCRC64NVME", "x-amz-checksum-crc64nvme", 8),
        ChecksumAlgorithm::Sha1 => ("ChecksumSHA1", "x-amz-checksum-sha1", 20),
        ChecksumAlgorithm::Sha256 => ("ChecksumSHA256", "x-amz-checksum-sha256", 32),
    };
    Format {
        name: &element["Checksum".len()..],
        field,
        element,
        bytes,
    }
}

/// Returns the algorithm whose name is `prefix` followed by its own, in any case.
pub(super) fn algorithm(prefix: &str, name: &str) -> Option<ChecksumAlgorithm> {
    let name = name.strip_prefix(prefix)?;
    let is_named =
        |algorithm: &ChecksumAlgorithm| format(*algorithm).name.eq_ignore_ascii_case(name);
    ALGORITHMS.into_iter().find(is_named)
}

/// Returns the algorithm that a header field names, if it is there.
pub(super) fn algorithm_in(head: &Head, field: &str) -> Result<Option<ChecksumAlgorithm>, Error> {
    let unknown = |name| Error::not_implemented(&format!("checksum algorithm {}", quoted(name)));
    let parse = |name| algorithm("", name).ok_or_else(|| unknown(name));
    head.field(field).map(parse).transpose()
}

/// Returns the checksum among the header fields. It is composite if it ends in `-N`.
pub(super) fn of_head(head: &Head) -> Result<Option<Checksum>, Error> {
    let mut all = (ALGORITHMS.into_iter())
        .filter_map(|algorithm| Some((algorithm, head.field(format(algorithm).field)?)));
    match (all.next(), all.next()) {
        (first, None) => first
            .map(|(algorithm, text)| parse(algorithm, text))
            .transpose(),
        _ => Err(several()),
    }
}

pub(super) fn several() -> Error {
    let message = "the request names several checksum algorithms; use one";
    Error::new(Code::InvalidRequest, message)
}

/// Parses base64, which is followed by `-N` for a composite checksum.
///
/// # Errors
/// If the text is no digest of this algorithm.
pub fn parse(algorithm: ChecksumAlgorithm, text: &str) -> Result<Checksum, Error> {
    let Format { name, bytes, .. } = format(algorithm);
    let composite = text.split_once('-');
    let composite = composite.filter(|(_, parts)| parts.parse::<u16>().is_ok());
    match STANDARD.decode(composite.map_or(text, |(digest, _)| digest)) {
        Ok(digest) if digest.len() == bytes => Ok(Checksum {
            algorithm,
            digest,
            is_composite: composite.is_some(),
        }),
        _ => Err(Error::new(
            Code::InvalidRequest,
            format!(
                "{} is no {name}; send {bytes} bytes in base64",
                quoted(text)
            ),
        )),
    }
}

/// Returns the text form of the checksum of an object with this many parts.
pub fn text(checksum: &Checksum, parts: usize) -> String {
    let digest = STANDARD.encode(&checksum.digest);
    match checksum.is_composite {
        true => format!("{digest}-{parts}"),
        false => digest,
    }
}

/// Returns S3's name for the type of a checksum.
pub fn type_name(is_composite: bool) -> &'static str {
    match is_composite {
        true => "COMPOSITE",
        false => "FULL_OBJECT",
    }
}

/// Returns the CRC of the concatenation of parts, given the CRC and the length of each. Returns
/// `None` if the algorithm is no CRC.
///
/// Appending n bytes multiplies a CRC by x^(8n), modulo the polynomial. The initial value and the
/// final inversion cancel out, because they are equal in all three algorithms.
pub fn combine(algorithm: ChecksumAlgorithm, parts: &[(&[u8], u64)]) -> Option<Vec<u8>> {
    let polynomial: u64 = match algorithm {
        ChecksumAlgorithm::Crc32 => 0xedb8_8320,
        ChecksumAlgorithm::Crc32c => 0x82f6_3b78,
        ChecksumAlgorithm::Crc64Nvme => 0x9a6c_9329_ac4b_c9b5,
        ChecksumAlgorithm::Sha1 | ChecksumAlgorithm::Sha256 => return None,
    };
    let bytes = format(algorithm).bytes;
    // The bits are reflected: the highest one is the coefficient of x^0.
    let one: u64 = 1 << (8 * bytes - 1);
    let multiply = |factor: u64, mut shifted: u64| {
        let mut product = 0;
        for degree in 0..8 * bytes {
            product ^= shifted * u64::from(factor & (one >> degree) != 0);
            shifted = (shifted >> 1) ^ (polynomial * (shifted & 1));
        }
        product
    };
    let mut crc = 0;
    for (digest, size) in parts {
        let (mut power, mut size) = (one >> 8, *size);
        while size > 0 {
            if size & 1 == 1 {
                crc = multiply(crc, power);
            }
            power = multiply(power, power);
            size >>= 1;
        }
        crc ^= (digest.iter()).fold(0, |number, byte| number << 8 | u64::from(*byte));
    }
    Some(crc.to_be_bytes()[8 - bytes..].to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crc::{CRC_32_ISCSI, CRC_32_ISO_HDLC, CRC_64_NVME, Crc};
    use proptest::prelude::*;

    fn crc(algorithm: ChecksumAlgorithm, bytes: &[u8]) -> Vec<u8> {
        let narrow = |it| Crc::<u32>::new(it).checksum(bytes).to_be_bytes().to_vec();
        match algorithm {
            ChecksumAlgorithm::Crc32 => narrow(&CRC_32_ISO_HDLC),
            ChecksumAlgorithm::Crc32c => narrow(&CRC_32_ISCSI),
            _ => (Crc::<u64>::new(&CRC_64_NVME).checksum(bytes).to_be_bytes()).to_vec(),
        }
    }

    #[test]
    fn composite_checksum_ends_in_its_number_of_parts() {
        for given in ["AAAAAQ==", "AAAAAQ==-3"] {
            let checksum = parse(ChecksumAlgorithm::Crc32, given).unwrap();
            assert_eq!(checksum.digest, [0, 0, 0, 1]);
            assert_eq!(text(&checksum, 3), given);
        }
        assert!(parse(ChecksumAlgorithm::Sha1, "AAAAAQ==").is_err());
        assert!(parse(ChecksumAlgorithm::Crc32, "AAAAAQ==-x").is_err());
    }

    proptest! {
        #[test]
        fn combined_crc_is_that_of_the_joined_parts(
            algorithm in prop::sample::select(&ALGORITHMS[..3]),
            parts in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..5),
        ) {
            let digests: Vec<_> = parts.iter().map(|part| crc(algorithm, part)).collect();
            let sizes = parts.iter().map(|part| part.len() as u64);
            let all: Vec<_> = digests.iter().map(Vec::as_slice).zip(sizes).collect();
            prop_assert_eq!(combine(algorithm, &all), Some(crc(algorithm, &parts.concat())));
        }
    }
}
