//! Tests of which definitions are accepted and which are refused.

use super::*;
use roundel_wire::jsonrpc::Json;

fn define(kind: Kind, params: &str) -> Result<Draft, Failure> {
    let table = crate::method_table(&Default::default());
    let setter = match kind {
        Kind::Method => "set_method",
        Kind::Timer => "set_timer",
        Kind::Trigger => "set_trigger",
        Kind::Route => "set_route",
        Kind::Alias => "set_alias",
        Kind::Device => "set_device",
        _ => {
            let zone = serde_json::from_str::<serde_json::Value>(params).unwrap();
            return ring_zone(zone["zone"].as_str().unwrap().to_owned());
        }
    };
    let args = Args::of(table.find(setter).unwrap(), Json::parse(params).unwrap())?;
    read(kind, &args)
}

#[test]
fn definitions_from_round_are_accepted() {
    let echo = r#"{"language":"js","name":"echo","code":"function echo(p) {return p;}"}"#;
    assert_eq!(define(Kind::Method, echo).unwrap().slot.name, "echo");
    let route = r#"{"src":"local._node_added","dest":"local.remove_extra_key"}"#;
    let route = define(Kind::Route, route).unwrap();
    assert!(
        route.text.contains(r#""src":"node_added""#),
        "{}",
        route.text
    );
    let alias = r#"{"name":"hello","method":"echo","defaults":"hello"}"#;
    assert!(
        define(Kind::Alias, alias)
            .unwrap()
            .text
            .contains(r#""defaults":"hello""#)
    );
}

#[test]
fn a_duration_in_seconds_gets_a_hint() {
    for duration in ["1.0", "1", "99", "-5", "\"5s\""] {
        let timer = format!(r#"{{"name":"tick","duration":{duration}}}"#);
        let failure = define(Kind::Timer, &timer).unwrap_err();
        assert!(failure.data.unwrap().get().contains("1000"), "{duration}");
    }
    assert!(define(Kind::Timer, r#"{"name":"tick","duration":1000}"#).is_ok());
}

#[test]
fn a_zone_that_would_never_fire_is_refused() {
    let timer = |zone| format!(r#"{{"name":"t","at":"07:30","zone":"{zone}"}}"#);
    for zone in ["Europe/Atlantis", "CEST", "+01:00", ""] {
        let failure = define(Kind::Timer, &timer(zone)).unwrap_err();
        assert!(failure.reason().contains("IANA name"), "{zone}");
    }
    assert!(define(Kind::Timer, &timer("EST5EDT,M3.2.0,M11.1.0")).is_ok());
}

#[test]
fn code_is_normalised_across_line_ends_and_byte_order_marks() {
    let lines = "function f() {\\n return 1 }";
    let windows = "\u{feff}function f() {\\r\\n return 1 }";
    let text = |code: &str| {
        let params = format!(r#"{{"name":"f","code":"{code}"}}"#);
        define(Kind::Method, &params).unwrap().text
    };
    assert_eq!(text(lines), text(windows));
}

#[test]
fn routes_only_target_boards_of_this_cluster() {
    let home = "home".parse().unwrap();
    let dest = |text| RouteTarget::parse(text, &home).map(|dest| dest.dest);
    assert_eq!(dest("f").unwrap(), Dest::Here);
    assert_eq!(dest("home.all.f").unwrap(), Dest::All);
    assert_eq!(dest("*.f").unwrap(), Dest::All);
    assert!(dest("barn.all.f").is_err());
    assert!(dest("nobody.f").is_err());
}

#[test]
fn password_in_url_is_refused_with_a_hint() {
    let device = |url| define(Kind::Device, &format!(r#"{{"name":"d","url":"{url}"}}"#));
    let failure = device("http://me:sesame@lamp/").unwrap_err();
    assert!(failure.reason().contains("'password'"));
    assert!(device("http://push?to=me@home").is_ok());
}
