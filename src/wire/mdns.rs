//! Multicast DNS packets: parses and encodes the questions and records that roundel uses.
//!
//! The `simple-dns` crate handles the bytes, and records of other types are dropped. `proto/mdns`
//! decides what to answer. Source: RFC 1035 §4, RFC 6762 §18, RFC 6763.

use std::net::IpAddr;

use simple_dns::rdata::{A, AAAA, NSEC, PTR, RData, SRV, TXT};
use simple_dns::{CLASS, Label, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, TYPE};
use simple_dns::{OPCODE, RCODE, ResourceRecord, SimpleDnsError};

/// The path of the network drive, which boards announce.
pub const DRIVE_PATH: &str = "/dav";
/// Largest packet, in bytes (RFC 6762 §17).
pub const PACKET_BYTES_MAX: usize = 9_000;
/// Longest label of a name, in bytes (RFC 1035 §2.3.4).
pub const LABEL_BYTES_MAX: usize = 63;
/// Bytes of the header, after which the questions begin (RFC 1035 §4.1.1).
const HEADER_BYTES: usize = 12;
/// The lowest first byte of a compression pointer (RFC 1035 §4.1.4).
const POINTER: u8 = 0xc0;
/// The labels that all compression pointers of a packet may stand for. Two bytes can stand for 127
/// labels, each of which is allocated. The largest packet of ordinary records has under 6,000.
const COMPRESSED_LABELS_MAX: usize = 8_192;

/// The data of a resource record (RDATA).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    /// A or AAAA.
    Address(IpAddr),
    /// PTR: the labels of another name.
    Pointer(Vec<String>),
    /// SRV: the host and port of a service.
    Service {
        /// The labels of the host's name.
        host: Vec<String>,
        /// The service's port.
        port: u16,
    },
    /// TXT with one string, `key=value`.
    Text(String),
    /// NSEC: the name has records of these types only.
    Only(Vec<Kind>),
}

/// A record type, or the type in a question (QTYPE).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A.
    V4,
    /// AAAA.
    V6,
    /// PTR.
    Pointer,
    /// SRV.
    Service,
    /// TXT.
    Text,
    /// ANY: records of every type. Occurs only in questions.
    Any,
    /// Another type, such as HTTPS, by its number.
    Other(u16),
}

/// A resource record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The labels of the record's name; compared case-insensitively.
    pub name: Vec<String>,
    /// Time to live, in seconds. 0 withdraws the record.
    pub ttl: u32,
    /// The cache-flush bit: this record replaces others with the same name and type.
    pub unique: bool,
    /// The record's type and data.
    pub data: Data,
}

/// A question in a DNS packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsQuestion {
    /// The labels of the name.
    pub name: Vec<String>,
    /// The requested record type.
    pub kind: Kind,
    /// The QU bit: the querier accepts a unicast response.
    pub unicast: bool,
}

/// A DNS message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The query id: 0, except with legacy unicast DNS clients.
    pub id: u16,
    /// Whether this is a response rather than a query.
    pub is_response: bool,
    /// The question section.
    pub questions: Vec<DnsQuestion>,
    /// The answer section. In a query, these are the known answers.
    pub answers: Vec<Record>,
    /// The authority and additional sections: the records that a probe proposes, or those that
    /// accompany an answer.
    pub others: Vec<Record>,
}

/// A record of any type, in the form that conflict resolution compares (RFC 6762 §8.2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawRecord {
    /// The labels of the record's name.
    pub name: Vec<String>,
    /// Time to live, in seconds.
    pub ttl: u32,
    /// The numeric record type.
    pub type_code: u16,
    /// The uncompressed data of an A, AAAA, SRV or TXT record. Empty for other types, which a
    /// board only compares by their number.
    pub data: Vec<u8>,
}

/// A received packet, with the details that only a responder needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    /// The packet's questions, and its records of known types.
    pub message: Message,
    /// More known answers follow in another packet (RFC 6762 §7.2).
    pub is_truncated: bool,
    /// All records of a response, or those that a probe proposes. NSEC records are left out.
    pub claims: Vec<RawRecord>,
}

/// The bytes are not a valid DNS packet, or a message cannot be encoded as one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a DNS packet")]
pub struct MdnsError;

impl From<SimpleDnsError> for MdnsError {
    fn from(_: SimpleDnsError) -> Self {
        MdnsError
    }
}

impl Data {
    /// The record type, or `None` for NSEC.
    pub fn kind(&self) -> Option<Kind> {
        Some(match self {
            Data::Address(IpAddr::V4(_)) => Kind::V4,
            Data::Address(IpAddr::V6(_)) => Kind::V6,
            Data::Pointer(_) => Kind::Pointer,
            Data::Service { .. } => Kind::Service,
            Data::Text(_) => Kind::Text,
            Data::Only(_) => return None,
        })
    }
}

/// Compares two names case-insensitively (RFC 6762 §16).
pub fn is_same(name: &[String], other: &[String]) -> bool {
    let pairs = name.iter().zip(other);
    name.len() == other.len() && pairs.into_iter().all(|(a, b)| a.eq_ignore_ascii_case(b))
}

impl Record {
    /// Converts the record to the form that conflict resolution compares. Returns `None` for NSEC,
    /// and for a record that cannot be encoded.
    pub fn raw(&self) -> Option<RawRecord> {
        raw_record(&to_resource_record(self).ok()?)
    }
}

impl Received {
    /// Parses a packet as [`Message::parse`] does.
    ///
    /// # Errors
    /// [`MdnsError`].
    pub fn parse(bytes: &[u8]) -> Result<Self, MdnsError> {
        let mut bytes = bytes.to_vec();
        let types = take_question_types(&mut bytes).ok_or(MdnsError)?;
        if expands_too_far(&bytes) {
            return Err(MdnsError);
        }
        let packet = Packet::parse(&bytes)?;
        if packet.opcode() != OPCODE::StandardQuery || packet.rcode() != RCODE::NoError {
            return Err(MdnsError);
        }
        let is_response = packet.has_flags(PacketFlag::RESPONSE);
        let others = packet.name_servers.iter().chain(&packet.additional_records);
        let claims = match is_response {
            true => packet.answers.iter().chain(others.clone()).collect(),
            false => Vec::from_iter(&packet.name_servers),
        };
        let questions = packet.questions.iter().zip(types);
        Ok(Received {
            message: Message {
                id: packet.id(),
                is_response,
                questions: questions
                    .filter_map(|(it, code)| parse_question(it, code))
                    .collect(),
                answers: packet.answers.iter().filter_map(parse_record).collect(),
                others: others.filter_map(parse_record).collect(),
            },
            is_truncated: packet.has_flags(PacketFlag::TRUNCATION),
            claims: claims.into_iter().filter_map(raw_record).collect(),
        })
    }
}

impl Message {
    /// Parses a packet. Drops records of other types, and questions whose name is not UTF-8 (RFC
    /// 6762 §16). Refuses a packet with a non-zero opcode or response code (§18).
    ///
    /// # Errors
    /// [`MdnsError`].
    pub fn parse(bytes: &[u8]) -> Result<Self, MdnsError> {
        Received::parse(bytes).map(|received| received.message)
    }

    /// Encodes the message. The result is empty if [`Message::try_emit`] fails.
    pub fn emit(&self) -> Vec<u8> {
        self.try_emit().unwrap_or_default()
    }

    /// Encodes the message, with name compression.
    ///
    /// # Errors
    /// [`MdnsError`] when a label is empty, or a label, a text or the packet is too long.
    pub fn try_emit(&self) -> Result<Vec<u8>, MdnsError> {
        let mut packet = match self.is_response {
            true => Packet::new_reply(self.id),
            false => Packet::new_query(self.id),
        };
        if self.is_response {
            packet.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
        }
        for dns_question in &self.questions {
            let (kind, class) = (dns_question.kind.qtype(), QCLASS::CLASS(CLASS::IN));
            let question = Question::new(
                to_dns_name(&dns_question.name)?,
                kind,
                class,
                dns_question.unicast,
            );
            packet.questions.push(question);
        }
        packet.answers = self
            .answers
            .iter()
            .map(to_resource_record)
            .collect::<Result<_, _>>()?;
        let others = self
            .others
            .iter()
            .map(to_resource_record)
            .collect::<Result<_, _>>()?;
        match self.is_response {
            true => packet.additional_records = others,
            false => packet.name_servers = others,
        }
        let bytes = packet.build_bytes_vec_compressed()?;
        (bytes.len() <= PACKET_BYTES_MAX)
            .then_some(bytes)
            .ok_or(MdnsError)
    }
}

impl Kind {
    fn qtype(self) -> QTYPE {
        match self {
            Kind::Any => QTYPE::ANY,
            kind => QTYPE::TYPE(kind.code()),
        }
    }

    fn code(self) -> TYPE {
        match self {
            Kind::V4 => TYPE::A,
            Kind::V6 => TYPE::AAAA,
            Kind::Pointer => TYPE::PTR,
            Kind::Service => TYPE::SRV,
            Kind::Text | Kind::Any => TYPE::TXT,
            Kind::Other(code) => TYPE::from(code),
        }
    }
}

const KINDS: [Kind; 5] = [Kind::V4, Kind::V6, Kind::Pointer, Kind::Service, Kind::Text];

fn labels(name: &Name<'_>) -> Vec<String> {
    name.iter().map(ToString::to_string).collect()
}

fn to_dns_name(labels: &[String]) -> Result<Name<'_>, MdnsError> {
    let labels = labels.iter().map(|text| Label::new(text.as_bytes()));
    Ok(Name::new_with_labels(
        &labels.collect::<Result<Vec<_>, _>>()?,
    ))
}

/// Returns whether a packet exceeds [`COMPRESSED_LABELS_MAX`]. Many types of records hold names, so
/// any two bytes that could be a pointer count as one.
fn expands_too_far(bytes: &[u8]) -> bool {
    /// A name has at most 255 bytes. The parser stops at a longer one, and so does a loop.
    const NAME_BYTES_MAX: usize = 255;
    let mut steps = 0;
    for mut at in (HEADER_BYTES..bytes.len()).filter(|at| bytes[*at] >= POINTER) {
        let mut name_bytes = 0;
        while name_bytes < NAME_BYTES_MAX && steps <= COMPRESSED_LABELS_MAX {
            match bytes.get(at..) {
                Some(&[high @ POINTER..=u8::MAX, low, ..]) => {
                    match usize::from(u16::from_be_bytes([high - POINTER, low])) {
                        target if target < at => at = target,
                        _ => break,
                    }
                }
                Some(&[length @ 1..64, ..]) => {
                    name_bytes += 1 + usize::from(length);
                    at += 1 + usize::from(length);
                }
                _ => break,
            }
            steps += 1;
        }
    }
    steps > COMPRESSED_LABELS_MAX
}

/// Returns the type of each question and replaces it with A, because `simple-dns` refuses a whole
/// packet for one question of a type that it does not know. Returns `None` if the packet is
/// truncated.
fn take_question_types(bytes: &mut [u8]) -> Option<Vec<u16>> {
    let count = u16::from_be_bytes(*bytes.get(4..)?.first_chunk()?);
    let (mut types, mut at) = (Vec::new(), HEADER_BYTES);
    for _ in 0..count {
        while let length @ 1..POINTER = *bytes.get(at)? {
            at += 1 + usize::from(length);
        }
        at += if bytes[at] == 0 { 1 } else { 2 };
        let code = bytes.get_mut(at..)?.first_chunk_mut()?;
        types.push(u16::from_be_bytes(std::mem::replace(code, [0, 1])));
        // Skip the type and the class.
        at += 4;
    }
    Some(types)
}

fn parse_question(question: &Question<'_>, code: u16) -> Option<DnsQuestion> {
    // Replacement characters would change the name and could make a label too long to repeat.
    if question
        .qname
        .iter()
        .any(|label| str::from_utf8(label.as_ref()).is_err())
    {
        return None;
    }
    let mut known = KINDS.into_iter().chain([Kind::Any]);
    let kind = known.find(|kind| u16::from(kind.qtype()) == code);
    Some(DnsQuestion {
        name: labels(&question.qname),
        kind: kind.unwrap_or(Kind::Other(code)),
        unicast: question.unicast_response,
    })
}

fn raw_record(record: &ResourceRecord<'_>) -> Option<RawRecord> {
    let length_prefixed = |bytes: &[u8]| [&[bytes.len() as u8], bytes].concat();
    let data = match &record.rdata {
        RData::A(it) => it.address.to_be_bytes().to_vec(),
        RData::AAAA(it) => it.address.to_be_bytes().to_vec(),
        RData::SRV(it) => {
            let numbers = [it.priority, it.weight, it.port].map(u16::to_be_bytes);
            let target = it
                .target
                .iter()
                .flat_map(|label| length_prefixed(label.as_ref()));
            numbers
                .into_iter()
                .flatten()
                .chain(target)
                .chain([0])
                .collect()
        }
        RData::TXT(it) => {
            let strings = it.iter_raw().flat_map(|(key, value)| match value {
                Some(value) => length_prefixed(&[key, b"=", value].concat()),
                None => length_prefixed(key),
            });
            strings.collect()
        }
        RData::NSEC(_) => return None,
        _ => Vec::new(),
    };
    (record.class == CLASS::IN).then(|| RawRecord {
        name: labels(&record.name),
        ttl: record.ttl,
        type_code: record.rdata.type_code().into(),
        data,
    })
}

fn parse_record(record: &ResourceRecord<'_>) -> Option<Record> {
    let data = match &record.rdata {
        RData::A(it) => Data::Address(IpAddr::V4(it.address.into())),
        RData::AAAA(it) => Data::Address(IpAddr::V6(it.address.into())),
        RData::PTR(it) => Data::Pointer(labels(&it.0)),
        RData::SRV(it) => Data::Service {
            host: labels(&it.target),
            port: it.port,
        },
        RData::TXT(it) => {
            let (key, value) = it.iter_raw().next()?;
            let text = [key, b"=", value.unwrap_or_default()].concat();
            Data::Text(String::from_utf8(text).ok()?)
        }
        RData::NSEC(it) => {
            let has = |kind: &Kind| it.contains(kind.code());
            Data::Only(KINDS.into_iter().filter(has).collect())
        }
        _ => return None,
    };
    Some(Record {
        name: labels(&record.name),
        ttl: record.ttl,
        unique: record.cache_flush,
        data,
    })
}

fn to_resource_record(record: &Record) -> Result<ResourceRecord<'_>, MdnsError> {
    let data = match &record.data {
        Data::Address(IpAddr::V4(v4)) => RData::A(A::from(*v4)),
        Data::Address(IpAddr::V6(v6)) => RData::AAAA(AAAA::from(*v6)),
        Data::Pointer(to) => RData::PTR(PTR(to_dns_name(to)?)),
        Data::Service { host, port } => RData::SRV(SRV {
            priority: 0,
            weight: 0,
            port: *port,
            target: to_dns_name(host)?,
        }),
        Data::Text(text) => RData::TXT(TXT::new().with_string(text)?),
        Data::Only(kinds) => {
            let codes: Vec<TYPE> = kinds.iter().map(|kind| kind.code()).collect();
            RData::NSEC(NSEC::from_types(to_dns_name(&record.name)?, &codes))
        }
    };
    let resource = ResourceRecord::new(to_dns_name(&record.name)?, CLASS::IN, record.ttl, data);
    Ok(resource.with_cache_flush(record.unique))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn names() -> impl Strategy<Value = Vec<String>> {
        prop::collection::vec("[A-Za-z0-9_ -]{1,20}", 1..5)
    }

    fn kinds() -> impl Strategy<Value = Kind> {
        let others = [Kind::Any, Kind::Other(65), Kind::Other(65_280)];
        prop::sample::select([&KINDS[..], &others].concat())
    }

    fn records() -> impl Strategy<Value = Record> {
        let data = prop_oneof![
            any::<IpAddr>().prop_map(Data::Address),
            names().prop_map(Data::Pointer),
            (names(), any::<u16>()).prop_map(|(host, port)| Data::Service { host, port }),
            "[a-z]{1,9}=[ -~]{0,40}".prop_map(Data::Text),
            prop::sample::subsequence(KINDS.to_vec(), 1..=KINDS.len()).prop_map(Data::Only),
        ];
        (names(), any::<u32>(), any::<bool>(), data).prop_map(|(name, ttl, unique, data)| Record {
            name,
            ttl,
            unique,
            data,
        })
    }

    #[test]
    fn records_are_compared_uncompressed() {
        let data = Data::Service {
            host: vec!["a".into(), "local".into()],
            port: 80,
        };
        let record = Record {
            name: vec!["local".into()],
            ttl: 120,
            unique: true,
            data,
        };
        let raw = record.raw().unwrap();
        assert_eq!(raw.type_code, 33);
        assert_eq!(raw.data, b"\0\0\0\0\0\x50\x01a\x05local\0");
        let header = b"\0\0\x84\0\0\0\0\x01\0\0\0\0";
        let compressed = b"\x05local\0\0\x21\x80\x01\0\0\0\x78\0\x0a\0\0\0\0\0\x50\x01a\xc0\x0c";
        let mut bytes = [&header[..], compressed].concat();
        assert_eq!(Received::parse(&bytes).unwrap().claims, [raw]);
        bytes[3] = 3;
        assert_eq!(Received::parse(&bytes), Err(MdnsError), "a response code");
    }

    proptest! {
        #[test]
        fn message_round_trips(
            id: u16, is_response: bool,
            questions in prop::collection::vec((names(), kinds(), any::<bool>()), 0..3),
            answers in prop::collection::vec(records(), 0..4),
            others in prop::collection::vec(records(), 0..4),
        ) {
            let questions = questions.into_iter();
            let questions =
                questions.map(|(name, kind, unicast)| DnsQuestion { name, kind, unicast });
            let message =
                Message { id, is_response, questions: questions.collect(), answers, others };
            prop_assert_eq!(Message::parse(&message.emit()), Ok(message));
        }

        #[test]
        fn parser_never_panics(bytes: Vec<u8>, at: prop::sample::Index, byte: u8) {
            let _ = Message::parse(&bytes);
            let name = vec!["a".into(), "local".into()];
            let dns_question = DnsQuestion { name, kind: Kind::V4, unicast: false };
            let mut valid = Message { questions: vec![dns_question], ..Message::default() }.emit();
            let at = at.index(valid.len());
            valid[at] = byte;
            let _ = Message::parse(&valid);
        }
    }
}
