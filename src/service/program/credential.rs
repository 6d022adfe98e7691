//! Credentials that an administrator creates on a board: revocable tokens, and the cluster key.
//!
//! A revocable token is signed like any other, but is valid only while a definition lists its id.
//! Removing that definition revokes it on every board. The token itself is not stored.
//!
//! Every board has all definitions, so it checks a token without asking another board. Unlike
//! items, definitions cannot be changed with the scope `write`. A list of revoked tokens would grow
//! forever, and losing it would make them valid again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::access::{Access, Caller, Scope};
use roundel_base::object::BucketName;
use roundel_proto::object::history::Author;
use roundel_security::hkdf;
use roundel_security::key::{ClusterKey, Kid};
use roundel_security::token::Token;
use roundel_wire::jsonrpc::Code;

use super::Reach;
use super::catalog::{LIMITED, ListedToken, ShareSalt};
use super::exposure::ExposedSecret;
use super::hook::{self, HookView};
use super::link::{self, LinkView};
use super::method::{OfName, revoke};
use crate::context::CallContext;
use crate::method::key::Switch;
use crate::method::result::{Named, is_default};
use crate::method::{Argument, Outcome, Prefix, Raw};
use crate::program::DefinitionName;
use crate::setting::{ProxyTrust, Setting};
use crate::{Failure, Service, methods, params};

/// The longest lifetime of a token that expires: ten years, in seconds.
const TTL_S_MAX: u64 = 10 * 366 * 86_400;

methods! {
    /// Creates a token that can be revoked. Only over TLS or on the board itself.
    create_token: Admin, Ring, ChangesUnlessDry, Secret;
    /// Revokes a token from create_token.
    revoke_token: Admin, Ring, ChangesUnlessDry, Plain;
    /// Ends all share links that exist now.
    end_shares: Admin, Ring, ChangesUnlessDry, Plain;
    /// Gives forwarded requests the rights of their proxy's address, or takes those away.
    set_proxy_trust: Admin, Ring, Changes, Plain;
    /// Lists tokens, webhooks, links, and all that a revocation exposed.
    get_credentials: Admin, Ring, Reads, Plain;
    /// Returns the text of the file cluster.key. Only over TLS or on the board itself.
    export_key: Admin, Ring, ChangesUnlessDry, Secret;
}

params! {
    struct NewToken {
        /// 1 to 64 letters, digits, '-' and '_'
        name: DefinitionName,
        /// "read", "write" or "admin"
        scope: String,
        /// seconds until it expires; never by default
        ttl_s: Option<u64> = 1..=TTL_S_MAX,
        /// limits it to the keys that begin with this text
        prefix: Option<Prefix>,
        /// gives it this bucket, or "*" for all, and limits it
        bucket: Raw as "string",
    }
}

/// The result of `create_token`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct IssuedToken {
    pub name: String,
    pub token: String,
}

/// The result of `end_shares`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Ended {
    pub ended: bool,
}

/// The result of `set_proxy_trust`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Switched {
    pub on: bool,
}

/// The result of `get_credentials`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Credentials {
    pub exposed: Vec<ExposedSecret>,
    pub hooks: Vec<HookView>,
    pub links: Vec<LinkView>,
    pub tokens: Vec<TokenView>,
}

/// A revocable token. A limited one has `prefix` and `bucket`, of which one may be null.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TokenView {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<Option<String>>,
    pub expires: Option<u64>,
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefix: Option<Option<String>>,
    /// It was made with an earlier cluster key.
    #[serde(skip_serializing_if = "is_default")]
    pub replaced: bool,
    pub scope: String,
    pub valid: bool,
}

/// The result of `export_key`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct KeyText {
    pub key: String,
}

async fn create_token(
    service: &Service,
    params: NewToken,
    context: &CallContext,
) -> Outcome<IssuedToken> {
    let name = params.name.0;
    let scope = Scope::from_word(&params.scope).ok_or_else(|| {
        Failure::params("parameter 'scope' must be \"read\", \"write\" or \"admin\"")
    })?;
    let reach = Reach {
        prefix: params.prefix.map(|it| it.0),
        bucket: match params.bucket.given().and_then(|it| it.as_string()) {
            Some(all) if all == Reach::ALL_BUCKETS => Some(all.into_owned()),
            _ => {
                Option::<BucketName>::read("bucket", params.bucket.json())?.map(|it| it.to_string())
            }
        },
    };
    let reach = Some(reach).filter(|it| *it != Reach::default());
    if reach.is_some() && scope == Scope::Admin {
        return Err(Failure::params(
            "an admin token cannot be limited; give the 'scope' \"read\" or \"write\"",
        ));
    }
    let ttl_s = params.ttl_s;
    if ttl_s.is_some() && !(service.env().entrance.is_clock_set)() {
        let reason = "the board's clock is not set; create a token that does not expire";
        return Err(Failure::params(reason));
    }
    let expires = ttl_s.map(|ttl_s| service.now().wall.0 / 1_000 + ttl_s);
    let id = *service
        .random_secret()
        .first_chunk()
        .expect("it has 32 bytes");
    let token = Token::revocable(&service.confirmed_key()?, id, scope, expires);
    let listed = ListedToken {
        name: name.clone(),
        id: [reach.as_ref().map_or("", |_| LIMITED), &token.id()].concat(),
        reach,
        scope,
        expires,
    };
    service.add_credential(&name, &listed, context).await?;
    Ok(IssuedToken {
        name: name.to_string(),
        token: token.to_text().to_string(),
    })
}

async fn revoke_token(service: &Service, params: OfName, context: &CallContext) -> Outcome<Named> {
    revoke::<ListedToken>(service, &params.name, context).await
}

async fn end_shares(service: &Service, (): (), context: &CallContext) -> Outcome<Ended> {
    let share_salt = hex::encode(&service.random_secret()[..8]);
    service
        .settings()
        .set("", &ShareSalt { share_salt }, context)
        .await?;
    Ok(Ended { ended: true })
}

async fn set_proxy_trust(service: &Service, params: Switch, _: &CallContext) -> Outcome<Switched> {
    let is_on = params.on.0;
    service
        .failover()
        .store(is_on.then_some(ProxyTrust {}))
        .await?;
    Ok(Switched { on: is_on })
}

async fn get_credentials(service: &Service, (): (), _: &CallContext) -> Outcome<Credentials> {
    let exposed = service.secrets().exposure().await.list();
    let (program, keys) = (service.env().program.borrow().clone(), service.keys());
    let now_s = service.now().wall.0 / 1_000;
    let tokens = program.definitions().filter_map(|(slot, definition, _)| {
        let token = ListedToken::read(slot, definition)?;
        let key = keys.keyring.as_ref()?.find(&Kid(definition.author.key));
        let valid = key.is_some() && token.expires.is_none_or(|expires| now_s < expires);
        let (prefix, bucket) = token.reach.map(|it| (it.prefix, it.bucket)).unzip();
        Some(TokenView {
            bucket,
            expires: token.expires,
            name: token.name.to_string(),
            prefix,
            replaced: valid && key != keys.keyring.as_ref().map(|it| &it.current),
            scope: token.scope.to_string(),
            valid,
        })
    });
    Ok(Credentials {
        exposed,
        hooks: hook::list(service),
        links: link::list(service),
        tokens: tokens.collect(),
    })
}

/// Counts as a change, so that it is audited.
async fn export_key(service: &Service, (): (), _: &CallContext) -> Outcome<KeyText> {
    Ok(KeyText {
        key: service.confirmed_key()?.to_text().to_string(),
    })
}

impl Service {
    /// Returns the limits of the revocable token with this id, unless it has been revoked.
    pub(crate) fn listed_token(&self, id: [u8; 8]) -> Option<Option<Arc<Reach>>> {
        self.catalog()?.tokens.get(&id).cloned()
    }

    /// Returns what a caller may reach, if it has a limited token or a link.
    pub fn reach(&self, caller: Caller) -> Option<Arc<Reach>> {
        let Caller::Limited(_, id) = caller else {
            return None;
        };
        let of_link = || Some(self.scripts().link_of(caller)?.reach.clone());
        Some(
            self.listed_token(id)
                .flatten()
                .or_else(of_link)
                .unwrap_or_default(),
        )
    }

    /// Returns the author for a caller, which may have a named token with this id.
    pub fn file_author(&self, caller: Caller, token: Option<[u8; 8]>) -> Option<Author> {
        if let Some(id) = token {
            let name = self.catalog()?.token_names.get(&id)?.to_string();
            return Some(Author::Token { id, name });
        }
        match caller {
            Caller::Owner | Caller::Loopback(_) | Caller::Relayed(Scope::Admin) => {
                Some(Author::Owner)
            }
            Caller::Member | Caller::Token(_) => Some(Author::ClusterKey),
            Caller::Script(_) => Some(Author::Script),
            Caller::Stranger { .. } => Some(Author::Nobody),
            Caller::Relayed(_) | Caller::Site(_) | Caller::Limited(..) => None,
        }
    }

    /// Returns the author for an S3 key.
    pub fn key_author(&self, access_key: &str) -> Option<Author> {
        let name = self.s3_key(access_key).and_then(|it| it.name);
        Some(Author::Key {
            id: access_key.to_owned(),
            name: name.as_deref().unwrap_or_default().to_owned(),
        })
    }

    /// Returns whether an author is a key or token that has not been revoked.
    pub(crate) fn is_revocable(&self, author: &Author) -> bool {
        match author {
            Author::Key { id, .. } => self.s3_key(id).is_some(),
            Author::Token { id, .. } => self.listed_token(*id).is_some(),
            _ => false,
        }
    }

    /// Returns the text that share links are signed with since the owner last ended them all.
    pub(crate) fn share_salt(&self) -> Option<String> {
        self.catalog()?.share_salt.clone()
    }

    /// Stores the definition of a credential. An existing one is never replaced,
    /// because that would silently lock its users out.
    pub(super) async fn add_credential<T: Setting>(
        &self,
        name: &str,
        credential: &T,
        context: &CallContext,
    ) -> Result<(), Failure> {
        if self.settings().has::<T>(name) {
            return Err(Failure::params(format!(
                "the name '{name}' is in use; choose another one, or revoke the old one first"
            )));
        }
        self.settings().set(name, credential, context).await
    }

    /// Returns bytes that nobody can predict, and never the same twice.
    pub fn random_secret(&self) -> [u8; 32] {
        let number = self
            .scripts()
            .state
            .secrets_made
            .fetch_add(1, Ordering::Relaxed);
        let info: [&[u8]; 2] = [b"roundel credential", &number.to_be_bytes()];
        hkdf::derive(&self.env().seed, &[], &info)
    }

    /// Returns the cluster key, unless confirming the ring would still replace it.
    pub(super) fn confirmed_key(&self) -> Result<ClusterKey, Failure> {
        let keys = self.keys();
        let reason = match (keys.access, &keys.keyring) {
            (Access::Keyed, Some(keyring)) => return Ok(keyring.current.clone()),
            (Access::Open, _) => "an open ring has no owner; give it a cluster key first",
            _ => return Err(Failure::unconfirmed()),
        };
        Err(Failure::new(Code::Unauthorized, reason))
    }
}
