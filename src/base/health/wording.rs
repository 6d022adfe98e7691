//! The sentences of a problem. They are output only: no code reads them.

use std::cell::Cell;

use serde::{Deserialize, Serialize};

/// The items that a message lists by name; the rest are only counted.
const NAMED_MAX: usize = 4;

/// What the owner reads about a problem.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wording {
    /// What is wrong, without a full stop.
    pub headline: String,
    /// The next step, in one sentence without a command. A phone must suffice for it.
    pub advice: String,
    /// Any further sentences, with the commands.
    pub details: String,
}

impl Wording {
    pub fn new(
        headline: impl Into<String>,
        advice: impl Into<String>,
        details: impl Into<String>,
    ) -> Self {
        let [headline, advice, details] = [headline.into(), advice.into(), details.into()];
        if crate::HAS_ASSERTIONS
            && let Some(word) = REPLACEMENT.get()
        {
            let [headline, advice, details] = [word; 3].map(str::to_owned);
            return Wording {
                headline,
                advice,
                details,
            };
        }
        Wording {
            headline,
            advice,
            details,
        }
    }

    /// Returns the headline and the advice.
    pub fn summary(&self) -> String {
        sentences([format!("{}.", self.headline), self.advice.clone()])
    }

    /// Returns all sentences.
    pub fn text(&self) -> String {
        sentences([self.summary(), self.details.clone()])
    }
}

thread_local! {
    /// In a build for tests, the word that replaces every wording on this thread.
    pub static REPLACEMENT: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Joins the sentences that are not empty.
pub fn sentences<T: AsRef<str>>(all: impl IntoIterator<Item = T>) -> String {
    let all = Vec::from_iter(all);
    Vec::from_iter(all.iter().map(T::as_ref).filter(|it| !it.is_empty())).join(" ")
}

/// Returns a sentence if it applies, and otherwise nothing.
pub(super) fn when(applies: bool, sentence: impl Into<String>) -> String {
    match applies {
        true => sentence.into(),
        false => String::new(),
    }
}

/// Lists the first few of `count` items.
pub(super) fn some_of(items: impl IntoIterator<Item = String>, count: usize) -> String {
    let named = Vec::from_iter(items.into_iter().take(NAMED_MAX));
    match count.saturating_sub(named.len()) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Formats a size, rounded down to two digits.
pub fn amount(bytes: u64) -> String {
    let step = 10_u64.pow(bytes.max(10).ilog10() - 1);
    decimal(bytes / step * step)
}

/// Formats a size in decimal units, as disks are sold.
pub fn decimal(bytes: u64) -> String {
    match bytes {
        ..1_000_000_000 => format!("{} MB", bytes / 1_000_000),
        1_000_000_000..1_000_000_000_000 => format!("{} GB", bytes as f64 / 1e9),
        _ => format!("{} TB", bytes as f64 / 1e12),
    }
}
