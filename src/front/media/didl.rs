//! Object ids, and the DIDL-Lite documents that describe folders and media files.
//!
//! An id is the object's path in base64url, so it needs no table and is the same on every board.
//! Source: ContentDirectory:1 §2.4 and appendix A.

use std::fmt::Write;
use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use roundel_base::mtime;
use roundel_base::object::{BucketName, Object, ObjectName};
use roundel_proto::object::Listing;
use roundel_service::file::dlna::{features, player_type};
use roundel_service::file::media_type::{known_types, type_of_extension};
use roundel_service::file::object_url;
use roundel_wire::xml::push_text;

/// A document takes no further entry once it has this size. Only very long names reach it.
const DOCUMENT_BYTES_MAX: usize = 256 * 1_024;
/// The childCount of a folder that was not listed. Samsung televisions hide a folder whose count is
/// missing or zero, and the true count would take a listing of every subfolder.
const CHILD_COUNT_UNKNOWN: usize = 1;
const START: &str = "<DIDL-Lite xmlns=\"urn:schemas-upnp-org:metadata-1-0/DIDL-Lite/\" \
    xmlns:dc=\"http://purl.org/dc/elements/1.1/\" \
    xmlns:upnp=\"urn:schemas-upnp-org:metadata-1-0/upnp/\">";

/// The path of an object: empty for the root, `BUCKET/PREFIX` with a final slash for a folder, and
/// `BUCKET/KEY` for a media file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Path(String);

impl Path {
    /// Parses an ObjectID. Some televisions send an empty one for the root.
    pub(super) fn from_id(id: &str) -> Option<Self> {
        if matches!(id, "" | "0") {
            return Some(Path::default());
        }
        let path = Path(String::from_utf8(URL_SAFE_NO_PAD.decode(id).ok()?).ok()?);
        let (bucket, key) = path.split()?;
        let is_valid = key.is_empty()
            || ObjectName::new(bucket, key).is_ok() && (key.ends_with('/') || is_media(key));
        is_valid.then_some(path)
    }

    /// Returns the bucket and the rest of the path, or `None` for the root.
    pub(super) fn split(&self) -> Option<(BucketName, &str)> {
        let (bucket, rest) = self.0.split_once('/')?;
        Some((BucketName::new(bucket).ok()?, rest))
    }

    /// Returns the name of the file, or `None` for a folder.
    pub(super) fn file_name(&self) -> Option<ObjectName> {
        ObjectName::parse(&self.0)
            .ok()
            .filter(|_| !self.0.ends_with('/'))
    }

    fn id(&self) -> String {
        match self.0.is_empty() {
            true => "0".to_owned(),
            false => URL_SAFE_NO_PAD.encode(&self.0),
        }
    }

    /// Returns the parent's id and the title.
    fn parent_and_title(&self) -> (String, &str) {
        if self.0.is_empty() {
            return ("-1".to_owned(), "roundel");
        }
        let path = self.0.strip_suffix('/').unwrap_or(&self.0);
        let (parent, title) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
        // `a//b` has a folder without a name, and players drop an entry without a title.
        let title = if title.trim().is_empty() {
            "(no name)"
        } else {
            title
        };
        (Path(parent.to_owned()).id(), title)
    }
}

/// A subfolder or a media file in a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The name within the folder. That of a subfolder ends with a slash.
    pub(super) name: String,
    size: u64,
    time_ms: i64,
}

impl Entry {
    pub(super) fn file(key: &str, object: Object) -> Self {
        Entry {
            name: key.to_owned(),
            size: object.size(),
            time_ms: object.modified_ms(),
        }
    }

    pub(super) fn folder(name: String) -> Self {
        Entry {
            name,
            size: 0,
            time_ms: 0,
        }
    }

    /// Returns the subfolders and media files in a listing of `prefix`, in the order of their keys.
    pub(super) fn of_listing(listing: Listing<Entry>, prefix: &str) -> Vec<Entry> {
        let name = |key: &str| key.strip_prefix(prefix).unwrap_or_default().to_owned();
        let mut folders = listing.folders.iter().peekable();
        let mut entries = Vec::new();
        for file in listing.entries.iter().filter(|entry| is_media(&entry.name)) {
            while let Some(folder) = folders.next_if(|folder| **folder < file.name) {
                entries.push(Entry::folder(name(folder)));
            }
            entries.push(Entry {
                name: name(&file.name),
                size: file.size,
                time_ms: file.time_ms,
            });
        }
        entries.extend(folders.map(|it| Entry::folder(name(it))));
        entries
    }
}

/// A DIDL-Lite document that is being written.
pub(super) struct Document {
    text: String,
    objects: usize,
    /// The address in the URLs of files.
    address: SocketAddr,
}

impl Document {
    /// Starts a document for a request that arrived at `local`.
    pub(super) fn new(local: SocketAddr) -> Self {
        Document {
            text: START.to_owned(),
            objects: 0,
            address: SocketAddr::new(local.ip().to_canonical(), local.port()),
        }
    }

    /// Returns the number of objects in the document.
    pub(super) fn len(&self) -> usize {
        self.objects
    }

    /// Adds entries of the folder `parent`, until the document is full.
    pub(super) fn push_children(&mut self, parent: &Path, entries: &[Entry]) {
        for entry in entries {
            if self.text.len() >= DOCUMENT_BYTES_MAX {
                return;
            }
            let path = Path(format!("{}{}", parent.0, entry.name));
            match entry.name.ends_with('/') {
                true => self.push_folder(&path, CHILD_COUNT_UNKNOWN),
                false => self.push_file(&path, entry.size, entry.time_ms),
            }
        }
    }

    pub(super) fn push_folder(&mut self, path: &Path, children: usize) {
        let attributes = format!(" searchable=\"0\" childCount=\"{children}\"");
        self.open("container", path, &attributes);
        self.text.push_str(
            "<upnp:class>object.container.storageFolder</upnp:class>\
             <upnp:storageUsed>-1</upnp:storageUsed></container>",
        );
    }

    /// Adds a file, unless it is not video, audio or an image.
    pub(super) fn push_file(&mut self, path: &Path, size: u64, time_ms: i64) {
        let (Some(name), Some((content_type, class))) = (path.file_name(), kind_of(&path.0)) else {
            return;
        };
        let features = features(content_type);
        let date = mtime::show(time_ms).replace(' ', "T");
        self.open("item", path, "");
        write!(
            self.text,
            "<upnp:class>object.item.{class}</upnp:class><dc:date>{date}</dc:date>\
             <res protocolInfo=\"http-get:*:{content_type}:{features}\" size=\"{size}\">\
             http://{}{}</res></item>",
            self.address,
            object_url(&name)
        )
        .expect("writing to a String cannot fail");
    }

    pub(super) fn finish(self) -> String {
        self.text + "</DIDL-Lite>"
    }

    fn open(&mut self, element: &str, path: &Path, attributes: &str) {
        let (id, (parent, title)) = (path.id(), path.parent_and_title());
        write!(
            self.text,
            "<{element} id=\"{id}\" parentID=\"{parent}\" restricted=\"1\"{attributes}><dc:title>"
        )
        .expect("writing to a String cannot fail");
        for c in title.chars() {
            if c.is_control() || push_text(&mut self.text, c.encode_utf8(&mut [0; 4])).is_err() {
                self.text.push(char::REPLACEMENT_CHARACTER);
            }
        }
        self.text.push_str("</dc:title>");
        self.objects += 1;
    }
}

/// Returns the state variable SourceProtocolInfo: the formats that the server lists.
pub(super) fn source_protocols() -> String {
    let types = known_types().filter(|content_type| class_of(content_type).is_some());
    let protocols: Vec<_> = types
        .map(|content_type| format!("http-get:*:{content_type}:*"))
        .collect();
    protocols.join(",")
}

fn is_media(key: &str) -> bool {
    kind_of(key).is_some()
}

/// Returns the content type and the UPnP class of a media file.
fn kind_of(key: &str) -> Option<(&'static str, &'static str)> {
    // macOS keeps the attributes of `NAME` in `._NAME`.
    let name = key
        .rsplit('/')
        .next()
        .filter(|name| !name.starts_with("._"))?;
    let content_type = player_type(type_of_extension(name)?);
    Some((content_type, class_of(content_type)?))
}

fn class_of(content_type: &str) -> Option<&'static str> {
    let (top_level, _) = content_type.split_once('/')?;
    match top_level {
        "video" => Some("videoItem"),
        "audio" => Some("audioItem.musicTrack"),
        "image" => Some("imageItem.photo"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use roundel_wire::xml::Element;

    use super::*;

    fn path(text: &str) -> Path {
        Path(text.to_owned())
    }

    fn document() -> Document {
        Document::new("[::ffff:192.0.2.1]:38400".parse().unwrap())
    }

    fn parse(document: Document) -> Vec<Element> {
        let root = Element::parse_verbatim(document.finish().as_bytes());
        root.unwrap().children
    }

    fn text<'a>(object: &'a Element, name: &str) -> &'a str {
        let found = object.children.iter().find(|it| it.name == name);
        &found.unwrap().text
    }

    #[test]
    fn ids_round_trip_and_only_name_folders_and_media() {
        for text in ["", "films/", "films//", "films/a//b/", "films/Ünï <&>.MP4"] {
            assert_eq!(Path::from_id(&path(text).id()), Some(path(text)));
        }
        assert_eq!(Path::from_id(""), Some(Path::default()));
        let long = format!("films/{}/", "a".repeat(1_024));
        for text in ["films", "/", "No/", "films/notes.txt", "films/\0/", &long] {
            assert_eq!(Path::from_id(&path(text).id()), None, "{text}");
        }
        for id in ["-1", "1", "64$0", "_w"] {
            assert_eq!(Path::from_id(id), None, "{id}");
        }
    }

    #[test]
    fn folders_name_their_parent_and_always_have_a_title() {
        for (folder, parent, title) in [
            ("", "-1".to_owned(), "roundel"),
            ("films/", "0".to_owned(), "films"),
            ("films/a//", path("films/a/").id(), "(no name)"),
            ("films/a//b/", path("films/a//").id(), "b"),
            ("films/<&>\"]]>/", path("films/").id(), "<&>\"]]>"),
            (
                "films/\u{1b}\u{ffff}/",
                path("films/").id(),
                "\u{fffd}\u{fffd}",
            ),
        ] {
            let mut document = document();
            document.push_folder(&path(folder), 7);
            let object = parse(document).remove(0);
            assert_eq!(object.attribute_text("parentID"), Some(parent.as_str()));
            assert_eq!(object.attribute_text("childCount"), Some("7"));
            assert_eq!(text(&object, "title"), title);
        }
    }

    #[test]
    fn files_have_a_size_a_class_and_a_url_that_players_leave_unchanged() {
        for (key, class, url) in [
            ("a+b (1).mp4", "videoItem", "a%2Bb%20%281%29.mp4"),
            ("a//Ü.mp3", "audioItem.musicTrack", "a//%C3%9C.mp3"),
            ("../&?.JPG", "imageItem.photo", "..%2F%26%3F.JPG"),
        ] {
            let mut document = document();
            document.push_file(&path(&format!("films/{key}")), 5 << 30, 951_782_400_000);
            let object = parse(document).remove(0);
            assert_eq!(text(&object, "class"), format!("object.item.{class}"));
            assert_eq!(text(&object, "date"), "2000-02-29T00:00:00");
            let res = object.child("res").unwrap();
            assert_eq!(
                res.text,
                format!("http://192.0.2.1:38400/files/films/{url}")
            );
            assert_eq!(res.attribute_text("size"), Some("5368709120"));
            assert!(
                res.attribute_text("protocolInfo")
                    .unwrap()
                    .contains(":DLNA.ORG_OP=01")
            );
        }
    }

    #[test]
    fn listing_merges_folders_with_media_files_and_drops_the_rest() {
        let file = |key: &str| Entry {
            name: format!("d.mp4/{key}"),
            size: 0,
            time_ms: 0,
        };
        let listing = Listing {
            entries: ["", "._b.mkv", "b.mkv", "c.txt", "d.png", "mp4"]
                .map(file)
                .to_vec(),
            folders: ["/", "c/", "z/"].map(|it| format!("d.mp4/{it}")).to_vec(),
            next: None,
        };
        let entries = Entry::of_listing(listing, "d.mp4/");
        let names: Vec<_> = entries.iter().map(|it| it.name.as_str()).collect();
        assert_eq!(names, ["/", "b.mkv", "c/", "d.png", "z/"]);
    }

    #[test]
    fn long_names_shorten_the_page() {
        let entries = vec![Entry::folder("&".repeat(1_000) + "/"); 200];
        let mut document = document();
        document.push_children(&path("films/"), &entries);
        assert!((1..200).contains(&document.len()));
        assert!(document.finish().len() < DOCUMENT_BYTES_MAX + 16 * 1_024);
    }
}
