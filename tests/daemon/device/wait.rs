//! The wait for a device does not count towards a run's time, and has limits of its own.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use roundel::runtime::device::Devices;
use roundel::service::program::device::{Exchange, Order, Speaker};
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::alone;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use super::mock::{Mock, PATIENCE, ok};
use super::{USN, answer_searches};
use crate::keyed::{keyed, reason};

fn slow_lamp(board: &Daemon, delay_ms: u64) -> Mock {
    let lamp = Mock::start(move |_| {
        thread::sleep(Duration::from_millis(delay_ms));
        ok("", "on")
    });
    lamp.define(board, "lamp");
    lamp
}

/// Defines a method with the default time of 1 s.
fn method(board: &Daemon, name: &str, body: &str) {
    let code = format!("function {name}() {{ {body} }}");
    board
        .call("set_method", json!({"name": name, "code": code}))
        .unwrap();
}

fn call(board: &Daemon, name: &str) -> Result<Value, Value> {
    board.call(name, json!({}))
}

#[test]
fn a_slow_lamp_fits_a_run_of_one_second() {
    keyed(|board| {
        let _lamp = slow_lamp(board, 1_700);
        method(board, "wake", "return ring.request('lamp').body");
        method(board, "outer", "return ring.call('wake') + '!'");
        assert_eq!(call(board, "outer").unwrap(), "on!");
        // The second call waits for the turn of the first, also for longer than a run's own time.
        thread::scope(|scope| {
            let second = scope.spawn(|| call(board, "wake"));
            assert_eq!(call(board, "wake").unwrap(), "on");
            assert_eq!(second.join().unwrap().unwrap(), "on");
        });
    });
}

#[test]
fn a_run_still_has_only_its_own_time_to_compute() {
    keyed(|board| {
        let _lamp = slow_lamp(board, 300);
        method(board, "spin", "ring.request('lamp'); for (;;) {}");
        let error = call(board, "spin").unwrap_err();
        assert!(reason(&error).contains("after 1000 ms"), "{error}");
    });
}

#[test]
fn waits_for_devices_end_sooner_for_a_caller_than_for_a_trigger() {
    keyed(|board| {
        let _lamp = slow_lamp(board, 2_000);
        let thrice = "for (const _ of [1, 2, 3]) ring.request('lamp'); ring.put('done', true)";
        method(board, "called", thrice);
        method(board, "triggered", thrice);
        let trigger = json!({"name": "door", "prefix": "door", "method": "triggered"});
        board.call("set_trigger", trigger).unwrap();
        board
            .call("put", json!({"key": "door", "value": 1}))
            .unwrap();
        let error = call(board, "called").unwrap_err();
        assert!(reason(&error).contains("waits for devices"), "{error}");
        until("the trigger's run ends", PATIENCE, || {
            board
                .call("get", json!({"key": "done"}))
                .map_err(|it| it.to_string())
        });
    });
}

#[test]
fn a_script_can_catch_the_timeout_of_a_silent_device() {
    keyed(|board| {
        let _lamp = slow_lamp(board, 30_000);
        let body = "try { ring.request('lamp') } catch (e) { ring.put('e', e.message) }";
        method(board, "wake", body);
        let timer = json!({"name": "soon", "duration": 100, "method": "wake"});
        board.call("set_timer", timer).unwrap();
        let caught = until("the run ends", PATIENCE, || {
            board
                .call("get", json!({"key": "e"}))
                .map_err(|it| it.to_string())
        });
        assert!(caught.to_string().contains("within 5 seconds"), "{caught}");
    });
}

#[test]
fn a_device_listed_by_usn_is_searched_only_until_it_answers() {
    keyed(|board| {
        let lamp = Mock::start(|_| ok("", "on"));
        answer_searches(&lamp.url, "127.0.0.1", || true);
        // Four whole searches of two seconds would not fit into a call.
        for name in ["a", "b", "c", "d"] {
            let usn = format!("{USN}::urn:{name}");
            board
                .call("set_device", json!({"name": name, "usn": usn}))
                .unwrap();
        }
        let all = "return [...'abcd'].map((name) => ring.request(name).body).join()";
        method(board, "wake", all);
        assert_eq!(call(board, "wake").unwrap(), "on,on,on,on");
    });
}

#[test]
fn a_search_outlives_the_run_that_began_it() {
    alone(|| {
        let tv = Mock::start(|_| ok("", "found"));
        // The television answers one search only, and not before its request was dropped.
        let (searched, mut searches) = tokio::sync::mpsc::unbounded_channel();
        let (dropped, was_dropped) = mpsc::channel();
        answer_searches(&tv.url, "127.0.0.1", move || {
            searched.send(()).is_ok() && was_dropped.recv().is_ok()
        });
        let devices = Devices::new(vec!["lo".into()]);
        let request = || {
            let device = serde_json::from_value(json!({"name": "tv", "usn": USN})).unwrap();
            devices.speak(Arc::new(device), Order::Request(Exchange::default()))
        };
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(async {
            tokio::select! {
                early = request() => panic!("{early:?}"),
                _ = searches.recv() => dropped.send(()).unwrap(),
            }
            drop(dropped);
            // A request that comes before the answer searches in vain, and the next one succeeds.
            let reply = match request().await {
                Ok(reply) => reply,
                Err(_) => request().await.unwrap(),
            };
            assert!(reply.get().contains("found"), "{reply}");
        });
    });
}
