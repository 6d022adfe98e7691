//! Restores one key, or one file of the history of keys. A value that the ring has is never
//! replaced: it is joined, or it stays.

use bytes::Bytes;

use roundel_base::call::CallError;
use roundel_offsite::is_readings;
use roundel_proto::object::{ObjectError, Ring};

use super::Pass;
use super::miss::Miss;
use crate::machine::reading;
use crate::machine::value::{self, Copied};
use crate::wire::Description;

impl<R: Ring> Pass<'_, R> {
    /// Returns the size of the value.
    pub(super) async fn restore_key(
        &mut self,
        name: &str,
        description: Description,
        bytes: Bytes,
    ) -> Result<u64, Miss> {
        if is_readings(&self.plan.target) {
            let is_valid = reading::restore(self.objects.ring(), name, &bytes).await?;
            is_valid.then_some(()).ok_or(Miss::Invalid)?;
            self.notes.settle(name);
            self.has_written = true;
            return Ok(description.size);
        }
        let key = value::key_of(&self.plan.target, name).ok_or(Miss::Invalid)?;
        let copied = Copied::new(&description, bytes).ok_or(Miss::Invalid)?;
        let (ring, now) = (
            self.objects.ring(),
            self.objects.next_version().await?.stamp,
        );
        let is_wanted = match value::read(ring, key.clone()).await {
            _ if copied.has_expired(now) => false,
            Err(ObjectError::NoSuchKey) => true,
            Err(error) => return Err(error.into()),
            Ok(present) if present.etag() == description.etag => false,
            Ok(present) if self.plan.restore.joins && copied.can_join(&present) => true,
            Ok(_) => {
                self.skip_key(name, &description, copied.value.bytes())
                    .await?;
                false
            }
        };
        if is_wanted {
            match ring
                .call(copied.restoring_call(key, now).ok_or(Miss::Invalid)?)
                .await
            {
                Ok(_) => {}
                Err(error) if CallError::is_unavailable(&error) => {
                    return Err(ObjectError::from(error).into());
                }
                // The ring has no room for it, or it has just been written.
                Err(_) => {
                    self.skip_key(name, &description, copied.value.bytes())
                        .await?
                }
            }
        }
        self.notes.settle(name);
        self.has_written = true;
        Ok(description.size)
    }
}
