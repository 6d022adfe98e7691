//! S3 keys and the marks of public buckets.
//!
//! Both are definitions, so every board knows them without asking another, they outlive a rotation
//! of the cluster key, and a board that joins brings none in.

use serde_json::{Value, json};

use roundel_base::access::{Caller, Scope};
use roundel_base::call::{Call, CallError, Reply};
use roundel_base::limit;
use roundel_base::object::{BucketName, FileCall};
use roundel_base::sync::lock;
use roundel_wire::jsonrpc::{Code, Json, Request, Response};

use super::catalog::{PublicBucket, S3Key, StoredS3Key};
use super::define;
use super::method::to_json;
use crate::context::CallContext;
use crate::method::{Args, Outcome};
use crate::{Failure, Service};
use roundel_base::health::{Refusal, SecretKind};

/// The random bytes of an access key. With its prefix it has 20 characters, as those of AWS.
const ACCESS_KEY_BYTES: usize = 9;
/// The random bytes of a secret. It has 40 characters, as those of AWS.
const SECRET_BYTES: usize = 20;
/// The number of S3 keys. They count as definitions, and must leave room for scripts.
pub(super) const KEYS_MAX: usize = limit::DEFINITIONS_MAX / 2;

impl Service {
    /// Records a request with a valid signature.
    pub fn note_s3_use(&self, access_key: &str) {
        let mut uses = lock(&self.shared.files.key_uses);
        if uses
            .insert(access_key.to_owned(), self.now().time)
            .is_none()
        {
            uses.retain(|key, _| key == access_key || self.s3_key(key).is_some());
        }
    }

    /// Records the outcome of a request that has proved the secret of an S3 key.
    pub fn note_key_outcome(&self, access_key: &str, refusal: Option<Refusal>) {
        self.health().note_key_outcome(access_key, refusal);
    }

    /// Returns the S3 key with this access key.
    pub fn s3_key(&self, access_key: &str) -> Option<S3Key> {
        let stored = || self.catalog()?.s3_keys.get(access_key).cloned();
        self.restore_key(access_key).or_else(stored)
    }

    /// Returns this board's restore key, if it has this access key.
    pub fn restore_key(&self, access_key: &str) -> Option<S3Key> {
        let own = lock(&self.shared.files.restore_key);
        own.as_ref()
            .filter(|(id, _)| id == access_key)
            .map(|(_, key)| key.clone())
    }

    /// Replaces this board's restore key. It is no definition, because those need a quorum.
    fn make_restore_key(&self, key: S3Key, context: &CallContext) -> Outcome {
        if key.scope != Scope::Read {
            return Err(Failure::params(
                "a restore key only reads; give the 'scope' \"read\"",
            ));
        }
        let id = hex::encode(&self.random_secret()[..ACCESS_KEY_BYTES]);
        let access_key = format!("RR{}", id.to_uppercase());
        let result = to_json(&json!({"access_key": access_key, "secret_key": key.secret}));
        if context.dry.is_none() {
            *lock(&self.shared.files.restore_key) = Some((access_key, key));
        }
        result
    }

    /// Returns whether the owner has made a bucket public.
    pub fn is_bucket_marked(&self, bucket: &BucketName) -> bool {
        let catalog = self.catalog();
        catalog.is_some_and(|catalog| catalog.public_buckets.contains(bucket))
    }

    /// Returns the buckets that the owner has made public, in order. In an open ring, every bucket
    /// is public without being listed here.
    pub fn public_buckets(&self) -> Vec<BucketName> {
        let catalog = self.catalog().unwrap_or_default();
        catalog.public_buckets.iter().cloned().collect()
    }

    /// Returns the prefixes of keys that the owner has published.
    pub(crate) fn published_prefixes(&self) -> Vec<String> {
        (self.catalog()).map_or_else(Vec::new, |it| it.published_prefixes.clone())
    }

    /// Checks that the ring can keep S3 keys and marks.
    pub fn check_confirmed(&self) -> Result<(), Failure> {
        self.confirmed_key().map(drop)
    }

    /// Makes a bucket public or private. The caller is an administrator.
    pub async fn mark_bucket(
        &self,
        bucket: &BucketName,
        is_public: bool,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let (settings, name) = (self.settings(), bucket.as_str());
        if is_public {
            return settings
                .set(
                    name,
                    &PublicBucket {
                        bucket: name.into(),
                    },
                    context,
                )
                .await;
        }
        settings
            .remove::<PublicBucket>(name, context.dry.is_some())
            .await?;
        Ok(())
    }

    /// Removes the mark of a bucket that is about to be removed.
    pub(crate) async fn unmark_bucket(&self, bucket: &BucketName) -> Result<(), CallError> {
        self.settings()
            .remove::<PublicBucket>(bucket.as_str(), false)
            .await
            .map(drop)
    }

    /// Implements `make_s3_key`.
    pub(super) async fn make_s3_key(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let scope = args.text_of("scope")?.and_then(|it| Scope::from_word(&it));
        let scope = scope.filter(|scope| *scope < Scope::Admin);
        let scope = scope
            .ok_or_else(|| Failure::params("parameter 'scope' must be \"read\" or \"write\""))?;
        let name = args
            .text_of("name")?
            .map(|_| define::name(args))
            .transpose()?;
        let bucket = args.bucket("bucket")?;
        let is_restore = define::flag(args, "restore")?;
        // The last board of a closed ring cannot confirm it without removing the others.
        if !(is_restore && self.keys().access.has_owner()) {
            self.check_confirmed()?;
        }
        let secret = hex::encode(&self.random_secret()[..SECRET_BYTES]);
        if is_restore {
            return self.make_restore_key(
                S3Key {
                    secret,
                    scope,
                    bucket,
                    name: None,
                },
                context,
            );
        }
        if self
            .catalog()
            .is_some_and(|it| it.s3_keys.len() >= KEYS_MAX)
        {
            return Err(Failure::params(format!(
                "the ring has {KEYS_MAX} S3 keys, which is the limit; reuse one, or see `roundel \
                 key s3 --list` and remove some"
            )));
        }
        if context.dry.is_none() {
            self.board.call(Call::File(FileCall::Raise)).await?;
        }
        let id = hex::encode(&self.random_secret()[..ACCESS_KEY_BYTES]);
        let key = StoredS3Key {
            access_key: format!("RK{}", id.to_uppercase()),
            secret_key: secret,
            scope,
            bucket: bucket.map(|bucket| bucket.to_string()),
            name,
            time_ms: self.now().wall.0,
        };
        self.add_credential(&key.access_key, &key, context).await?;
        to_json(&json!({"access_key": key.access_key, "secret_key": key.secret_key}))
    }

    /// Calls a method on the other online boards, each of which may have a restore key.
    async fn call_other_boards(
        &self,
        method: &str,
        params: &Value,
        context: &CallContext,
    ) -> Vec<Value> {
        if matches!(context.caller, Caller::Relayed(_)) || context.dry.is_some() {
            return Vec::new();
        }
        let (params, mut results) = (params.to_string(), Vec::new());
        let request = Request {
            method: method.into(),
            params_text: Json::parse(&params).ok(),
            id: Some(Json::NULL),
            granted: Some(Scope::Admin),
            ..Request::default()
        };
        let mut others = self.online_boards().await;
        others.remove(&self.env().id);
        for dest in others {
            let request = request.emit().into();
            if let Ok(Reply::Relayed(Some(reply))) =
                self.board.call(Call::Relay { dest, request }).await
                && let Ok(Response {
                    outcome: Ok(result),
                    ..
                }) = Response::parse(&reply)
            {
                results.extend(serde_json::from_str::<Value>(result.text()));
            }
        }
        results
    }

    /// Implements `list_s3_keys`.
    pub(super) async fn list_s3_keys(&self, context: &CallContext) -> Outcome {
        let exposure = self.secrets().exposure().await;
        let lists = self
            .call_other_boards("list_s3_keys", &json!({}), context)
            .await;
        let theirs = lists
            .iter()
            .filter_map(|it| it["keys"].as_array())
            .flatten();
        let theirs = theirs.filter(|it| {
            it["access_key"]
                .as_str()
                .is_some_and(|it| it.starts_with("RR"))
        });
        let keys = self.settings().list::<StoredS3Key>().into_iter();
        let rows = keys.map(|key| {
            let used = lock(&self.shared.files.key_uses)
                .get(&key.access_key)
                .copied();
            json!({"access_key": key.access_key, "name": key.name, "scope": key.scope,
                "bucket": key.bucket, "time_ms": key.time_ms,
                "exposed": exposure.has(SecretKind::S3Key, &key.access_key),
                "refused": self.health().key_refusal(&key.access_key),
                "last_used_ago_s": used.map(|it| self.now().time.since(it).as_secs())})
        });
        let restore = lock(&self.shared.files.restore_key)
            .clone()
            .map(|(id, key)| {
                json!({"access_key": id, "name": "restore", "scope": key.scope,
                "bucket": key.bucket.map(|it| it.to_string()), "time_ms": 0})
            });
        to_json(&json!({"keys": Vec::from_iter(rows.chain(restore).chain(theirs.cloned()))}))
    }

    /// Implements `remove_s3_key`.
    pub(super) async fn remove_s3_key(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let access_key = args.text_of("access_key")?.unwrap_or_default();
        if self.s3_key(&access_key).is_none() {
            let params = json!({"access_key": access_key});
            if access_key.starts_with("RR")
                && !self
                    .call_other_boards("remove_s3_key", &params, context)
                    .await
                    .is_empty()
            {
                return to_json(&params);
            }
            // The argument is not repeated, because it may be a secret that was given by mistake.
            let reason = "no S3 key has this access key; list them with `roundel key s3 --list`";
            return Err(Failure::new(Code::NotFound, reason));
        }
        if self.restore_key(&access_key).is_none() {
            self.settings()
                .remove::<StoredS3Key>(&access_key, context.dry.is_some())
                .await?;
        } else if context.dry.is_none() {
            *lock(&self.shared.files.restore_key) = None;
        }
        to_json(&json!({"access_key": access_key}))
    }
}
