//! Content that the keeper has already, under any name: it does not travel, and counts once.
//!
//! A survey reads the buckets that share the copy's limit, with their old versions. It adds up
//! their cost, and finds a donor for each lacking object: one with the same size and entity tag.
//! The new object then shares the donor's blocks.

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::call::Consistency;
use roundel_base::object::history::Counter;
use roundel_base::object::{
    BucketName, INLINE_BYTES_MAX, ObjectName, Partial, key, metadata_bytes,
};
use roundel_base::site::Share;
use roundel_proto::object::detector::hash;
use roundel_proto::object::detector::name::Restic;
use roundel_proto::object::history::{Selector, View};
use roundel_proto::object::{Condition, ListRequest, ObjectError, Ring, Source};

use super::compare::{Wanted, is_encrypted_form};
use super::old::name_in;
use super::past::{cost, file_bytes};
use super::{Pass, Stop};
use crate::machine::collection::{etag_of, head_of};
use crate::wire::{HEADS_MAX, Head};

/// Contents that a survey remembers, at about 16 bytes each. Further ones count each time.
const CONTENTS_MAX: usize = 1 << 20;
/// The cost of a removal in a history, besides its key.
const MARKER_BYTES: u64 = 128;

/// A size and an entity tag.
type Content = (u64, String);
/// A version of an object, or its current one.
type Donor = (ObjectName, Option<Selector>);

/// What the buckets under one limit hold.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) cost: u64,
    /// The cost of the plain files in encrypted buckets that may still be left out of `cost`.
    exempt: u64,
    is_encrypted: bool,
    counted: BTreeSet<u64>,
    /// The contents of the lacking objects, and where each is.
    donors: BTreeMap<Content, Option<Donor>>,
}

/// Returns the content of an object, if that is stored in blocks.
fn content_of(head: &Head) -> Option<Content> {
    (head.size > INLINE_BYTES_MAX as u64).then(|| (head.size, head.etag.clone()))
}

/// Like [`content_of`], unless the object must wait for others: restic's indexes and snapshots.
fn wanted_content(head: &Head) -> Option<Content> {
    content_of(head).filter(|_| Restic::of(&head.key).is_none_or(|it| it < Restic::Index))
}

impl Survey {
    fn add(&mut self, bucket: &BucketName, head: &Head, version: Option<Selector>) {
        let mut cost = cost(head);
        if let Some(content) = content_of(head) {
            let digest = hash(head.size, head.etag.as_bytes());
            if self.counted.contains(&digest) {
                cost -= head.size;
            } else if self.counted.len() < CONTENTS_MAX {
                self.counted.insert(digest);
            }
            if let Some(donor @ None) = self.donors.get_mut(&content) {
                *donor = name_in(bucket, &head.key).ok().map(|name| (name, version));
            }
        }
        if self.is_encrypted && !is_encrypted_form(&head.key) && cost <= self.exempt {
            (self.exempt, cost) = (self.exempt - cost, 0);
        }
        self.cost = self.cost.saturating_add(cost);
    }
}

impl<R: Ring> Pass<'_, R> {
    /// Reads the buckets that share the limit.
    pub(super) async fn survey(
        &self,
        buckets: &[BucketName],
        wanted: &[Wanted],
    ) -> Result<Survey, ObjectError> {
        let contents = wanted.iter().filter_map(|it| wanted_content(&it.head));
        let mut survey = Survey {
            donors: contents.map(|content| (content, None)).collect(),
            exempt: self.plan.rules.as_ref().map_or(0, |it| it.max_bytes),
            ..Survey::default()
        };
        for bucket in buckets {
            survey.is_encrypted = self.host.is_encrypted(bucket);
            self.survey_bucket(bucket, &mut survey).await?;
            // The fetch counts this copy's own unfinished object.
            if self.plan.target != Share::Bucket(bucket.clone()) {
                let read = (self.objects).read::<Partial>(key::partial(bucket), Consistency::One);
                let begun = read.await?.map_or(0, |it| it.object.size());
                survey.cost = survey.cost.saturating_add(begun);
            }
        }
        Ok(survey)
    }

    async fn survey_bucket(
        &self,
        bucket: &BucketName,
        survey: &mut Survey,
    ) -> Result<(), ObjectError> {
        let has_history = self.objects.nearest::<Counter>(bucket).await?.is_some();
        let mut request = ListRequest::first(HEADS_MAX);
        loop {
            request.after = if has_history {
                let page = (self.objects.list_history(bucket, &request, View::All)).await?;
                for listed in page.entries {
                    match listed.file.map(head_of) {
                        Some(head) => survey.add(bucket, &head, Some(Selector::Id(listed.id))),
                        None => survey.cost += MARKER_BYTES + listed.key.len() as u64,
                    }
                }
                page.next
            } else {
                let page = self.objects.list(bucket, &request).await?;
                for head in page.entries.into_iter().map(head_of) {
                    survey.add(bucket, &head, None);
                }
                page.next
            };
            if request.after.is_none() {
                return Ok(());
            }
        }
    }

    /// Stores the wanted objects that have a donor, and returns those that must travel. Of several
    /// with one content, only the first does; it is the donor of the others in the next pass.
    pub(super) async fn share_content(
        &mut self,
        wanted: Vec<Wanted>,
        survey: &mut Survey,
    ) -> Result<Vec<Wanted>, Stop> {
        let max_bytes = self.plan.rules.as_ref().map_or(0, |it| it.max_bytes);
        let (mut rest, mut travelling) = (Vec::new(), BTreeSet::new());
        for one in wanted {
            let Some(content) = wanted_content(&one.head) else {
                rest.push(one);
                continue;
            };
            let record_cost = cost(&one.head) - one.head.size;
            let has_room = survey.cost.saturating_add(record_cost) <= max_bytes;
            let donor = survey.donors.get(&content).and_then(Option::as_ref);
            match self
                .read_donor(donor.filter(|_| has_room), &content)
                .await?
            {
                Some(source) => {
                    survey.cost += record_cost;
                    self.write_from(source, &one).await?;
                }
                None if travelling.insert(content) => rest.push(one),
                None => {}
            }
        }
        Ok(rest)
    }

    /// Returns a donor that still has this content, and all its blocks.
    async fn read_donor(
        &self,
        donor: Option<&Donor>,
        content: &Content,
    ) -> Result<Option<Source>, ObjectError> {
        let Some((name, version)) = donor else {
            return Ok(None);
        };
        let read = async {
            let source = self.objects.source_version(name, *version).await?;
            self.objects.check_complete(&source.object).await?;
            Ok(source)
        };
        match read.await {
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchBucket | ObjectError::History(_)) => {
                Ok(None)
            }
            read => read.map(|it| {
                (*content == (it.object.size(), etag_of(name.key(), it.object.etag())))
                    .then_some(it)
            }),
        }
    }

    /// Writes an object with the donor's blocks and the source's metadata. If either side has
    /// changed meanwhile, the next pass finds that.
    async fn write_from(&mut self, mut donor: Source, one: &Wanted) -> Result<(), Stop> {
        let (Wanted { head, replaces, .. }, Share::Bucket(bucket)) = (one, &self.plan.target)
        else {
            return Ok(());
        };
        let Some(new) = self.read_description(head).await? else {
            return Ok(());
        };
        // The limit was checked against the head.
        if metadata_bytes(&new.metadata) > head.metadata_bytes.into() {
            return Ok(());
        }
        let object = &mut donor.object;
        (object.time_ms, object.metadata) = (new.time_ms, new.metadata);
        object.checksum = new.checksum;
        let name = name_in(bucket, &head.key)?;
        let kept = match replaces {
            Some(_) => self.keep_old(&name).await?,
            None => None,
        };
        let condition = kept.map_or(Condition::Absent, |(_, is_kept)| is_kept);
        self.has_written = true;
        match self.objects.copy(donor, &name, &condition).await {
            Err(ObjectError::PreconditionFailed) => return Ok(()),
            written => written?,
        };
        let (status, shown) = (&mut self.status, |it: &Head| file_bytes(&it.key, it.size));
        status.lacking -= 1;
        status.lacking_bytes = status.lacking_bytes.saturating_sub(shown(head));
        status.objects += u64::from(replaces.is_none());
        status.bytes = (status.bytes + shown(head)) - replaces.as_ref().map_or(0, shown);
        self.host.report(&self.status);
        match replaces {
            Some(old) => Ok(self.count_loss(old, false).await?),
            None => Ok(()),
        }
    }
}
