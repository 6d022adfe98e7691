//! The result of `get_sites`. A caller below the scope write gets only some of the members.

use serde::Deserialize;

use crate::output::out::{counted, format_bytes, format_ms};

/// A sentence has this many names of parts, and counts the others.
const NAMES_MAX: usize = 5;

#[derive(Debug, Deserialize)]
pub(super) struct Sites {
    /// The TCP port on which this board accepts sites.
    pub(super) port: u16,
    pub(super) restricted: bool,
    pub(super) sites: Vec<Site>,
    /// The buckets of which no site has a copy.
    #[serde(default)]
    pub(super) only_at_home: Vec<String>,
    /// The number of files in other buckets that are left out.
    #[serde(default)]
    pub(super) files_only_at_home: std::collections::BTreeMap<String, u64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Site {
    pub(super) name: String,
    /// False until the invitation is used.
    pub(super) paired: bool,
    pub(super) linked: bool,
    /// The board of this ring that has the link.
    pub(super) board: Option<String>,
    pub(super) last_seen_ago_s: Option<u64>,
    pub(super) reach: Vec<String>,
    pub(super) through: Option<String>,
    /// Whether this ring made the invitation.
    pub(super) invited: bool,
    pub(super) allow: String,
    pub(super) rate_kib: u64,
    /// Whether the owner has set the rate.
    pub(super) has_rate: bool,
    /// The link stays within one LAN.
    pub(super) local: bool,
    pub(super) router_problem: Option<String>,
    pub(super) shares_ring: bool,
    pub(super) left_out: Vec<String>,
    /// Of the site's copy of this whole ring. A board with 0.2.0 never has it.
    pub(super) encryption: Option<Encryption>,
    pub(super) offers_ring: bool,
    /// This ring's copy of the whole site.
    pub(super) ring_copy: Option<CopyState>,
    pub(super) ring_restore: Option<CopyState>,
    /// The site's copy of this whole ring.
    pub(super) remote_ring_copy: Option<CopyState>,
    pub(super) serve: bool,
    pub(super) carry: Vec<String>,
    /// What this ring shares with the site.
    pub(super) shares: Vec<String>,
    /// What the site shares with this ring.
    pub(super) offered: Vec<String>,
    /// The copies that this ring keeps, and its restores.
    pub(super) copies: Vec<CopyState>,
    /// The site's copies of this ring's shares, as it reports them.
    pub(super) remote_copies: Vec<CopyState>,
    pub(super) problem: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Encryption {
    pub(super) has_sheet: bool,
    /// The keeper stores the key under the owner's current password.
    pub(super) has_password: bool,
    /// This ring lacks the key, which a restore needs.
    pub(super) is_locked: bool,
    /// The titles of the parts that the keeper can still read.
    pub(super) readable: Vec<String>,
    pub(super) waits_for: Option<Party>,
}

/// Who must act before a readable copy is encrypted.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Party {
    Keeper,
    Owner,
}

/// A copy, a restore, or one of the `parts` of a whole ring's.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct CopyState {
    pub(super) share: String,
    pub(super) bucket: Option<String>,
    pub(super) restore: bool,
    pub(super) done: bool,
    pub(super) missing: u64,
    /// For a whole ring: one row for each bucket, and one for the keys and scripts.
    pub(super) parts: Vec<CopyState>,
    /// The name of one of those rows.
    pub(super) title: String,
    /// The keeper has this part without encryption.
    pub(super) readable: bool,
    /// The restore of a whole ring brings only its keys and scripts.
    pub(super) only_keys: bool,
    /// The parts of which the copy had nothing, or no complete list.
    pub(super) missing_parts: Vec<String>,
    /// The keys that a restore has left, because they have another value here.
    pub(super) skipped: u64,
    /// The files that a restore lacks, because they were left out of the copy.
    pub(super) left_out: u64,
    /// The folder that lists what a restore did not bring.
    pub(super) report: Option<String>,
    pub(super) public: bool,
    pub(super) max_bytes: Option<u64>,
    pub(super) keep_days: Option<u64>,
    pub(super) running: bool,
    pub(super) objects: u64,
    pub(super) bytes: u64,
    pub(super) old_bytes: u64,
    pub(super) lacking: u64,
    pub(super) lacking_bytes: u64,
    pub(super) left_s: Option<u64>,
    pub(super) limited_by: Option<String>,
    pub(super) held: bool,
    /// This copy or restore is one part of that of a whole ring.
    pub(super) part: bool,
    /// The source has been replaced by a new ring.
    pub(super) earlier_ring: bool,
    /// The parts of a whole ring that have never been complete.
    pub(super) waiting_parts: Vec<String>,
    /// For the restore of a whole ring: the buckets that had to take another name.
    pub(super) beside: Vec<String>,
    pub(super) note: Option<String>,
    pub(super) stopped: bool,
    /// When the copy was last complete, in milliseconds since 1970.
    pub(super) whole_at: Option<u64>,
    pub(super) problem: Option<String>,
}

impl Site {
    /// Returns whether the whole ring is shared by a board that cannot encrypt it.
    pub(super) fn lacks_encryption(&self) -> bool {
        self.shares_ring && self.encryption.is_none()
    }

    /// Returns a `roundel site` command for a share. Another ring may have chosen the
    /// share's name, so it is quoted unless a shell takes it literally.
    pub(super) fn command(&self, verb: &str, share: &str, options: &str) -> String {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/".contains(c);
        let share = match share.chars().all(is_plain) {
            _ if share == super::EVERYTHING => String::new(),
            true => format!("{share} "),
            false => format!("'{}' ", share.replace('\'', r"'\''")),
        };
        format!("roundel site {verb} {} {share}{options}", self.name)
    }
}

impl Encryption {
    /// Says who can read the copy at this site.
    pub(super) fn describe(&self, site: &str) -> String {
        let next = self.waits_for.map(|party| match party {
            Party::Keeper => format!("encryption and new buckets wait until {site} is updated"),
            Party::Owner => "encryption waits until you log in, or confirm the sheet".to_owned(),
        });
        match (&self.readable[..], next) {
            ([], Some(next)) => next,
            ([], None) if self.is_locked => "the copy is encrypted; a restore needs the earlier \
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
    pub(super) fn openers(&self, site: &str) -> Option<String> {
        let password = match self.has_password {
            true => "your password opens it",
            false => "no password opens it yet",
        };
        let sheet = match self.has_sheet {
            true => "you have confirmed the sheet".to_owned(),
            false => format!("print its key with `roundel site sheet {site}`"),
        };
        (!self.is_locked).then(|| format!("{password}; {sheet}"))
    }
}

/// Lists the first names, and counts the others.
pub(super) fn some_of(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

impl CopyState {
    /// Returns whether a restore has ended without something.
    pub(super) fn is_partial(&self) -> bool {
        let counts = [self.missing, self.skipped, self.left_out];
        self.done && (counts != [0; 3] || !self.missing_parts.is_empty())
    }

    /// Returns whether a copy, or one of its parts, is known to lack something.
    pub(super) fn is_behind(&self) -> bool {
        self.lacking > 0 || self.whole_at.is_none() || self.parts.iter().any(Self::is_behind)
    }

    /// Describes what has arrived, such as `3 files (1.5 MiB)`.
    pub(super) fn contents(&self) -> String {
        let objects = counted(self.objects, self.noun());
        format!("{objects} ({})", format_bytes(self.bytes))
    }

    /// Describes the progress, or returns `None` if nothing is known to be lacking.
    pub(super) fn progress(&self) -> Option<String> {
        if self.lacking == 0 {
            return None;
        }
        let total = self.bytes.saturating_add(self.lacking_bytes);
        let percent = (u128::from(self.bytes) * 100).checked_div(total.into());
        Some(format!(
            "{} of {} ({}%), {} to go",
            format_bytes(self.bytes),
            format_bytes(total),
            percent.unwrap_or(0).min(99),
            counted(self.lacking, self.noun())
        ))
    }

    /// Describes the time left and what limits it, while something is lacking.
    pub(super) fn pace(&self) -> Option<String> {
        let left = self.left_s.map(|it| {
            format!(
                "about {} left, ",
                format_ms(it.max(1).saturating_mul(1_000))
            )
        });
        Some(format!(
            "{}limited by {}",
            left.unwrap_or_default(),
            self.limited_by.as_ref()?
        ))
    }

    fn noun(&self) -> &'static str {
        match self.share.starts_with("keys:") {
            true => "key",
            false => "file",
        }
    }
}
