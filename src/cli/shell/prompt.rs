//! The interactive prompt: a line editor with completion, and a history file that only the user can
//! read.
//!
//! Reading a line blocks, so [`PromptThread`] does it on a separate thread while signals are
//! handled.

use std::ffi::OsString;
use std::fs::{DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{CompletionType, Config, Context, Editor, Helper};
use tokio::sync::mpsc;

use super::scan::Splitter;
use super::session::COMMANDS;
use crate::output::out::{escaped, note};

/// The maximum number of lines in the history.
const HISTORY_MAX: usize = 1_000;

/// The user's input at the prompt.
#[derive(Debug)]
pub enum Input {
    /// One or more commands.
    Text(String),
    /// Ctrl-C: the line was discarded.
    Cancelled,
    /// Ctrl-D: end of input.
    Eof,
}

/// A blocking line editor with completion and history.
pub struct Prompt {
    editor: Editor<Completions, FileHistory>,
    /// The history file; `None` if the history cannot be saved.
    history: Option<PathBuf>,
}

impl Prompt {
    /// Creates the editor and loads the history. If the history file is unusable, prints a note and
    /// continues without it.
    ///
    /// # Errors
    /// Fails if the terminal cannot be used.
    pub fn new(methods: Vec<&'static str>) -> Result<Self, io::Error> {
        let config = Config::builder()
            .max_history_size(HISTORY_MAX)
            .map_err(to_io)?
            .history_ignore_space(true)
            .completion_type(CompletionType::List)
            .build();
        let mut editor = Editor::with_config(config).map_err(to_io)?;
        editor.set_helper(Some(Completions {
            methods,
            names: Vec::new(),
        }));
        let mut prompt = Prompt {
            editor,
            history: history_path(std::env::var_os("XDG_STATE_HOME"), std::env::var_os("HOME")),
        };
        let opened = prompt.open_history();
        prompt.check_history(opened);
        Ok(prompt)
    }

    fn open_history(&mut self) -> Result<(), io::Error> {
        let Some(path) = &self.history else {
            return Ok(());
        };
        if let Some(parent) = path.parent() {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(parent)?;
        }
        if path.exists() {
            make_private(path)?;
            self.editor.load_history(path).map_err(to_io)?;
        }
        Ok(())
    }

    /// Disables the history file and prints a note if `result` is an error.
    fn check_history(&mut self, result: Result<(), io::Error>) {
        if let (Err(error), Some(path)) = (result, &self.history) {
            note(&format!(
                "cannot save the history to {}: {error}",
                path.display()
            ));
            self.history = None;
        }
    }

    /// Blocks until the user has entered one or more commands.
    ///
    /// # Errors
    /// Any I/O error from the terminal.
    pub fn read(&mut self, prompt: &str, names: Vec<String>) -> Result<Input, io::Error> {
        if let Some(completions) = self.editor.helper_mut() {
            completions.names = names
                .into_iter()
                .filter(|name| *name == escaped(name))
                .collect();
        }
        let text = match self.editor.readline(prompt) {
            Ok(text) => text,
            Err(ReadlineError::Interrupted) => return Ok(Input::Cancelled),
            Err(ReadlineError::Eof) => return Ok(Input::Eof),
            Err(error) => return Err(to_io(error)),
        };
        let added = self.editor.add_history_entry(text.as_str()).map_err(to_io);
        let saved = added.and_then(|added| match (&self.history, added) {
            (Some(path), true) => {
                self.editor.append_history(path).map_err(to_io)?;
                make_private(path)
            }
            _ => Ok(()),
        });
        self.check_history(saved);
        Ok(Input::Text(text))
    }
}

/// An async handle to a [`Prompt`] that runs on its own thread.
pub struct PromptThread {
    requests: std::sync::mpsc::Sender<(String, Vec<String>)>,
    typed: mpsc::UnboundedReceiver<Result<Input, io::Error>>,
}

impl PromptThread {
    /// Spawns the thread, without prompting yet. The thread ends when this handle is dropped, or
    /// with the process if it is blocked in a read.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn new(mut prompt: Prompt) -> Result<Self, io::Error> {
        let (requests, pending) = std::sync::mpsc::channel::<(String, Vec<String>)>();
        let (replies, typed) = mpsc::unbounded_channel();
        std::thread::Builder::new().spawn(move || {
            while let Ok((label, names)) = pending.recv() {
                if replies.send(prompt.read(&label, names)).is_err() {
                    return;
                }
            }
        })?;
        Ok(PromptThread { requests, typed })
    }

    /// Like [`Prompt::read`]. Only one read may be pending at a time.
    ///
    /// # Errors
    /// As [`Prompt::read`].
    pub async fn read(&mut self, label: String, names: Vec<String>) -> Result<Input, io::Error> {
        let closed = || io::Error::other("the prompt closed unexpectedly");
        self.requests.send((label, names)).map_err(|_| closed())?;
        self.typed.recv().await.unwrap_or_else(|| Err(closed()))
    }
}

fn make_private(path: &Path) -> Result<(), io::Error> {
    std::fs::set_permissions(path, Permissions::from_mode(0o600))
}

fn to_io(error: ReadlineError) -> io::Error {
    match error {
        ReadlineError::Io(error) => error,
        other => io::Error::other(other.to_string()),
    }
}

/// Returns the path of the history file. Relative paths are ignored, as the XDG Base Directory
/// Specification requires.
fn history_path(xdg: Option<OsString>, home: Option<OsString>) -> Option<PathBuf> {
    let absolute = |path: OsString| Some(PathBuf::from(path)).filter(|path| path.is_absolute());
    let from_home = || Some(home.and_then(absolute)?.join(".local/state"));
    let state = xdg.and_then(absolute).or_else(from_home)?;
    Some(state.join("roundel/shell_history"))
}

/// The completion candidates: method names and board names.
struct Completions {
    methods: Vec<&'static str>,
    names: Vec<String>,
}

impl Completions {
    /// Returns the start of the word before the cursor, and its completions.
    fn candidates(&self, before: &str) -> (usize, Vec<String>) {
        let command = before.rfind([';', '\n']).map_or(0, |at| at + 1);
        let command = command + before[command..].len() - before[command..].trim_start().len();
        let text = &before[command..];
        let names = || self.names.iter().cloned();
        let plain = || COMMANDS.iter().map(|&name| name.to_owned());
        let methods = || self.methods.iter().map(|&name| name.to_owned());
        let (typed, all): (usize, Vec<String>) = if let Some(open) = text.find('(') {
            // Only the board can be completed, not the params.
            let object = &text[open + 1..];
            let start = open + 1 + object.len() - object.trim_start().len();
            match object.contains([',', '"', '{', '[']) {
                true => return (before.len(), Vec::new()),
                false => (start, names().chain(["*".to_owned()]).collect()),
            }
        } else {
            match text.split_once(char::is_whitespace) {
                None => (0, plain().chain(methods().map(|name| name + "(")).collect()),
                Some(("use", rest)) => (text.len() - rest.trim_start().len(), names().collect()),
                Some(("help", rest)) => {
                    let start = text.len() - rest.trim_start().len();
                    (start, plain().chain(methods()).collect())
                }
                Some(_) => return (before.len(), Vec::new()),
            }
        };
        let word = &text[typed..];
        let mut matching: Vec<String> = Vec::new();
        for name in all {
            if name.starts_with(word) && !matching.contains(&name) {
                matching.push(name);
            }
        }
        (command + typed, matching)
    }
}

impl Completer for Completions {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        pos: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.candidates(&line[..pos]))
    }
}

impl Validator for Completions {
    /// Input with an open bracket or quote continues on the next line.
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        let mut splitter = Splitter::default();
        splitter.push(context.input());
        Ok(match splitter.unclosed() {
            Some(_) => ValidationResult::Incomplete,
            None => ValidationResult::Valid(None),
        })
    }
}

impl Hinter for Completions {
    type Hint = String;
}

impl Highlighter for Completions {}

impl Helper for Completions {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn completions() -> Completions {
        Completions {
            methods: vec!["get_node_state", "get_node_stats", "put"],
            names: vec!["attic".to_owned(), "cellar".to_owned()],
        }
    }

    #[test]
    fn commands_methods_and_boards_are_completed() {
        for (before, start, candidates) in [
            ("se", 0, &["search"][..]),
            ("get_n", 0, &["get_node_state(", "get_node_stats("]),
            ("status; use at", 12, &["attic"]),
            ("use ", 4, &["attic", "cellar"]),
            ("get_node_state(", 15, &["attic", "cellar", "*"]),
            ("echo( ce", 6, &["cellar"]),
            ("help get_node_statu", 5, &[]),
            ("help pu", 5, &["put"]),
            ("put(attic, ", 11, &[]),
            ("put k va", 8, &[]),
        ] {
            let (at, found) = completions().candidates(before);
            assert_eq!(
                (at, found),
                (start, candidates.iter().map(|&c| c.into()).collect())
            );
        }
    }

    #[test]
    fn history_is_in_the_xdg_state_directory() {
        let of = |xdg: Option<&str>, home: Option<&str>| {
            let path = history_path(xdg.map(Into::into), home.map(Into::into));
            path.map(|path| path.display().to_string())
        };
        assert_eq!(
            of(Some("/s"), Some("/h")).as_deref(),
            Some("/s/roundel/shell_history")
        );
        let from_home = "/h/.local/state/roundel/shell_history";
        assert_eq!(of(Some("s"), Some("/h")).as_deref(), Some(from_home));
        assert_eq!(of(None, None), None);
    }

    proptest! {
        #[test]
        fn any_line_can_be_completed(line in "\\PC{0,30}") {
            let (at, _) = completions().candidates(&line);
            prop_assert!(line.is_char_boundary(at));
        }
    }
}
