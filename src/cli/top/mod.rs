//! `roundel top`: a live view of the ring in a terminal.
//!
//! The verb sends one JSON-RPC batch each interval (`poll`), never two at a time, and fails over
//! to another board if the queried one goes offline (`poller`). The content (`model`, `view`)
//! is separate from the drawing (`draw`). Without a terminal only `--json` works. The terminal is
//! restored on every exit except SIGKILL.

use std::io::{self, IsTerminal, Write};
use std::mem::ManuallyDrop;
use std::time::{Duration, Instant};

use ratatui::backend::{Backend, CrosstermBackend};
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::Rect;
use ratatui::{DefaultTerminal, Terminal, TerminalOptions, Viewport};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use super::client::args::ClientArgs;
use super::client::rpc::Client;
use super::client::target;
use super::failure::Failure;
use super::output::out::{Out, colours_wanted};
use super::output::terminal::Ending;

mod change;
mod draw;
mod model;
mod poll;
mod poller;
mod rate;
#[cfg(test)]
mod tests;
mod view;

use draw::Screen;
use model::Model;
use poller::{PollOutcome, Poller};

/// The reply timeout: the slowest board's share of a poll, plus network time.
const REPLY_TIMEOUT: Duration = Duration::from_secs(8);
/// The maximum delay before a failed poll is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The redraw interval, which keeps displayed times current.
const REDRAW_INTERVAL: Duration = Duration::from_secs(1);
/// The screen of a terminal that reports no size.
const AREA_DEFAULT: Rect = Rect::new(0, 0, 80, 24);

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
    let terminal = out.is_terminal && io::stdin().is_terminal();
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

async fn watch(client: Client, interval: Duration) -> Result<(), Failure> {
    let signals = (Ending::new()?, signal(SignalKind::interrupt())?);
    // Its destructor would panic on a terminal that has been closed.
    let mut terminal = ManuallyDrop::new(take_screen()?);
    let result = show(&mut terminal, client, interval, signals).await;
    // A terminal that has been closed needs no restoring.
    let _ = ratatui::try_restore().and_then(|()| terminal.show_cursor());
    result
}

/// Switches to the alternate screen and to raw input.
fn take_screen() -> io::Result<DefaultTerminal> {
    let mut terminal = ratatui::try_init()?;
    // A serial console has no alternate screen, and reports no size.
    terminal.backend_mut().clear()?;
    if terminal.get_frame().area().is_empty() {
        let viewport = Viewport::Fixed(AREA_DEFAULT);
        let backend = CrosstermBackend::new(io::stdout());
        return Terminal::with_options(backend, TerminalOptions { viewport });
    }
    Ok(terminal)
}

async fn show(
    terminal: &mut DefaultTerminal,
    client: Client,
    interval: Duration,
    (mut signals, mut interrupt): (Ending, Signal),
) -> Result<(), Failure> {
    let mut model = Model::new(client.address().to_string());
    let mut screen = Screen {
        has_colours: colours_wanted(),
        ..Screen::default()
    };
    let started = Instant::now();
    let mut events = spawn_event_reader()?;
    let mut polls = spawn_poller(Poller::new(client, REPLY_TIMEOUT), interval);
    let mut redraw = tokio::time::interval(REDRAW_INTERVAL);
    loop {
        let view = model.view(started.elapsed());
        terminal.draw(|frame| draw::draw(frame.buffer_mut(), &view, &mut screen))?;
        tokio::select! {
            event = events.recv() => match event.transpose()? {
                Some(Event::Key(key)) => if !handle_key(key, &mut model, &mut screen) {
                    return Ok(());
                },
                // For example a new size, which the next drawing takes.
                Some(_) => {}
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
            () = signals.came() => return Ok(()),
            _ = interrupt.recv() => return Ok(()),
        }
    }
}

/// Spawns a thread that reads the terminal. The read blocks, so the thread may live until the
/// process exits.
fn spawn_event_reader() -> io::Result<mpsc::Receiver<io::Result<Event>>> {
    let (sender, receiver) = mpsc::channel(16);
    std::thread::Builder::new()
        .spawn(move || while sender.blocking_send(event::read()).is_ok() {})?;
    Ok(receiver)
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
fn handle_key(key: KeyEvent, model: &mut Model, screen: &mut Screen) -> bool {
    let page = screen.page.max(1);
    match key.code {
        KeyCode::Char(c) if key.modifiers.contains(KeyModifiers::CONTROL) => return c != 'c',
        KeyCode::Esc if screen.help => screen.help = false,
        KeyCode::Esc | KeyCode::Char('q') => return false,
        KeyCode::Char('h' | '?') => screen.help = !screen.help,
        KeyCode::Char('s') => model.sort_next(),
        KeyCode::Up => screen.scroll = screen.scroll.saturating_sub(1),
        KeyCode::Down => screen.scroll = screen.scroll.saturating_add(1),
        KeyCode::PageUp => screen.scroll = screen.scroll.saturating_sub(page),
        KeyCode::PageDown => screen.scroll = screen.scroll.saturating_add(page),
        KeyCode::Home => screen.scroll = 0,
        // Drawing clamps this to the last page.
        KeyCode::End => screen.scroll = usize::MAX,
        _ => {}
    }
    true
}
