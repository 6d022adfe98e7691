//! Fuzzes the header fields and documents of WebDAV.

use roundel_webdav::wire::credentials::Credentials;
use roundel_webdav::wire::header::{Place, parse_if, parse_timeout};
use roundel_webdav::wire::request::{decode_stored, encode_stored, find, lock, patch};
use roundel_wire::xml::Element;

/// The value of any field, or any body. A path and stored properties must survive a round trip.
pub fn request(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = (
        parse_if(&text),
        parse_timeout(Some(&text), 600),
        decode_stored(&text),
        find(bytes),
    );
    let _ = Credentials::parse(&text).map(|it| it.user().len());
    if let Ok((_, Some(place))) = Place::parse(&text) {
        assert_eq!(Place::parse(&place.href(true)), Ok((None, Some(place))));
    }
    if let Some(info) = lock(bytes).ok().filter(|it| !it.owner.is_empty()) {
        Element::parse(info.owner.as_bytes()).expect("the owner is well formed");
    }
    let properties = Vec::from_iter(patch(bytes).into_iter().flatten().map(|it| it.0));
    if let Some(value) = encode_stored(properties.clone()) {
        assert_eq!(decode_stored(&value), properties);
    }
}
