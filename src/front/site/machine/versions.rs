//! Offers the old versions in a copy's history as if they were in its bucket of old objects.
//!
//! A version is named `versions/KEY/DATE.ID.EXTENSION`, which sorts after that bucket's folders.

use std::collections::BTreeMap;

use roundel_base::object::history::{Counter, VersionId};
use roundel_base::object::{BucketName, KEY_BYTES_MAX};
use roundel_base::time::WallTime;
use roundel_offsite::Name;
use roundel_proto::object::history::{Listed, Selector, View};
use roundel_proto::object::{ListRequest, ObjectError, Ring};

use super::collection::{Answer, Collection, compare, head_of, refusal};
use crate::wire::{HEADS_MAX, Head, Refusal, Request};

const FOLDER: &str = "versions/";

impl<R: Ring> Collection<'_, R> {
    /// Like [`Collection::respond`], for the old objects of `copy` together with its history.
    ///
    /// # Errors
    /// The refusal to send.
    pub async fn respond_old(
        &self,
        copy: &BucketName,
        request: &Request,
        now_ms: u64,
    ) -> Result<Answer, Refusal> {
        match request {
            Request::Compare {
                after,
                until,
                digest,
                ..
            } => {
                let listed = self.heads(after.as_deref(), until.as_deref()).await;
                let (mut heads, mut has_more) = listed.map_err(refusal)?;
                if !has_more
                    && self
                        .objects
                        .nearest::<Counter>(copy)
                        .await
                        .map_err(refusal)?
                        .is_some()
                {
                    let versions = self
                        .versions(copy, after.as_deref().unwrap_or_default())
                        .await;
                    heads.extend(versions.map_err(refusal)?.into_values());
                    heads.retain(|head| until.as_ref().is_none_or(|until| head.key <= *until));
                    has_more = heads.len() > HEADS_MAX;
                    heads.truncate(HEADS_MAX);
                }
                Ok(Answer::Comparison(compare(
                    heads, has_more, *digest, now_ms,
                )))
            }
            Request::Read { key, .. } if key.starts_with(FOLDER) => {
                let (key, name) = key[FOLDER.len()..]
                    .rsplit_once('/')
                    .ok_or(Refusal::Removed)?;
                let id = name
                    .split('.')
                    .nth(1)
                    .and_then(VersionId::parse)
                    .ok_or(Refusal::Removed)?;
                let file = self.object(copy, key, Some(Selector::Id(id))).await;
                self.chunk(key, &file.map_err(refusal)?, request).await
            }
            _ => self.respond(request, now_ms).await,
        }
    }

    /// Returns the first versions whose names follow one: more than [`HEADS_MAX`], or all.
    async fn versions(
        &self,
        copy: &BucketName,
        after: &str,
    ) -> Result<BTreeMap<String, Head>, ObjectError> {
        let (mut found, start) = (
            BTreeMap::new(),
            after.strip_prefix(FOLDER).unwrap_or_default(),
        );
        // The versions of `a` follow those of `a.txt`, so the keys that begin the name count too.
        let cuts = start
            .match_indices(|character| character <= '/')
            .map(|(at, _)| at)
            .chain([start.len()]);
        let keys = cuts
            .filter(|at| *at > 0)
            .map(|at| (format!("{}\0", &start[..at]), None));
        for (prefix, from) in Vec::from_iter(keys.chain([(String::new(), Some(start.to_owned()))]))
        {
            let mut request = ListRequest {
                prefix,
                after: from,
                ..ListRequest::first(HEADS_MAX)
            };
            loop {
                let page = self.objects.list_history(copy, &request, View::All).await?;
                let heads = page.entries.into_iter().filter_map(old_head);
                found.extend(
                    heads
                        .filter(|head| *head.key > *after)
                        .map(|head| (head.key.clone(), head)),
                );
                while found.len() > HEADS_MAX + 1 {
                    found.pop_last();
                }
                let last = found.keys().nth(HEADS_MAX);
                request.after = page
                    .next
                    .filter(|next| last.is_none_or(|last| **next < last[FOLDER.len()..]));
                if request.after.is_none() {
                    break;
                }
            }
        }
        Ok(found)
    }
}

/// Returns the head of a version that is not current, unless it is encrypted, or its name would be
/// too long.
fn old_head(listed: Listed) -> Option<Head> {
    let Listed { key, id, .. } = &listed;
    let extension = key
        .rfind(['.', '/'])
        .map(|at| &key[at..])
        .filter(|suffix| suffix.starts_with('.'));
    let date = WallTime(id.time_ms()).to_string();
    let key = format!(
        "{FOLDER}{key}/{date:.10}.{id}{:.8}",
        extension.unwrap_or_default()
    );
    let file = listed
        .file
        .filter(|it| Name::parse(&it.key).is_none())
        .filter(|_| !listed.is_current && key.len() <= KEY_BYTES_MAX)?;
    Some(Head {
        key,
        ..head_of(file)
    })
}
