//! Plants violations to show that each rule catches them, and accepts similar code that is valid.

use crate::{Source, findings};

/// Returns the findings for a tree of these files. Each file gets a valid header, and a crate root
/// declares them. Paths are relative to src/.
fn plant(files: &[(&str, &str)]) -> Vec<String> {
    let mut root = "//! Root.\n".to_owned();
    let mut sources = Vec::new();
    for (path, text) in files {
        let top = path.split(['/', '.']).next().unwrap();
        if !root.contains(&format!("mod {top};")) && *path != "main.rs" {
            root += &format!("pub mod {top};\n");
        }
        sources.push(Source::new(
            &format!("src/{path}"),
            &format!("//! Planted.\n{text}"),
        ));
    }
    sources.push(Source::new("src/lib.rs", &root));
    findings(sources)
}

fn assert_found(files: &[(&str, &str)], what: &str) {
    let found = plant(files);
    assert_eq!(found.len(), 1, "{files:?} gives {found:?}");
    assert!(found[0].contains(what), "{found:?} does not say {what:?}");
}

fn assert_clean(files: &[(&str, &str)]) {
    let found = plant(files);
    assert!(found.is_empty(), "{files:?} gives {found:?}");
}

#[test]
fn upward_import_is_caught_however_it_is_written() {
    let what = "base/ imports wire/";
    for import in [
        "use roundel_wire::http;",
        "use roundel_wire::{\n  http,\n};",
        "use roundel_wire as bytes;",
        "fn f() { roundel_wire::http::parse(); }",
        "mod tests { use roundel_wire::http; }",
    ] {
        assert_found(&[("base/mod.rs", import)], what);
    }
    assert_found(
        &[("service/mod.rs", "use roundel_runtime::udp;")],
        "service/ imports runtime/",
    );
    assert_found(
        &[("proto/mod.rs", "use roundel_script::engine;")],
        "proto/ imports script/",
    );
    assert_found(
        &[("node/mod.rs", "use roundel::cli::run;")],
        "node/ imports cli/",
    );
}

#[test]
fn layers_of_equal_height_may_not_import_each_other() {
    assert_found(
        &[("wire/mod.rs", "use roundel_security::hmac;")],
        "wire/ imports security/",
    );
    assert_found(
        &[("config/mod.rs", "use roundel_telemetry as telemetry;")],
        "config/ imports telemetry/",
    );
}

#[test]
fn unknown_layer_is_caught() {
    assert_found(&[("util.rs", "use crate::base;")], "util/ has no place");
}

#[test]
fn downward_imports_and_a_layers_own_are_allowed() {
    assert_clean(&[
        ("cli.rs", "use crate::node; use crate::base::{id, item};"),
        (
            "runtime/mod.rs",
            "use roundel_wire::http; use roundel_proto::board; use crate::udp;",
        ),
        ("wire/mod.rs", "mod http; mod xml;"),
        (
            "wire/http.rs",
            "use super::xml; mod tests { use super::*; use super::super::xml; }",
        ),
        (
            "wire/xml.rs",
            "// use crate::node;\nconst A: &str = \"crate::node::x\";",
        ),
        ("main.rs", "fn main() { roundel::cli::run(); }"),
    ]);
}

#[test]
fn machines_import_only_the_listed_machines() {
    let proto = (
        "proto/mod.rs",
        "mod ring; mod clock; mod board; mod roster;",
    );
    let planted = |ring: &'static str| {
        let others = [
            ("proto/clock.rs", ""),
            ("proto/roster.rs", ""),
            ("proto/board.rs", ""),
        ];
        let mut files = vec![proto, ("proto/ring.rs", ring)];
        files.extend(others);
        files
    };
    let what = "proto/ring does not know proto/clock";
    assert_found(&planted("use crate::clock;"), what);
    assert_found(&planted("use super::clock::hybrid;"), what);
    assert_found(&planted("use super::{roster, clock};"), what);
    assert_clean(&planted("use super::roster; mod tests { use super::*; }"));
    let mut files = planted("");
    files.retain(|(path, _)| *path != "proto/board.rs");
    files.push(("proto/board.rs", "use super::{clock, ring, roster};"));
    assert_clean(&files);
}

#[test]
fn import_cycles_among_siblings_are_caught() {
    let planted = |parent: &'static str, files: [&'static str; 3]| {
        let [a, b, c] = files;
        let children = [("cli/a/mod.rs", a), ("cli/b.rs", b), ("cli/c.rs", c)];
        [
            [("cli/mod.rs", parent)].as_slice(),
            &children,
            &[("cli/a/d.rs", "")],
        ]
        .concat()
    };
    let parent = "mod a; mod b; mod c; pub use c::C;";
    let what = "a circle of imports: src/cli/a/mod.rs:2: b → src/cli/b.rs:2: a";
    for (a, b) in [
        ("mod d; use super::b;", "use super::a::X;"),
        (
            "mod d; fn f() { crate::b::f(); }",
            "use crate::{a::{X, Y}};",
        ),
    ] {
        assert_found(&planted(parent, [a, b, ""]), what);
    }
    // A cycle through a third module and the parent's `pub use`.
    let three = ["mod d; use super::b;", "use super::C;", "use crate::a::d;"];
    assert_found(&planted(parent, three), "b.rs:2: c → src/cli/c.rs:2: a");
    let tests = "#[cfg(test)]\nmod tests { use crate::a; }";
    for b in [tests, "use super::f;", "use roundel_node::a;"] {
        assert_clean(&planted(parent, ["mod d; use super::b;", b, ""]));
    }
    assert_clean(&planted(
        "mod a; mod b; mod c; use a::d;",
        ["mod d; use super::f;", "", ""],
    ));
}

#[test]
fn impure_calls_below_the_runtime_are_caught() {
    for call in [
        "use std::fs;",
        "use std::{io, fs::File};",
        "fn f() { std::thread::yield_now(); }",
        "use std::net::{IpAddr, UdpSocket};",
        "fn f() { std::time::Instant::now(); }",
        "use std::time::Instant; fn f() { Instant::now(); }",
        "use std::time::SystemTime; fn f() { SystemTime::now(); }",
        "use tokio::net::TcpStream;",
        "use tokio::time::sleep;",
        "fn f() { getrandom::fill(&mut []); }",
        "fn f() { rand::rng(); }",
        "use std::time; fn f() { time::Instant::now(); }",
    ] {
        assert_found(&[("proto.rs", call)], "belongs to runtime/");
    }
    for call in [
        "fn f() { println!(); }",
        "fn f() { eprintln!(); }",
        "fn f() { tracing::info!(1); }",
    ] {
        let found = plant(&[("wire.rs", call)]);
        assert!(!found.is_empty(), "{call}");
    }
}

#[test]
fn pure_names_tests_and_upper_layers_are_allowed() {
    assert_clean(&[
        (
            "base.rs",
            "use std::net::{IpAddr, SocketAddr}; use std::time::{Duration, Instant};",
        ),
        (
            "proto.rs",
            "#[cfg(test)]\nmod tests { use std::fs; fn f() { x.unwrap(); } }",
        ),
        (
            "wire.rs",
            "// std::fs\nconst A: &str = \"std::thread\"; use rand::SeedableRng;",
        ),
        ("runtime.rs", "use std::fs; use tokio::net::UdpSocket;"),
        ("service/mod.rs", "#[cfg(test)]\nmod tests;"),
        ("service/tests.rs", "use std::fs; fn f() { x.unwrap(); }"),
    ]);
}

#[test]
fn only_the_build_script_may_read_files_in_a_pure_layer() {
    let (service, reads) = (("service/mod.rs", "mod build;"), "use std::fs;");
    assert_found(&[service, ("service/build.rs", reads)], "std::fs");
    assert_clean(&[
        ("service/mod.rs", ""),
        ("service/web/build.rs", &format!("mod bundle; {reads}")),
        ("service/web/bundle.rs", ""),
    ]);
}

#[test]
fn missing_header_is_caught() {
    for text in ["", "// Not a header.\n", "//!\n", "use std::fmt;\n"] {
        let found = findings(vec![Source::new("src/lib.rs", text)]);
        assert_eq!(found.len(), 1, "{text:?} gives {found:?}");
        assert!(found[0].contains("says what it is"));
    }
}

#[test]
fn long_files_lines_and_functions_are_caught() {
    assert_found(&[("base.rs", &"// x\n".repeat(1_000))], "1001 lines");
    assert_clean(&[("base.rs", &"// x\n".repeat(999))]);
    assert_found(
        &[("base.rs", &format!("// {}\n", "ü".repeat(98)))],
        "100 columns",
    );
    assert_clean(&[("base.rs", &format!("// {}\n", "ü".repeat(97)))]);
    let function = |lines: usize| {
        format!(
            "fn f<T>(a: [u8; 2]) -> T {{\n{}}}\n",
            "a;\n".repeat(lines - 2)
        )
    };
    assert_found(&[("base.rs", &function(71))], "a function of 71 lines");
    assert_clean(&[("base.rs", &function(70))]);
    let marked = |reason: &str| format!("// Long function: {reason}\n#[test]\n{}", function(90));
    assert_found(&[("base.rs", &marked("no"))], "a function of 90 lines");
    assert_clean(&[("base.rs", &marked("a table that is read best as one."))]);
    // Braces in literals and comments do not count, nor do declarations and function types.
    let tricky = "trait A { fn a(); }\ntype B = fn(u8) -> u8;\nfn f() { '{'; \"{\"; r#\"{\"#; }\n";
    assert_clean(&[("base.rs", &format!("{tricky}{}", "// x\n".repeat(90)))]);
}

#[test]
fn leftovers_are_caught() {
    assert_found(
        &[("base.rs", concat!("// TO", "DO: later\n"))],
        concat!("TO", "DO"),
    );
    assert_found(
        &[("base.rs", concat!("// FIX", "ME\n"))],
        concat!("FIX", "ME"),
    );
    for call in ["dbg!(1)", "todo!()", "unimplemented!()"] {
        assert_found(&[("base.rs", &format!("fn f() {{ {call}; }}"))], &call[..4]);
    }
}

#[test]
fn unwrap_is_caught_outside_tests_only() {
    assert_found(&[("runtime.rs", "fn f() { a().unwrap(); }")], "unwrap()");
    assert_clean(&[("runtime.rs", "fn f() { a().unwrap_or(1); }")]);
    let test = Source::new("tests/a.rs", "//! Test.\nfn f() { a().unwrap(); }");
    assert!(findings(vec![test]).is_empty());
}

#[test]
fn dead_file_is_caught() {
    assert_found(
        &[
            ("base/mod.rs", "mod id;"),
            ("base/id.rs", ""),
            ("base/ix.rs", ""),
        ],
        "dead",
    );
    assert_found(
        &[("base/mod.rs", "// mod id;\n"), ("base/id.rs", "")],
        "dead",
    );
    assert_clean(&[
        ("base.rs", "mod id;"),
        ("base/id.rs", "mod a;"),
        ("base/id/a.rs", ""),
    ]);
    let target = || Source::new("tests/lan/main.rs", "//! Test.\nmod lab;\n");
    let lab = || Source::new("tests/lan/lab.rs", "//! Lab.\n");
    assert!(findings(vec![target(), lab()]).is_empty());
    assert_eq!(findings(vec![lab()]).len(), 1);
}

#[test]
fn undocumented_counter_is_caught() {
    let table = "pub const ALL: [&str; 1] = [(\"syncs\", \"Comparisons.\").0];";
    let counts = |name| format!("pub fn f(w: &mut W) {{ w.count(\"{name}\"); }}");
    let found = plant(&[
        ("service/mod.rs", "mod http;"),
        ("service/http/mod.rs", "mod metrics;"),
        ("service/http/metrics.rs", table),
        ("proto/mod.rs", &counts("syncs")),
    ]);
    assert!(found.iter().all(|it| !it.contains("does not explain")));
    assert_found(
        &[
            ("service/mod.rs", "mod http;"),
            ("service/http/mod.rs", "mod metrics;"),
            ("service/http/metrics.rs", table),
            ("proto/mod.rs", &counts("stray")),
        ],
        "does not explain stray",
    );
}

#[test]
fn parts_of_the_board_own_their_state_and_import_no_other() {
    let board = ("proto/board/mod.rs", "mod call; mod one; mod two;\n");
    let call = (
        "proto/board/call.rs",
        "impl Calls {\n fn f() {}\n fn g() {}\n}",
    );
    let two = ("proto/board/two/mod.rs", "pub struct Two;");
    let one = |text| ("proto/board/one/mod.rs", text);
    let proto = ("proto/mod.rs", "mod board;");
    assert_clean(&[proto, board, call, two, one("use super::context::Context;")]);
    for import in ["use super::two::Two;", "use crate::board::two::Two;"] {
        assert_found(
            &[proto, board, call, two, one(import)],
            "one does not know two",
        );
    }
    assert_found(
        &[proto, board, call, two, one("impl Board {\n fn f() {}\n}")],
        "one adds methods to the board",
    );
    assert_found(
        &[proto, board, call, two, one("use super::Board;")],
        "one does not know Board",
    );
}

#[test]
fn only_dispatch_implements_the_board_and_with_few_methods() {
    const ON_BOARD: &str = "impl Board {\n fn f() {}\n}";
    let files = |dispatch, loose| {
        [
            ("proto/mod.rs", "mod board;"),
            ("proto/board/mod.rs", "mod dispatch; mod loose;"),
            ("proto/board/dispatch/mod.rs", dispatch),
            ("proto/board/loose.rs", loose),
        ]
    };
    assert_clean(&files(ON_BOARD, ""));
    assert_found(&files("", ON_BOARD), "loose adds methods to the board");
    let many = format!("impl Board {{\n{}}}", " fn f() {}\n".repeat(151));
    assert_found(&files(&many, ""), "Board has 151 methods");
}

#[test]
fn components_of_strong_keys_own_their_methods() {
    const ON_STRONG: &str = "impl Strong {\n fn f() {}\n}";
    const ON_OTHER: &str = "impl Other {\n fn f() {}\n}";
    let files = |call, leader, snapshot| {
        [
            ("proto/mod.rs", "mod board;"),
            ("proto/board/mod.rs", "mod strong;"),
            (
                "proto/board/strong/mod.rs",
                "mod call; mod leader; mod snapshot;",
            ),
            ("proto/board/strong/call.rs", call),
            ("proto/board/strong/leader/mod.rs", "mod read;"),
            ("proto/board/strong/leader/read.rs", leader),
            ("proto/board/strong/snapshot.rs", snapshot),
        ]
    };
    assert_clean(&files(ON_STRONG, ON_OTHER, ""));
    assert_found(
        &files(ON_OTHER, ON_STRONG, ""),
        "leader adds methods to Strong",
    );
    assert_found(
        &files(ON_OTHER, "", ON_STRONG),
        "snapshot adds methods to Strong",
    );
    let larger = "impl Strong {\n fn f() {}\n fn g() {}\n}";
    let too_much = "60 % of its methods' lines are on Strong";
    assert_found(&files(larger, ON_OTHER, ""), too_much);
    let returns_impl = "fn f() -> impl Sized {\n\n\n}";
    assert_found(&files(larger, ON_OTHER, returns_impl), too_much);
}
