//! The methods `undo_objects` and `purge_history`, which work in steps.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Moment;
use super::author::AuthorView;
use roundel_base::access::Scope;
use roundel_base::object::BucketName;
use roundel_base::sync::lock;
use roundel_base::version::Stamp;
use roundel_proto::object::ObjectError;
use roundel_proto::object::history::{History, Moves, Purge, Undo};
use roundel_wire::jsonrpc::Code;

use super::Histories;
use super::author::chosen_authors;
use crate::context::CallContext;
use crate::file::FileError;
use crate::method::Outcome;
use crate::{Failure, methods, params};

methods! {
    /// Brings back the files of as_of, or else the removed ones. Repeat it until next is null.
    undo_objects: Write, Files, ChangesUnlessDry, Plain;
    /// Drops removed and replaced files for good. Repeat it until next is null.
    purge_history: Admin, Files, ChangesUnlessDry, Plain;
}

params! {
    struct UndoObjects {
        /// a bucket's name
        bucket: BucketName,
        /// a file or folder; the whole bucket by default
        path: Option<String>,
        /// an earlier time, in ms or as text; needs the scope write
        as_of: Option<Moment>,
        /// true: accept a time whose files have partly expired
        partial: bool,
        /// true to remove the files that came after as_of
        remove_new: bool,
        /// true: only count, and change nothing
        count: bool,
        /// the next of the previous call
        after: Option<String>,
        /// true: also the files that seem renamed or temporary, or are blocked
        all: bool,
        /// authors' ids or names with commas, or "all"; by default those of the warning
        by: Option<String>,
    }

    struct PurgeHistory {
        /// a bucket's name
        bucket: BucketName,
        /// a time, as for as_of: spare all older versions
        written_after: Option<Moment>,
        /// true: only count, and change nothing
        count: bool,
        /// the next of the previous call
        after: Option<String>,
        /// true: also the old versions that S3 clients see
        versions: bool,
        /// true to drop versions from before a warning
        force: bool,
        /// authors' ids or names with commas, or "all"; by default those of the warning
        by: Option<String>,
    }
}

/// The files that one step has brought back, and those that it has left.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Undone {
    pub blocked: u64,
    pub by: Vec<AuthorView>,
    pub bytes: u64,
    pub earlier: u64,
    pub later: u64,
    pub names: u64,
    pub newer: u64,
    pub next: Option<String>,
    pub others: u64,
    pub removed_ms: Option<u64>,
    pub renamed: u64,
    pub restored: u64,
    pub reverted: u64,
    pub temporary: u64,
    pub thinned: u64,
}

/// The versions that one step has dropped.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Purged {
    pub by: Vec<AuthorView>,
    pub bytes: u64,
    pub next: Option<String>,
    pub versions: u64,
}

async fn undo_objects(
    histories: Histories<'_>,
    params: UndoObjects,
    context: &CallContext,
) -> Outcome<Undone> {
    let bucket = &params.bucket;
    histories.check_known(bucket).await?;
    let (service, objects) = (histories.service, histories.service.objects_for(context));
    histories.check_undoable(bucket)?;
    let history = objects.history(bucket).await?;
    let as_of = (params.as_of.clone(), params.partial);
    let time = histories.as_of(bucket, as_of, context.caller).await?;
    let (path, after) = (params.path.clone().unwrap_or_default(), &params.after);
    check_undo(&params, &path, time.is_some())?;
    let by = chosen_authors(&history, params.by.as_deref())?;
    let by = by.unwrap_or_else(|| history.authors_of(time.map_or(0, Stamp::wall_ms)));
    let is_admin = service.authorize(context.caller, Scope::Admin).is_ok();
    let (folder, is_continued) = ((bucket, path.as_str()), after.is_some());
    let moves = match time {
        Some(_) => Arc::default(),
        None => histories.moves(folder, &history, is_continued).await?,
    };
    let undo = Undo {
        path: &path,
        time,
        moves: &moves,
        by: &by,
        removes_new: params.remove_new,
        is_applied: context.dry.is_none() && !params.count,
        may_use_reserve: is_admin,
        after: after.as_deref(),
    };
    let (done, left) = objects.undo_with_account(bucket, &undo, params.all).await?;
    if !done.written.is_empty() {
        let time_ms = service.write_time_ms().await;
        objects.create_bucket(bucket, time_ms).await?;
    }
    for (name, is_removed, version) in &done.written {
        (service.notify_file_triggers(name, *is_removed, *version, context.hops)).await;
    }
    if done.next.is_none() {
        lock(&histories.state.moves).take();
        // The warning stays if files are blocked, or everything was left to another key.
        let is_void = left.others > 0 && done.restored + done.reverted == 0 && after.is_none();
        let is_answer = is_admin && undo.is_applied && path.is_empty() && !is_void;
        if let Some(time) = time.filter(|_| is_answer && left.blocked == 0) {
            objects.note_undo(bucket, time.wall_ms(), &by).await?;
            let _ = histories.read().await;
            histories.request_pass(bucket);
        }
    }
    Ok(Undone {
        blocked: left.blocked,
        by: histories.describe_authors(&history, &by, context.caller),
        bytes: done.bytes,
        earlier: left.earlier,
        later: left.later,
        names: left.names,
        newer: done.newer,
        next: done.next,
        others: left.others,
        removed_ms: left.removed_ms,
        renamed: left.renamed,
        restored: done.restored,
        reverted: done.reverted,
        temporary: left.temporary,
        thinned: left.thinned,
    })
}

async fn purge_history(
    histories: Histories<'_>,
    params: PurgeHistory,
    context: &CallContext,
) -> Outcome<Purged> {
    let bucket = &params.bucket;
    histories.check_known(bucket).await?;
    let (objects, after) = (histories.service.objects(), &params.after);
    let history = objects.history(bucket).await?;
    let written_after = histories.time(params.written_after).await?;
    histories.check_drop(bucket, &history, written_after, params.force)?;
    let beginning = params.versions.then_some(Stamp(0));
    let by = match (
        chosen_authors(&history, params.by.as_deref())?,
        written_after,
    ) {
        (Some(by), _) => by,
        (None, Some(time_ms)) if !params.force => history.suspects_after(time_ms),
        (None, _) => Vec::new(),
    };
    // One of several suspects may be a bystander, whose uploads the undo has put in the trash.
    if by.len() > 1 && params.by.is_none() {
        let ids = Vec::from_iter(by.iter().map(|tag| {
            let author = &history.authors()[tag];
            format!("{} ({author})", author.id())
        }));
        let reason = format!(
            "nothing was dropped: several keys took part in that change, and one may have \
                 stored good files; add --by with the one that did the damage: {}",
            ids.join(" or ")
        );
        let by = histories.describe_authors(&history, &by, context.caller);
        return Err(Failure::with(
            Code::InvalidParams,
            &json!({"reason": reason, "by": by}),
        ));
    }
    let purge = Purge {
        by: &by,
        written_after: written_after
            .map(|it| Stamp::new(it, u16::MAX))
            .or(beginning),
        is_applied: context.dry.is_none() && !params.count,
        after: after.as_deref(),
    };
    let done = objects.purge(bucket, &purge).await?;
    if purge.is_applied && done.next.is_none() {
        // Neither answer is needed for safety, and a full disk may refuse it.
        if written_after.is_none() && by.is_empty() && history.needed_until_ms().is_some() {
            let _ = objects.dismiss(bucket).await;
        } else if history
            .unwanted_after_ms()
            .is_some_and(|it| written_after <= Some(it))
        {
            let _ = objects.note_purge(bucket).await;
        }
        histories.request_pass(bucket);
    }
    Ok(Purged {
        by: histories.describe_authors(&history, &by, context.caller),
        bytes: done.bytes,
        next: done.next,
        versions: done.versions,
    })
}

impl Histories<'_> {
    /// Returns the files that were renamed within a folder. The steps of one undo share them, since
    /// they take a listing.
    async fn moves(
        &self,
        (bucket, path): (&BucketName, &str),
        history: &History,
        is_continued: bool,
    ) -> Result<Arc<Moves>, ObjectError> {
        let slash = if path.is_empty() || path.ends_with('/') {
            ""
        } else {
            "/"
        };
        let (known, folder) = (lock(&self.state.moves).clone(), format!("{bucket}/{path}"));
        if let Some((_, moves)) = known.filter(|it| is_continued && it.0 == folder) {
            return Ok(moves);
        }
        let (objects, prefix) = (self.service.objects(), format!("{path}{slash}"));
        let moves = Arc::new(objects.moves(bucket, &prefix, history.oldest_ms()).await?);
        *lock(&self.state.moves) = Some((folder, moves.clone()));
        Ok(moves)
    }

    /// Refuses to drop versions from before a large change, unless the call has `force`.
    pub(super) fn check_drop(
        &self,
        bucket: &BucketName,
        history: &History,
        after_ms: Option<u64>,
        is_forced: bool,
    ) -> Result<(), Failure> {
        match history.needed_until_ms().filter(|it| Some(*it) > after_ms) {
            Some(time_ms) if !is_forced => Err(Failure::params(format!(
                "nothing was dropped: much of ring:{bucket} was replaced or removed after {}, so \
                 the versions from before may be the only good ones; `roundel history \
                 ring:{bucket}` shows what to do, and --force drops them for good",
                self.local_time(time_ms)
            ))),
            _ => Ok(()),
        }
    }

    /// An undo keeps each content under its name, so it may write the bucket of chunks too.
    fn check_undoable(&self, bucket: &BucketName) -> Result<(), Failure> {
        let refusal = self.service.copied_site(bucket).map(FileError::Copied);
        refusal.map_or(Ok(()), |it| Err(Failure::params(it.to_string())))
    }
}

fn check_undo(params: &UndoObjects, path: &str, has_time: bool) -> Result<(), Failure> {
    let is_complete = has_time && !params.partial;
    if path.contains('\0') || (params.remove_new && !is_complete) {
        Err(Failure::params(
            "'remove_new' needs the complete state at 'as_of', and 'path' must not contain NUL; \
             leave out 'partial' or 'remove_new'",
        ))
    } else if !has_time && params.by.as_ref().is_some_and(|it| it != "all") {
        Err(Failure::params(
            "'by' needs a time; add 'as_of', or --as-of TIME",
        ))
    } else {
        Ok(())
    }
}
