//! Finds files and folders by name, on all days.
//!
//! The chosen day is searched first, and then the others, the newest first. Each path is reported
//! once. A folder that is the same as on another day is skipped, so a further day costs only what
//! has changed.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use serde_json::json;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

use crate::error::Error;
use crate::listing::Row;
use crate::reader::Reader;
use crate::repository::Day;
use crate::response::Response;
use crate::walk::Walk;
use crate::wire::tree::Content;

const RESULTS_MAX: usize = 500;
/// The folders that one search reads.
const FOLDERS_MAX: usize = 1_500_000;
/// Results are sent at the latest after this many folders. An empty line then shows progress.
const FOLDERS_PER_FLUSH: usize = 1_000;

struct Search<'a> {
    reader: &'a mut Reader,
    response: &'a mut Response,
    words: Vec<String>,
    /// Hashes of the paths that were reported.
    found: HashSet<u64>,
    /// Hashes of the folders that were searched, each with its path.
    searched: HashSet<u64>,
    hasher: RandomState,
    unreadable: usize,
}

/// Sends the entries whose names have all words of `text`, whatever their case and accents.
pub(crate) async fn search(
    reader: &mut Reader,
    chosen: &Day,
    text: &str,
    response: &mut Response,
) -> Result<(), Error> {
    let text = folded(text);
    let words = text.split(|it: char| it.is_whitespace() || it == '*');
    let words = Vec::from_iter(words.filter(|it| !it.is_empty()).map(str::to_owned));
    if words.is_empty() {
        return Err(Error::Invalid("type a part of the name"));
    }
    let (days, unreadable) = reader.repository.days().await?;
    let mut search = Search {
        reader,
        response,
        words,
        found: HashSet::new(),
        searched: HashSet::new(),
        hasher: RandomState::new(),
        unreadable,
    };
    let mut is_complete = true;
    for day in [chosen].into_iter().chain(&days) {
        is_complete = is_complete && search.visit(day).await;
    }
    let end = json!({"end": true, "complete": is_complete, "unreadable": search.unreadable});
    response.line(&end).await;
    Ok(())
}

impl Search<'_> {
    /// Returns false at a limit.
    async fn visit(&mut self, day: &Day) -> bool {
        let root = &day.snapshot.tree;
        if !self.searched.insert(self.hasher.hash_one(("", root))) {
            return true;
        }
        let Ok(mut walk) = self.reader.tree(root).await.map(Walk::new) else {
            self.unreadable += 1;
            return true;
        };
        while let Some(entry) = walk.next() {
            let (node, path) = (entry.node(), walk.path());
            let name = folded(&node.name);
            if self.words.iter().all(|word| name.contains(word))
                && self.found.insert(self.hasher.hash_one(path))
            {
                if self.found.len() > RESULTS_MAX {
                    return false;
                }
                self.response
                    .line(&Row::new(path, node, Some(day.id)))
                    .await;
            }
            if let Content::Folder(id) = &node.content
                && self.searched.insert(self.hasher.hash_one((path, id)))
            {
                if self.searched.len() > FOLDERS_MAX {
                    return false;
                } else if self.searched.len().is_multiple_of(FOLDERS_PER_FLUSH) {
                    self.response.line(&json!({})).await;
                    self.response.flush().await;
                }
                self.unreadable += usize::from(walk.enter(self.reader, id).await.is_err());
            }
        }
        true
    }
}

/// Returns a text without capitals and accents.
pub(crate) fn folded(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let mut folded = String::with_capacity(text.len());
    for letter in (text.nfkd().filter(|it| !is_combining_mark(*it))).flat_map(char::to_lowercase) {
        // Unicode does not decompose these.
        match letter {
            'ß' => folded += "ss",
            'æ' => folded += "ae",
            'œ' => folded += "oe",
            'ø' => folded.push('o'),
            'ł' => folded.push('l'),
            'đ' => folded.push('d'),
            'ı' => folded.push('i'),
            'ς' => folded.push('σ'),
            other => folded.push(other),
        }
    }
    folded
}

#[cfg(test)]
mod tests {
    #[test]
    fn search_ignores_case_accents_and_kinds_of_spaces() {
        for (name, typed) in [
            ("ΟΔΟΣ", "οδος"),
            ("Łódź", "lodz"),
            ("Ørsted Straße", "orsted strasse"),
            ("9.41\u{202f}AM", "9.41 am"),
        ] {
            assert_eq!(super::folded(name), super::folded(typed));
        }
    }
}
