//! COPY, MOVE and DELETE.

use roundel_base::access::Scope;
use roundel_base::object::{KEY_BYTES_MAX, ObjectName};
use roundel_proto::object::folder::{Changes, Relocation, Resource, is_below};
use roundel_proto::object::{Condition, ObjectError};
use roundel_service::file::FileError;
use roundel_service::http::file::Rejection;
use roundel_service::http::guard::without_port;
use roundel_service::stream::StreamAnswer;

use super::call::{DavCall, Outcome, refused, xml};
use super::lock::Write;
use crate::wire::header::Place;
use crate::wire::response::{MULTISTATUS_END, MULTISTATUS_START, push_failure};

impl DavCall {
    pub(super) async fn delete(&self) -> Outcome {
        if self.place.key.is_empty() {
            let bucket = self.bucket(&self.place, Scope::Write)?;
            self.service.remove_bucket(&bucket).await?;
            return Ok(StreamAnswer::empty(204));
        }
        let name = self.name(&self.place, Scope::Write)?;
        let resource = self.existing(&name).await?;
        // lftp's `rm` without `-r`. RFC 4918 §9.6.1 allows only infinity for a folder.
        if resource.is_folder()
            && self.request.header("depth") == Some("0")
            && self.objects.contents_after(&name, None).await?.0 != ["/"]
        {
            return refused(
                409,
                "this folder is not empty; remove it with its content, without Depth: 0",
            );
        }
        let condition = self.condition(Some(&resource))?;
        let locks = self.check_locks(&[(&name, Write::Remove)]).await?;
        let time_ms = self.service.write_time_ms().await;
        self.objects.keep_parent(&name, time_ms).await;
        let changes = self.remove(&name, &resource, &condition).await?;
        if changes.failed.is_empty() {
            self.release_below(&name, locks).await;
        }
        conclude(204, &resource, changes)
    }

    async fn remove(
        &self,
        name: &ObjectName,
        resource: &Resource,
        condition: &Condition,
    ) -> Result<Changes, Rejection> {
        let mut changes = Changes::default();
        if !resource.is_folder() {
            let removed = self.objects.delete(name, condition).await?;
            changes
                .written
                .extend(removed.map(|stamp| (name.clone(), true, stamp)));
            self.notify(&mut changes).await;
            return Ok(changes);
        }
        let (_slot, mut after) = (self.service.take_transfer(&self.request).await?, None);
        loop {
            self.request
                .account
                .check_grant()
                .map_err(FileError::from)?;
            after = self.objects.remove_some(name, after, &mut changes).await?;
            self.notify(&mut changes).await;
            if after.is_none() {
                return Ok(changes);
            }
        }
    }

    async fn notify(&self, changes: &mut Changes) {
        for (name, is_removed, version) in std::mem::take(&mut changes.written) {
            self.service
                .notify_file_triggers(&name, is_removed, version, 0)
                .await;
        }
    }

    async fn destination(&self) -> Result<ObjectName, Rejection> {
        let Some(url) = self.request.header("destination") else {
            return refused(400, "the request has no Destination; add that header");
        };
        let host = self
            .request
            .header("host")
            .map(without_port)
            .unwrap_or_default();
        match Place::parse(url)? {
            // The port may be that of a proxy.
            (authority, Some(place))
                if authority.is_none_or(|it| without_port(it).eq_ignore_ascii_case(host)) =>
            {
                // A name may be renamed to its other form.
                let stored = self.stored_spelling(place.clone()).await?;
                self.name(
                    if stored == self.place && self.request.head.method == "MOVE" {
                        &place
                    } else {
                        &stored
                    },
                    Scope::Write,
                )
            }
            _ => refused(
                502,
                "the destination is not on this drive; download and upload the file",
            ),
        }
    }

    /// Returns what is at the destination, after checking that it may be written.
    async fn replaced(
        &self,
        source: &Resource,
        to: &ObjectName,
    ) -> Result<Option<Resource>, Rejection> {
        let old = self.objects.resource(to).await?;
        match (&old, self.request.header("overwrite")) {
            (None, _) => self.check_parent(to).await.map(|()| old),
            (_, Some("F" | "f")) => refused(412, "the destination exists; choose another name"),
            (_, Some("T" | "t")) => Ok(old),
            // `mv photo.jpg album` means into the folder, but some clients send just that.
            (Some(existing), _)
                if existing.is_folder() != source.is_folder()
                    && self.objects.contents_after(to, None).await?.0 != ["/"] =>
            {
                refused(
                    412,
                    "a file and a folder replace each other only with Overwrite: T; to move a file \
                 into a folder, name it as FOLDER/FILE",
                )
            }
            _ => Ok(old),
        }
    }

    /// Handles COPY and MOVE.
    pub(super) async fn relocate(&self) -> Outcome {
        let is_move = self.request.head.method == "MOVE";
        let from = self.name(
            &self.place,
            if is_move { Scope::Write } else { Scope::Read },
        )?;
        let to = self.destination().await?;
        let (one, other) = (from.to_string(), to.to_string());
        if one == other || is_below(&one, &other) || is_below(&other, &one) {
            return refused(
                403,
                "the source and the destination overlap; choose another place",
            );
        }
        let source = self.existing(&from).await?;
        let old = self.replaced(&source, &to).await?;
        self.condition(Some(&source))?;
        let writes = [(&to, Write::Remove), (&from, Write::Remove)];
        let locks = self
            .check_locks(&writes[..1 + usize::from(is_move)])
            .await?;
        let slot = match source.is_folder() {
            true => Some(self.service.take_transfer(&self.request).await?),
            false => None,
        };
        if source.is_folder() && old.as_ref().is_some_and(Resource::is_folder) {
            self.check_merge(&from, &to).await?;
        }
        let mut changes = self.transfer((&from, &source), &to).await?;
        // Two folders are merged, and a file replaces another. Otherwise the old one must go.
        let replaced = old
            .as_ref()
            .filter(|resource| resource.is_folder() != source.is_folder());
        if let Some(replaced) = replaced.filter(|_| changes.failed.is_empty()) {
            drop(slot);
            changes = self.remove(&to, replaced, &Condition::None).await?;
        }
        if is_move && changes.failed.is_empty() {
            self.release_below(&from, locks).await;
        }
        conclude(if old.is_some() { 204 } else { 201 }, &source, changes)
    }

    /// Refuses to merge two folders if one entry would hide another.
    async fn check_merge(&self, from: &ObjectName, to: &ObjectName) -> Result<(), Rejection> {
        let (mut after, mut last) = (None, String::new());
        loop {
            let (keys, next) = self.objects.contents_after(from, after).await?;
            for key in keys {
                let folders = key
                    .match_indices('/')
                    .map(|(at, _)| at)
                    .filter(|at| *at > 0 && !last.starts_with(&key[..=*at]));
                for end in Vec::from_iter(folders.chain((!key.ends_with('/')).then_some(key.len())))
                {
                    let place = Place {
                        bucket: to.bucket().to_string(),
                        key: format!("{}{}", to.key(), &key[..end]),
                    };
                    let old = self
                        .objects
                        .resource(&self.name(&place, Scope::Write)?)
                        .await?;
                    if old.is_some_and(|resource| resource.is_folder() != (end < key.len()))
                        || self.stored_spelling(place.clone()).await? != place
                    {
                        return refused(
                            409,
                            &format!(
                                "both folders have '{}', as a file and as a folder or in two \
                                 Unicode forms; rename one first",
                                &key[1..end]
                            ),
                        );
                    }
                }
                last = key;
            }
            after = next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Copies or moves page by page, until a page has a failure.
    async fn transfer(
        &self,
        (from, source): (&ObjectName, &Resource),
        to: &ObjectName,
    ) -> Result<Changes, Rejection> {
        let (is_move, time_ms) = (
            self.request.head.method == "MOVE",
            self.service.write_time_ms().await,
        );
        let is_left_out = self
            .service
            .follow_left_out(from.bucket(), to.bucket())
            .await?;
        let is_shallow = self.request.header("depth") == Some("0") && !is_move;
        let (mut after, mut is_checked) = (None, to.key().len() <= from.key().len());
        loop {
            let (keys, next) = match source {
                Resource::File(_) => (vec![String::new()], None),
                Resource::Folder(_) if is_shallow => (vec!["/".to_owned()], None),
                Resource::Folder(_) => self.objects.contents_after(from, after).await?,
            };
            after = next;
            self.request
                .account
                .check_grant()
                .map_err(FileError::from)?;
            if keys
                .iter()
                .any(|key| to.key().len() + key.len() > KEY_BYTES_MAX)
            {
                return refused(
                    403,
                    "a name would exceed 1,024 bytes; choose a shorter destination",
                );
            } else if !is_checked {
                // All names are checked before the first one changes.
                is_checked = after.is_none();
                continue;
            } else if *source == Resource::Folder(None) && is_shallow {
                let marker = ObjectName::new(to.bucket().clone(), &format!("{}/", to.key()))?;
                self.objects
                    .put_empty(&marker, time_ms, &Condition::None)
                    .await?;
            }
            let mut changes = self
                .objects
                .relocate(Relocation {
                    from,
                    to,
                    keys: &keys,
                    is_move,
                    time_ms,
                    is_left_out,
                })
                .await;
            self.notify(&mut changes).await;
            if after.is_none() || !changes.failed.is_empty() {
                return Ok(changes);
            }
        }
    }
}

/// Returns the response, which lists the failures within a folder.
fn conclude(status: u16, resource: &Resource, mut changes: Changes) -> Outcome {
    let status_of = |error: ObjectError| FileError::from(error).status();
    match changes.failed.pop() {
        None => Ok(StreamAnswer::empty(status)),
        Some((_, error)) if !resource.is_folder() => Err(error.into()),
        Some(last) => {
            let mut document = MULTISTATUS_START.to_owned();
            for (name, error) in changes.failed.into_iter().chain([last]) {
                let place = Place {
                    bucket: name.bucket().to_string(),
                    key: name.key().to_owned(),
                };
                push_failure(&mut document, &place.href(false), status_of(error));
            }
            Ok(xml(207, document + MULTISTATUS_END))
        }
    }
}
