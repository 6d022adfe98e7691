//! Scripts on a real board: their results, and each way in which they can fail.

use std::time::{Duration, Instant};

use roundel::base::access::Scope;
use roundel::security::key::ClusterKey;
use roundel::security::token::Token;
use roundel_test_support::client::{self, Client};
use roundel_test_support::namespace::{self, isolated};
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::keyed::{code, endless_job, job, keyed, reason, rpc, workers};
use crate::process::{DEADLINE, id_of, start_board};

#[test]
fn round_tutorial_runs_unchanged() {
    keyed(|board| {
        let date = job(board, "var now = new Date();now.toString();").unwrap();
        assert!(date.as_str().unwrap().contains("20"), "{date}");
        let echo = "function echo(params) {return params;}";
        let set = json!({"language": "js", "name": "echo", "code": echo});
        board.call("set_method", set).unwrap();
        assert_eq!(board.call("echo", json!("hello")).unwrap(), "hello");
        board
            .call("set_registry", json!({"key": "test", "value": "hello"}))
            .unwrap();
        let stored = board.call("get_registry", json!({"key": "test"})).unwrap();
        assert_eq!(
            (&stored["value"], &stored["val"]),
            (&json!("hello"), &json!("hello"))
        );
        let log = "function echo_log(params) {var now = new Date(); \
                   return now.toString() + ' : ' + params;}";
        let set = json!({"language": "js", "name": "echo_log", "code": log});
        board.call("set_method", set).unwrap();
        let route = json!({"name": "echo", "src": "echo", "dest": "echo_log"});
        board.call("set_route", route).unwrap();
        let routed = board.call("echo", json!("hello")).unwrap();
        assert!(routed.as_str().unwrap().ends_with(" : hello"), "{routed}");
        board.call("remove_route", json!({"name": "echo"})).unwrap();
        let alias = json!({"name": "hello", "method": "echo", "defaults": "hello"});
        board.call("set_alias", alias).unwrap();
        let request = json!({"jsonrpc": "2.0", "id": 1, "method": "hello"});
        assert_eq!(rpc(board.client(), &request)["result"], "hello");
        // The duration is given in seconds here, but the specification uses milliseconds.
        let error = board
            .call("set_timer", json!({"name": "tick", "duration": 1.0}))
            .unwrap_err();
        assert!(reason(&error).contains("1000"), "{error}");
    });
}

#[test]
fn scripts_access_ring_with_caller_rights() {
    keyed(|board| {
        let put = "ring.put('lamp', {on: true}); ring.get('lamp').on && ring.get('none') === null";
        assert_eq!(job(board, put).unwrap(), true);
        let items = "ring.list('la').items.map(item => item.key + item.value.on).join()";
        assert_eq!(job(board, items).unwrap(), "lamptrue");
        let gone = "ring.remove('lamp'); ring.get('lamp')";
        assert_eq!(job(board, gone).unwrap(), Value::Null);
        let queue = "for (const n of '12345') ring.put('q/' + n, n); \
                     for (const n of '123') ring.remove('q/' + n); \
                     const page = ring.list('q/', {limit: 1}); \
                     [page.items.map(item => item.key), page.next]";
        let head = job(board, queue);
        assert_eq!(head.unwrap(), json!([["q/4"], "q/4"]));
        let refused = job(board, "ring.call('leave_ring')").unwrap_err();
        assert_eq!(code(&refused["data"]["error"]), -32002, "{refused}");
        let caught = "try { ring.call('nonsense') } catch (error) { error.code }";
        assert_eq!(job(board, caught).unwrap(), -32601);
    });
}

#[test]
fn invalid_code_is_rejected_and_old_method_stays() {
    keyed(|board| {
        let set = |code: &str| board.call("set_method", json!({"name": "f", "code": code}));
        set("function f() { return 1 }").unwrap();
        let error = set("function f() {\n return 1 +\n}").unwrap_err();
        assert_eq!(
            (code(&error), error["data"]["line"].as_u64()),
            (-32022, Some(3)),
            "{error}"
        );
        for waits in ["async function f() {}", "const f = async () => 2"] {
            let error = set(waits).unwrap_err();
            assert!(reason(&error).contains("remove async"), "{error}");
        }
        let other = set("function g() { return 2 }").unwrap_err();
        assert_eq!(code(&other), -32022);
        assert!(
            reason(&other).contains("not define a function f"),
            "{other}"
        );
        assert_eq!(board.call("f", json!({})).unwrap(), 1);
        set("").unwrap();
        assert_eq!(code(&board.call("f", json!({})).unwrap_err()), -32601);
    });
}

#[test]
fn own_method_with_hyphens_is_refused_if_new_and_takes_precedence_if_restored() {
    keyed(|board| {
        let count = |name| board.call(name, json!({"key": "n"}));
        assert_eq!(count("add-count").unwrap()["value"], 1);
        let mut own = json!({"name": "add-count", "code": "function add_count() { return 7 }"});
        let refused = board.call("set_method", own.clone()).unwrap_err();
        assert!(reason(&refused).contains("built-in method"), "{refused}");
        let program = json!({"methods": [own]});
        board.call("set_program", program).unwrap();
        assert_eq!(count("add-count").unwrap(), 7);
        assert_eq!(count("add_count").unwrap()["value"], 2);
        assert_eq!(count("_add-count").unwrap()["value"], 3);
        own["paused"] = true.into();
        board.call("set_method", own).unwrap();
        assert!(reason(&count("add-count").unwrap_err()).contains("is paused"));
    });
}

#[test]
fn failing_script_is_contained_and_ends_in_time() {
    keyed(|board| {
        let start = Instant::now();
        let thrown = job(board, "\nthrow new Error('no lamp')").unwrap_err();
        assert_eq!(
            (code(&thrown), thrown["data"]["line"].as_u64()),
            (-32023, Some(2)),
            "{thrown}"
        );
        assert!(reason(&thrown).contains("no lamp"), "{thrown}");
        for endless in [
            "while (true) {}",
            "/(a+)+$/.test('a'.repeat(40) + 'b')",
            "let all = []; for (let i = 0; i < 1e6; i++) all.push(Math.random()); \
             while (true) all.sort()",
        ] {
            let timed_out = endless_job(board, endless).unwrap_err();
            assert_eq!(code(&timed_out), -32023, "{timed_out}");
        }
        let full = endless_job(board, "let s = 'x'; while (true) s += s + s").unwrap_err();
        assert_eq!(code(&full), -32023, "{full}");
        let deep = endless_job(board, "function f() { return f() + 1 } f()").unwrap_err();
        assert_eq!(code(&deep), -32023, "{deep}");
        assert!(start.elapsed() < DEADLINE, "{:?}", start.elapsed());
        assert_eq!(job(board, "1 + 1").unwrap(), 2);
    });
}

#[test]
fn requests_are_served_during_endless_script() {
    keyed(|board| {
        board.call("put", json!({"key": "a", "value": 1})).unwrap();
        let at = board.address;
        let endless = std::thread::spawn(move || {
            let params = json!({"code": "while (true) {}", "timeout": 2_000});
            let request = json!({
                "jsonrpc": "2.0", "id": 1, "method": "post_job", "params": params
            });
            rpc(Client::new(at, DEADLINE), &request)
        });
        let start = Instant::now();
        let mut served = 0;
        while start.elapsed() < Duration::from_secs(1) {
            assert_eq!(board.call("get", json!({"key": "a"})).unwrap()["value"], 1);
            served += 1;
        }
        assert!(served > 10, "{served} gets in a second");
        assert_eq!(code(&endless.join().unwrap()["error"]), -32023);
    });
}

#[test]
fn timers_and_triggers_run_and_are_logged() {
    keyed(|board| {
        let count = "function count(params, event) { \
                     ring.put('seen/' + event.cause, event.key || event.name) }";
        board
            .call("set_method", json!({"name": "count", "code": count}))
            .unwrap();
        let timer = json!({"name": "tick", "duration": 200, "method": "count"});
        board.call("set_timer", timer).unwrap();
        let trigger = json!({"name": "watch", "prefix": "sensor/", "method": "count"});
        board.call("set_trigger", trigger).unwrap();
        board
            .call("put", json!({"key": "sensor/attic", "value": 34}))
            .unwrap();
        for (cause, value) in [("timer", "tick"), ("written", "sensor/attic")] {
            until("it has run", DEADLINE, || {
                match board.call("get", json!({"key": format!("seen/{cause}")})) {
                    Ok(item) if item["value"] == value => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            });
        }
        until("the timer is gone", DEADLINE, || {
            let program = board.call("get_program", json!({})).unwrap();
            match program["timers"] == json!([]) {
                true => Ok(()),
                false => Err(program["timers"].to_string()),
            }
        });
        let log = board
            .call("get_script_log", json!({"name": "count"}))
            .unwrap();
        let causes: Vec<_> = log["runs"].as_array().unwrap().iter().collect();
        assert_eq!(causes.len(), 2, "{log}");
        assert!(
            causes
                .iter()
                .all(|run| run["outcome"] == "done" && run["wrote"] == 1),
            "{log}"
        );
    });
}

#[test]
fn status_reports_repeatedly_failing_timer() {
    keyed(|board| {
        let code = "function fails() { throw new Error('no lamp') }";
        board
            .call("set_method", json!({"name": "fails", "code": code}))
            .unwrap();
        let timer = json!({"name": "tick", "duration": 100, "loop": true, "method": "fails"});
        board.call("set_timer", timer).unwrap();
        until("status says so", DEADLINE, || {
            let stats = board.call("get_node_stats", json!({})).unwrap();
            let problems = stats["problems"].to_string();
            match problems.contains("tick") && problems.contains("times in a row") {
                true => Ok(()),
                false => Err(problems),
            }
        });
        board.call("remove_timer", json!({"name": "tick"})).unwrap();
        let stats = board.call("get_node_stats", json!({})).unwrap();
        assert_eq!(stats["problems"], json!([]));
    });
}

#[test]
fn key_rotation_lists_existing_definitions() {
    keyed(|board| {
        let code = "function left() {}";
        board
            .call("set_method", json!({"name": "left", "code": code}))
            .unwrap();
        let state = board.call("get_key_state", json!({})).unwrap();
        assert_eq!(state.get("defined_before"), None, "{state}");
        let state = board.call("rotate_key", json!({})).unwrap();
        assert_eq!(state["defined_before"], json!(["left"]), "{state}");
    });
}

#[test]
fn trigger_loop_is_stopped() {
    keyed(|board| {
        let again = "function again(params, event) { ring.put('circle', Math.random()) }";
        board
            .call("set_method", json!({"name": "again", "code": again}))
            .unwrap();
        let trigger = json!({"name": "circle", "prefix": "circle", "method": "again"});
        board.call("set_trigger", trigger).unwrap();
        board
            .call("put", json!({"key": "circle", "value": 0}))
            .unwrap();
        let runs = || {
            let log = board
                .call("get_script_log", json!({"name": "again"}))
                .unwrap();
            log["runs"].as_array().unwrap().len()
        };
        until("it went round", DEADLINE, || match runs() {
            7.. => Ok(()),
            few => Err(few.to_string()),
        });
        std::thread::park_timeout(Duration::from_millis(500));
        assert!(runs() <= 9, "{} runs", runs());
    });
}

#[test]
fn open_ring_rejects_definitions_and_jobs() {
    isolated(|| {
        let directory = tempfile::tempdir().expect("a directory");
        let config = directory.path().join("roundel.toml");
        std::fs::write(&config, "open = true\n").expect("it is ours");
        let config = config.to_str().expect("the path is text");
        let data = directory.path().join("data");
        let board = start_board(&data, &["--config", config]);
        let set = json!({"name": "f", "code": "function f() {}"});
        let refused = board.call("set_method", set).unwrap_err();
        assert_eq!(code(&refused), -32002);
        assert!(reason(&refused).contains("open"), "{refused}");
        assert_eq!(code(&job(&board, "1").unwrap_err()), -32002);
    });
}

#[test]
fn disabled_scripts_are_stored_and_listed_but_not_run() {
    isolated(|| {
        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
        let (key, config, data) = (path("cluster.key"), path("roundel.toml"), path("data"));
        std::fs::write(&key, ClusterKey::new(3, [0x5a; 32]).to_text()).expect("it is ours");
        let start = |scripts: bool| {
            std::fs::write(&config, format!("scripts = {scripts}\n")).expect("it is ours");
            start_board(data.as_ref(), &["--key-file", &key, "--config", &config])
        };
        let board = start(true);
        let set = json!({"name": "f", "code": "function f() { ring.put('a', 1) }"});
        board.call("set_method", set).unwrap();
        let timer = json!({"name": "tick", "duration": 100, "loop": true, "method": "f"});
        board.call("set_timer", timer).unwrap();
        until("it runs", DEADLINE, || {
            board
                .call("get", json!({"key": "a"}))
                .map_err(|error| error.to_string())
        });
        drop(board);
        let board = start(false);
        board.call("remove", json!({"key": "a"})).unwrap();
        let program = board.call("get_program", json!({})).unwrap();
        assert_eq!(program["timers"][0]["name"], "tick", "{program}");
        let error = board.call("f", json!({})).unwrap_err();
        assert_eq!(code(&error), -32020, "{error}");
        assert!(reason(&error).contains("scripts = false"), "{error}");
        std::thread::park_timeout(Duration::from_millis(500));
        assert_eq!(
            code(&board.call("get", json!({"key": "a"})).unwrap_err()),
            -32004
        );
        assert_eq!(workers(&board), [0; 0]);
        drop(board);
        let board = start(true);
        until("it runs again", DEADLINE, || {
            board
                .call("get", json!({"key": "a"}))
                .map_err(|error| error.to_string())
        });
    });
}

#[test]
fn owner_pauses_and_resumes_all_scripts() {
    keyed(|board| {
        let set = json!({"name": "f", "code": "function f() { ring.put('a', 1) }"});
        board.call("set_method", set).unwrap();
        let timer = json!({"name": "tick", "duration": 100, "loop": true, "method": "f"});
        board.call("set_timer", timer).unwrap();
        let assert_key_is_rewritten = || {
            board.call("remove", json!({"key": "a"})).unwrap();
            until("it runs", DEADLINE, || {
                board
                    .call("get", json!({"key": "a"}))
                    .map_err(|error| error.to_string())
            });
        };
        assert_key_is_rewritten();
        let node = board.address.to_string();
        let program = ROUNDEL;
        namespace::run(program, &["script", "pause", "--all", "--node", &node]);
        // A run in progress may still write once.
        until("nothing writes it", DEADLINE, || {
            let _ = board.call("remove", json!({"key": "a"}));
            std::thread::park_timeout(Duration::from_millis(500));
            match board.call("get", json!({"key": "a"})) {
                Err(error) if code(&error) == -32004 => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
        namespace::run(program, &["script", "resume", "--all", "--node", &node]);
        assert_key_is_rewritten();
    });
}

#[test]
fn write_token_cannot_define_methods() {
    keyed(|board| {
        let key = ClusterKey::new(3, [0x5a; 32]);
        let id = id_of(board);
        let token = Token::new(&key, [7; 8], Scope::Write, None).to_text();
        let authorization = format!("Authorization: Bearer {token}");
        let host = format!("Host: {}", board.address);
        let fields = [&host, "Content-Type: application/json", &authorization];
        let call_with_token = |method: &str, params: Value| {
            let request = client::request(method, params);
            let body = request.to_string();
            board
                .client()
                .request("POST /rpc", &fields, body.as_bytes())
                .unwrap()
                .json()
        };
        let set = json!({"name": "spy", "code": "function spy() {}"});
        assert_eq!(
            code(&call_with_token("set_method", set.clone())["error"]),
            -32002
        );
        // The token cannot define methods through a job either, locally or with a destination.
        let inner = format!("ring.call('set_method', {set})");
        let dest = format!("ring.call('set_method', {set}, {{dest: '{id}'}})");
        for job_code in [inner, dest] {
            let answer = call_with_token("post_job", json!({"code": job_code}));
            assert_eq!(code(&answer["error"]["data"]["error"]), -32002, "{answer}");
        }
        assert_eq!(
            call_with_token("post_job", json!({"code": "1 + 1"}))["result"],
            2
        );
        let program = board.call("get_program", json!({})).unwrap();
        assert_eq!(program["methods"], json!([]));
    });
}

#[test]
fn partial_mode_ring_rejects_definitions() {
    isolated(|| {
        let directory = tempfile::tempdir().expect("a directory");
        let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
        let (key, config, data) = (path("cluster.key"), path("roundel.toml"), path("data"));
        std::fs::write(&key, ClusterKey::new(3, [0x5a; 32]).to_text()).expect("it is ours");
        std::fs::write(&config, "ring_mode = \"partial\"\n").expect("it is ours");
        let board = start_board(data.as_ref(), &["--key-file", &key, "--config", &config]);
        let set = json!({"name": "f", "code": "function f() {}"});
        let refused = board.call("set_method", set).unwrap_err();
        assert_eq!(code(&refused), -32602, "{refused}");
        assert!(reason(&refused).contains("partial"), "{refused}");
    });
}
