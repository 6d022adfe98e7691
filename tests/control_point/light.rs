//! Scripts control third-party lamps: GUPnP's network light, on a virtual display, and a web server
//! whose name Python's zeroconf announces.

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, binary};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::client::{BackgroundProgram, TIMEOUT, installed, json_lines};

/// Name of the light's UPnP service.
const SERVICE: &str = "SwitchPower";

/// A Python program that announces `lamp.local` at the given address and serves HTTP.
const NAMED_LAMP: &str = "
import http.server, sys, zeroconf
address: str = sys.argv[1]
service = zeroconf.ServiceInfo('_http._tcp.local.', 'lamp._http._tcp.local.', port=80,
                               server='lamp.local.', parsed_addresses=[address])
responder = zeroconf.Zeroconf(interfaces=[address])
responder.register_service(service)
class Lamp(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.send_response(204 if 'Content-Length' in self.headers else 411)
        self.end_headers()
http.server.HTTPServer(('', 80), Lamp).serve_forever()
";

fn job(node: &Node, code: &str) -> Result<Value, String> {
    let params = json!({"code": code, "timeout": 20_000});
    node.call("post_job", params)
        .map_err(|error| format!("{error:?}"))
}

#[test]
fn script_switches_third_party_upnp_light() {
    let lab = Lab::new(ROUNDEL, "cp-light", 2);
    let node = Node::start(&lab, 0);
    node.call("confirm_cluster", json!({}))
        .expect("the board is asked on its own machine");
    let light = BackgroundProgram::start(
        &lab,
        1,
        "light",
        "xvfb-run",
        &[
            "-a",
            "gupnp-network-light",
            "-4",
            "-i",
            "eth0",
            "-n",
            "Hall",
        ],
    );
    let search = ["search", "--all", "--interface", "eth0", "--json"];
    let find = || {
        let found = json_lines(&lab.board(0).output(&binary(ROUNDEL), &search));
        let hall = found.into_iter().find(|device| device["name"] == "Hall");
        hall.ok_or_else(|| light.output())
    };
    let hall = wait::until("the light is found", TIMEOUT, find);
    let usn = hall["udn"].as_str().expect("it has a name of its own");
    node.call("set_device", json!({"name": "hall", "usn": usn}))
        .expect("an administrator defines it");
    for on in ["1", "0"] {
        let code = format!(
            "ring.action('hall', '{SERVICE}', 'SetTarget', {{newTargetValue: '{on}'}}); \
             ring.action('hall', '{SERVICE}', 'GetStatus').ResultStatus"
        );
        let status = job(&node, &code).unwrap();
        assert_eq!(status.to_string().trim_matches('"'), on, "{status}");
    }
    let refused = job(
        &node,
        &format!("ring.action('hall', '{SERVICE}', 'Explode')"),
    );
    let refused = refused.unwrap_err();
    assert!(refused.contains("401"), "{refused}");
}

#[test]
fn script_reaches_host_by_its_mdns_name() {
    let lab = Lab::new(ROUNDEL, "cp-named", 2);
    let node = Node::start(&lab, 0);
    node.call("confirm_cluster", json!({}))
        .expect("the board is asked on its own machine");
    let address = lab.board(1).address().to_string();
    let python = installed("venv/bin/python");
    let lamp = BackgroundProgram::start(&lab, 1, "lamp", &python, &["-c", NAMED_LAMP, &address]);
    node.call(
        "set_device",
        json!({"name": "lamp", "url": "http://lamp.local/"}),
    )
    .expect("an administrator defines it");
    let request = || {
        let status = job(&node, "ring.request('lamp', {method: 'post'}).status");
        status.map_err(|error| format!("{error}: {}", lamp.output()))
    };
    assert_eq!(wait::until("the lamp answers", TIMEOUT, request), 204);
}
