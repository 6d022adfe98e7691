//! The names of a board and their records. Source: RFC 6762 §6.1, §6.2 and §10, RFC 6763 §12.

use std::net::IpAddr;

use roundel_wire::mdns::DRIVE_PATH;
use roundel_wire::mdns::{Data, Kind, LABEL_BYTES_MAX, Record, is_same};

use super::{RING_NAME, Settings};

/// The TTL in seconds of records that contain a host name, and of all others (§10).
pub(super) const HOST_TTL: u32 = 120;
/// The TTL in seconds of `roundel.local`. It is short, because a client may miss the announcement
/// of the board that takes over the name.
pub(super) const RING_TTL: u32 = 10;
const OTHER_TTL: u32 = 4_500;
/// The highest conflict suffix. After it, the plain name is tried again.
const NUMBER_MAX: u32 = 99;

/// The host name and the service name, each with the number that resolved its conflicts.
#[derive(Debug)]
pub(super) struct Names {
    settings: Settings,
    host_number: u32,
    service_number: u32,
}

impl Names {
    pub(super) fn new(settings: Settings) -> Self {
        Names {
            settings,
            host_number: 1,
            service_number: 1,
        }
    }

    /// `NAME.local`, or `NAME-2.local`.
    pub(super) fn host(&self) -> Vec<String> {
        let suffix = (self.host_number > 1).then(|| format!("-{}", self.host_number));
        local(&[&with_suffix(host_label(&self.settings.name), suffix)])
    }

    /// `NAME._http._tcp.local`, or `NAME (2)._http._tcp.local`.
    pub(super) fn service(&self) -> Vec<String> {
        let suffix = (self.service_number > 1).then(|| format!(" ({})", self.service_number));
        let instance = with_suffix(self.settings.name.clone(), suffix);
        local(&[&instance, "_http", "_tcp"])
    }

    pub(super) fn rename_host(&mut self) {
        self.host_number = self.host_number % NUMBER_MAX + 1;
    }

    pub(super) fn rename_service(&mut self) {
        self.service_number = self.service_number % NUMBER_MAX + 1;
    }

    /// Returns the web page's records: the shared PTR records and its own SRV and TXT.
    pub(super) fn service_records(&self) -> Vec<Record> {
        let (host, path) = (self.host(), self.settings.path);
        self.records_of(self.service(), host, path)
    }

    /// Returns the records of the network drive, which like its host name is the whole ring's.
    pub(super) fn drive_records(&self, needs_tls: bool) -> Vec<Record> {
        let kind = if needs_tls { "_webdavs" } else { "_webdav" };
        let (name, host) = (local(&[RING_NAME, kind, "_tcp"]), local(&[RING_NAME]));
        self.records_of(name, host, &format!("{DRIVE_PATH}/"))
    }

    fn records_of(&self, name: Vec<String>, host: Vec<String>, path: &str) -> Vec<Record> {
        let (all, kind) = (local(&["_services", "_dns-sd", "_udp"]), &name[1..]);
        let port = self.settings.port;
        vec![
            record(kind, OTHER_TTL, false, Data::Pointer(name.clone())),
            record(&all, OTHER_TTL, false, Data::Pointer(kind.to_vec())),
            record(&name, HOST_TTL, true, Data::Service { host, port }),
            record(&name, OTHER_TTL, true, Data::Text(format!("path={path}"))),
        ]
    }
}

/// Returns the label under which a board with this name is announced. Dots are replaced because
/// they would split the label.
pub fn host_label(name: &str) -> String {
    name.replace('.', "-")
}

/// These labels, followed by `local`.
pub(super) fn local(labels: &[&str]) -> Vec<String> {
    let labels = labels.iter().chain(&["local"]);
    labels.map(|&label| label.to_owned()).collect()
}

/// The A and AAAA records of a name.
pub(super) fn addresses(name: &[String], addresses: &[IpAddr]) -> Vec<Record> {
    let of = |address: &IpAddr| record(name, HOST_TTL, true, Data::Address(*address));
    addresses.iter().map(of).collect()
}

/// Returns the NSEC record that lists the types of a name, or `None` unless the name is unique to
/// this board.
pub(super) fn negative(name: &[String], records: &[Record]) -> Option<Record> {
    let named = records.iter().filter(|it| is_same(&it.name, name));
    let first = named.clone().find(|it| it.unique)?;
    let has = |kind: &Kind| named.clone().any(|it| it.data.kind() == Some(*kind));
    let kinds = [Kind::V4, Kind::V6, Kind::Service, Kind::Text];
    let data = Data::Only(kinds.into_iter().filter(has).collect());
    Some(record(&first.name, first.ttl.min(HOST_TTL), true, data))
}

/// Returns the additional records for these answers, which the receiver would query next: the
/// service of a PTR, the host of an SRV, and the other address family or the NSEC that denies it.
pub(super) fn additional_to(answers: &[Record], records: &[Record]) -> Vec<Record> {
    let mut all = answers.to_vec();
    let mut next = 0;
    while let Some(known) = all.get(next) {
        next += 1;
        let name = match &known.data {
            Data::Pointer(name) | Data::Service { host: name, .. } => name.clone(),
            Data::Address(_) => known.name.clone(),
            Data::Text(_) | Data::Only(_) => continue,
        };
        let named = records
            .iter()
            .filter(|it| it.unique && is_same(&it.name, &name));
        let has = |kind| named.clone().any(|it| it.data.kind() == Some(kind));
        let denial = negative(&name, records).filter(|_| has(Kind::V4) != has(Kind::V6));
        for record in named.cloned().chain(denial) {
            if !all.contains(&record) {
                all.push(record);
            }
        }
    }
    all.split_off(answers.len())
}

fn record(name: &[String], ttl: u32, unique: bool, data: Data) -> Record {
    Record {
        name: name.to_vec(),
        ttl,
        unique,
        data,
    }
}

/// Appends a suffix to a label, truncating the label to make room.
fn with_suffix(mut label: String, suffix: Option<String>) -> String {
    let suffix = suffix.unwrap_or_default();
    while label.len() + suffix.len() > LABEL_BYTES_MAX {
        label.pop();
    }
    label + &suffix
}
