//! Describes a whole ring's copy: each part, its encryption, and what its restore lacks.

use crate::result::CopyRow;
use roundel_base::health::sentences;
use roundel_base::site::Share;
use roundel_base::text::counted;
use roundel_offsite::is_readings;
use roundel_service::method::result::texts;

use super::key::report_folder;
use super::summary::{PartStatus, title};
use crate::definition::ring::{Form, RestorePart, RingRestore};
use crate::machine::copy::REPORT_BUCKET;
use crate::problem::{SiteProblem, missing_files};
use crate::report::SiteView;
use crate::result::{Encryption, PartRow, Restored};
use crate::wire::Hello;

impl SiteView<'_> {
    /// Returns a row for each bucket, and one for the keys and scripts.
    pub(super) fn part_rows(&self, parts: &[PartStatus<'_>]) -> Vec<PartRow> {
        let (mut buckets, keys): (Vec<_>, Vec<_>) =
            parts.iter().partition(|it| it.share.bucket().is_some());
        buckets.sort_by_key(|it| &it.share);
        let bucket_row = |part: &&PartStatus<'_>| PartRow {
            bucket: part.copy.map(|it| it.target.to_string()),
            ..self.sum_row(&part.share.to_string(), &part.share.to_string(), &[part])
        };
        let keys = (!keys.is_empty()).then(|| self.sum_row("keys:", "keys and scripts", &keys));
        buckets.iter().map(bucket_row).chain(keys).collect()
    }

    fn sum_row(&self, share: &str, title: &str, parts: &[&PartStatus<'_>]) -> PartRow {
        let files = || parts.iter().filter(|it| it.share != Share::Settings);
        let sum =
            |of: fn(&PartStatus<'_>) -> u64| files().map(|it| of(it)).fold(0, u64::saturating_add);
        let is_readable = |part: &&PartStatus<'_>| match (part.copy, &self.pairing.hello) {
            (Some(copy), _) if !copy.is_restore() => copy.form != Form::Encrypted,
            (_, Some(keeper)) => {
                keeper.copy(&part.share).is_some() && !keeper.keeps_encrypted(&part.share)
            }
            (_, None) => false,
        };
        PartRow {
            bucket: None,
            bytes: sum(|it| it.status.bytes),
            held: parts.iter().any(|it| it.is_held()),
            lacking: sum(|it| it.status.lacking),
            lacking_bytes: sum(|it| it.status.lacking_bytes),
            objects: sum(|it| it.status.objects * u64::from(!is_readings(&it.share))),
            readable: parts.iter().any(is_readable),
            running: parts.iter().any(|it| it.status.running),
            share: share.into(),
            title: title.into(),
            whole_at: parts.iter().map(|it| it.status.whole_at).min().flatten(),
        }
    }

    /// Adds to the row of a restore how it differs from what the source had.
    pub(super) fn add_findings(&self, row: &mut CopyRow, restore: &RingRestore) {
        let done = || restore.parts.iter().filter(|it| it.is_done);
        let titles = |is_named: fn(&RestorePart) -> bool| {
            Vec::from_iter(done().filter(|it| is_named(it)).map(|it| title(&it.share)))
        };
        let sum = |of: fn(&RestorePart) -> u64| done().map(of).fold(0, u64::saturating_add);
        let (missing, skipped) = (sum(|it| it.missing), sum(|it| it.skipped));
        let left_out = sum(|it| it.left_out);
        let mut parts = titles(|it| it.is_lacking);
        parts.extend(restore.absent.iter().map(title));
        let report = (done().any(|it| it.has_report))
            .then(|| format!("{REPORT_BUCKET}/{}", report_folder(restore.time_ms)));
        let more = if skipped > restore.skipped_keys.len() as u64 {
            ", and more"
        } else {
            ""
        };
        let found = [
            (!parts.is_empty())
                .then(|| format!("The copy had none or only a part of: {}.", parts.join(", "))),
            (missing > 0).then(|| {
                format!(
                    "{}: {}",
                    titles(|it| it.missing > 0).join(", "),
                    missing_files(missing)
                )
            }),
            (left_out > 0).then(|| {
                format!(
                    "{}: the copy never had {} from a bucket that was left out.",
                    titles(|it| it.left_out > 0).join(", "),
                    counted(left_out, "file")
                )
            }),
            (skipped > 0).then(|| {
                format!(
                    "This ring has kept its own value of {}: {}{more}.",
                    counted(skipped, "key"),
                    restore.skipped_keys.join(", ")
                )
            }),
            (report.as_ref()).map(|it| match skipped {
                0 => format!("The names that the copy knows are in {it}."),
                _ => format!("The copy's values, and any missing names, are in {it}."),
            }),
        ];
        if found.iter().any(Option::is_some) && row.problem.is_none() {
            row.problem = sentences(found.into_iter().flatten()).into();
        }
        row.missing = Some(missing);
        row.ring_restore = Some(Restored {
            beside: texts(restore.parts.iter().filter_map(|it| it.bucket.as_ref())),
            left_out,
            missing_parts: parts,
            note: restore.note.clone(),
            only_keys: restore.only_keys,
            report,
            skipped,
            skipped_keys: restore.skipped_keys.clone(),
            stopped: restore.is_stopped,
        });
    }

    fn keeper(&self) -> Option<&Hello> {
        self.pairing.hello.as_ref().filter(|it| it.keeps_ring())
    }

    /// Returns whether the owner has the sheet, and whether her password opens the copy.
    fn ways_to_open(&self) -> [bool; 2] {
        let offer = self.sites.offers.get(&self.site.name);
        let wrapped = self
            .key_file
            .as_ref()
            .filter(|it| it.password_settings().is_some());
        let is_kept = |(keeper, own): (&Hello, &roundel_offsite::KeyFile)| {
            let mut kept = keeper.encryption.kept_keys.iter();
            kept.any(|it| {
                (it.key_id(), it.password_settings()) == (own.key_id(), own.password_settings())
            })
        };
        [
            offer.is_some_and(|it| it.has_sheet(self.site)),
            self.keeper().zip(wrapped).is_some_and(is_kept),
        ]
    }

    /// Returns the parts that the keeper can read, except those that are shared for that purpose.
    fn readable_parts(&self) -> Vec<&Share> {
        let Some(keeper) = self.keeper() else {
            return Vec::new();
        };
        let is_readable = |(share, status): &&(Share, roundel_base::site::CopyStatus)| {
            status.objects > 0
                && !keeper.keeps_encrypted(share)
                && !self.site.shares.contains(share)
        };
        Vec::from_iter(
            keeper
                .copies
                .iter()
                .filter(is_readable)
                .map(|(share, _)| share),
        )
    }

    /// Returns whether the encryption waits for the keeper's update, or else for the owner.
    fn waits_for_keeper(&self) -> Option<bool> {
        let hello = self
            .pairing
            .hello
            .as_ref()
            .filter(|_| self.site.sharing.is_some())?;
        let offer = self.sites.offers.get(&self.site.name);
        let waits = hello.keeps_ring()
            && offer.is_some_and(|it| !it.readable.is_empty() && !it.can_be_opened(self.site));
        (waits || !hello.can_encrypt()).then_some(!hello.can_encrypt())
    }

    pub(super) fn encryption_row(&self) -> Option<Encryption> {
        if self.site.sharing.is_none() && self.keeper().is_none() {
            return None;
        }
        let [has_sheet, has_password] = self.ways_to_open();
        Some(Encryption {
            has_password,
            has_sheet,
            is_locked: (self.keeper()).is_some_and(|it| self.sites.is_locked(&self.site.name, it)),
            readable: self.readable_parts().into_iter().map(title).collect(),
            waits_for: (self.waits_for_keeper())
                .map(|it| if it { "keeper" } else { "owner" }.into()),
        })
    }

    pub(super) fn encryption_problems(&self) -> Vec<SiteProblem> {
        let (Some(hello), Some(_)) = (&self.pairing.hello, &self.site.sharing) else {
            return Vec::new();
        };
        let (waits, offered) = (
            self.waits_for_keeper(),
            self.tables.inventory.offered(self.sites, self.site),
        );
        let is_withheld = offered
            .iter()
            .any(|(share, _)| !self.sites.is_readable(self.site, share));
        let has_key = !hello.encryption.kept_keys.is_empty();
        let problems = [
            waits
                .filter(|_| !self.readable_parts().is_empty())
                .map(|waits_for_keeper| SiteProblem::Readable { waits_for_keeper }),
            (waits == Some(true) && is_withheld).then_some(SiteProblem::Waiting),
            (waits.is_none() && has_key && self.ways_to_open() == [false; 2])
                .then_some(SiteProblem::NoKey),
        ];
        problems.into_iter().flatten().collect()
    }
}
