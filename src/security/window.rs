//! A sliding anti-replay window over a session's sequence numbers, as in IPsec.
//!
//! Source: RFC 4303 §3.4.3.

/// The width of the window. A number less than this far behind the highest is still accepted, once.
pub const WINDOW_WIDTH: u64 = 1_024;
const WORDS: usize = (WINDOW_WIDTH / 64) as usize;

/// The sequence numbers accepted so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Window {
    /// The highest number accepted; 0 if none.
    highest: u64,
    /// Bit `n % 1,024` is set if the number n within the window was accepted.
    seen: [u64; WORDS],
}

impl Default for Window {
    fn default() -> Self {
        Window {
            highest: 0,
            seen: [0; WORDS],
        }
    }
}

impl Window {
    /// Accepts a number once. Returns false if it is a duplicate, behind the window, or 0.
    ///
    /// Call this only for authenticated numbers.
    pub fn take(&mut self, number: u64) -> bool {
        if number == 0 || self.highest.saturating_sub(number) >= WINDOW_WIDTH {
            return false;
        }
        if number > self.highest {
            if number - self.highest >= WINDOW_WIDTH {
                self.seen = [0; WORDS];
            } else {
                for passed in self.highest + 1..number {
                    self.seen[word(passed)] &= !bit(passed);
                }
                self.seen[word(number)] &= !bit(number);
            }
            self.highest = number;
        }
        let fresh = self.seen[word(number)] & bit(number) == 0;
        self.seen[word(number)] |= bit(number);
        fresh
    }
}

const fn word(number: u64) -> usize {
    (number % WINDOW_WIDTH / 64) as usize
}

const fn bit(number: u64) -> u64 {
    1 << (number % 64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn numbers_within_the_window_are_accepted_once() {
        let mut window = Window::default();
        assert!(!window.take(0));
        assert!(window.take(1) && !window.take(1));
        assert!(window.take(1_025), "one window on");
        assert!(!window.take(1), "behind it");
        assert!(window.take(2) && !window.take(2), "late, once");
        assert!(window.take(u64::MAX) && !window.take(u64::MAX) && !window.take(1_026));
    }

    proptest! {
        #[test]
        fn the_window_agrees_with_a_set(
            numbers in prop::collection::vec(
                prop_oneof![1..40_u64, 1..4_000_u64, 1_000..1_100_u64], 1..400),
        ) {
            let (mut window, mut set) = (Window::default(), BTreeSet::new());
            for number in numbers {
                let highest = set.last().copied().unwrap_or_default();
                let expected = highest < number + WINDOW_WIDTH && set.insert(number);
                prop_assert_eq!(window.take(number), expected, "{} after {}", number, highest);
            }
        }
    }
}
