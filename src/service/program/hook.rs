//! Webhooks: secret URLs that write one key or prefix, add to one counter, or call one script.
//!
//! A webhook is a definition, so every board knows it. Only the hash of its secret is stored. Each
//! board counts and limits the requests that it receives, in memory: a sensor that reports every
//! minute must not cause a second write each time. `http/webhook` handles the requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Scripts;
use roundel_base::call::{Call, Consistency, Reply};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::limit;
use roundel_base::merge::{self, MergeError};
use roundel_base::rate::TokenBucket;
use roundel_base::strong::is_strong;
use roundel_base::sync::lock;
use roundel_base::time::Time;

use super::catalog::{Hook, HookTarget};
use super::method::{OfName, revoke};
use crate::context::CallContext;
use crate::method::result::Named;
use crate::method::{Outcome, Prefix};
use crate::program::DefinitionName;
use crate::{Failure, Service, methods, params};

/// The random bytes in a secret. Some devices limit the length of a URL, so there are no more.
const SECRET_BYTES: usize = 16;
/// The lengths of a secret that the owner may choose, in characters.
const SECRET_CHARS: std::ops::RangeInclusive<usize> = 22..=64;
/// The average time between two requests that a webhook accepts on one board.
const REQUEST_INTERVAL: Duration = Duration::from_millis(500);
/// The number of requests that a webhook accepts at once.
const BURST_MAX: u32 = 20;
/// A webhook for a prefix serves all sensors of a home, so it accepts this many times as much.
const PREFIX_FACTOR: u32 = 10;

/// The use of each webhook and link on this board, by the hash of its secret.
pub(super) type Usages = BTreeMap<Id, Usage>;

/// The requests that this board has accepted for one webhook or link.
#[derive(Debug)]
pub(super) struct Usage {
    count: u64,
    last: Time,
    rate: TokenBucket,
}

impl Scripts<'_> {
    /// Returns the webhook with this secret.
    pub(crate) fn find_hook(&self, secret: &str) -> Option<Arc<Hook>> {
        let digest = Id::of(secret.as_bytes());
        self.service.catalog()?.hooks.get(&digest).cloned()
    }

    /// Returns whether a name is that of a script, or of an alias for one.
    pub(crate) fn is_script(&self, name: &str) -> bool {
        let callee = self.resolve(name);
        callee.is_some_and(|callee| callee.built_in().is_none())
    }

    /// Counts a request. Returns `false` if it exceeds the webhook's rate.
    pub(crate) fn admit_hook_request(&self, hook: &Hook) -> bool {
        let factor = match hook.target {
            HookTarget::Prefix(_) => PREFIX_FACTOR,
            _ => 1,
        };
        let rate = TokenBucket::new(BURST_MAX * factor, REQUEST_INTERVAL / factor);
        self.admit_request(hook.digest, rate)
    }

    /// Returns the number of requests for a secret, and the seconds since the last one.
    pub(super) fn usage(&self, digest: &Id) -> (u64, Option<u64>) {
        let (now, usages) = (self.service.now().time, lock(&self.state.hook_usages));
        let usage = usages.get(digest);
        usage.map_or((0, None), |it| {
            (it.count, Some(now.since(it.last).as_secs()))
        })
    }

    /// Counts a request for the secret with this digest, unless it exceeds `rate`.
    pub(super) fn admit_request(&self, digest: Id, rate: TokenBucket) -> bool {
        let (now, catalog) = (
            self.service.now().time,
            self.service.catalog().unwrap_or_default(),
        );
        let mut usages = lock(&self.state.hook_usages);
        if !usages.contains_key(&digest) {
            usages.retain(|it, _| catalog.hooks.contains_key(it) || catalog.links.contains_key(it));
        }
        let usage = usages.entry(digest).or_insert(Usage {
            count: 0,
            last: now,
            rate,
        });
        let is_admitted = usage.rate.take(now);
        if is_admitted {
            (usage.count, usage.last) = (usage.count + 1, now);
        }
        is_admitted
    }
}

methods! {
    /// Creates a webhook. Only over TLS or on the board itself.
    create_hook: Admin, Ring, ChangesUnlessDry, Secret;
    /// Revokes a webhook.
    revoke_hook: Admin, Ring, ChangesUnlessDry, Plain;
}

params! {
    struct NewHook {
        /// 1 to 64 letters, digits, '-' and '_'
        name: DefinitionName,
        /// the key to write
        key: Option<Key>,
        /// the prefix of the keys to write, instead of key
        prefix: Prefix,
        /// the script to call, instead of key
        method: Option<String>,
        /// the secret of an earlier webhook, to keep its URL
        secret: Option<String>,
        /// the key of a counter to add to, instead of key
        count: Option<Key>,
    }
}

/// The result of `create_hook` and `create_link`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct IssuedHook {
    pub name: String,
    pub path: String,
}

/// A webhook with its one target, and its use on this board.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct HookView {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    pub last_used_ago_s: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    pub uses: u64,
}

async fn create_hook(
    service: &Service,
    params: NewHook,
    context: &CallContext,
) -> Outcome<IssuedHook> {
    let target = hook_target(service, &params)?;
    let name = params.name.0;
    if let Some(key) = params.count {
        check_countable(service, key).await?;
    }
    let secret = match params.secret {
        Some(secret) => check_chosen_secret(service, secret)?,
        None => new_secret(service),
    };
    let hook = Hook {
        name: name.clone(),
        digest: Id::of(secret.as_bytes()),
        target,
    };
    service.add_credential(&name, &hook, context).await?;
    Ok(IssuedHook {
        name: name.to_string(),
        path: format!("/hook/{secret}"),
    })
}

/// Returns a secret for a URL.
pub(super) fn new_secret(service: &Service) -> String {
    URL_SAFE_NO_PAD.encode(&service.random_secret()[..SECRET_BYTES])
}

async fn revoke_hook(service: &Service, params: OfName, context: &CallContext) -> Outcome<Named> {
    revoke::<Hook>(service, &params.name, context).await
}

/// Lists the webhooks, with their use on this board.
pub(super) fn list(service: &Service) -> Vec<HookView> {
    let catalog = service.catalog().unwrap_or_default();
    let mut hooks: Vec<_> = catalog.hooks.values().collect();
    hooks.sort_by_key(|hook| &hook.name);
    let rows = hooks.into_iter().map(|hook| {
        let (uses, last_used_ago_s) = service.scripts().usage(&hook.digest);
        let mut row = HookView {
            last_used_ago_s,
            name: hook.name.to_string(),
            uses,
            ..HookView::default()
        };
        match &hook.target {
            HookTarget::Key(key) => row.key = Some(key.clone()),
            HookTarget::Prefix(prefix) => row.prefix = Some(prefix.clone()),
            HookTarget::Method(method) => row.method = Some(method.clone()),
            HookTarget::Count(key) => row.count = Some(key.clone()),
        }
        row
    });
    rows.collect()
}

fn hook_target(service: &Service, params: &NewHook) -> Result<HookTarget, Failure> {
    let prefix = Some(params.prefix.0.clone()).filter(|prefix| !prefix.is_empty());
    let (key, count) = (params.key.clone(), params.count.clone());
    match (key, prefix, params.method.clone(), count) {
        (None, None, None, Some(key)) => Ok(HookTarget::Count(key.into())),
        (Some(key), None, None, None) => Ok(HookTarget::Key(key.as_str().to_owned())),
        (None, Some(prefix), None, None) if prefix.len() < limit::KEY_BYTES_MAX => {
            Ok(HookTarget::Prefix(prefix))
        }
        (None, None, Some(method), None) if service.scripts().is_script(&method) => {
            Ok(HookTarget::Method(method))
        }
        (None, None, Some(method), None) => Err(Failure::params(format!(
            "there is no script named '{method:.64}'; define it first"
        ))),
        _ => Err(Failure::params(
            "a webhook needs exactly one of 'key', 'prefix' (not empty), 'count' and \
                 'method'; give one",
        )),
    }
}

/// Refuses a key on which every request would fail, since a device shows nobody its errors.
async fn check_countable(service: &Service, key: Key) -> Result<(), MergeError> {
    if is_strong(&key) {
        return Err(MergeError::StrongKey);
    }
    let (consistency, wanted) = (Consistency::Quorum, merge::Kind::Counter);
    let Ok(Reply::Value { version, .. }) = service.board.call(Call::Get { key, consistency }).await
    else {
        return Ok(());
    };
    match merge::kind_of(&version) {
        Some(merge::Kind::Counter) => Ok(()),
        found => Err(MergeError::WrongType { found, wanted }),
    }
}

fn check_chosen_secret(service: &Service, secret: String) -> Result<String, Failure> {
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if !SECRET_CHARS.contains(&secret.len()) || !secret.chars().all(fits) {
        return Err(Failure::params(
            "parameter 'secret' must have 22 to 64 letters, digits, '-' and '_'; leave it out \
                 to get a random one",
        ));
    }
    match service.scripts().find_hook(&secret) {
        None => Ok(secret),
        Some(other) => Err(Failure::params(format!(
            "webhook '{}' already has this secret; revoke it first",
            other.name
        ))),
    }
}
