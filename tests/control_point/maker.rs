//! A home of sensors on five boards with a password: webhooks write, a browser on another origin
//! and a control point follow, the control point switches a lamp, and a board dies meanwhile.

use std::collections::BTreeMap;
use std::sync::mpsc::channel;

use roundel_test_support::browser::Browser;
use roundel_test_support::client::Client;
use roundel_test_support::lab::netns::Agent;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::action::BUCKET;
use crate::client::{BackgroundProgram, TIMEOUT, upnp_client};
use crate::last_change::known_keys;
use crate::link::act_on;

/// The host of the sensors, the browser and the control point.
const LAPTOP: usize = 5;
const SENSORS: usize = 20;
const ROUNDS: usize = 6;

/// A dashboard that keeps the keys of a stream of events in `keys`.
const DASHBOARD: &str = r"
    const headers = {Authorization: `Bearer ${token}`, Accept: 'text/event-stream'};
    window.keys = {};
    fetch(url, {headers}).then(async (response) => {
      let rest = '';
      for await (const text of response.body.pipeThrough(new TextDecoderStream())) {
        const events = (rest + text).split('\n\n');
        rest = events.pop();
        for (const event of events) {
          const [name, data] = ['event', 'data'].map((it) => event.match(`${it}: (.*)`)?.[1]);
          if (name === 'reset') window.keys = {};
          else if (!name && data) keys[JSON.parse(data).key] = `Value ${JSON.parse(data).value}`;
        }
      }
    })";

fn set_password(node: &Node) {
    let client = Client::new(node.endpoint(), TIMEOUT);
    node.board().agent().run(move || {
        let post = |path, body: Value| client.send_json("POST", path, body.to_string().as_bytes());
        let code = post("/presentation/owner-code", json!({})).unwrap().json();
        let claim = json!({"code": code["code"], "password": "a long password"});
        assert_eq!(post("/presentation/claim", claim).unwrap().status, 200);
    });
}

fn call(node: &Node, method: &str, params: Value) -> Value {
    until(method, TIMEOUT, || {
        let answer = node.call(method, params.clone());
        answer.map_err(|error| format!("{error:?}"))
    })
}

/// Waits until a URL answers with a text.
fn fetch(lab: &Lab, url: &str, expected: &str) {
    until(url, TIMEOUT, || {
        let output = lab.board(LAPTOP).output("curl", &["-fsSm5", url]);
        assert!(!output.contains("error: 429"), "{output}");
        output.contains(expected).then_some(()).ok_or(output)
    });
}

/// Opens the dashboard with a URL and a token. The result waits until it shows certain keys.
fn open_dashboard(host: &Agent, arguments: Value) -> impl FnOnce(Value) + use<> {
    let ((start, started), (finish, finished)) = (channel(), channel::<Value>());
    let dashboard = host.submit(move || {
        let browser = Browser::start();
        // The driver's own server is the other origin.
        browser.open("http://127.0.0.1:9515/status");
        browser.run(&format!("const [url, token] = {arguments}; {DASHBOARD}"));
        start.send(()).unwrap();
        let Ok(expected) = finished.recv() else {
            return;
        };
        until("the dashboard", TIMEOUT, || {
            let keys = browser.run("return keys");
            (keys == expected).then_some(()).ok_or(keys.to_string())
        });
    });
    started.recv().expect("the browser starts");
    move |expected| {
        finish.send(expected).unwrap();
        dashboard.recv().expect("the dashboard is current");
    }
}

#[test]
fn sensors_are_followed_and_kept_while_a_board_dies() {
    let lab = Lab::new(ROUNDEL, "cp-maker", 6);
    let mut nodes = ring::form(&lab, 0..5);
    set_password(&nodes[0]);
    let keep = json!({"prefix": "home/", "keep_s": 30 * 86_400});
    call(&nodes[0], "set_key_history", keep);
    let create = |method, mut params: Value, member: &str| {
        params["prefix"] = json!("home/");
        let created = call(&nodes[0], method, params);
        created[member].as_str().unwrap().to_owned()
    };
    let token = create(
        "create_token",
        json!({"name": "page", "scope": "read"}),
        "token",
    );
    let link = create(
        "create_link",
        json!({"name": "panel", "scope": "write"}),
        "path",
    );
    let hook = create("create_hook", json!({"name": "sensors"}), "path");

    let link = format!("http://{}{link}", nodes[1].endpoint());
    fetch(&lab, &link, "<UDN>");
    let arguments = ["--strict", "subscribe", &link, BUCKET];
    let panel = BackgroundProgram::start(&lab, LAPTOP, "panel", &upnp_client(), &arguments);
    let host = lab.board(LAPTOP).spawn_agent();
    let events = format!("https://{}/kv/?prefix=home/", nodes[0].endpoint());
    let expect_on_dashboard = open_dashboard(&host, json!([events, token]));

    let mut expected = BTreeMap::from([("home/lamp".to_owned(), "Value true".to_owned())]);
    for round in 0..ROUNDS {
        for sensor in 0..SENSORS {
            // The sensors share a URL, apart from some whose board will die.
            let board = nodes[if sensor < 16 { 2 } else { nodes.len() - 1 }].endpoint();
            fetch(
                &lab,
                &format!("http://{board}{hook}?s{sensor}={round}"),
                "ok",
            );
            expected.insert(format!("home/s{sensor}"), format!("Value {round}"));
        }
        if round == ROUNDS / 2 {
            nodes.pop().unwrap().kill();
            let put = "Put Key=home/lamp Value=true ValueBytes= Consistency=quorum";
            act_on(lab.board(LAPTOP), &link, put).unwrap();
        }
    }
    panel.wait_until("the latest values", |output| known_keys(output) == expected);
    expect_on_dashboard(json!(expected));

    for sensor in 0..SENSORS {
        let params = json!({"key": format!("home/s{sensor}")});
        let past = call(&nodes[sensor % nodes.len()], "get_key_history", params);
        let readings = past["readings"].as_array().unwrap().iter();
        let mut values = Vec::from_iter(readings.map(|it| it["value"].as_u64().unwrap() as usize));
        // A sensor repeats a request whose outcome was unknown.
        values.dedup();
        assert_eq!(values, Vec::from_iter(0..ROUNDS), "sensor {sensor}");
    }
}
