//! Hexadecimal encoding of keys, tags and key ids. Output is lower case; input may be either case.

/// Marks a byte that is not a hex digit.
const NONE: u8 = 0xff;
/// The value of each digit. A table is used because the credentials of every call pass through
/// here.
const VALUES: [u8; 256] = {
    let mut values = [NONE; 256];
    let mut value = 0;
    while value < 16 {
        let digit = DIGITS[value as usize];
        values[digit as usize] = value;
        values[digit.to_ascii_uppercase() as usize] = value;
        value += 1;
    }
    values
};
const DIGITS: &[u8; 16] = b"0123456789abcdef";

/// Encodes bytes as two digits each.
pub fn encode(bytes: &[u8]) -> String {
    let mut digits = vec![0; 2 * bytes.len()];
    for (pair, byte) in digits.as_chunks_mut::<2>().0.iter_mut().zip(bytes) {
        pair[0] = DIGITS[usize::from(byte >> 4)];
        pair[1] = DIGITS[usize::from(byte & 15)];
    }
    String::from_utf8(digits).expect("digits are ASCII")
}

/// Decodes exactly `N` bytes. Returns `None` for any other length or an invalid digit.
pub fn decode<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digits = text.as_bytes();
    if digits.len() != 2 * N {
        return None;
    }
    let mut bytes = [0; N];
    let mut wrong = 0;
    for (byte, pair) in bytes.iter_mut().zip(digits.as_chunks::<2>().0) {
        let high = VALUES[usize::from(pair[0])];
        let low = VALUES[usize::from(pair[1])];
        wrong |= (high | low) & 0xf0;
        *byte = high << 4 | low & 15;
    }
    (wrong == 0).then_some(bytes)
}

/// Decodes any number of bytes. Returns `None` for an odd length or an invalid digit.
pub fn decode_all(text: &str) -> Option<Vec<u8>> {
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    let byte = |pair: &[u8; 2]| {
        let [high, low] = pair.map(|digit| VALUES[usize::from(digit)]);
        ((high | low) & 0xf0 == 0).then_some(high << 4 | low & 15)
    };
    rest.is_empty().then(|| pairs.iter().map(byte).collect())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_refuses_invalid_text() {
        assert_eq!(encode(&[0, 0x9f, 255]), "009fff");
        assert_eq!(decode("009Fff"), Some([0, 0x9f, 255]));
        for wrong in ["", "009ff", "009fff0", "00 9ff", "é9ff"] {
            assert_eq!(decode::<3>(wrong), None, "{wrong}");
        }
        assert_eq!(decode_all("009Fff"), Some(vec![0, 0x9f, 255]));
        assert_eq!(decode_all(""), Some(vec![]));
        assert_eq!((decode_all("009ff"), decode_all("0g")), (None, None));
    }
}
