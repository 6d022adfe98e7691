//! The content types and header fields without which televisions do not play or seek.

use super::error::FileError;
use super::media_type::type_of_extension;
use crate::stream::Headers;

/// Returns the DLNA features of a file, for `protocolInfo` and `contentFeatures.dlna.org`. It can
/// be read by byte ranges and is not transcoded. The flags name its transfer mode, and add
/// background transfers, pausing and DLNA 1.5.
pub fn features(content_type: &str) -> String {
    let flags = if is_streamed(content_type) {
        "0170"
    } else {
        "00F0"
    };
    format!("DLNA.ORG_OP=01;DLNA.ORG_CI=0;DLNA.ORG_FLAGS={flags:0<32}")
}

/// Returns the name under which televisions know a content type.
pub fn player_type(content_type: &str) -> &str {
    match content_type {
        "video/mp2t" => "video/mpeg",
        other => other,
    }
}

/// Adapts the response to a player. That expects the type that the media server has listed,
/// whatever is stored.
///
/// # Errors
/// [`FileError::TimeSeek`], after which players seek by bytes.
pub(super) fn adapt(request: &Headers, key: &str, response: &mut Headers) -> Result<(), FileError> {
    let agent = request.get("user-agent").unwrap_or_default();
    if !agent.contains("DLNADOC") && !request.iter().any(|(name, _)| name.ends_with(".dlna.org")) {
        return Ok(());
    }
    let is_start = |it: &str| {
        it.trim_start_matches("npt=")
            .trim_start_matches(['0', ':', '.'])
            == "-"
    };
    let seeks = request
        .get("timeseekrange.dlna.org")
        .is_some_and(|it| !is_start(it))
        || request
            .get("playspeed.dlna.org")
            .is_some_and(|it| it != "speed=1");
    if seeks && request.get("range").is_none() {
        return Err(FileError::TimeSeek);
    }
    match type_of_extension(key) {
        Some("video/x-matroska") if agent.contains("SEC_HHP") => {
            response.set("content-type", "video/x-mkv")
        }
        Some(listed) => response.set("content-type", player_type(listed)),
        None => {}
    }
    let content_type = response.get("content-type").unwrap_or_default();
    let mode = match request.get("transfermode.dlna.org") {
        Some(mode @ ("Streaming" | "Interactive" | "Background")) => mode,
        _ if is_streamed(content_type) => "Streaming",
        _ => "Interactive",
    };
    response.set("contentFeatures.dlna.org", features(content_type));
    response.set("transferMode.dlna.org", mode);
    Ok(())
}

fn is_streamed(content_type: &str) -> bool {
    content_type.starts_with("video/") || content_type.starts_with("audio/")
}
