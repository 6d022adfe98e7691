//! Definitions that boards without protocol 5 must not run.
//!
//! Such a board ignores JSON members that it does not know, so it would run a newer definition
//! differently. The stored form of such a definition therefore ends with [`TAG_BYTE`]. The older
//! board cannot decode that: it keeps and forwards the definition, and counts it as unreadable.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::IgnoredAny;
use tz::timezone::TimeZoneSettings;

use roundel_base::program::{Definition, Kind};

/// The byte that follows a definition which needs protocol 5.
pub(super) const TAG_BYTE: u8 = 5;

#[derive(Deserialize)]
struct Zoned {
    zone: Option<String>,
}

/// The members that older boards know, separated by spaces. They may ignore the `address` of a
/// device, which only restricts who receives the device's secrets.
fn known_members(kind: Kind) -> &'static str {
    match kind {
        Kind::Method => "name code timeout parallel scope grant paused",
        Kind::Timer | Kind::Trigger => {
            "name duration at zone loop prefix event sweep method params dest retry split paused"
        }
        Kind::Route => "name src dest type cond params rank paused",
        Kind::Alias => "name method defaults paused",
        Kind::Device => "name url usn address headers paused",
        Kind::Zone
        | Kind::Token
        | Kind::Hook
        | Kind::Label
        | Kind::S3Key
        | Kind::PublicBucket
        | Kind::Site
        | Kind::SiteBoards
        | Kind::Copy
        | Kind::Council => "",
    }
}

/// Names the part of a definition that needs protocol 5; `None` if every release can run it.
pub fn new_feature(definition: &Definition) -> Option<String> {
    if known_members(definition.kind).is_empty() {
        return Some("a ring-wide setting".to_owned());
    }
    let members: BTreeMap<String, IgnoredAny> =
        serde_json::from_str(&definition.text).unwrap_or_default();
    let is_known = |name: &String| {
        known_members(definition.kind)
            .split(' ')
            .any(|it| it == name)
    };
    if let Some(name) = members.into_keys().find(|name| !is_known(name)) {
        return Some(format!("'{name}'"));
    }
    // Read from the text, because a paused timer has no schedule.
    let zoned: Zoned = serde_json::from_str(&definition.text).ok()?;
    let is_new = zoned.zone.is_some_and(|zone| !is_plain_rule(&zone));
    is_new.then(|| "this time zone".to_owned())
}

/// Whether a time zone is a POSIX rule without extensions, which boards of every release can read.
pub fn is_plain_rule(zone: &str) -> bool {
    let settings = TimeZoneSettings::new(&[], |_| Err("no file is read".into()));
    settings.parse_posix_tz(zone).is_ok()
}
