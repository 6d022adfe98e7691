//! Writes the keys and definitions of an extraction in the format of `roundel backup`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use serde_json::value::RawValue;

use super::Report;
use crate::backup::{self, Header, Trailer};
use crate::export::line;
use crate::system;
use roundel_base::expiry;
use roundel_base::item::{Item, Key, Value};
use roundel_base::limit;
use roundel_base::merge::{self, Kind};
use roundel_base::object::BucketName;
use roundel_base::strong::PREFIX;
use roundel_offsite::Entry;
use roundel_proto::board::stored_strong_keys;
use roundel_proto::program::Definitions;
use roundel_runtime::store::extract::{Extraction, Source};

const OMITTED: &str = "locks and strong keys that expire; the history of keys; credentials, \
    S3 keys, sites and the council";

/// The backup of the keys in one bucket of an encrypted copy. They belong to another ring, so they
/// stay apart from the keys of the disk's own.
pub(super) struct KeyExport {
    file: BufWriter<File>,
    count: u64,
}

impl KeyExport {
    /// Creates `to/keys/BUCKET.jsonl`.
    pub(super) fn create(to: &Path, bucket: &BucketName) -> io::Result<Self> {
        fs::create_dir_all(to.join("keys"))?;
        let mut file = create(&to.join(format!("keys/{bucket}.jsonl")))?;
        let header = Header {
            backup: backup::FORMAT,
            created: String::new(),
            omitted: vec!["locks and strong keys that expire; scripts and settings".to_owned()],
            program: backup::Program::new(),
        };
        writeln!(file, "{}", line(&header))?;
        Ok(KeyExport { file, count: 0 })
    }

    /// Adds a key, whose value has been written to `path`.
    pub(super) fn add(
        &mut self,
        entry: &Entry,
        path: &Path,
        report: &mut Report,
    ) -> io::Result<()> {
        let deadline_ms = entry
            .header("x-amz-meta-expires-ms")
            .map(|it| it.parse().unwrap_or(0));
        if has_passed(deadline_ms) || deadline_ms.is_some() && entry.name.starts_with(PREFIX) {
            return Ok(());
        }
        let key = Key::new(&entry.name).ok();
        let Some(key) = key.filter(|_| entry.size <= limit::VALUE_BYTES_MAX as u64) else {
            return report.add_problem(&format!("{}: no ring can store this key", entry.name));
        };
        let bytes = fs::read(path)?;
        let is_json = entry.header("content-type") == Some("application/json")
            && serde_json::from_slice::<&RawValue>(&bytes).is_ok();
        let value = match is_json {
            true => Value::Json(bytes.into()),
            false => Value::Binary(bytes.into()),
        };
        (self.count, report.keys) = (self.count + 1, report.keys + 1);
        write_item(
            &mut self.file,
            &key,
            &value,
            entry.header("x-amz-meta-type"),
            deadline_ms,
        )
    }

    pub(super) fn finish(mut self, complete: bool) -> io::Result<()> {
        let end = self.count;
        writeln!(self.file, "{}", line(&Trailer { end, complete }))?;
        self.file.flush()
    }
}

/// Writes the backup. It has the secrets of devices, so only its owner may read it.
pub(super) fn write(
    data: &Extraction,
    sources: Vec<Source>,
    path: &Path,
    report: &mut Report,
) -> io::Result<()> {
    let mut file = create(path)?;
    let (header, is_whole) = (header(&sources)?, sources.iter().any(|it| it.is_whole));
    writeln!(file, "{}", line(&header))?;
    let earlier = report.keys;
    let has_rows = sources.iter().any(|it| !it.rows.is_empty());
    let logs = sources
        .into_iter()
        .filter_map(|it| stored_strong_keys(it.rows));
    let newest = logs.max_by_key(|(revision, _)| *revision);
    if has_rows && newest.is_none() {
        report.add_problem("the strong keys cannot be read")?;
    }
    let strong: BTreeMap<Key, Value> = newest.into_iter().flat_map(|(_, keys)| keys).collect();
    for item in data.items(&[]) {
        let Item { key, record } = item?;
        let deadline_ms = expiry::deadline_ms(&record.version);
        let is_current = !strong.contains_key(&key) && !has_passed(deadline_ms);
        if key.is_own() {
            break;
        } else if let Some(value) = record.value.filter(|_| is_current) {
            let value = merge::shown(value, &record.version);
            write_item(
                &mut file,
                &key,
                &value,
                merge::kind_of(&record.version).map(Kind::as_str),
                deadline_ms,
            )?;
            report.keys += 1;
        }
    }
    for (key, value) in &strong {
        write_item(&mut file, key, value, None, None)?;
        report.keys += 1;
    }
    let (end, complete) = (report.keys - earlier, is_whole);
    writeln!(file, "{}", line(&Trailer { end, complete }))?;
    file.flush()
}

fn has_passed(deadline_ms: Option<u64>) -> bool {
    deadline_ms.is_some_and(|it| u128::from(it) <= system::now().as_millis())
}

fn create(path: &Path) -> io::Result<BufWriter<File>> {
    let mut options = File::options();
    let file = options.write(true).create_new(true).mode(0o600).open(path);
    file.map(BufWriter::new)
}

fn header(sources: &[Source]) -> io::Result<Header> {
    let mut all = Definitions::default();
    for stored in sources
        .iter()
        .filter_map(|it| Definitions::from_bytes(it.program.as_ref()?).ok())
    {
        all.merge(stored.compare(Vec::new()).0);
    }
    let program = roundel_service::program::exported_text(&all.program());
    Ok(Header {
        backup: backup::FORMAT,
        created: String::new(),
        omitted: vec![OMITTED.to_owned()],
        program: serde_json::from_str(&program)?,
    })
}

fn write_item(
    file: &mut impl Write,
    key: &Key,
    value: &Value,
    kind: Option<&str>,
    deadline_ms: Option<u64>,
) -> io::Result<()> {
    let value = match value {
        Value::Json(text) => format!(
            "\"value\":{}",
            String::from_utf8_lossy(text).replace(['\n', '\r'], " ")
        ),
        Value::Binary(bytes) => format!("\"value_base64\":\"{}\"", STANDARD.encode(bytes)),
    };
    let mut more = String::from_iter(kind.map(|it| format!(",\"type\":{}", json!(it))));
    more.extend(deadline_ms.map(|it| format!(",\"expires_ms\":{it}")));
    writeln!(file, "{{\"key\":{},{value}{more}}}", json!(key.as_str()))
}
