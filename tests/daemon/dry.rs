//! A dry run on a real board answers as the real run does, and leaves nothing behind.

use roundel_test_support::daemon::Daemon;
use serde_json::{Value, json};

use crate::keyed::{code, job, keyed, rpc};

/// Each line is tried by itself: what it answers, or the code of its refusal, goes into the result.
const STEPS: [&str; 30] = [
    "ring.put('q/b', 2).key",
    "ring.put('q/bytes', new Uint8Array([1, 2])) && ring.get('q/bytes')[1]",
    "ring.remove('q/a')",
    "ring.remove('q/never')",
    "ring.get('q/a')",
    "ring.list('q/').items.map(it => it.key)",
    "ring.list('q/', {limit: 1}).items.map(it => it.key)",
    "ring.put('', 1)",
    "ring.put('q/b', 1, {ttl_s: 5})",
    "ring.put('q/b', 1, {nonsense: 1})",
    "ring.put('strong/a', 5, {expect: null})",
    "ring.put('strong/a', 6, {expect: old = ring.call('get', ['strong/a']).version}).key",
    "ring.put('strong/a', 7, {expect: old})",
    "ring.put('strong/a', 8, {expect: ring.call('get', ['strong/a']).version}).key",
    "ring.call('transact', {if: [{key: 'strong/a', version: null}], then: [], \
     else: [{get: {key: 'strong/a'}}]}).results[0].value",
    "ring.call('transact', {then: [{put: {key: 'strong/b', value: 3}}, \
     {remove: {key: 'strong/a'}}]}).results[1]",
    "[ring.get('strong/a'), ring.get('strong/b')]",
    "ring.call('take_lock', {name: 'taken'})",
    "typeof (lease = ring.call('take_lock', {name: 'free', ttl_s: 60}).lease)",
    "ring.call('take_lock', {name: 'free'})",
    "ring.put('strong/c', 1, {lease, held: lease}).key",
    "ring.call('renew_lease', {lease}).ttl_s",
    "ring.list('strong/').items.map(it => [it.key, it.ttl_s, it.locked])",
    "ring.call('end_lease', {lease})",
    "ring.get('strong/c')",
    "ring.put('strong/c', 1, {held: lease})",
    "ring.call('renew_lease', {lease})",
    "set_registry('n', JSON.parse(get_registry('n')).value + 1) && \
     JSON.parse(get_registry('n')).value",
    "[remove_registry('n'), remove_registry('n'), get_registry('n')]",
    "typeof ring.call('get_script_log').next",
];

fn dry(board: &Daemon, method: &str, params: Value) -> Value {
    let request =
        json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params, "dry": true});
    rpc(board.client(), &request)
}

/// All that a run could have changed.
fn everything(board: &Daemon) -> [Value; 3] {
    [
        board.call("scan_items", json!({})).unwrap(),
        board.call("get_registry", json!({"key": "n"})).unwrap(),
        board.call("get_strong_state", json!({})).unwrap(),
    ]
}

#[test]
fn a_dry_run_answers_as_the_real_one_and_changes_nothing() {
    keyed(|board| {
        let before = "ring.put('q/a', 1); ring.put('q/c', 1); ring.put('strong/a', 1); \
                      set_registry('n', 1); ring.call('take_lock', {name: 'taken', ttl_s: 600})";
        board
            .call("post_job", json!({"code": before, "timeout": 5_000}))
            .unwrap();
        let before = everything(board);
        let code = "var old, lease; \
                    params.map(step => { try { return eval(step) } catch (e) { return e.code } })";
        let params = json!({"code": code, "params": STEPS, "timeout": 5_000});
        let tried = dry(board, "post_job", params.clone())["result"].clone();
        assert_eq!(everything(board), before);
        let done = board.call("post_job", params).unwrap();
        for (place, step) in STEPS.iter().enumerate() {
            assert_eq!(tried["result"][place], done[place], "{step}");
        }
        assert_eq!(done[5], json!(["q/b", "q/bytes", "q/c"]));
        let refusals = done.as_array().unwrap().iter();
        let refusals = refusals.filter(|it| it.as_i64().is_some_and(|code| code < 0));
        assert_eq!(refusals.count(), 9, "{done}");
        let first = json!({"method": "put", "params": {"key": "q/b", "value": 2}});
        assert_eq!(tried["would"][0], first);
        let listed = tried["would"].as_array().unwrap().len();
        assert_eq!(listed, 14, "no refusal is listed: {}", tried["would"]);
    });
}

#[test]
fn a_dry_definition_is_checked_and_not_kept() {
    keyed(|board| {
        let set = |code: &str| dry(board, "set_method", json!({"name": "f", "code": code}));
        assert_eq!(code(&set("function f( {")["error"]), -32022);
        let told = set("function f() {}");
        assert_eq!(told["result"]["would"][0]["method"], "set_method", "{told}");
        assert_eq!(code(&board.call("f", json!({})).unwrap_err()), -32601);
    });
}

#[test]
fn a_dry_run_keeps_a_megabyte_at_most() {
    keyed(|board| {
        job(board, "1").unwrap();
        let code = "['a', 'b', 'c'].map(key => { \
                    try { ring.put(key, 'x'.repeat(400000)) } catch (e) { print(e.code) } \
                    return ring.get(key) !== null })";
        let told = dry(board, "post_job", json!({"code": code, "timeout": 5_000}));
        assert_eq!(told["result"]["result"], json!([true, true, false]));
    });
}
