//! The end of a board that is erased: the process deletes its files, and then stays idle.
//!
//! If it exited, a supervisor might start a new board, which could join the ring and get all the
//! data again. Meanwhile it answers each request with the state of the erasure.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::signal::Signals;
use super::task::feed_watchdog;
use super::{RunError, system};
use roundel_config::Config;
use roundel_runtime::datadir::DataDir;
use roundel_runtime::{erasure, privilege};

/// The header field of each response while the files are deleted.
pub const FIELD_RUNNING: &str = "Roundel-Erasure: running";
/// The header field of each response afterwards.
pub const FIELD_DONE: &str = "Roundel-Erasure: done";
const DONE: &str = "This board is erased. Switch it off, or stop roundel. At its next start it is \
    a new board.";
/// The time for one client, and the pause after a failed `accept`.
const CLIENT_TIME_MAX: Duration = Duration::from_secs(1);
const REQUEST_BYTES_MAX: u64 = 64 * 1_024;

/// Finishes the pending erasure, and returns after a signal, or at once with `is_stopping`.
///
/// # Errors
/// [`RunError`] if a file cannot be deleted. The next start tries again.
pub(super) async fn finish(
    config: &Config,
    listeners: Vec<TcpListener>,
    is_stopping: bool,
) -> Result<(), RunError> {
    let mut signals = Signals::new()?;
    let directory = DataDir::lock(&config.data)?;
    let is_done = Arc::new(AtomicBool::new(false));
    for listener in listeners {
        tokio::spawn(answer(listener, is_done.clone()));
    }
    privilege::drop_privileges(&config.data).map_err(system("cannot drop privileges"))?;
    tokio::spawn(feed_watchdog());
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
    tracing::info!("erasing this board");
    let erased = tokio::task::spawn_blocking(move || erasure::finish(&directory)).await;
    erased.unwrap_or_else(|it| Err(it.into())).map_err(system(
        "cannot finish erasing this board; check its disk, and start it again",
    ))?;
    is_done.store(true, Ordering::Relaxed);
    tracing::info!("{DONE}");
    let line = match config.prints_json {
        true => r#"{"erased":true}"#,
        false => "erased",
    };
    // A closed standard output is not an error.
    let _ = writeln!(std::io::stdout(), "{line}");
    if !is_stopping {
        signals.next().await;
    }
    Ok(())
}

/// Answers one client at a time.
async fn answer(listener: TcpListener, is_done: Arc<AtomicBool>) {
    loop {
        let Ok((mut stream, _)) = listener.accept().await else {
            tokio::time::sleep(CLIENT_TIME_MAX).await;
            continue;
        };
        let (field, text) = match is_done.load(Ordering::Relaxed) {
            true => (FIELD_DONE, DONE),
            false => (FIELD_RUNNING, "This board is being erased. Leave it on."),
        };
        let response = format!(
            "HTTP/1.1 410 Gone\r\n{field}\r\nContent-Type: text/plain\r\nCache-Control: no-store\
             \r\nConnection: close\r\nContent-Length: {}\r\n\r\n{text}",
            text.len()
        );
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
