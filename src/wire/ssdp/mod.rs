//! SSDP messages. A datagram is parsed once into a [`Message`], and encoded only from one.
//!
//! `proto/ssdp` decides when and where to send a message, and whether to trust one. Header names
//! are written in title case, with acronyms and UDA's dotted names in capitals, and are parsed
//! case-insensitively. Source: UDA 2.0 §1.2 (advertisement), §1.3 (search).

use std::net::SocketAddr;
use std::num::NonZeroU32;

use roundel_base::endpoint::Name;
use roundel_base::hint::HintMac;
use roundel_base::id::Id;

pub mod field;
pub mod head;

pub use field::{BootId, ConfigId, Location, Target, Text, Usn};
use head::{Field, Head, Start, Writer};

/// An SSDP message that roundel handles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// M-SEARCH.
    Search(Search),
    /// NOTIFY with `ssdp:alive`.
    Alive(Alive),
    /// NOTIFY with `ssdp:byebye`.
    ByeBye(ByeBye),
    /// NOTIFY with `ssdp:update`.
    Update(Update),
    /// The response to an M-SEARCH.
    Answer(Answer),
}

/// Why a datagram is not a valid SSDP message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The datagram exceeds the size limit for an HTTP head.
    #[error("a header section of {got} bytes is too long")]
    TooLong {
        /// The datagram's size in bytes.
        got: usize,
    },
    /// Not HTTP at all, or more than 64 fields.
    #[error("not an HTTP header section")]
    NotHttp,
    /// The terminating empty line is missing.
    #[error("the header section is incomplete")]
    Incomplete,
    /// Valid HTTP, but the start line is not one of SSDP's.
    #[error("neither M-SEARCH *, NOTIFY * nor 200")]
    Start,
    /// The named field is required and missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// The named field has an invalid value.
    #[error("{0} is malformed")]
    Invalid(&'static str),
    /// The named field occurs twice.
    #[error("{0} is given twice")]
    Twice(&'static str),
}

/// roundel's vendor-specific header fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Vendor {
    /// CLUSTER.ROUNDEL.ORG.
    pub cluster: Option<Name>,
    /// NODE.ROUNDEL.ORG.
    pub node: Option<Id>,
    /// BOOT.ROUNDEL.ORG.
    pub boot: Option<u64>,
    /// HINT.ROUNDEL.ORG.
    pub hint: Option<HintMac>,
}

/// The counters of UDA 2.0. Older devices send neither.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// BOOTID.UPNP.ORG.
    pub boot_id: Option<BootId>,
    /// CONFIGID.UPNP.ORG.
    pub config_id: Option<ConfigId>,
}

/// M-SEARCH (UDA 2.0 §1.3.2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search {
    /// The multicast group, or the device for a unicast search. `None` if a control point omits
    /// HOST or sends a name.
    pub host: Option<SocketAddr>,
    /// Seconds over which to spread responses. `None` if MX is missing or not a positive number.
    pub mx: Option<NonZeroU32>,
    /// The search target.
    pub st: Target,
    /// The control point's friendly name.
    pub friendly_name: Option<Text>,
    /// The control point's software.
    pub user_agent: Option<Text>,
}

/// NOTIFY `ssdp:alive` (UDA 2.0 §1.2.2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alive {
    /// The multicast group.
    pub host: SocketAddr,
    /// Seconds for which the advertisement is valid.
    pub max_age: u32,
    /// The URL of the device description.
    pub location: Location,
    /// The notification type: the advertised device or service.
    pub nt: Target,
    /// OS/version UPnP/version product/version.
    pub server: Option<Text>,
    /// The unique service name of the advertisement.
    pub usn: Usn,
    /// UDA 2.0's counters.
    pub counters: Counters,
    /// The port for unicast searches, if it is not 1900.
    pub search_port: Option<u16>,
    /// roundel's vendor-specific fields.
    pub vendor: Vendor,
}

/// NOTIFY `ssdp:byebye` (UDA 2.0 §1.2.3).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ByeBye {
    /// The multicast group.
    pub host: SocketAddr,
    /// The notification type: the withdrawn device or service.
    pub nt: Target,
    /// The unique service name of the advertisement.
    pub usn: Usn,
    /// UDA 2.0's counters.
    pub counters: Counters,
    /// roundel's vendor-specific fields.
    pub vendor: Vendor,
}

/// NOTIFY `ssdp:update` (UDA 2.0 §1.2.4): the BOOTID is about to change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    /// The multicast group.
    pub host: SocketAddr,
    /// The URL of the device description.
    pub location: Location,
    /// The notification type: the updated device or service.
    pub nt: Target,
    /// The unique service name of the advertisement.
    pub usn: Usn,
    /// UDA 2.0's counters, with the old BOOTID.
    pub counters: Counters,
    /// The BOOTID of every later message.
    pub next_boot_id: BootId,
    /// The port for unicast searches, if it is not 1900.
    pub search_port: Option<u16>,
    /// roundel's vendor-specific fields.
    pub vendor: Vendor,
}

/// The response to an M-SEARCH (UDA 2.0 §1.3.3). DATE is omitted, because a board has no reliable
/// clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// Seconds for which the response is valid.
    pub max_age: u32,
    /// The URL of the device description.
    pub location: Location,
    /// OS/version UPnP/version product/version.
    pub server: Option<Text>,
    /// The search target that matched.
    pub st: Target,
    /// The unique service name of the match.
    pub usn: Usn,
    /// UDA 2.0's counters.
    pub counters: Counters,
    /// The port for unicast searches, if it is not 1900.
    pub search_port: Option<u16>,
    /// roundel's vendor-specific fields.
    pub vendor: Vendor,
}

/// A leniently parsed search response of any device. Use it only to list devices, since it is not
/// validated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceAnswer {
    /// The device part of the USN, without the prefix `uuid:` if it has one.
    pub udn: String,
    /// LOCATION as it was sent, or empty if it was missing.
    pub location: String,
    /// OS/version UPnP/version product/version.
    pub server: Option<Text>,
}

impl DeviceAnswer {
    /// Parses a search response.
    ///
    /// # Errors
    /// [`ParseError`] if the datagram is not a search response with a USN. Field values are not
    /// validated.
    pub fn parse(bytes: &[u8]) -> Result<Self, ParseError> {
        let head = Head::parse(bytes)?;
        if head.start != Start::Ok {
            return Err(ParseError::Start);
        }
        let usn = head.need(Field::Usn)?;
        let device = usn.split_once("::").map_or(usn, |(device, _)| device);
        Ok(DeviceAnswer {
            udn: device.strip_prefix("uuid:").unwrap_or(device).to_owned(),
            location: head.get(Field::Location).unwrap_or_default().to_owned(),
            server: display_text(&head, Field::Server),
        })
    }
}

impl Message {
    /// Parses a datagram.
    ///
    /// # Errors
    /// [`ParseError`]. Datagrams that are not SSDP at all are common on port 1900.
    pub fn parse(bytes: &[u8]) -> Result<Message, ParseError> {
        match Head::parse(bytes) {
            // Some control points omit the final empty line, or even the line ending before it.
            Err(ParseError::Incomplete) if bytes.starts_with(b"M-SEARCH ") => {
                Message::from_head(&Head::parse(&[bytes, b"\r\n\r\n"].concat())?)
            }
            head => Message::from_head(&head?),
        }
    }

    fn from_head(head: &Head<'_>) -> Result<Message, ParseError> {
        match head.start {
            Start::Search => Search::from_head(head).map(Message::Search),
            Start::Ok => Answer::from_head(head).map(Message::Answer),
            Start::Notify => match head.need(Field::Nts)? {
                "ssdp:alive" => Alive::from_head(head).map(Message::Alive),
                "ssdp:byebye" => ByeBye::from_head(head).map(Message::ByeBye),
                "ssdp:update" => Update::from_head(head).map(Message::Update),
                _ => Err(ParseError::Invalid(Field::Nts.name())),
            },
        }
    }

    /// Encodes the message as a datagram.
    pub fn emit(&self) -> Vec<u8> {
        match self {
            Message::Search(message) => message.emit(),
            Message::Alive(message) => message.emit(),
            Message::ByeBye(message) => message.emit(),
            Message::Update(message) => message.emit(),
            Message::Answer(message) => message.emit(),
        }
    }
}

impl Search {
    /// Encodes the message as a datagram.
    pub fn emit(&self) -> Vec<u8> {
        let mut writer = Writer::new(Start::Search);
        writer.put_some(Field::Host, self.host);
        writer.put(Field::Man, "\"ssdp:discover\"");
        writer.put_some(Field::Mx, self.mx);
        writer.put(Field::St, &self.st);
        writer.put_some(Field::UserAgent, self.user_agent.as_ref());
        writer.put_some(Field::FriendlyName, self.friendly_name.as_ref());
        writer.finish()
    }

    fn from_head(head: &Head<'_>) -> Result<Self, ParseError> {
        if head.need(Field::Man)? != "\"ssdp:discover\"" {
            return Err(ParseError::Invalid(Field::Man.name()));
        }
        let mx = head.get(Field::Mx).and_then(head::decimal);
        let mx = mx.map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX));
        Ok(Search {
            host: head.get(Field::Host).and_then(|text| host(text).ok()),
            mx: mx.and_then(NonZeroU32::new),
            st: head.need_parsed(Field::St)?,
            friendly_name: display_text(head, Field::FriendlyName),
            user_agent: display_text(head, Field::UserAgent),
        })
    }
}

impl Alive {
    /// Encodes the message as a datagram.
    pub fn emit(&self) -> Vec<u8> {
        let mut writer = Writer::new(Start::Notify);
        writer.put(Field::Host, self.host);
        writer.put(
            Field::CacheControl,
            format_args!("max-age={}", self.max_age),
        );
        writer.put(Field::Location, &self.location);
        writer.put(Field::Nt, &self.nt);
        writer.put(Field::Nts, "ssdp:alive");
        writer.put_some(Field::Server, self.server.as_ref());
        writer.put(Field::Usn, &self.usn);
        put_common_fields(&mut writer, self.counters, self.search_port, &self.vendor);
        writer.finish()
    }

    fn from_head(head: &Head<'_>) -> Result<Self, ParseError> {
        Ok(Alive {
            host: host(head.need(Field::Host)?)?,
            max_age: max_age(head)?,
            location: head.need_parsed(Field::Location)?,
            nt: head.need_parsed(Field::Nt)?,
            server: display_text(head, Field::Server),
            usn: head.need_parsed(Field::Usn)?,
            counters: counters(head)?,
            search_port: search_port(head)?,
            vendor: vendor(head)?,
        })
    }
}

impl ByeBye {
    /// Encodes the message as a datagram.
    pub fn emit(&self) -> Vec<u8> {
        let mut writer = Writer::new(Start::Notify);
        writer.put(Field::Host, self.host);
        writer.put(Field::Nt, &self.nt);
        writer.put(Field::Nts, "ssdp:byebye");
        writer.put(Field::Usn, &self.usn);
        put_common_fields(&mut writer, self.counters, None, &self.vendor);
        writer.finish()
    }

    fn from_head(head: &Head<'_>) -> Result<Self, ParseError> {
        Ok(ByeBye {
            host: host(head.need(Field::Host)?)?,
            nt: head.need_parsed(Field::Nt)?,
            usn: head.need_parsed(Field::Usn)?,
            counters: counters(head)?,
            vendor: vendor(head)?,
        })
    }
}

impl Update {
    /// Encodes the message as a datagram.
    pub fn emit(&self) -> Vec<u8> {
        let mut writer = Writer::new(Start::Notify);
        writer.put(Field::Host, self.host);
        writer.put(Field::Location, &self.location);
        writer.put(Field::Nt, &self.nt);
        writer.put(Field::Nts, "ssdp:update");
        writer.put(Field::Usn, &self.usn);
        writer.put(Field::NextBootId, self.next_boot_id.get());
        put_common_fields(&mut writer, self.counters, self.search_port, &self.vendor);
        writer.finish()
    }

    fn from_head(head: &Head<'_>) -> Result<Self, ParseError> {
        Ok(Update {
            host: host(head.need(Field::Host)?)?,
            location: head.need_parsed(Field::Location)?,
            nt: head.need_parsed(Field::Nt)?,
            usn: head.need_parsed(Field::Usn)?,
            counters: counters(head)?,
            next_boot_id: boot_id(head, Field::NextBootId)?
                .ok_or(ParseError::Missing(Field::NextBootId.name()))?,
            search_port: search_port(head)?,
            vendor: vendor(head)?,
        })
    }
}

impl Answer {
    /// Encodes the message as a datagram.
    pub fn emit(&self) -> Vec<u8> {
        let mut writer = Writer::new(Start::Ok);
        writer.put(
            Field::CacheControl,
            format_args!("max-age={}", self.max_age),
        );
        writer.line("EXT", "");
        writer.put(Field::Location, &self.location);
        writer.put_some(Field::Server, self.server.as_ref());
        writer.put(Field::St, &self.st);
        writer.put(Field::Usn, &self.usn);
        put_common_fields(&mut writer, self.counters, self.search_port, &self.vendor);
        writer.finish()
    }

    fn from_head(head: &Head<'_>) -> Result<Self, ParseError> {
        Ok(Answer {
            max_age: max_age(head)?,
            location: head.need_parsed(Field::Location)?,
            server: display_text(head, Field::Server),
            st: head.need_parsed(Field::St)?,
            usn: head.need_parsed(Field::Usn)?,
            counters: counters(head)?,
            search_port: search_port(head)?,
            vendor: vendor(head)?,
        })
    }
}

fn put_common_fields(
    writer: &mut Writer,
    counters: Counters,
    search_port: Option<u16>,
    vendor: &Vendor,
) {
    writer.put_some(Field::BootId, counters.boot_id.map(BootId::get));
    writer.put_some(Field::ConfigId, counters.config_id.map(ConfigId::get));
    writer.put_some(Field::SearchPort, search_port);
    writer.put_some(Field::Cluster, vendor.cluster.as_ref());
    writer.put_some(Field::Node, vendor.node);
    writer.put_some(Field::Boot, vendor.boot);
    writer.put_some(Field::Hint, vendor.hint);
}

fn host(text: &str) -> Result<SocketAddr, ParseError> {
    field::parse_host(text, 1900).map_err(|_| ParseError::Invalid(Field::Host.name()))
}

/// Reads SERVER, USER-AGENT or CPFN. These are only displayed, so an invalid value is dropped and
/// does not fail the message.
fn display_text(head: &Head<'_>, field: Field) -> Option<Text> {
    head.get(field).and_then(|text| text.parse().ok())
}

/// Reads the max-age directive of CACHE-CONTROL (RFC 9111 §5.2.2.1) among any others.
fn max_age(head: &Head<'_>) -> Result<u32, ParseError> {
    head.need(Field::CacheControl)?
        .split(',')
        .filter_map(|directive| directive.split_once('='))
        .find(|(name, _)| name.trim().eq_ignore_ascii_case("max-age"))
        .and_then(|(_, value)| head::decimal(value.trim().trim_matches('"')))
        .map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX))
        .ok_or(ParseError::Invalid(Field::CacheControl.name()))
}

fn boot_id(head: &Head<'_>, field: Field) -> Result<Option<BootId>, ParseError> {
    let value = head.number(field, u64::from(BootId::MAX))?;
    Ok(value.map(|value| BootId::new(value as u32)))
}

fn counters(head: &Head<'_>) -> Result<Counters, ParseError> {
    let config_id = head.number(Field::ConfigId, u64::from(ConfigId::MAX))?;
    Ok(Counters {
        boot_id: boot_id(head, Field::BootId)?,
        config_id: config_id.map(|value| ConfigId::new(value as u32)),
    })
}

fn search_port(head: &Head<'_>) -> Result<Option<u16>, ParseError> {
    let port = head.number(Field::SearchPort, u64::from(u16::MAX))?;
    match port {
        Some(0) => Err(ParseError::Invalid(Field::SearchPort.name())),
        port => Ok(port.map(|port| port as u16)),
    }
}

fn vendor(head: &Head<'_>) -> Result<Vendor, ParseError> {
    Ok(Vendor {
        cluster: head.parsed(Field::Cluster)?,
        node: head.parsed(Field::Node)?,
        boot: head.number(Field::Boot, u64::MAX)?,
        hint: head.parsed(Field::Hint)?,
    })
}

#[cfg(test)]
mod tests;
