//! The web page at `/presentation`: its document, its assets and its event feed.
//!
//! The assets are hand-written files embedded in the executable. They are served unchanged, with an
//! entity tag, and refer to nothing external. The document contains the state at the time of the
//! request, so that it is readable without JavaScript. Everything else on the page comes from the
//! feed (`feed`) and from JSON-RPC.
//!
//! Source: UDA 2.0 §5 (presentation); Content Security Policy Level 3; RFC 9110 §8.8.3, §13.1.2.

mod document;
pub mod feed;

use std::sync::LazyLock;

use crate::exchange::{Answer, Fields, Request, Transport};
use crate::{Backend, Service};
use roundel_base::access::Caller;
use roundel_base::id::Id;

/// The path of the document. Assets are below it.
pub use roundel_wire::description::PRESENTATION_PATH;

/// Allows only resources from this board, and forbids inline scripts and styles, framing and form
/// submission.
const CONTENT_SECURITY_POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'; object-src 'none'";

/// A static file of the web page.
#[derive(Debug)]
pub struct Asset {
    /// The file name below [`PRESENTATION_PATH`].
    pub name: &'static str,
    /// The Content-Type.
    pub content_type: &'static str,
    /// The file's contents.
    pub text: &'static str,
    etag: String,
}

static ASSETS: LazyLock<Vec<Asset>> = LazyLock::new(|| {
    let style = |name, text| Asset::new(name, "text/css; charset=utf-8", text);
    let script = |name, text| Asset::new(name, "text/javascript; charset=utf-8", text);
    vec![
        style("page.css", include_str!("assets/page.css")),
        style("plain.css", include_str!("assets/plain.css")),
        Asset::new(
            "roundel.svg",
            "image/svg+xml",
            include_str!("assets/roundel.svg"),
        ),
        script("page.js", include_str!("assets/page.js")),
        script("wire.js", include_str!("assets/wire.js")),
        script("word.js", include_str!("assets/word.js")),
        script("ring.js", include_str!("assets/ring.js")),
        script("lookup.js", include_str!("assets/lookup.js")),
        script("board.js", include_str!("assets/board.js")),
        script("health.js", include_str!("assets/health.js")),
        script("bucket.js", include_str!("assets/bucket.js")),
        script("editor.js", include_str!("assets/editor.js")),
        script("activity.js", include_str!("assets/activity.js")),
        script("key.js", include_str!("assets/key.js")),
        script("backup.js", include_str!("assets/backup.js")),
        script("image.js", include_str!("assets/image.js")),
        script("message.js", include_str!("assets/message.js")),
        script("run.js", include_str!("assets/run.js")),
        script("script.js", include_str!("assets/script.js")),
        script("privacy.js", include_str!("assets/privacy.js")),
        script("owner.js", include_str!("assets/owner.js")),
    ]
});

impl Asset {
    fn new(name: &'static str, content_type: &'static str, text: &'static str) -> Self {
        let etag = format!("\"{}\"", Id::of(text.as_bytes()).short());
        Asset {
            name,
            content_type,
            text,
            etag,
        }
    }

    fn answer(&self, fields: &Fields) -> Answer {
        let is_cached = fields.if_none_match.as_ref().is_some_and(|tags| {
            let mut tags = tags.split(',').map(str::trim);
            tags.any(|tag| tag == "*" || tag.strip_prefix("W/").unwrap_or(tag) == self.etag)
        });
        let answer = match is_cached {
            true => Answer::new(304, "", ""),
            false => Answer::new(200, self.content_type, self.text),
        };
        // Revalidated on each load, so that an updated board serves a consistent set of assets.
        with_security_headers(answer)
            .with("ETag", &self.etag)
            .with("Cache-Control", "no-cache")
    }
}

/// Returns the page's static files, without its document.
pub fn assets() -> &'static [Asset] {
    &ASSETS
}

/// Returns the document's template, before a board's state is filled in.
pub fn template() -> &'static str {
    document::TEMPLATE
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

fn html(text: String) -> Answer {
    with_security_headers(Answer::new(200, "text/html; charset=utf-8", text))
        .with("Cache-Control", "no-store")
}

impl<B: Backend> Service<B> {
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
            None if self.is_locked_for(request, caller) => html(document::locked(self.env())),
            None => self.document().await,
            Some("events") => self.handle_feed(request),
            Some(name) => match ASSETS.iter().find(|asset| asset.name == name) {
                Some(asset) => asset.answer(fields),
                None => self.refuse_with(404, "no such page; open /presentation"),
            },
        }
    }

    async fn document(&self) -> Answer {
        let overview = self.try_overview().await;
        let text = document::of(self.env(), self.keys().access, overview.as_deref());
        html(text)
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

    /// The size limit of the whole page, in bytes.
    const PAGE_BYTES_MAX: usize = 150 * 1_024;

    fn texts() -> impl Iterator<Item = (&'static str, &'static str)> {
        let assets = assets().iter().map(|asset| (asset.name, asset.text));
        assets.chain([("page.html", template())])
    }

    #[test]
    fn the_whole_page_is_small() {
        let bytes: usize = texts().map(|(_, text)| text.len()).sum();
        println!("the page has {bytes} bytes, uncompressed");
        assert!(bytes <= PAGE_BYTES_MAX, "{bytes}");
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
                let own = rest.starts_with("//${");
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
        for (name, text) in texts() {
            let quoted = text.split(['"', '\'']).filter_map(|part| {
                part.strip_prefix("/presentation/")
                    .or_else(|| part.strip_prefix("./").filter(|it| it.ends_with(".js")))
            });
            for part in quoted {
                let served = assets().iter().any(|asset| asset.name == part);
                assert!(served || part == "events", "{name} names {part}");
            }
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
