//! A dry run on a real board returns the same results as the real run and changes nothing.

use roundel_test_support::daemon::Daemon;
use serde_json::{Value, json};

use crate::keyed::{code, job, keyed, rpc};

/// Expressions that are evaluated one by one. The result lists each value or error code.
const STEPS: [&str; 30] = [
    "ring.put('q/b', 2).key",
    "ring.put('q/bytes', new Uint8Array([1, 2])) && ring.get('q/bytes')[1]",
    "ring.remove('q/a')",
    "ring.remove('q/never')",
    "ring.get('q/a')",
    "ring.list('q/').items.map(it => it.key)",
    "ring.list('q/', {limit: 1}).items.map(it => it.key)",
    "ring.put('', 1)",
    "ring.put('q/b', 1, {ttl_s: 0})",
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

pub fn dry_run(board: &Daemon, method: &str, params: Value) -> Value {
    let request =
        json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params, "dry": true});
    rpc(board.client(), &request)
}

/// Reads all state that a run could have changed.
fn snapshot(board: &Daemon) -> [Value; 3] {
    [
        board.call("scan_items", json!({})).unwrap(),
        board.call("get_registry", json!({"key": "n"})).unwrap(),
        board.call("get_strong_state", json!({})).unwrap(),
    ]
}

#[test]
fn dry_run_matches_real_run_and_changes_nothing() {
    keyed(|board| {
        let before = "ring.put('q/a', 1); ring.put('q/c', 1); ring.put('strong/a', 1); \
                      set_registry('n', 1); ring.call('take_lock', {name: 'taken', ttl_s: 600})";
        board
            .call("post_job", json!({"code": before, "timeout": 5_000}))
            .unwrap();
        let before = snapshot(board);
        let code = "var old, lease; \
                    params.map(step => { try { return eval(step) } catch (e) { return e.code } })";
        let params = json!({"code": code, "params": STEPS, "timeout": 5_000});
        let dry_result = dry_run(board, "post_job", params.clone())["result"].clone();
        assert_eq!(snapshot(board), before);
        let real_result = board.call("post_job", params).unwrap();
        for (index, step) in STEPS.iter().enumerate() {
            assert_eq!(dry_result["result"][index], real_result[index], "{step}");
        }
        assert_eq!(real_result[5], json!(["q/b", "q/bytes", "q/c"]));
        let errors = real_result.as_array().unwrap().iter();
        let errors = errors.filter(|it| it.as_i64().is_some_and(|code| code < 0));
        assert_eq!(errors.count(), 9, "{real_result}");
        let first = json!({"method": "put", "params": {"key": "q/b", "value": 2}});
        assert_eq!(dry_result["would"][0], first);
        let listed = dry_result["would"].as_array().unwrap().len();
        assert_eq!(listed, 14, "no refusal is listed: {}", dry_result["would"]);
    });
}

#[test]
fn dry_definition_is_validated_but_not_stored() {
    keyed(|board| {
        let set = |code: &str| dry_run(board, "set_method", json!({"name": "f", "code": code}));
        assert_eq!(code(&set("function f( {")["error"]), -32022);
        let response = set("function f() {}");
        assert_eq!(
            response["result"]["would"][0]["method"], "set_method",
            "{response}"
        );
        assert_eq!(code(&board.call("f", json!({})).unwrap_err()), -32601);
    });
}

#[test]
fn dry_run_buffers_at_most_one_megabyte() {
    keyed(|board| {
        job(board, "1").unwrap();
        let code = "['a', 'b', 'c'].map(key => { \
                    try { ring.put(key, 'x'.repeat(400000)) } catch (e) { print(e.code) } \
                    return ring.get(key) !== null })";
        let response = dry_run(board, "post_job", json!({"code": code, "timeout": 5_000}));
        assert_eq!(response["result"]["result"], json!([true, true, false]));
    });
}
