//! Tests of parsing and emitting requests.

use super::*;
use proptest::prelude::*;

fn single(text: &str) -> Result<Request<'_>, Invalid<'_>> {
    match Message::parse(text.as_bytes()).unwrap() {
        Message::Single(request) => request,
        Message::Batch(_) => panic!("{text} is not a batch"),
    }
}

fn any_dest() -> impl Strategy<Value = Dest> {
    prop_oneof![
        Just(Dest::Here),
        Just(Dest::Random),
        Just(Dest::All),
        any::<[u8; 32]>().prop_map(|bytes| Dest::Node(Id::from_bytes(bytes))),
        ".{1,9}".prop_map(|key| Dest::Key(Key::new(&key).unwrap())),
    ]
}

proptest! {
    #[test]
    fn request_round_trips(
        method in ".*", dest in any_dest(), forward: bool, hops: u8,
        ts in prop::option::of(0..=TS_MAX),
        granted in prop::option::of(prop::sample::select(&Scope::ALL[..])),
        id in prop::option::of("(null|-?[1-9][0-9]{0,30}(\\.[0-9]+)?|\"[a-z\\\\n]{0,9}\")"),
        params in prop::option::of(prop::sample::select(
            vec![r#"{"k":  "v", "n":1e400}"#, "[ 1,2.50 ]", "{}", "[]", "7"],
        )),
        vts in prop::option::of(prop::collection::btree_map(
            any::<[u8; 32]>().prop_map(Id::from_bytes), 0..=TS_MAX, 0..9,
        ).prop_map(Box::new)),
        cond in prop::option::of(".{0,9}"), quorum in prop::option::of(1usize..9),
        is_majority: bool, dry: bool, origin in prop::option::of(".{0,9}"),
    ) {
        let Ok(id) = id.as_deref().map(Json::parse).transpose() else { return Ok(()); };
        let params_text = params.map(|p| Json::parse(p).unwrap());
        let params = match params_text.map(|p| (p.members(), p)) {
            None => Params::None,
            Some((Some(members), _)) => Params::Named(members),
            Some((None, p)) if p.text() == "[]" => Params::Positional(Vec::new()),
            Some((None, p)) if p.text() == "7" => Params::Bare(p),
            Some((None, _)) => Params::Positional(
                vec![Json::parse("1").unwrap(), Json::parse("2.50").unwrap()],
            ),
        };
        let request = Request {
            method: method.into(), params, params_text, id, ts, vts, dest, forward, hops,
            granted, cond: cond.map(Cow::Owned), quorum, is_majority, dry,
            origin: origin.map(Cow::Owned),
        };
        let text = request.emit();
        prop_assert_eq!(single(&text).unwrap(), request);
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = Message::parse(&bytes);
    }

    #[test]
    fn arbitrary_near_requests_never_panic(
        text in r#"\[?\{("jsonrpc"|"id"|"method"|"params"|"dest"):("2.0"|1|null|\[\]),?\}?\]?"#
    ) {
        let _ = Message::parse(text.as_bytes());
    }
}

#[test]
fn ids_come_back_as_they_were_sent() {
    for id in [
        "1e400",
        "1.0",
        "-0",
        "\"\\u0041\"",
        "null",
        "123456789012345678901234567890",
    ] {
        let text = format!(r#"{{"jsonrpc":"2.0","method":"m","id":{id}}}"#);
        assert_eq!(single(&text).unwrap().id.unwrap().text(), id);
    }
    for id in ["true", "[1]", "{}"] {
        let text = format!(r#"{{"jsonrpc":"2.0","method":"m","id":{id}}}"#);
        let invalid = single(&text).unwrap_err();
        assert_eq!(
            (invalid.code, invalid.id),
            (Code::InvalidRequest, Some(Json::NULL))
        );
    }
}

#[test]
fn misspelt_member_gets_a_suggestion() {
    let text = r#"{"jsonrpc":"2.0","method":"m","id":1,"forwrad":true}"#;
    assert!(single(text).unwrap_err().reason.contains("'forward'"));
}

#[test]
fn envelope_members_of_the_wrong_kind_are_refused() {
    for (member, code) in [
        (r#""ts":-1"#, Code::InvalidParams),
        (r#""ts":9007199254740993"#, Code::InvalidParams),
        (r#""forward":1"#, Code::InvalidParams),
        (r#""hops":256"#, Code::InvalidParams),
        (r#""dest":"nowhere""#, Code::BadDestination),
        (r#""dest":7"#, Code::BadDestination),
        (r#""vts":{"me":1}"#, Code::InvalidParams),
        (r#""cond":7"#, Code::InvalidParams),
        (r#""quorum":"2""#, Code::InvalidParams),
        (r#""type":"all""#, Code::InvalidParams),
        (r#""dry":1"#, Code::InvalidParams),
    ] {
        let text = format!(r#"{{"jsonrpc":"2.0","method":"m","id":1,{member}}}"#);
        assert_eq!(single(&text).unwrap_err().code, code, "{member}");
    }
    let notification = r#"{"jsonrpc":"2.0","method":"m","ts":-1}"#;
    assert_eq!(single(notification).unwrap_err().id, None);
}

#[test]
fn a_batch_of_64_is_read_and_of_65_refused() {
    let batch = |n: usize| {
        let one = r#"{"jsonrpc":"2.0","method":"m"}"#;
        format!("[{}]", vec![one; n].join(","))
    };
    assert!(matches!(Message::parse(batch(64).as_bytes()), Ok(Message::Batch(b)) if b.len() == 64));
    assert_eq!(Message::parse(batch(65).as_bytes()), Err(Fault::Batch));
}
