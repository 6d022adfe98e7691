//! The files of the web page, as the build script (`build.rs`) has compressed them.

use std::io::read_to_string;

use flate2::bufread::GzDecoder;

/// A file of the page in the executable.
pub(super) struct Embedded {
    pub(super) name: &'static str,
    pub(super) content_type: &'static str,
    pub(super) gzipped: &'static [u8],
}

macro_rules! embedded {
    ($name:literal, $content_type:literal) => {
        Embedded {
            name: $name,
            content_type: $content_type,
            gzipped: include_bytes!(concat!(env!("OUT_DIR"), "/", $name, ".gz")),
        }
    };
}

/// The template of the document.
pub(super) static DOCUMENT: Embedded = embedded!("page.html", "text/html; charset=utf-8");
/// The files that are served as they are.
pub(super) static FILES: [Embedded; 10] = [
    embedded!("page.js", "text/javascript; charset=utf-8"),
    embedded!("files.js", "text/javascript; charset=utf-8"),
    embedded!("keys.js", "text/javascript; charset=utf-8"),
    embedded!("automations.js", "text/javascript; charset=utf-8"),
    embedded!("sites.js", "text/javascript; charset=utf-8"),
    embedded!("page.css", "text/css; charset=utf-8"),
    embedded!("plain.css", "text/css; charset=utf-8"),
    embedded!("roundel.svg", "image/svg+xml"),
    embedded!("backup-sh.json", "application/json"),
    embedded!("backup-ps1.json", "application/json"),
];

impl Embedded {
    /// Returns the decompressed contents.
    pub(super) fn text(&self) -> String {
        read_to_string(GzDecoder::new(self.gzipped)).expect("the build script compresses text")
    }
}
