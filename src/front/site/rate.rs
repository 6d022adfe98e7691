//! The limit on the rate of a link, and what the owner is told about it.
//!
//! A rate that the owner has set always applies. The default protects the uplink of a home that
//! sends its data. So it does not apply to a ring that shares nothing, to a link within one LAN, or
//! while a restore runs.

use std::time::Duration;

use roundel_base::site::{RATE_KIB_DEFAULT, RATE_KIB_MAX};

use super::Sites;
use super::definition::Site;
use super::link::SiteLink;
use super::report::SiteView;

/// A site counts as restoring for this long after it has read from its copy.
const RESTORE_PAUSE_MAX: Duration = Duration::from_secs(60);

impl Sites<'_> {
    /// Returns this ring's limit in KiB/s.
    pub(super) fn own_rate_kib(&self, site: &Site, link: Option<&SiteLink>) -> u32 {
        let (sites, now) = (self.definitions(), self.service.now().time);
        let read_at = self.with_pairing(site.pairing, |state| state.restore_read);
        let has_restore = read_at.is_some_and(|at| now.since(at) < RESTORE_PAUSE_MAX)
            || (sites.copies_of(&site.name)).any(|copy| copy.is_restore() && !copy.done);
        let sends = site.sharing.is_some() || !site.shares.is_empty();
        let has_default = sends && !has_restore && !link.is_some_and(SiteLink::is_local);
        let default = if has_default {
            RATE_KIB_DEFAULT
        } else {
            RATE_KIB_MAX
        };
        site.chosen_rate_kib().unwrap_or(default)
    }

    /// Records that a site reads its copy. The first read changes this ring's hello.
    pub(super) fn note_restore_read(&self, link: &SiteLink) {
        let now = self.service.now().time;
        let last = self.with_pairing(link.pairing, |state| state.restore_read.replace(now));
        if last.is_none_or(|at| now.since(at) >= RESTORE_PAUSE_MAX) {
            link.news.send_replace(());
        }
    }
}

impl SiteView<'_> {
    /// Returns the seconds that these bytes need, if that is known, and the words that continue
    /// "limited by".
    pub(super) fn pace(&self, bytes: u64, is_inbound: bool) -> (Option<u64>, String) {
        let (pairing, name) = (self.pairing, &self.site.name);
        let own = pairing.rate_kib.unwrap_or(self.site.rate_kib);
        let theirs = pairing
            .hello
            .as_ref()
            .map_or(RATE_KIB_MAX, |it| it.rate_kib);
        let limit_kib = own.min(theirs).min(RATE_KIB_MAX);
        let limit = (limit_kib < RATE_KIB_MAX).then_some(u64::from(limit_kib) * 1_024);
        let measured = pairing.progress[usize::from(!is_inbound)].bytes_per_s();
        // Headers and comparisons take their share of the rate.
        let is_limited = limit.is_some_and(|limit| measured.is_none_or(|it| 3 * it >= 2 * limit));
        let cause = match self.site.chosen_rate_kib() {
            _ if !is_limited && pairing.is_local => "the speed of the network and the disks".into(),
            _ if !is_limited => "the speed of the internet connection or the disks".to_owned(),
            _ if theirs < own => format!("the rate of {limit_kib} KiB/s in the settings at {name}"),
            Some(_) => format!("the rate of {limit_kib} KiB/s in your settings of {name}"),
            None => format!(
                "the default rate of {limit_kib} KiB/s, which your settings of {name} can raise"
            ),
        };
        let speed = measured.into_iter().chain(limit).min();
        (speed.map(|speed| bytes.div_ceil(speed)), cause)
    }
}
