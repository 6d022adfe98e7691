//! Startup problems: errors in a board's configuration or environment that did not prevent it from
//! starting.
//!
//! These remain until the next start. Transient problems of the running board, such as a full disk
//! or an offline member, are reported separately.

use std::fmt;

use serde::ser::{Serialize, SerializeStruct, Serializer};

use super::limit;

/// A problem that the owner should fix before the board is restarted.
///
/// Anybody who may read the board's status can see it, so it never quotes the contents of a key
/// file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartupProblem {
    /// The path of the affected file as it was given, or `None` if no file is involved.
    pub file: Option<String>,
    /// The line, counted from 1. `None` if it is unknown or the whole file is affected.
    pub line: Option<usize>,
    /// A description of the problem. That of a script may begin with a label in square brackets.
    pub reason: String,
    /// A description of the fix; may be empty.
    pub remedy: String,
}

impl StartupProblem {
    /// Creates a problem of a file, or of one of its lines.
    pub fn of_file(file: &str, line: Option<usize>, reason: &str, remedy: &str) -> Self {
        StartupProblem {
            file: Some(sanitize(file)),
            line,
            reason: sanitize(reason),
            remedy: sanitize(remedy),
        }
    }

    /// Parses a line that a start script wrote: `REASON; REMEDY` or only `REASON`. Returns `None`
    /// for a blank line.
    pub fn from_line(line: &str) -> Option<Self> {
        let line = sanitize(line.trim());
        let (reason, remedy) = line.split_once("; ").unwrap_or((&line, ""));
        (!reason.is_empty()).then(|| StartupProblem {
            file: None,
            line: None,
            reason: reason.to_owned(),
            remedy: remedy.to_owned(),
        })
    }

    /// Returns the code of a line that begins with `[CODE]` or `[CODE INSTANCE]`, and the instance,
    /// which tells several problems of one code apart.
    pub fn label(&self) -> Option<(&str, &str)> {
        let (label, _) = self.split_label()?;
        Some(label.split_once(' ').unwrap_or((label, "")))
    }

    /// Returns the reason without its label.
    pub fn description(&self) -> &str {
        self.split_label().map_or(&self.reason, |(_, rest)| rest)
    }

    fn split_label(&self) -> Option<(&str, &str)> {
        let line = self
            .reason
            .strip_prefix('[')
            .filter(|_| self.file.is_none());
        line?.split_once("] ")
    }
}

impl Serialize for StartupProblem {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Problem", 4)?;
        fields.serialize_field("file", &self.file)?;
        fields.serialize_field("line", &self.line)?;
        fields.serialize_field("reason", self.description())?;
        fields.serialize_field("remedy", &self.remedy)?;
        fields.end()
    }
}

impl fmt::Display for StartupProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.file, self.line) {
            (Some(file), Some(line)) => write!(f, "{file}, line {line}: ")?,
            (Some(file), None) => write!(f, "{file}: ")?,
            (None, _) => {}
        }
        f.write_str(self.description())?;
        if !self.remedy.is_empty() {
            write!(f, "; {}", self.remedy)?;
        }
        Ok(())
    }
}

/// Truncates text to one line of [`limit::PROBLEM_CHARS_MAX`] characters and replaces control
/// characters.
fn sanitize(text: &str) -> String {
    let printable = |c: char| if c.is_control() { ' ' } else { c };
    let mut chars = text.chars();
    let mut short: String = (chars.by_ref().take(limit::PROBLEM_CHARS_MAX))
        .map(printable)
        .collect();
    if chars.next().is_some() {
        short.push('…');
    }
    short
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problem_displays_its_location_and_remedy() {
        let of =
            |line| StartupProblem::of_file("a.toml", line, "this is wrong", "mend it").to_string();
        assert_eq!(of(Some(3)), "a.toml, line 3: this is wrong; mend it");
        assert_eq!(of(None), "a.toml: this is wrong; mend it");
    }

    #[test]
    fn script_line_splits_into_reason_and_remedy() {
        let problem = StartupProblem::from_line("data: damaged; write it; anew\n").unwrap();
        assert_eq!((problem.file.clone(), problem.line), (None, None));
        assert_eq!(problem.reason, "data: damaged");
        assert_eq!(problem.remedy, "write it; anew");
        assert_eq!(problem.to_string(), "data: damaged; write it; anew");
        assert_eq!(StartupProblem::from_line("boot: gone").unwrap().remedy, "");
        assert_eq!(StartupProblem::from_line(" \n"), None);
    }

    #[test]
    fn label_of_a_line_is_its_code_and_is_never_shown() {
        let problem =
            StartupProblem::from_line("[disk_cloned WD 2] it is [a] clone; unplug it").unwrap();
        assert_eq!(problem.label(), Some(("disk_cloned", "WD 2")));
        assert_eq!(problem.to_string(), "it is [a] clone; unplug it");
        assert_eq!(serde_json::json!(problem)["reason"], "it is [a] clone");
        assert_eq!(
            StartupProblem::of_file("a", None, "[table] is unknown", "").label(),
            None
        );
    }

    #[test]
    fn problem_is_truncated_and_has_no_control_characters() {
        let long = format!("\u{1b}[2Ja\n{}", "x".repeat(4 * limit::PROBLEM_CHARS_MAX));
        let problem = StartupProblem::of_file(&long, None, &long, &long);
        for text in [
            problem.file.as_ref().unwrap(),
            &problem.reason,
            &problem.remedy,
        ] {
            assert_eq!(text.chars().count(), limit::PROBLEM_CHARS_MAX + 1);
            assert!(!text.contains(char::is_control), "{text:?}");
        }
    }
}
