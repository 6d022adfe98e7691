//! The end of a board that is erased: the process overwrites its files, and then stays idle. On an
//! SD card image root does the work, and the process only passes root's reports on.
//!
//! If it exited, a supervisor might start a new board, which could join the ring and get all the
//! data again. Meanwhile it answers each request with a [`Report`].

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};

use super::signal::Signals;
use super::task::feed_watchdog;
use super::{RunError, system};
use roundel_base::id::Id;
use roundel_config::Config;
use roundel_runtime::datadir::DataDir;
use roundel_runtime::erasure::{self, Event, Outcome};
use roundel_runtime::privilege;
use roundel_service::erasure::{BOARD_FIELD, PROGRESS_FIELD, Progress};

/// The limit of an erasure on a disk that is not the board's own.
pub const REMOVED_EARLIER: &str = "Files that it removed earlier may still be recoverable from its \
    disk, and so may old copies of small files, keys and secrets. Overwrite the whole disk before \
    you give it away.";
/// Describes [`Outcome::Partial`].
pub const PARTIAL: &str = "This board is not fully erased. Its files are deleted, but some were \
    links or belonged to another account, and their data was not overwritten.";
/// The time for one client, and the pause after a failed `accept`.
const CLIENT_TIME_MAX: Duration = Duration::from_secs(1);
const REQUEST_BYTES_MAX: u64 = 64 * 1_024;

/// The answer to every request while a board is erased, and afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The state, for programs.
    pub state: Progress,
    /// The progress and the next step, for the owner.
    pub text: String,
}

impl Report {
    /// Returns the report in an HTTP response, if it has one.
    pub fn from_response(response: &str) -> Option<Self> {
        let (head, text) = response.split_once("\r\n\r\n")?;
        let word = head
            .lines()
            .find_map(|it| it.strip_prefix(PROGRESS_FIELD)?.strip_prefix(": "))?;
        Some(Report::new(Progress::from_word(word)?, text))
    }

    /// Parses root's line, `STATE TEXT`.
    fn from_line(line: &str) -> Option<Self> {
        let (word, text) = line.trim_end().split_once(' ')?;
        Some(Report::new(Progress::from_word(word)?, text))
    }

    fn new(state: Progress, text: impl Into<String>) -> Self {
        let text = text.into();
        Report { state, text }
    }

    fn running(percent: u64) -> Self {
        let text = format!("This board is being erased: {percent} % overwritten. Leave it on.");
        Report::new(Progress::Running, text)
    }

    fn finished(outcome: Outcome) -> Self {
        let (state, text) = match outcome {
            Outcome::Complete => (Progress::Done, "This board is erased."),
            Outcome::Partial => (Progress::Partial, PARTIAL),
        };
        let next = "Switch it off, or stop roundel. At its next start it is a new board.";
        Report::new(state, format!("{text} {next} {REMOVED_EARLIER}"))
    }

    fn to_response(&self, board: Option<Id>) -> String {
        let board = match board {
            Some(id) => format!("{BOARD_FIELD}: {id}\r\n"),
            None => String::new(),
        };
        let refresh = match self.state {
            Progress::Running | Progress::Blocked => "Refresh: 2\r\n",
            Progress::Done | Progress::Partial => "",
        };
        format!(
            "HTTP/1.1 410 Gone\r\n{PROGRESS_FIELD}: {}\r\n{board}{refresh}\
             Content-Type: text/plain\r\nCache-Control: no-store\r\nConnection: close\r\n\
             Content-Length: {}\r\n\r\n{}",
            self.state.word(),
            self.text.len(),
            self.text
        )
    }
}

/// Finishes the pending erasure, and returns after a signal, or at its end with `is_stopping`.
///
/// # Errors
/// [`RunError`] if a file cannot be overwritten or deleted. The next start tries again.
pub(super) async fn finish(
    config: &Config,
    listeners: Vec<TcpListener>,
    is_stopping: bool,
) -> Result<(), RunError> {
    let mut signals = Signals::new()?;
    let directory = DataDir::lock(&config.data)?;
    let board = erasure::pending_board(&config.data);
    let (report, shown) = watch::channel(Report::running(0));
    for listener in listeners {
        let shown = shown.clone();
        tokio::spawn(answer(listener, board, move || shown.borrow().clone()));
    }
    privilege::drop_privileges(&config.data).map_err(system("cannot drop privileges"))?;
    tokio::spawn(feed_watchdog());
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
    tracing::info!("erasing this board");
    let ((sender, erased), progress) = (oneshot::channel(), report.clone());
    // The work can take hours. The event loop would wait for a blocking task when it stops.
    std::thread::spawn(move || {
        let outcome = erasure::finish(&directory, &mut |event| match event {
            Event::Percent(percent) => drop(progress.send_replace(Report::running(percent))),
            Event::Remnant(remnant) => tracing::warn!("{remnant}"),
        });
        drop(directory);
        let _stopped = sender.send(outcome);
    });
    let outcome = tokio::select! {
        erased = erased => erased.unwrap_or_else(|it| Err(std::io::Error::other(it))),
        () = signals.next() => {
            tracing::warn!("this board is not erased yet; start it again, and it continues");
            return Ok(());
        }
    };
    let outcome = outcome.map_err(system(
        "cannot finish erasing this board; check its disk, and start it again",
    ))?;
    report.send_replace(Report::finished(outcome));
    tracing::info!("{}", report.borrow().text);
    let line = match (outcome, config.prints_json) {
        (Outcome::Complete, true) => r#"{"erased":true}"#,
        (Outcome::Complete, false) => "erased",
        (Outcome::Partial, true) => r#"{"erased":false}"#,
        (Outcome::Partial, false) => "deleted",
    };
    // A closed standard output is not an error.
    let _ = writeln!(std::io::stdout(), "{line}");
    if !is_stopping {
        signals.next().await;
    }
    Ok(())
}

/// Answers with the report that root keeps in the file `path`, and returns after a signal.
///
/// # Errors
/// [`RunError`] if the signal handlers cannot be installed.
pub(super) async fn relay(path: PathBuf, listeners: Vec<TcpListener>) -> Result<(), RunError> {
    let mut signals = Signals::new()?;
    let board = std::fs::read_to_string(path.with_extension("board"));
    let board = board.ok().and_then(|it| it.parse().ok());
    let read = move || {
        let line = std::fs::read_to_string(&path).unwrap_or_default();
        Report::from_line(&line).unwrap_or_else(|| Report::running(0))
    };
    for listener in listeners {
        tokio::spawn(answer(listener, board, read.clone()));
    }
    signals.next().await;
    Ok(())
}

/// Answers one client at a time.
async fn answer(listener: TcpListener, board: Option<Id>, report: impl Fn() -> Report) {
    loop {
        let Ok((mut stream, _)) = listener.accept().await else {
            tokio::time::sleep(CLIENT_TIME_MAX).await;
            continue;
        };
        let response = report().to_response(board);
        let exchange = async {
            stream.read_u8().await?;
            stream.write_all(response.as_bytes()).await?;
            stream.shutdown().await?;
            // Closing with unread input would reset the connection.
            let mut rest = stream.take(REQUEST_BYTES_MAX);
            rest.read_to_end(&mut Vec::new()).await
        };
        let _ = tokio::time::timeout(CLIENT_TIME_MAX, exchange).await;
    }
}
