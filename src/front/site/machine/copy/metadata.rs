//! Copies changes that left a file's content as it was.

use roundel_base::mtime;
use roundel_base::object::metadata_bytes;
use roundel_base::site::{CopyProblem, Share};
use roundel_proto::object::{Condition, Ring};

use super::old::name_in;
use super::past::cost;
use super::{Pass, Stop};
use crate::machine::collection::etag_of;
use crate::wire::{Chunk, Description, Head, Refusal, Request};

impl<R: Ring> Pass<'_, R> {
    /// Fetches an object's description without its content, unless it has changed since the list.
    pub(super) async fn read_description(&self, head: &Head) -> Result<Option<Description>, Stop> {
        let response = self.host.request(Request::Read {
            origin: self.plan.origin.sent(),
            key: head.key.clone(),
            etag: Some(head.etag.clone()),
            offset: 0,
            length: 0,
        });
        let chunk = match response.await {
            Err(Refusal::Changed | Refusal::Removed) => return Ok(None),
            response => Chunk::decode(response?),
        };
        let description = chunk.and_then(|chunk| chunk.description);
        Ok(Some(description.ok_or(CopyProblem::InvalidList)?))
    }

    /// Gives an object the source's date and metadata. Returns whether that changed it. `room` is
    /// what is left of the copy's limit.
    pub(super) async fn update_metadata(
        &mut self,
        head: &Head,
        room: &mut u64,
    ) -> Result<bool, Stop> {
        let Share::Bucket(bucket) = &self.plan.target else {
            return Ok(false);
        };
        let Some(new) = self.read_description(head).await? else {
            return Ok(false);
        };
        let name = name_in(bucket, &head.key)?;
        let mut source = self.objects.source(&name).await?;
        let old = &mut source.object;
        let stored = old.etag();
        if etag_of(&head.key, stored.clone()) != new.etag
            || (old.time_ms, &old.metadata) == (new.time_ms, &new.metadata)
        {
            return Ok(false);
        }
        // A client's own fields can hold what the content is useless without, such as its key.
        let loses_field = old.metadata.iter().any(|field| {
            let (name, _) = field;
            name.starts_with("x-amz-meta-")
                && *name != mtime::FIELD
                && !new.metadata.contains(field)
        });
        let growth = metadata_bytes(&new.metadata).saturating_sub(metadata_bytes(&old.metadata));
        let needed = growth as u64 + if loses_field { cost(head) } else { 0 };
        *room = room.checked_sub(needed).ok_or(CopyProblem::LimitReached)?;
        if loses_field {
            self.keep_old(&name).await?;
        }
        (old.time_ms, old.metadata, self.has_written) = (new.time_ms, new.metadata, true);
        self.objects
            .copy(source, &name, &Condition::Matches(vec![stored]))
            .await?;
        Ok(true)
    }
}
