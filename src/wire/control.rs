//! The control point side of UPnP: lists a device's services, encodes action calls and parses their
//! responses.
//!
//! Parsing is lenient, because devices in homes vary in their prefixes, white space and order of
//! arguments. Source: UDA 2.0 §2.3, §3.2.

use std::collections::BTreeMap;

use super::xml::{Element, XmlError, push_text};

/// Deepest nesting of embedded devices that is searched for services.
const DEPTH_MAX: usize = 8;

/// A service that a device offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offered {
    /// The `serviceType` URN.
    pub service_type: String,
    /// The `serviceId`, or empty if the description has none.
    pub service_id: String,
    /// The `controlURL` as the device wrote it, so it may be relative.
    pub control_url: String,
}

impl Offered {
    /// Whether `name` is the service's type, its id, or the short name in either (in any letter
    /// case).
    pub fn is(&self, name: &str) -> bool {
        let word = |text: &str, from_end: usize| {
            let word = text.rsplit(':').nth(from_end);
            word.is_some_and(|word| word.eq_ignore_ascii_case(name))
        };
        self.service_type == name
            || self.service_id == name
            || word(&self.service_type, 1)
            || word(&self.service_id, 0)
    }
}

/// Finds a child by its local name only, because devices mix up namespaces.
fn find_child<'e>(element: &'e Element, name: &str) -> Option<&'e Element> {
    element.children.iter().find(|child| child.name == name)
}

fn find_child_text<'e>(element: &'e Element, name: &str) -> Option<&'e str> {
    find_child(element, name).map(|child| child.text.trim())
}

/// Returns the services of a device description, including those of embedded devices.
///
/// # Errors
/// [`XmlError`] if the description is not valid XML.
pub fn services(description: &[u8]) -> Result<Vec<Offered>, XmlError> {
    let root = Element::parse(description)?;
    let mut services = Vec::new();
    let mut devices: Vec<_> = find_child(&root, "device")
        .into_iter()
        .map(|it| (it, 0))
        .collect();
    while let Some((device, depth)) = devices.pop() {
        let list = find_child(device, "serviceList").into_iter();
        for service in list.flat_map(|list| &list.children) {
            let text = |name| find_child_text(service, name).map(str::to_owned);
            if let (Some(service_type), Some(control_url)) =
                (text("serviceType"), text("controlURL"))
            {
                services.push(Offered {
                    service_type,
                    service_id: text("serviceId").unwrap_or_default(),
                    control_url,
                });
            }
        }
        let inner = find_child(device, "deviceList").into_iter();
        let inner = inner.flat_map(|list| &list.children);
        devices.extend(
            inner
                .filter(|_| depth < DEPTH_MAX)
                .map(|it| (it, depth + 1)),
        );
    }
    Ok(services)
}

/// Reads the `URLBase` of a description, against which its relative URLs are resolved (UDA 1.0
/// §2.1).
pub fn url_base(description: &[u8]) -> Option<String> {
    let root = Element::parse(description).ok()?;
    let base = find_child_text(&root, "URLBase").filter(|base| !base.is_empty());
    base.map(str::to_owned)
}

/// Encodes the SOAP body of an action call. Returns `None` if a name or a value has a character
/// that is not allowed in its place in XML.
pub fn call(service_type: &str, action: &str, arguments: &[(String, String)]) -> Option<String> {
    let is_name = |name: &str| {
        let fits = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
        name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') && name.chars().all(fits)
    };
    // The service type is written into an attribute without escaping.
    let is_type = |text: &str| {
        text.bytes()
            .all(|b| b.is_ascii_graphic() && !b"\"<>&".contains(&b))
    };
    let are_names = arguments.iter().all(|(name, _)| is_name(name));
    if !is_name(action) || !are_names || !is_type(service_type) {
        return None;
    }
    let mut out = String::from(
        "<?xml version=\"1.0\"?>\n<s:Envelope \
         xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\" \
         s:encodingStyle=\"http://schemas.xmlsoap.org/soap/encoding/\"><s:Body><u:",
    );
    out.push_str(action);
    out.push_str(" xmlns:u=\"");
    out.push_str(service_type);
    out.push_str("\">");
    for (name, value) in arguments {
        out.push_str(&format!("<{name}>"));
        push_text(&mut out, value).ok()?;
        out.push_str(&format!("</{name}>"));
    }
    out.push_str(&format!("</u:{action}></s:Body></s:Envelope>\n"));
    Some(out)
}

/// A device's response to an action call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Success, with the out-arguments by name.
    Done(BTreeMap<String, String>),
    /// A fault: the UPnP error code, if there is one, and the error description.
    Refused(Option<u16>, String),
}

/// Parses the response to an action call.
///
/// # Errors
/// [`XmlError`] if the body is not valid XML.
pub fn answer(body: &[u8]) -> Result<Answer, XmlError> {
    let root = Element::parse(body)?;
    let first = find_child(&root, "Body").and_then(|body| body.children.first());
    let Some(first) = first else {
        return Ok(Answer::Refused(None, "the response was empty".into()));
    };
    if first.name != "Fault" {
        let arguments = first.children.iter();
        let arguments = arguments.map(|it| (it.name.clone(), it.text.clone()));
        return Ok(Answer::Done(arguments.collect()));
    }
    let error = find_child(first, "detail").and_then(|detail| detail.children.first());
    let text = |name| error.and_then(|error| find_child_text(error, name));
    let code = text("errorCode").and_then(|code| code.parse().ok());
    let description = text("errorDescription").or(find_child_text(first, "faultstring"));
    Ok(Answer::Refused(
        code,
        description.unwrap_or_default().to_owned(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soap;

    #[test]
    fn call_and_response_round_trip() {
        let kind = "urn:schemas-upnp-org:service:SwitchPower:1";
        let arguments = [("newTargetValue".to_owned(), "<1>".to_owned())];
        let body = call(kind, "SetTarget", &arguments).unwrap();
        let named = format!("\"{kind}#SetTarget\"");
        let read = soap::Call::parse(Some(&named), body.as_bytes()).unwrap();
        assert_eq!(read.arguments, arguments);
        let answered = read.answer(&[("Result", "on & off".to_owned())]).unwrap();
        let done = BTreeMap::from([("Result".to_owned(), "on & off".to_owned())]);
        assert_eq!(answer(answered.as_bytes()).unwrap(), Answer::Done(done));
        let refused = Answer::Refused(Some(402), "no such lamp".into());
        let fault = soap::fault(402, "no such lamp");
        assert_eq!(answer(fault.as_bytes()).unwrap(), refused);
    }

    #[test]
    fn names_that_would_inject_xml_are_refused() {
        assert_eq!(call("urn:x", "Set><Other", &[]), None);
        assert_eq!(call("urn:x", "Set", &[("a b".into(), "1".into())]), None);
        assert_eq!(call("\"><x", "Set", &[]), None);
    }

    #[test]
    fn services_are_found_by_short_name() {
        let text = "<root><device><deviceList><device><serviceList><service>\
            <serviceType>urn:schemas-upnp-org:service:Dimming:1</serviceType>\
            <serviceId>urn:upnp-org:serviceId:Dimming.0001</serviceId>\
            <controlURL>/c</controlURL></service></serviceList></device></deviceList></device>\
            </root>";
        let found = services(text.as_bytes()).unwrap();
        assert!(found[0].is("dimming") && found[0].is("Dimming.0001") && !found[0].is("1"));
    }
}
