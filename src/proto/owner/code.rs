//! The code with which the owner claims the web page: eight letters and digits in Crockford's
//! alphabet (no I, L, O, U), which a person reads from a console or an SD card. It has 40 bits;
//! `attempt.rs` limits guessing.

use roundel_security::hmac::equal;

/// The number of random bytes in a code.
pub const CODE_BYTES: usize = 5;

const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

/// A claim code. Only [`Code::text`] reveals it; `Debug` does not.
#[derive(Clone, PartialEq, Eq)]
pub struct Code([u8; 8]);

impl Code {
    /// Encodes random bytes as a code.
    pub fn new(random: [u8; CODE_BYTES]) -> Self {
        let bits = random
            .iter()
            .fold(0, |bits, byte| bits << 8 | u64::from(*byte));
        Code(std::array::from_fn(|at| {
            ALPHABET[(bits >> (35 - 5 * at) & 31) as usize]
        }))
    }

    /// Formats the code for display, in two groups of four.
    pub fn text(&self) -> String {
        let text = std::str::from_utf8(&self.0).expect("the alphabet is ASCII");
        format!("{}-{}", &text[..4], &text[4..])
    }

    /// Parses a code as a person may have typed it. Returns `None` if it is invalid.
    pub fn read(input: &str) -> Option<Self> {
        let normalised: [u8; 8] = normalise(input).try_into().ok()?;
        let is_code = normalised.iter().all(|byte| ALPHABET.contains(byte));
        is_code.then_some(Code(normalised))
    }

    /// Returns whether the input is this code, ignoring case, grouping and look-alike characters.
    pub fn is(&self, input: &str) -> bool {
        equal(&normalise(input), &self.0)
    }
}

fn normalise(input: &str) -> Vec<u8> {
    let letters = input.bytes().filter(|byte| !matches!(byte, b'-' | b' '));
    let normalised = letters.map(|byte| match byte.to_ascii_uppercase() {
        b'O' => b'0',
        b'I' | b'L' => b'1',
        other => other,
    });
    normalised.collect()
}

impl std::fmt::Debug for Code {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Code(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_is_read_as_people_write_it() {
        let code = Code::new([0x00, 0x44, 0x32, 0x14, 0xc7]);
        assert_eq!(code.text(), "0123-4567");
        for input in [
            "0123-4567",
            "01234567",
            "o123 4567",
            "0i23-4567",
            "oL23-4567",
        ] {
            assert!(code.is(input), "{input}");
        }
        for input in ["", "0123-4568", "0123-456", "0123-45677"] {
            assert!(!code.is(input), "{input}");
        }
        assert_eq!(Code::new([0xff; 5]).text(), "ZZZZ-ZZZZ");
        assert_eq!(Code::read("o123 45-67"), Some(code));
        for input in ["", "0123-456", "0123-45677", "0123-456U", "0123-456é"] {
            assert_eq!(Code::read(input), None, "{input}");
        }
    }
}
