//! `roundel top`: a live view of the ring in a terminal.
//!
//! The verb sends one JSON-RPC batch each interval (`poll`), never two at a time, and fails over
//! to another board if the queried one goes offline (`poller`). The content (`model`, `view`)
//! is separate from the drawing (`draw`). Without a terminal only `--json` works. The terminal is
//! restored on every exit except SIGKILL.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::client::args::ClientArgs;
use super::client::rpc::Client;
use super::client::target;
use super::failure::Failure;
use super::output::out::{Out, colours_wanted};
use super::output::terminal::{Ending, Settings};

mod canvas;
mod change;
mod draw;
mod keys;
mod model;
mod poll;
mod poller;
mod rate;
#[cfg(test)]
mod tests;
mod view;

use canvas::Canvas;
use draw::Screen;
use keys::{Key, spawn_key_reader};
use model::Model;
use poller::{PollOutcome, Poller};

/// The reply timeout: the slowest board's share of a poll, plus network time.
const REPLY_TIMEOUT: Duration = Duration::from_secs(8);
/// The maximum delay before a failed poll is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The redraw interval, which keeps displayed times current.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);
/// The terminal size to assume if it is unknown.
const SIZE_DEFAULT: (usize, usize) = (80, 24);

/// Arguments of `roundel top`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Press q, Esc or Ctrl-C to quit, the arrow keys or PgUp/PgDn to scroll, s to sort, and h or ? for \
help. The markers are the same as in `roundel ring`. Statistics for each board are shown in rings \
of up to 32 boards. With --json, prints one snapshot and exits.")]
pub struct Args {
    /// Seconds between refreshes.
    #[arg(long, value_name = "S", default_value_t = 1,
        value_parser = clap::value_parser!(u64).range(1..=3600))]
    interval: u64,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Shows the ring until a key press or a signal ends it, or prints one overview.
///
/// # Errors
/// A usage error without a terminal and without `--json`. Fails if no board is found, and with
/// `--json` if a call fails. On screen, a board that does not respond is reported and retried, and
/// then another board is tried.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let terminal = out.is_terminal && std::io::stdin().is_terminal();
    if !terminal && !args.client.json {
        return Err(Failure::usage(
            "`roundel top` needs a terminal",
            "add --json for a single snapshot, or use `roundel status` and `roundel nodes`",
        ));
    }
    let client = target::connect(&args.client).await?;
    let mut client = client.with_answer_time_max(REPLY_TIMEOUT);
    if args.client.json {
        let replies = overview(&mut client).await?;
        return Ok(writeln!(out, "{replies}")?);
    }
    watch(client, Duration::from_secs(args.interval)).await
}

/// Returns one overview as JSON. Polls for the ring's size first, then for every board's
/// statistics.
async fn overview(client: &mut Client) -> Result<String, Failure> {
    let replies = poll::fetch(client, false).await?;
    let all_boards = replies.parse().is_ok_and(|poll| poll.should_poll_all());
    let replies = match all_boards {
        true => poll::fetch(client, true).await?,
        false => replies,
    };
    Ok(replies.to_json())
}

/// The terminal's current content and capabilities.
#[derive(Default)]
struct Terminal {
    displayed: Option<Canvas>,
    colours: bool,
}

impl Terminal {
    fn show(&mut self, view: &view::View, screen: &mut Screen) -> std::io::Result<()> {
        let size = terminal_size::terminal_size_of(std::io::stdout());
        let (width, height) = size.map_or(SIZE_DEFAULT, |(width, height)| {
            (usize::from(width.0), usize::from(height.0))
        });
        let mut canvas = Canvas::new(width, height);
        draw::draw(&mut canvas, view, screen);
        let change = canvas.diff(self.displayed.as_ref(), self.colours);
        self.displayed = Some(canvas);
        let mut to = std::io::stdout().lock();
        to.write_all(change.as_bytes())?;
        to.flush()
    }
}

async fn watch(client: Client, interval: Duration) -> Result<(), Failure> {
    let mut signals = Ending::new()?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut resized = signal(SignalKind::window_change())?;
    let settings = Settings::keep()?;
    let mut model = Model::new(client.address().to_string());
    let mut screen = Screen::default();
    let started = Instant::now();
    let mut terminal = Terminal {
        colours: colours_wanted(),
        ..Terminal::default()
    };
    settings.take_screen()?;
    let mut keys = spawn_key_reader()?;
    let mut polls = spawn_poller(Poller::new(client, REPLY_TIMEOUT), interval);
    let mut redraw = tokio::time::interval(REDRAW_INTERVAL);
    loop {
        let now = started.elapsed();
        terminal.show(&model.view(now), &mut screen)?;
        tokio::select! {
            key = keys.recv() => match key {
                Some(key) => if !handle_key(key?, &mut model, &mut screen) {
                    return Ok(());
                },
                None => return Ok(()),
            },
            outcome = polls.recv() => match outcome {
                Some(PollOutcome::Replied(poll)) => model.on_poll(started.elapsed(), *poll),
                Some(PollOutcome::FailedOver(to, poll)) => {
                    model.on_failover(started.elapsed(), to.to_string(), *poll);
                }
                Some(PollOutcome::Failed(why)) => model.on_failure(started.elapsed(), &why),
                None => return Err(Failure::failed("polling stopped unexpectedly")),
            },
            _ = redraw.tick() => {}
            _ = resized.recv() => {}
            () = signals.came() => return Ok(()),
            _ = interrupt.recv() => return Ok(()),
        }
    }
}

/// Spawns the polling task. The interval counts from one reply to the next request, and is shorter
/// after a failure.
fn spawn_poller(mut poller: Poller, interval: Duration) -> mpsc::Receiver<PollOutcome> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        loop {
            let outcome = poller.poll_once().await;
            let wait = match outcome {
                PollOutcome::Failed(_) => interval.min(RETRY_DELAY),
                PollOutcome::Replied(_) | PollOutcome::FailedOver(..) => interval,
            };
            if sender.send(outcome).await.is_err() {
                return;
            }
            tokio::time::sleep(wait).await;
        }
    });
    receiver
}

/// Handles a key press. Returns false to quit.
fn handle_key(key: Key, model: &mut Model, screen: &mut Screen) -> bool {
    let page = screen.page.max(1);
    match key {
        Key::Escape if screen.help => screen.help = false,
        Key::Interrupt | Key::Escape | Key::Char('q') => return false,
        Key::Char('h' | '?') => screen.help = !screen.help,
        Key::Char('s') => model.sort_next(),
        Key::Char(_) => {}
        Key::Up => screen.scroll = screen.scroll.saturating_sub(1),
        Key::Down => screen.scroll = screen.scroll.saturating_add(1),
        Key::PageUp => screen.scroll = screen.scroll.saturating_sub(page),
        Key::PageDown => screen.scroll = screen.scroll.saturating_add(page),
        Key::Home => screen.scroll = 0,
        // Drawing clamps this to the last page.
        Key::End => screen.scroll = usize::MAX,
    }
    true
}
