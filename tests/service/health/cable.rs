//! A board whose own cable is out tells the owner nothing that it believed meanwhile.

use serde_json::json;

use super::{read, set_router};
use crate::client::insist;
use crate::executor::sleep;
use crate::notify::{set_route, take_messages};
use crate::world::{self, Board, SECOND, add_ring, boards, pause};

fn in_home(size: usize, seed: u64, workload: impl AsyncFnOnce(Board) + Send + 'static) {
    let run = move || {
        world::run(seed, 4, async move {
            add_ring(size).await;
            set_router(true);
            insist(0, "add_notification", json!({"url": "http://phone/"})).await;
            insist(0, "set_bucket", json!(["photos"])).await;
            pause(120_000..130_000).await;
            let victim = boards(0)[seed as usize % size];
            insist(0, "set_label", json!(["Pi 1: attic", victim.id()])).await;
            workload(victim).await;
        })
    };
    let thread = std::thread::Builder::new().stack_size(32 << 20);
    thread.spawn(run).unwrap().join().unwrap();
}

async fn pull_cable(board: Board, seconds: u32) {
    for is_plugged in [false, true] {
        board.with_ring(|it| it.nodes[board.index].reaches_router = Some(is_plugged));
        set_route(board, is_plugged);
        if is_plugged {
            return board.plug();
        }
        board.unplug();
        sleep(SECOND * seconds).await;
    }
}

#[test]
fn board_that_returns_does_not_report_its_peers() {
    for (size, seed) in [2, 3]
        .into_iter()
        .flat_map(|size| (0..4).map(move |it| (size, it)))
    {
        in_home(size, seed, async move |victim| {
            pull_cable(victim, [170, 210, 290, 1_500][seed as usize]).await;
            sleep(SECOND * 600).await;
            let sent = take_messages();
            assert_eq!(sent.len(), 2, "{size} boards, seed {seed}: {sent:#?}");
            let name = format!("Pi 1: attic (board{})", victim.index);
            assert!(
                sent[0].starts_with(&format!("{name} has been offline since")),
                "{sent:#?}"
            );
            assert!(
                sent[1].starts_with(&format!("{name} is back online.")),
                "{sent:#?}"
            );
        });
    }
}

#[test]
fn loose_cable_is_blamed_on_its_own_board() {
    for (size, seed) in [2, 3]
        .into_iter()
        .flat_map(|size| (0..3).map(move |it| (size, it)))
    {
        in_home(size, seed, async move |victim| {
            for _ in 0..12 {
                pull_cable(victim, 25).await;
                pause(20_000..50_000).await;
            }
            for board in boards(0) {
                let health = read(board).await;
                let alert = &health["alerts"][0];
                assert_eq!(
                    (&alert["code"], &alert["node"]),
                    (&json!("board_unstable"), &json!(victim.id())),
                    "{health}"
                );
            }
            let sent = take_messages().join("\n\n");
            assert!(
                sent.contains("keeps dropping out"),
                "{size} boards, seed {seed}: {sent}"
            );
            let is_named = |it: &str| {
                it.trim_start_matches("Resolved: ")
                    .starts_with("Pi 1: attic (")
            };
            assert!(
                sent.split("\n\n").all(is_named),
                "{size} boards, seed {seed}: {sent}"
            );
        });
    }
}

#[test]
fn dead_board_is_reported_although_the_router_has_just_stopped_answering() {
    in_home(2, 0, async |victim| {
        set_router(false);
        victim.kill();
        sleep(SECOND * 800).await;
        let sent = take_messages();
        assert!(
            matches!(&sent[..], [it] if it.contains("Backups have stopped")),
            "{sent:#?}"
        );
    });
}

#[test]
fn silent_router_is_not_resolved_by_the_death_of_a_board() {
    in_home(2, 0, async |victim| {
        set_router(false);
        sleep(SECOND * 300).await;
        assert_eq!(take_messages().len(), 1);
        victim.kill();
        sleep(SECOND * 300).await;
        let sent = take_messages().concat();
        assert!(
            sent.contains("Backups have stopped") && !sent.contains("Resolved"),
            "{sent}"
        );
    });
}

#[test]
fn dropouts_of_different_boards_do_not_add_up() {
    for (size, order) in [(2, [0, 0, 0, 1]), (3, [0, 0, 0, 1]), (3, [0, 1, 0, 1])] {
        in_home(size, 0, async move |_| {
            for index in order {
                pull_cable(boards(0)[index], 25).await;
                sleep(SECOND * 40).await;
            }
            for board in boards(0) {
                assert_eq!(read(board).await["alerts"], json!([]), "{size}: {order:?}");
            }
        });
    }
}
