//! Tests of the JSON scanner.

use super::*;
use proptest::prelude::*;

/// Any JSON document, as serde_json sees it.
pub(crate) fn any_json() -> impl Strategy<Value = serde_json::Value> {
    let leaf = prop_oneof![
        Just(serde_json::Value::Null),
        any::<bool>().prop_map(Into::into),
        any::<i64>().prop_map(Into::into),
        any::<f64>().prop_map(Into::into),
        ".*".prop_map(Into::into),
    ];
    leaf.prop_recursive(6, 48, 6, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..6).prop_map(Into::into),
            prop::collection::btree_map(".*", inner, 0..6)
                .prop_map(|map| map.into_iter().collect::<serde_json::Map<_, _>>().into()),
        ]
    })
}

proptest! {
    #[test]
    fn serde_output_parses_verbatim(value in any_json()) {
        for text in [value.to_string(), format!(" {value:#}\n")] {
            prop_assert_eq!(Json::parse(&text).unwrap().text(), text.trim());
        }
    }

    #[test]
    fn agrees_with_serde_about_what_is_json(
        text in r#"[\[\]{}:,"a0-9.eE+\\u \-tfnrl]{0,12}"#
    ) {
        let ours = match Json::parse(&text) {
            Err(Fault::Duplicate { .. }) => return Ok(()),
            other => other.is_ok(),
        };
        prop_assert_eq!(ours, serde_json::from_str::<&RawValue>(&text).is_ok(), "{}", text);
    }

    #[test]
    fn end_of_a_string_is_found_wherever_it_is(
        length in 0usize..80,
        special in 0usize..80,
        byte in prop_oneof![0u8..0x20, Just(b'"'), Just(b'\\')],
    ) {
        let mut bytes = vec![b'a'; length];
        let first = bytes.get_mut(special).map(|place| *place = byte);
        prop_assert_eq!(plain_length(&bytes), first.map_or(length, |()| special));
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
        if let Ok(mut scanner) = Scanner::from_bytes(&bytes) {
            let _ = scanner.value();
        }
    }
}

#[test]
fn duplicate_member_is_refused_at_any_depth_and_however_escaped() {
    for text in [
        r#"{"a":1,"a":2}"#,
        r#"[{"x":{"a":1,"b":2,"\u0061":3}}]"#,
        r#"{"":1,"":1}"#,
    ] {
        let fault = Json::parse(text).unwrap_err();
        assert!(
            matches!(fault, Fault::Duplicate { .. }),
            "{text}: {fault:?}"
        );
    }
    let many: Vec<String> = (0..40).map(|i| format!("\"{}\":0", i % 39)).collect();
    let text = format!("{{{}}}", many.join(","));
    assert_eq!(
        Json::parse(&text).unwrap_err(),
        Fault::Duplicate { name: "0".into() }
    );
    assert!(Json::parse(r#"{"a":{"a":1},"b":{"a":1}}"#).is_ok());
}

#[test]
fn depth_64_is_read_and_depth_65_refused() {
    let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    assert!(Json::parse(&nested(64)).is_ok());
    assert_eq!(Json::parse(&nested(65)), Err(Fault::Depth));
    assert_eq!(Json::parse(&"[".repeat(100_000)), Err(Fault::Depth));
}

#[test]
fn accessors_read_only_their_own_kind() {
    let json = |text| Json::parse(text).unwrap();
    assert_eq!(json(r#""a\u0062""#).as_string().unwrap(), "ab");
    assert_eq!(json(r#""\ud800""#).as_string(), None);
    assert_eq!(json("7").as_u64(), Some(7));
    for text in ["-7", "7.0", "1e3", "99999999999999999999", "\"7\"", "true"] {
        assert_eq!(json(text).as_u64(), None, "{text}");
    }
    assert_eq!(json("false").as_bool(), Some(false));
    let members = json(r#"{ "a" : [1, 2] , "b":null}"#).members().unwrap();
    assert_eq!(members[0].1.text(), "[1, 2]");
    assert!(members[1].1.is_null());
    assert!(json("[]").members().is_none());
}
