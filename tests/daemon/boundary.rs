//! Every method of the table, with each parameter at and just past every limit, on three boards.
//!
//! The calls come from the table, so a new method or parameter is covered without a change here.
//! Each call must get a result or an error with a reason, and all boards must keep serving.

use roundel::base::limit;
use roundel::security::key::ClusterKey;
use roundel::service::method::{Method, Param, Takes};
use roundel_test_support::client;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;
use serde_json::{Map, Value, json};

use crate::process::{DEADLINE, assert_healthy, start_logging};

/// Methods that break up the ring when they succeed, so they are called last.
const LAST: [&str; 3] = ["set_private", "leave_ring", "retire_board"];
/// Limits of numbers and of lengths that no parameter's description states.
const NUMBERS: [u64; 8] = [
    0,
    255,
    65_535,
    60_000,
    2_592_000,
    u32::MAX as u64,
    (1 << 53) - 1,
    u64::MAX,
];
const LENGTHS: [usize; 6] = [
    0,
    64,
    256,
    limit::KEY_BYTES_MAX - 12,
    limit::KEY_BYTES_MAX,
    limit::CODE_BYTES_MAX,
];

/// A valid value, so that the parameter under test is reached.
fn valid_value(method: &Method, name: &str) -> Value {
    match name {
        "key" | "prefix" => json!("strong/a"),
        "then" => json!([{"get": {"key": "strong/a"}}]),
        "code" if method.name == "set_method" => json!("function a() {}"),
        "node" | "origin" => json!("ab".repeat(32)),
        "sponsoring_node" => json!("127.0.0.1:9"),
        "method" | "dest" => json!("echo"),
        "url" => json!("http://127.0.0.1:9/"),
        "duration" => json!(3_600_000),
        "lease" | "number" | "offset" | "value" => json!(1),
        "wait_s" | "wrap" => json!(0),
        _ => json!("a"),
    }
}

/// Required parameters, and optional ones without which a call is refused or waits.
fn is_given(method: &Method, param: &Param) -> bool {
    param.required
        || ["wait_s", "method", "duration", "url", "text", "value"].contains(&param.name)
        || method.name == "set_trigger" && param.name == "prefix"
}

/// Values of every type, at and past the general limits and those in the parameter's description.
fn values(param: &Param) -> Vec<Value> {
    let kind = param.doc.replace(',', "");
    let words = kind.split(|letter: char| !letter.is_ascii_digit());
    let stated: Vec<u64> = words.filter_map(|word| word.parse().ok()).collect();
    let mut values = vec![
        json!(null),
        json!(true),
        json!(false),
        json!(-1),
        json!(1e308),
        json!({}),
    ];
    for number in NUMBERS.iter().chain(&stated) {
        values.extend([json!(number), json!(number.saturating_add(1))]);
    }
    values.extend(stated.iter().map(|number| json!(number.saturating_sub(1))));
    if param.name == "wait_s" {
        // A valid wait would hold the test for as long.
        values.retain(|value| {
            value
                .as_u64()
                .is_none_or(|it| it == 0 || Some(&it) > stated.iter().max())
        });
    }
    let lengths = LENGTHS
        .into_iter()
        .chain(stated.iter().map(|it| *it as usize));
    let mut lengths: Vec<usize> = lengths.flat_map(|it| [it, it + 1]).collect();
    if ["value", "params", "defaults", "val"].contains(&param.name) {
        lengths.extend([limit::VALUE_BYTES_MAX - 2, limit::VALUE_BYTES_MAX - 1]);
    }
    if param.name.ends_with("base64") {
        let at_limit = limit::VALUE_BYTES_MAX / 3 * 4;
        lengths.extend([at_limit, at_limit + 4]);
    }
    let start = if ["key", "prefix"].contains(&param.name) {
        "strong/"
    } else {
        ""
    };
    let text = |length: usize| start.to_owned() + &"a".repeat(length.saturating_sub(start.len()));
    values.extend(lengths.into_iter().map(|length| json!(text(length))));
    values.extend([
        json!(format!("a{}", "é".repeat(300))),
        json!("\0\n\u{ffff}"),
    ]);
    for count in [0, 64, 65] {
        values.push(json!(vec![json!({"get": {"key": "strong/a"}}); count]));
    }
    for depth in limit::JSON_DEPTH_MAX - 2..limit::JSON_DEPTH_MAX {
        values.push((0..depth).fold(json!(1), |inner, _| json!([inner])));
    }
    values
}

fn request(method: &Method, params: &Map<String, Value>) -> String {
    client::request(method.name, json!(params)).to_string()
}

/// The requests for one method.
fn requests(method: &Method) -> Vec<String> {
    const ANYTHING: &[Param] = &[Param {
        name: "value",
        doc: "any JSON",
        types: "",
        required: false,
    }];
    let params = match method.takes() {
        Takes::Params(params) => params,
        Takes::Anything => ANYTHING,
    };
    let given = params.iter().filter(|param| is_given(method, param));
    let base: Map<_, _> = given
        .map(|it| (it.name.into(), valid_value(method, it.name)))
        .collect();
    let mut requests = vec![request(method, &base)];
    for param in params {
        let with = |value: Value| {
            let mut params = base.clone();
            if let Some(start) = param.name.strip_suffix("base64") {
                params.remove(start.strip_suffix('_').unwrap_or("text"));
            }
            params.insert(param.name.into(), value);
            request(method, &params)
        };
        requests.extend(values(param).into_iter().map(with));
        // The longest text that a request can carry.
        let room = limit::MESSAGE_BYTES_MAX - with(json!("")).len();
        requests.push(with(json!("a".repeat(room))));
    }
    requests
}

#[test]
fn boundary_parameters_get_result_or_error_with_reason() {
    isolated(|| {
        let directory = tempfile::tempdir().unwrap();
        let key = directory.path().join("cluster.key");
        std::fs::write(&key, ClusterKey::new(3, [0x5a; 32]).to_text()).unwrap();
        let mut boards = ["38400", "38401", "38402"].map(|port| {
            let flags = ["--key-file", key.to_str().unwrap(), "--port", port];
            start_logging(&directory.path().join(port), &flags, "roundel=info")
        });
        until("three boards vote", DEADLINE * 4, || {
            // Voters are chosen when the first strong key is written.
            let _ = boards[0].call("put", json!({"key": "strong/a", "value": 1}));
            let state = boards[0].call("get_strong_state", json!({}));
            match state
                .as_ref()
                .map(|it| it["voters"].as_array().map(Vec::len))
            {
                Ok(Some(3)) => Ok(()),
                _ => Err(format!("{state:?}")),
            }
        });
        let mut methods = roundel::node::method_table().methods().to_vec();
        methods.sort_by_key(|method| LAST.iter().position(|name| *name == method.name));
        for method in methods {
            if LAST[..2].contains(&method.name) {
                boards.iter_mut().for_each(assert_healthy);
            }
            for (number, request) in requests(method).iter().enumerate() {
                // One board leaves, and the other two remain a ring.
                let board = &boards[if LAST[1..].contains(&method.name) {
                    2
                } else {
                    number % 3
                }];
                let answer = board.client().post(request.as_bytes()).json();
                let error = &answer["error"];
                let has_reason = error["data"]["reason"]
                    .as_str()
                    .is_some_and(|it| !it.is_empty());
                let is_clear = has_reason && error["code"] != -32_603;
                assert!(
                    answer.get("result").is_some() || is_clear,
                    "{request:.300}: {answer}"
                );
            }
        }
        boards[..2].iter_mut().for_each(assert_healthy);
        boards[2]
            .call("echo", json!([]))
            .expect("the board that left still runs");
    });
}
