//! The parameters of the methods for sites.

use roundel_base::object::BucketName;
use roundel_base::site::SiteName;
use roundel_service::file::history::Moment;
use roundel_service::method::{Prefix, Raw};
use roundel_service::params;

/// The largest size limit: the largest integer that every JSON parser represents exactly.
const BYTES_MAX: u64 = (1 << 53) - 1;

const KEEP_DAYS_MAX: u32 = 3_650;

params! {
    pub(crate) struct GetSites {
        /// reserved for requests between boards
        local: bool,
    }

    pub(crate) struct InviteSite {
        /// a site's name
        name: SiteName,
        /// this ring's address, HOST:PORT, or a list of up to 4
        reach: Raw as "string array",
        /// a site that acts as a server, instead of reach
        through: Option<SiteName>,
        /// the name that this ring suggests for itself
        r#as: Option<SiteName>,
        /// true: ask the router by UPnP to forward the port
        map_port: Option<bool>,
        /// true: the other ring is on this LAN now, and moves later
        nearby: bool,
    }

    pub(crate) struct AddSite {
        /// text
        invitation: String,
        /// a name for the site; needed to replace one
        name: Option<SiteName>,
    }

    pub(crate) struct SetSite {
        /// a site's name
        name: SiteName,
        /// "none", "read", "write" or "admin"
        allow: Option<String>,
        /// * for the whole ring, a bucket or keys:PREFIX that the site may copy
        share: Option<String>,
        /// a share to withdraw
        unshare: Option<String>,
        /// the limit on copies in KiB/s; 0 for the default
        rate_kib: Raw as "integer",
        /// the site's address, or a list of up to 4
        reach: Raw as "string array",
        /// true to act as the site's server
        serve: Option<bool>,
        /// a list of ZRE groups whose shouts cross the link
        carry: Raw as "array",
        /// true: ask the router by UPnP to forward the port
        map_port: Option<bool>,
        /// a list of the buckets that * lacks; keys: for keys and scripts
        leave_out: Raw as "array",
        /// true: ask the site to update its copy
        copy_now: bool,
        /// true: the owner has the key of the copy on paper
        has_sheet: bool,
    }

    pub(crate) struct OfName {
        /// a site's name
        name: SiteName,
    }

    pub(crate) struct SetCopy {
        /// a site's name
        site: SiteName,
        /// * for the whole ring, a bucket's name, or keys:PREFIX
        share: String,
        /// the size limit; needed for a new copy
        max_bytes: Option<u64> = 1..=BYTES_MAX,
        /// the bucket of a new copy; SITE.SHARE by default
        bucket: Option<BucketName>,
        /// days for which removed files stay; 30 by default
        keep_days: Option<u32> = 1..=KEEP_DAYS_MAX.into(),
        /// true to begin a pass
        now: bool,
        /// true to carry out held removals
        accept_removals: bool,
        /// true to end the copy
        stop: bool,
        /// true to keep a history instead of the bucket of old files
        history: bool,
        /// true: accept the held change and all like it; false: hold them again
        normal: Option<bool>,
    }

    pub(crate) struct RestoreCopy {
        /// a site's name
        site: SiteName,
        /// * for the whole ring, a bucket's name, or keys:PREFIX
        share: String,
        /// the empty bucket to fill; the share's by default
        to: Option<BucketName>,
        /// true to fetch the removed and replaced files instead
        old: Option<bool>,
        /// true to end the restore
        stop: bool,
        /// text that the keys begin with
        prefix: Option<Prefix>,
        /// a time: the last complete copy before it
        as_of: Option<Moment>,
        /// true: accept a time whose files have partly expired
        partial: bool,
        /// for * during a hold: true for the state before the change, false for the latest
        before_change: Option<bool>,
    }

    pub(crate) struct OfSite {
        /// a site's name
        site: SiteName,
    }

    pub(crate) struct UnlockCopy {
        /// a site's name
        site: SiteName,
        /// the key from the recovery sheet, or the earlier ring's password
        secret: String,
    }
}

impl RestoreCopy {
    pub(crate) fn prefix(&self) -> &str {
        self.prefix.as_ref().map_or("", |it| &it.0)
    }
}
