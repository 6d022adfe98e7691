//! Sites, copies and councils as the program stores them, in JSON.
//!
//! A site has two definitions: the owner's settings, and the boards that the site has reported. The
//! boards count only for the pairing in the settings, so news from a site never undoes its removal
//! or a new invitation.

pub(crate) mod offer;
pub(crate) mod ring;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use roundel_base::access::Scope;
use roundel_base::id::Id;
use roundel_base::object::BucketName;
use roundel_base::program::{Kind, Program, Slot};
use roundel_base::site::{RATE_KIB_DEFAULT, Share, SiteName};
use roundel_offsite::ContentId;
use roundel_service::Failure;
use roundel_service::front::site::Membership;
use roundel_service::program::slot;

use crate::wire::{Address, Origin, When};
use offer::Offer;
use ring::{Form, KeptRing, RingRestore, Sharing};

/// The owner's settings of a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Site {
    /// The name under which this ring knows the site.
    pub name: SiteName,
    /// The id of the pairing: the SHA-256 of the invitation's secret.
    pub pairing: Id,
    /// The way in which the two rings meet.
    pub(super) route: Route,
    /// The highest scope of the site's calls; `None` refuses all.
    pub(super) allow: Option<Scope>,
    pub(super) shares: Vec<Share>,
    /// Set while the site may copy the whole ring.
    #[serde(default)]
    pub(super) sharing: Option<Sharing>,
    /// The id of the key that the owner has on paper. Boards rewrite the [`Offer`], which could
    /// undo her confirmation there.
    #[serde(default)]
    pub(super) sheet: Option<ContentId>,
    /// A random number, which the owner's *Copy now* replaces.
    #[serde(default)]
    pub(super) requested: u64,
    /// The owner has chosen `rate_kib`. See [`Site::chosen_rate_kib`].
    #[serde(default)]
    pub(super) has_rate: bool,
    /// The limit on the rate of copies, and of streams that this ring carries as a server.
    pub(super) rate_kib: u32,
    /// This ring acts as the site's server.
    pub(super) serve: bool,
    /// The boards ask the router to forward the ports of the invitation.
    #[serde(default)]
    pub(super) map_port: bool,
    /// The ZRE groups whose shouts cross the link.
    pub(super) carry: Vec<String>,
    /// Set once this ring uses the site as its server: the secret behind the ticket.
    pub(super) ticket_key: Option<Id>,
    /// The site's boards; none until the invitation is used.
    #[serde(skip)]
    pub(super) boards: Vec<Id>,
}

/// The way in which two rings meet. The invited one always dials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Route {
    /// This ring made the invitation.
    Invited {
        /// The time of the invitation, in milliseconds since 1970.
        time_ms: u64,
        /// The addresses in the invitation.
        addresses: Vec<Address>,
        /// The site that serves this ring. Without one, the boards listen.
        through: Option<SiteName>,
    },
    /// This ring used the invitation.
    Dialled {
        addresses: Vec<Address>,
        ticket: Option<Id>,
    },
}

impl Site {
    /// Returns the outside ports that the router is asked to forward for this site.
    pub fn mapped_ports(&self) -> impl Iterator<Item = u16> {
        let is_asked = self.map_port && matches!(self.route, Route::Invited { through: None, .. });
        self.addresses()
            .iter()
            .filter(move |_| is_asked)
            .map(|address| address.port)
    }

    /// Applies the parameter `map_port`, if it is given.
    pub(super) fn set_map_port(&mut self, map_port: Option<bool>) -> Result<(), Failure> {
        if let Some(map_port) = map_port {
            self.map_port = map_port;
            if self.map_port && self.mapped_ports().next().is_none() {
                return Err(Failure::params(
                    "only a site that was invited with 'reach' needs a port; leave 'map_port' out",
                ));
            }
        }
        Ok(())
    }

    /// Returns the settings of a new pairing. One that replaces another keeps its rights.
    pub(super) fn paired(name: SiteName, pairing: Id, route: Route, old: Option<&Site>) -> Self {
        let default = Site {
            name,
            pairing,
            route: route.clone(),
            allow: None,
            shares: Vec::new(),
            sharing: None,
            sheet: None,
            requested: 0,
            has_rate: false,
            rate_kib: RATE_KIB_DEFAULT,
            serve: false,
            map_port: false,
            carry: Vec::new(),
            ticket_key: None,
            boards: Vec::new(),
        };
        Site {
            pairing,
            route,
            ..old.cloned().unwrap_or(default)
        }
    }

    /// Returns the rate that the owner has set. Older releases store only the number.
    pub(super) fn chosen_rate_kib(&self) -> Option<u32> {
        (self.has_rate || self.rate_kib != RATE_KIB_DEFAULT).then_some(self.rate_kib)
    }

    pub(super) fn addresses(&self) -> &[Address] {
        let (Route::Invited { addresses, .. } | Route::Dialled { addresses, .. }) = &self.route;
        addresses
    }

    /// Returns whether the link needs no server.
    pub(super) fn is_direct(&self) -> bool {
        matches!(
            self.route,
            Route::Invited { through: None, .. } | Route::Dialled { ticket: None, .. }
        )
    }

    pub(super) fn is_paired(&self) -> bool {
        !self.boards.is_empty()
    }
}

/// The boards that a site has reported.
#[derive(Serialize, Deserialize)]
pub(super) struct SiteBoards {
    pub(super) pairing: Id,
    pub(super) boards: Vec<Id>,
}

/// A copy of a site's share, or the restore of a copy that the site keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SiteCopy {
    /// A random number that identifies this definition for as long as it exists.
    pub(super) id: u64,
    pub(super) site: SiteName,
    /// The objects at the site.
    #[serde(with = "crate::migrate::origin")]
    pub(super) origin: Origin,
    pub(super) target: Share,
    /// The time of its creation, in milliseconds since 1970.
    pub(super) time_ms: u64,
    /// `None` for a restore.
    pub(super) settings: Option<CopySettings>,
    /// The restore is complete.
    pub(super) done: bool,
    /// The source's bucket was public at the last complete pass. The copy's never is.
    #[serde(default)]
    pub(super) public: bool,
    /// The files that a restore has yet to bring: at first all that the site knew of, and once it
    /// is done those that did not come.
    #[serde(default)]
    pub(super) missing: u64,
    /// This is a part of the copy or restore of a whole ring, without a definition of its own.
    #[serde(skip)]
    pub(super) is_part: bool,
    /// The form of such a copy.
    #[serde(skip)]
    pub(super) form: Form,
}

/// The owner's settings of a copy. The last three are random numbers, which the owner's requests
/// replace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CopySettings {
    pub(super) max_bytes: u64,
    pub(super) keep_days: u32,
    pub(super) binding: u64,
    pub(super) acceptance: u64,
    pub(super) requested: u64,
}

impl SiteCopy {
    /// Returns whether a site must not copy a share now: this restore is filling it, or is reading
    /// that site's copy of it. A restore of an earlier state that `has_failed` reads nothing: the
    /// copy may never have had that state.
    pub(super) fn suspends(&self, site: &SiteName, share: &Share, has_failed: bool) -> bool {
        let fills = match (&self.target, share) {
            (Share::Keys(a), Share::Keys(b)) => a.starts_with(b) || b.starts_with(a),
            (target, _) => target == share,
        };
        let reads = self.site == *site
            && self.origin.share() == share
            && match self.origin {
                Origin::Old(_) => false,
                _ => self.origin.when() == When::Latest || !has_failed,
            };
        self.is_restore() && !self.done && (fills || reads)
    }

    pub(super) fn is_restore(&self) -> bool {
        self.settings.is_none()
    }

    pub(super) fn bucket(&self) -> Option<&BucketName> {
        self.target.bucket()
    }

    /// Returns the bucket of a copy, and that of its old objects.
    pub(super) fn buckets(&self) -> Option<[BucketName; 2]> {
        let bucket = self.bucket().filter(|_| !self.is_restore())?;
        Some([bucket.clone(), old_bucket(bucket)?])
    }

    /// Returns the slot of the definition. A share may be too long for a name.
    pub(super) fn slot(&self) -> Slot {
        let share = Id::of(self.origin.share().to_string().as_bytes());
        let kind = if self.is_restore() { "restore" } else { "keep" };
        slot(Kind::Copy, &format!("{}/{kind}/{share}", self.site))
    }
}

/// Returns the name of the bucket of a copy's old objects, unless it would be too long.
pub(super) fn old_bucket(bucket: &BucketName) -> Option<BucketName> {
    BucketName::new(&format!("{bucket}.old")).ok()
}

/// All sites and copies of a ring.
#[derive(Debug, Default)]
pub(crate) struct Definitions {
    pub(crate) sites: BTreeMap<SiteName, Site>,
    /// The copies and restores of single shares, and then the parts of whole rings.
    pub(super) copies: Vec<SiteCopy>,
    pub(super) kept_rings: BTreeMap<SiteName, KeptRing>,
    pub(super) ring_restores: BTreeMap<SiteName, RingRestore>,
    /// By the name of the site, which may have been removed.
    pub(super) offers: BTreeMap<SiteName, Offer>,
    /// The site of each bucket that a copy writes.
    pub(super) copied: BTreeMap<BucketName, SiteName>,
    /// The councils, oldest first. The ring takes part in the first.
    pub(crate) councils: Vec<Membership>,
}

impl Definitions {
    /// Parses a program. A definition that cannot be parsed is from a later release.
    pub(super) fn read(program: &Program) -> Self {
        let texts = |kind: Kind| {
            let definitions = program
                .definitions()
                .filter(move |(_, definition, _)| definition.kind == kind);
            definitions.map(|(_, definition, _)| definition.text.as_str())
        };
        let sites = texts(Kind::Site).filter_map(|text| serde_json::from_str::<Site>(text).ok());
        let mut sites: BTreeMap<_, _> = sites.map(|site| (site.name.clone(), site)).collect();
        for text in texts(Kind::SiteBoards) {
            if let Ok(SiteBoards { pairing, boards }) = serde_json::from_str(text)
                && let Some(site) = sites.values_mut().find(|site| site.pairing == pairing)
            {
                site.boards = boards;
            }
        }
        let copies =
            texts(Kind::Copy).filter_map(|text| serde_json::from_str::<SiteCopy>(text).ok());
        let copies = copies
            .filter(|copy| sites.contains_key(&copy.site))
            .collect();
        let councils = texts(Kind::Council).filter_map(|text| serde_json::from_str(text).ok());
        let mut councils: Vec<Membership> = councils.collect();
        councils.sort();
        let mut all = Definitions {
            sites,
            copies,
            councils,
            ..Definitions::default()
        };
        all.add_rings(texts(Kind::Copy));
        for copy in &all.copies {
            let buckets = copy.buckets().into_iter().flatten();
            (all.copied).extend(buckets.map(|bucket| (bucket, copy.site.clone())));
        }
        all
    }

    pub(crate) fn by_pairing(&self, pairing: Id) -> Option<&Site> {
        self.sites.values().find(|site| site.pairing == pairing)
    }

    pub(super) fn copies_of<'a>(
        &'a self,
        site: &'a SiteName,
    ) -> impl Iterator<Item = &'a SiteCopy> {
        self.copies.iter().filter(move |copy| copy.site == *site)
    }

    /// Returns this ring's copy of a site's share, or the restore of this ring's share.
    pub(super) fn copy(
        &self,
        site: &SiteName,
        share: &Share,
        is_restore: bool,
    ) -> Option<&SiteCopy> {
        let mut copies = self.copies.iter();
        copies.find(|copy| {
            (&copy.site, copy.origin.share(), copy.is_restore()) == (site, share, is_restore)
        })
    }
}
