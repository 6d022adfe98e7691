//! Two homes without a port forward meet through a third ring, which cannot read what it carries.

use std::fs;

use roundel_test_support::lab::router::Internet;
use roundel_test_support::process::{Process, bound_command};
use serde_json::json;

use super::home::{Home, until};
use crate::ROUNDEL;

const MARKER: &str = "dear-diary-";
const MARKERS: usize = 40_000;

#[test]
fn hidden_homes_copy_through_a_server_that_sees_no_content() {
    let internet = Internet::new(ROUNDEL, "site-server");
    let labs = ["home", "aunt", "club"].map(|it| Home::lab(&format!("site-server-{it}"), 1));
    let home = Home::start(&internet, &labs[0], "home", 1);
    let aunt = Home::start(&internet, &labs[1], "aunt", 2);
    let club = Home::start(&internet, &labs[2], "club", 3);
    let file = labs[2].directory().join("server.pcapng");
    let mut command = bound_command("dumpcap");
    command.args(["-q", "-i", "eth0", "-w"]).arg(&file);
    let server = club.nodes[0].board().agent();
    let _capture = server.run(move || Process::spawn(&mut command));
    // Clear text from a client shows that the capture has come this far, and can be searched.
    let capture_up_to = |marker: &str| {
        let url = format!("http://{}/kv/{marker}", club.nodes[0].endpoint());
        until("the capture has the marker", || {
            club.laptop.output("curl", &["-s", "--noproxy", "*", &url]);
            let captured = fs::read(&file).unwrap_or_default();
            let is_found = contains(&captured, marker);
            is_found.then_some(captured).ok_or_else(String::new)
        })
    };
    capture_up_to("first-marker");

    club.forward_site_port();
    club.pair(&home);
    club.call("set_site", json!({"name": "home", "serve": true}));
    let invite = json!({"name": "aunt", "through": "club", "as": "home"});
    let invitation = until("the club's offer to serve arrives", || {
        let invited = home.try_call("invite_site", invite.clone());
        invited.map_err(|error| error.to_string())
    });
    let add = json!({"invitation": invitation["invitation"]});
    until("the ticket reaches the club", || {
        let added = aunt.try_call("add_site", add.clone());
        added.map_err(|error| error.to_string())
    });
    aunt.wait_for_link(&home);

    let (key, text) = (format!("{MARKER}name"), MARKER.repeat(MARKERS));
    let diary = json!({"bucket": "papers", "key": key, "text": text});
    home.call("put_object", diary);
    aunt.keep(&home, "papers");
    aunt.wait_for_equal_copy(&home, "papers");
    let copied = json!({"bucket": "home.papers", "key": key, "encoding": "text"});
    assert!(aunt.call("get_object", copied)["text"] == text);

    let captured = capture_up_to("last-marker");
    // The file enters the server and leaves it again.
    assert!(captured.len() > 2 * text.len(), "{}", captured.len());
    assert!(!contains(&captured, MARKER) && !contains(&captured, "papers"));
    let sites = club.call("get_sites", json!({}))["sites"].take();
    assert_eq!(sites.as_array().unwrap().len(), 1, "{sites}");
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|it| it == text.as_bytes())
}
