//! A one-time join code: eight digits that a person reads from a member and enters on a new board.
//!
//! A code is zeroed when dropped, and only [`JoinCode::text`] prints it. `proto/keyring/code`
//! tracks its use, and `security/spake2` proves knowledge of it without revealing it.

use std::fmt;
use std::str::FromStr;

use zeroize::{Zeroize, ZeroizeOnDrop};

use super::rng::{Rng, RngExt};

/// The number of digits in a code.
const DIGITS: usize = 8;

/// A one-time join code, as ASCII digits.
#[derive(Clone, PartialEq, Eq, Zeroize, ZeroizeOnDrop)]
pub struct JoinCode([u8; DIGITS]);

/// The reason why a text is not a join code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinCodeError {
    /// The text has a character other than digits, spaces and hyphens.
    #[error("a join code contains only digits, like 1234-5678; create one with `roundel key code`")]
    Character,
    /// Too few or too many digits.
    #[error("a join code has {DIGITS} digits, like 1234-5678, and this has {got}")]
    Length {
        /// The number of digits found.
        got: usize,
    },
}

impl JoinCode {
    /// Generates a uniformly random code.
    pub fn draw(rng: &mut Rng) -> Self {
        JoinCode(std::array::from_fn(|_| b'0' + rng.random_range(0..10)))
    }

    /// The eight digits in ASCII.
    pub fn digits(&self) -> &[u8; DIGITS] {
        &self.0
    }

    /// Formats the code for display: `1234-5678`.
    pub fn text(&self) -> String {
        let (first, second) = self.0.split_at(DIGITS / 2);
        let written =
            |digits: &[u8]| -> String { digits.iter().copied().map(char::from).collect() };
        format!("{}-{}", written(first), written(second))
    }
}

impl FromStr for JoinCode {
    type Err = JoinCodeError;

    /// Parses a code whose digits may be grouped in any way.
    fn from_str(text: &str) -> Result<Self, JoinCodeError> {
        let mut code = JoinCode([0; DIGITS]);
        let mut got = 0;
        for letter in text.chars() {
            match letter {
                '0'..='9' => {
                    if let Some(digit) = code.0.get_mut(got) {
                        *digit = letter as u8;
                    }
                    got += 1;
                }
                '-' | ' ' => {}
                _ => return Err(JoinCodeError::Character),
            }
        }
        match got == DIGITS {
            true => Ok(code),
            false => Err(JoinCodeError::Length { got }),
        }
    }
}

impl fmt::Debug for JoinCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinCode(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_parses_in_any_grouping_and_is_hidden_from_debug() {
        for written in ["12345678", "1234-5678", " 12 34 56 78 ", "1234 - 5678"] {
            let code: JoinCode = written.parse().unwrap();
            assert_eq!(code.text(), "1234-5678");
            assert_eq!(format!("{code:?}"), "JoinCode(…)");
        }
    }

    #[test]
    fn invalid_code_is_refused_with_the_reason() {
        let refused = |text: &str| text.parse::<JoinCode>().unwrap_err();
        assert_eq!(refused(""), JoinCodeError::Length { got: 0 });
        assert_eq!(refused("1234567"), JoinCodeError::Length { got: 7 });
        assert_eq!(refused("1234-56789"), JoinCodeError::Length { got: 9 });
        assert_eq!(refused("1234_5678"), JoinCodeError::Character);
        assert_eq!(refused("١٢٣٤٥٦٧٨"), JoinCodeError::Character);
    }

    #[test]
    fn generated_codes_cover_the_whole_range() {
        let mut rng = super::super::rng::seeded([1; 32], 0);
        let mut seen = [[false; 10]; DIGITS];
        for _ in 0..500 {
            let code = JoinCode::draw(&mut rng);
            let digits = code.digits().iter().zip(&mut seen);
            digits.for_each(|(digit, seen)| seen[usize::from(digit - b'0')] = true);
        }
        assert_eq!(seen, [[true; 10]; DIGITS]);
    }
}
