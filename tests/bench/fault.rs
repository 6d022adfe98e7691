//! The benchmark's error type: a message that explains why a row, or the whole run, has no result.

use std::fmt;

/// An error message, with a remedy where one is known.
#[derive(Debug)]
pub struct Fault(String);

impl Fault {
    pub fn new(message: impl Into<String>) -> Self {
        Fault(message.into())
    }

    /// Prefixes the message with the subject that failed.
    pub fn context(self, subject: impl fmt::Display) -> Self {
        Fault(format!("{subject}: {}", self.0))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<E: std::error::Error> From<E> for Fault {
    fn from(error: E) -> Self {
        // Include the causes: "transport error" alone is not informative.
        let mut text = error.to_string();
        let mut source = error.source();
        while let Some(cause) = source {
            let cause_text = cause.to_string();
            if !text.contains(&cause_text) {
                text = format!("{text}: {cause_text}");
            }
            source = cause.source();
        }
        Fault(text)
    }
}
