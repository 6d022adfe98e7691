//! The question before a command replaces what the user has not named and cannot get back.
//!
//! Such a command first does the rest of its work, and names each thing that it skips. It then
//! asks once for all of them. With `--yes` it skips nothing.

use tokio::sync::oneshot;

use crate::failure::{Failure, Kind};
use crate::output::out::note;
use crate::output::progress::clear_line;
use crate::remove::ask;

/// Names something that is not replaced for now.
pub(crate) fn note_skipped(name: &str) {
    clear_line();
    note(&format!("skipping {name}: it exists with other content"));
}

/// Asks whether to replace `things`, such as "3 files". Without a terminal the answer is no.
pub(crate) async fn is_confirmed(things: &str) -> bool {
    let question = format!("Replace {things} (named above)? This cannot be undone.");
    // The event loop must go on, because it may have to handle Ctrl-C.
    let (sender, answer) = oneshot::channel();
    std::thread::spawn(move || sender.send(ask(&question).is_ok()));
    answer.await.unwrap_or(false)
}

/// Returns the result of a command that has not replaced `things`.
pub(crate) fn not_replaced(things: &str) -> Failure {
    Failure::new(
        Kind::Failed,
        format!("did not replace {things} (named above)"),
        "save what you still need of them, and run the command again with --yes",
    )
}
