//! The key of a whole-ring copy at its source: how it is made, shown, sent and taken over.

use roundel_base::access::{Caller, Scope};
use roundel_base::program::{Definition, Slot};
use roundel_base::site::SiteName;
use roundel_base::time::WallTime;
use roundel_offsite::{CopyKey, KeyFile, KeyFiles, PlainFiles};
use roundel_service::Failure;
use roundel_service::context::CallContext;
use roundel_service::method::Outcome;
use roundel_wire::jsonrpc::Code;

use crate::Sites;
use crate::definition::offer::Offer;
use crate::definition::ring::{Form, Stored};
use crate::definition::{Definitions, Site, SiteCopy};
use crate::machine::copy::Restore;
use crate::params::UnlockCopy;
use crate::result::Unlocked;
use crate::wire::{Encryption, Hello};

impl Definitions {
    /// Returns whether the site's copy has a key that this ring lacks.
    pub(crate) fn is_locked(&self, site: &SiteName, keeper: &Hello) -> bool {
        let (own, kept) = (self.offers.get(site), &keeper.encryption.kept_keys);
        !kept.is_empty()
            && !kept
                .iter()
                .any(|it| own.is_some_and(|own| own.key.id() == it.key_id()))
    }

    /// Returns the settings of a restore from a site.
    pub(crate) fn restore_settings(&self, copy: &SiteCopy, keeper: &Hello) -> Restore {
        let is_earlier = keeper.keeps_earlier_ring();
        // A keeper that has shown a key file cannot go back on it.
        let is_encrypted = |offer: &&Offer| {
            !keeper.encryption.kept_keys.is_empty() || (offer.plain_files.is_some() && !is_earlier)
        };
        let offer = self.offers.get(&copy.site).filter(|_| keeper.keeps_ring());
        let key = offer
            .filter(is_encrypted)
            .map(|offer| (offer.key.clone(), offer.plain_files.unwrap_or_default()));
        Restore {
            is_of_ring: keeper.keeps_ring(),
            key,
            joins: is_earlier,
            folder: report_folder(copy.time_ms),
        }
    }
}

/// Returns the folder of the report of a restore that began at this time.
pub(super) fn report_folder(time_ms: u64) -> String {
    format!("{:.10}/", WallTime(time_ms).to_string())
}

impl Sites<'_> {
    /// Returns the offer to a site, or one with a new key.
    pub(crate) fn offer_or_new(&self, site: &SiteName) -> Offer {
        self.definitions()
            .offers
            .get(site)
            .cloned()
            .unwrap_or_else(|| {
                let random = self.service.random_secret();
                Offer::new(
                    site,
                    CopyKey::new(*random.first_chunk().expect("it has 32 bytes")),
                )
            })
    }

    /// Returns the change that stores an offer, unless it is stored already.
    pub(crate) fn offer_change(
        &self,
        offer: Offer,
        context: &CallContext,
    ) -> Result<Option<(Slot, Option<Definition>)>, Failure> {
        let site = offer.site.clone();
        let is_new = self.definitions().offers.get(&site) != Some(&offer);
        (is_new.then(|| self.ring_change(&site, Stored::Offer(offer), context))).transpose()
    }

    async fn store_offer(&self, offer: Offer, context: &CallContext) -> Result<(), Failure> {
        match self.offer_change(offer, context)? {
            Some(change) => self.service.define(vec![change], context).await,
            None => Ok(()),
        }
    }

    /// Returns the key file for a site, once it is known what its copy has.
    pub(crate) fn key_file(&self, site: &Site) -> Option<KeyFile> {
        let (sites, hash) = (self.definitions(), self.service.env().owner.hash());
        let offer = sites
            .offers
            .get(&site.name)
            .filter(|_| site.sharing.is_some())?;
        Some(KeyFile::new(
            &offer.key,
            offer.plain_files?,
            hash.as_deref(),
        ))
    }

    /// Returns this ring's side of the encryption, for a hello.
    pub(crate) fn encryption(&self, sites: &Definitions, site: &Site) -> Encryption {
        let (offer, kept) = (
            sites.offers.get(&site.name),
            sites.kept_rings.get(&site.name),
        );
        let readable = site
            .shares
            .iter()
            .chain(offer.iter().flat_map(|it| &it.readable));
        let parts = kept.iter().flat_map(|it| &it.list.parts);
        let plain = parts.filter(|part| part.form != Form::Encrypted);
        Encryption {
            key_file: self.key_file(site),
            readable_shares: readable.cloned().collect(),
            kept_keys: kept.map(|it| it.list.keys.clone()).unwrap_or_default(),
            readable_copies: plain.map(|part| part.share.clone()).collect(),
        }
    }

    /// Makes the offer follow the keeper's hello. Only its first one can make a part readable.
    pub(crate) async fn follow_keeper(&self, site: &Site, keeper: &Hello) -> Result<(), Failure> {
        if site.sharing.is_none() {
            return Ok(());
        }
        let _editing = self.state.editing.lock().await;
        let (sites, site) = (self.definitions(), self.known_site(&site.name)?);
        let mut offer = self.offer_or_new(&site.name);
        let plain = match keeper.can_encrypt() && keeper.keeps_ring() {
            true => keeper.encryption.readable_copies.clone(),
            false => Vec::from_iter(keeper.copies.iter().map(|(share, _)| share.clone())),
        };
        if !sites.offers.contains_key(&site.name) {
            offer.readable.clone_from(&plain);
        }
        if keeper.can_encrypt() && keeper.keeps_ring() && offer.can_be_opened(&site) {
            offer.readable.clear();
        }
        let may_have_plain = matches!(offer.plain_files, None | Some(PlainFiles::Present));
        offer.plain_files = Some(match offer.plain_files {
            _ if !site.shares.is_empty() || !offer.readable.is_empty() => PlainFiles::Present,
            _ if may_have_plain && !plain.is_empty() => PlainFiles::Present,
            None | Some(PlainFiles::Never) => PlainFiles::Never,
            Some(_) => PlainFiles::Earlier,
        });
        match site.sharing {
            Some(_) => {
                self.store_offer(offer, &Caller::Site(Scope::Read).into())
                    .await
            }
            None => Ok(()),
        }
    }

    /// Lets the copies that wait for a login be encrypted. After a failure, the next login does.
    pub(crate) async fn note_login(&self) {
        let waits = |offer: &&Offer| !offer.readable.is_empty() && !offer.has_logged_in;
        if !self.definitions().offers.values().any(|it| waits(&it)) {
            return;
        }
        let (_editing, sites) = (self.state.editing.lock().await, self.definitions());
        for offer in sites.offers.values().filter(waits) {
            let offer = Offer {
                has_logged_in: true,
                ..offer.clone()
            };
            let _ = self
                .store_offer(offer, &Caller::Site(Scope::Read).into())
                .await;
        }
    }

    pub(crate) fn known_offer(&self, site: &Site) -> Result<Offer, Failure> {
        let (offer, name) = (
            self.definitions().offers.get(&site.name).cloned(),
            &site.name,
        );
        offer.ok_or_else(|| match site.sharing {
            Some(_) => self.no_link(site),
            None => Failure::params(format!(
                "this ring is not shared as a whole with site {name}, so there is no key; run \
                 `roundel site share {name}` first"
            )),
        })
    }

    /// Implements `unlock_copy`.
    pub(crate) async fn unlock(
        &self,
        params: &UnlockCopy,
        context: &CallContext,
    ) -> Outcome<Unlocked> {
        let (site, secret) = (self.known_site(&params.site)?, &params.secret);
        self.refresh().await;
        let keeper = self
            .current_hello(&site)
            .ok_or_else(|| self.no_link(&site))?;
        let (name, files) = (&site.name, KeyFiles(keeper.encryption.kept_keys));
        if files.0.is_empty() {
            let reason = format!("site {name} keeps no encrypted copy; restore without a key");
            return Err(Failure::new(Code::NotFound, reason));
        }
        let mut key = files.typed_key(secret);
        let has_sheet = key.is_some();
        for settings in files.password_settings() {
            if key.is_none() {
                let owner = self.service.env().owner.clone();
                let hash = owner.rehash(secret.to_string(), settings.to_owned()).await;
                key = hash.and_then(|hash| files.unwrap_key(&hash));
            }
        }
        let key = key.ok_or_else(|| {
            Failure::params(
                "that is neither the key of this copy nor the password of the ring that made it; \
                 check the recovery sheet, or try an earlier password",
            )
        })?;
        let known = self.definitions().offers.get(name).cloned();
        let mut offer = known
            .clone()
            .unwrap_or_else(|| Offer::new(name, key.clone()));
        if known.is_none_or(|it| it.key != key) {
            let newest = files.0.iter().rfind(|it| it.key_id() == key.id());
            offer.plain_files = newest.map(|it| it.plain_files(&key));
            offer.key = key;
        }
        let sheet = has_sheet.then(|| offer.key.id()).or(site.sheet);
        let confirmed = self.site_change(
            &Site {
                sheet,
                ..site.clone()
            },
            context,
        )?;
        let changes = self
            .offer_change(offer, context)?
            .into_iter()
            .chain([confirmed]);
        self.service.define(changes.collect(), context).await?;
        Ok(Unlocked {
            site: name.to_string(),
        })
    }

    /// Refuses a restore that could not open the copy.
    pub(crate) fn check_unlocked(&self, site: &Site, keeper: &Hello) -> Result<(), Failure> {
        match self.definitions().is_locked(&site.name, keeper) {
            true => Err(Failure::params(format!(
                "the copy is encrypted; give the key from its recovery sheet, or the password of \
                 the ring that made it, under Sites or to `roundel site restore {}`",
                site.name
            ))),
            false => Ok(()),
        }
    }
}
