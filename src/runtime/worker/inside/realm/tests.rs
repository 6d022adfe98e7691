//! Tests of code in an in-process realm: its environment, its results and its failures.

use std::cell::RefCell;

use super::*;

/// A fake board that has one reply for each method and records its calls.
#[derive(Default)]
struct FakeBoard {
    answers: Vec<(&'static str, HostReply)>,
    output: RefCell<Vec<String>>,
}

impl Board for FakeBoard {
    fn ask(&self, _: RunId, call: HostCall) -> HostReply {
        let params = call.params.unwrap_or_default();
        let mut text = format!("{} {params}", call.method);
        if let Some(dest) = call.dest {
            text += &format!(" to {dest}");
        }
        if let Some(quorum) = call.quorum {
            text += &format!(" by {quorum}");
        }
        self.output.borrow_mut().push(text);
        let answer = self.answers.iter().find(|it| it.0 == call.method);
        answer.map_or_else(
            || Err(r#"{"code":-32601,"message":"Method Not Found"}"#.into()),
            |it| it.1.clone(),
        )
    }

    fn print(&self, _: RunId, line: String) {
        self.output.borrow_mut().push(line);
    }
}

fn progress() -> Progress {
    Progress::new(RunId(1), Duration::from_secs(20))
}

fn source(code: &str, function: Option<&str>) -> Source {
    Source {
        code: code.into(),
        function: function.map(Into::into),
        me: r#"{"id":"ab","name":"attic"}"#.into(),
    }
}

/// Evaluates a text as a whole. Returns its value, and the calls and lines that the board received.
fn job(code: &str, board: FakeBoard) -> (Result<String, Fault>, Vec<String>) {
    let board = Rc::new(board);
    let instance = Instance::new(&source(code, None), board.clone(), progress()).unwrap();
    let result = instance.run(progress(), "[1,2]", r#"{"cause":"call"}"#, Some(code));
    (result, board.output.take())
}

fn value(code: &str) -> String {
    job(code, FakeBoard::default()).0.unwrap()
}

fn failure(code: &str) -> Fault {
    job(code, FakeBoard::default()).0.unwrap_err()
}

fn call(code: &str, function: &str) -> Result<String, Fault> {
    let board = Rc::new(FakeBoard::default());
    let instance = Instance::new(&source(code, Some(function)), board, progress())?;
    instance.run(progress(), "[1,2]", "{}", None)
}

#[test]
fn the_last_statement_is_the_value_of_a_job() {
    assert_eq!(value("1 + 1"), "2");
    assert_eq!(value("let a = params; if (a) a.length"), "2");
    assert_eq!(value("event.cause + '\\n'"), r#""call\n""#);
    assert_eq!(value("function f() { return 5 } f()"), "5");
    assert_eq!(value("undefined"), "null");
    assert_eq!(value(""), "null");
    assert_eq!(value("ring.me.name"), r#""attic""#);
    assert_eq!(value("'\\ud800'"), r#""\ud800""#);
}

#[test]
fn a_function_is_found_however_it_is_declared() {
    for code in [
        "function sum(it) { return it[0] + it[1] }",
        "var sum = it => it[0] + it[1]",
        "const sum = ([one, two]) => one + two",
    ] {
        assert_eq!(call(code, "sum").unwrap(), "3");
    }
    let code = "globalThis['a-b'] = (it, event) => typeof event";
    assert_eq!(call(code, "a-b").unwrap(), r#""object""#);
    let fault = call("function other() {}", "sum").unwrap_err();
    assert_eq!(fault.to_string(), "the code does not define a function sum");
}

#[test]
fn results_without_json_form_are_explained() {
    for (code, reason) in [
        ("const a = {}; a.a = a; a", "circular"),
        ("(() => 1)", "function"),
        ("(async () => 1)()", "promise"),
        ("10n", "BigInt"),
    ] {
        let output = failure(code).to_string();
        assert!(output.contains(reason), "{code}: {output}");
    }
}

#[test]
fn a_failure_names_its_line() {
    let line = |fault| match fault {
        Fault::Thrown { line, reason, .. } => ("thrown", line, reason),
        Fault::Compile { line, reason } => ("compile", line, reason),
        other => panic!("{other}"),
    };
    let thrown = line(failure("let a = 1;\na.b.c"));
    assert_eq!(thrown.0, "thrown");
    assert_eq!(thrown.1, Some(2), "{}", thrown.2);
    assert_eq!(line(failure("1;\n\nlet = = 1")).1, Some(3));
    assert_eq!(line(failure("1;\n\nlet = = 1")).0, "compile");
    assert_eq!(line(failure("1;\nJSON.parse('{a')")).0, "thrown");
    assert_eq!(line(failure("1;\nJSON.parse('{a')")).1, Some(2));
    assert_eq!(line(failure("throw 'up'")).2, "up");
    let called = "\nfunction f() {\n  g() }";
    assert_eq!(line(call(called, "f").unwrap_err()).1, Some(3));
    let broken = line(call("function f() {\n  return }}", "f").unwrap_err());
    assert_eq!((broken.0, broken.1), ("compile", Some(2)), "{}", broken.2);
}

#[test]
fn memory_depth_and_time_are_limited() {
    let fault = failure("const a = []; while (true) a.push('x'.repeat(1000) + a.length)");
    assert!(matches!(fault, Fault::Room(_)), "{fault}");
    let fault = failure("function f() { return 1 + f() } f()");
    assert!(matches!(fault, Fault::Room(_)), "{fault}");
    let time = Duration::from_millis(30);
    let board = Rc::new(FakeBoard::default());
    let code = "try { while (true) {} } catch (error) { 1 }";
    let instance = Instance::new(&source(code, None), board, progress()).unwrap();
    let result = instance.run(Progress::new(RunId(2), time), "1", "1", Some(code));
    assert_eq!(result, Err(Fault::Late(time)));
}

#[test]
fn retained_memory_is_known_after_every_run() {
    let code = "const all = []; function f() { all.push('x'.repeat(300000)) }";
    let instance = || {
        let board = Rc::new(FakeBoard::default());
        Instance::new(&source(code, Some("f")), board, progress()).unwrap()
    };
    let mut current = instance();
    assert!(!current.is_large());
    let mut renewed = 0;
    for run in 0..70 {
        let result = current.run(progress(), "null", "{}", None);
        assert_eq!(result.unwrap(), "null", "run {run}");
        if current.is_large() {
            current = instance();
            renewed += 1;
        }
    }
    assert_eq!(renewed, 10);
}

#[test]
fn each_run_has_an_event_of_its_own() {
    let code = "function f(_, event) { event.seen = (event.seen ?? 0) + 1; return event }";
    let board = Rc::new(FakeBoard::default());
    let instance = Instance::new(&source(code, Some("f")), board, progress()).unwrap();
    let event = |text: &str| instance.run(progress(), "null", text, None).unwrap();
    for _ in 0..3 {
        let called = event(r#"{"cause":"call","name":"f"}"#);
        assert_eq!(called, r#"{"cause":"call","name":"f","seen":1}"#);
    }
    for _ in 0..3 {
        let odd = event(r#"{"__proto__":{"seen":7},"a":[1.5,"\u2028"]}"#);
        let seen = "{\"__proto__\":{\"seen\":7},\"a\":[1.5,\"\u{2028}\"],\"seen\":1}";
        assert_eq!(odd, seen);
    }
}

#[test]
fn keys_are_read_written_and_listed() {
    let answers = vec![
        ("get", Ok(r#"{"key":"a","value":{"on":true}}"#.into())),
        ("put", Ok(r#"{"version":7}"#.into())),
        ("remove", Ok(r#"{"removed":true}"#.into())),
        (
            "scan_items",
            Ok(r#"{"items":[{"key":"a","value_base64":"AAEC"}],"next":"a"}"#.into()),
        ),
    ];
    let code = "[ring.get('a').on, ring.put('a', 1, {consistency: 'all'}).version,
        ring.put('b', new Uint8Array([0, 1])).version, ring.remove('a'),
        ring.list('a', {limit: 5}).items[0].value.length]";
    let board = FakeBoard {
        answers,
        ..FakeBoard::default()
    };
    let (result, output) = job(code, board);
    assert_eq!(result.unwrap(), "[true,7,7,true,3]");
    assert_eq!(
        output,
        [
            r#"get {"key":"a"}"#,
            r#"put {"consistency":"all","key":"a","value":1}"#,
            r#"put {"key":"b","value_base64":"AAE="}"#,
            r#"remove {"key":"a"}"#,
            r#"scan_items {"limit":5,"prefix":"a"}"#,
        ]
    );
}

#[test]
fn method_board_and_device_calls_reach_the_host() {
    let answers = vec![
        ("sum", Ok("6".into())),
        (
            "get_cluster_state",
            Ok(r#"{"cluster":{"nodes":[{"name":"attic"}]}}"#.into()),
        ),
        ("request_device", Ok(r#"{"status":200}"#.into())),
        ("call_action", Ok("{}".into())),
    ];
    let code = "ring.call('sum', [1, 2, 3], {dest: '*', quorum: 2});
        ring.call('sum'); ring.action('tv', 'Sound', 'SetVolume', {To: 5});
        ring.request('lamp', {method: 'PUT', path: '/on'}).status + ring.boards()[0].name";
    let board = FakeBoard {
        answers,
        ..FakeBoard::default()
    };
    let (result, output) = job(code, board);
    assert_eq!(result.unwrap(), r#""200attic""#);
    assert_eq!(
        output,
        [
            "sum [1,2,3] to * by 2",
            "sum ",
            r#"call_action {"device":"tv","service":"Sound","action":"SetVolume","args":{"To":5}}"#,
            r#"request_device {"method":"PUT","path":"/on","device":"lamp"}"#,
            "get_cluster_state ",
        ]
    );
}

#[test]
fn errors_of_the_board_can_be_caught_and_are_named_if_not() {
    let error = r#"{"code":-32004,"message":"Not Found","data":{"key":"a"}}"#;
    let board = |code| FakeBoard {
        answers: vec![("get", Err(error.replace("-32004", code)))],
        ..FakeBoard::default()
    };
    assert_eq!(job("ring.get('a')", board("-32004")).0.unwrap(), "null");
    let caught = "try { ring.get('a') } catch (it) { [it.code, it.data.key, it instanceof Error] }";
    let (result, _) = job(caught, board("-32003"));
    assert_eq!(result.unwrap(), r#"[-32003,"a",true]"#);
    let (result, _) = job("1;\nring.get('a')", board("-32003"));
    let thrown = Fault::Thrown {
        reason: "Error: Not Found".into(),
        line: Some(2),
        error: Some(error.replace("-32004", "-32003")),
    };
    assert_eq!(result, Err(thrown));
}

#[test]
fn functions_of_round_answer_text_or_false() {
    let answers = vec![
        ("echo", Ok(r#"{"a":1}"#.into())),
        ("set_registry", Ok("{}".into())),
        ("get_registry", Ok(r#"{"key":"k","value":"v"}"#.into())),
    ];
    let code = r#"[post_method('echo', '{"a": 1}', ''), post_method('echo', 'hi', 'ab'),
        post_method('none', {}), set_registry('k', 'v'), JSON.parse(get_registry('k')).value,
        remove_registry('k'), get_network_state(), get_cluster_state(), get_node_state()]"#;
    let board = FakeBoard {
        answers,
        ..FakeBoard::default()
    };
    let (result, output) = job(code, board);
    let wanted = r#"["{\"a\":1}","{\"a\":1}",false,true,"v",false,false,false,false]"#;
    assert_eq!(result.unwrap(), wanted);
    assert_eq!(output[..2], [r#"echo {"a":1}"#, r#"echo "hi" to ab"#]);
    assert_eq!(output[3], r#"set_registry {"key":"k","value":"v"}"#);
}

#[test]
fn vector_clocks_are_ordered() {
    let code = "[ring.order({a: 1}, {a: 1, b: 1}), ring.order({a: 2}, {a: 1}),
        ring.order({a: 1}, {a: 1, b: 0}), ring.order({a: 1}, {b: 1})]";
    assert_eq!(value(code), r#"["before","after","same","concurrent"]"#);
}

#[test]
fn missing_apis_suggest_an_alternative() {
    for (code, instead) in [
        ("setTimeout(() => 1, 5)", "ring.delay"),
        ("ring.delay('a', 500, () => 1)", "name"),
        ("setInterval(() => 1, 5)", "set_timer"),
        ("fetch('http://lamp')", "ring.request"),
        ("require('fs')", "ring.request"),
    ] {
        let output = failure(code).to_string();
        assert!(output.contains(instead), "{code}: {output}");
    }
}

#[test]
fn printed_output_is_limited() {
    let (_, output) = job("print('a'); print({b: 1}); print()", FakeBoard::default());
    assert_eq!(output, ["a", r#"{"b":1}"#, "undefined"]);
    let many = "for (let n = 0; n < 5000; n += 1) print('x'.repeat(100))";
    let (_, output) = job(many, FakeBoard::default());
    let bytes: usize = output.iter().map(String::len).sum();
    assert!(bytes <= LINE_BYTES_MAX + TRUNCATION_NOTICE.len(), "{bytes}");
    assert!(output.last().unwrap().ends_with("omitted)"));
}

#[test]
fn host_calls_per_run_are_limited() {
    let (result, output) = job(
        "while (true) ring.get('a')",
        FakeBoard {
            answers: vec![("get", Ok("{}".into()))],
            ..FakeBoard::default()
        },
    );
    assert_eq!(output.len(), CALLS_MAX);
    assert!(result.unwrap_err().to_string().contains("1000 calls"));
}

#[test]
fn a_run_cannot_replace_what_the_next_one_uses() {
    let code = "function f(replaces) {
        if (!replaces) return [ring.me.name, get_node_state(), typeof print];
        for (const it of [() => { ring = 1 }, () => { ring.get = 1 }, () => { ring.me.name = 1 },
            () => { get_node_state = () => 1 }, () => { delete globalThis.print },
            () => { Object.defineProperty(globalThis, 'ring', {value: 1}) },
            () => { JSON.parse = JSON.stringify = Error = Reflect = Object.keys = 1 },
            () => { Array.prototype[Symbol.iterator] = Function.prototype.call = 1 }]) {
            try { it() } catch {}
        }
    }";
    let board = Rc::new(FakeBoard::default());
    let instance = Instance::new(&source(code, Some("f")), board, progress()).unwrap();
    assert_eq!(
        instance.run(progress(), "true", "{}", None).unwrap(),
        "null"
    );
    let next = instance.run(progress(), "false", "{}", None).unwrap();
    assert_eq!(next, r#"["attic",false,"function"]"#);
}

#[test]
fn a_script_may_define_a_function_of_ours_for_itself() {
    let code = "function set_registry(params) { return 'mine' }";
    assert_eq!(call(code, "set_registry").unwrap(), r#""mine""#);
}

#[test]
fn print_joins_its_values_and_empty_lines_are_limited() {
    let code = "print('a', 1, [2]); console.error('b', new Error('no lamp'))";
    assert_eq!(
        job(code, FakeBoard::default()).1,
        ["a 1 [2]", "b Error: no lamp"]
    );
    let (_, output) = job(
        "for (let n = 0; n < 5000; n += 1) print('')",
        FakeBoard::default(),
    );
    assert_eq!((output.len(), &*output[2_047]), (2_048, TRUNCATION_NOTICE));
}
