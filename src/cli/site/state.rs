//! Descriptions of the sites and their copies.

use std::sync::LazyLock;

use crate::output::out::{counted, format_bytes, format_ms};
use roundel_site::result::{CopyRow, Encryption, PartRow, Restored, SiteDetails, SiteRow};

/// A sentence has this many names of parts, and counts the others.
const NAMES_MAX: usize = 5;

/// Returns a site's details. They are empty for a caller below the scope write.
pub(super) fn details(site: &SiteRow) -> &SiteDetails {
    static EMPTY: LazyLock<SiteDetails> = LazyLock::new(SiteDetails::default);
    site.details.as_ref().unwrap_or(&EMPTY)
}

/// Returns the findings of the restore of a whole ring. They are empty for any other copy.
pub(super) fn findings(copy: &CopyRow) -> &Restored {
    static EMPTY: LazyLock<Restored> = LazyLock::new(Restored::default);
    copy.ring_restore.as_ref().unwrap_or(&EMPTY)
}

/// Returns the parts of a whole ring: one for each bucket, and one for the keys and scripts.
pub(super) fn parts(copy: &CopyRow) -> &[PartRow] {
    copy.ring.as_ref().map_or(&[], |it| &it.parts)
}

/// Returns whether the whole ring is shared by a board that cannot encrypt it.
pub(super) fn lacks_encryption(site: &SiteRow) -> bool {
    details(site).ring.shares_ring && details(site).ring.encryption.is_none()
}

/// Returns a `roundel site` command for a share. Another ring may have chosen the
/// share's name, so it is quoted unless a shell takes it literally.
pub(super) fn command(site: &SiteRow, verb: &str, share: &str, options: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/".contains(c);
    let share = match share.chars().all(is_plain) {
        _ if share == super::EVERYTHING => String::new(),
        true => format!("{share} "),
        false => format!("'{}' ", share.replace('\'', r"'\''")),
    };
    format!("roundel site {verb} {} {share}{options}", site.name)
}

/// Says who can read the copy at this site.
pub(super) fn describe_encryption(encryption: &Encryption, site: &str) -> String {
    let next = encryption.waits_for.as_deref().map(|party| match party {
        "keeper" => format!("encryption and new buckets wait until {site} is updated"),
        _ => "encryption waits until you log in, or confirm the sheet".to_owned(),
    });
    match (&encryption.readable[..], next) {
        ([], Some(next)) => next,
        ([], None) if encryption.is_locked => "the copy is encrypted; a restore needs the earlier \
                                               ring's recovery sheet or password"
            .to_owned(),
        ([], None) => format!("the copy is encrypted, so {site} cannot read it"),
        (parts, next) => format!(
            "{site} can still read {}; {}",
            some_of(parts),
            next.as_deref().unwrap_or("encryption is under way")
        ),
    }
}

/// Says what opens the copy, unless this ring lacks its key.
pub(super) fn openers(encryption: &Encryption, site: &str) -> Option<String> {
    let password = match encryption.has_password {
        true => "your password opens it",
        false => "no password opens it yet",
    };
    let sheet = match encryption.has_sheet {
        true => "you have confirmed the sheet".to_owned(),
        false => format!("print its key with `roundel site sheet {site}`"),
    };
    (!encryption.is_locked).then(|| format!("{password}; {sheet}"))
}

/// Lists the first names, and counts the others.
pub(super) fn some_of(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// Returns whether a restore has ended without something.
pub(super) fn is_partial(copy: &CopyRow) -> bool {
    let found = findings(copy);
    let counts = [copy.missing.unwrap_or(0), found.skipped, found.left_out];
    copy.done && (counts != [0; 3] || !found.missing_parts.is_empty())
}

/// Returns whether a copy, or one of its parts, is known to lack something.
pub(super) fn is_behind(copy: &CopyRow) -> bool {
    let is_part_behind = |it: &PartRow| it.lacking > 0 || it.whole_at.is_none();
    copy.lacking > 0 || copy.whole_at.is_none() || parts(copy).iter().any(is_part_behind)
}

/// Describes what has arrived, such as `3 files (1.5 MiB)`.
pub(super) fn contents(copy: &CopyRow) -> String {
    let objects = counted(copy.objects, noun(copy));
    format!("{objects} ({})", format_bytes(copy.bytes))
}

/// Describes the progress, or returns `None` if nothing is known to be lacking.
pub(super) fn progress(copy: &CopyRow) -> Option<String> {
    if copy.lacking == 0 {
        return None;
    }
    let total = copy.bytes.saturating_add(copy.lacking_bytes);
    let percent = (u128::from(copy.bytes) * 100).checked_div(total.into());
    Some(format!(
        "{} of {} ({}%), {} to go",
        format_bytes(copy.bytes),
        format_bytes(total),
        percent.unwrap_or(0).min(99),
        counted(copy.lacking, noun(copy))
    ))
}

/// Describes the time left and what limits it, while something is lacking.
pub(super) fn pace(copy: &CopyRow) -> Option<String> {
    let left = copy.left_s.map(|it| {
        format!(
            "about {} left, ",
            format_ms(it.max(1).saturating_mul(1_000))
        )
    });
    Some(format!(
        "{}limited by {}",
        left.unwrap_or_default(),
        copy.limited_by.as_ref()?
    ))
}

fn noun(copy: &CopyRow) -> &'static str {
    match copy.share.starts_with("keys:") {
        true => "key",
        false => "file",
    }
}
