//! Runs the linter on the documents that a board serves, and checks the UPnP tables in the manual.

use roundel::base::id::Id;
use roundel::service::Environment;
use roundel::service::upnp::control::code;
use roundel::service::upnp::device::{self, SERVICES};
use roundel::wire::description::Description;
use roundel::wire::ssdp::ConfigId;

use super::{BOARD_ADDRESS, lint, request};
use crate::fake::{Setup, UnservedBoard, unserved};

const MANUAL: &str = include_str!("../../../../docs/starting/query-with-upnp.md");

fn board(name: &str) -> (UnservedBoard, Description) {
    let described = device::describe(&Id::of(b"board"), &name.parse().unwrap());
    let (config_id, document) = (described.config_id, described.emit());
    let env = move |env: &mut Environment| {
        let document = bytes::Bytes::from(document);
        env.description_xml = std::sync::Arc::new(move |_| document.clone());
        env.config_id = config_id;
    };
    let setup = Setup {
        env: Box::new(env),
        ..Setup::default()
    };
    (unserved(setup, BOARD_ADDRESS.parse().unwrap()), described)
}

async fn get(board: &UnservedBoard, path: &str) -> Vec<u8> {
    let answer = board.service.handle(&request("GET", path, &[], "")).await;
    assert_eq!(answer.status, 200, "{path}");
    let kind = match path.ends_with(".png") {
        true => "image/png",
        false => "text/xml; charset=\"utf-8\"",
    };
    assert_eq!(answer.content_type, kind, "{path}");
    answer.body.to_vec()
}

#[tokio::test]
async fn board_documents_satisfy_every_rule() {
    for name in ["kitchen", &"n".repeat(63)] {
        let (board, _) = board(name);
        let (findings, services) = lint::description(&get(&board, "/description.xml").await);
        assert!(findings.is_empty(), "{findings:?}");
        assert_eq!(services.len(), SERVICES.len());
        for service in services {
            let findings = lint::scpd(&get(&board, &service.scpd_url).await, &service);
            assert!(findings.is_empty(), "{}: {findings:?}", service.scpd_url);
        }
    }
}

#[tokio::test]
async fn every_url_of_the_description_answers() {
    let (board, described) = board("kitchen");
    let device = &described.device;
    for icon in &device.icons {
        get(&board, &icon.path).await;
    }
    for service in device.services.iter().chain(&device.devices[0].services) {
        get(&board, &service.scpd_path).await;
        for (path, method) in [
            (&service.control_path, "POST"),
            (&service.event_path, "SUBSCRIBE"),
        ] {
            let answer = board.service.handle(&request(method, path, &[], "")).await;
            let what = format!("{method} {path}: {}", answer.status);
            // Without a body or header fields, control refuses with 415 and eventing with 412.
            assert!(matches!(answer.status, 412 | 415), "{what}");
        }
    }
    for path in [
        "/service/other/description.xml",
        "/service/ring/",
        "/icon/49.png",
    ] {
        let answer = board.service.handle(&request("GET", path, &[], "")).await;
        assert_eq!(answer.status, 404, "{path}");
    }
}

#[tokio::test]
async fn documents_are_read_only_and_answer_http_1_0_without_a_host() {
    let (board, _) = board("kitchen");
    for path in [
        "/description.xml",
        "/service/ring/description.xml",
        "/icon/48.png",
    ] {
        let posted = board.service.handle(&request("POST", path, &[], "")).await;
        assert_eq!(posted.status, 405, "{path}");
        let mut old = request("GET", path, &[("Host", "")], "");
        old.minor = 0;
        old.fields.as_mut().unwrap().host = None;
        assert_eq!(board.service.handle(&old).await.status, 200, "{path}");
        old.minor = 1;
        assert_eq!(board.service.handle(&old).await.status, 400, "{path}");
        let head = board.service.handle(&request("HEAD", path, &[], "")).await;
        assert_eq!(head.status, 200, "{path}");
        let foreign = request("GET", path, &[("Host", "evil.example")], "");
        assert_eq!(board.service.handle(&foreign).await.status, 421, "{path}");
    }
}

#[test]
fn scpds_carry_the_config_id_they_are_given() {
    for service in SERVICES {
        let text = String::from_utf8(service.scpd(ConfigId::new(77)).emit()).unwrap();
        assert!(text.contains("configId=\"77\""), "{text:.200}");
    }
}

/// Returns the manual's table of actions, in Markdown.
fn action_table() -> String {
    let methods = roundel::node::method_table();
    let mut page = String::from(
        "| Service | Action | In | Out | Method | What it does |\n|---|---|---|---|---|---|\n",
    );
    let names = |names: Vec<&str>| match names.is_empty() {
        true => "–".to_owned(),
        false => names.join(", "),
    };
    for service in SERVICES {
        for action in service.actions {
            let method = methods.find(action.method).map(|method| method.doc);
            page.push_str(&format!(
                "| {}:{} | {} | {} | {} | `{}` | {} |\n",
                service.name,
                service.version,
                action.name,
                names(action.takes.iter().map(|argument| argument.name).collect()),
                names(action.gives.iter().map(|argument| argument.name).collect()),
                action.method.trim_start_matches('_'),
                action.doc.or(method).unwrap_or_default(),
            ));
        }
    }
    page
}

/// Returns the manual's table of UPnP error codes, in Markdown.
fn error_table() -> String {
    let mut page = String::from("| UPnPError | When |\n|---|---|\n");
    for (codes, when) in [
        (
            vec![code::INVALID_ACTION],
            "no such action, or SOAPACTION names another",
        ),
        (
            vec![code::INVALID_ARGS],
            "an argument is missing, unknown, duplicated or of the wrong type",
        ),
        (vec![code::ACTION_FAILED], "internal error"),
        (vec![code::VALUE_INVALID], "a value cannot be used"),
        (
            vec![code::VALUE_OUT_OF_RANGE],
            "a value is not one of those allowed, or out of range",
        ),
        (
            vec![code::TOO_LONG, code::NOT_AUTHORIZED],
            "key or value too long; not allowed",
        ),
        (
            vec![code::UNAVAILABLE],
            "too few boards answered, or there is no ring: try again later",
        ),
        (
            vec![code::NOT_FOUND],
            "no value under that key, no such board",
        ),
        (
            vec![code::ELSEWHERE],
            "the request must be sent to another board",
        ),
        (
            vec![code::UNWRITABLE],
            "the result has a character that XML cannot carry: use JSON-RPC",
        ),
    ] {
        let codes: Vec<_> = codes.iter().map(u16::to_string).collect();
        page.push_str(&format!("| {} | {when} |\n", codes.join(", ")));
    }
    page
}

#[test]
fn manual_has_the_tables_of_actions_and_errors() {
    let actions = action_table();
    assert!(
        MANUAL.contains(&actions),
        "put this into docs/starting/query-with-upnp.md:\n{actions}"
    );
    let errors = error_table();
    assert!(
        MANUAL.contains(&errors),
        "put this into docs/starting/query-with-upnp.md:\n{errors}"
    );
}
