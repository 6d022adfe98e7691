//! `resolve_paths`: the stored spelling of paths, and what they name.

use roundel_test_support::daemon::Daemon;
use serde_json::{Value, json};

use crate::copy::put;
use crate::keyed::keyed;

fn resolve(board: &Daemon, paths: &[String]) -> Vec<Value> {
    let result = board.call("resolve_paths", json!(["box", paths])).unwrap();
    assert_eq!(result["checked"], true);
    result["paths"].as_array().unwrap().clone()
}

#[test]
fn each_existing_part_of_a_path_gets_its_stored_spelling() {
    keyed(|board| {
        let stored = ["a\u{308}/ö/x", "u\u{308}", "ü", "both", "both/x", "/é"];
        for key in stored {
            put(board, "box", key, "x");
        }
        for (path, key, kind, below_file) in [
            ("ä/o\u{308}/x", "a\u{308}/ö/x", Some("file"), None),
            ("ä/é/o\u{308}", "a\u{308}/é/o\u{308}", None, None),
            ("ä/", "a\u{308}/", Some("folder"), None),
            ("ä/ö/x/y", "a\u{308}/ö/x/y", None, Some("a\u{308}/ö/x")),
            ("ü/", "ü/", None, Some("ü")),
            ("u\u{308}", "u\u{308}", Some("file"), None),
            ("both", "both", Some("folder"), None),
            ("/e\u{301}", "/é", Some("file"), None),
        ] {
            let expected = json!({"key": key, "kind": kind, "below_file": below_file});
            assert_eq!(resolve(board, &[path.to_owned()]), [expected]);
        }
        for paths in [
            json!("a"),
            json!(vec!["a"; 251]),
            json!(["a".repeat(1_025)]),
        ] {
            let refused = board.call("resolve_paths", json!(["box", paths]));
            assert!(format!("{refused:?}").contains("at most 250 keys"));
        }
    });
}

/// The folder has more than one page, so some answers come from listings and some from lookups.
#[test]
fn many_paths_of_a_large_folder_get_the_right_answers_in_any_order() {
    keyed(|board| {
        let kind = |number: usize| [Some("file"), Some("folder"), None][number % 3];
        for number in 0..900 {
            match kind(number) {
                Some("file") => put(board, "box", &format!("d/{number}-a\u{308}"), ""),
                Some(_) => put(board, "box", &format!("d/{number}-a\u{308}/x"), ""),
                None => {}
            }
        }
        for step in [1, 7, 899] {
            let numbers = Vec::from_iter((0..250).map(|it| (650 + it * step) % 900));
            let paths = Vec::from_iter(numbers.iter().map(|it| format!("d/{it}-ä")));
            for (number, row) in numbers.into_iter().zip(resolve(board, &paths)) {
                let name = kind(number).map_or("ä", |_| "a\u{308}");
                assert_eq!(row["key"], format!("d/{number}-{name}"));
                assert_eq!(row["kind"].as_str(), kind(number), "{number}");
            }
        }
    });
}
