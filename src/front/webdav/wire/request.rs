//! The documents of PROPFIND, PROPPATCH and LOCK, and the properties that a client has stored.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use roundel_wire::xml::{Element, attribute_bytes};

use super::{DAV, Malformed, malformed};

/// The bytes of a resource's stored properties, and of the names that a request lists.
pub const PROPERTIES_BYTES_MAX: usize = 4 * 1_024;
/// The bytes of the description of a lock's owner.
const OWNER_BYTES_MAX: usize = 512;

/// The properties that a PROPFIND asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Find {
    /// All, with their values.
    All,
    /// The names of all.
    Names,
    /// These. The elements are empty and distinct.
    Listed(Vec<Element>),
}

/// The request for a new lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockInfo {
    /// Other shared locks may exist beside it.
    pub is_shared: bool,
    /// The element `owner` as XML, or nothing.
    pub owner: String,
}

fn root(body: &[u8], name: &str) -> Result<Element, Malformed> {
    match Element::parse_verbatim(body) {
        Ok(root) if root.namespace == DAV && root.name == name => Ok(root),
        Ok(_) => malformed(format!("the body is another document; send DAV:{name}")),
        Err(error) => malformed(format!("{error}; send a valid DAV:{name}")),
    }
}

/// Returns an empty element with the same name.
pub fn name_of(property: &Element) -> Element {
    Element::new(&property.namespace, &property.name)
}

/// Returns whether two elements have the same name.
pub fn is_same(one: &Element, other: &Element) -> bool {
    (&one.namespace, &one.name) == (&other.namespace, &other.name)
}

/// Encodes an element for a place without a default namespace.
pub fn fragment(element: &Element) -> String {
    let mut text = String::new();
    element.write(&mut text, "", 0);
    text.pop();
    text
}

/// A response repeats the names for each resource, so they are bounded.
fn check_names<'a>(properties: impl Iterator<Item = &'a Element>) -> Result<(), Malformed> {
    let mut sums = properties.scan(0, |sum, property| {
        *sum += attribute_bytes(&property.namespace) + property.name.len() + 8;
        Some(*sum)
    });
    match sums.any(|sum| sum > PROPERTIES_BYTES_MAX) {
        true => malformed("the names of the properties exceed 4 KiB; ask for fewer at once"),
        false => Ok(()),
    }
}

/// Parses the body of a PROPFIND, which may be empty.
///
/// # Errors
/// [`Malformed`].
pub fn find(body: &[u8]) -> Result<Find, Malformed> {
    if body.trim_ascii().is_empty() {
        return Ok(Find::All);
    }
    let root = root(body, "propfind")?;
    match ["prop", "propname", "allprop"].map(|name| root.child(name)) {
        [Some(listed), None, None] => {
            check_names(listed.children.iter())?;
            // A repeated name would repeat its value for each resource.
            let mut seen = BTreeSet::new();
            let names = (listed.children.iter())
                .filter(|property| seen.insert((&property.namespace, &property.name)));
            Ok(Find::Listed(names.map(name_of).collect()))
        }
        [None, Some(_), None] => Ok(Find::Names),
        [None, None, Some(_)] => Ok(Find::All),
        _ => malformed("a propfind needs one of prop, propname and allprop; send exactly one"),
    }
}

/// Parses the body of a PROPPATCH. Returns each property in order, with whether it is set.
///
/// # Errors
/// [`Malformed`].
pub fn patch(body: &[u8]) -> Result<Vec<(Element, bool)>, Malformed> {
    let mut changes = Vec::new();
    for step in root(body, "propertyupdate")?.children {
        if step.namespace == DAV && matches!(step.name.as_str(), "set" | "remove") {
            let properties = step
                .child("prop")
                .into_iter()
                .flat_map(|prop| &prop.children);
            changes.extend(properties.map(|property| (property.clone(), step.name == "set")));
        }
    }
    check_names(changes.iter().map(|(property, _)| property))?;
    match changes.is_empty() {
        true => malformed("the propertyupdate names no property; add set or remove"),
        false => Ok(changes),
    }
}

/// Parses the body of a LOCK.
///
/// # Errors
/// [`Malformed`].
pub fn lock(body: &[u8]) -> Result<LockInfo, Malformed> {
    let root = root(body, "lockinfo")?;
    let owner = root.child("owner").map(fragment).unwrap_or_default();
    match root.child("lockscope") {
        Some(scope) if owner.len() <= OWNER_BYTES_MAX => Ok(LockInfo {
            is_shared: scope.child("shared").is_some(),
            owner,
        }),
        _ => malformed("a lockinfo needs a lockscope, and an owner of at most 512 bytes; fix that"),
    }
}

/// Encodes properties as the value of a header field. Returns `None` if they are too large.
pub fn encode_stored(properties: Vec<Element>) -> Option<String> {
    let text = fragment(&Element {
        children: properties,
        ..Element::new("", "p")
    });
    (text.len() <= PROPERTIES_BYTES_MAX).then(|| STANDARD.encode(text))
}

/// Decodes such a value. Any S3 client can write the field, so an invalid one has no properties.
pub fn decode_stored(value: &str) -> Vec<Element> {
    let text = STANDARD
        .decode(value)
        .ok()
        .filter(|bytes| bytes.len() <= PROPERTIES_BYTES_MAX);
    let root = text.and_then(|bytes| Element::parse_verbatim(&bytes).ok());
    let properties = root.map(|it| it.children).unwrap_or_default();
    // A prefix lets a short document stand for a long one.
    let mut bytes = 0;
    let fits = |property: &Element| {
        bytes += fragment(property).len();
        bytes <= PROPERTIES_BYTES_MAX
    };
    properties.into_iter().take_while(fits).collect()
}
