//! The links to other rings. One front end provides them; the core and the council use them.

use std::collections::BTreeSet;

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::object::BucketName;
use roundel_base::site::SiteName;
use roundel_base::time::Time;
use roundel_script::BoxFuture;
use roundel_security::identity::Identity;
use roundel_wire::jsonrpc::{Dest, Request};

use crate::Failure;
use crate::context::CallContext;
use crate::method::Outcome;

/// The sites of a ring, as one board knows them.
pub trait SiteLinks: Send + Sync {
    /// Runs a request on some boards of a site.
    fn call<'a>(
        &'a self,
        to: (&'a SiteName, &'a Dest),
        request: &'a Request<'a>,
        context: &'a CallContext,
    ) -> BoxFuture<'a, Outcome>;

    /// Returns the site of which a bucket holds a copy.
    fn copied_site(&self, bucket: &BucketName) -> Option<SiteName>;

    /// Returns the sites with which a bucket is shared.
    fn off_site(&self, _bucket: &BucketName) -> Vec<OffSite> {
        Vec::new()
    }

    /// See [`Service::follow_left_out`](crate::Service::follow_left_out).
    fn follow_left_out<'a>(
        &'a self,
        from: &'a BucketName,
        to: &'a BucketName,
    ) -> BoxFuture<'a, Result<bool, Failure>>;

    /// Records that the owner knows her password, which can therefore open an encrypted copy.
    fn note_login(&self) -> BoxFuture<'_, ()>;

    /// Returns the ids of the sites' rings. One that is still on this LAN is meant to be separate.
    fn rings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the ZRE groups whose shouts are carried to any site.
    fn carried_groups(&self) -> BTreeSet<String>;

    /// Sends a shout of this LAN to the sites that this board is linked with.
    fn carry_shout(&self, group: &str, content: &Bytes);

    /// Returns the name that this ring suggests for itself.
    fn suggested_name(&self) -> SiteName;

    /// Returns the identity with which this board signs for its ring.
    fn identity(&self) -> Option<Identity>;

    /// Returns all sites, by name.
    fn paired(&self) -> Vec<PairedSite>;

    /// Returns the last pairing that a site has used. A newer invitation may be waiting.
    fn used_pairing(&self, site: &SiteName) -> Option<Id>;

    /// Returns the id of the pairing with a site, or an error that lists the known names.
    fn pairing(&self, site: &SiteName) -> Result<Id, Failure>;

    /// Returns the councils that the ring is in, oldest first. Its links announce the first.
    fn councils(&self) -> Vec<Membership>;

    /// Returns the council that a site announces, or an error if no board has a link to it.
    fn council_of<'a>(&'a self, site: &'a SiteName) -> BoxFuture<'a, Result<Option<Id>, Failure>>;

    /// Returns this board's open links.
    fn open_links(&self) -> Vec<Link>;

    /// Sends a frame, if this board has a link for the pairing.
    fn send_frame(&self, pairing: Id, frame: Bytes);
}

/// A site with which a bucket is shared.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct OffSite {
    /// The site's name.
    pub site: String,
    /// Its copy of the bucket.
    #[serde(flatten)]
    pub state: OffSiteState,
}

/// What is known of a site's copy of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum OffSiteState {
    /// It has been complete.
    Copied {
        /// The last such time, in milliseconds since 1970.
        whole_ms: u64,
    },
    /// There is none, or it has never been complete.
    Lacking,
    /// The site has not been linked since this ring started.
    Unknown,
}

/// A ring with which this one is paired.
#[derive(Clone, Debug)]
pub struct PairedSite {
    /// The name under which this ring knows it.
    pub name: SiteName,
    /// The id of the pairing.
    pub pairing: Id,
}

/// A link of this board.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    /// The id of the pairing.
    pub pairing: Id,
    /// The time at which it was opened.
    pub opened: Time,
    /// The council that the other end announces.
    pub council: Option<Id>,
}

/// The ring's membership of a council, as the program stores it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Membership {
    /// The time of founding or joining. Of two memberships, after rings have merged, the older
    /// one counts.
    pub time_ms: u64,
    /// The id of the council.
    pub id: Id,
    /// The boards that sign for the ring, or that it has applied with.
    pub boards: Vec<Id>,
}
