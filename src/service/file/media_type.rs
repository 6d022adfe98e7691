//! The content type of a file.

/// Types that the tables of desktops give `.ts` and `.mts`, and that clients store for a video.
const MISTAKEN_TYPES: [&str; 4] = [
    "text/vnd.trolltech.linguist",
    "text/vnd.qt.linguist",
    "text/texmacs",
    "model/vnd.mts",
];
/// The content type of unknown data.
const OCTET_STREAM: &str = "application/octet-stream";
/// Content types, each followed by its extensions.
const TYPES: &str = "video/mp4 mp4 m4v,video/x-matroska mkv,video/webm webm,video/x-msvideo avi,\
    video/quicktime mov,video/mpeg mpg mpeg vob,video/mp2t ts m2ts mts,video/x-ms-wmv wmv,\
    video/x-flv flv,video/3gpp 3gp,video/ogg ogv,audio/mpeg mp3,audio/mp4 m4a m4b,audio/aac aac,\
    audio/flac flac,audio/ogg ogg oga opus,audio/wav wav,audio/x-ms-wma wma,audio/aiff aif aiff,\
    audio/x-matroska mka,image/jpeg jpg jpeg,image/png png,image/gif gif,image/webp webp,\
    image/bmp bmp,image/tiff tif tiff,image/heic heic,image/avif avif,image/svg+xml svg,\
    text/plain txt log md srt,text/html html htm,text/css css,text/csv csv,text/vtt vtt,\
    application/json json,application/pdf pdf,application/zip zip";

/// Returns the content type of a file. It follows from the extension unless a specific type is
/// stored, because most S3 clients store `application/octet-stream`.
pub fn content_type<'a>(key: &str, stored: Option<&'a str>) -> &'a str {
    match stored {
        None | Some("" | OCTET_STREAM | "binary/octet-stream") => {
            type_of_extension(key).or(stored).unwrap_or(OCTET_STREAM)
        }
        Some(stored) if MISTAKEN_TYPES.iter().any(|it| stored.starts_with(it)) => {
            type_of_extension(key).unwrap_or(stored)
        }
        Some(stored) => stored,
    }
}

/// Returns the content type that the extension of a key stands for, if it is known.
pub fn type_of_extension(key: &str) -> Option<&'static str> {
    let (_, extension) = key.rsplit_once('.')?;
    TYPES.split(',').find_map(|entry| {
        let (content_type, extensions) = entry.split_once(' ')?;
        let mut extensions = extensions.split(' ');
        let is_match = extensions.any(|known| known.eq_ignore_ascii_case(extension));
        is_match.then_some(content_type)
    })
}

/// Returns the content types that [`type_of_extension`] knows.
pub fn known_types() -> impl Iterator<Item = &'static str> {
    TYPES.split(',').filter_map(|entry| entry.split(' ').next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extension_decides_only_without_a_specific_type() {
        assert_eq!(content_type("a/Film.MKV", None), "video/x-matroska");
        assert_eq!(content_type("a.jpeg", Some(OCTET_STREAM)), "image/jpeg");
        assert_eq!(content_type("a.jpeg", Some("text/x")), "text/x");
        assert_eq!(content_type("a.mp4/b", None), OCTET_STREAM);
        assert_eq!(content_type("a.", None), OCTET_STREAM);
    }
}
