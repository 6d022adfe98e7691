//! The live view of the ring: boards that join, go offline, return and leave, key lookups, and a
//! restart of the serving board.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::process::{Board, DEADLINE, Ring};
use roundel_test_support::browser::Browser;

/// A change of the ring must appear on the page within this time.
const DISPLAY_LAG_MAX: Duration = Duration::from_secs(1);
/// Limit for the first data on loopback, with a margin for other load on the machine.
const FIRST_DATA_MAX: Duration = Duration::from_millis(100 * 5);

/// Returns the ids of boards whose marker is not at the position that their id implies.
const MISPLACED_BOARDS: &str = "
    const circle = document.querySelector('.circle').getBoundingClientRect();
    const middle = [circle.x + circle.width / 2, circle.y + circle.height / 2];
    return [...document.querySelectorAll('#ring-picture .board')].filter((board) => {
      const box = board.querySelector('.shape').getBoundingClientRect();
      const [x, y] = [box.x + box.width / 2 - middle[0], box.y + box.height / 2 - middle[1]];
      const turn = parseInt(board.dataset.id.slice(0, 8), 16) / 2 ** 32;
      const away = (Math.atan2(x, -y) / (2 * Math.PI) - turn + 2) % 1;
      const off = Math.hypot(x, y) / (circle.width / 2);
      return off < 0.9 || off > 1.1 || Math.min(away, 1 - away) > 0.01;
    }).map((board) => board.dataset.id)";

/// Returns an expression that counts the boards in the diagram that match the selector `tone`, or
/// all if it is empty.
fn count_boards(tone: &str) -> String {
    format!("document.querySelectorAll('#ring-picture .board{tone}').length")
}

/// Waits until the board knows of a change and the page shows it. Returns the delay between the
/// two.
fn display_lag(
    browser: &Browser,
    ring: &mut Ring,
    what: &str,
    known: impl Fn(&[Value]) -> bool,
    expression: &str,
) -> Duration {
    let mut known_at = None;
    let mut shown_at = None;
    let lag = until(what, DEADLINE, || {
        if known_at.is_none() && ring.board(0).nodes().is_some_and(|nodes| known(&nodes)) {
            known_at = Some(Instant::now());
        }
        let script = format!("return Boolean({expression})");
        if shown_at.is_none() && browser.run(&script) == Value::Bool(true) {
            shown_at = Some(Instant::now());
        }
        match (known_at, shown_at) {
            (Some(known), Some(shown)) => Ok(shown.saturating_duration_since(known)),
            _ => Err(format!(
                "known: {}, shown: {}",
                known_at.is_some(),
                shown_at.is_some()
            )),
        }
    });
    println!("{what}: on the page {lag:?} after the board knew");
    lag
}

/// Asserts that the page has loaded and shows three boards with their statistics.
fn assert_shows_three(browser: &Browser) {
    browser.wait(
        "three boards",
        &format!("{} === 3", count_boards("[data-tone=good]")),
    );
    browser.wait(
        "a live feed",
        "document.getElementById('link').innerText === 'live'",
    );
    browser.wait(
        "figures",
        "document.querySelectorAll('#boards-rows tr').length === 3",
    );
    for name in ["calm-heron", "brave-otter", "attic"] {
        assert!(browser.text("#boards-rows").contains(name), "{name}");
    }
    browser.wait(
        "what the others say of themselves",
        "[...document.querySelectorAll('#boards-rows tr')].every((row) => \
         row.children[9].innerText.endsWith('MB') && row.children[6].innerText === '0')",
    );
    assert_eq!(
        browser.run("return document.querySelectorAll('.board.this').length"),
        1
    );
    browser.assert_console_clean();
}

#[test]
fn page_shows_board_joining_going_offline_and_returning() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "brave-otter", "attic"]);
        let browser = Browser::start();
        browser.open(&ring.board(0).view("boards/details"));
        assert_shows_three(&browser);
        ring.add("cellar");
        let join_lag = display_lag(
            &browser,
            &mut ring,
            "a board that joins",
            |nodes| nodes.len() == 4,
            &format!("{} === 4", count_boards("")),
        );
        assert!(join_lag <= DISPLAY_LAG_MAX);
        assert_eq!(
            browser.run(MISPLACED_BOARDS),
            json!([]),
            "a newcomer stands on the circle at once"
        );
        ring.settle(4);
        browser.wait(
            "it is a member",
            &format!("{} === 4", count_boards("[data-tone=good]")),
        );
        let log = browser.text("#events");
        assert!(log.contains("cellar joined the ring"), "{log}");

        ring.board(3).kill();
        let any_offline = |nodes: &[Value]| nodes.iter().any(|node| node["alive"] == false);
        let bad = format!("{} === 1", count_boards("[data-tone=bad]"));
        let offline_lag = display_lag(
            &browser,
            &mut ring,
            "a board that lost power",
            any_offline,
            &bad,
        );
        assert!(offline_lag <= DISPLAY_LAG_MAX);
        browser.wait(
            "words",
            "document.getElementById('health-wrong').innerText.includes('is offline')",
        );
        assert!(browser.text("#health-unplug").starts_with("no"));
        assert!(browser.text("#events").contains("cellar is offline"));
        browser.capture_page("absent", None);

        ring.board(3).start();
        let back = |nodes: &[Value]| nodes.iter().all(|node| node["alive"] == true);
        let good = format!("{} === 4", count_boards("[data-tone=good]"));
        let join_lag = display_lag(&browser, &mut ring, "a board that is back", back, &good);
        assert!(join_lag <= DISPLAY_LAG_MAX);
        browser.wait(
            "its event",
            "document.getElementById('events').innerText.includes('is back')",
        );
        browser.assert_console_clean();
    });
}

#[test]
fn suspicion_recovery_and_leave_appear_within_a_second() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "brave-otter", "attic"]);
        ring.add_configured("cellar", "on_terminate = 'leave'\n");
        ring.settle(4);
        let browser = Browser::start();
        browser.open(&ring.board(0).view("boards/details"));
        browser.wait(
            "four boards",
            &format!("{} === 4", count_boards("[data-tone=good]")),
        );
        ring.board(2).signal(Signal::SIGSTOP);
        let suspected = |nodes: &[Value]| nodes.iter().any(|node| node["suspect"] == true);
        let warn = format!("{} === 1", count_boards("[data-tone=warn]"));
        let delay = display_lag(
            &browser,
            &mut ring,
            "a board that is suspected",
            suspected,
            &warn,
        );
        ring.board(2).signal(Signal::SIGCONT);
        assert!(delay <= DISPLAY_LAG_MAX);
        let all_healthy = |nodes: &[Value]| {
            let is_healthy = |node: &Value| node["alive"] == true && node["suspect"] == false;
            nodes.iter().all(is_healthy)
        };
        let good = format!("{} === 4", count_boards("[data-tone=good]"));
        let delay = display_lag(
            &browser,
            &mut ring,
            "a board that answers again",
            all_healthy,
            &good,
        );
        assert!(delay <= DISPLAY_LAG_MAX);

        ring.board(3).signal(Signal::SIGTERM);
        let left = |nodes: &[Value]| nodes.len() == 3;
        let gone = format!("{} === 3", count_boards(""));
        let delay = display_lag(&browser, &mut ring, "a board that leaves", left, &gone);
        assert!(delay <= DISPLAY_LAG_MAX);
        browser.wait(
            "its event",
            "document.getElementById('events').innerText\
             .includes('cellar handed over its data and left')",
        );
        browser.assert_console_clean();
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn ring_merge_appears_on_page() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron"]);
        ring.add_alone("attic");
        until("a ring of its own", DEADLINE, || {
            match ring.board(1).nodes().map(|nodes| nodes.len()) {
                Some(1) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
        let browser = Browser::start();
        browser.open(&ring.board(0).view("boards/details"));
        browser.wait("one board", &format!("{} === 1", count_boards("")));
        // The ring with the higher cluster id joins the other, whichever of the two receives the
        // request.
        let meet = |from: &Board, to: &Board| {
            let sponsor = json!({"sponsoring_node": to.address().to_string()});
            from.call("join_ring", sponsor).is_ok()
        };
        let [first, second] = ring.boards() else {
            panic!("there are two boards");
        };
        assert!(meet(first, second) || meet(second, first), "they meet");
        let two = |nodes: &[Value]| nodes.len() == 2;
        let both = format!("{} === 2", count_boards(""));
        let delay = display_lag(&browser, &mut ring, "rings that merge", two, &both);
        assert!(delay <= DISPLAY_LAG_MAX);
        browser.wait(
            "its event",
            "/ merged|attic joined the ring/.test(document.getElementById('events').innerText)",
        );
        browser.assert_console_clean();
    });
}

#[test]
fn lookup_marks_primary_and_replicas_and_draws_route() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "brave-otter", "attic", "cellar"]);
        let browser = Browser::start();
        browser.open(&ring.board(0).view("boards/details"));
        browser.wait("four boards", &format!("{} === 4", count_boards("")));
        // Find a key whose primary is another board, so that there is a route to draw.
        let this = ring.board(0).call("get_node_state", json!({})).unwrap()["hash"].clone();
        let found = (0..100).find_map(|number| {
            let key = format!("key-{number}");
            let found = ring
                .board(0)
                .call("find_ring_successor", json!({"key": key}))
                .unwrap();
            (found["hops"] == 1 && found["copies"][0]["id"] != this).then_some((key, found))
        });
        let (key, found) = found.expect("another board owns one of a hundred keys");
        browser.fill("#lookup-key", &key);
        browser.click("#lookup button");
        browser.wait("an owner", "document.querySelector('.board.owner')");
        let primary = browser.run("return document.querySelector('.board.owner').dataset.id");
        assert_eq!(primary, found["copies"][0]["id"]);
        let replicas = browser.run("return document.querySelectorAll('.board.copy').length");
        assert_eq!(replicas, 2);
        assert_eq!(
            browser.run("return document.querySelectorAll('.hop').length"),
            1
        );
        let answer = browser.text("#lookup-answer");
        let name = found["copies"][0]["name"].as_str().unwrap();
        assert!(answer.contains(&format!("lives on {name}")), "{answer}");
        assert!(
            answer.contains(&format!("1 hop: calm-heron → {name}")),
            "{answer}"
        );
        let running = "return document.querySelector('.hop').getAnimations()[0]?.effect\
            .getComputedTiming().duration";
        assert_eq!(browser.run(running), 500);

        // With reduced motion the route appears without animation.
        browser.emulate_media("prefers-reduced-motion", "reduce");
        browser.click("#lookup button");
        browser.wait(
            "the way, at once",
            "getComputedStyle(document.querySelector('.hop')).strokeDashoffset === '0px'",
        );
        browser.click("#lookup-clear");
        browser.wait(
            "nothing marked",
            "!document.querySelector('.owner, .copy, .hop, .keypoint')",
        );
        browser.assert_console_clean();
    });
}

#[test]
fn page_reconnects_after_board_restart() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "brave-otter", "attic"]);
        let browser = Browser::start();
        browser.open(&ring.board(0).view("boards/details"));
        browser.wait(
            "a live feed",
            "document.getElementById('link').innerText === 'live'",
        );
        browser.run("window.before = true");
        browser.go("data");
        ring.board(0).kill();
        browser.wait(
            "it says so",
            "document.getElementById('link').innerText === 'reconnecting'",
        );
        browser.wait_for_text("#strip", "does not answer");
        browser.fill("#browse-text", "anything");
        browser.click("#browse-get");
        browser.wait(
            "a clear fault",
            "!document.getElementById('bucket-fault').hidden",
        );
        let fault = browser.text("#bucket-fault");
        assert!(
            fault.contains("does not answer") && fault.contains("by itself"),
            "{fault}"
        );
        browser.capture_page("reconnecting", Some(900));
        browser.go("files");
        ring.board(0).start();
        let took = browser.wait(
            "it goes on by itself",
            "document.getElementById('link').innerText === 'live'",
        );
        browser.wait_for_text("#file-empty", "No files");
        browser.go("boards");
        println!("the page was live again {took:?} after its board was started");
        browser.wait(
            "all boards",
            &format!("{} === 3", count_boards("[data-tone=good]")),
        );
        assert_eq!(
            browser.run("return window.before"),
            true,
            "it was not loaded anew"
        );
        let events = browser.text("#events");
        assert!(!events.is_empty(), "the events of the new start");
    });
}

#[test]
fn first_data_arrives_quickly() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "brave-otter", "attic"]);
        let at = ring.board(0).address();
        let start = Instant::now();
        let answer = ring.board(0).client().get("/presentation");
        let document = answer.expect("it answers").body;
        let document_time = start.elapsed();
        assert!(document.contains("brave-otter") && document.contains("3 boards, all present"));

        let start = Instant::now();
        let mut stream = TcpStream::connect(at).expect("the board listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("a deadline");
        let events = format!("GET /presentation/events HTTP/1.1\r\nHost: {at}\r\n\r\n");
        stream.write_all(events.as_bytes()).expect("it is read");
        let lines = BufReader::new(stream).lines().map_while(Result::ok);
        let first = lines
            .skip_while(|line| !line.starts_with("event: cluster"))
            .nth(1);
        let feed_time = start.elapsed();
        assert!(first.expect("data").contains("attic"));
        println!("the document took {document_time:?}, the feed's first data {feed_time:?}");
        assert!(document_time <= FIRST_DATA_MAX && feed_time <= FIRST_DATA_MAX);

        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        browser.wait_for_text("#verdict", "Needs you");
        // The document, the open feed, and whatever else was requested before the first refresh.
        let load = browser.run(
            "const [page] = performance.getEntriesByType('navigation');
             const all = [page, ...performance.getEntriesByType('resource')]
                .filter((it) => it.startTime < page.domContentLoadedEventEnd + 900);
             return [all.length + 1, all.reduce((sum, it) => sum + it.transferSize, 0)]",
        );
        println!(
            "the first load has {} requests and {} bytes",
            load[0], load[1]
        );
        assert!(load[0].as_u64() <= Some(5), "{load}");
        assert!(load[1].as_u64() <= Some(150_000), "{load}");
        let paint = "return performance.getEntriesByName('first-contentful-paint')[0]?.startTime";
        let paint = browser.run(paint).as_f64().expect("it was painted");
        let shift = browser.run_async(
            "const done = arguments[0]; new PerformanceObserver((list) => done(list.getEntries()\
             .reduce((sum, entry) => sum + entry.value, 0)))\
             .observe({type: 'layout-shift', buffered: true}); setTimeout(() => done(0), 300)",
        );
        println!("first paint after {paint:.0} ms in the browser, layout shift {shift}");
        assert!(
            shift.as_f64().expect("a number") < 0.1,
            "good, as the Web Vitals have it"
        );
    });
}

#[test]
fn offline_board_can_be_removed_from_page() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "brave-otter", "attic"]);
        ring.board(2).kill();
        let browser = Browser::start();
        browser.open(&ring.board(0).view("boards/details"));
        let banner = "document.getElementById('banner').innerText";
        browser.wait(
            "the remedy",
            &format!("{banner}.includes('attic is offline')"),
        );
        assert_eq!(
            browser.run("return document.getElementById('verdict').dataset.tone"),
            "warn"
        );
        assert_eq!(
            browser.text("#banner > :last-child button"),
            "Get it running"
        );
        browser.wait_for_text("#strip", "Needs you");
        browser.click("[aria-label='Remove attic']");
        browser.wait("the question", "document.getElementById('sure').open");
        assert_eq!(browser.text("#sure-title"), "Remove attic?");
        browser.click("#sure-go");
        browser.go("overview");
        browser.wait_for_text("#banner > :last-child > button", "Add a board");
        browser.click("#banner > :last-child summary");
        browser.wait_for_text("#banner", "attic was removed, so two copies are left");
        assert!(!browser.text("#banner").contains("--forget"));
        browser.click("#banner > :last-child details button");
        browser.wait_for_text("#sure-title", "Accept the smaller ring?");
        browser.click("#sure-go");
        browser.wait("it is gone", &format!("!{banner}.includes('attic')"));
        ring.settle(2);
    });
}

#[test]
fn one_button_resumes_the_backups_of_a_waiting_board() {
    exclusive(|| {
        let mut ring = Ring::of(&["attic", "cellar"]);
        let bucket = serde_json::json!(["photos"]);
        ring.board(0).call("set_bucket", bucket.clone()).unwrap();
        ring.board(1).kill();
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        browser.wait_for_text("#banner", "Backups have stopped");
        ring.board(0)
            .call("list_objects", bucket.clone())
            .unwrap_err();
        browser.run(
            "[...document.querySelectorAll('#banner button')]
                .find((it) => it.textContent.startsWith('Continue with')).click()",
        );
        browser.wait_for_text("#sure-title", "Continue with this board?");
        browser.click("#sure-go");
        let is_gone = "!document.getElementById('banner').innerText.includes('have stopped')";
        browser.wait("backups go on", is_gone);
        ring.board(0).call("list_objects", bucket).unwrap();
    });
}
