//! Fuzzes the parsers for data from devices: URLs, challenges, compressed bodies, text and
//! descriptions.

use roundel::wire::control;
use roundel::wire::device::challenge::Challenge;
use roundel::wire::device::request::{Request, target};
use roundel::wire::device::url::Url;
use roundel::wire::device::{BODY_BYTES_MAX, content};

/// The first line is the value of a header or a URL, and the rest is a body or a reference.
pub fn device(bytes: &[u8]) {
    let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
    let line = content::text(parts.next().unwrap_or_default(), "");
    let body = parts.next().unwrap_or_default();
    if let Ok(plain) = content::decompress(body, &line) {
        assert!(plain.len() <= BODY_BYTES_MAX.max(body.len()));
    }
    if let Some(Challenge::Digest(digest)) = Challenge::strongest(&line) {
        let texts = [
            digest.realm,
            digest.nonce,
            digest.opaque.unwrap_or_default(),
        ];
        assert!(!texts.concat().contains(char::is_control));
    }
    let text = content::text(body, &line);
    let _ = control::services(text.as_bytes());
    let _ = control::url_base(text.as_bytes());
    let _ = control::answer(text.as_bytes());
    roundel_service::notify::parse_all(&line, &text);
    let _ = Url::parse_strict(&line);
    let Ok(url) = Url::parse(&line) else {
        return;
    };
    let joined = url.join(&text).map(|it| it.path).ok();
    for path in joined.into_iter().chain(target(&url.path, &text, &[]).ok()) {
        assert!(path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic()));
        if let Ok(request) = Request::new("GET", path, Vec::new(), Vec::new()) {
            let head = request.emit(&url.authority(), None);
            assert_eq!(head.iter().filter(|byte| **byte == b'\n').count(), 3);
        }
    }
}
