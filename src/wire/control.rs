//! UPnP from the other side: what a device offers, an action as it is called, and its answer.
//!
//! Devices in homes are less strict than this one: prefixes, white space and the order of
//! arguments are theirs. Source: UDA 2.0 §2.3, §3.2.

use std::collections::BTreeMap;

use super::xml::{Element, XmlError, push_text};

/// Devices in devices that are looked at.
const DEPTH_MAX: usize = 8;

/// A service that a device offers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offered {
    /// Its type.
    pub service_type: String,
    /// Its id.
    pub service_id: String,
    /// Where it takes actions, as the device wrote it.
    pub control_url: String,
}

impl Offered {
    /// People name a service by its type, its id, or the last word of either.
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

/// A child by its name alone: devices mix namespaces up.
fn inner<'e>(element: &'e Element, name: &str) -> Option<&'e Element> {
    element.children.iter().find(|child| child.name == name)
}

fn inner_text<'e>(element: &'e Element, name: &str) -> Option<&'e str> {
    inner(element, name).map(|child| child.text.trim())
}

/// Reads the services of a description, those of devices within it among them.
///
/// # Errors
/// [`XmlError`] when it is no document.
pub fn services(description: &[u8]) -> Result<Vec<Offered>, XmlError> {
    let root = Element::parse(description)?;
    let mut services = Vec::new();
    let mut devices: Vec<_> = inner(&root, "device")
        .into_iter()
        .map(|it| (it, 0))
        .collect();
    while let Some((device, depth)) = devices.pop() {
        let list = inner(device, "serviceList").into_iter();
        for service in list.flat_map(|list| &list.children) {
            let text = |name| inner_text(service, name).map(str::to_owned);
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
        let inner = inner(device, "deviceList").into_iter();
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
    let base = inner_text(&root, "URLBase").filter(|base| !base.is_empty());
    base.map(str::to_owned)
}

/// The body of a call. None: a name or a value has a character that XML cannot carry.
pub fn call(service_type: &str, action: &str, arguments: &[(String, String)]) -> Option<String> {
    let is_name = |name: &str| {
        let fits = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
        name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') && name.chars().all(fits)
    };
    // It stands in an attribute.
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

/// What a device has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Its out-arguments.
    Done(BTreeMap<String, String>),
    /// It refused: the code of UPnP, if it named one, and its words.
    Refused(Option<u16>, String),
}

/// Reads the answer to a call.
///
/// # Errors
/// [`XmlError`] when it is no document.
pub fn answer(body: &[u8]) -> Result<Answer, XmlError> {
    let root = Element::parse(body)?;
    let first = inner(&root, "Body").and_then(|body| body.children.first());
    let Some(first) = first else {
        return Ok(Answer::Refused(None, "it answered nothing".into()));
    };
    if first.name != "Fault" {
        let arguments = first.children.iter();
        let arguments = arguments.map(|it| (it.name.clone(), it.text.clone()));
        return Ok(Answer::Done(arguments.collect()));
    }
    let error = inner(first, "detail").and_then(|detail| detail.children.first());
    let text = |name| error.and_then(|error| inner_text(error, name));
    let code = text("errorCode").and_then(|code| code.parse().ok());
    let words = text("errorDescription").or(inner_text(first, "faultstring"));
    Ok(Answer::Refused(code, words.unwrap_or_default().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soap;

    #[test]
    fn what_is_called_is_what_a_device_reads() {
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
    fn names_that_would_break_out_are_refused() {
        assert_eq!(call("urn:x", "Set><Other", &[]), None);
        assert_eq!(call("urn:x", "Set", &[("a b".into(), "1".into())]), None);
        assert_eq!(call("\"><x", "Set", &[]), None);
    }

    #[test]
    fn services_are_found_by_the_words_that_people_use() {
        let text = "<root><device><deviceList><device><serviceList><service>\
            <serviceType>urn:schemas-upnp-org:service:Dimming:1</serviceType>\
            <serviceId>urn:upnp-org:serviceId:Dimming.0001</serviceId>\
            <controlURL>/c</controlURL></service></serviceList></device></deviceList></device>\
            </root>";
        let found = services(text.as_bytes()).unwrap();
        assert!(found[0].is("dimming") && found[0].is("Dimming.0001") && !found[0].is("1"));
    }
}
