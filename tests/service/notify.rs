//! Notifications with their real delays: reboots, dead boards, pulled cables and a busy receiver.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use roundel_base::time::Time;
use roundel_script::BoxFuture;
use roundel_service::method::Outcome;
use roundel_service::notify::LedgerStore;
use roundel_service::program::Device;
use roundel_service::program::device::{DeviceCall, DeviceClient, Post, Response};
use serde_json::{Value, json};

use crate::client::insist;
use crate::executor::{now, sleep};
use crate::world::{Board, SECOND, add_ring, any_board, boards, log, pause, random};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Outside {
    files: BTreeMap<Board, Vec<u8>>,
    messages: Vec<String>,
    sender: Option<Board>,
    pings: usize,
    /// A board that cannot reach the receiver.
    unrouted: Option<Board>,
    /// The receiver answers the next message with `Retry-After`.
    is_busy: bool,
    retry_at: Option<Time>,
}

thread_local!(static OUTSIDE: RefCell<Outside> = RefCell::default());

fn outside<T>(work: impl FnOnce(&mut Outside) -> T) -> T {
    OUTSIDE.with_borrow_mut(work)
}

impl LedgerStore for Board {
    fn load(&self) -> BoxFuture<'_, Vec<u8>> {
        Box::pin(async { outside(|it| it.files.get(self).cloned().unwrap_or_default()) })
    }

    fn save(&self, bytes: Vec<u8>) -> BoxFuture<'_, ()> {
        Box::pin(async { drop(outside(|it| it.files.insert(*self, bytes))) })
    }
}

impl DeviceClient for Board {
    fn speak(&self, _: Arc<Device>, _: DeviceCall) -> BoxFuture<'static, Outcome> {
        unreachable!("these worlds have no scripts")
    }

    fn post(&self, post: Post) -> BoxFuture<'static, Result<Response, String>> {
        let request = String::from_utf8(post.request.emit("", None)).unwrap();
        let body = request.split_once("\r\n\r\n").unwrap().1;
        log(format!("{self:?} posts {body}"));
        let mut response = Response {
            status: 200,
            ..Response::default()
        };
        outside(|it| match serde_json::from_str::<Value>(body) {
            _ if it.unrouted == Some(*self) || post.url.host == "broken" => response.status = 504,
            Err(_) if post.url.port == 2586 && post.url.path == "/v1/health" => {
                response.body = r#"{"healthy":true}"#.into()
            }
            Err(_) => it.pings += 1,
            Ok(_) if std::mem::take(&mut it.is_busy) => {
                it.retry_at = Some(now() + MINUTE * 4);
                (response.status, response.headers) =
                    (429, [("retry-after".into(), "240".into())].into());
            }
            Ok(body) => {
                assert!(it.retry_at <= Some(now()), "Retry-After is ignored");
                it.sender = Some(*self);
                it.messages.push(body["message"].as_str().unwrap().into());
            }
        });
        let delay = Duration::from_millis(random(10..3_000) as u64);
        Box::pin(async move {
            sleep(delay).await;
            Ok(response)
        })
    }
}

/// Decides whether a board reaches the receiver. All others do.
pub fn set_route(board: Board, has_route: bool) {
    outside(|it| it.unrouted = (!has_route).then_some(board));
}

/// Edits the ledger that a board has saved.
pub fn edit_ledger(board: Board, edit: impl FnOnce(&str) -> String) {
    outside(|it| {
        let file = it.files.get_mut(&board).unwrap();
        *file = edit(std::str::from_utf8(file).unwrap()).into();
    });
}

pub fn take_messages() -> Vec<String> {
    outside(|it| std::mem::take(&mut it.messages))
}

/// Waits, and asserts that one message for each text has arrived. Returns the number of pings.
async fn expect(minutes: u32, texts: &[&str]) -> usize {
    outside(|it| it.pings = 0);
    sleep(MINUTE * minutes).await;
    let messages = take_messages();
    let fits =
        |(message, text): (&String, &&str)| message.contains(text) && !message.contains("\n\n");
    assert!(
        messages.len() == texts.len() && messages.iter().zip(texts).all(fits),
        "{texts:?}: {messages:?}"
    );
    outside(|it| it.pings)
}

async fn set_up(size: usize) {
    add_ring(size).await;
    for url in ["http://phone/", "https://hc-ping.com/id"] {
        insist(0, "add_notification", json!([url])).await;
    }
    assert!(expect(2, &[]).await > 0);
}

/// Restarts the boards in turn, as an update does.
async fn reboot_each() {
    for board in boards(0) {
        board.kill();
        pause(20_000..100_000).await;
        board.start();
        pause(5_000..30_000).await;
    }
}

async fn cut_power() {
    let all = boards(0);
    all.iter().for_each(|it| it.kill());
    for board in all {
        pause(1_000..8_000).await;
        board.start();
    }
}

/// The sender dies with its disk before the receiver's response arrives.
async fn lose_sender(victim: Board) {
    victim.kill();
    let sender = loop {
        pause(5..10).await;
        if let Some(sender) = outside(|it| it.sender) {
            break sender;
        }
    };
    sender.kill();
    outside(|it| it.files.remove(&sender));
    [victim, sender].into_iter().for_each(Board::start);
    expect(5, &["offline", "offline", "is back online"]).await;
}

pub async fn run() {
    set_up(random(2..4)).await;
    reboot_each().await;
    expect(1, &[]).await;
    let victim = any_board(0).await;
    if boards(0).len() == 3 && random(0..3) == 0 {
        return lose_sender(victim).await;
    } else if random(0..3) == 0 {
        outside(|it| it.unrouted = Some(victim));
        victim.unplug();
        expect(4, &["has been offline since"]).await;
        victim.plug();
        outside(|it| it.unrouted = None);
    } else {
        victim.kill();
        let survivors = boards(0);
        let unrouted = survivors.get(random(1..3)).copied();
        outside(|it| (it.is_busy, it.unrouted) = (true, unrouted));
        expect(4, &[]).await;
        cut_power().await;
        assert_eq!(expect(7, &["offline"]).await, 0);
        // A ring of three removes the board meanwhile, which is no new problem.
        assert_eq!(expect(5, &[]).await, 0);
        outside(|it| it.unrouted = None);
        victim.start();
    }
    assert!(expect(5, &["is back online"]).await > 0);
}

pub async fn run_week() {
    set_up(3).await;
    for _ in 0..7 {
        reboot_each().await;
        cut_power().await;
        sleep(SECOND * 86_000).await;
    }
    expect(0, &[]).await;
    assert!(outside(|it| it.files.is_empty()), "reboots wear no card");
}
