//! The differences between what a restore has brought and the source's last inventory. They are
//! counted, and stored as files of a private bucket.

use std::collections::BTreeSet;

use md5::{Digest, Md5};

use roundel_base::id::Id;
use roundel_base::object::{BucketName, KEY_BYTES_MAX, Metadata};
use roundel_base::site::Share;
use roundel_offsite::is_readings;
use roundel_proto::object::detector::hash;
use roundel_proto::object::{Attributes, Condition, ObjectError, Ring};

use super::Pass;
use super::old::name_in;
use crate::wire::{Description, Origin};

/// The bucket with the reports of restores.
pub const REPORT_BUCKET: &str = "restore-report";
/// The skipped keys that a restore's row names.
const NAMED_KEYS_MAX: usize = 5;
/// Bytes of the list of missing files.
const LIST_BYTES_MAX: usize = 4 << 20;

/// What a complete pass has found out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// The source's bucket is public.
    pub is_public: bool,
    /// The files of the inventory that did not come back; `None` if the copy has no inventory.
    pub missing: Option<u64>,
    /// The copy has lost a part of its inventory, or has none that can be trusted.
    pub is_lacking: bool,
    /// See [`roundel_offsite::Root::left_out`].
    pub left_out: u64,
    /// The number of keys that were not restored, and the first of them.
    pub skipped: u64,
    pub skipped_keys: Vec<String>,
}

/// The state of a restore's pass.
#[derive(Default)]
pub(super) struct Notes {
    pub(super) findings: Findings,
    /// The state that is being restored.
    pub(super) origin: Option<Origin>,
    /// The keeper has lacked a file.
    pub(super) has_gap: bool,
    /// The keys that a newer or preferred state has provided.
    settled: BTreeSet<u64>,
    /// The keys whose wanted value the keeper has lacked, and the names in `list`.
    lacked: BTreeSet<u64>,
    named: BTreeSet<u64>,
    /// The listed files that the last fetch has stored or found missing.
    pub(super) done: BTreeSet<String>,
    list: String,
}

impl Notes {
    pub(super) fn settle(&mut self, key: &str) {
        self.settled.insert(hash(0, key.as_bytes()));
    }

    pub(super) fn is_settled(&self, key: &str) -> bool {
        self.settled.contains(&hash(0, key.as_bytes()))
    }

    /// Records that the keeper lacks a file, or a key.
    pub(super) fn add_gap(&mut self, name: &str, is_key: bool) {
        self.has_gap = true;
        self.lacked.extend(is_key.then(|| hash(0, name.as_bytes())));
    }

    pub(super) fn was_lacking(&self, key: &str) -> bool {
        self.lacked.contains(&hash(0, key.as_bytes()))
    }

    pub(super) fn is_named(&self, name: &str) -> bool {
        self.named.contains(&hash(0, name.as_bytes()))
    }

    pub(super) fn add_missing(&mut self, name: &str, has_other_version: bool) {
        *self.findings.missing.get_or_insert(0) += 1;
        if self.list.len() < LIST_BYTES_MAX {
            self.named.insert(hash(0, name.as_bytes()));
            let remark = if has_other_version {
                " (another version is there)"
            } else {
                ""
            };
            self.list += &format!("{}{remark}\n", name.replace(char::is_control, "?"));
        }
    }
}

impl<R: Ring> Pass<'_, R> {
    /// Names a key that is not restored, and stores its value as a file.
    pub(super) async fn skip_key(
        &mut self,
        key: &str,
        description: &Description,
        value: &[u8],
    ) -> Result<(), ObjectError> {
        let fields = description.metadata.clone();
        self.write_report(format!("keys/{key}"), fields, value)
            .await?;
        let findings = &mut self.notes.findings;
        findings.skipped += 1;
        if findings.skipped_keys.len() < NAMED_KEYS_MAX {
            findings.skipped_keys.push(format!("{key:.100}"));
        }
        Ok(())
    }

    pub(super) async fn store_missing(&self) -> Result<(), ObjectError> {
        let name = match self.plan.origin.share() {
            _ if self.notes.list.is_empty() => return Ok(()),
            Share::Bucket(bucket) => bucket.as_str(),
            share if is_readings(share) => "history of keys",
            Share::StrongKeys => "strong keys",
            Share::Keys(_) | Share::Settings => "ordinary keys",
        };
        let fields = vec![("content-type".into(), "text/plain; charset=utf-8".into())];
        let list = self.notes.list.as_bytes();
        self.write_report(format!("missing/{name}.txt"), fields, list)
            .await
    }

    async fn write_report(
        &self,
        name: String,
        metadata: Metadata,
        content: &[u8],
    ) -> Result<(), ObjectError> {
        let bucket = BucketName::new(REPORT_BUCKET).expect("it is valid");
        let mut key = format!("{}{name}", self.plan.restore.folder);
        if key.len() > KEY_BYTES_MAX {
            let ending = format!("~{}", Id::of(key.as_bytes()));
            key.truncate(key.floor_char_boundary(KEY_BYTES_MAX - ending.len()));
            key += &ending;
        }
        self.objects.create_bucket(&bucket, self.began_ms).await?;
        let mut writer = self.objects.writer();
        writer.write(content, 1).await?;
        let attributes = Attributes {
            time_ms: self.began_ms,
            md5: Md5::digest(content).into(),
            metadata,
            checksum: None,
        };
        let (name, written) = (name_in(&bucket, &key)?, writer.finish().await?);
        let put = self
            .objects
            .put(&name, written, attributes, &Condition::None);
        put.await.map(drop)
    }
}
