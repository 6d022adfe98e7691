//! Fuzzes the two decoders of etcd's API: gRPC's frames with protobuf, and the gateway's JSON.

use std::fmt::Debug;

use bytes::Bytes;
use roundel::etcd::wire::{
    AlarmRequest, AuthenticateRequest, DecodeError, FrameDecoder, Framed, LeaseTimeToLiveRequest,
    Message, TxnRequest, WatchRequest, decode, encode_status_message, frames_from_json,
    parse_timeout,
};

/// The first byte is the size of the pieces in which the rest arrives as the body of a call.
pub fn grpc(bytes: &[u8]) {
    let Some((size, body)) = bytes.split_first() else {
        return;
    };
    let whole = split(body, usize::MAX);
    assert_eq!(split(body, usize::from(*size) + 1), whole);
    // Mutations rarely keep a frame's length right, so the body is also tried as one message.
    for message in whole.0.iter().map(|it| &it[..]).chain([body]) {
        decode_all(message);
    }
    let text = String::from_utf8_lossy(body);
    let _ = parse_timeout(&text);
    let encoded = encode_status_message(&text);
    assert!(encoded.bytes().all(|byte| matches!(byte, b' '..=b'~')));
}

/// The body of a request at the gateway.
pub fn json(bytes: &[u8]) {
    translate::<TxnRequest>(bytes);
    translate::<WatchRequest>(bytes);
    translate::<LeaseTimeToLiveRequest>(bytes);
    translate::<AlarmRequest>(bytes);
    translate::<AuthenticateRequest>(bytes);
}

/// These requests have all types of fields, and a transaction contains the other requests for keys.
fn decode_all(message: &[u8]) {
    let _ = decode::<TxnRequest>(message).map(survives);
    let _ = decode::<WatchRequest>(message).map(survives);
    let _ = decode::<LeaseTimeToLiveRequest>(message).map(survives);
    let _ = decode::<AlarmRequest>(message).map(survives);
    let _ = decode::<AuthenticateRequest>(message).map(survives);
}

fn translate<M: Message + PartialEq + Debug>(text: &[u8]) {
    match frames_from_json(M::schema(), text) {
        Err(error) => assert!(error.to_string().len() < 512, "{error}"),
        Ok(frames) => {
            let (messages, end) = split(&frames, usize::MAX);
            assert!(matches!(end, Ok(()) | Err(DecodeError::TooLarge)));
            for message in messages {
                survives(decode::<M>(&message).expect("the translation is valid protobuf"));
            }
        }
    }
}

/// Checks that a message comes back unchanged from both encodings.
fn survives<M: Message + PartialEq + Debug>(message: M) {
    let (framed, mut text) = (Framed::new(&message), String::new());
    framed.write_json(&mut text);
    let translated = frames_from_json(M::schema(), text.as_bytes()).expect("our JSON is valid");
    for frame in [framed.into_bytes(), translated] {
        assert_eq!(decode::<M>(&frame[5..]).as_ref(), Ok(&message));
    }
}

/// Returns the messages of a body that arrives in pieces of `size` bytes, and how it ends.
fn split(body: &[u8], size: usize) -> (Vec<Bytes>, Result<(), DecodeError>) {
    let (mut decoder, mut messages) = (FrameDecoder::default(), Vec::new());
    for piece in body.chunks(size) {
        let mut piece = Bytes::copy_from_slice(piece);
        loop {
            match decoder.next(&mut piece) {
                Ok(Some(message)) => messages.push(message),
                Ok(None) => break,
                Err(error) => return (messages, Err(error)),
            }
        }
        assert!(piece.is_empty() && decoder.held_bytes() <= 2 * body.len());
    }
    (messages, decoder.finish())
}
