//! The error of a verb: the problem, the next step for the user, and the exit code.
//!
//! Every error that a user sees passes through [`Failure`], so that each one ends with a next step.
//! Other layers do not match on this type; their errors are converted into its text.

use std::io;

use serde_json::{Value, json};

use super::output::out::write_remark;

/// The category of a failure, which determines the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Standard output is a broken pipe. Exit code 0, without a message.
    Unread,
    /// A general failure. Exit code 1.
    Failed,
    /// Wrong usage. Exit code 2.
    Usage,
    /// Not found. Exit code 3.
    NotFound,
    /// Unavailable; a later retry may succeed. Exit code 4.
    Unavailable,
    /// Unauthorised. Exit code 5.
    Unauthorised,
    /// A condition was not met, or a lock was lost. Exit code 6.
    Unmet,
    /// The exit code of a command that has reported its own error.
    Command(u8),
    /// The node's exit code. The node's message includes the next step.
    Node(u8),
}

/// An error message with a suggested next step and an exit code.
#[derive(Clone, Debug)]
pub struct Failure {
    kind: Kind,
    what: String,
    next: String,
    /// The board's JSON-RPC error object, for `--json`.
    answer: Option<Value>,
    /// The failure may be temporary, although its kind is not `Unavailable`.
    is_transient: bool,
}

impl Failure {
    /// Creates a failure from one sentence for the problem and one for the next step.
    pub fn new(kind: Kind, what: impl Into<String>, next: impl Into<String>) -> Self {
        Failure {
            kind,
            what: what.into(),
            next: next.into(),
            answer: None,
            is_transient: false,
        }
    }

    /// Creates a failure caused by the environment, for which no specific remedy is known.
    pub fn failed(what: impl Into<String>) -> Self {
        let next = "try again; if the error persists, run `roundel doctor`";
        Failure::new(Kind::Failed, what, next)
    }

    /// Creates a failure caused by wrong arguments.
    pub fn usage(what: impl Into<String>, next: impl Into<String>) -> Self {
        Failure::new(Kind::Usage, what, next)
    }

    /// Returns the exit code for the process.
    pub fn exit_code(&self) -> u8 {
        match self.kind {
            Kind::Unread => 0,
            Kind::Failed => 1,
            Kind::Usage => 2,
            Kind::NotFound => 3,
            Kind::Unavailable => 4,
            Kind::Unauthorised => 5,
            Kind::Unmet => 6,
            Kind::Command(code) | Kind::Node(code) => code,
        }
    }

    /// Returns the error message, without the next step.
    pub fn what(&self) -> &str {
        &self.what
    }

    /// Returns the category, which determines the exit code.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Returns whether the board has answered with this error code.
    pub(crate) fn has_code(&self, code: roundel_wire::jsonrpc::Code) -> bool {
        self.answer
            .as_ref()
            .is_some_and(|it| it["code"] == code.number())
    }

    /// Returns whether a retry may succeed without the user's help.
    pub(crate) fn is_transient(&self) -> bool {
        self.is_transient || self.kind == Kind::Unavailable
    }

    /// Marks the failure as possibly temporary, for example while the network starts.
    pub(crate) fn transient(mut self) -> Self {
        self.is_transient = true;
        self
    }

    /// Attaches the board's JSON-RPC error object, for `--json`.
    pub fn with_answer(mut self, answer: Value) -> Self {
        self.answer = Some(answer);
        self
    }

    /// Appends the board's error code to the message, if there is one.
    pub fn coded(mut self) -> Self {
        if let Some(code) = self
            .answer
            .as_ref()
            .and_then(|answer| answer["code"].as_i64())
        {
            self.what = format!("{} [{code}]", self.what);
        }
        self
    }

    /// Prefixes the message with the location of the error.
    pub fn at(mut self, location: &str) -> Self {
        self.what = format!("{location}: {}", self.what);
        self
    }

    /// Replaces the category.
    pub(crate) fn with_kind(mut self, kind: Kind) -> Self {
        self.kind = kind;
        self
    }

    /// Replaces the message.
    pub(crate) fn with_what(mut self, what: &str) -> Self {
        what.clone_into(&mut self.what);
        self
    }

    /// Replaces the suggested next step.
    pub fn with_next(mut self, next: &str) -> Self {
        next.clone_into(&mut self.next);
        self
    }

    /// Prints the failure on standard error, as two lines of text or as one JSON object.
    pub fn report(&self, json: bool) {
        if matches!(self.kind, Kind::Unread | Kind::Command(_)) {
            return;
        }
        let text = if json {
            let error = json!({"error": {
                "exit": self.exit_code(), "message": self.what, "next": self.next,
                "answer": self.answer,
            }});
            format!("{error}\n")
        } else if self.next.is_empty() {
            format!("roundel: {}\n", self.what)
        } else {
            format!("roundel: {}\n  next: {}\n", self.what, self.next)
        };
        // If standard error is closed, there is nowhere left to report to.
        let _ = write_remark(&text);
    }
}

impl From<io::Error> for Failure {
    /// Converts an error from writing the verb's output.
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Failure::new(Kind::Unread, "", "");
        }
        Failure::new(
            Kind::Failed,
            format!("cannot write the output: {error}"),
            "free some disk space, or redirect the output",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_pipe_exits_with_zero() {
        let failure = Failure::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert_eq!(failure.exit_code(), 0);
    }
}
