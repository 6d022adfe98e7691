//! The methods for sites, and the work of those that list, change and remove one.

use schemars::JsonSchema;
use serde::Serialize;

use roundel_base::access::Scope;
use roundel_base::object::BucketName;
use roundel_base::program::{Definition, Kind, Slot};
use roundel_base::rng::RngExt;
use roundel_base::site::{
    ADDRESSES_MAX, NameError, RATE_KIB_DEFAULT, RATE_KIB_MAX, RATE_KIB_MIN, SHARES_MAX, Share,
    SiteName, TEXT_BYTES_MAX,
};
use roundel_offsite::Cipher;
use roundel_service::context::CallContext;
use roundel_service::method::result::{self, Named};
use roundel_service::method::{Outcome, Raw, check_range};
use roundel_service::program::slot;
use roundel_service::{Failure, methods};
use roundel_wire::jsonrpc::Code;

use super::Sites;
use super::definition::{Route, Site};
use super::view::BoardReport;
use crate::machine::encrypted;
use crate::params::{
    AddSite, GetSites, InviteSite, OfName, OfSite, RestoreCopy, SetCopy, SetSite, UnlockCopy,
};
use crate::result::{CopyChange, CopyKey, Invited, Paired, SiteList, Unlocked};
use crate::wire::{Address, BUCKETS_MAX};

/// Stands for the whole ring where a method takes a share.
pub(super) const EVERYTHING: &str = "*";

methods! {
    /// Lists the sites, their links and their copies. The details need the scope write.
    get_sites: Read, Ring, Reads, Plain;
    /// Creates an invitation for one use. Only over TLS or on the board itself.
    invite_site: Admin, Ring, ChangesUnlessDry, Secret;
    /// Pairs with the ring that made an invitation. Only over TLS or on the board itself.
    add_site: Admin, Ring, ChangesUnlessDry, Secret;
    /// Changes a site's rights and settings.
    set_site: Admin, Ring, ChangesUnlessDry, Plain;
    /// Ends a pairing. Copies of the site's data stay as ordinary buckets.
    remove_site: Admin, Ring, ChangesUnlessDry, Plain;
    /// Keeps a copy of a site's ring or share, or changes one.
    set_copy: Admin, Ring, ChangesUnlessDry, Plain;
    /// Begins to fetch the copy that a site keeps of this ring or its share.
    restore_copy: Admin, Ring, ChangesUnlessDry, Plain;
    /// Returns the key that opens a site's copy of this ring. Only over TLS or on the board itself.
    get_copy_key: Admin, Ring, ChangesUnlessDry, Secret;
    /// Lets a new ring restore and continue an encrypted copy. Only over TLS or on the board
    /// itself.
    unlock_copy: Admin, Ring, ChangesUnlessDry, Secret;
}

/// The result of `get_sites`.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum Listed {
    Sites(SiteList),
    #[schemars(skip)]
    Local(BoardReport),
}

async fn get_sites(sites: Sites<'_>, params: GetSites, context: &CallContext) -> Outcome<Listed> {
    let scope = sites.service.granted_scope(context.caller);
    if params.local {
        sites.service.authorize(context.caller, Scope::Write)?;
        return Ok(Listed::Local(sites.board_report(scope >= Scope::Admin)));
    }
    // Private buckets, and so the names of shares, need the scope write.
    let list = sites.list(scope < Scope::Write);
    Ok(Listed::Sites(sites.service.without_permit(list).await))
}

async fn invite_site(
    sites: Sites<'_>,
    params: InviteSite,
    context: &CallContext,
) -> Outcome<Invited> {
    sites.edit(sites.invite(&params, context)).await
}

async fn add_site(sites: Sites<'_>, params: AddSite, context: &CallContext) -> Outcome<Paired> {
    sites.edit(sites.add(&params, context)).await
}

async fn set_site(sites: Sites<'_>, params: SetSite, context: &CallContext) -> Outcome<Named> {
    sites.edit(sites.change(&params, context)).await
}

async fn remove_site(sites: Sites<'_>, params: OfName, context: &CallContext) -> Outcome<Named> {
    sites.edit(sites.remove(&params.name, context)).await
}

async fn set_copy(sites: Sites<'_>, params: SetCopy, context: &CallContext) -> Outcome<CopyChange> {
    sites.edit(sites.keep(&params, context)).await
}

async fn restore_copy(
    sites: Sites<'_>,
    params: RestoreCopy,
    context: &CallContext,
) -> Outcome<CopyChange> {
    sites.edit(sites.restore(&params, context)).await
}

/// Counts as a change, so that it is audited.
async fn get_copy_key(sites: Sites<'_>, params: OfSite, _: &CallContext) -> Outcome<CopyKey> {
    let site = sites.known_site(&params.site)?;
    Ok(CopyKey {
        key: sites.known_offer(&site)?.key.to_string(),
        site: site.name.to_string(),
    })
}

async fn unlock_copy(
    sites: Sites<'_>,
    params: UnlockCopy,
    context: &CallContext,
) -> Outcome<Unlocked> {
    sites.edit(sites.unlock(&params, context)).await
}

impl Sites<'_> {
    /// Runs a change once no other one is running. Meanwhile the call holds no permit.
    async fn edit<T>(&self, change: impl Future<Output = T>) -> T {
        let exclusive = async {
            let _editing = self.state.editing.lock().await;
            change.await
        };
        self.service.without_permit(exclusive).await
    }

    async fn list(&self, is_restricted: bool) -> SiteList {
        if !is_restricted {
            self.refresh().await;
        }
        let mut list = self.describe_sites(is_restricted);
        if !is_restricted && self.has_sites() {
            list.only_at_home = Some(self.only_at_home().await);
            list.files_only_at_home = Some(self.files_only_at_home());
            list.kept_buckets = Some(result::texts(self.definitions().copied.keys()));
        }
        list
    }

    async fn change(&self, params: &SetSite, context: &CallContext) -> Outcome<Named> {
        let mut site = self.known_site(&params.name)?;
        if let Some(allow) = &params.allow {
            let reason = "parameter 'allow' must be \"none\", \"read\", \"write\" or \"admin\"";
            site.allow = match allow.as_str() {
                "none" => None,
                word => Some(Scope::from_word(word).ok_or_else(|| Failure::params(reason))?),
            };
        }
        let offer = self.set_sharing(&mut site, params).await?;
        if params.copy_now {
            site.requested = self.service.rng().random();
        }
        self.set_shares(&mut site, params).await?;
        let rate = params.rate_kib.given();
        match rate.map(|it| it.as_u64().unwrap_or(u64::MAX)) {
            Some(0) => (site.rate_kib, site.has_rate) = (RATE_KIB_DEFAULT, false),
            Some(rate_kib) => {
                check_range("rate_kib", rate, RATE_KIB_MIN.into()..=RATE_KIB_MAX.into())?;
                (site.rate_kib, site.has_rate) = (rate_kib as u32, true);
            }
            None => {}
        }
        site.serve = params.serve.unwrap_or(site.serve);
        site.carry = texts(&params.carry, "carry", SHARES_MAX)?.unwrap_or(site.carry);
        let port = site
            .addresses()
            .first()
            .map_or(self.site_port(), |address| address.port);
        match (addresses(&params.reach, port)?, &mut site.route) {
            (Some(new), Route::Dialled { addresses, .. }) => *addresses = new,
            (Some(_), Route::Invited { .. }) => {
                return Err(Failure::params(
                    "this site dials this ring; its owner must set the new address there",
                ));
            }
            (None, _) => {}
        }
        site.set_map_port(params.map_port)?;
        check_settings(&site)?;
        // A site that is shared without an offer would count as shared by 0.2.0.
        let offer = offer.map(|it| self.offer_change(it, context)).transpose()?;
        let changes = offer
            .flatten()
            .into_iter()
            .chain([self.site_change(&site, context)?]);
        self.service.define(changes.collect(), context).await?;
        Ok(Named {
            name: site.name.to_string(),
        })
    }

    /// Adds or withdraws a single share. In a ring that is shared as a whole, that puts it back or
    /// leaves it out.
    async fn set_shares(&self, site: &mut Site, params: &SetSite) -> Result<(), Failure> {
        let single = |text: &Option<String>, parameter| {
            let text = text.as_deref().filter(|it| *it != EVERYTHING);
            text.map(|it| share(it, parameter)).transpose()
        };
        if let Some(share) = single(&params.unshare, "unshare")? {
            let was_shared = self.definitions().is_shared(site, &share);
            let was_named = site.shares.contains(&share);
            if !was_shared {
                let reason =
                    format!("{share} is not shared with this site; see `roundel site list`");
                return Err(Failure::new(Code::NotFound, reason));
            }
            site.shares.retain(|it| *it != share);
            if let Some(sharing) = &mut site.sharing {
                match self.check_can_leave_out(&share).await {
                    Ok(()) => sharing.left_out.push(share),
                    Err(failure) if !was_named => return Err(failure),
                    Err(_) => {}
                }
            }
        }
        if let Some(share) = single(&params.share, "share")? {
            // A bucket that is gone can be put back, so that the files from it travel.
            let is_known = site.shares.contains(&share)
                || (site.sharing.iter()).any(|it| it.left_out.contains(&share));
            if let Some(sharing) = &mut site.sharing {
                sharing.left_out.retain(|it| *it != share);
            }
            if let Share::Bucket(bucket) = &share
                && !is_known
            {
                self.service.objects().bucket(bucket).await?;
            }
            if !self.definitions().is_shared(site, &share) {
                site.shares.push(share);
            }
        }
        Ok(())
    }

    async fn remove(&self, name: &SiteName, context: &CallContext) -> Outcome<Named> {
        let (site, sites) = (self.known_site(name)?, self.definitions());
        let slots = [Kind::Site, Kind::SiteBoards].map(|kind| slot(kind, site.name.as_str()));
        let copies = sites.copies_of(&site.name).filter(|copy| !copy.is_part);
        let copies = copies
            .map(|copy| copy.slot())
            .chain(sites.ring_slots(&site.name));
        let changes = slots.into_iter().chain(copies).map(|slot| (slot, None));
        let mut changes = Vec::from_iter(changes);
        if site.sharing.is_some() {
            let mut offer = self.offer_or_new(&site.name);
            (offer.left_out, offer.readable) = (sites.left_out(&site).to_vec(), Vec::new());
            changes.extend(self.offer_change(offer, context)?);
        }
        self.service.define(changes, context).await?;
        if let Some(offer) = sites
            .offers
            .get(&site.name)
            .filter(|_| context.dry.is_none())
        {
            let (objects, cipher) = (self.service.objects(), Cipher::new(&offer.key));
            let shares =
                Vec::from_iter(self.tables().inventory.shares.iter().map(|it| it.0.clone()));
            for share in shares.iter().chain([&Share::Settings]) {
                // After a failure, a later copy to a site of this name uses or removes it.
                let _ = encrypted::discard(&objects, &cipher, &site.name, share).await;
            }
        }
        for copy in sites.copies_of(&site.name) {
            self.release_copy(copy, context).await;
        }
        Ok(Named {
            name: site.name.to_string(),
        })
    }

    /// Returns a site's settings, or an error that lists the known names.
    pub(crate) fn known_site(&self, name: &SiteName) -> Result<Site, Failure> {
        let sites = self.definitions();
        sites.sites.get(name).cloned().ok_or_else(|| {
            let known: Vec<&str> = sites.sites.keys().map(SiteName::as_str).collect();
            let next = match known.is_empty() {
                true => "pair with one by `roundel site invite`".to_owned(),
                false => format!("the sites are {}", known.join(", ")),
            };
            Failure::new(
                Code::BadDestination,
                format!("no site {name} is known; {next}"),
            )
        })
    }

    /// Returns the site whose copy is in this bucket. Only that copy may write it.
    pub(crate) fn copied_site(&self, bucket: &BucketName) -> Option<SiteName> {
        self.definitions().copied.get(bucket).cloned()
    }

    pub(super) fn site_change(
        &self,
        site: &Site,
        context: &CallContext,
    ) -> Result<(Slot, Option<Definition>), Failure> {
        self.service.definition_change(
            (Kind::Site, slot(Kind::Site, site.name.as_str())),
            site,
            context,
        )
    }
}

fn check_settings(site: &Site) -> Result<(), Failure> {
    if site.shares.len() > SHARES_MAX {
        return Err(Failure::params(format!(
            "a site may have {SHARES_MAX} shares; withdraw one first"
        )));
    }
    if (site.sharing.iter()).any(|it| it.left_out.len() > BUCKETS_MAX) {
        let reason = format!("{BUCKETS_MAX} buckets may be left out; put one back first");
        return Err(Failure::params(reason));
    }
    match site.serve && !matches!(site.route, Route::Invited { through: None, .. }) {
        true => Err(Failure::params(
            "a server must be reachable, and the site must dial it; invite the site with 'reach'",
        )),
        false => Ok(()),
    }
}

pub(super) fn share(text: &str, parameter: &str) -> Outcome<Share> {
    let allowed = |it: Share| {
        (!roundel_offsite::is_only_part(&it))
            .then_some(it)
            .ok_or(NameError::Share)
    };
    let share = Share::parse(text).and_then(allowed);
    share.map_err(|error| Failure::params(format!("parameter '{parameter}': {error}")))
}

/// Parses the parameter `reach`.
pub(super) fn addresses(reach: &Raw, default_port: u16) -> Result<Option<Vec<Address>>, Failure> {
    let Some(texts) = texts(reach, "reach", ADDRESSES_MAX)?.filter(|texts| !texts.is_empty())
    else {
        return Ok(None);
    };
    let addresses = texts
        .iter()
        .map(|text| Address::parse(text.trim(), default_port));
    let addresses = addresses.collect::<Result<_, _>>().map(Some);
    addresses.map_err(|error| Failure::params(format!("parameter 'reach': {error}")))
}

/// Parses a parameter that is a text or a list of texts.
pub(super) fn texts(
    argument: &Raw,
    parameter: &str,
    count_max: usize,
) -> Result<Option<Vec<String>>, Failure> {
    let Some(value) = argument.given() else {
        return Ok(None);
    };
    let elements = if value.is_string() {
        Some(vec![value])
    } else {
        value.elements(count_max)
    };
    let text = |element: roundel_wire::jsonrpc::Json<'_>| {
        let text = element.as_string()?.into_owned();
        (1..=TEXT_BYTES_MAX).contains(&text.len()).then_some(text)
    };
    let texts = elements
        .filter(|elements| elements.len() <= count_max)
        .and_then(|elements| elements.into_iter().map(text).collect());
    texts.map(Some).ok_or_else(|| {
        Failure::params(format!(
            "parameter '{parameter}' must be a list of up to {count_max} texts of 1 to \
             {TEXT_BYTES_MAX} bytes"
        ))
    })
}
