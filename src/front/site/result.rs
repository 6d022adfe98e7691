//! The results of the methods for sites.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The result of `get_sites`. The members that may be missing need the scope write.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SiteList {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files_only_at_home: Option<BTreeMap<String, u64>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_buckets: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only_at_home: Option<Vec<String>>,
    pub port: u16,
    pub restricted: bool,
    pub sites: Vec<SiteRow>,
}

/// A site.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SiteRow {
    #[serde(flatten)]
    pub details: Option<SiteDetails>,
    pub last_seen_ago_s: Option<u64>,
    pub linked: bool,
    pub name: String,
    pub paired: bool,
}

/// A site's settings, link and copies.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SiteDetails {
    #[serde(flatten)]
    pub ring: RingDetails,
    pub allow: String,
    pub board: Option<String>,
    pub boards: usize,
    pub carry: Vec<String>,
    pub copies: Vec<CopyRow>,
    pub has_rate: bool,
    pub invited: bool,
    pub local: bool,
    pub map_port: bool,
    pub offered: Vec<String>,
    pub problem: Option<String>,
    pub rate_kib: u32,
    pub reach: Vec<String>,
    pub remote_copies: Vec<CopyRow>,
    pub router_problem: Option<String>,
    pub serve: bool,
    pub shares: Vec<String>,
    pub through: Option<String>,
}

/// The copies of whole rings between this ring and a site.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RingDetails {
    pub encryption: Option<Encryption>,
    pub left_out: Vec<String>,
    pub offers_ring: bool,
    pub remote_ring_copy: Option<CopyRow>,
    pub ring_copy: Option<CopyRow>,
    pub ring_restore: Option<CopyRow>,
    pub shares_ring: bool,
}

/// The ways to open a site's copy of this ring.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Encryption {
    pub has_password: bool,
    pub has_sheet: bool,
    pub is_locked: bool,
    /// The parts that the site keeps without encryption.
    pub readable: Vec<String>,
    /// The side that has to update before those are encrypted: "keeper" or "owner".
    pub waits_for: Option<String>,
}

/// A copy or a restore.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CopyRow {
    #[serde(flatten)]
    pub ring: Option<RingParts>,
    #[serde(flatten)]
    pub ring_restore: Option<Restored>,
    /// For a single share that this ring keeps or restores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<Option<String>>,
    pub bytes: u64,
    pub done: bool,
    pub earlier_ring: bool,
    pub held: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_days: Option<Option<u32>>,
    pub lacking: u64,
    pub lacking_bytes: u64,
    pub left_s: Option<u64>,
    pub limited_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<Option<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing: Option<u64>,
    pub objects: u64,
    pub old_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part: Option<bool>,
    pub problem: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public: Option<bool>,
    pub restore: bool,
    pub running: bool,
    pub share: String,
    pub whole_at: Option<u64>,
}

/// The parts of the copy of a whole ring.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RingParts {
    pub held_parts: Vec<String>,
    pub parts: Vec<PartRow>,
    pub waiting_parts: Vec<String>,
}

/// A bucket of such a copy, or its keys and scripts.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PartRow {
    pub bucket: Option<String>,
    pub bytes: u64,
    pub held: bool,
    pub lacking: u64,
    pub lacking_bytes: u64,
    pub objects: u64,
    pub readable: bool,
    pub running: bool,
    pub share: String,
    pub title: String,
    pub whole_at: Option<u64>,
}

/// The findings of the restore of a whole ring.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Restored {
    pub beside: Vec<String>,
    pub left_out: u64,
    pub missing_parts: Vec<String>,
    pub note: Option<String>,
    pub only_keys: bool,
    pub report: Option<String>,
    pub skipped: u64,
    pub skipped_keys: Vec<String>,
    pub stopped: bool,
}

/// The result of `invite_site`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Invited {
    pub expires_s: u64,
    pub invitation: String,
    pub name: String,
}

/// The result of `add_site`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Paired {
    pub boards: usize,
    pub name: String,
}

/// The copy or restore that a method has begun, changed or ended.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CopyChange {
    /// For a whole ring: the parts whose held changes were accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accepted: Option<Vec<String>>,
    pub bucket: Option<String>,
    pub share: String,
    pub site: String,
}

/// The result of `get_copy_key`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct CopyKey {
    pub key: String,
    pub site: String,
}

/// The result of `unlock_copy`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Unlocked {
    pub site: String,
}
