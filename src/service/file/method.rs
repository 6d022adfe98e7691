//! Implements the JSON-RPC methods of `method/file`. `bucket` has those for buckets.
//!
//! In a dry run they check their parameters and read the ring as usual, but write nothing.

use std::sync::{Arc, OnceLock};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::value::to_raw_value;
use serde_json::{Value, json};

use roundel_base::access::Scope;
use roundel_base::limit;
use roundel_base::object::{BLOCK_BYTES, BucketName, Content, NameError, Object, ObjectName};
use roundel_base::site::mark_left_out;
use roundel_proto::object::{Attributes, Committed, Condition, ListRequest, ObjectError};
use roundel_script::BoxFuture;
use roundel_wire::jsonrpc::Code;

use super::Fallback;
use super::checksum::Sums;
use super::history::list_request;
use crate::context::CallContext;
use crate::method::{Args, FileMethod, Method, Outcome};
use crate::{Failure, Service};

/// The default lifetime of a share link: a week, in seconds.
const SHARE_S_DEFAULT: u64 = 7 * 86_400;
/// The longest lifetime of a share link that expires: ten years, in seconds.
const SHARE_S_MAX: u64 = 10 * 366 * 86_400;

impl Service {
    /// Runs a method of `method/file`. Boxed, so that the futures of other calls stay small.
    pub(crate) fn run_file_method<'a>(
        &'a self,
        method: &'a Method,
        op: FileMethod,
        args: &'a Args<'a>,
        context: &'a CallContext,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            // Reads check their bucket themselves, because it may be public.
            if method.scope == Scope::Write
                && !matches!(op, FileMethod::DropUploads | FileMethod::History(_))
            {
                self.check_bucket_reach(context.caller, &args.bucket_required("bucket")?)?;
            }
            let result = match op {
                FileMethod::DropUploads => self.drop_uploads(context).await,
                FileMethod::History(op) => {
                    Box::pin(self.histories().run_method(op, args, context)).await
                }
                FileMethod::SumObjects => self.sum_objects(args, context.caller).await,
                FileMethod::ResolvePaths => {
                    return super::path::resolve_paths(self, args, context.caller).await;
                }
                FileMethod::RaiseRing => self.raise_ring(context).await,
                FileMethod::GetFileState => self.file_state(context.caller).await,
                FileMethod::SetBucket => self.run_set_bucket(method, args, context).await,
                FileMethod::RemoveBucket => self.run_remove_bucket(args, context).await,
                FileMethod::ListObjects => self.run_list_objects(args, context).await,
                FileMethod::GetObject => self.run_get_object(args, context).await,
                FileMethod::PutObject => self.run_put_object(args, context).await,
                FileMethod::RemoveObject => self.run_remove_object(args, context).await,
                FileMethod::CopyObject => self.run_copy_object(args, context).await,
                FileMethod::ShareObject => self.run_share_object(args, context).await,
            };
            to_raw_value(&result?)
                .map_err(|error| Failure::new(Code::InternalError, error.to_string()))
        })
    }

    async fn raise_ring(&self, context: &CallContext) -> Result<Value, Failure> {
        if context.dry.is_none() {
            self.objects().raise().await?;
        }
        Ok(json!({"raised": true}))
    }

    async fn run_list_objects(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let synced_ms = Arc::new(OnceLock::new());
        let fallback = match crate::program::flag(args, "degraded")? {
            true => Fallback::Degraded(synced_ms.clone()),
            false => Fallback::Nothing,
        };
        let mut result = self.list_objects(args, fallback, context).await?;
        if self
            .objects()
            .poll_incomplete()
            .await
            .is_some_and(|it| it.are_hidden)
        {
            result["incomplete"] = true.into();
        }
        if let Some(synced_ms) = synced_ms.get() {
            result["degraded"] = true.into();
            result["synced_ms"] = (*synced_ms).into();
        }
        Ok(result)
    }

    async fn list_objects(
        &self,
        args: &Args<'_>,
        fallback: Fallback,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let request = list_request(args)?;
        let Some(bucket) = args.bucket("bucket")? else {
            let is_current = args.raw("as_of").is_none_or(|it| it.is_null());
            return match is_current && request == ListRequest::first(limit::PAGE_ITEMS_MAX) {
                true => self.list_buckets(context.caller, fallback).await,
                false => Err(Failure::params(
                    "the list of buckets has no filters or pages; give a 'bucket', or leave the \
                     other parameters out",
                )),
            };
        };
        self.may_read_bucket(context.caller, &bucket)?;
        // The owner may look at both buckets. What she writes after an earlier listing is refused.
        let _ = context
            .from
            .map(|client| self.check_lister(client, &bucket));
        let objects = self.objects_with(fallback);
        let time = self
            .histories()
            .as_of(&bucket, args, context.caller)
            .await?;
        let (listing, thinned) = objects.list_thinned(&bucket, &request, time).await?;
        if listing.entries.is_empty() && listing.folders.is_empty() && time.is_none() {
            objects.bucket(&bucket).await?;
        }
        let rows = listing.entries.iter().map(|(modified_ms, it)| {
            let mut row =
                json!({"key": it.key, "size": it.size, "etag": it.etag, "time_ms": it.time_ms});
            if *modified_ms != it.time_ms as i64 {
                row["modified_ms"] = (*modified_ms).max(0).into();
            }
            // The command line of 0.2.0 rejects a listing with a negative `modified_ms`.
            if *modified_ms < 0 {
                row["early_ms"] = (*modified_ms).into();
            }
            row
        });
        let mut page = json!({"objects": rows.collect::<Value>(), "folders": listing.folders,
            "next": listing.next});
        if thinned > 0 {
            page["thinned"] = thinned.into();
        }
        Ok(page)
    }

    async fn run_get_object(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let name = object_name(args)?;
        let is_text = match args.text_of("encoding")?.as_deref() {
            None | Some("base64") => false,
            Some("text") => true,
            Some(_) => {
                return Err(Failure::params(
                    "parameter 'encoding' must be \"base64\" or \"text\"",
                ));
            }
        };
        self.may_read_bucket(context.caller, name.bucket())?;
        let version = self
            .histories()
            .selector(name.bucket(), args, context.caller)
            .await?;
        let object = self
            .objects_with(Fallback::for_read(version.is_some()))
            .get_version(&name, version)
            .await?;
        check_size(object.size())?;
        let content = self.read_content(&name, &object).await?;
        let mut result = describe(&name, &object);
        match is_text {
            false => result["value_base64"] = STANDARD.encode(content).into(),
            true => {
                let reason = "this file is not UTF-8 text; leave 'encoding' out to get base64";
                let text = String::from_utf8(content).map_err(|_| Failure::params(reason))?;
                result["text"] = text.into();
            }
        }
        Ok(result)
    }

    async fn read_content(
        &self,
        name: &ObjectName,
        object: &Object,
    ) -> Result<Vec<u8>, ObjectError> {
        let mut reader = self.objects().reader(object, 0..object.size());
        let mut content = Vec::new();
        loop {
            match reader.next(1).await {
                Ok(Some(bytes)) => content.extend_from_slice(&bytes),
                Ok(None) => return Ok(content),
                Err(error) => {
                    if error == ObjectError::BlockLost {
                        self.report_lost_block(name, content.len() as u64).await;
                    }
                    return Err(error);
                }
            }
        }
    }

    async fn run_put_object(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let name = self.writable(object_name(args)?, context)?;
        let content = match (args.base64("value_base64")?, args.text_of("text")?) {
            (Some(bytes), None) => bytes,
            (None, Some(text)) => Bytes::from(text.into_owned()),
            _ => {
                let reason = "put_object needs either 'value_base64' or 'text'; give one of them";
                return Err(Failure::params(reason));
            }
        };
        check_size(content.len() as u64)?;
        let (time_ms, md5) = (self.write_time_ms().await, Sums::of(&content, &[]).md5);
        if context.dry.is_some() {
            let object = Object {
                time_ms,
                md5,
                upload: None,
                metadata: Vec::new(),
                checksum: None,
                content: Content::Inline(content),
            };
            return Ok(describe(&name, &object));
        }
        self.create_missing_bucket(name.bucket(), time_ms).await?;
        (self
            .histories()
            .check_room(name.bucket(), content.len() as u64))
        .await?;
        let objects = self.objects_for(context);
        let mut writer = objects.writer();
        writer.write(&content, 1).await?;
        let attributes = Attributes {
            time_ms,
            md5,
            ..Attributes::default()
        };
        let written = writer.finish().await?;
        let committed = objects
            .put(&name, written, attributes, &Condition::None)
            .await?;
        Ok(self.finish_write(&name, &committed, context).await)
    }

    async fn run_copy_object(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let from = object_name(args)?;
        let to = ObjectName::parse(&args.text_of("to")?.unwrap_or_default());
        let to = self.writable(
            to.map_err(|error| invalid_name("'to' (BUCKET/KEY)", error))?,
            context,
        )?;
        self.check_bucket_reach(context.caller, to.bucket())?;
        let objects = self.objects_for(context);
        let version = self
            .histories()
            .selector(from.bucket(), args, context.caller)
            .await?;
        let mut source = objects.source_version(&from, version).await?;
        let time_ms = self.write_time_ms().await;
        source.object.set_copy_time(time_ms);
        if context.dry.is_some() {
            return Ok(describe(&to, &source.object));
        }
        if self.follow_left_out(from.bucket(), to.bucket()).await? {
            mark_left_out(&mut source.object.metadata, from.bucket().as_str());
            roundel_proto::object::check_metadata(&source.object.metadata)?;
        }
        self.create_missing_bucket(to.bucket(), time_ms).await?;
        let committed = objects.copy(source, &to, &Condition::None).await?;
        Ok(self.finish_write(&to, &committed, context).await)
    }

    async fn run_remove_object(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let (name, objects) = (
            self.writable(object_name(args)?, context)?,
            self.objects_for(context),
        );
        objects.check_bucket(name.bucket()).await?;
        let removed = if context.dry.is_some() {
            match objects.get(&name).await {
                Err(ObjectError::NoSuchKey) => false,
                found => found.map(|_| true)?,
            }
        } else if let Some(version) = objects.delete(&name, &Condition::None).await? {
            self.notify_file_triggers(&name, true, version, context.hops)
                .await;
            true
        } else {
            false
        };
        Ok(json!({"bucket": name.bucket().as_str(), "key": name.key(), "removed": removed}))
    }

    async fn run_share_object(
        &self,
        args: &Args<'_>,
        context: &CallContext,
    ) -> Result<Value, Failure> {
        let name = object_name(args)?;
        let lifetime_s = args.number("expires_s", 0, SHARE_S_MAX)?;
        // In an open ring, the link is the file's plain URL.
        let lifetime_s = Some(lifetime_s.unwrap_or(SHARE_S_DEFAULT))
            .filter(|seconds| *seconds > 0 && self.keys().keyring.is_some());
        let policy = &self.env().entrance;
        if lifetime_s.is_some() && !(policy.is_clock_set)() {
            return Err(Failure::params(
                "the board's clock is not set; connect the router to the internet. Until then, \
                 only `share_object` with 'expires_s' 0 makes a link, which does not expire",
            ));
        }
        let file = self.objects().get_written(&name, None).await?;
        let expires = lifetime_s.map(|seconds| (policy.now)().wall.0 / 1_000 + seconds);
        let mut lifetime = context.token;
        lifetime.expires = expires.into_iter().chain(lifetime.expires).min();
        let url = self.share_link(&name, &file, lifetime);
        Ok(json!({"url": url, "expires": lifetime.expires}))
    }

    fn writable(&self, name: ObjectName, context: &CallContext) -> Result<ObjectName, Failure> {
        let writable = match context.from {
            Some(client) => self.check_writer(client, name.bucket()),
            None => self.check_writable(name.bucket()),
        };
        writable.map_err(|error| Failure::params(error.to_string()))?;
        Ok(name)
    }

    pub(super) async fn create_missing_bucket(
        &self,
        bucket: &BucketName,
        time_ms: u64,
    ) -> Result<(), ObjectError> {
        let objects = self.objects();
        match objects.check_bucket(bucket).await {
            Ok(()) => Ok(()),
            Err(_) => objects.create_bucket(bucket, time_ms).await.map(drop),
        }
    }

    /// Notifies the triggers of a write, and returns the method's result.
    async fn finish_write(
        &self,
        name: &ObjectName,
        committed: &Committed,
        context: &CallContext,
    ) -> Value {
        self.notify_file_triggers(name, false, committed.version, context.hops)
            .await;
        describe(name, &committed.object)
    }
}

fn object_name(args: &Args<'_>) -> Result<ObjectName, Failure> {
    let (bucket, key) = (args.bucket_required("bucket")?, args.text_of("key")?);
    ObjectName::new(bucket, &key.unwrap_or_default()).map_err(|error| invalid_name("'key'", error))
}

fn invalid_name(parameter: &str, error: NameError) -> Failure {
    Failure::params(format!("parameter {parameter}: {error}"))
}

fn check_size(bytes: u64) -> Result<(), Failure> {
    match bytes <= BLOCK_BYTES as u64 {
        true => Ok(()),
        false => Err(Failure::new(
            Code::TooLarge,
            format!(
                "the file has {bytes} bytes, but JSON-RPC carries at most {BLOCK_BYTES}; use \
                 `roundel cp`, /files or S3"
            ),
        )),
    }
}

fn describe(name: &ObjectName, object: &Object) -> Value {
    json!({"bucket": name.bucket().as_str(), "key": name.key(), "size": object.size(),
        "etag": object.etag(), "time_ms": object.time_ms})
}
