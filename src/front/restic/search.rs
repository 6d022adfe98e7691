//! Finds files and folders by name, on all days.
//!
//! The chosen day is searched first, and then the others, the newest first. Each path is reported
//! once. A folder that is the same as on another day is skipped, so a further day costs only what
//! has changed. An encrypted copy is searched by the pages of its inventory in the same way.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use serde_json::json;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

use crate::backup::Backup;
use crate::copy::{EncryptedCopy, folder_node, path_of};
use crate::day::Day;
use crate::error::Error;
use crate::listing::Row;
use crate::reader::Reader;
use crate::response::Response;
use crate::walk::Walk;
use crate::wire::tree::{Content, Node};

const RESULTS_MAX: usize = 500;
/// The folders that one search reads.
const FOLDERS_MAX: usize = 1_500_000;
/// Results are sent at the latest after this many folders. An empty line then shows progress.
const FOLDERS_PER_FLUSH: usize = 1_000;
/// The same for the pages of a copy.
const PAGES_PER_FLUSH: usize = 100;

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
    let backup = reader.backup();
    let (days, unreadable) = backup.days().await?;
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
        is_complete = is_complete
            && match &backup {
                Backup::Restic(_) => search.visit(day).await,
                Backup::Copy(copy) => search.visit_pages(copy, day).await,
            };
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
        let Ok(tree) = self.reader.tree(day, "", root).await else {
            self.unreadable += 1;
            return true;
        };
        let mut walk = Walk::new(day, "", tree);
        while let Some(entry) = walk.next() {
            let (node, path) = (entry.node(), walk.path());
            if self.is_new_match(&node.name, path) && !self.report(path, node, day).await {
                return false;
            }
            if let Content::Folder(id) = &node.content
                && self.searched.insert(self.hasher.hash_one((path, id)))
            {
                if self.searched.len() > FOLDERS_MAX {
                    return false;
                } else if self.searched.len().is_multiple_of(FOLDERS_PER_FLUSH) {
                    self.show_progress().await;
                }
                self.unreadable += usize::from(walk.enter(self.reader, id).await.is_err());
            }
        }
        true
    }

    /// Like [`Search::visit`], for the pages that no day before had.
    async fn visit_pages(&mut self, copy: &EncryptedCopy, day: &Day) -> bool {
        let Ok(roots) = copy.roots(day.id).await else {
            self.unreadable += 1;
            return true;
        };
        for page in roots.iter().flat_map(|it| &it.pages) {
            if !self.searched.insert(self.hasher.hash_one(page.id)) {
                continue;
            } else if self.searched.len() > FOLDERS_MAX {
                return false;
            } else if self.searched.len().is_multiple_of(PAGES_PER_FLUSH) {
                self.show_progress().await;
            }
            let entries = copy.page(page).await;
            self.unreadable += usize::from(entries.is_err());
            for entry in entries.iter().flat_map(|it| it.iter()) {
                if !self.visit_name(&entry.name, day).await {
                    return false;
                }
            }
        }
        true
    }

    /// Reports a file of a copy and the folders above it, as far as they match.
    async fn visit_name(&mut self, name: &str, day: &Day) -> bool {
        if !self.matches(name) {
            return true;
        }
        let (whole, mut end) = (path_of(name), 0);
        for segment in whole.split('/') {
            let path = &whole[..end + segment.len()];
            end = path.len() + 1;
            if !self.is_new_match(segment, path) {
                continue;
            }
            let has_room = match path == whole {
                false => {
                    self.report(path, &folder_node(segment.into(), day), day)
                        .await
                }
                true => match self.reader.file(day, path).await {
                    Ok(file) => self.report(path, file.node(), day).await,
                    Err(_) => {
                        self.unreadable += 1;
                        self.found.len() <= RESULTS_MAX
                    }
                },
            };
            if !has_room {
                return false;
            }
        }
        true
    }

    fn matches(&self, name: &str) -> bool {
        let name = folded(name);
        self.words.iter().all(|word| name.contains(word))
    }

    fn is_new_match(&mut self, name: &str, path: &str) -> bool {
        self.matches(name) && self.found.insert(self.hasher.hash_one(path))
    }

    /// Sends a result. Returns false if it is one too many.
    async fn report(&mut self, path: &str, node: &Node, day: &Day) -> bool {
        let has_room = self.found.len() <= RESULTS_MAX;
        if has_room {
            let row = Row::new(path, node, Some(day.id));
            self.response.line(&row).await;
        }
        has_room
    }

    async fn show_progress(&mut self) {
        self.response.line(&json!({})).await;
        self.response.flush().await;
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
