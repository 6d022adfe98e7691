//! The web page at `/presentation`: its document, its assets and its event feed.
//!
//! The assets are hand-written files embedded in the executable. The build script joins and
//! compresses them, and they refer to nothing external. The document contains the state at the time
//! of the request, so that it is readable without JavaScript. Everything else on the page comes
//! from the feed (`feed`) and from JSON-RPC.
//!
//! Source: UDA 2.0 §5 (presentation); Content Security Policy Level 3; RFC 9110 §8.8.3, §13.1.2.

// The build script uses it, and Cargo runs no tests of a build script.
#[cfg(test)]
mod bundle;
mod document;
mod embedded;
pub mod feed;

use std::io::Write;
use std::sync::LazyLock;

use flate2::Compression;
use flate2::write::GzEncoder;

use self::embedded::{DOCUMENT, Embedded, FILES};
use crate::Service;
use crate::exchange::{Answer, Fields, Request, Transport};
use roundel_base::access::Caller;
use roundel_base::id::Id;

/// The path of the document. Assets are below it.
pub use roundel_wire::description::PRESENTATION_PATH;

/// Allows only resources from this board, and forbids inline scripts and styles, framing and form
/// submission.
const CONTENT_SECURITY_POLICY: &str = "default-src 'self'; img-src 'self' data:; base-uri 'none'; \
    form-action 'none'; frame-ancestors 'none'; object-src 'none'";

/// A static file of the web page.
#[derive(Debug)]
pub struct Asset {
    /// The file name below [`PRESENTATION_PATH`].
    pub name: &'static str,
    /// The Content-Type.
    pub content_type: &'static str,
    /// The file's contents.
    pub text: &'static str,
    gzipped: &'static [u8],
    etag: String,
}

/// Decompressed at the first request, so that a board that nobody looks at keeps no copy in memory.
static ASSETS: LazyLock<[Asset; 10]> = LazyLock::new(|| FILES.each_ref().map(Asset::new));

impl Asset {
    fn new(file: &Embedded) -> Self {
        let text = file.text().leak();
        Asset {
            name: file.name,
            content_type: file.content_type,
            etag: format!("\"{}\"", Id::of(text.as_bytes()).short()),
            text,
            gzipped: file.gzipped,
        }
    }

    fn answer(&self, fields: &Fields) -> Answer {
        let is_cached = fields.if_none_match.as_ref().is_some_and(|tags| {
            let mut tags = tags.split(',').map(str::trim);
            tags.any(|tag| tag == "*" || tag.strip_prefix("W/").unwrap_or(tag) == self.etag)
        });
        let is_gzipped = accepts_gzip(fields);
        let answer = match (is_cached, is_gzipped) {
            (true, _) => Answer::new(304, "", ""),
            (false, false) => Answer::new(200, self.content_type, self.text),
            (false, true) => {
                Answer::new(200, self.content_type, self.gzipped).with("Content-Encoding", "gzip")
            }
        };
        let weakness = if is_gzipped { "W/" } else { "" };
        // Revalidated on each load, so that an updated board serves a consistent set of assets.
        with_security_headers(answer)
            .with("ETag", format!("{weakness}{}", self.etag))
            .with("Vary", "Accept-Encoding")
            .with("Cache-Control", "no-cache")
    }
}

/// Returns whether Accept-Encoding lists gzip with a weight above zero (RFC 9110 §12.5.3).
fn accepts_gzip(fields: &Fields) -> bool {
    let codings = fields.accept_encoding.as_deref().unwrap_or_default();
    codings.split(',').any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
        name.trim().eq_ignore_ascii_case("gzip") && weight.contains(|c| ('1'..='9').contains(&c))
    })
}

/// Returns the page's static files, without its document.
pub fn assets() -> &'static [Asset] {
    &*ASSETS
}

/// Returns whether a path is that of a static file of the page.
pub(crate) fn is_asset(path: &str) -> bool {
    let below = path.strip_prefix(PRESENTATION_PATH);
    let name = below.and_then(|below| below.strip_prefix('/'));
    name.is_some_and(|name| FILES.iter().any(|file| file.name == name))
}

/// Returns the document's template, before a board's state is filled in.
pub fn template() -> &'static str {
    &document::TEMPLATE
}

/// Returns a page with one sentence, which tells a person why a link leads nowhere.
pub(crate) fn sentence_page(status: u16, reason: &str) -> Answer {
    let answer = Answer::new(status, DOCUMENT.content_type, document::sentence(reason));
    with_security_headers(answer).with("Cache-Control", "no-store")
}

/// Adds the security headers that restrict what a browser does with a response.
fn with_security_headers(answer: Answer) -> Answer {
    answer
        .with("Content-Security-Policy", CONTENT_SECURITY_POLICY)
        .with("X-Content-Type-Options", "nosniff")
        .with("X-Frame-Options", "DENY")
        .with("Referrer-Policy", "no-referrer")
        .with("Cross-Origin-Resource-Policy", "same-origin")
}

/// Compresses the document. It has no secret, which the length could reveal.
fn gzipped(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let written = encoder
        .write_all(text.as_bytes())
        .and_then(|()| encoder.finish());
    written.expect("writing to a Vec cannot fail")
}

fn html(text: String, fields: &Fields) -> Answer {
    let answer = match accepts_gzip(fields) {
        true => {
            Answer::new(200, DOCUMENT.content_type, gzipped(&text)).with("Content-Encoding", "gzip")
        }
        false => Answer::new(200, DOCUMENT.content_type, text),
    };
    with_security_headers(answer).with("Cache-Control", "no-store")
}

impl Service {
    /// Serves the page and the paths below it, and redirects the root to it.
    pub(super) async fn handle_page(
        &self,
        request: &Request,
        path: &str,
        fields: &Fields,
        caller: Caller,
    ) -> Answer {
        let name = path
            .strip_prefix(PRESENTATION_PATH)
            .and_then(|rest| rest.strip_prefix('/'));
        if let Some(name) = name
            && let Some(answer) = self.handle_owner(request, name, fields, caller).await
        {
            return with_security_headers(answer);
        }
        if !matches!(request.method.as_str(), "GET" | "HEAD") {
            return self.not_allowed("GET, HEAD");
        }
        match name {
            None if path == "/" => Answer::new(302, "", "").with("Location", PRESENTATION_PATH),
            None => {
                let session = self.session_json(request, fields, caller == Caller::Owner);
                let text = match self.is_locked_for(request, caller) {
                    true => document::locked(self.env(), &session),
                    false => {
                        let overview = self.health().try_report(caller).await.map(|it| it.overview);
                        document::of(self.env(), &session, overview.as_deref())
                    }
                };
                html(text, fields)
            }
            Some("events") => self.handle_feed(request),
            Some(name) => match ASSETS.iter().find(|asset| asset.name == name) {
                Some(asset) => asset.answer(fields),
                None => self.refuse_with(404, "no such page; open /presentation"),
            },
        }
    }

    fn handle_feed(&self, request: &Request) -> Answer {
        if request.transport == Transport::Udp {
            return self.refuse_with(400, "the event feed is a stream and requires TCP");
        }
        let mut answer = with_security_headers(Answer::new(200, "text/event-stream", ""))
            .with("Cache-Control", "no-store")
            .with("X-Accel-Buffering", "no");
        answer.feed = request.method == "GET";
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limit for what a browser downloads before it shows the Overview, in bytes.
    const FIRST_LOAD_BYTES_MAX: usize = 150_000;
    /// The same for the code of another view.
    const VIEW_BYTES_MAX: usize = 30_000;
    /// The same for the scripts of the backup job on one system.
    const JOB_BYTES_MAX: usize = 20_000;

    fn texts() -> impl Iterator<Item = (&'static str, &'static str)> {
        let assets = assets().iter().map(|asset| (asset.name, asset.text));
        assets.chain([("page.html", template())])
    }

    #[test]
    fn first_load_and_each_later_file_are_small() {
        let is_first = |it: &&Asset| template().contains(&format!("/{}\"", it.name));
        let (first, later): (Vec<_>, _) = assets().iter().partition(is_first);
        for asset in later {
            let bytes_max = match asset.name.starts_with("backup-") {
                true => JOB_BYTES_MAX,
                false => VIEW_BYTES_MAX,
            };
            assert!(asset.gzipped.len() <= bytes_max, "{}", asset.name);
        }
        let bytes =
            gzipped(template()).len() + first.iter().map(|it| it.gzipped.len()).sum::<usize>();
        println!("a browser downloads {bytes} bytes");
        assert!(first.len() == 3 && bytes <= FIRST_LOAD_BYTES_MAX, "{bytes}");
    }

    #[test]
    fn asset_is_compressed_only_for_clients_that_accept_it() {
        let asset = &assets()[0];
        for (codings, is_gzipped) in [("br, GZIP", true), ("gzip;q=0.0", false), ("br", false)] {
            let answer = asset.answer(&Fields {
                accept_encoding: Some(codings.into()),
                ..Fields::default()
            });
            assert_eq!(answer.body != asset.text, is_gzipped, "{codings}");
        }
    }

    #[test]
    fn page_refers_to_nothing_external() {
        for (name, text) in texts() {
            for (at, _) in text.match_indices("//") {
                let before = text[..at].trim_end_matches(|c: char| c != ':' && c != '"');
                let rest: String = text[at..].chars().take(40).collect();
                let scheme = text[..at].ends_with(':');
                // The SVG namespace is the only URL that is an identifier and is never fetched.
                let namespace = rest.starts_with("//www.w3.org/2000/svg");
                // The job's scripts also have variables without braces, and patterns for a scheme.
                let is_script = name.starts_with("backup-");
                let own = rest.starts_with("//${")
                    || (is_script && rest.starts_with("//roundel.local/"))
                    || (is_script && (rest.starts_with("//$") || text[..at].ends_with("*:")));
                assert!(!scheme || namespace || own, "{name}: {before} {rest}");
            }
            for bad in ["src=\"//", "href=\"//", "@import", "url(http", "eval("] {
                assert!(!text.contains(bad), "{name} has {bad}");
            }
        }
    }

    #[test]
    fn document_has_no_inline_script_style_or_handler() {
        let text = template();
        for bad in ["<style", " style=", "javascript:", " onclick", " onload"] {
            assert!(!text.contains(bad), "{bad}");
        }
        for script in text.split("<script").skip(1) {
            let tag = script.split_once('>').unwrap().0;
            assert!(tag.contains("src=\"/presentation/"), "{tag}");
        }
        // Names from the network are text, and must never be parsed as markup.
        for (name, text) in texts() {
            for bad in [
                "innerHTML",
                "outerHTML",
                "insertAdjacentHTML",
                "document.write",
            ] {
                assert!(!text.contains(bad), "{name} has {bad}");
            }
        }
    }

    #[test]
    fn every_referenced_asset_is_served() {
        let quoted = template().split('"');
        for name in quoted.filter_map(|part| part.strip_prefix("/presentation/")) {
            assert!(assets().iter().any(|asset| asset.name == name), "{name}");
        }
    }

    #[test]
    fn cached_asset_is_not_sent_again() {
        let asset = &assets()[0];
        let first = asset.answer(&Fields::default());
        assert_eq!((first.status, first.body.len()), (200, asset.text.len()));
        for tags in [asset.etag.clone(), format!("\"x\", W/{}", asset.etag)] {
            let again = asset.answer(&Fields {
                if_none_match: Some(tags),
                ..Fields::default()
            });
            assert_eq!((again.status, again.body.len()), (304, 0));
        }
        let other = asset.answer(&Fields {
            if_none_match: Some("\"other\"".into()),
            ..Fields::default()
        });
        assert_eq!(other.status, 200);
    }
}
