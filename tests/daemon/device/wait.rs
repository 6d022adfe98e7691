//! Time spent waiting for a device does not count towards a run's timeout, and has its own limits.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use roundel::runtime::device::Devices;
use roundel::service::program::device::{DeviceCall, DeviceClient, Exchange};
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use super::mock::{Mock, TIMEOUT, ok};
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

/// Defines a method with the default timeout of 1 s.
fn define(board: &Daemon, name: &str, body: &str) {
    let code = format!("function {name}() {{ {body} }}");
    board
        .call("set_method", json!({"name": name, "code": code}))
        .unwrap();
}

fn invoke(board: &Daemon, name: &str) -> Result<Value, Value> {
    board.call(name, json!({}))
}

#[test]
fn device_wait_does_not_count_towards_run_timeout() {
    keyed(|board| {
        let _lamp = slow_lamp(board, 1_700);
        define(board, "wake", "return ring.request('lamp').body");
        define(board, "outer", "return ring.call('wake') + '!'");
        assert_eq!(invoke(board, "outer").unwrap(), "on!");
        // The second call queues behind the first, even for longer than its own timeout.
        thread::scope(|scope| {
            let second = scope.spawn(|| invoke(board, "wake"));
            assert_eq!(invoke(board, "wake").unwrap(), "on");
            assert_eq!(second.join().unwrap().unwrap(), "on");
        });
    });
}

#[test]
fn run_timeout_still_limits_computation() {
    keyed(|board| {
        let _lamp = slow_lamp(board, 300);
        define(board, "spin", "ring.request('lamp'); for (;;) {}");
        let error = invoke(board, "spin").unwrap_err();
        assert!(reason(&error).contains("limit of 1000 ms"), "{error}");
    });
}

#[test]
fn device_wait_limit_is_shorter_for_calls_than_triggers() {
    keyed(|board| {
        let _lamp = slow_lamp(board, 2_000);
        let thrice = "for (const _ of [1, 2, 3]) ring.request('lamp'); ring.put('done', true)";
        define(board, "called", thrice);
        define(board, "triggered", thrice);
        let trigger = json!({"name": "door", "prefix": "door", "method": "triggered"});
        board.call("set_trigger", trigger).unwrap();
        board
            .call("put", json!({"key": "door", "value": 1}))
            .unwrap();
        let error = invoke(board, "called").unwrap_err();
        assert!(reason(&error).contains("waiting for devices"), "{error}");
        until("the trigger's run ends", TIMEOUT, || {
            board
                .call("get", json!({"key": "done"}))
                .map_err(|it| it.to_string())
        });
    });
}

#[test]
fn script_can_catch_device_timeout() {
    keyed(|board| {
        let _lamp = slow_lamp(board, 30_000);
        let body = "try { ring.request('lamp') } catch (e) { ring.put('e', e.message) }";
        define(board, "wake", body);
        let timer = json!({"name": "soon", "duration": 100, "method": "wake"});
        board.call("set_timer", timer).unwrap();
        let caught = until("the run ends", TIMEOUT, || {
            board
                .call("get", json!({"key": "e"}))
                .map_err(|it| it.to_string())
        });
        assert!(caught.to_string().contains("within 5 seconds"), "{caught}");
    });
}

#[test]
fn usn_search_ends_at_first_response() {
    keyed(|board| {
        let lamp = Mock::start(|_| ok("", "on"));
        answer_searches(&lamp.url, "127.0.0.1", || true);
        // Four full searches of two seconds each would exceed the limit of a call.
        for name in ["a", "b", "c", "d"] {
            let usn = format!("{USN}::urn:{name}");
            board
                .call("set_device", json!({"name": name, "usn": usn}))
                .unwrap();
        }
        let all = "return [...'abcd'].map((name) => ring.request(name).body).join()";
        define(board, "wake", all);
        assert_eq!(invoke(board, "wake").unwrap(), "on,on,on,on");
    });
}

#[test]
fn search_outlives_request_that_started_it() {
    isolated(|| {
        let tv = Mock::start(|_| ok("", "found"));
        // The television answers only one search, and only after the first request was dropped.
        let (searched, mut searches) = tokio::sync::mpsc::unbounded_channel();
        let (dropped, was_dropped) = mpsc::channel();
        answer_searches(&tv.url, "127.0.0.1", move || {
            searched.send(()).is_ok() && was_dropped.recv().is_ok()
        });
        let devices = Devices::new(vec!["lo".into()]);
        let request = || {
            let device = serde_json::from_value(json!({"name": "tv", "usn": USN})).unwrap();
            devices.speak(Arc::new(device), DeviceCall::Request(Exchange::default()))
        };
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().build().unwrap().block_on(async {
            tokio::select! {
                early = request() => panic!("{early:?}"),
                _ = searches.recv() => dropped.send(()).unwrap(),
            }
            drop(dropped);
            // A request that starts before the answer arrives may fail, and then the next one
            // succeeds.
            let reply = match request().await {
                Ok(reply) => reply,
                Err(_) => request().await.unwrap(),
            };
            assert!(reply.get().contains("found"), "{reply}");
        });
    });
}
