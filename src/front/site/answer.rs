//! Answers the requests of a site's copies and restores, and decides what it may read.

use bytes::Bytes;

use roundel_base::pair::{MandateCause, PairState};
use roundel_base::site::Share;
use roundel_offsite::{Cipher, is_readings};
use roundel_proto::object::Ring;

use super::Sites;
use super::definition::Site;
use super::link::SiteLink;
use crate::machine::collection::{Answer, Collection};
use crate::machine::encrypted::Encrypted;
use crate::wire::{Origin, Refusal, Request};

fn unavailable(reason: &str) -> Refusal {
    Refusal::Unavailable(reason.into())
}

impl Sites<'_> {
    /// Also returns whether new files were read for the response.
    pub(super) async fn answer_bulk(
        &self,
        (site, link): (&Site, &SiteLink),
        origin: &Origin,
        request: &Request,
    ) -> Result<(Bytes, bool), Refusal> {
        let is_stale = async || {
            self.service.objects().pair_state().await == PairState::Mandated(MandateCause::Owner)
        };
        let was_stale = matches!(request, Request::Compare { .. }) && is_stale().await;
        let is_public = match (origin, origin.share()) {
            (Origin::Share(_) | Origin::Encrypted(_), Share::Bucket(bucket)) => {
                self.definitions().is_shared(site, origin.share())
                    && self.service.is_bucket_marked(bucket)
            }
            (Origin::Copy(_), share) => self
                .definitions()
                .copy(&site.name, share, false)
                .is_some_and(|copy| copy.public),
            _ => false,
        };
        let (mut answer, is_new) = match origin {
            Origin::Share(_) | Origin::Encrypted(_) => {
                Box::pin(self.answer_share((site, link), origin, request, [is_public, was_stale]))
                    .await?
            }
            _ => {
                let answer = Box::pin(self.answer_copy(site, origin, request)).await?;
                self.note_restore_read(link);
                (answer, false)
            }
        };
        if let Answer::Comparison(comparison) = &mut answer {
            (comparison.is_public, comparison.is_stale) =
                (is_public, was_stale || is_stale().await);
        }
        Ok((answer.encode(), is_new))
    }

    async fn answer_share(
        &self,
        (site, link): (&Site, &SiteLink),
        origin: &Origin,
        request: &Request,
        flags: [bool; 2],
    ) -> Result<(Answer, bool), Refusal> {
        let (sites, share, objects) = (self.definitions(), origin.share(), self.service.objects());
        let is_encrypted = matches!(origin, Origin::Encrypted(_));
        // Other prefixes would let the keeper search the names of keys.
        let is_part =
            !matches!(share, Share::Keys(prefix) if !prefix.is_empty()) || is_readings(share);
        let is_shared = sites.is_shared(site, share) && (is_part || sites.is_readable(site, share));
        let has_failed = |copy| {
            self.tables()
                .statuses
                .get(&copy)
                .is_some_and(|it| it.problem.is_some())
        };
        let keeps_ring = link.with_machine(|it| it.peer().is_some_and(|it| it.keeps_ring()));
        if site.sharing.is_none() && (is_encrypted || !is_shared) || (!is_shared && !keeps_ring) {
            return Err(Refusal::NotShared);
        } else if is_shared && !is_encrypted && !sites.is_readable(site, share) {
            // The first request for the settings may overtake the hello that lists their copy.
            return Err(match keeps_ring || *share == Share::Settings {
                true => unavailable("it sends this only encrypted, so the keeper must be updated"),
                false => Refusal::NotShared,
            });
        } else if is_shared
            && sites
                .copies
                .iter()
                .any(|it| it.suspends(&site.name, share, has_failed(it.id)))
        {
            return Err(unavailable(
                "the share is being restored, and is copied again afterwards",
            ));
        }
        let mut collection = Collection::new(&objects, share);
        // What is left out looks empty, so that its part is held and then expires.
        collection.left_out = match is_shared {
            true if site.shares.contains(share) => &[],
            true => sites.left_out(site),
            false => std::slice::from_ref(share),
        };
        if is_shared && *share == Share::Settings {
            collection.settings = Some(Box::pin(self.settings_file(site)).await?);
        }
        if !is_encrypted {
            let answer = collection.respond(request, self.service.write_time_ms().await);
            return Ok((answer.await?, false));
        }
        self.answer_encrypted(site, &collection, request, flags)
            .await
    }

    async fn answer_encrypted<R: Ring>(
        &self,
        site: &Site,
        collection: &Collection<'_, R>,
        request: &Request,
        [is_public, is_outdated]: [bool; 2],
    ) -> Result<(Answer, bool), Refusal> {
        let sites = self.definitions();
        let (Some(offer), Some(key_file)) = (sites.offers.get(&site.name), self.key_file(site))
        else {
            return Err(unavailable("it has not stored the key of the copy yet"));
        };
        let encrypted = Encrypted {
            collection,
            site: &site.name,
            cipher: &Cipher::new(&offer.key),
            key_file: &key_file,
            is_public,
            is_outdated,
            clock: &|| self.service.now(),
        };
        let memory = self.with_pairing(site.pairing, |state| {
            state.serving.1 = self.service.now().time;
            state.serving.0.clone()
        });
        let mut memory = memory.lock().await;
        let answer = encrypted.respond(&mut memory, request).await?;
        self.with_pairing(site.pairing, |state| match memory.left_out() {
            0 => state.left_out_files.remove(collection.share),
            count => state.left_out_files.insert(collection.share.clone(), count),
        });
        Ok((answer, memory.take_news()))
    }

    async fn answer_copy(
        &self,
        site: &Site,
        origin: &Origin,
        request: &Request,
    ) -> Result<Answer, Refusal> {
        let (sites, objects) = (self.definitions(), self.service.objects());
        let buckets = sites
            .copy(&site.name, origin.share(), false)
            .and_then(|it| it.buckets());
        let [copy, old] = buckets.ok_or(Refusal::NotShared)?;
        let now_ms = self.service.write_time_ms().await;
        match origin {
            Origin::Old(_) => {
                let old = Share::Bucket(old);
                Collection::new(&objects, &old)
                    .respond_old(&copy, request, now_ms)
                    .await
            }
            _ => {
                Collection::new(&objects, &Share::Bucket(copy))
                    .respond(request, now_ms)
                    .await
            }
        }
    }
}
