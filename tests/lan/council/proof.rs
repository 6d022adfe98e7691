//! Proofs, checked by `roundel council verify` and by `verify.py`, which follows only the manual.

use std::fs;
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roundel_test_support::lab::node::binary;
use roundel_test_support::lab::router::Internet;
use roundel_test_support::process::bound_command;
use serde_json::{Value, json};

use super::member::{self, elements, put, run};
use crate::ROUNDEL;

/// Returns for each proof whether the Python verifier accepts it, and whether roundel does.
fn verdicts(proofs: &[String], id: &str) -> Vec<[bool; 2]> {
    let directory = tempfile::tempdir().unwrap();
    let write = |(index, proof): (usize, &String)| {
        let path = directory.path().join(format!("{index}.json"));
        fs::write(&path, proof).unwrap();
        path
    };
    let files: Vec<PathBuf> = proofs.iter().enumerate().map(write).collect();
    let root = env!("CARGO_MANIFEST_DIR");
    let mut python = bound_command(format!("{root}/target/venv/bin/python"));
    python.args(["-B", &format!("{root}/tests/lan/council/verify.py"), id]);
    let output = python.args(&files).output().unwrap();
    let lines = String::from_utf8_lossy(&output.stdout);
    assert_eq!(lines.lines().count(), files.len(), "{output:?}");

    let accepts = |file: &PathBuf| {
        let mut roundel = bound_command(binary(ROUNDEL));
        roundel
            .args(["council", "verify", "--council", id])
            .arg(file);
        // No board answers there, and none is needed.
        let output = roundel.env("ROUNDEL_NODE", "127.0.0.1:1").output().unwrap();
        assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");
        output.status.success()
    };
    let both = |(line, file)| [line == "valid", accepts(file)];
    lines.lines().zip(&files).map(both).collect()
}

/// Asserts that both verifiers accept a proof.
#[track_caller]
pub fn assert_valid(proof: &str, id: &str) {
    assert_eq!(verdicts(&[proof.to_owned()], id), [[true; 2]], "{proof}");
}

/// Returns the JSON pointers of a value and of everything in it.
fn pointers(value: &Value, at: String) -> Vec<String> {
    let children: Vec<(String, &Value)> = match value {
        Value::Object(members) => members.iter().map(|(k, v)| (k.clone(), v)).collect(),
        Value::Array(items) => (0..).map(|n: u32| n.to_string()).zip(items).collect(),
        _ => Vec::new(),
    };
    let below = (children.iter()).flat_map(|(name, it)| pointers(it, format!("{at}/{name}")));
    below.chain([at.clone()]).collect()
}

/// Returns another text of the same format, so that only a hash or a signature can expose it.
fn alter_text(text: &str) -> String {
    if text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        let digit = if text.ends_with('0') { '1' } else { '0' };
        return format!("{}{digit}", &text[..63]);
    }
    match STANDARD.decode(text) {
        Ok(mut bytes) => {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            STANDARD.encode(bytes)
        }
        Err(_) => format!("{text}x"),
    }
}

/// Returns the wrong values that are tried in place of one part of a proof, with descriptions.
fn alterations(value: &Value) -> Vec<(String, Value)> {
    let changed = |value: Value| vec![("changed".to_owned(), value)];
    match value {
        Value::Null => panic!("a proof has no null"),
        Value::Bool(flag) => changed(json!(!flag)),
        Value::Number(number) => changed(json!(number.as_u64().unwrap() + 1)),
        Value::String(text) => changed(json!(alter_text(text))),
        Value::Array(items) => {
            let mut all = Vec::new();
            for (index, item) in items.iter().enumerate() {
                let (before, after) = (&items[..index], &items[index + 1..]);
                let mut add = |what: &str, middle: &[Value]| {
                    let items = json!([before, middle, after].concat());
                    all.push((format!("item {index} {what}"), items));
                };
                add("dropped", &[]);
                add("repeated", &[item.clone(), item.clone()]);
                if let Some(previous) = before.last() {
                    add(
                        "replaced by the previous one",
                        std::slice::from_ref(previous),
                    );
                }
            }
            all
        }
        Value::Object(members) => {
            let mut extended = value.clone();
            extended["more"] = json!(1);
            let mut all = vec![("with an unknown member".to_owned(), extended)];
            for (side, other) in [("left", "right"), ("right", "left")] {
                let mirrored = members.get(side).map(|hash| json!({other: hash}));
                all.extend(mirrored.map(|step| ("mirrored".to_owned(), step)));
            }
            all
        }
    }
}

#[test]
fn both_verifiers_accept_a_real_proof_and_refuse_every_altered_one() {
    let internet = Internet::new(ROUNDEL, "council-proof");
    let labs = member::labs("council-proof", [1, 1, 1]);
    let homes = member::start(&internet, &labs);
    let id = member::form(&homes);
    let [ann, bob, cem] = &homes;
    put(ann, "charger/friday-18", "ann");
    put(bob, "charger/ünï", "bob");
    cem.call("put_entry", json!({"key": "bytes", "value_base64": "AP8="}));
    for key in ["bytes", "charger/ünï"] {
        assert_valid(&run(cem, &format!("council prove {key}")), &id);
    }

    let text = run(cem, "council prove charger/friday-18");
    assert_valid(&text, &id);
    let proof: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(elements(&proof["charters"]["amendments"]).len(), 2);
    assert!(elements(&proof["path"]).len() >= 2, "{proof}");
    assert_eq!(verdicts(&[text], &alter_text(&id)), [[false; 2]]);

    let twice = proof
        .to_string()
        .replacen(r#""by":"#, r#""by":"bob","by":"#, 1);
    let (mut names, mut altered) = (vec!["a member twice".to_owned()], vec![twice]);
    for pointer in pointers(&proof, String::new()) {
        for (what, value) in alterations(proof.pointer(&pointer).unwrap()) {
            let mut copy = proof.clone();
            *copy.pointer_mut(&pointer).unwrap() = value;
            names.push(format!("{pointer} {what}"));
            altered.push(copy.to_string());
        }
    }
    println!("{} altered proofs", altered.len());
    let verdicts = names.iter().zip(verdicts(&altered, &id));
    let accepted: Vec<_> = verdicts.filter(|(_, it)| *it != [false; 2]).collect();
    assert!(accepted.is_empty(), "by [Python, roundel]: {accepted:?}");
}
