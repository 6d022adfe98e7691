//! Startup problems: errors in a board's configuration or environment that did not prevent it from
//! starting.
//!
//! These remain until the next start. Transient problems of the running board, such as a full disk
//! or an offline member, are reported separately.

use std::fmt;

use serde::Serialize;

use super::limit;

/// A problem that the owner should fix before the board is restarted.
///
/// Anybody who may read the board's status can see it, so it never quotes the contents of a key
/// file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// The path of the affected file as it was given, or `None` if no file is involved.
    pub file: Option<String>,
    /// The line, counted from 1. `None` if it is unknown or the whole file is affected.
    pub line: Option<usize>,
    /// A description of the problem.
    pub reason: String,
    /// A description of the fix; may be empty.
    pub remedy: String,
}

impl Problem {
    /// Creates a problem of a file, or of one of its lines.
    pub fn of_file(file: &str, line: Option<usize>, reason: &str, remedy: &str) -> Self {
        Problem {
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
        (!reason.is_empty()).then(|| Problem {
            file: None,
            line: None,
            reason: reason.to_owned(),
            remedy: remedy.to_owned(),
        })
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.file, self.line) {
            (Some(file), Some(line)) => write!(f, "{file}, line {line}: ")?,
            (Some(file), None) => write!(f, "{file}: ")?,
            (None, _) => {}
        }
        f.write_str(&self.reason)?;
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
        let of = |line| Problem::of_file("a.toml", line, "this is wrong", "mend it").to_string();
        assert_eq!(of(Some(3)), "a.toml, line 3: this is wrong; mend it");
        assert_eq!(of(None), "a.toml: this is wrong; mend it");
    }

    #[test]
    fn script_line_splits_into_reason_and_remedy() {
        let problem = Problem::from_line("data: damaged; write it; anew\n").unwrap();
        assert_eq!((problem.file.clone(), problem.line), (None, None));
        assert_eq!(problem.reason, "data: damaged");
        assert_eq!(problem.remedy, "write it; anew");
        assert_eq!(problem.to_string(), "data: damaged; write it; anew");
        assert_eq!(Problem::from_line("boot: gone").unwrap().remedy, "");
        assert_eq!(Problem::from_line(" \n"), None);
    }

    #[test]
    fn problem_is_truncated_and_has_no_control_characters() {
        let long = format!("\u{1b}[2Ja\n{}", "x".repeat(4 * limit::PROBLEM_CHARS_MAX));
        let problem = Problem::of_file(&long, None, &long, &long);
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
