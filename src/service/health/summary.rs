//! The short form of an alert: a headline, and one sentence without commands.

use super::alert::{Alert, AlertKind, Subject};
use super::report::Report;

/// A headline ends at the first of these. A sentence from elsewhere may begin with a name and a
/// colon, so only the first two count there.
const ENDS: [&str; 6] = [". ", "; ", ": ", ", so ", ", because ", ", since "];

impl Alert {
    /// Returns the first clause of the text.
    pub(super) fn headline(&self) -> &str {
        let is_foreign = matches!(self.kind, AlertKind::System | AlertKind::Site);
        let ends = ENDS.iter().take(if is_foreign { 2 } else { ENDS.len() });
        let end = ends.filter_map(|it| self.text.find(it)).min();
        self.text[..end.unwrap_or(self.text.len())].trim_end_matches('.')
    }

    /// Returns the sentence that follows the headline. `cause` is the alert to solve first.
    pub(super) fn advice(&self, cause: Option<&Alert>) -> String {
        if let Some(cause) = cause {
            return format!("Solve this first: {}.", cause.headline());
        } else if let Some(fixed) =
            fixed_advice(self.kind).filter(|_| self.subject != Subject::Hidden)
        {
            return fixed.to_owned();
        }
        let rest = &self.text[self.headline().len()..];
        let next = match rest.strip_prefix("; ") {
            Some(remedy) => remedy.split(". ").next(),
            None => rest.split(". ").nth(self.fact_sentences),
        };
        let mut sentence = match next.map(|it| it.trim_end_matches('.')) {
            Some(it) if !it.contains('`') => format!("{it}."),
            None if rest.len() <= 1 => String::new(),
            _ => "The details say what to do.".to_owned(),
        };
        if let Some(first) = sentence.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        sentence
    }
}

impl Report {
    /// Returns the headline and the advice of an alert that has been reworded as `text`.
    pub(crate) fn summary(&self, alert: &Alert, text: &str) -> String {
        let board = text.strip_suffix(&alert.text).unwrap_or_default();
        let reworded = Alert {
            text: text[board.len()..].to_owned(),
            ..alert.clone()
        };
        let is_cause = |other: &&Alert| alert.cause.as_ref() == Some(&other.key);
        let advice = reworded.advice(self.alerts.iter().find(is_cause));
        let summary = format!("{board}{}. {advice}", reworded.headline());
        summary.trim_end().to_owned()
    }
}

fn fixed_advice(kind: AlertKind) -> Option<&'static str> {
    use AlertKind as K;
    Some(match kind {
        K::BoardOffline => "Check its power and cable.",
        K::BoardRemoved => "Your files are on fewer boards until a new one has taken its place.",
        K::BackupsStopped => "Get the other board running, or continue without it.",
        K::DiskFailed => "Check the disk and its cable, or replace it.",
        K::DiskFull | K::RingFull => "New backups need a larger disk, or fewer files.",
        K::RoomLow => "Use a larger disk, or remove files, before backups stop.",
        K::RecordsLost => "Check whether files are missing, or removed ones have come back.",
        K::FilesDamaged => "Replace them with their originals, if you have those.",
        K::BucketChanged => "If you did not mean that, stop the program that did it, and undo it.",
        K::Unverified => "Check it while all boards are online.",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_cut_into_a_headline_and_a_sentence_without_commands() {
        for (kind, text, headline, advice) in [
            (
                AlertKind::Network,
                "a is offline. Check it. Run `x`.",
                "a is offline",
                "Check it.",
            ),
            (
                AlertKind::Script,
                "It fails, so it waits. Run `x`.",
                "It fails",
                "The details say what to do.",
            ),
            (
                AlertKind::System,
                "pi: é is odd; replace it",
                "pi: é is odd",
                "Replace it.",
            ),
            (AlertKind::Site, "Odd.", "Odd", ""),
        ] {
            let alert = Alert::new(kind, Subject::Ring, String::new(), text.into());
            assert_eq!((alert.headline(), &*alert.advice(None)), (headline, advice));
        }
    }
}
