//! GENA messages: parses the headers of SUBSCRIBE and UNSUBSCRIBE, and encodes the property set of
//! an event.
//!
//! `proto/gena` tracks the subscribers and their expiry. Source: UDA 2.0 §4.1 and §4.3.

use std::fmt;
use std::str::FromStr;

use super::ssdp::Location;
use super::xml::push_text;
use roundel_base::limit;

/// A subscription identifier: `uuid:…`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sid(String);

impl Sid {
    /// Creates a SID from 16 random bytes (RFC 9562 §5.4).
    pub fn new(random: [u8; 16]) -> Self {
        let uuid = uuid::Builder::from_random_bytes(random).into_uuid();
        Sid(format!("uuid:{}", uuid.hyphenated()))
    }
}

impl fmt::Display for Sid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The unparsed GENA headers of a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fields<'a> {
    /// `NT`, the notification type.
    pub nt: Option<&'a str>,
    /// `CALLBACK`, the delivery URLs.
    pub callback: Option<&'a str>,
    /// `TIMEOUT`, the requested duration.
    pub timeout: Option<&'a str>,
    /// `SID`, the subscription identifier.
    pub sid: Option<&'a str>,
}

/// A valid request from a subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A new subscription.
    Subscribe {
        /// Delivery URLs for events, in the order in which to try them.
        callbacks: Vec<Location>,
        /// The requested duration.
        timeout: Timeout,
    },
    /// Renews a subscription.
    Renew {
        /// The subscription to renew.
        sid: Sid,
        /// The requested duration, from now.
        timeout: Timeout,
    },
    /// Cancels a subscription.
    Cancel {
        /// The subscription to cancel.
        sid: Sid,
    },
}

/// Why a subscriber's request is invalid. Each variant names its HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GenaError {
    /// SID is combined with NT or CALLBACK (400).
    #[error("SID cannot be combined with NT or CALLBACK; to renew, send only SID")]
    Incompatible,
    /// SID is missing or malformed (412).
    #[error("SID is missing or malformed; send the subscription's SID")]
    Sid,
    /// NT is not `upnp:event` (412).
    #[error("NT is missing or not upnp:event")]
    Nt,
    /// CALLBACK is missing, or has no http URL whose host is an IP address (412).
    #[error(
        "CALLBACK is missing or invalid; send an http URL with a numeric address, enclosed in <>"
    )]
    Callback,
}

impl Request {
    /// Parses the headers of a SUBSCRIBE.
    ///
    /// # Errors
    /// [`GenaError`] names the invalid header.
    pub fn subscribe(fields: Fields<'_>) -> Result<Self, GenaError> {
        let timeout = fields.timeout.map_or(Timeout::DEFAULT, Timeout::read);
        match (fields.sid, fields.nt, fields.callback) {
            (Some(sid), None, None) => Ok(Request::Renew {
                sid: sid.parse()?,
                timeout,
            }),
            (Some(_), _, _) => Err(GenaError::Incompatible),
            (None, Some("upnp:event"), Some(callback)) => Ok(Request::Subscribe {
                callbacks: parse_callbacks(callback)?,
                timeout,
            }),
            (None, None, None) => Err(GenaError::Sid),
            (None, Some("upnp:event"), None) => Err(GenaError::Callback),
            (None, _, _) => Err(GenaError::Nt),
        }
    }

    /// Parses the headers of an UNSUBSCRIBE.
    ///
    /// # Errors
    /// [`GenaError`] names the invalid header.
    pub fn unsubscribe(fields: Fields<'_>) -> Result<Self, GenaError> {
        if fields.nt.is_some() || fields.callback.is_some() {
            return Err(GenaError::Incompatible);
        }
        let sid = fields.sid.ok_or(GenaError::Sid)?.parse()?;
        Ok(Request::Cancel { sid })
    }
}

impl FromStr for Sid {
    type Err = GenaError;

    fn from_str(text: &str) -> Result<Self, GenaError> {
        let uuid = text.trim().strip_prefix("uuid:").ok_or(GenaError::Sid)?;
        let uuid: uuid::Uuid = uuid.parse().map_err(|_| GenaError::Sid)?;
        Ok(Sid(format!("uuid:{}", uuid.hyphenated())))
    }
}

/// The requested duration of a subscription, in seconds. `infinite` is stored as the largest value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeout(u32);

impl Timeout {
    /// The duration for a request without a valid TIMEOUT header.
    const DEFAULT: Timeout = Timeout(limit::GENA_SECONDS_MAX);

    /// The granted duration: the requested one, clamped to the limits.
    pub fn seconds(self) -> u32 {
        self.0
            .clamp(limit::GENA_SECONDS_MIN, limit::GENA_SECONDS_MAX)
    }
}

impl Timeout {
    /// Parses `Second-N` or `Second-infinite`. Any other text gives the default.
    pub fn read(text: &str) -> Self {
        let text = text.trim();
        let rest = text
            .get(.."Second-".len())
            .filter(|start| start.eq_ignore_ascii_case("Second-"))
            .map(|start| text[start.len()..].trim());
        match rest {
            Some(rest) if rest.eq_ignore_ascii_case("infinite") => Timeout(u32::MAX),
            // A number that overflows counts as infinite.
            Some(rest) if !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_digit()) => {
                Timeout(rest.parse().unwrap_or(u32::MAX))
            }
            _ => Timeout::DEFAULT,
        }
    }
}

/// Parses `<URL><URL>…`, and skips URLs to which events cannot be sent.
fn parse_callbacks(text: &str) -> Result<Vec<Location>, GenaError> {
    if text.len() > limit::GENA_CALLBACK_BYTES_MAX {
        return Err(GenaError::Callback);
    }
    let urls = text.split('<').filter_map(|rest| rest.split_once('>'));
    let found: Vec<Location> = urls
        .filter_map(|(url, _)| url.trim().parse().ok())
        .collect();
    match found.is_empty() {
        true => Err(GenaError::Callback),
        false => Ok(found),
    }
}

/// Encodes the body of an event from variable names and values. Characters that XML cannot carry
/// are dropped.
pub fn property_set<'a>(values: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<u8> {
    let mut out = String::from(
        "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n\
         <e:propertyset xmlns:e=\"urn:schemas-upnp-org:event-1-0\">\n",
    );
    for (name, value) in values {
        out.push_str(&format!("<e:property><{name}>"));
        for c in value.chars() {
            // Drop the character rather than fail the event.
            let _ = push_text(&mut out, c.encode_utf8(&mut [0; 4]));
        }
        out.push_str(&format!("</{name}></e:property>\n"));
    }
    out.push_str("</e:propertyset>\n");
    out.into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::xml::Element;

    const URL: &str = "<http://192.0.2.7:5000/notify>";
    const SID: &str = "uuid:6f1d3c5e-8a1b-4c70-9d52-726f756e6465";

    fn new_subscription(callback: &str) -> Result<Request, GenaError> {
        Request::subscribe(Fields {
            nt: Some("upnp:event"),
            callback: Some(callback),
            ..Fields::default()
        })
    }

    #[test]
    fn subscribe_renew_and_cancel_are_distinguished() {
        let Ok(Request::Subscribe { callbacks, timeout }) = new_subscription(URL) else {
            panic!("a subscription");
        };
        assert_eq!(callbacks[0].to_string(), "http://192.0.2.7:5000/notify");
        assert_eq!(timeout.seconds(), 1_800);
        let sid = Fields {
            sid: Some(SID),
            timeout: Some("Second-300"),
            ..Fields::default()
        };
        let Ok(Request::Renew { sid: read, timeout }) = Request::subscribe(sid) else {
            panic!("a renewal");
        };
        assert_eq!((read.to_string().as_str(), timeout.seconds()), (SID, 300));
        assert_eq!(Request::unsubscribe(sid), Ok(Request::Cancel { sid: read }));
    }

    #[test]
    fn invalid_headers_are_refused() {
        let fields = |nt, callback, sid, timeout| Fields {
            nt,
            callback,
            timeout,
            sid,
        };
        let (nt, url, sid) = (Some("upnp:event"), Some(URL), Some(SID));
        for (fields, expected) in [
            (fields(nt, None, sid, None), GenaError::Incompatible),
            (fields(None, url, sid, None), GenaError::Incompatible),
            (fields(nt, url, sid, None), GenaError::Incompatible),
            (fields(None, None, None, None), GenaError::Sid),
            (fields(None, None, Some("uuid:x"), None), GenaError::Sid),
            (fields(None, None, Some("x"), None), GenaError::Sid),
            (fields(None, url, None, None), GenaError::Nt),
            (
                fields(Some("upnp:propchange"), url, None, None),
                GenaError::Nt,
            ),
            (fields(nt, None, None, None), GenaError::Callback),
        ] {
            assert_eq!(Request::subscribe(fields), Err(expected), "{fields:?}");
        }
        for (fields, expected) in [
            (fields(nt, None, sid, None), GenaError::Incompatible),
            (fields(None, url, sid, None), GenaError::Incompatible),
            (fields(None, None, None, None), GenaError::Sid),
        ] {
            assert_eq!(Request::unsubscribe(fields), Err(expected), "{fields:?}");
        }
    }

    #[test]
    fn unusable_callbacks_are_skipped() {
        let count = |text: &str| match new_subscription(text) {
            Ok(Request::Subscribe { callbacks, .. }) => callbacks.len(),
            other => panic!("{other:?} for {text}"),
        };
        assert_eq!(count(" <http://192.0.2.7/a> <http://[fe80::1]:80/> "), 2);
        assert_eq!(count(&URL.repeat(3)), 3);
        for bad in [
            "<http://board.local/>",
            "<https://192.0.2.7/>",
            "<>",
            " and more",
        ] {
            assert_eq!(count(&format!("{bad}{URL}")), 1, "{bad}");
            assert_eq!(count(&format!("{URL}{bad}")), 1, "{bad}");
        }
        for text in [
            "",
            "<>",
            "http://192.0.2.7/",
            "<http://board.local/>",
            "<https://192.0.2.7/>",
            "<ftp://192.0.2.7/>",
            "<http://user@192.0.2.7/>",
            "<http://192.0.2.7/",
            "<http://192.0.2.7/a b>",
            &format!("<http://192.0.2.7/{}>", "x".repeat(2_000)),
        ] {
            assert_eq!(
                new_subscription(text),
                Err(GenaError::Callback),
                "{text:.60}"
            );
        }
    }

    #[test]
    fn timeouts_are_clamped_to_the_limits() {
        for (text, expected) in [
            ("Second-0", 30),
            ("second-60", 60),
            ("Second-1800", 1_800),
            ("Second-infinite", 1_800),
            ("Second-99999999999999", 1_800),
            ("Second-", 1_800),
            ("Second--1", 1_800),
            ("300", 1_800),
            ("", 1_800),
        ] {
            assert_eq!(Timeout::read(text).seconds(), expected, "{text}");
        }
    }

    #[test]
    fn event_values_are_escaped() {
        let body = property_set([("State", "<a>&\u{1}"), ("MemberCount", "3")]);
        let root = Element::parse(&body).unwrap();
        assert_eq!(root.namespace, "urn:schemas-upnp-org:event-1-0");
        let values: Vec<_> = root
            .children
            .iter()
            .map(|property| (&*property.children[0].name, &*property.children[0].text))
            .collect();
        assert_eq!(values, [("State", "<a>&"), ("MemberCount", "3")]);
    }

    #[test]
    fn sids_are_distinct_and_round_trip() {
        let sid = Sid::new([7; 16]);
        assert_eq!(sid.to_string().parse(), Ok(sid.clone()));
        assert_ne!(sid, Sid::new([8; 16]));
    }
}
