//! Implements `undo_objects` and `purge_history`, which work in steps.

use std::sync::Arc;

use serde_json::{Value, json};

use roundel_base::access::Scope;
use roundel_base::object::BucketName;
use roundel_base::sync::lock;
use roundel_base::version::Stamp;
use roundel_proto::object::ObjectError;
use roundel_proto::object::history::{History, Moves, Purge, Undo};
use roundel_wire::jsonrpc::Code;

use super::Histories;
use super::author::chosen_authors;
use crate::Failure;
use crate::context::CallContext;
use crate::file::FileError;
use crate::method::Args;
use crate::program::flag;

impl Histories<'_> {
    pub(super) async fn undo(
        &self,
        bucket: &BucketName,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let (service, objects) = (self.service, self.service.objects_for(context));
        self.check_undoable(bucket)?;
        let (history, time) = (
            objects.history(bucket).await?,
            self.as_of(bucket, args, context.caller).await?,
        );
        let (path, after) = (
            args.text_of("path")?.unwrap_or_default(),
            args.text_of("after")?,
        );
        check_undo(args, &path, time.is_some())?;
        let by = chosen_authors(&history, args)?;
        let by = by.unwrap_or_else(|| history.authors_of(time.map_or(0, Stamp::wall_ms)));
        let is_admin = service.authorize(context.caller, Scope::Admin).is_ok();
        let moves = match time {
            Some(_) => Arc::default(),
            None => {
                self.moves((bucket, &path), &history, after.is_some())
                    .await?
            }
        };
        let undo = Undo {
            path: &path,
            time,
            moves: &moves,
            by: &by,
            removes_new: flag(args, "remove_new")?,
            is_applied: context.dry.is_none() && !flag(args, "count")?,
            may_use_reserve: is_admin,
            after: after.as_deref(),
        };
        let (done, left) = objects
            .undo_with_account(bucket, &undo, flag(args, "all")?)
            .await?;
        if !done.written.is_empty() {
            objects
                .create_bucket(bucket, service.write_time_ms().await)
                .await?;
        }
        for (name, is_removed, version) in &done.written {
            service
                .notify_file_triggers(name, *is_removed, *version, context.hops)
                .await;
        }
        if done.next.is_none() {
            lock(&self.state.moves).take();
            // The warning stays if files are blocked, or everything was left to another key.
            let is_void = left.others > 0 && done.restored + done.reverted == 0 && after.is_none();
            let is_answer = is_admin && undo.is_applied && path.is_empty() && !is_void;
            if let Some(time) = time.filter(|_| is_answer && left.blocked == 0) {
                objects.note_undo(bucket, time.wall_ms(), &by).await?;
                let _ = self.read().await;
                self.request_pass(bucket);
            }
        }
        Ok(
            json!({"restored": done.restored, "reverted": done.reverted, "bytes": done.bytes,
            "newer": done.newer, "next": done.next, "renamed": left.renamed,
            "temporary": left.temporary, "earlier": left.earlier, "later": left.later,
            "thinned": left.thinned, "names": left.names, "removed_ms": left.removed_ms,
            "others": left.others, "blocked": left.blocked,
            "by": self.describe_authors(&history, &by, context.caller)}),
        )
    }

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
        args: &Args<'_>,
    ) -> Result<(), Failure> {
        match history.needed_until_ms().filter(|it| Some(*it) > after_ms) {
            Some(time_ms) if !flag(args, "force")? => Err(Failure::params(format!(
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

    pub(super) async fn purge(
        &self,
        bucket: &BucketName,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let (objects, after) = (self.service.objects(), args.text_of("after")?);
        let history = objects.history(bucket).await?;
        let written_after = self.time(args, "written_after").await?;
        self.check_drop(bucket, &history, written_after, args)?;
        let beginning = flag(args, "versions")?.then_some(Stamp(0));
        let by = match (chosen_authors(&history, args)?, written_after) {
            (Some(by), _) => by,
            (None, Some(time_ms)) if !flag(args, "force")? => history.suspects_after(time_ms),
            (None, _) => Vec::new(),
        };
        // One of several suspects may be a bystander, whose uploads the undo has put in the trash.
        if by.len() > 1 && args.text_of("by")?.is_none() {
            let ids = Vec::from_iter(by.iter().map(|tag| {
                let author = &history.authors()[tag];
                format!("{} ({author})", author.id())
            }));
            let reason = format!(
                "nothing was dropped: several keys took part in that change, and one may have \
                 stored good files; add --by with the one that did the damage: {}",
                ids.join(" or ")
            );
            let by = self.describe_authors(&history, &by, context.caller);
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
            is_applied: context.dry.is_none() && !flag(args, "count")?,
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
            self.request_pass(bucket);
        }
        Ok(
            json!({"versions": done.versions, "bytes": done.bytes, "next": done.next,
            "by": self.describe_authors(&history, &by, context.caller)}),
        )
    }
}

fn check_undo(args: &Args<'_>, path: &str, has_time: bool) -> Result<(), Failure> {
    let is_complete = has_time && !flag(args, "partial")?;
    if path.contains('\0') || (flag(args, "remove_new")? && !is_complete) {
        Err(Failure::params(
            "'remove_new' needs the complete state at 'as_of', and 'path' must not contain NUL; \
             leave out 'partial' or 'remove_new'",
        ))
    } else if !has_time && args.text_of("by")?.is_some_and(|it| it != "all") {
        Err(Failure::params(
            "'by' needs a time; add 'as_of', or --as-of TIME",
        ))
    } else {
        Ok(())
    }
}
