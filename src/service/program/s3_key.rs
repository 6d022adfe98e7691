//! The methods for S3 keys.

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::json;

use roundel_base::access::{Caller, Scope};
use roundel_base::call::Call;
use roundel_base::health::{Refusal, SecretKind};
use roundel_base::limit;
use roundel_base::object::{BucketName, FileCall};
use roundel_base::sync::lock;
use roundel_wire::jsonrpc::{Code, Json, Request, Response};

use super::catalog::{S3Key, StoredS3Key};
use crate::context::CallContext;
use crate::method::Outcome;
use crate::program::DefinitionName;
use crate::{Failure, Service, methods, params};

/// The random bytes of an access key. With its prefix it has 20 characters, as those of AWS.
const ACCESS_KEY_BYTES: usize = 9;

/// The random bytes of a secret. It has 40 characters, as those of AWS.
const SECRET_BYTES: usize = 20;

/// The number of S3 keys. They count as definitions, and must leave room for scripts.
pub(super) const KEYS_MAX: usize = limit::DEFINITIONS_MAX / 2;

methods! {
    /// Creates an S3 key, whose secret is shown only once. Only over TLS or on the board itself.
    make_s3_key: Admin, Ring, ChangesUnlessDry, Secret;
    /// Lists the S3 keys without their secrets, and the last use of each on this board.
    list_s3_keys: Admin, Ring, Reads, Plain;
    /// Revokes an S3 key.
    remove_s3_key: Admin, Ring, ChangesUnlessDry, Plain;
}

params! {
    struct NewKey {
        /// "read" or "write"
        scope: String,
        /// the only bucket that it may use; all by default
        bucket: Option<BucketName>,
        /// 1 to 64 letters, digits, '-' and '_'
        name: Option<DefinitionName>,
        /// true: lists from the only board left, until it restarts
        restore: bool,
    }

    struct OfKey {
        /// text
        access_key: String,
    }
}

/// The result of `make_s3_key`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyPair {
    pub access_key: String,
    pub secret_key: String,
}

/// The result of `list_s3_keys`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct S3Keys {
    pub keys: Vec<KeyView>,
}

/// An S3 key without its secret, and its last use on this board.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct KeyView {
    pub access_key: String,
    pub bucket: Option<String>,
    pub exposed: bool,
    pub last_used_ago_s: Option<u64>,
    pub name: Option<String>,
    #[schemars(with = "Option<String>")]
    pub refused: Option<Refusal>,
    pub scope: String,
    pub time_ms: u64,
}

/// The result of `remove_s3_key`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RemovedKey {
    pub access_key: String,
}

async fn make_s3_key(service: &Service, params: NewKey, context: &CallContext) -> Outcome<KeyPair> {
    let scope = Scope::from_word(&params.scope).filter(|scope| *scope < Scope::Admin);
    let scope =
        scope.ok_or_else(|| Failure::params("parameter 'scope' must be \"read\" or \"write\""))?;
    let (name, bucket, is_restore) = (params.name.map(|it| it.0), params.bucket, params.restore);
    // The last board of a closed ring cannot confirm it without removing the others.
    if !(is_restore && service.keys().access.has_owner()) {
        service.check_confirmed()?;
    }
    let secret = hex::encode(&service.random_secret()[..SECRET_BYTES]);
    if is_restore {
        return make_restore_key(
            service,
            S3Key {
                secret,
                scope,
                bucket,
                name: None,
            },
            context,
        );
    }
    if service
        .catalog()
        .is_some_and(|it| it.s3_keys.len() >= KEYS_MAX)
    {
        return Err(Failure::params(format!(
            "the ring has {KEYS_MAX} S3 keys, which is the limit; reuse one, or see `roundel \
                 key s3 --list` and remove some"
        )));
    }
    if context.dry.is_none() {
        service.board.call(Call::File(FileCall::Raise)).await?;
    }
    let id = hex::encode(&service.random_secret()[..ACCESS_KEY_BYTES]);
    let key = StoredS3Key {
        access_key: format!("RK{}", id.to_uppercase()),
        secret_key: secret,
        scope,
        bucket: bucket.map(|bucket| bucket.to_string()),
        name,
        time_ms: service.now().wall.0,
    };
    service
        .add_credential(&key.access_key, &key, context)
        .await?;
    Ok(KeyPair {
        access_key: key.access_key,
        secret_key: key.secret_key,
    })
}

async fn list_s3_keys(service: &Service, (): (), context: &CallContext) -> Outcome<S3Keys> {
    let exposure = service.secrets().exposure().await;
    let lists = call_other_boards::<S3Keys>(service, "list_s3_keys", &json!({}), context).await;
    let theirs = lists.into_iter().flat_map(|it| it.keys);
    let theirs = theirs.filter(|it| it.access_key.starts_with("RR"));
    let keys = service.settings().list::<StoredS3Key>().into_iter();
    let rows = keys.map(|key| {
        let used = lock(&service.shared.files.key_uses)
            .get(&key.access_key)
            .copied();
        KeyView {
            bucket: key.bucket,
            exposed: exposure.has(SecretKind::S3Key, &key.access_key),
            last_used_ago_s: used.map(|it| service.now().time.since(it).as_secs()),
            name: key.name.map(|it| it.to_string()),
            refused: service.health().key_refusal(&key.access_key),
            scope: key.scope.to_string(),
            time_ms: key.time_ms,
            access_key: key.access_key,
        }
    });
    let restore = lock(&service.shared.files.restore_key).clone();
    let restore = restore.map(|(access_key, key)| KeyView {
        access_key,
        bucket: key.bucket.map(|it| it.to_string()),
        name: Some("restore".into()),
        scope: key.scope.to_string(),
        ..KeyView::default()
    });
    let keys = rows.chain(restore).chain(theirs).collect();
    Ok(S3Keys { keys })
}

async fn remove_s3_key(
    service: &Service,
    params: OfKey,
    context: &CallContext,
) -> Outcome<RemovedKey> {
    let access_key = params.access_key;
    if service.s3_key(&access_key).is_none() {
        let params = json!({"access_key": access_key});
        if access_key.starts_with("RR")
            && !call_other_boards::<RemovedKey>(service, "remove_s3_key", &params, context)
                .await
                .is_empty()
        {
            return Ok(RemovedKey { access_key });
        }
        // The argument is not repeated, because it may be a secret that was given by mistake.
        let reason = "no S3 key has this access key; list them with `roundel key s3 --list`";
        return Err(Failure::new(Code::NotFound, reason));
    }
    if service.restore_key(&access_key).is_none() {
        service
            .settings()
            .remove::<StoredS3Key>(&access_key, context.dry.is_some())
            .await?;
    } else if context.dry.is_none() {
        *lock(&service.shared.files.restore_key) = None;
    }
    Ok(RemovedKey { access_key })
}

/// Replaces this board's restore key. It is no definition, because those need a quorum.
fn make_restore_key(service: &Service, key: S3Key, context: &CallContext) -> Outcome<KeyPair> {
    if key.scope != Scope::Read {
        return Err(Failure::params(
            "a restore key only reads; give the 'scope' \"read\"",
        ));
    }
    let id = hex::encode(&service.random_secret()[..ACCESS_KEY_BYTES]);
    let access_key = format!("RR{}", id.to_uppercase());
    let result = Ok(KeyPair {
        access_key: access_key.clone(),
        secret_key: key.secret.clone(),
    });
    if context.dry.is_none() {
        *lock(&service.shared.files.restore_key) = Some((access_key, key));
    }
    result
}

/// Calls a method on the other online boards, each of which may have a restore key.
async fn call_other_boards<T: DeserializeOwned>(
    service: &Service,
    method: &str,
    params: &Value,
    context: &CallContext,
) -> Vec<T> {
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
    let mut others = service.online_boards().await;
    others.remove(&service.env().id);
    for dest in others {
        let request = request.emit().into();
        if let Some(reply) = service.board.relay(dest, request).await
            && let Ok(response) = Response::parse(&reply)
            && let Ok(result) = response.outcome
        {
            results.extend(serde_json::from_str::<T>(result.text()));
        }
    }
    results
}
