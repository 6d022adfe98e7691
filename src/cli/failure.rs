//! A verb that did not do what it was asked: what was wrong, what to do next, the exit code.
//!
//! Every failure a person sees comes through here, so that each ends with a next step. It is
//! not an error type for other layers to match on: theirs are turned into words here.

use std::io;

use serde_json::{Value, json};

use super::output::out::write_remark;

/// Which exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The reader of our output has gone; nobody needs to be told.
    Unread,
    /// Exit code 1.
    Failed,
    /// Exit code 2.
    Usage,
    /// Exit code 3.
    NotFound,
    /// Exit code 4.
    Unavailable,
    /// Exit code 5.
    Unauthorised,
    /// Exit code 6.
    Unmet,
    /// The exit code of a command that has said itself what was wrong.
    Command(u8),
    /// The node's own exit code; its message says what to do.
    Node(u8),
}

/// What went wrong and what to do.
#[derive(Clone, Debug)]
pub struct Failure {
    kind: Kind,
    what: String,
    next: String,
    /// The board's own error object, for machines.
    answer: Option<Value>,
    /// The failure may be temporary, although its kind is not `Unavailable`.
    is_transient: bool,
}

impl Failure {
    /// A failure of a kind, with a sentence each for what was wrong and what to do.
    pub fn new(kind: Kind, what: impl Into<String>, next: impl Into<String>) -> Self {
        Failure {
            kind,
            what: what.into(),
            next: next.into(),
            answer: None,
            is_transient: false,
        }
    }

    /// The environment is to blame and only the person can know why.
    pub fn failed(what: impl Into<String>) -> Self {
        let next = "try again; if it comes back, `roundel doctor` looks for the cause";
        Failure::new(Kind::Failed, what, next)
    }

    /// The arguments are to blame.
    pub fn usage(what: impl Into<String>, next: impl Into<String>) -> Self {
        Failure::new(Kind::Usage, what, next)
    }

    /// The process's exit code.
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

    /// What was wrong, without the next step.
    pub fn what(&self) -> &str {
        &self.what
    }

    /// Which exit code it means.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Whether a later attempt may succeed without anybody's help.
    pub(crate) fn is_transient(&self) -> bool {
        self.is_transient || self.kind == Kind::Unavailable
    }

    /// The same, marked as one that may pass, such as while the network starts.
    pub(crate) fn transient(mut self) -> Self {
        self.is_transient = true;
        self
    }

    /// The same, with the error object of the board that answered it, for machines.
    pub fn with_answer(mut self, answer: Value) -> Self {
        self.answer = Some(answer);
        self
    }

    /// The same, with the code that a board answered among the words.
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

    /// The same, with where it was.
    pub fn at(mut self, place: &str) -> Self {
        self.what = format!("{place}: {}", self.what);
        self
    }

    /// The same with another next step.
    pub fn with_next(mut self, next: &str) -> Self {
        next.clone_into(&mut self.next);
        self
    }

    /// Says it on standard error: two lines for a person, one JSON object for a machine.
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
        // With standard error closed there is no place left to complain to.
        let _ = write_remark(&text);
    }
}

impl From<io::Error> for Failure {
    /// An error of writing our own output.
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Failure::new(Kind::Unread, "", "");
        }
        Failure::new(
            Kind::Failed,
            format!("the output cannot be written: {error}"),
            "make room, or send the output elsewhere",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_that_has_gone_is_no_failure() {
        let failure = Failure::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert_eq!(failure.exit_code(), 0);
    }
}
