//! Collects the changes of a bucket during a pass, and has `object/detector` judge them.

use super::walk::{Name, Place, Row};
use super::warning::Findings;
use super::{AuthorTag, History};
use crate::object::detector::name::{Restic, is_temporary};
use crate::object::detector::{Burst, Detector, End, File, HOUR_MS, Sample, WINDOW_MS, hash};

/// Beyond this number of unanswered bursts, the last one takes in those that follow.
const BURSTS_MAX: usize = 64;
/// The latest hours with changes that are stored.
const HOURS_MAX: usize = 336;
/// The authors that are stored for a bucket, and for an hour.
const AUTHORS_MAX: usize = 256;
const HOUR_AUTHORS_MAX: usize = 8;

/// Collects the findings of a pass.
pub(super) struct Survey {
    detector: Detector,
    found: Findings,
    /// The oldest content of the current name so far, which older entries may prolong.
    open: Option<Open>,
    /// The end that the previous entry gives to the next older one.
    newer: Option<End>,
    /// An undo has written the previous entry.
    is_newer_undo: bool,
    /// The authors whose versions a purge after the undo drops; empty for all.
    suspects: Vec<AuthorTag>,
    /// The bursts that were known before this pass.
    known: Vec<Burst>,
    /// The end of the last burst that was undone, and the time of that undo.
    undone: Option<(u64, u64)>,
}

/// A content of a name.
struct Open {
    file: File<'static>,
    writer: AuthorTag,
    end: Option<End>,
    /// An undo has ended it.
    is_undone: bool,
}

impl Survey {
    pub(super) fn new(history: &History, now_ms: u64) -> Self {
        let times = [
            history.oldest_ms(),
            history.dismissed_ms,
            history.answers.by.forgotten_ms,
            history.answers.undo.map_or(0, |it| it.1),
            // The rest of a burst that the owner has accepted is a new one.
            history
                .bursts()
                .last()
                .map_or(0, |it| it.end_ms + u64::from(!history.stands(it))),
        ];
        let since_ms = times
            .into_iter()
            .fold(now_ms.saturating_sub(WINDOW_MS), u64::max);
        Survey {
            detector: Detector::new(since_ms, Sample::default()),
            found: Findings::default(),
            open: None,
            newer: None,
            is_newer_undo: false,
            suspects: history.suspects_after(0),
            known: history.bursts(),
            undone: history
                .undone()
                .pop()
                .zip(history.answers.undo)
                .map(|(burst, undo)| (burst.end_ms, undo.1)),
        }
    }

    /// Takes the entries of a name, from the newest.
    pub(super) fn add(&mut self, name: &Name, row: &Row) {
        let (object, written_ms) = (row.entry.object.as_ref(), row.id.time_ms());
        let is_removal = self.newer.is_none_or(|it| it.is_removal);
        let ended_ms = row
            .ended_ms(self.newer.map(|it| it.time_ms))
            .filter(|_| !name.is_current(row));
        let (writer, newer) = (
            row.writer(),
            self.newer.filter(|it| Some(it.time_ms) == ended_ms),
        );
        let author = newer.map_or_else(|| row.deleter(), |it| it.author);
        let end = ended_ms.map(|time_ms| End {
            time_ms,
            is_removal,
            author,
            is_foreign: writer.is_known() && writer != author && !row.entry.is_undo,
        });
        self.newer = Some(End {
            time_ms: written_ms,
            is_removal: object.is_none(),
            author: writer,
            is_foreign: false,
        });
        let authors = &mut self.found.by.authors;
        for (tag, author) in [
            (writer, &row.authors.writer),
            (row.deleter(), &row.authors.deleter),
        ] {
            if let Some(author) = author.as_deref().filter(|_| authors.len() < AUTHORS_MAX) {
                authors.entry(tag).or_insert_with(|| author.clone());
            }
        }
        if let Some(object) = object
            .filter(|_| row.entry.is_numbered && row.place == Place::Log && !name.is_current(row))
        {
            let (count, bytes) = self.found.numbered;
            self.found.numbered = (count + 1, bytes.saturating_add(object.size()));
        }
        let file = object.filter(|it| it.size() > 0).map(|it| File {
            key: "",
            content: hash(it.size(), &it.md5),
            bytes: it.size(),
            written_ms,
        });
        let is_undone = std::mem::replace(&mut self.is_newer_undo, row.entry.is_undo);
        match (&mut self.open, file) {
            (Some(open), Some(file)) if open.file.content == file.content => {
                (open.file, open.writer) = (file, writer);
            }
            _ => {
                self.close(name);
                self.open = file.map(|file| Open {
                    file,
                    writer,
                    end,
                    is_undone,
                });
            }
        }
    }

    pub(super) fn end_name(&mut self, name: &Name) {
        self.close(name);
        (self.newer, self.is_newer_undo) = (None, false);
    }

    fn close(&mut self, name: &Name) {
        let key = name.name.key();
        let Some(Open {
            file,
            writer,
            end,
            is_undone,
        }) = self.open.take().filter(|_| !is_temporary(key))
        else {
            return;
        };
        // Undoing the work of a burst is no loss.
        let has_written =
            |it: &Burst| (it.time_ms + 1..=it.end_ms + HOUR_MS).contains(&file.written_ms);
        if !(is_undone && self.known.iter().any(has_written)) {
            self.detector.add(File { key, ..file }, end);
        }
        if end.is_some() && !writer.is_outside(&self.suspects) {
            self.note_old(key, file.written_ms);
        }
        self.note_author(file.written_ms, writer);
        end.inspect(|it| self.note_author(it.time_ms, it.author));
        let Findings {
            first_ms, hours, ..
        } = &mut self.found;
        *first_ms = Some(first_ms.unwrap_or(u64::MAX).min(file.written_ms));
        hours
            .entry(file.written_ms / HOUR_MS * HOUR_MS)
            .or_default()
            .written += 1;
        if let Some(End {
            time_ms,
            is_removal,
            ..
        }) = end
        {
            let hour = hours.entry(time_ms / HOUR_MS * HOUR_MS).or_default();
            hour.before_ms = Some(
                hour.before_ms
                    .unwrap_or(u64::MAX)
                    .min(time_ms.saturating_sub(1)),
            );
            hour.removed += u64::from(is_removal);
            hour.replaced += u64::from(!is_removal);
        }
        while hours.len() > HOURS_MAX {
            hours.pop_first();
        }
    }

    fn note_author(&mut self, time_ms: u64, author: AuthorTag) {
        let hours = &mut self.found.by.hours;
        let authors = hours.entry(time_ms / HOUR_MS * HOUR_MS).or_default();
        if author.is_known() && authors.len() < HOUR_AUTHORS_MAX {
            authors.insert(author);
        }
        if hours.len() > HOURS_MAX {
            hours.pop_first();
        }
    }

    /// Malware may go on writing after the last loss, but it makes no backups.
    fn note_old(&mut self, key: &str, written_ms: u64) {
        let found = &mut self.found;
        found.newest_old_ms = found.newest_old_ms.max(written_ms);
        let pause_ms = HOUR_MS * u64::from(Restic::of(key) != Some(Restic::Snapshot));
        if self
            .undone
            .is_some_and(|(end_ms, undo_ms)| (end_ms + pause_ms + 1..undo_ms).contains(&written_ms))
        {
            found.displaced_ms = found.displaced_ms.max(Some(written_ms));
        }
    }

    /// Returns the findings. `history` was read after the walk.
    pub(super) fn finish(self, history: &History, now_ms: u64) -> Findings {
        let (mut found, mut bursts) = (self.found, history.bursts());
        found.first_ms = history.findings.first_ms.or(found.first_ms);
        found.by.patterns = history.findings.by.patterns.clone();
        // A clock that was ahead must not hide the bursts that follow.
        bursts
            .iter_mut()
            .for_each(|it| it.end_ms = it.end_ms.min(now_ms));
        if history.settings.is_some_and(|it| it.warns && it.keep_s > 0) {
            let is_first = bursts.is_empty() && history.dismissed_ms == 0;
            let first_ms = found.first_ms.filter(|_| is_first);
            let (losses, known) = (
                self.detector.finish(first_ms, history.normal()),
                bursts.clone(),
            );
            losses.extend(&mut bursts);
            for burst in bursts.iter().filter(|it| !known.contains(it)) {
                for pattern in losses.patterns(burst.time_ms + 1..=burst.end_ms) {
                    pattern.merge_into(found.by.patterns.entry(burst.time_ms).or_default());
                }
            }
        }
        bursts.retain(|it| {
            history.stands(it) || it.end_ms.max(history.answered_ms(it)) + WINDOW_MS > now_ms
        });
        found.bursts = bursts;
        found.limit_bursts(history);
        // A purge may have dropped all versions of an author.
        for pattern in found.by.patterns.values().flatten().chain(history.normal()) {
            let author = history.authors().get(&pattern.author).cloned();
            found
                .by
                .authors
                .extend(author.map(|it| (pattern.author, it)));
        }
        found
    }
}

impl Findings {
    /// Drops answered bursts beyond [`BURSTS_MAX`], and then joins the latest.
    fn limit_bursts(&mut self, history: &History) {
        let (bursts, patterns) = (&mut self.bursts, &mut self.by.patterns);
        while bursts.len() > BURSTS_MAX {
            if let Some(answered) = bursts.iter().position(|it| !history.stands(it)) {
                bursts.remove(answered);
            } else if let (Some(new), Some(last)) = (bursts.pop(), bursts.last_mut()) {
                (last.end_ms, last.newest_ms) = (new.end_ms, new.newest_ms.max(new.time_ms));
                last.files = last.files.saturating_add(new.files);
                last.bytes = last.bytes.saturating_add(new.bytes);
                for pattern in patterns.remove(&new.time_ms).unwrap_or_default() {
                    pattern.merge_into(patterns.entry(last.time_ms).or_default());
                }
            }
        }
        patterns.retain(|time_ms, _| bursts.iter().any(|it| it.time_ms == *time_ms));
    }
}
