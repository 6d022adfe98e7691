//! Requests are sent as the script wrote them, and responses are returned as text.

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::json;

use super::mock::{Mock, ok, run};
use crate::keyed::{code, keyed, reason, rpc};

/// The response to `GetInfo`, in ISO-8859-1.
const INFO: &[u8] = b"<?xml version=\"1.0\" encoding=\"ISO-8859-1\"?><Envelope><Body>\
    <GetInfoResponse><Room>K\xfcche</Room></GetInfoResponse></Body></Envelope>";

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut command = Command::new("gzip");
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(bytes).unwrap();
    child.wait_with_output().unwrap().stdout
}

#[test]
fn request_is_sent_as_written() {
    keyed(|board| {
        let lamp = Mock::start(|_| ok("", ""));
        lamp.define(board, "lamp");
        let host = format!("Host: {}", &lamp.url["http://".len()..]);
        for (options, line, rest) in [
            ("undefined", "GET /", "\r\n"),
            ("{method: 'post'}", "POST /", "Content-Length: 0\r\n\r\n"),
            (
                "{query: {z: 1, a: {y: 1, b: 2}}}",
                "GET /?z=1&a=%7B%22y%22%3A1%2C%22b%22%3A2%7D",
                "\r\n",
            ),
            (
                "{headers: {'X-KEY': 'a', accept: 'b'}}",
                "GET /",
                "X-KEY: a\r\naccept: b\r\n\r\n",
            ),
            (
                "{method: 'PUT', body: {on: true, bri: 1}}",
                "PUT /",
                "Content-Type: application/json\r\nContent-Length: 19\r\n\r\n\
                 {\"on\":true,\"bri\":1}",
            ),
            (
                "{method: 'PUT', body: new Uint8Array([0, 255])}",
                "PUT /",
                "Content-Length: 2\r\n\r\n\0\u{ff}",
            ),
        ] {
            run(board, &format!("ring.request('lamp', {options})")).unwrap();
            assert_eq!(
                lamp.take(),
                [format!("{line} HTTP/1.1\r\n{host}\r\n{rest}")]
            );
        }
    });
}

#[test]
fn invalid_request_is_rejected_also_in_dry_run() {
    keyed(|board| {
        let lamp = Mock::start(|_| ok("", ""));
        let device = json!({"name": "lamp", "url": lamp.url, "headers": {"Token": "sesame"}});
        board.call("set_device", device).unwrap();
        for (expression, hint) in [
            ("request('lamp', 'relay/0')", "one object"),
            ("request('lamp', ['on'])", "one object"),
            ("request('lamp', {}, 'body')", "one object"),
            ("request('lamp', {body: new ArrayBuffer(1)})", "Uint8Array"),
            ("request('lamp', {method: 'PO ST'})", "one word"),
            ("request('lamp', {path: 'http://lamp/on'})", "not a URL"),
            ("request('lamp', {query: {level: NaN}})", "'level' is null"),
            (
                "request('lamp', {method: 'PUT', headers: {A: '\\n'}})",
                "line break",
            ),
            ("request('lamp', {headers: {Host: 'a'}})", "cannot replace"),
            ("request('lamp', {headers: {token: 'a'}})", "cannot replace"),
            (
                "action('lamp', 'Switch', 'Set', 'on')",
                "an object of arguments",
            ),
            (
                "action('lamp', 'Switch', 'Set', {To: null})",
                "'To' is null",
            ),
        ] {
            let code = format!("try {{ ring.{expression} }} catch (e) {{ e.code + e.message }}");
            let params = json!({"code": code, "timeout": 5_000});
            for dry in [false, true] {
                let job = json!({
                    "jsonrpc": "2.0", "id": 1, "method": "post_job", "params": params, "dry": dry
                });
                let response = rpc(board.client(), &job).to_string();
                assert!(
                    response.contains("-32602") && response.contains(hint),
                    "{expression}: {response}"
                );
            }
        }
        assert_eq!(lamp.take(), [""; 0]);
    });
}

#[test]
fn invalid_address_is_rejected_at_definition() {
    keyed(|board| {
        for (member, value, hint) in [
            ("url", "http://", "host"),
            ("url", "http://192.168.1.300/sesame", "host"),
            ("url", "http://lamp:80800/sesame", "port"),
            ("url", "http://lamp/a sesame", "%20"),
            ("url", "http://lamp/?key=a#sesame", "%23"),
            ("usn", "", "uuid:"),
        ] {
            let device = json!({"name": "lamp", member: value});
            let program = json!({"devices": [device]});
            for (method, params) in [("set_device", device), ("set_program", program)] {
                let error = board.call(method, params).unwrap_err();
                assert_eq!(code(&error), -32602);
                assert!(reason(&error).contains(hint), "{error}");
                assert!(!error.to_string().contains("sesame"), "{error}");
            }
        }
    });
}

#[test]
fn action_uses_url_base_and_keeps_argument_order() {
    keyed(|board| {
        let control = Mock::start(|_| ok("Content-Encoding: gzip\r\n", gzip(INFO)));
        let description = format!(
            "<root><URLBase>{}/base/</URLBase><device><serviceList><service>\
             <serviceType>urn:a:service:AVTransport:1</serviceType><controlURL>av</controlURL>\
             </service></serviceList></device></root>",
            control.url
        );
        Mock::start(move |_| ok("", &description)).define(board, "tv");
        let expression =
            "ring.action('tv', 'AVTransport', 'Set', {InstanceID: 0, CurrentURI: 'a&b'})";
        assert_eq!(run(board, expression).unwrap(), json!({"Room": "Küche"}));
        let sent = control.take().concat();
        assert!(sent.starts_with("POST /base/av HTTP/1.1\r\n"), "{sent}");
        for part in [
            "\r\nSOAPACTION: \"urn:a:service:AVTransport:1#Set\"\r\n",
            "<InstanceID>0</InstanceID><CurrentURI>a&amp;b</CurrentURI>",
        ] {
            assert!(sent.contains(part), "{sent}");
        }
    });
}

#[test]
fn response_is_decompressed_and_decoded_before_redaction() {
    keyed(|board| {
        let lamp = Mock::start(|request| match request.split(' ').nth(1).unwrap() {
            "/large" => ok("Content-Encoding: gzip\r\n", gzip(&[0; 65_537])),
            "/brotli" => ok("Content-Encoding: br\r\n", "a"),
            _ => ok(
                "Content-Type: text/plain; charset=ISO-8859-1\r\nContent-Encoding: gzip\r\n\
                 Set-Cookie: a=sesame; Expires=Wed, 1 Jan 2031\r\nSet-Cookie: b=2\r\n\
                 Vary: a\r\nVary: b\r\nRoom: Küche\r\n",
                gzip(b"21 \xb0C sesame"),
            ),
        });
        let device = json!({"name": "lamp", "url": lamp.url, "headers": {"Token": "sesame"}});
        board.call("set_device", device).unwrap();
        let reply = run(board, "ring.request('lamp')").unwrap();
        assert_eq!(reply["body"], "21 °C …");
        assert_eq!(
            reply["cookies"],
            json!(["a=…; Expires=Wed, 1 Jan 2031", "b=2"])
        );
        for (name, value) in [("set-cookie", "b=2"), ("vary", "a, b"), ("room", "Küche")] {
            assert_eq!(reply["headers"][name], value);
        }
        let head = run(board, "ring.request('lamp', {method: 'head'}).body");
        assert_eq!(head.unwrap(), "");
        for (path, hint) in [("large", "64 KiB"), ("brotli", "neither gzip")] {
            let error = run(board, &format!("ring.request('lamp', {{path: '{path}'}})"));
            assert!(reason(&error.unwrap_err()).contains(hint), "{path}");
        }
    });
}
