//! Keeps at home what comes from a bucket that is left out of an off-site copy.

use std::collections::BTreeMap;

use roundel_base::access::{Caller, Scope};
use roundel_base::object::BucketName;
use roundel_base::program::{Definition, Slot};
use roundel_base::site::Share;
use roundel_service::Failure;
use roundel_service::context::CallContext;

use crate::Sites;
use crate::wire::BUCKETS_MAX;

/// Adds the target of each pair whose source is left out.
pub(super) fn extend<'a>(
    left_out: &mut Vec<Share>,
    pairs: impl Iterator<Item = (&'a Share, &'a Share)>,
) {
    for (source, target) in pairs {
        if left_out.contains(source) && !left_out.contains(target) {
            left_out.push(target.clone());
        }
    }
}

impl Sites<'_> {
    /// Returns the changes that keep what is left out at home when it gets another name. `pairs`
    /// has each share with its target.
    pub(crate) fn leave_out_targets<'a>(
        &self,
        pairs: impl Iterator<Item = (&'a Share, &'a Share)> + Clone,
        context: &CallContext,
    ) -> Result<Vec<(Slot, Option<Definition>)>, Failure> {
        let (sites, mut changes) = (self.definitions(), Vec::new());
        for known in sites.sites.values() {
            let mut site = known.clone();
            (site.sharing.iter_mut()).for_each(|it| extend(&mut it.left_out, pairs.clone()));
            changes.extend(
                (site != *known)
                    .then(|| self.site_change(&site, context))
                    .transpose()?,
            );
        }
        for mut offer in sites.offers.values().cloned() {
            extend(&mut offer.left_out, pairs.clone());
            changes.extend(self.offer_change(offer, context)?);
        }
        Ok(changes)
    }

    /// Returns the number of files in each shared bucket that no site gets.
    pub(crate) fn files_only_at_home(&self) -> BTreeMap<String, u64> {
        let (sites, tables) = (self.definitions(), self.tables());
        let at_home = |share: &Share| {
            let sharing = sites.sites.values().filter(|it| sites.is_shared(it, share));
            let counts = sharing.map(|site| {
                tables
                    .pairings
                    .get(&site.pairing)?
                    .left_out_files
                    .get(share)
            });
            Some((share.to_string(), *counts.min()??))
        };
        let shares = tables
            .pairings
            .values()
            .flat_map(|it| it.left_out_files.keys());
        shares.filter_map(at_home).collect()
    }

    /// See `Service::follow_left_out`. An empty target is left out as a whole.
    pub(crate) async fn follow_left_out(
        &self,
        from: &BucketName,
        to: &BucketName,
    ) -> Result<bool, Failure> {
        let (from, to) = (Share::Bucket(from.clone()), Share::Bucket(to.clone()));
        // The length of the longest list that has the source, but not the target.
        let longest = || {
            let sites = self.definitions();
            let shared = sites
                .sites
                .values()
                .filter_map(|it| Some(&it.sharing.as_ref()?.left_out));
            let lists = shared.chain(sites.offers.values().map(|it| &it.left_out));
            lists
                .filter(|it| it.contains(&from) && !it.contains(&to))
                .map(Vec::len)
                .max()
        };
        if longest().is_none() {
            return Ok(false);
        }
        let _editing = self.state.editing.lock().await;
        match longest() {
            None => Ok(false),
            Some(length) if length >= BUCKETS_MAX || !self.is_empty(&to, "").await? => Ok(true),
            Some(_) => {
                let context = &Caller::Site(Scope::Read).into();
                let changes = self.leave_out_targets([(&from, &to)].into_iter(), context)?;
                self.service.define(changes, context).await.map(|()| false)
            }
        }
    }
}
