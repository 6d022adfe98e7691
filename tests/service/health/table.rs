//! How each kind of problem is caused and ended.

use bytes::Bytes;
use roundel_base::call::Call;
use roundel_base::health::{Board as Named, Membership, Outage, Problem, Release, Script, Strong};
use roundel_base::id::Id;
use roundel_base::integrity::Finding;
use roundel_base::object::key::is_block;
use roundel_base::remark::Remark;
use serde_json::{Value, json};

use super::{
    FAULTS, FIRST, PRIVATE, Row, SECOND_BOARD, backup, credential, read, set_router, settle,
};
use crate::client::{self, http, insist};
use crate::executor::sleep;
use crate::line;
use crate::world::{Board, SECOND, add_ring};

const SITE: Board = Board { ring: 1, index: 0 };

macro_rules! row {
    ($kind:ident, $severity:ident, $texts:expr, $cause:expr, $end:expr) => {
        Row {
            kind: stringify!($kind),
            severity: stringify!($severity),
            is_own: false,
            texts: $texts,
            cause: || {
                Box::pin(async {
                    $cause;
                })
            },
            end: || {
                Box::pin(async {
                    $end;
                })
            },
        }
    };
}

const fn own(row: Row) -> Row {
    Row {
        is_own: true,
        ..row
    }
}

/// A row for a problem whose detection the scenarios and the tests of `proto` cover.
macro_rules! injected {
    ($kind:ident, $severity:ident, $text:expr, $problem:expr) => {
        own(row!(
            $kind,
            $severity,
            [$text, "Resolved"],
            inject(Some($problem)),
            inject(None)
        ))
    };
}

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    row!(board_offline, degraded, ["offline since", "back online. The ring keeps"],
        SECOND_BOARD.kill(), SECOND_BOARD.start()),
    row!(backups_stopped, needs_you, ["Backups have stopped", "Resolved: The router"],
        { silence_router().await; SECOND_BOARD.kill() },
            restore_router().await),
    row!(network, degraded, ["The router does not answer", "Resolved"],
        { set_router(false); sleep(SECOND * 60).await }, set_router(true)),
    own(row!(ring_address, needs_you, ["another device has it", "Resolved"],
        choose_used_address().await, call("set_failover", json!({"address": "none"})).await)),
    row!(board_removed, needs_you, ["was removed, so", "of the ring. The ring keeps"],
        { SECOND_BOARD.kill(); forget().await }, dismiss("board").await),
    row!(board_awaited, degraded, ["is not freed", "no longer part"],
        await_board().await, forget().await),
    row!(room_low, needs_you, ["nearly full", "Resolved"], fill().await, enlarge()),
    row!(ring_full, needs_you, ["refuses uploads", "Resolved: The ring is full"],
        overfill().await, enlarge()),
    row!(trash_large, needs_you, ["trash of the folder private", "Resolved: The trash"],
        fill_trash().await, call("purge_history", json!({"bucket": PRIVATE})).await),
    row!(disk_full, needs_you, ["is full", "Resolved"],
        set_disk(true, false).await, set_disk(false, false).await),
    row!(disk_small, needs_you, ["gives every file two replicas", "Resolved: New files"],
        outgrow().await, set_blocks_max(usize::MAX)),
    row!(disk_failed, needs_you, ["has failed", "Resolved"],
        set_disk(false, true).await, set_disk(false, false).await),
    row!(files_damaged, needs_you, ["damaged on every board", "Resolved"],
        lose_blocks().await, dismiss("files").await),
    row!(files_renamed, needs_you, ["is now called private", "Resolved"],
        rename_bucket().await, dismiss("renamed").await),
    row!(bucket_changed, needs_you, ["folder private were replaced", "Resolved"],
        remove_all().await, call("set_history", json!({"bucket": PRIVATE, "dismiss": true})).await),
    row!(backup_overdue, needs_you, ["No backup has finished", "Resolved"],
        break_backup().await, upload("snapshots/#", 9).await.unwrap()),
    row!(backup_overdue, needs_you, ["bucket private", "Resolved"],
        watch().await, call("retire_backup", json!([PRIVATE])).await),
    row!(backup_failed, needs_you, ["backup of private is damaged", "Resolved"],
        report_job("damaged").await, report_job("good").await),
    row!(backup_stopped, needs_you, ["backup of private has stopped", "Resolved"],
        backup::revoke(&backup::set_up().await).await,
        call("retire_backup", json!([PRIVATE])).await),
    row!(sheet_missing, needs_you, ["may be only on its computer", "Resolved"],
        backup::run_job(&backup::make_key(PRIVATE).await, "good").await,
        call("confirm_sheet", json!([PRIVATE])).await),
    row!(key_refused, needs_you, ["S3 key private is refused", "Resolved"],
        credential::log_in(FIRST, &credential::make_key().await, false).await, remove_key().await),
    row!(reads_refused, degraded, ["may not read the keys 'private/'", "Resolved"],
        read_as_guest().await, call("set_published", json!(["private/", true])).await),
    row!(secret_exposed, needs_you, ["can still notify webhook", "Resolved"],
        call("rotate_key", json!({"now": true})).await,
        call("keep_credential", json!({"target": "webhook"})).await),
    row!(disk_unused, needs_you, ["does not use its disk", "Resolved"],
        FAULTS.with_borrow_mut(|it| it.has_blank_disk = true),
        FAULTS.with_borrow_mut(|it| it.has_blank_disk = false)),
    row!(token_expires, needs_you, ["private is in use", "Resolved"],
        use_token(0, 200).await, call("revoke_token", json!([PRIVATE])).await),
    row!(token_refused, needs_you, ["private is refused", "Resolved"],
        use_token(201, 401).await, call("revoke_token", json!([PRIVATE])).await),
    row!(certificate_expires, needs_you, ["certificate expires", "Resolved"],
        age_certificate().await, call("remove_certificate", json!({})).await),
    row!(near_limit, needs_you, ["103 S3 keys, and the limit is 128", "Resolved"],
        make_keys().await, remove_key().await),
    row!(target_fails, needs_you, ["to private have failed", "Resolved"],
        break_target().await, call("remove_notification", json!([PRIVATE])).await),
    row!(site, needs_you, ["site1", "Resolved"],
        { add_ring(1).await; line::pair(0, 1).await; SITE.kill(); sleep(SECOND * 90).await },
        call("remove_site", json!(["site1"])).await),
    own(row!(update_failed, needs_you, ["rolled back. Update the board", "Resolved"],
        FAULTS.with_borrow_mut(|it| it.update = "back 0.2.0 a panic"),
        call_first("check_data", json!({"action": "dismiss", "report": "update"}), None).await)),
    row!(system, needs_you, ["sda2 is odd", "Resolved: board0: A disk holds an old store"],
        FAULTS.with_borrow_mut(|it| it.disks = vec!["sda1 is odd",
            "[store_unused sda2] sda2 is odd"]),
        repair_disks().await),
    own(row!(board_waiting, needs_you, ["A board is waiting to join this ring: attic", "Resolved"],
        FAULTS.with_borrow_mut(|it| it.is_board_waiting = true),
        FAULTS.with_borrow_mut(|it| it.is_board_waiting = false))),
    own(row!(other_ring, needs_you, ["is in another ring of this name", "Resolved"],
        FAULTS.with_borrow_mut(|it| it.other_ring = Some((1, super::MergeStep::JoinThere))),
        call_first("keep_apart", json!({}), None).await)),
    own(row!(board_revoked, needs_you, ["This board was revoked", "Resolved"],
        FAULTS.with_borrow_mut(|it| it.is_out = true),
        FAULTS.with_borrow_mut(|it| it.is_out = false))),
    injected!(board_replaced, needs_you, "taken the place",
        Problem::Outage(Outage::Replaced { old: Named::parse("a"), new: Named::parse("b") })),
    injected!(replicas_missing, degraded, "Copies are missing",
        Problem::Outage(Outage::KeysLackReplicas(3))),
    injected!(membership, needs_you, "has left",
        Problem::Membership(Membership::Left { has_handed_over: true })),
    injected!(ring_awaited, needs_you, "--resume", Problem::Membership(Membership::Quarantined)),
    injected!(old_release, needs_you, "too old",
        Problem::Release(Release::TooOld { boards: vec![Named::parse("a")], has_member: true })),
    injected!(strong_keys, needs_you, "merged ring", Problem::Strong(Strong::Waiting(1))),
    injected!(script, needs_you, "dropped", Problem::Script(Script::DropsChanges("a".into()))),
    injected!(repairing, needs_you, "resynchronised", data(Finding::Repairing)),
    injected!(records_lost, needs_you, "--dismiss records", data(Finding::RecordsLost)),
    injected!(unverified, needs_you, "45 days", data(Finding::Unverified)),
];

/// A router that has been silent for a while is no sign that a board's own cable is out.
async fn silence_router() {
    set_router(false);
    sleep(SECOND * 120).await;
    settle().await;
}

async fn restore_router() {
    SECOND_BOARD.start();
    let sent = settle().await;
    assert!(
        matches!(&sent[..], [it] if it.contains("Resolved: Backups")),
        "{sent:?}"
    );
    set_router(true);
}

async fn rename_bucket() {
    let (from, to) = ("photos".to_owned(), PRIVATE.to_owned());
    let remark = Remark::BucketRenamed {
        from,
        to,
        origin: 1,
    };
    let (slot, definition) = remark.to_setting(Id::ZERO);
    let define = Call::Define(vec![(slot, Some(definition))]);
    FIRST.execute(define).await.unwrap();
}

fn inject(problem: Option<Problem>) {
    FAULTS.with_borrow_mut(|it| it.injected = problem);
}

fn data(finding: Finding) -> Problem {
    let id = FIRST.with_ring(|ring| ring.nodes[0].id);
    Problem::of_finding(Named::new(id, Some("board0")), finding)
}

async fn call(method: &str, params: Value) -> Value {
    insist(0, method, params).await
}

/// Returns the HTTP status of a call at the first board.
pub(super) async fn call_first(method: &str, params: Value, token: Option<&str>) -> u16 {
    let body = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
    let mut request = client::request("POST /rpc", body.to_string().into());
    request.fields.as_mut().unwrap().authorization = token.map(|it| format!("Bearer {it}"));
    FIRST
        .spawn(async move |it| Box::pin(it.handle(&request)).await.status)
        .await
        .unwrap()
}

/// A `#` in the name stands for a hash.
pub(super) async fn upload(name: &str, bytes: usize) -> Option<Bytes> {
    let line = format!(
        "PUT /files/{PRIVATE}/{}",
        name.replace('#', &"0a".repeat(32))
    );
    let mut body = name.as_bytes().repeat(bytes.div_ceil(name.len()));
    body.truncate(bytes);
    http(0, &line, body.into()).await
}

async fn dismiss(report: &str) {
    call("check_data", json!({"action": "dismiss", "report": report})).await;
}

async fn forget() {
    call("remove_node", json!({"node": SECOND_BOARD.id()})).await;
}

/// Lets the ring remove a board by itself. The alarm then goes to a new target.
async fn await_board() {
    call("remove_notification", json!(["webhook"])).await;
    SECOND_BOARD.kill();
    sleep(SECOND * 700).await;
    dismiss("board").await;
    call(
        "add_notification",
        json!({"url": "http://phone/", "after_s": 16}),
    )
    .await;
}

async fn report_job(state: &str) {
    if state != "good" {
        call("expect_writes", json!([PRIVATE, 86_400])).await;
        sleep(SECOND * 20).await;
    }
    let text = format!("state={state}");
    call(
        "put_object",
        json!({"bucket": PRIVATE, "key": "roundel-report.txt", "text": text}),
    )
    .await;
}

async fn choose_used_address() {
    let fronts = tokio::sync::watch::channel(roundel_base::pair::Front::Serving).1;
    drop(FIRST.spawn(async |it| roundel_service::failover::run(it, Box::new(FIRST), fronts).await));
    call("set_failover", json!({"address": "10.0.0.200"})).await;
}

fn set_capacity(bytes: u64) {
    FIRST.with_ring(|ring| {
        ring.nodes
            .iter_mut()
            .for_each(|it| it.capacity_bytes = Some(bytes))
    });
}

fn enlarge() {
    set_capacity(1 << 30);
}

/// A file that is merely too large is no problem.
async fn fill() {
    set_capacity(33 << 20);
    assert_eq!(upload("large", 34 << 20).await, None);
    assert_eq!(settle().await, [""; 0]);
    upload("a", 2 << 20).await.unwrap();
}

async fn fill_trash() {
    set_capacity(60 << 20);
    upload("a", 4 << 20).await.unwrap();
    upload("a", 9).await.unwrap();
    call("set_history", json!({"bucket": PRIVATE, "now": true})).await;
}

async fn overfill() {
    fill().await;
    assert_eq!(settle().await.len(), 1);
    assert_eq!(upload("b", 32 << 20).await, None);
}

fn set_blocks_max(count: usize) {
    FIRST.with_ring(|it| {
        it.nodes[1..]
            .iter_mut()
            .for_each(|it| it.blocks_max = count)
    });
}

async fn outgrow() {
    set_blocks_max(0);
    upload("a", 2 << 20).await.unwrap();
}

async fn set_disk(is_full: bool, is_dead: bool) {
    FIRST.with_ring(|it| (it.nodes[1].full, it.nodes[1].is_disk_dead) = (is_full, is_dead));
    call("get_data_state", json!({})).await;
}

async fn lose_blocks() {
    upload("a", 99_000).await.unwrap();
    sleep(SECOND).await;
    FIRST.with_ring(|ring| {
        for node in &mut ring.nodes {
            node.storage.items.retain(|key, _| !is_block(key));
        }
    });
    call("check_data", json!(["scrub"])).await;
}

async fn remove_all() {
    for name in ["a", "b", "c", "d"] {
        upload(name, 9).await.unwrap();
    }
    advance_clocks(8 * 86_400_000);
    for name in ["a", "b", "c", "d"] {
        call("remove_object", json!([PRIVATE, name])).await;
    }
    call("set_history", json!({"bucket": PRIVATE, "now": true})).await;
}

fn advance_clocks(ms: u64) {
    FIRST.with_ring(|ring| ring.nodes.iter_mut().for_each(|it| it.wall_ahead_ms += ms));
}

async fn watch() {
    call("expect_writes", json!([PRIVATE, 200])).await;
    sleep(SECOND * 200).await;
}

/// Writes what restic has written when it is killed.
async fn break_backup() {
    watch().await;
    for name in ["locks/#", "data/0a/#", "index/#"] {
        upload(name, 9).await.unwrap();
    }
}

/// Uses a token `after_s` seconds after its last fifth has begun. Until then it is no problem.
async fn use_token(after_s: u64, status: u16) {
    let made = call(
        "create_token",
        json!({"name": PRIVATE, "scope": "write", "ttl_s": 1_000}),
    )
    .await;
    advance_clocks((800 + after_s) * 1_000);
    assert_eq!(settle().await, [""; 0]);
    assert_eq!(
        call_first("put", json!(["a", 1]), made["token"].as_str()).await,
        status
    );
}

pub(super) async fn import_certificate() -> Value {
    call("set_certificate", json!([include_str!("certificate.pem")])).await
}

async fn age_certificate() {
    let end_ms = import_certificate().await["expires_ms"].as_u64().unwrap();
    advance_clocks(end_ms - 86_400_000 - FIRST.with_ring(|it| it.clock_of(0).wall.0));
}

async fn make_keys() {
    for _ in 0..103 {
        call("make_s3_key", json!(["read"])).await;
    }
}

async fn remove_key() {
    let keys = call("list_s3_keys", json!({})).await;
    call("remove_s3_key", json!([keys["keys"][0]["access_key"]])).await;
}

/// A problem that is too brief for the working target is sent to one that fails.
async fn break_target() {
    call(
        "add_notification",
        json!({"url": "http://broken/", "name": PRIVATE, "after_s": 1}),
    )
    .await;
    inject(Some(Problem::Membership(Membership::Quarantined)));
    sleep(SECOND * 10).await;
    inject(None);
    sleep(SECOND * 40).await;
}

async fn repair_disks() {
    FAULTS.with_borrow_mut(|it| it.disks.remove(0));
    assert_eq!(settle().await, ["Resolved: board0: sda1 is odd."]);
    for board in [FIRST, SECOND_BOARD] {
        let alerts = &read(board).await["alerts"];
        assert_eq!(
            (&alerts[0]["code"], &alerts[1]),
            (&json!("store_unused"), &Value::Null)
        );
    }
    FAULTS.with_borrow_mut(|it| it.disks.clear());
}

async fn read_as_guest() {
    let mut request = client::request("GET /kv/private/code", Bytes::new());
    request.from = "10.0.0.99:9".parse().unwrap();
    let answer = SECOND_BOARD.spawn(async move |it| it.handle(&request).await.status);
    assert_eq!(answer.await.unwrap(), 401);
}
