//! Tests of the content of the `roundel top` screen, at various sizes.

use std::time::Duration;

use proptest::prelude::*;
use ratatui::buffer::Buffer;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier};
use serde_json::{Value, json};

use super::draw::{Screen, draw};
use super::handle_key;
use super::model::Model;
use super::poll::Poll;
use super::view::{Column, Tone};

fn node(name: &str, digit: char) -> Value {
    json!({"name": name, "version": "0.1.0", "hash": digit.to_string().repeat(64),
        "addr": "10.0.0.1", "port": 38400, "state": "active", "standing": "member",
        "alive": true, "suspect": false, "for_ms": 61000})
}

fn stats(changes: &Value) -> Value {
    let mut stats = json!({"uptime_ms": 3_600_000, "items": 7, "handover_pending": 0,
        "under_replicated": 0, "safe_to_unplug": true, "unplug_reason": "", "problems": [],
        "store": "open", "memory_bytes": 9_437_184});
    for (name, value) in changes.as_object().unwrap() {
        stats[name] = value.clone();
    }
    stats
}

/// Builds a poll of the board `attic`, whose id begins with 1.
fn poll(nodes: &[Value], own: &Value) -> Poll {
    let read = |value: Value| serde_json::from_value(value).unwrap();
    let node = json!({"name": "attic", "cluster": "home", "hash": "1".repeat(64),
        "addr": "10.0.0.1", "port": 38400, "state": "active"});
    let cluster = json!({"name": "home", "id": "ab", "settled": true, "copies": 3,
        "mode": "full", "nodes": nodes});
    let of = |node: &Value| (node["hash"].as_str().unwrap().to_owned(), stats(own));
    Poll {
        node: serde_json::from_value(node).unwrap(),
        cluster: serde_json::from_value(cluster).unwrap(),
        stats: read(stats(own)),
        files: Default::default(),
        boards: nodes
            .iter()
            .map(of)
            .map(|(id, stats)| (id, read(stats)))
            .collect(),
    }
}

fn three() -> Vec<Value> {
    vec![node("attic", '1'), node("cellar", '5'), node("roof", '9')]
}

fn second(n: u64) -> Duration {
    Duration::from_secs(n)
}

fn draw_buffer(model: &Model, now: Duration, size: (u16, u16), screen: &mut Screen) -> Buffer {
    let mut buffer = Buffer::empty(Rect::new(0, 0, size.0, size.1));
    draw(&mut buffer, &model.view(now), screen);
    buffer
}

fn text_of(buffer: &Buffer) -> String {
    let rows = buffer.content.chunks(buffer.area.width.into());
    let rows = rows.map(|row| String::from_iter(row.iter().map(|it| it.symbol())));
    rows.map(|row| row.trim_end().to_owned() + "\n").collect()
}

/// Renders the screen as text.
fn render(model: &Model, now: u64, size: (u16, u16)) -> String {
    text_of(&draw_buffer(
        model,
        second(now),
        size,
        &mut Screen::default(),
    ))
}

fn assert_shows(screen: &str, texts: &[&str]) {
    for text in texts {
        assert!(screen.contains(text), "{text:?} is not in\n{screen}");
    }
}

#[test]
fn voters_are_shown_and_each_change_is_logged_once() {
    let voting = |digits: &[&str], deciding: bool| {
        let ids: Vec<_> = digits.iter().map(|digit| digit.repeat(64)).collect();
        let mut poll = poll(&three(), &json!({}));
        let strong = json!({"deciding": deciding, "voters": ids});
        poll.cluster.strong = serde_json::from_value(strong).unwrap();
        poll
    };
    let mut model = Model::new("10.0.0.1:38400");
    model.on_poll(second(0), poll(&three(), &json!({})));
    assert!(!render(&model, 0, (110, 36)).contains("strong keys"));
    model.on_poll(second(1), voting(&["1", "5"], true));
    model.on_poll(second(2), voting(&["1", "5"], true));
    model.on_poll(second(3), voting(&["1", "7"], false));
    let view = model.view(second(3));
    let few = "strong keys: voters are attic, 77777777 (no quorum: too few are online)";
    let line = view.health.last().unwrap();
    assert_eq!((line.tone, line.text.as_str()), (Tone::Bad, few));
    let log: Vec<_> = view.log.iter().map(|(_, span)| &span.text).collect();
    let both = "strong keys: voters are attic, cellar";
    assert_eq!(log, [few, both, "started monitoring"]);
}

#[test]
fn failover_is_logged_and_new_problems_are_not_changes() {
    let mut model = Model::new("10.0.0.1:38400");
    model.on_poll(second(0), poll(&three(), &json!({})));
    model.on_failure(second(1), "connection refused");
    let mut of_roof = poll(&three(), &json!({"problems": ["the card is worn out"]}));
    of_roof.node.hash = "9".repeat(64);
    of_roof.node.name = Some("roof".to_owned());
    model.on_failover(second(2), "10.0.0.9:38400".to_owned(), of_roof.clone());
    let screen = render(&model, 2, (110, 36));
    assert_shows(
        &screen,
        &[
            "seen from roof at 10.0.0.9:38400",
            "switched to roof",
            "problem: the card is worn out",
        ],
    );
    assert_eq!(
        screen.matches("the card is worn out").count(),
        1,
        "{screen}"
    );
    assert!(!screen.contains("NO ANSWER"), "{screen}");
    // Without a failover, a new id means another board at the same address.
    of_roof.node.hash = "5".repeat(64);
    of_roof.node.name = Some("cellar".to_owned());
    model.on_poll(second(3), of_roof);
    assert_shows(
        &render(&model, 3, (110, 36)),
        &["cellar now has this address"],
    );
}

#[test]
fn healthy_ring_is_shown_with_its_picture() {
    let mut model = Model::new("10.0.0.1:38400");
    model.on_poll(second(1), poll(&three(), &json!({})));
    let screen = render(&model, 3, (110, 36));
    assert_shows(
        &screen,
        &[
            "roundel  cluster home  seen from attic at 10.0.0.1:38400",
            "3 of 3 boards online",
            "safe to unplug: yes",
            "problems: none",
            "7 keys here",
            "3 of 3 present",
            "@ attic",
            "NAME    STATE   KEYS  SINCE      ADDRESS         UP         MEMORY   VERSION",
            "o  cellar  active  7     1 min 1 s  10.0.0.1:38400  1 h 0 min  9.0 MiB  0.1.0",
            "2 s  started monitoring",
            "q quit",
        ],
    );
    assert!(
        !screen.contains("operations/s"),
        "the board does not count\n{screen}"
    );
}

#[test]
fn problems_are_shown_on_the_smallest_screen() {
    let mut nodes = three();
    nodes[1]["alive"] = json!(false);
    nodes[2]["suspect"] = json!(true);
    let own = json!({"safe_to_unplug": false, "unplug_reason": "cellar is absent",
        "problems": ["cellar is absent; bring it back"]});
    let mut model = Model::new("10.0.0.1:38400");
    model.on_poll(second(1), poll(&nodes, &own));
    for size in [(40, 12), (80, 24), (200, 60)] {
        let screen = render(&model, 1, size);
        assert_shows(
            &screen,
            &[
                "2 of 3 boards online, 1 suspected",
                "safe to unplug: NO, cellar is absent",
                "problem: cellar is absent; bring it back",
                "@  attic",
                "q quit",
            ],
        );
    }
    let low = render(&model, 1, (40, 12));
    assert_shows(
        &low,
        &[
            "NAME",
            "STATE",
            "x  cellar  offline",
            "?  roof    suspected",
        ],
    );
}

#[test]
fn changes_between_polls_are_logged_newest_first() {
    let mut model = Model::new("here");
    model.on_poll(second(1), poll(&three(), &json!({})));
    let mut nodes = three();
    nodes[1]["alive"] = json!(false);
    let wrong = json!({"problems": ["cellar has been away for 3 s"], "safe_to_unplug": false});
    model.on_poll(second(2), poll(&nodes, &wrong));
    let later = json!({"problems": ["cellar has been away for 4 s"], "safe_to_unplug": false});
    model.on_poll(second(3), poll(&nodes, &later));
    nodes.remove(1);
    nodes.push(node("shed", 'c'));
    model.on_poll(second(4), poll(&nodes, &json!({"uptime_ms": 5})));
    let log: Vec<(String, String)> = model
        .view(second(4))
        .log
        .into_iter()
        .map(|(ago, span)| (ago, span.text))
        .collect();
    let at = |ago: &str| -> Vec<&str> {
        let then = log.iter().filter(|(when, _)| when == ago);
        then.map(|(_, text)| text.as_str()).collect()
    };
    assert_eq!(
        at("now"),
        [
            "the board is safe to unplug",
            "resolved: cellar has been away for 4 s",
            "cellar is no longer in the ring",
            "shed joined",
            "roof restarted",
            "attic restarted",
        ]
    );
    assert_eq!(at("1 s"), Vec::<&str>::new(), "only a number has changed");
    assert_eq!(
        at("2 s"),
        [
            "the board is not safe to unplug",
            "problem: cellar has been away for 3 s",
            "cellar is offline",
        ]
    );
    assert_eq!(at("3 s"), ["started monitoring"]);
}

#[test]
fn lost_connection_is_logged_once_and_last_state_stays() {
    let mut model = Model::new("10.0.0.1:38400");
    assert_shows(
        &render(&model, 0, (80, 24)),
        &["waiting for the first answer"],
    );
    model.on_poll(second(1), poll(&three(), &json!({})));
    for now in 2..5 {
        model.on_failure(second(now), "the connection broke");
    }
    let screen = render(&model, 12, (80, 24));
    assert_shows(
        &screen,
        &[
            "NO ANSWER for 10 s, trying again: the connection broke",
            "cellar",
        ],
    );
    assert_eq!(screen.matches("no answer: ").count(), 1, "{screen}");
    model.on_poll(second(13), poll(&three(), &json!({})));
    let screen = render(&model, 13, (80, 24));
    assert!(!screen.contains("NO ANSWER"), "{screen}");
    assert_shows(&screen, &["the board is responding again"]);
}

#[test]
fn operations_and_latency_are_shown_once_the_board_counts_them() {
    let counts = |put: u64| {
        json!({"operations": {"put": put, "get": 0, "remove": 0, "failed": 0,
            "latency_us": [[1600, put]]}, "written_bytes": 2_097_152})
    };
    let mut model = Model::new("here");
    model.on_poll(second(1), poll(&three(), &counts(10)));
    model.on_poll(second(3), poll(&three(), &counts(30)));
    let screen = render(&model, 3, (120, 40));
    let figures = "30.0 operations/s · put 30.0 · p50 ≤ 1.6 ms · p99 ≤ 1.6 ms · 7 keys here · \
                   2.0 MiB written";
    assert_shows(&screen, &[figures, "OPS/S", "10.0"]);
}

#[test]
fn boards_are_sorted_and_scrolled_by_keys() {
    let nodes: Vec<Value> = "fedcba9876543210"
        .chars()
        .map(|digit| node(&format!("board-{digit}"), digit))
        .collect();
    let mut model = Model::new("here");
    model.on_poll(second(1), poll(&nodes, &json!({})));
    let mut screen = Screen::default();
    let press = |model: &mut Model, screen: &mut Screen, key| {
        let on = handle_key(KeyEvent::from(key), model, screen);
        (
            on,
            text_of(&draw_buffer(model, second(1), (60, 12), screen)),
        )
    };
    let (_, first) = press(&mut model, &mut screen, KeyCode::Home);
    assert!(
        first.contains("board-f") && !first.contains("board-0"),
        "{first}"
    );
    let (_, last) = press(&mut model, &mut screen, KeyCode::End);
    assert!(
        last.contains("board-0") && !last.contains("board-f"),
        "{last}"
    );
    let (_, up) = press(&mut model, &mut screen, KeyCode::Up);
    assert!(!up.contains("board-0") && up.contains("board-1"), "{up}");
    press(&mut model, &mut screen, KeyCode::Home);
    let (_, named) = press(&mut model, &mut screen, KeyCode::Char('s'));
    assert!(
        named.contains("s sort: name") && named.contains("board-0"),
        "{named}"
    );
    let (_, help) = press(&mut model, &mut screen, KeyCode::Char('?'));
    assert!(help.contains("q, Esc, Ctrl-C"), "{help}");
    let (on, closed) = press(&mut model, &mut screen, KeyCode::Esc);
    assert!(on && !closed.contains("q, Esc, Ctrl-C"), "{closed}");
    assert!(!press(&mut model, &mut screen, KeyCode::Esc).0);
    assert!(!press(&mut model, &mut screen, KeyCode::Char('q')).0);
    assert!(!handle_key(
        KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL),
        &mut model,
        &mut screen
    ));
}

#[test]
fn without_colours_nothing_is_coloured() {
    let mut nodes = three();
    nodes[1]["alive"] = json!(false);
    let mut model = Model::new("here");
    model.on_poll(second(1), poll(&nodes, &json!({"problems": ["disk full"]})));
    for has_colours in [false, true] {
        let mut screen = Screen {
            has_colours,
            ..Screen::default()
        };
        let cells = draw_buffer(&model, second(1), (100, 40), &mut screen).content;
        for colour in [Color::Red, Color::Green] {
            assert_eq!(cells.iter().any(|it| it.fg == colour), has_colours);
        }
        assert!(cells.iter().any(|it| it.modifier == Modifier::BOLD));
    }
}

#[test]
fn control_characters_from_the_network_are_escaped() {
    let mut nodes = three();
    nodes[1]["name"] = json!("evil\u{1b}[2J");
    nodes[2]["version"] = json!("1\n2");
    let mut model = Model::new("here");
    model.on_poll(second(1), poll(&nodes, &json!({"problems": ["a\u{7}b"]})));
    model.on_failure(second(2), "\u{1b}]0;title");
    let view = model.view(second(2));
    let all = format!("{:?}", (view.title, view.health, view.rows, view.log));
    // `Debug` output doubles the backslash of an escaped control character.
    assert!(
        all.contains("evil\\\\u{1b}[2J") && !all.contains("evil\\u{1b}"),
        "{all}"
    );
    assert!(
        all.contains("a\\\\u{7}b") && all.contains("1\\\\n2"),
        "{all}"
    );
    assert!(all.contains("\\\\u{1b}]0;title"), "{all}");
}

#[test]
fn columns_without_content_are_left_out() {
    let mut nodes = three();
    for node in &mut nodes {
        node["version"] = Value::Null;
    }
    let mut model = Model::new("here");
    let mut poll = poll(&nodes, &json!({"memory_bytes": null}));
    poll.boards.clear();
    model.on_poll(second(1), poll);
    let view = model.view(second(1));
    let left = [Column::Name, Column::State, Column::Since, Column::Address];
    assert_eq!(view.columns, left);
    assert_eq!(view.health[0].tone, Tone::Good);
}

proptest! {
    #[test]
    fn any_ring_is_drawn_on_any_screen(
        names in proptest::collection::vec("\\PC{0,40}", 0..40),
        problem in "\\PC{0,300}",
        size in (0u16..130, 0u16..50),
        scroll in 0usize..100,
        help: bool,
    ) {
        let digits = "0123456789abcdef";
        let nodes: Vec<Value> = names
            .iter()
            .enumerate()
            .map(|(index, name)| {
                let mut node = node(name, digits.chars().nth(index % 16).unwrap());
                node["alive"] = json!(index % 3 != 0);
                node["suspect"] = json!(index % 2 == 0);
                node
            })
            .collect();
        let mut model = Model::new("here");
        model.on_poll(second(1), poll(&nodes, &json!({"problems": [problem]})));
        model.on_failure(second(2), &problem);
        let mut screen = Screen { scroll, help, ..Screen::default() };
        draw_buffer(&model, second(3), size, &mut screen);
    }
}
