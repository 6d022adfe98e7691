//! Every UPnP action, called by a strict third-party client with valid and invalid arguments.

use roundel::service::upnp::device::SERVICES;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Board, Lab};
use roundel_test_support::wait;
use serde_json::Value;

use crate::ROUNDEL;
use crate::client::{json_lines, location, run_strict_client, start_on_loopback};

/// Calls an action and returns its output arguments.
///
/// # Errors The client's output.
pub fn call(board: &Board, url: &str, action: &str, arguments: &[&str]) -> Result<Value, String> {
    let output = run_strict_client(board, &[&["call-action", url, action], arguments].concat());
    match json_lines(&output).pop() {
        Some(answer) => Ok(answer["out_parameters"].clone()),
        None => Err(output),
    }
}

/// Configures the board `name` to allow SOAP actions that write.
fn allow_writes(lab: &Lab, name: &str) {
    let path = lab.directory().join(format!("{name}.toml"));
    std::fs::write(path, "soap_writes = true\n").expect("the lab's directory is there");
}

const RING: &str = "urn:roundel-org:service:Ring:1";
pub const BUCKET: &str = "urn:roundel-org:service:Bucket:1";

fn text<'a>(answer: &'a Value, name: &str) -> &'a str {
    answer[name]
        .as_str()
        .unwrap_or_else(|| panic!("{name} in {answer}"))
}

/// Forms a ring of two boards that allow every action.
fn ring_of_two(lab: &Lab) -> (Node<'_>, Node<'_>) {
    for name in ["n1", "n2"] {
        allow_writes(lab, name);
    }
    let (node, other) = (Node::start(lab, 0), Node::start(lab, 1));
    let ids = [node.id.clone(), other.id.clone()];
    let check = || node.sees_ring(&ids).and(other.sees_ring(&ids));
    wait::until("a ring of two", crate::client::TIMEOUT, check);
    (node, other)
}

/// The actions on merged values, each with two arguments and the value that it returns.
const CHANGES: [[&str; 4]; 5] = [
    ["AddCount", "Key=n", "By=-3", "-3"],
    [
        "AddElements",
        "Key=s",
        r#"Elements=["b","<a>"]"#,
        r#"["<a>","b"]"#,
    ],
    ["RemoveElements", "Key=s", r#"Elements=["b"]"#, r#"["<a>"]"#],
    ["SetFields", "Key=m", r#"Fields={"a":1}"#, r#"{"a":1}"#],
    ["RemoveFields", "Key=m", r#"Fields=["a"]"#, "{}"],
];

fn check_changes(lab: &Lab, url: &str) {
    for [action, key, change, value] in CHANGES {
        let arguments = [key, change, "Consistency=one"];
        let answer = call(lab.board(0), url, &format!("{BUCKET}/{action}"), &arguments);
        assert_eq!(text(&answer.unwrap(), "Value"), value, "{action}");
    }
}

fn check_round_service(lab: &Lab, url: &str) {
    let board = lab.board(0);
    let round = "urn:cybergarage-org:service:round:1";
    let product = call(board, url, &format!("{round}/GetProductInfo"), &[]).unwrap();
    assert_eq!(product["ProductName"], "roundel");
    let connection = call(board, url, &format!("{round}/GetConnectionInfo"), &[]).unwrap();
    assert_eq!(connection["Address"], "10.77.0.2");
    assert_eq!(
        (&connection["Port"], &connection["Path"]),
        (&38_400.into(), &"/rpc".into())
    );
}

#[test]
fn every_action_succeeds_with_valid_arguments() {
    let lab = Lab::new(ROUNDEL, "cp-actions", 3);
    let (node, other) = ring_of_two(&lab);
    // Call from the board itself: other hosts may not change the ring.
    let (board, url) = (lab.board(0), location(&node));
    let other_at = format!("Sponsor={}", other.endpoint());
    let put = [
        "Key=lamp <b>",
        "Value={\"on\": true}",
        "ValueBytes=",
        "Consistency=quorum",
    ];
    let steps: [(&str, &[&str]); 13] = [
        ("Ring/GetState", &[]),
        ("Ring/GetFingers", &[]),
        ("Ring/FindSuccessor", &["Key=lamp", "Id="]),
        ("Ring/FindPredecessor", &["Key=", "Id="]),
        ("Ring/Join", &[&other_at]),
        ("Bucket/Put", &put),
        ("Bucket/Get", &["Key=lamp <b>", "Consistency=all"]),
        ("Bucket/ListItems", &["Prefix=", "After=", "Limit=10"]),
        ("Bucket/ScanItems", &["Prefix=", "After=", "Limit=10"]),
        ("Bucket/Remove", &["Key=lamp <b>", "Consistency=quorum"]),
        ("Cluster/GetNodes", &[]),
        ("Cluster/GetStats", &[]),
        ("Ring/Leave", &["Mode=orderly"]),
    ];
    let mut answers = Vec::new();
    for (action, arguments) in steps {
        let named = format!("urn:roundel-org:service:{}", action.replace('/', ":1/"));
        let answer = call(board, &url, &named, arguments);
        answers.push(answer.unwrap_or_else(|output| panic!("{action} {arguments:?}: {output}")));
    }
    assert_eq!(text(&answers[0], "Id"), node.id);
    assert_eq!(text(&answers[1], "Predecessor"), other.id);
    assert_eq!(text(&answers[3], "NodeId"), other.id, "the own predecessor");
    assert_eq!(text(&answers[6], "Value"), "{\"on\": true}");
    assert!(text(&answers[7], "Items").contains("lamp <b>"));
    assert!(text(&answers[8], "Items").contains("lamp <b>"));
    assert_eq!(answers[9]["Removed"], true);
    assert_eq!(answers[10]["Cluster"], "lab");
    assert_eq!(answers[11]["State"], "active");
    let bytes = [
        "Key=photo",
        "Value=",
        "ValueBytes=AAEC/w==",
        "Consistency=one",
    ];
    let url = location(&other);
    let put = call(board, &url, &format!("{BUCKET}/Put"), &bytes).unwrap();
    assert_eq!(put["Acks"], 1);
    let get = ["Key=photo", "Consistency=one"];
    let got = call(board, &url, &format!("{BUCKET}/Get"), &get).unwrap();
    assert_eq!(
        (text(&got, "ValueBytes"), &got["IsBytes"]),
        ("AAEC/w==", &Value::Bool(true))
    );
    check_health(&lab, &url);
    check_round_service(&lab, &url);
    check_changes(&lab, &url);
    let all: usize = SERVICES.iter().map(|service| service.actions.len()).sum();
    // `last_change` calls PutWithTtl and GetHistory.
    assert_eq!(
        all - 2,
        steps.len() + 3 + CHANGES.len(),
        "every action was called"
    );
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn strong_keys_support_put_get_list_and_remove() {
    let lab = Lab::new(ROUNDEL, "cp-strong", 3);
    let (node, _other) = ring_of_two(&lab);
    let (board, url) = (lab.board(0), location(&node));
    let bucket = |action: &str, arguments: &[&str]| {
        let answer = call(board, &url, &format!("{BUCKET}/{action}"), arguments);
        answer.unwrap_or_else(|output| panic!("{action}: {output}"))
    };
    let put = ["Key=strong/a", "Value=1", "ValueBytes=", "Consistency=all"];
    assert_eq!(bucket("Put", &put)["Acks"], 2, "both boards vote");
    let key = ["Key=strong/a", "Consistency=quorum"];
    assert_eq!(text(&bucket("Get", &key), "Value"), "1");
    let all = ["Prefix=strong/", "After=", "Limit=10"];
    assert_eq!(text(&bucket("ListItems", &all), "Next"), "");
    assert!(text(&bucket("ScanItems", &all), "Items").contains("strong/a"));
    assert_eq!(bucket("Remove", &key)["Removed"], true);
    assert_eq!(bucket("Remove", &key)["Removed"], false);
}

#[test]
fn invalid_calls_get_standard_upnp_errors() {
    let lab = Lab::unplugged(ROUNDEL, "cp-errors", 1);
    allow_writes(&lab, "n1");
    let node = start_on_loopback(&lab);
    let (board, url) = (lab.board(0), location(&node));
    let put = |key: &'static str, value| vec![key, value, "ValueBytes=", "Consistency=quorum"];
    for (code, action, arguments) in [
        (600, format!("{BUCKET}/Put"), put("Key=", "Value=1")),
        (600, format!("{BUCKET}/Put"), put("Key=a", "Value=")),
        (600, format!("{BUCKET}/Put"), put("Key=a", "Value={on")),
        (600, format!("{RING}/Join"), vec!["Sponsor=kitchen"]),
        (600, format!("{RING}/FindSuccessor"), vec!["Key=", "Id=12"]),
        (
            600,
            format!("{RING}/FindPredecessor"),
            vec!["Key=a", "Id=12"],
        ),
        (701, format!("{RING}/Leave"), vec!["Mode=orderly"]),
        (
            702,
            format!("{BUCKET}/Get"),
            vec!["Key=nothing", "Consistency=quorum"],
        ),
    ] {
        let output = call(board, &url, &action, &arguments).expect_err(&action);
        let expected = format!("upnp error: {code} (");
        assert!(
            output.contains(&expected),
            "{action} {arguments:?}: {output}"
        );
    }
    // The client itself rejects arguments that the service descriptions do not allow.
    for (action, arguments) in [
        (format!("{BUCKET}/Get"), vec!["Key=a", "Consistency=most"]),
        (format!("{RING}/Leave"), vec!["Mode=loud"]),
        (
            format!("{BUCKET}/ListItems"),
            vec!["Prefix=", "After=", "Limit=1001"],
        ),
    ] {
        let output = call(board, &url, &action, &arguments).expect_err(&action);
        assert!(output.contains("UpnpValueError"), "{action}: {output}");
    }
}

fn check_health(lab: &Lab, url: &str) {
    let action = "urn:roundel-org:service:Cluster:1/GetHealth";
    let health = call(lab.board(0), url, action, &[]).unwrap();
    assert_ne!(health["Verdict"], "needs_you");
    assert!(health["RoomMiB"].as_u64() > Some(0));
}
