//! Every kind of problem reaches every reader alike, with one alarm and one all-clear.

mod address;
mod backup;
mod cable;
mod catalogue;
mod credential;
mod example;
mod exposure;
mod outsider;
mod phone;
mod table;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use roundel_base::call::Reply;
use roundel_base::health::Problem;
use roundel_base::keys::JoinRequestView;
use roundel_base::outsider::{MergeStep, OtherRing};
use roundel_base::owner::Credential;
use roundel_base::problem::StartupProblem;
use roundel_proto::ssdp::link::Prefix;
use roundel_service::failover::System;
use roundel_service::machine::{Machine, Report, Request};
use roundel_service::update::{Image, Installer, LastUpdate, ProgressFuture, UpdateRequest};
use serde_json::{Value, json};

use crate::client::{self, insist, rpc};
use crate::executor::sleep;
use crate::notify::take_messages;
use crate::world::{self, Board, SECOND, add_ring, boards};

const FIRST: Board = Board { ring: 0, index: 0 };
const SECOND_BOARD: Board = Board { ring: 0, index: 1 };
/// Part of the name of each bucket, token and target that guests must not learn of.
const PRIVATE: &str = "private";

/// A kind of problem.
struct Row {
    kind: &'static str,
    severity: &'static str,
    /// Only the first board has the problem.
    is_own: bool,
    /// Parts of the alarm and of the all-clear.
    texts: [&'static str; 2],
    cause: fn() -> Pin<Box<dyn Future<Output = ()>>>,
    end: fn() -> Pin<Box<dyn Future<Output = ()>>>,
}

/// The faults that a test injects into the first board.
#[derive(Default)]
struct Faults {
    disks: Vec<&'static str>,
    update: &'static str,
    injected: Option<Problem>,
    is_board_waiting: bool,
    other_ring: Option<(u8, MergeStep)>,
    is_out: bool,
    has_blank_disk: bool,
}

impl Faults {
    fn apply(&self, reply: &mut Reply) {
        match reply {
            Reply::Overview(it) => {
                it.health.problems.extend(self.injected.clone());
                it.admission.waiting_count += usize::from(self.is_board_waiting);
                it.admission.other_ring_count += usize::from(self.other_ring.is_some());
                if self.is_out {
                    it.activity = roundel_base::activity::Activity::Out;
                }
            }
            Reply::Keys(it) if self.is_board_waiting => it.asking.push(JoinRequestView {
                id: roundel_base::id::Id::of(b"attic"),
                name: "attic".parse().unwrap(),
                endpoint: "10.0.0.9:38400".parse().unwrap(),
                ago: SECOND,
                stops: None,
            }),
            Reply::OtherRings(it) => {
                let board = roundel_base::id::Id::of(b"attic");
                it.extend(self.other_ring.map(|(ring, step)| OtherRing {
                    ring: roundel_base::member::ClusterId([ring; 16]),
                    board,
                    name: "attic".parse().unwrap(),
                    endpoint: "10.0.0.9:38400".parse().unwrap(),
                    step,
                }));
            }
            _ => {}
        }
    }
}

thread_local!(static FAULTS: RefCell<Faults> = RefCell::default());

impl Installer for Board {
    fn image(&self) -> Option<Image> {
        let [board, version, commit, kernel, slot] = Default::default();
        let last_update = FAULTS.with_borrow(|it| LastUpdate::parse(it.update));
        (*self == FIRST).then_some(Image {
            board,
            version,
            commit,
            kernel,
            slot,
            trial: false,
            last_update,
        })
    }

    fn ask(self: Arc<Self>, _: UpdateRequest) -> ProgressFuture {
        unreachable!("these worlds install nothing")
    }

    fn machine(&self) -> Option<&dyn Machine> {
        (*self == FIRST).then_some(self)
    }
}

impl Machine for Board {
    fn report(&self) -> Report {
        let mut report = Report::default();
        let storage = json!({"state": "working", "disks": [{"id": "d", "name": "WD", "model": "",
            "bytes": 9, "boot": false, "in_use": false, "volumes": [], "old_stores": []}]});
        if FAULTS.with_borrow(|it| it.has_blank_disk) {
            report.storage = serde_json::from_value(storage).unwrap();
        }
        report
    }

    fn problems(&self) -> Vec<StartupProblem> {
        FAULTS.with_borrow(|it| {
            it.disks
                .iter()
                .filter_map(|it| StartupProblem::from_line(it))
                .collect()
        })
    }

    fn send(&self, _: Request<'_>) -> std::io::Result<()> {
        unreachable!("these worlds have no scripts")
    }
}

impl System for Board {
    fn has_mdns(&self) -> bool {
        false
    }

    fn direct(&self, _: &str) -> bool {
        true
    }

    fn networks(&self) -> Vec<Prefix> {
        let address = [10, 0, 0, 1].into();
        vec![Prefix { address, bits: 24 }]
    }

    fn offer(&self) -> Option<String> {
        Some("10.0.0.200 taken".into())
    }

    fn generate_key(&self) -> Option<Vec<u8>> {
        None
    }

    fn credential(&self) -> Option<Credential> {
        None
    }
}

fn set_router(answers: bool) {
    FIRST.with_ring(|ring| {
        ring.nodes
            .iter_mut()
            .for_each(|it| it.reaches_router = Some(answers))
    });
}

fn in_ring(size: usize, workload: impl AsyncFnOnce() + Send + 'static) {
    let run = move || {
        world::run(size as u64, 4, async move {
            world::with(|it| {
                it.on_call = Rc::new(|board, call| {
                    Box::pin(async move {
                        let mut reply = board.execute(call).await;
                        if let (FIRST, Ok(reply)) = (board, &mut reply) {
                            FAULTS.with_borrow(|it| it.apply(reply));
                        }
                        reply
                    })
                });
            });
            add_ring(size).await;
            set_router(true);
            insist(
                0,
                "add_notification",
                json!({"url": "http://phone/", "after_s": 16}),
            )
            .await;
            insist(0, "set_bucket", json!([PRIVATE])).await;
            assert_eq!(settle().await, [""; 0]);
            workload().await;
        })
    };
    let thread = std::thread::Builder::new().stack_size(32 << 20);
    thread.spawn(run).unwrap().join().unwrap();
}

/// Waits until a change has been sent, and returns the messages since the last call.
async fn settle() -> Vec<String> {
    sleep(SECOND * 80).await;
    take_messages()
}

async fn get(board: Board, path: &str, from: &str) -> String {
    let mut request = client::request(&format!("GET {path}"), Default::default());
    request.from = from.parse().unwrap();
    let answer = board.spawn(async move |it| Box::pin(it.handle(&request)).await);
    String::from_utf8(answer.await.unwrap().body.into()).unwrap()
}

/// Returns the result of `get_health`, after comparing the other readers with it.
async fn read(board: Board) -> Value {
    const PATHS: [&str; 4] = [
        "/rpc?jsonrpc&method=get_health",
        "/rpc?jsonrpc&method=get_node_stats",
        "/healthz",
        "/metrics",
    ];
    let mut texts = Vec::new();
    for path in PATHS {
        texts.push(get(board, path, "127.0.0.1:9").await);
    }
    let [health, stats, probe] = [0, 1, 2].map(|it| texts[it].parse::<Value>().unwrap());
    let health = &health["result"];
    let alerts = health["alerts"].as_array().unwrap();
    assert_eq!(
        health["problems"],
        Value::from_iter(alerts.iter().map(|it| it["text"].clone()))
    );
    assert_eq!(health["problems"], stats["result"]["problems"]);
    for alert in alerts {
        let short = format!("{} {}", alert["headline"], alert["advice"]);
        assert!(
            short.split(' ').count() <= 36 && !short.contains('`'),
            "{short}"
        );
    }
    let urgent = alerts
        .iter()
        .filter(|it| it["severity"] == "needs_you")
        .count();
    assert_eq!(probe["problems"], urgent, "{health}");
    assert_eq!(health["verdict"] == "needs_you", urgent > 0, "{health}");
    assert!(texts[3].contains(&format!("\nroundel_problems {}\n", alerts.len())));

    let feed = board.spawn(async |it| {
        it.listen([10, 0, 0, 99].into())
            .await?
            .messages
            .recv()
            .await
    });
    let feed = String::from_utf8(feed.await.unwrap().unwrap().into()).unwrap();
    for public in [
        feed,
        get(board, PATHS[0], "10.0.0.99:9").await,
        evented(board).await,
    ] {
        assert!(public.contains(&health["verdict"].to_string()), "{public}");
        assert!(!public.contains(PRIVATE), "{public}");
    }
    health.clone()
}

async fn evented(board: Board) -> String {
    let overview = board.spawn(async |it| roundel_service::notify::health(&it).await);
    format!(
        "{:?}",
        roundel_service::upnp::device::values(&overview.await.unwrap().unwrap())
    )
}

async fn check(row: &Row) {
    (row.cause)().await;
    let sent = settle().await;
    let link = format!("/presentation#/overview/{}", row.kind);
    assert!(
        matches!(&sent[..], [it] if it.contains(row.texts[0]) && it.ends_with(&link)),
        "{sent:?}"
    );
    for board in boards(0)
        .into_iter()
        .filter(|it| !row.is_own || *it == FIRST)
    {
        let health = read(board).await;
        let is_it = |it: &Value| it["kind"] == row.kind && it["severity"] == row.severity;
        assert!(
            health["alerts"].as_array().unwrap().iter().any(is_it),
            "{health}"
        );
        assert_ne!(health["verdict"], "healthy");
    }
    let before = evented(FIRST).await;
    assert_eq!(settle().await, [""; 0]);
    assert_eq!(evented(FIRST).await, before, "only a change is an event");
    (row.end)().await;
    let sent = settle().await;
    assert!(
        matches!(&sent[..], [it] if it.contains(row.texts[1]) && !it.contains("/presentation")),
        "{sent:?}"
    );
    for board in boards(0) {
        let health = read(board).await;
        assert_eq!(health["alerts"], json!([]));
        assert_eq!(
            health["verdict"] == "healthy",
            boards(0).len() > 1,
            "{health}"
        );
    }
}

#[test]
fn every_problem_reaches_every_reader() {
    let mut failed = Vec::new();
    let cases = table::ROWS.iter().flat_map(|it| [(it, 2), (it, 3)]);
    // A ring of two removes no board by itself, and one of three needs no router.
    let impossible = [("board_awaited", 2), ("backups_stopped", 3), ("network", 3)];
    for (row, size) in cases.filter(|it| !impossible.contains(&(it.0.kind, it.1))) {
        println!("{} in a ring of {size}", row.kind);
        let result = std::panic::catch_unwind(|| in_ring(size, async || check(row).await));
        failed.extend(result.err().map(|_| (row.kind, size)));
    }
    assert_eq!(failed, []);
}

#[test]
fn every_kind_has_a_row() {
    let source = include_str!("../../../src/base/health/alert.rs");
    let variants = source.split_once("enum AlertKind {").unwrap().1.lines();
    let variants = variants
        .take_while(|it| *it != "}")
        .filter_map(|it| it.trim().strip_suffix(','));
    assert_eq!(
        BTreeSet::from_iter(variants.map(str::to_lowercase)),
        BTreeSet::from_iter(table::ROWS.iter().map(|it| it.kind.replace('_', "")))
    );
}

#[test]
fn problem_that_an_earlier_release_has_announced_is_not_sent_again() {
    in_ring(1, async || {
        FAULTS.with_borrow_mut(|it| it.disks = vec!["[disk_worn] the disk is wearing out: 9"]);
        assert_eq!(settle().await.len(), 1);
        FIRST.kill();
        crate::notify::edit_ledger(FIRST, |text| {
            assert!(text.contains("/disk_worn\""), "{text}");
            let text = text.replace("/disk_worn\"", "/thediskiswearingout\"");
            text.replace("\"wording\"", "\"unknown\"")
        });
        FIRST.start();
        assert_eq!(settle().await, [""; 0]);
        FAULTS.with_borrow_mut(|it| it.disks.clear());
        assert_eq!(
            settle().await,
            ["Resolved: board0: The disk is wearing out."]
        );
    });
}

#[test]
fn etcd_status_lists_only_what_stops_strong_keys() {
    in_ring(3, async || {
        insist(0, "put", json!(["strong/a", 1])).await;
        sleep(SECOND * 20).await;
        for (full, errors) in [(1, 0), (2, 2)] {
            FIRST.with_ring(|it| it.nodes[full].full = true);
            insist(0, "get_data_state", json!({})).await;
            sleep(SECOND * 20).await;
            let status = client::http(0, "POST /v3/maintenance/status", "{}".into()).await;
            let status = String::from_utf8(status.unwrap().into()).unwrap();
            assert_eq!(status.matches("is full").count(), errors, "{status}");
        }
    });
}

#[test]
fn no_method_removes_a_setting_of_another_kind() {
    in_ring(1, async || {
        table::import_certificate().await;
        insist(0, "end_shares", json!({})).await;
        insist(0, "expect_writes", json!([PRIVATE, 999])).await;
        let program = || FIRST.with_ring(|it| it.nodes[0].program.clone());
        let before = program();
        let slots = Vec::from_iter(
            before
                .definitions()
                .map(|it| format!("{:?} {}", it.1.kind, it.0.name)),
        );
        assert_eq!(
            slots,
            [
                "Hook expect/private",
                "Hook notify/webhook",
                "Token token//certificate",
                "Token token//shares"
            ]
        );
        for method in [
            "revoke_token",
            "revoke_hook",
            "remove_s3_key",
            "remove_notification",
            "remove_site",
        ] {
            for name in [
                "/shares",
                "/certificate",
                "",
                PRIVATE,
                "../notify/webhook",
                "token//shares",
            ] {
                assert_eq!(
                    rpc(0, method, &json!([name])).await,
                    None,
                    "{method} {name}"
                );
            }
        }
        assert_eq!(program(), before);
    });
}

#[test]
fn ntfy_is_recognised_by_its_answer() {
    in_ring(1, async || {
        for (url, service) in [
            ("http://10.0.0.9:2586/a", "ntfy"),
            ("http://10.0.0.9/a", "webhook"),
        ] {
            assert_eq!(
                insist(0, "add_notification", json!([url])).await["service"],
                service
            );
        }
    });
}
