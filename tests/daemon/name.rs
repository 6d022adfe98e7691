//! Methods and aliases whose names belong to built-in methods.

use serde_json::{Value, json};

use crate::backup::roundel;
use crate::keyed::{job, keyed, script};
use crate::program::wait_for;

fn method(name: &str) -> Value {
    json!({"name": name, "code": format!("function {name}() {{ return 'mine' }}")})
}

#[test]
fn name_of_a_built_in_method_is_refused_unless_it_is_replaceable() {
    keyed(|board| {
        for name in ["get_node_state", "get_health"] {
            board.call("set_method", method(name)).unwrap_err();
        }
        let alias = json!({"name": "add_count", "method": "echo"});
        board.call("set_alias", alias).unwrap_err();
        board.call("set_method", method("echo")).unwrap();
        assert_eq!(board.call("echo", json!([])).unwrap(), "mine");
    });
}

#[test]
fn stored_method_with_such_a_name_is_kept_and_reported_and_its_callers_run_nothing() {
    keyed(|board| {
        let program = json!({"methods": [method("set_private"), method("add_count")]});
        board.call("set_program", program).unwrap();
        let reported = || {
            let health = board.call("get_health", json!({})).unwrap();
            let mut alerts = health["alerts"].as_array().unwrap().iter();
            let alert = alerts.find(|it| it["code"] == "names_taken")?;
            Some(alert["explanation"].as_str().unwrap().to_owned())
        };
        assert_eq!(
            reported().unwrap(),
            r#"They are kept: "add_count", "set_private"."#
        );
        assert_eq!(
            board.call("add_count", json!(["n", 2])).unwrap()["value"],
            2
        );
        assert_eq!(job(board, "ring.count('n')").unwrap(), 3);
        let route = |src, dest| board.call("set_route", json!({"src": src, "dest": dest}));
        route("add_count", "echo").unwrap();
        let counted = board.call("add_count", json!(["n", 1])).unwrap();
        assert_eq!(counted["value"], 4, "the route of the owner's method ran");
        route("echo", "set_private").unwrap();
        let trigger = json!({"name": "counts", "prefix": "door", "method": "add_count"});
        board.call("set_trigger", trigger).unwrap();
        board.call("put", json!(["door", 1])).unwrap();
        let run = wait_for(board, "counts", "failed", 1);
        assert!(run.to_string().contains("neither has run"), "{run}");
        let alias = json!({"name": "hide", "method": "set_private"});
        board.call("set_alias", alias).unwrap();
        assert_eq!(board.call("hide", json!({"on": true})).unwrap(), "mine");
        script(board, &["pause", "set_private"]);
        for name in ["echo", "hide"] {
            let refused = board.call(name, json!({"on": true})).unwrap_err();
            assert!(refused.to_string().contains("neither has run"), "{refused}");
        }
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().to_str().unwrap();
        script(board, &["pull", path]);
        assert_eq!(script(board, &["push", path]), "no changes\n");
        std::fs::write(
            folder.path().join("get_health.js"),
            "function get_health() {}",
        )
        .unwrap();
        let (code, printed) = roundel(board, &["script", "push", path]);
        assert!(
            code == 1 && printed.contains("these names: get_health\n"),
            "{printed}"
        );
        let exported = board.call("export_program", json!({})).unwrap();
        assert_eq!(
            exported["program"]["methods"][1]["code"],
            method("set_private")["code"]
        );
        for name in ["add_count", "set_private"] {
            board.call("remove_method", json!([name])).unwrap();
        }
        assert_eq!(reported(), None);
    });
}
