//! Tests of both encodings: round trips of every message, fixed examples, and the limits.

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint};

use roundel_base::rng::{Rng, RngExt, seeded};

use super::schema::Kind;
use super::*;

fn delimited(tag: u32, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(tag, WireType::LengthDelimited, &mut bytes);
    encode_varint(content.len() as u64, &mut bytes);
    [&bytes, content].concat()
}

fn varint(tag: u32, value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_key(tag, WireType::Varint, &mut bytes);
    encode_varint(value, &mut bytes);
    bytes
}

/// Encodes a random message with this schema.
fn generate(schema: &Schema, depth: usize, rng: &mut Rng) -> Vec<u8> {
    let mut bytes = Vec::new();
    for field in schema.all_fields() {
        let (tag, count_max) = (field.tag.into(), if field.is_repeated { 3 } else { 1 });
        for _ in 0..rng.random_range(0..=count_max) {
            let number = rng.random::<u64>() >> rng.random_range(0..64);
            bytes.extend(match field.kind {
                Kind::Int64 | Kind::Uint64 => varint(tag, number.wrapping_sub(2)),
                Kind::Bool => varint(tag, number % 2),
                Kind::Enumeration(_) => varint(tag, (number % 7).wrapping_sub(1)),
                Kind::Bytes => delimited(tag, &number.to_le_bytes()[..rng.random_range(0..8)]),
                Kind::String => delimited(tag, format!("\"\\\n\0é{number}").as_bytes()),
                Kind::Message(_) if depth == 0 => Vec::new(),
                Kind::Message(nested) => delimited(tag, &generate(nested(), depth - 1, rng)),
            });
        }
    }
    bytes
}

fn to_json<M: Message>(message: &M) -> String {
    let mut text = String::new();
    Framed::new(message).write_json(&mut text);
    text
}

fn from_json<M: Message>(text: &str) -> Result<M, DecodeError> {
    let mut frames = frames_from_json(M::schema(), text.as_bytes())?;
    let message = FrameDecoder::default().next(&mut frames)?.unwrap();
    assert!(frames.is_empty());
    decode(&message)
}

fn round_trips<M: Message + PartialEq + Debug>() {
    let mut rng = seeded([7; 32], 0);
    for _ in 0..64 {
        let message: M = decode(&generate(M::schema(), 5, &mut rng)).unwrap();
        let frame = Framed::new(&message).into_bytes();
        assert_eq!(decode::<M>(&frame[5..]).as_ref(), Ok(&message));
        assert_eq!(from_json::<M>(&to_json(&message)), Ok(message));
    }
}

#[test]
fn every_message_survives_both_encodings() {
    macro_rules! each {
        ($($message:ty)*) => { $(round_trips::<$message>();)* };
    }
    each!(RangeRequest RangeResponse PutRequest PutResponse DeleteRangeRequest DeleteRangeResponse);
    each!(TxnRequest TxnResponse CompactionRequest CompactionResponse WatchRequest WatchResponse);
    each!(LeaseGrantRequest LeaseGrantResponse LeaseRevokeRequest LeaseRevokeResponse);
    each!(LeaseKeepAliveRequest LeaseKeepAliveResponse LeaseLeasesRequest LeaseLeasesResponse);
    each!(LeaseTimeToLiveRequest LeaseTimeToLiveResponse MemberListRequest MemberListResponse);
    each!(AlarmRequest AlarmResponse StatusRequest StatusResponse);
    each!(AuthenticateRequest AuthenticateResponse);
}

#[test]
fn json_has_strings_for_numbers_and_omits_defaults() {
    let kv = KeyValue {
        key: "foo".into(),
        mod_revision: 1 << 40,
        lease: -1,
        ..KeyValue::default()
    };
    let event = |kind: EventType, kv| Event {
        r#type: kind.into(),
        kv,
        prev_kv: None,
    };
    let response = WatchResponse {
        header: Some(ResponseHeader {
            member_id: u64::MAX,
            ..ResponseHeader::default()
        }),
        created: true,
        events: vec![
            event(EventType::Put, Some(kv)),
            event(EventType::Delete, None),
        ],
        ..WatchResponse::default()
    };
    let expected = concat!(
        r#"{"header":{"member_id":"18446744073709551615"},"created":true,"events":["#,
        r#"{"kv":{"key":"Zm9v","mod_revision":"1099511627776","lease":"-1"}},{"type":"DELETE"}]}"#
    );
    assert_eq!(to_json(&response), expected);
}

#[test]
fn json_is_read_in_every_spelling() {
    let expected = RangeRequest {
        key: vec![0xfb, 0xff].into(),
        range_end: "z".into(),
        limit: 100,
        sort_order: SortOrder::Descend.into(),
        ..RangeRequest::default()
    };
    for text in [
        r#"{"key":"+/8=","range_end":"eg==","limit":"100","sort_order":"DESCEND"}"#,
        r#"{"key":"-_8","rangeEnd":"e\ng","limit":100,"sortOrder":2,"revision":null}"#,
        r#" {"key":"+/8=","x":[{"key":1}],"range_end":"eg==","limit":1e2,"sort_order":2} "#,
    ] {
        assert_eq!(from_json(text).as_ref(), Ok(&expected), "{text}");
    }
    assert_eq!(from_json(" \n"), Ok(RangeRequest::default()));
    // A zero in a `oneof` differs from its absence.
    let compare: Compare = from_json(r#"{"createRevision":0}"#).unwrap();
    assert_eq!(compare.target_union, Some(TargetUnion::CreateRevision(0)));
}

#[test]
fn a_json_error_names_the_field_and_does_not_quote_the_input() {
    let long = format!("\"{}\"", "x".repeat(10_000));
    for (text, expected) in [
        (r#"{"compare":{}}"#, "compare must be an array"),
        (r#"{"compare":[[]]}"#, "compare must be an object"),
        (
            r#"{"compare":[{"key":"a b"}]}"#,
            "key must be a string in Base64",
        ),
        (
            r#"{"compare":[{"result":"SAME"}]}"#,
            "one of EQUAL, GREATER, LESS",
        ),
        (
            r#"{"compare":[{"version":1.5}]}"#,
            "version must be a 64-bit integer",
        ),
        (
            r#"{"compare":[{"lease":9223372036854775808}]}"#,
            "lease must be",
        ),
        (r#"{"compare":[{"lease":true}]}"#, "lease must be"),
        (r#"{"compare":["#, "EOF"),
        ("{} x", "column 4"),
        (&long, "an object with the fields of TxnRequest"),
    ] {
        let error = from_json::<TxnRequest>(text).unwrap_err().to_string();
        assert!(error.contains(expected) && error.len() < 200, "{error}");
    }
}

#[test]
fn nesting_is_limited_in_both_encodings() {
    let protobuf = |depth| (0..depth).fold(Vec::new(), |it, _| delimited(2, &delimited(4, &it)));
    let json = |depth| {
        let (open, close) = (r#"{"success":[{"request_txn":"#, "}]}");
        format!("{}{{}}{}", open.repeat(depth), close.repeat(depth))
    };
    let deepest = decode::<TxnRequest>(&protobuf(9)).unwrap();
    assert_eq!(from_json(&json(9)), Ok(deepest));
    for depth in [10, 5_000] {
        let too_deep = Err(DecodeError::TooDeep);
        assert_eq!(decode::<TxnRequest>(&protobuf(depth)), too_deep);
        assert_eq!(from_json::<TxnRequest>(&json(depth)), too_deep);
    }
    // Unknown fields are skipped without recursion.
    let unknown = format!(r#"{{"x":{}{}}}"#, "[".repeat(400_000), "]".repeat(400_000));
    assert_eq!(from_json(&unknown), Ok(TxnRequest::default()));
    let groups = decode::<TxnRequest>(&[0x7b; 400_000]);
    assert_eq!(groups, Err(DecodeError::Protobuf("TxnRequest")));
}

#[test]
fn the_number_of_parts_is_limited_in_both_encodings() {
    let list = |element: &str, count| vec![element; count].join(",");
    for (count, expected) in [
        (PARTS_MAX, None),
        (PARTS_MAX + 1, Some(DecodeError::TooManyParts)),
    ] {
        let txn = |text: String| frames_from_json(TxnRequest::schema(), text.as_bytes());
        let watch = |text: String| frames_from_json(WatchRequest::schema(), text.as_bytes());
        let create = |content: Vec<u8>| decode::<WatchRequest>(&delimited(1, &content));
        let filters = list("0", count - 1);
        let errors = [
            decode::<TxnRequest>(&delimited(2, &[]).repeat(count)).err(),
            create(varint(5, 0).repeat(count - 1)).err(),
            create(delimited(5, &vec![0; count - 1])).err(),
            txn(format!(r#"{{"failure":[{}]}}"#, list("{}", count))).err(),
            watch(format!(r#"{{"create_request":{{"filters":[{filters}]}}}}"#)).err(),
            watch("{}".repeat(count + 1)).err(),
        ];
        assert!(errors.iter().all(|it| *it == expected), "{errors:?}");
    }
}

#[test]
fn unknown_protobuf_fields_are_ignored_and_values_are_copied() {
    let fixed = [&[0x7d, 1, 2, 3, 4][..], &[0x79, 1, 2, 3, 4, 5, 6, 7, 8]].concat();
    let bytes = [
        delimited(99, b"?"),
        fixed,
        delimited(1, b"k"),
        varint(98, 1),
    ]
    .concat();
    let request: PutRequest = decode(&bytes).unwrap();
    assert_eq!(request.key, "k");
    assert!(!bytes.as_ptr_range().contains(&request.key.as_ptr()));
    for broken in [&[0x0a, 2, 1][..], &[0x08, 1], &[0x18], &[0x00, 0]] {
        let error = Err(DecodeError::Protobuf("PutRequest"));
        assert_eq!(decode::<PutRequest>(broken), error);
    }
}

#[test]
fn frames_are_found_wherever_the_pieces_end() {
    let body = b"\0\0\0\0\x03abc\0\0\0\0\0\0\0\0\0\x01d";
    for size in 1..=body.len() {
        let (mut decoder, mut messages) = (FrameDecoder::default(), Vec::new());
        for piece in body.chunks(size) {
            let mut piece = Bytes::copy_from_slice(piece);
            messages.extend(std::iter::from_fn(|| decoder.next(&mut piece).unwrap()));
        }
        assert_eq!(messages, ["abc", "", "d"]);
        assert_eq!((decoder.finish(), decoder.held_bytes()), (Ok(()), 0));
    }
}

#[test]
fn a_frame_is_judged_by_its_prefix_and_takes_memory_only_as_it_arrives() {
    let feed = |flag: u8, length: usize| {
        let mut piece = Bytes::from([&[flag][..], &(length as u32).to_be_bytes(), b"ab"].concat());
        let mut decoder = FrameDecoder::default();
        decoder.next(&mut piece).map(|_| decoder)
    };
    let decoder = feed(0, MESSAGE_BYTES_MAX).unwrap();
    assert!(decoder.held_bytes() <= 14);
    assert_eq!(decoder.finish(), Err(DecodeError::Truncated));
    assert_eq!(
        feed(0, MESSAGE_BYTES_MAX + 1).err(),
        Some(DecodeError::TooLarge)
    );
    assert_eq!(feed(1, 2).err(), Some(DecodeError::Compressed));
    assert_eq!(feed(b'{', 2).err(), Some(DecodeError::Flag(b'{')));
}

#[test]
fn timeouts_and_status_messages_follow_the_standard() {
    assert_eq!(parse_timeout("250m"), Some(Duration::from_millis(250)));
    assert_eq!(parse_timeout("2H"), Some(Duration::from_secs(7_200)));
    for invalid in ["", "S", "5", "5s", "+5S", "123456789S", "5é"] {
        assert_eq!(parse_timeout(invalid), None, "{invalid}");
    }
    assert_eq!(encode_status_message("5% é\n."), "5%25 %C3%A9%0A.");
    assert!(encode_status_message(&"é".repeat(10_000)).len() < 2_100);
}

#[test]
fn gateway_paths_lead_to_grpc_calls() {
    let method = |path| grpc_path_of(path).map(Method::at);
    let revoke = Some(Some(Method::Unary(Unary::LeaseRevoke)));
    assert_eq!(method("/v3/lease/revoke"), revoke);
    assert_eq!(method("/v3beta/kv/lease/revoke"), revoke);
    assert_eq!(method("/v3/auth/user/add"), Some(None));
    assert_eq!(method("/v3/kv/putx"), None);
}
