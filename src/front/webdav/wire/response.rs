//! The documents of responses. They are compact, because Windows limits a listing to 1 MB.

use std::fmt::Write;

/// The start of a multistatus document.
pub const MULTISTATUS_START: &str =
    "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<D:multistatus xmlns:D=\"DAV:\">";
/// Its end.
pub const MULTISTATUS_END: &str = "</D:multistatus>\n";
/// The content of the property `supportedlock`.
pub const SUPPORTED_LOCKS: &str = "<D:lockentry><D:lockscope><D:exclusive/></D:lockscope>\
    <D:locktype><D:write/></D:locktype></D:lockentry><D:lockentry><D:lockscope><D:shared/>\
    </D:lockscope><D:locktype><D:write/></D:locktype></D:lockentry>";

/// A lock as clients see it. Its texts are valid XML.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveLock<'a> {
    /// The URI that identifies it.
    pub token: &'a str,
    /// The path of the locked resource.
    pub href: &'a str,
    /// The element `owner`, or nothing.
    pub owner: &'a str,
    /// Other shared locks may exist beside it.
    pub is_shared: bool,
    /// The lock also covers everything in the folder (`Depth: infinity`).
    pub is_deep: bool,
    /// The seconds for which it was granted.
    pub timeout_s: u32,
}

impl ActiveLock<'_> {
    /// Encodes the element `activelock`.
    pub fn encode(&self) -> String {
        let scope = if self.is_shared {
            "shared"
        } else {
            "exclusive"
        };
        let depth = if self.is_deep { "infinity" } else { "0" };
        format!(
            "<D:activelock><D:locktype><D:write/></D:locktype><D:lockscope><D:{scope}/>\
             </D:lockscope><D:depth>{depth}</D:depth>{}<D:timeout>Second-{}</D:timeout>\
             <D:locktoken><D:href>{}</D:href></D:locktoken><D:lockroot><D:href>{}</D:href>\
             </D:lockroot></D:activelock>",
            self.owner, self.timeout_s, self.token, self.href
        )
    }

    /// Encodes the response to a LOCK.
    pub fn document(&self) -> String {
        format!(
            "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<D:prop xmlns:D=\"DAV:\">{}</D:prop>\n",
            own("lockdiscovery", &self.encode())
        )
    }
}

/// Encodes an element of WebDAV's namespace, whose content is XML.
pub fn own(name: &str, content: &str) -> String {
    match content {
        "" => format!("<D:{name}/>"),
        _ => format!("<D:{name}>{content}</D:{name}>"),
    }
}

fn status(code: u16) -> String {
    let phrase = match code {
        200 => "OK",
        403 => "Forbidden",
        404 => "Not Found",
        424 => "Failed Dependency",
        507 => "Insufficient Storage",
        _ => "Failed",
    };
    format!("<D:status>HTTP/1.1 {code} {phrase}</D:status>")
}

/// Appends the response for a resource. Each group has a status, and its properties as XML.
pub fn push_properties(out: &mut String, href: &str, groups: &[(u16, &str)]) {
    let _ = write!(out, "<D:response><D:href>{href}</D:href>");
    let is_empty = groups.iter().all(|(_, properties)| properties.is_empty());
    for (at, (code, properties)) in groups.iter().enumerate() {
        if !properties.is_empty() || (is_empty && at == 0) {
            out.push_str(&own(
                "propstat",
                &(own("prop", properties) + &status(*code)),
            ));
        }
    }
    out.push_str("</D:response>");
}

/// Appends the response for a resource on which a method has failed.
pub fn push_failure(out: &mut String, href: &str, code: u16) {
    out.push_str(&own("response", &(own("href", href) + &status(code))));
}
