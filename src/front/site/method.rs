//! Runs the methods of `method/site`, and implements those that list, change and remove sites.

use serde_json::{Value, json};

use roundel_base::access::Scope;
use roundel_base::object::BucketName;
use roundel_base::program::{Definition, Kind, Slot};
use roundel_base::rng::RngExt;
use roundel_base::site::{
    ADDRESSES_MAX, NameError, RATE_KIB_DEFAULT, RATE_KIB_MAX, RATE_KIB_MIN, SHARES_MAX, Share,
    SiteName, TEXT_BYTES_MAX,
};
use roundel_offsite::Cipher;
use roundel_script::BoxFuture;
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::front::site::required_site_name;
use roundel_service::method::{Args, Outcome, SiteMethod};
use roundel_service::program::{flag, slot, to_json};
use roundel_wire::jsonrpc::Code;

use super::Sites;
use super::definition::{Route, Site};
use crate::machine::encrypted;
use crate::wire::{Address, BUCKETS_MAX};

/// Stands for the whole ring where a method takes a share.
pub(super) const EVERYTHING: &str = "*";

impl Sites<'_> {
    /// Runs a method of `method/site`. Boxed, so that the futures of other calls stay small.
    pub(crate) fn run_method<'a>(
        &'a self,
        op: SiteMethod,
        args: &'a Args<'a>,
        context: &'a CallContext,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(self.service.without_permit(async move {
            let _editing = match op {
                SiteMethod::GetSites | SiteMethod::GetCopyKey => None,
                _ => Some(self.state.editing.lock().await),
            };
            let result = match op {
                SiteMethod::GetSites => return self.get_sites(args, context).await,
                SiteMethod::InviteSite => self.invite_site(args, context).await,
                SiteMethod::AddSite => self.add_site(args, context).await,
                SiteMethod::SetSite => self.set_site(args, context).await,
                SiteMethod::RemoveSite => self.remove_site(args, context).await,
                SiteMethod::SetCopy => self.set_copy(args, context).await,
                SiteMethod::RestoreCopy => self.restore_copy(args, context).await,
                SiteMethod::GetCopyKey => self.get_copy_key(args),
                SiteMethod::UnlockCopy => self.unlock_copy(args, context).await,
            };
            to_json(&result?)
        }))
    }

    async fn get_sites(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        if flag(args, "local")? {
            self.service.authorize(context.caller, Scope::Write)?;
            let is_admin = self.service.granted_scope(context.caller) >= Scope::Admin;
            return to_json(&self.board_report(is_admin));
        }
        // Private buckets, and so the names of shares, need the scope write.
        let is_restricted = self.service.granted_scope(context.caller) < Scope::Write;
        if !is_restricted {
            self.refresh().await;
        }
        let mut result = self.describe_sites(is_restricted);
        if !is_restricted && self.has_sites() {
            result["only_at_home"] = self.only_at_home().await.into();
            result["files_only_at_home"] = json!(self.files_only_at_home());
            let sites = self.definitions();
            result["kept_buckets"] = sites.copied.keys().map(BucketName::as_str).collect();
        }
        to_json(&result)
    }

    async fn set_site(&self, args: &Args<'_>, context: &CallContext) -> Result<Value, Failure> {
        let mut site = self.site_named(args, "name")?;
        if let Some(allow) = args.text_of("allow")? {
            let reason = "parameter 'allow' must be \"none\", \"read\", \"write\" or \"admin\"";
            site.allow = match &*allow {
                "none" => None,
                word => Some(Scope::from_word(word).ok_or_else(|| Failure::params(reason))?),
            };
        }
        let offer = self.set_sharing(&mut site, args).await?;
        if flag(args, "copy_now")? {
            site.requested = self.service.rng().random();
        }
        self.set_shares(&mut site, args).await?;
        if args
            .number("rate_kib", 0_u32, 0)
            .is_ok_and(|rate| rate.is_some())
        {
            (site.rate_kib, site.has_rate) = (RATE_KIB_DEFAULT, false);
        } else if let Some(rate_kib) = args.number("rate_kib", RATE_KIB_MIN, RATE_KIB_MAX)? {
            (site.rate_kib, site.has_rate) = (rate_kib, true);
        }
        if args.raw("serve").is_some_and(|value| !value.is_null()) {
            site.serve = flag(args, "serve")?;
        }
        site.carry = texts(args, "carry", SHARES_MAX)?.unwrap_or(site.carry);
        let port = site
            .addresses()
            .first()
            .map_or(self.site_port(), |address| address.port);
        match (addresses(args, port)?, &mut site.route) {
            (Some(new), Route::Dialled { addresses, .. }) => *addresses = new,
            (Some(_), Route::Invited { .. }) => {
                return Err(Failure::params(
                    "this site dials this ring; its owner must set the new address there",
                ));
            }
            (None, _) => {}
        }
        site.set_map_port(args)?;
        check_settings(&site)?;
        // A site that is shared without an offer would count as shared by 0.2.0.
        let offer = offer.map(|it| self.offer_change(it, context)).transpose()?;
        let changes = offer
            .flatten()
            .into_iter()
            .chain([self.site_change(&site, context)?]);
        self.service.define(changes.collect(), context).await?;
        Ok(json!({"name": site.name}))
    }

    /// Adds or withdraws a single share. In a ring that is shared as a whole, that puts it back or
    /// leaves it out.
    async fn set_shares(&self, site: &mut Site, args: &Args<'_>) -> Result<(), Failure> {
        let single = |parameter| match is_everything(args, parameter) {
            true => Ok(None),
            false => share(args, parameter),
        };
        if let Some(share) = single("unshare")? {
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
        if let Some(share) = single("share")? {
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

    async fn remove_site(&self, args: &Args<'_>, context: &CallContext) -> Result<Value, Failure> {
        let (site, sites) = (self.site_named(args, "name")?, self.definitions());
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
        Ok(json!({"name": site.name}))
    }

    /// Returns the site that a parameter names.
    pub(crate) fn site_named(&self, args: &Args<'_>, parameter: &str) -> Result<Site, Failure> {
        self.known_site(&required_site_name(args, parameter)?)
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

/// Returns whether a parameter names the whole ring.
pub(super) fn is_everything(args: &Args<'_>, parameter: &str) -> bool {
    (args.text_of(parameter).ok().flatten()).is_some_and(|text| text == EVERYTHING)
}

pub(super) fn share(args: &Args<'_>, parameter: &str) -> Result<Option<Share>, Failure> {
    let share = args.text_of(parameter)?.map(|text| {
        let share = Share::parse(&text)?;
        (!share.is_reserved())
            .then_some(share)
            .ok_or(NameError::Share)
    });
    share
        .transpose()
        .map_err(|error| Failure::params(format!("parameter '{parameter}': {error}")))
}

/// Parses the parameter `reach`.
pub(super) fn addresses(
    args: &Args<'_>,
    default_port: u16,
) -> Result<Option<Vec<Address>>, Failure> {
    let Some(texts) = texts(args, "reach", ADDRESSES_MAX)?.filter(|texts| !texts.is_empty()) else {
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
    args: &Args<'_>,
    parameter: &str,
    count_max: usize,
) -> Result<Option<Vec<String>>, Failure> {
    let Some(value) = args.raw(parameter).filter(|value| !value.is_null()) else {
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
