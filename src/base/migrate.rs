//! The encodings that releases up to 0.2.0 store and send, where they differ from today's types.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::site::CopyProblem;

// These releases know three problems of a copy only as the text of `CopyProblem::Local`.
const TOO_LARGE: &str = "there is no room for ";
const CHANGED: &str = "much has changed since ";
const SOURCE_OUTDATED: &str = "edits and removals wait for the other board of the source";

impl Serialize for CopyProblem {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text = match self {
            CopyProblem::TooLarge(key) => format!("{TOO_LARGE}{key}"),
            CopyProblem::Changed(time_ms) => format!("{CHANGED}{time_ms}"),
            CopyProblem::SourceOutdated => SOURCE_OUTDATED.to_owned(),
            other => return CopyProblem::serialize(other, serializer),
        };
        CopyProblem::serialize(&CopyProblem::Local(text), serializer)
    }
}

impl<'de> Deserialize<'de> for CopyProblem {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match CopyProblem::deserialize(deserializer)? {
            CopyProblem::Local(text) => text,
            other => return Ok(other),
        };
        Ok(if let Some(key) = text.strip_prefix(TOO_LARGE) {
            CopyProblem::TooLarge(key.to_owned())
        } else if let Some(Ok(time_ms)) = text.strip_prefix(CHANGED).map(str::parse) {
            CopyProblem::Changed(time_ms)
        } else if text == SOURCE_OUTDATED {
            CopyProblem::SourceOutdated
        } else {
            CopyProblem::Local(text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_of_a_copy_keep_their_encoding() {
        for (problem, text) in [
            (CopyProblem::too_large("a"), "there is no room for a"),
            (CopyProblem::Changed(7), "much has changed since 7"),
            (
                CopyProblem::SourceOutdated,
                "edits and removals wait for the other board of the source",
            ),
            (CopyProblem::Local("a fault".into()), "a fault"),
        ] {
            let stored = [&[9, text.len() as u8], text.as_bytes()].concat();
            assert_eq!(postcard::to_vec(&problem).unwrap(), stored);
            assert_eq!(postcard::from_bytes(&stored).ok(), Some(problem));
        }
    }
}
