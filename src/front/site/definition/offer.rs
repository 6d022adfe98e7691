//! What the source of a whole ring stores about its encryption.

use serde::{Deserialize, Serialize};

use roundel_base::site::{Share, SiteName};
use roundel_offsite::{CopyKey, PlainFiles};

use super::{Definitions, Site};

/// It outlasts the sharing and the site, since the copy does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) site: SiteName,
    pub(crate) key: CopyKey,
    /// `None` until the keeper has said what it has.
    pub(crate) plain_files: Option<PlainFiles>,
    /// The parts that the keeper had from 0.2.0. They go on as they are, until it can store them
    /// encrypted and the owner can open that.
    pub(crate) readable: Vec<Share>,
    /// The owner has shown that she knows her password.
    pub(crate) has_logged_in: bool,
    /// What was left out when the sharing ended.
    pub(crate) left_out: Vec<Share>,
}

impl Offer {
    pub(crate) fn new(site: &SiteName, key: CopyKey) -> Self {
        Offer {
            site: site.clone(),
            key,
            plain_files: None,
            readable: Vec::new(),
            has_logged_in: false,
            left_out: Vec::new(),
        }
    }

    /// Returns whether the owner has this key on paper.
    pub(crate) fn has_sheet(&self, site: &Site) -> bool {
        site.sheet == Some(self.key.id())
    }

    pub(crate) fn can_be_opened(&self, site: &Site) -> bool {
        self.has_sheet(site) || self.has_logged_in
    }
}

impl Definitions {
    /// Returns whether a site may read a share without encryption.
    pub(crate) fn is_readable(&self, site: &Site, share: &Share) -> bool {
        let offer = self.offers.get(&site.name);
        site.shares.contains(share) || offer.is_some_and(|it| it.readable.contains(share))
    }

    /// Returns what is left out for a site, or would be if the ring were shared with it again.
    pub(crate) fn left_out<'a>(&'a self, site: &'a Site) -> &'a [Share] {
        match (&site.sharing, self.offers.get(&site.name)) {
            (Some(sharing), _) => &sharing.left_out,
            (None, Some(offer)) => &offer.left_out,
            (None, None) => &[],
        }
    }
}
