//! Multicast DNS: a packet read into the questions and records this product acts on, and one
//! written.
//!
//! The `simple-dns` crate reads and writes the bytes; records of other types are left out. What is
//! answered is `proto/mdns`. Source: RFC 1035 §4, RFC 6762 §18, RFC 6763.

use std::net::IpAddr;

use simple_dns::rdata::{A, AAAA, NSEC, PTR, RData, SRV, TXT};
use simple_dns::{CLASS, Label, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, TYPE};
use simple_dns::{ResourceRecord, SimpleDnsError};

/// Bytes of a packet (RFC 6762 §17).
pub const PACKET_BYTES_MAX: usize = 9_000;
/// Bytes of one label of a name (RFC 1035 §2.3.4).
pub const LABEL_BYTES_MAX: usize = 63;

/// What a record says of its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    /// A or AAAA.
    Address(IpAddr),
    /// PTR: the labels of another name.
    Pointer(Vec<String>),
    /// SRV, of a host's port.
    Service {
        /// The labels of the host's name.
        host: Vec<String>,
        /// Its port.
        port: u16,
    },
    /// TXT of one string, `key=value`.
    Text(String),
    /// NSEC: there are records of these types, and no others.
    Only(Vec<Kind>),
}

/// A type of records, or what a question asks for.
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
    /// Whatever there is.
    Any,
}

/// A record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The labels of its name; compared without letter case.
    pub name: Vec<String>,
    /// Seconds for which it holds; 0 takes it back.
    pub ttl: u32,
    /// It stands alone: others of its name and type are out of date.
    pub unique: bool,
    /// What it says.
    pub data: Data,
}

/// A question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asked {
    /// The labels of the name.
    pub name: Vec<String>,
    /// What is wanted of it.
    pub kind: Kind,
    /// An answer to the asker alone would do.
    pub unicast: bool,
}

/// A packet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// 0 but for clients that know plain DNS only.
    pub id: u16,
    /// It answers.
    pub is_response: bool,
    /// What is asked.
    pub questions: Vec<Asked>,
    /// What answers, or with questions what the asker knows.
    pub answers: Vec<Record>,
    /// What is claimed by a question before it is used, or goes with an answer.
    pub others: Vec<Record>,
}

/// The bytes are not a DNS packet, or the message does not fit one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a packet of DNS")]
pub struct MdnsError;

impl From<SimpleDnsError> for MdnsError {
    fn from(_: SimpleDnsError) -> Self {
        MdnsError
    }
}

impl Data {
    /// The type of its record; none of one that says what there is not.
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

/// Names are equal without regard to letter case (RFC 6762 §16).
pub fn is_same(name: &[String], other: &[String]) -> bool {
    let pairs = name.iter().zip(other);
    name.len() == other.len() && pairs.into_iter().all(|(a, b)| a.eq_ignore_ascii_case(b))
}

impl Message {
    /// Reads a packet; questions and records of other types are left out, and so are questions
    /// whose name is not UTF-8 (RFC 6762 §16).
    ///
    /// # Errors
    /// [`MdnsError`].
    pub fn parse(bytes: &[u8]) -> Result<Self, MdnsError> {
        let packet = Packet::parse(bytes)?;
        let records = |all: &[ResourceRecord<'_>]| all.iter().filter_map(record).collect();
        let mut others: Vec<Record> = records(&packet.name_servers);
        others.extend(packet.additional_records.iter().filter_map(record));
        Ok(Message {
            id: packet.id(),
            is_response: packet.has_flags(PacketFlag::RESPONSE),
            questions: packet.questions.iter().filter_map(asked).collect(),
            answers: records(&packet.answers),
            others,
        })
    }

    /// The bytes; empty where [`Message::try_emit`] fails.
    pub fn emit(&self) -> Vec<u8> {
        self.try_emit().unwrap_or_default()
    }

    /// The bytes.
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
        for asked in &self.questions {
            let (kind, class) = (asked.kind.asks(), QCLASS::CLASS(CLASS::IN));
            let question = Question::new(name(&asked.name)?, kind, class, asked.unicast);
            packet.questions.push(question);
        }
        packet.answers = self
            .answers
            .iter()
            .map(resource)
            .collect::<Result<_, _>>()?;
        let others = self.others.iter().map(resource).collect::<Result<_, _>>()?;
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
    fn asks(self) -> QTYPE {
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
        }
    }
}

const KINDS: [Kind; 5] = [Kind::V4, Kind::V6, Kind::Pointer, Kind::Service, Kind::Text];

fn labels(name: &Name<'_>) -> Vec<String> {
    name.iter().map(ToString::to_string).collect()
}

fn name(labels: &[String]) -> Result<Name<'_>, MdnsError> {
    let labels = labels.iter().map(|text| Label::new(text.as_bytes()));
    Ok(Name::new_with_labels(
        &labels.collect::<Result<Vec<_>, _>>()?,
    ))
}

fn asked(question: &Question<'_>) -> Option<Asked> {
    // Replacement characters would change the name and could make a label too long to repeat.
    if question
        .qname
        .iter()
        .any(|label| str::from_utf8(label.as_ref()).is_err())
    {
        return None;
    }
    let kind = match question.qtype {
        QTYPE::ANY => Kind::Any,
        asks => KINDS.into_iter().find(|kind| kind.asks() == asks)?,
    };
    Some(Asked {
        name: labels(&question.qname),
        kind,
        unicast: question.unicast_response,
    })
}

fn record(record: &ResourceRecord<'_>) -> Option<Record> {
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

fn resource(record: &Record) -> Result<ResourceRecord<'_>, MdnsError> {
    let data = match &record.data {
        Data::Address(IpAddr::V4(v4)) => RData::A(A::from(*v4)),
        Data::Address(IpAddr::V6(v6)) => RData::AAAA(AAAA::from(*v6)),
        Data::Pointer(to) => RData::PTR(PTR(name(to)?)),
        Data::Service { host, port } => RData::SRV(SRV {
            priority: 0,
            weight: 0,
            port: *port,
            target: name(host)?,
        }),
        Data::Text(text) => RData::TXT(TXT::new().with_string(text)?),
        Data::Only(kinds) => {
            let codes: Vec<TYPE> = kinds.iter().map(|kind| kind.code()).collect();
            RData::NSEC(NSEC::from_types(name(&record.name)?, &codes))
        }
    };
    let resource = ResourceRecord::new(name(&record.name)?, CLASS::IN, record.ttl, data);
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
        prop::sample::select([&KINDS[..], &[Kind::Any]].concat())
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

    proptest! {
        #[test]
        fn every_packet_is_read_back(
            id: u16, is_response: bool,
            questions in prop::collection::vec((names(), kinds(), any::<bool>()), 0..3),
            answers in prop::collection::vec(records(), 0..4),
            others in prop::collection::vec(records(), 0..4),
        ) {
            let questions = questions.into_iter();
            let questions = questions.map(|(name, kind, unicast)| Asked { name, kind, unicast });
            let message =
                Message { id, is_response, questions: questions.collect(), answers, others };
            prop_assert_eq!(Message::parse(&message.emit()), Ok(message));
        }

        #[test]
        fn no_bytes_make_the_parser_panic(bytes: Vec<u8>, at: prop::sample::Index, byte: u8) {
            let _ = Message::parse(&bytes);
            let name = vec!["a".into(), "local".into()];
            let asked = Asked { name, kind: Kind::V4, unicast: false };
            let mut sound = Message { questions: vec![asked], ..Message::default() }.emit();
            let at = at.index(sound.len());
            sound[at] = byte;
            let _ = Message::parse(&sound);
        }
    }
}
