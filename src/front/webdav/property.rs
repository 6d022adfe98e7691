//! The properties of a resource: those that follow from its record, and those that clients store.

use roundel_base::mtime;
use roundel_base::object::{Object, Usage};
use roundel_proto::object::folder::{Lock, Resource};
use roundel_service::file::media_type::content_type;
use roundel_wire::conditional::format_date;
use roundel_wire::xml::push_text;

use super::lock::describe;
use crate::wire::DAV;
use crate::wire::header::Place;
use crate::wire::request::{Find, decode_stored, fragment, is_same, name_of};
use crate::wire::response::{SUPPORTED_LOCKS, own, push_properties};

/// The field of a record with the properties that clients have stored.
pub(super) const STORED: &str = "x-amz-meta-dav";
/// The properties that the board computes. Those for locks are listed only for the resource that a
/// request names, and those for space only on request.
pub(super) const COMPUTED: [&str; 10] = [
    "resourcetype",
    "getlastmodified",
    "creationdate",
    "getcontentlength",
    "getcontenttype",
    "getetag",
    "supportedlock",
    "lockdiscovery",
    "quota-available-bytes",
    "quota-used-bytes",
];

/// Everything that the responses of one PROPFIND share.
pub(super) struct Query {
    pub(super) find: Find,
    pub(super) locks: Vec<Lock>,
    pub(super) usage: Option<Usage>,
    /// The date of a folder without a marker, in milliseconds since 1970.
    pub(super) folder_ms: u64,
}

impl Query {
    /// Returns whether the request names one of these properties.
    pub(super) fn lists(find: &Find, names: &[&str]) -> bool {
        matches!(find, Find::Listed(all)
            if all.iter().any(|property| names.contains(&property.name.as_str())))
    }

    /// Appends the response for a resource. `is_target` says that the request names it.
    pub(super) fn push(
        &self,
        out: &mut String,
        place: &Place,
        resource: &Resource,
        is_target: bool,
    ) {
        let stored = resource.object().and_then(|object| object.header(STORED));
        let mut stored = stored.map(decode_stored).unwrap_or_default();
        stored.retain(|property| {
            property.namespace != DAV || !COMPUTED.contains(&property.name.as_str())
        });
        let compute = |name: &str| self.compute(name, place, resource);
        let (mut found, mut missing) = (String::new(), String::new());
        if let Find::Listed(names) = &self.find {
            for name in names {
                let computed = (name.namespace == DAV)
                    .then(|| compute(&name.name))
                    .flatten();
                let value = computed.map(|value| own(&name.name, &value));
                match value.or_else(|| {
                    stored
                        .iter()
                        .find(|property| is_same(property, name))
                        .map(fragment)
                }) {
                    Some(value) => found += &value,
                    None => missing += &fragment(name),
                }
            }
        } else {
            let has_values = self.find == Find::All;
            for name in &COMPUTED[..if is_target { 8 } else { 6 }] {
                found.extend(
                    compute(name).map(|value| own(name, if has_values { &value } else { "" })),
                );
            }
            found.extend(stored.iter().map(|property| match has_values {
                true => fragment(property),
                false => fragment(&name_of(property)),
            }));
        }
        push_properties(
            out,
            &place.href(resource.is_folder()),
            &[(200, &found), (404, &missing)],
        );
    }

    /// Returns the content of a property of WebDAV's own, as XML.
    fn compute(&self, name: &str, place: &Place, resource: &Resource) -> Option<String> {
        let (object, usage) = (resource.object(), self.usage.as_ref());
        let time_ms = object.map_or(self.folder_ms as i64, Object::modified_ms);
        let file = object.filter(|_| !resource.is_folder());
        Some(match name {
            "resourcetype" if resource.is_folder() => own("collection", ""),
            "resourcetype" => String::new(),
            "getlastmodified" => format_date(time_ms),
            "creationdate" => mtime::show(time_ms).replace(' ', "T") + "Z",
            "getcontentlength" => file?.size().to_string(),
            "getetag" => format!("\"{}\"", file?.etag()),
            "getcontenttype" => {
                let mut text = String::new();
                push_text(
                    &mut text,
                    content_type(&place.key, file?.header("content-type")),
                )
                .ok()?;
                text
            }
            "supportedlock" => SUPPORTED_LOCKS.to_owned(),
            "lockdiscovery" => {
                let all = self.locks.iter().filter(|lock| lock.covers(&place.key));
                // A lock on a folder would be repeated for each of its files.
                all.take(8)
                    .map(|lock| describe(lock, |active| active.encode()))
                    .collect()
            }
            "quota-available-bytes" if file.is_none() => usage?.writable_bytes.to_string(),
            "quota-used-bytes" if file.is_none() => usage?.bytes.to_string(),
            _ => return None,
        })
    }
}
