//! The methods for sites and their copies. `front/site` implements them.

use super::{Method, Param, Run, Scope, Takes};

/// A method that `front/site` implements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteMethod {
    /// Lists the sites with their links and copies.
    GetSites,
    /// Creates an invitation.
    InviteSite,
    /// Uses an invitation.
    AddSite,
    /// Changes a site's settings.
    SetSite,
    /// Ends a pairing.
    RemoveSite,
    /// Creates, changes or stops a copy.
    SetCopy,
    /// Begins a restore.
    RestoreCopy,
    /// Returns the key of an encrypted copy.
    GetCopyKey,
    /// Takes over the key of a copy that an earlier ring has made.
    UnlockCopy,
}

const NAME: Param = Param::required("name", "a site's name");
const SITE: Param = Param::required("site", "a site's name");
const SHARE: Param = Param::required(
    "share",
    "* for the whole ring, a bucket's name, or keys:PREFIX",
);

const fn method(
    name: &'static str,
    op: SiteMethod,
    params: &'static [Param],
    result: &'static str,
    doc: &'static str,
) -> Method {
    let reads = matches!(op, SiteMethod::GetSites);
    Method {
        name,
        aliases: &[],
        reads,
        scope: if reads { Scope::Read } else { Scope::Admin },
        takes: Takes::Params(params),
        result,
        doc,
        run: Run::Site(op),
    }
}

/// The methods for sites.
pub(super) const METHODS: &[Method] = &[
    method(
        "get_sites",
        SiteMethod::GetSites,
        &[Param::optional(
            "local",
            "reserved for requests between boards",
        )],
        "{port, restricted, sites: [{name, paired, linked, last_seen_ago_s, allow, shares_ring, \
         ring_copy, remote_ring_copy, ring_restore, shares, copies, remote_copies, problem, …}], \
         only_at_home?, files_only_at_home?}",
        "Lists the sites, their links and their copies. The details need the scope write.",
    ),
    method(
        "invite_site",
        SiteMethod::InviteSite,
        &[
            NAME,
            Param::optional(
                "reach",
                "this ring's address, HOST:PORT, or a list of up to 4",
            ),
            Param::optional("through", "a site that acts as a server, instead of reach"),
            Param::optional("as", "the name that this ring suggests for itself"),
            Param::optional(
                "map_port",
                "true: ask the router by UPnP to forward the port",
            ),
            Param::optional(
                "nearby",
                "true: the other ring is on this LAN now, and moves later",
            ),
        ],
        "{name, invitation, expires_s}",
        "Creates an invitation for one use. Only over TLS or on the board itself.",
    ),
    method(
        "add_site",
        SiteMethod::AddSite,
        &[
            Param::required("invitation", "text"),
            Param::optional("name", "a name for the site; needed to replace one"),
        ],
        "{name, boards}",
        "Pairs with the ring that made an invitation. Only over TLS or on the board itself.",
    ),
    method(
        "set_site",
        SiteMethod::SetSite,
        &[
            NAME,
            Param::optional("allow", "\"none\", \"read\", \"write\" or \"admin\""),
            Param::optional(
                "share",
                "* for the whole ring, a bucket or keys:PREFIX that the site may copy",
            ),
            Param::optional("unshare", "a share to withdraw"),
            Param::optional(
                "rate_kib",
                "the limit on copies in KiB/s; 0 for the default",
            ),
            Param::optional("reach", "the site's address, or a list of up to 4"),
            Param::optional("serve", "true to act as the site's server"),
            Param::optional("carry", "a list of ZRE groups whose shouts cross the link"),
            Param::optional(
                "map_port",
                "true: ask the router by UPnP to forward the port",
            ),
            Param::optional(
                "leave_out",
                "a list of the buckets that * lacks; keys: for keys and scripts",
            ),
            Param::optional("copy_now", "true: ask the site to update its copy"),
            Param::optional(
                "has_sheet",
                "true: the owner has the key of the copy on paper",
            ),
        ],
        "{name}",
        "Changes a site's rights and settings.",
    ),
    method(
        "remove_site",
        SiteMethod::RemoveSite,
        &[NAME],
        "{name}",
        "Ends a pairing. Copies of the site's data stay as ordinary buckets.",
    ),
    method(
        "set_copy",
        SiteMethod::SetCopy,
        &[
            SITE,
            SHARE,
            Param::optional("max_bytes", "the size limit; needed for a new copy"),
            Param::optional("bucket", "the bucket of a new copy; SITE.SHARE by default"),
            Param::optional(
                "keep_days",
                "days for which removed files stay; 30 by default",
            ),
            Param::optional("now", "true to begin a pass"),
            Param::optional("accept_removals", "true to carry out held removals"),
            Param::optional("stop", "true to end the copy"),
            Param::optional(
                "history",
                "true to keep a history instead of the bucket of old files",
            ),
            Param::optional(
                "normal",
                "true: accept the held change and all like it; false: hold them again",
            ),
        ],
        "{site, share, bucket}",
        "Keeps a copy of a site's ring or share, or changes one.",
    ),
    method(
        "restore_copy",
        SiteMethod::RestoreCopy,
        &[
            SITE,
            SHARE,
            Param::optional("to", "the empty bucket to fill; the share's by default"),
            Param::optional(
                "old",
                "true to fetch the removed and replaced files instead",
            ),
            Param::optional("stop", "true to end the restore"),
            Param::optional("prefix", "text that the keys begin with"),
            Param::optional("as_of", "a time: the last complete copy before it"),
            super::file::PARTIAL,
            Param::optional(
                "before_change",
                "for * during a hold: true for the state before the change, false for the latest",
            ),
        ],
        "{site, share, bucket}",
        "Begins to fetch the copy that a site keeps of this ring or its share.",
    ),
    method(
        "get_copy_key",
        SiteMethod::GetCopyKey,
        &[SITE],
        "{site, key}",
        "Returns the key that opens a site's copy of this ring. Only over TLS or on the board \
         itself.",
    ),
    method(
        "unlock_copy",
        SiteMethod::UnlockCopy,
        &[
            SITE,
            Param::required(
                "secret",
                "the key from the recovery sheet, or the earlier ring's password",
            ),
        ],
        "{site}",
        "Lets a new ring restore and continue an encrypted copy. Only over TLS or on the board \
         itself.",
    ),
];
