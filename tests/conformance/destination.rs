//! Requests for other boards: redirected, forwarded, or run on all boards.

use roundel::base::id::Id;
use serde_json::{Value, json};

use crate::fake::{ServedBoard, Setup, member, parse_error, served, served_with};

/// Two boards that know each other, and the id of a third that is offline.
async fn pair() -> (ServedBoard, ServedBoard, Id) {
    let near = served().await;
    let far_id = Id::of(b"far board");
    let far = served_with(Setup {
        id: far_id,
        ..Setup::default()
    })
    .await;
    let offline = Id::of(b"absent board");
    let mut members = vec![
        member(Id::of(b"fake"), near.at, true),
        member(far_id, far.at, true),
        member(offline, "192.0.2.77:38400".parse().unwrap(), false),
    ];
    members.sort_by_key(|member| member.id);
    near.board.state().members = members.clone();
    near.board
        .state()
        .others
        .insert(far_id, far.service.clone());
    far.board.state().members = members;
    (near, far, offline)
}

async fn get_state_of(served: &ServedBoard, dest: &str, extra_members: &str) -> (u16, Value) {
    let request = format!(
        r#"{{"jsonrpc":"2.0","method":"get_node_state","dest":"{dest}"{extra_members},"id":1}}"#
    );
    let (status, body) = served.rpc(&request).await;
    (status, serde_json::from_str(&body).unwrap())
}

#[tokio::test]
async fn request_for_another_board_is_redirected() {
    let (near, far, offline) = pair().await;
    let far_id = Id::of(b"far board").to_string();
    let (status, answer) = get_state_of(&near, &far_id, "").await;
    assert_eq!((status, &answer["error"]["code"]), (307, &json!(-32001)));
    let data = &answer["error"]["data"];
    assert_eq!(data["location"], format!("http://{}/rpc", far.at));
    assert_eq!(
        (&data["hash"], &data["port"]),
        (&json!(far_id), &json!(far.at.port()))
    );
    assert_eq!(data["addr"], far.at.ip().to_string());

    let (status, answer) = get_state_of(&near, &offline.to_string(), "").await;
    assert_eq!((status, &answer["error"]["code"]), (503, &json!(-32003)));
    assert_eq!(
        answer["error"]["data"]["absent"],
        json!([offline.to_string()])
    );

    let (status, answer) = get_state_of(&near, &"9".repeat(64), "").await;
    assert_eq!((status, &answer["error"]["code"]), (400, &json!(-32000)));
    let (status, answer) = get_state_of(&near, "somewhere", "").await;
    assert_eq!((status, &answer["error"]["code"]), (400, &json!(-32000)));
}

#[tokio::test]
async fn request_is_forwarded_on_demand_up_to_the_hop_limit() {
    let (near, _far, _) = pair().await;
    let far_id = Id::of(b"far board").to_string();
    let (status, answer) = get_state_of(&near, &far_id, r#","forward":true,"ts":3"#).await;
    assert_eq!((status, &answer["result"]["hash"]), (200, &json!(far_id)));
    assert_eq!(answer["id"], 1);
    assert_eq!(
        answer["ts"], 9,
        "4 received, 5 sent on, 6 and 7 there, 8 back, 9 answered"
    );
    let (status, answer) = get_state_of(&near, &far_id, r#","forward":true,"hops":8"#).await;
    assert_eq!((status, &answer["error"]["code"]), (400, &json!(-32000)));
    let (_, answer) = get_state_of(&near, &Id::of(b"fake").to_string(), "").await;
    assert_eq!(answer["result"]["hash"], Id::of(b"fake").to_string());
}

#[tokio::test]
async fn request_to_all_boards_reports_each_result_or_failure() {
    let (near, _far, offline) = pair().await;
    let silent = Id::of(b"silent board");
    let at = "192.0.2.78:38400".parse().unwrap();
    near.board.state().members.push(member(silent, at, true));
    near.board.state().unresponsive.insert(silent);
    for dest in ["*", "all"] {
        let (status, answer) = get_state_of(&near, dest, "").await;
        assert_eq!(status, 200);
        let entries = answer["result"].as_array().unwrap();
        assert_eq!(entries.len(), 4);
        for entry in entries {
            let dest = entry["dest"].as_str().unwrap();
            if [offline.to_string(), silent.to_string()].contains(&dest.to_owned()) {
                assert_eq!(entry["error"]["code"], -32003, "{entry}");
            } else {
                assert_eq!(entry["result"]["hash"], dest, "{entry}");
            }
        }
    }
}

#[tokio::test]
async fn quorum_sets_how_many_boards_must_succeed() {
    let (near, _far, _absent) = pair().await;
    // Two of the three boards are online.
    for (dest, extra_members, entries) in [
        ("*", r#","quorum":2"#, 3),
        ("*", r#","type":"quorum""#, 3),
        ("fake", r#","type":"quorum""#, 2),
    ] {
        let dest = match dest {
            "*" => dest.to_owned(),
            name => Id::of(name.as_bytes()).to_string(),
        };
        let (status, answer) = get_state_of(&near, &dest, extra_members).await;
        assert_eq!(status, 200, "{answer}");
        assert_eq!(answer["result"].as_array().unwrap().len(), entries);
    }
    let silent = Id::of(b"silent board");
    let at = "192.0.2.78:38400".parse().unwrap();
    near.board.state().members.push(member(silent, at, true));
    near.board.state().unresponsive.insert(silent);
    for extra_members in [r#","quorum":3"#, r#","type":"quorum""#] {
        let (_, answer) = get_state_of(&near, "*", extra_members).await;
        assert_eq!(answer["error"]["code"], -32003, "{answer}");
        let entries = &answer["error"]["data"]["entries"];
        assert_eq!(entries.as_array().unwrap().len(), 4, "{answer}");
    }
}

#[tokio::test]
async fn random_destination_is_an_online_board() {
    let (near, _far, offline) = pair().await;
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..40 {
        let (status, answer) = get_state_of(&near, "?", "").await;
        assert_eq!(status, 200);
        seen.insert(answer["result"]["hash"].as_str().unwrap().to_owned());
    }
    assert!(!seen.contains(&offline.to_string()));
    assert_eq!(seen.len(), 2, "both live boards are drawn in 40 tries");
}

#[tokio::test]
async fn forwarded_request_is_for_one_board_only() {
    let (_, far, _) = pair().await;
    for dest in ["*", "?"] {
        let request = format!(r#"{{"jsonrpc":"2.0","method":"echo","dest":"{dest}","id":1}}"#);
        let answer = far.service.handle_relayed(request.into()).await.unwrap();
        let text = String::from_utf8(answer.to_vec()).unwrap();
        assert_eq!(parse_error(0, &text).1, -32000);
    }
    let notification = r#"{"jsonrpc":"2.0","method":"echo"}"#;
    assert_eq!(far.service.handle_relayed(notification.into()).await, None);
}
