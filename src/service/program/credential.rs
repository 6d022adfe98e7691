//! Credentials that an administrator creates on a board: revocable tokens, the cluster key, and an
//! imported certificate.
//!
//! A revocable token is signed like any other, but is valid only while a definition lists its id.
//! Removing that definition revokes it on every board. The token itself is not stored.
//!
//! Every board has all definitions, so it checks a token without asking another board. Unlike
//! items, definitions cannot be changed with the scope `write`. A list of revoked tokens would grow
//! forever, and losing it would make them valid again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use roundel_base::access::{Access, Caller, Scope};
use roundel_proto::object::history::Author;
use roundel_security::hkdf;
use roundel_security::key::{ClusterKey, Kid};
use roundel_security::token::Token;
use roundel_wire::jsonrpc::Code;

use super::Reach;
use super::catalog::{LIMITED, ListedToken, ShareSalt};
use super::define;
use super::device::fingerprint;
use super::method::to_json;
use crate::certificate::{Chain, PEM_BYTES_MAX, Stored, date, remaining_ms};
use crate::context::CallContext;
use crate::method::{Args, Outcome};
use crate::setting::{ProxyTrust, Setting};
use crate::{Failure, Service};

/// The longest lifetime of a token that expires: ten years, in seconds.
const TTL_S_MAX: u64 = 10 * 366 * 86_400;

impl Service {
    /// Returns the limits of the revocable token with this id, unless it has been revoked.
    pub(crate) fn listed_token(&self, id: [u8; 8]) -> Option<Option<Arc<Reach>>> {
        self.catalog()?.tokens.get(&id).cloned()
    }

    /// Returns what a caller may reach, if its token is limited.
    pub fn reach(&self, caller: Caller) -> Option<Arc<Reach>> {
        match caller {
            Caller::Limited(_, id) => Some(self.listed_token(id).flatten().unwrap_or_default()),
            _ => None,
        }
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

    /// Implements `end_shares`.
    pub(super) async fn end_shares(&self, context: &CallContext) -> Outcome {
        let share_salt = hex::encode(&self.random_secret()[..8]);
        self.settings()
            .set("", &ShareSalt { share_salt }, context)
            .await?;
        to_json(&json!({"ended": true}))
    }

    /// Implements `set_proxy_trust`.
    pub(crate) async fn set_proxy_trust(&self, args: &Args<'_>) -> Outcome {
        let is_on = define::flag(args, "on")?;
        self.failover()
            .store(is_on.then_some(ProxyTrust {}))
            .await?;
        to_json(&json!({"on": is_on}))
    }

    /// Implements `create_token`.
    pub(super) async fn create_token(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        let name = define::name(args)?;
        let scope = args.text_of("scope")?.and_then(|it| Scope::from_word(&it));
        let scope = scope.ok_or_else(|| {
            Failure::params("parameter 'scope' must be \"read\", \"write\" or \"admin\"")
        })?;
        let reach = Reach {
            prefix: args.text_of("prefix")?.map(|_| args.prefix()).transpose()?,
            bucket: match args.text_of("bucket")? {
                Some(all) if all == Reach::ALL_BUCKETS => Some(all.into_owned()),
                _ => args.bucket("bucket")?.map(|it| it.to_string()),
            },
        };
        let reach = Some(reach).filter(|it| *it != Reach::default());
        if reach.is_some() && scope == Scope::Admin {
            return Err(Failure::params(
                "an admin token cannot be limited; give the 'scope' \"read\" or \"write\"",
            ));
        }
        let ttl_s = args.number("ttl_s", 1, TTL_S_MAX)?;
        if ttl_s.is_some() && !(self.env().entrance.is_clock_set)() {
            let reason = "the board's clock is not set; create a token that does not expire";
            return Err(Failure::params(reason));
        }
        let expires = ttl_s.map(|ttl_s| self.now().wall.0 / 1_000 + ttl_s);
        let id = *self.random_secret().first_chunk().expect("it has 32 bytes");
        let token = Token::revocable(&self.confirmed_key()?, id, scope, expires);
        let listed = ListedToken {
            name: name.clone(),
            id: [reach.as_ref().map_or("", |_| LIMITED), &token.id()].concat(),
            reach,
            scope,
            expires,
        };
        self.add_credential(&name, &listed, context).await?;
        to_json(&json!({"name": name, "token": token.to_text()}))
    }

    /// Implements `get_credentials`.
    pub(super) async fn get_credentials(&self) -> Outcome {
        let exposed = self.secrets().exposure().await.to_json();
        let (program, keys) = (self.env().program.borrow().clone(), self.keys());
        let now_s = self.now().wall.0 / 1_000;
        let tokens = program.definitions().filter_map(|(slot, definition, _)| {
            let token = ListedToken::read(slot, definition)?;
            let key = keys.keyring.as_ref()?.find(&Kid(definition.author.key));
            let is_valid = key.is_some() && token.expires.is_none_or(|expires| now_s < expires);
            let mut row = json!({"name": token.name, "scope": token.scope,
                "expires": token.expires, "valid": is_valid});
            if is_valid && key != keys.keyring.as_ref().map(|it| &it.current) {
                row["replaced"] = true.into();
            }
            if let Some(Reach { prefix, bucket }) = token.reach {
                (row["prefix"], row["bucket"]) = (prefix.into(), bucket.into());
            }
            Some(row)
        });
        let tokens: Vec<Value> = tokens.collect();
        to_json(&json!({"tokens": tokens, "hooks": self.list_hooks(), "exposed": exposed}))
    }

    /// Implements `export_key`.
    pub(super) fn export_key(&self) -> Outcome {
        to_json(&json!({"key": self.confirmed_key()?.to_text()}))
    }

    /// Implements `set_certificate`.
    pub(super) async fn set_certificate(&self, args: &Args<'_>, context: &CallContext) -> Outcome {
        self.check_confirmed()?;
        let certificate_pem = args.text_of("pem")?.unwrap_or_default().into_owned();
        if certificate_pem.len() > PEM_BYTES_MAX {
            return Err(Failure::params(format!(
                "the chain and its key exceed {} KiB; give only your certificate, its issuers and \
                 its key",
                PEM_BYTES_MAX / 1_024
            )));
        }
        let chain = Chain::parse(&certificate_pem);
        let chain = chain.map_err(|error| Failure::params(error.to_string()))?;
        if remaining_ms(self, &chain) == Some(0) {
            return Err(Failure::params(format!(
                "a certificate of the chain expired on {}; renew it",
                date(&chain)
            )));
        }
        let (now_ms, old) = (self.now().wall.0, self.imported_certificate().current());
        // The issuer's clock may be a little ahead.
        if chain.starts_ms() > now_ms + 300_000
            && old.is_some_and(|it| it.starts_ms() <= now_ms && remaining_ms(self, &it) > Some(0))
        {
            return Err(Failure::params(format!(
                "this certificate is not valid yet, so the present one stays; import it after {} \
                 UTC",
                roundel_base::time::WallTime(chain.starts_ms())
            )));
        }
        self.settings()
            .set("", &Stored { certificate_pem }, context)
            .await?;
        describe_chain(&chain, now_ms)
    }

    /// Implements `get_certificate`.
    pub(super) fn get_certificate(&self) -> Outcome {
        describe_chain(
            &*self
                .imported_certificate()
                .current()
                .ok_or_else(no_certificate)?,
            self.now().wall.0,
        )
    }

    /// Implements `remove_certificate`.
    pub(super) async fn remove_certificate(&self, context: &CallContext) -> Outcome {
        match self
            .settings()
            .remove::<Stored>("", context.dry.is_some())
            .await?
        {
            true => to_json(&json!({"removed": true})),
            false => Err(no_certificate()),
        }
    }

    /// Implements `revoke_token` and `revoke_hook`.
    pub(super) async fn revoke<T: Setting>(&self, name: &str, context: &CallContext) -> Outcome {
        if !self.settings().has::<T>(name) {
            let reason = format!(
                "nothing of this kind is named '{name}'; list them with `roundel call \
                 get_credentials`"
            );
            return Err(Failure::new(Code::NotFound, reason));
        }
        self.settings()
            .remove::<T>(name, context.dry.is_some())
            .await?;
        to_json(&json!({"name": name}))
    }

    /// Stores the definition of a token, a webhook or an S3 key. An existing one is never replaced,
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
        let number = self.scripts().secrets_made.fetch_add(1, Ordering::Relaxed);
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

fn describe_chain(chain: &Chain, now_ms: u64) -> Outcome {
    let own = chain.certified().cert.first().map(|it| fingerprint(it));
    to_json(
        &json!({"names": chain.names(), "expires_ms": chain.expires_ms(), "fingerprint": own,
        "warnings": chain.warnings(now_ms)}),
    )
}

fn no_certificate() -> Failure {
    let reason = "no certificate is imported; import one with `roundel certificate import`";
    Failure::new(Code::NotFound, reason)
}
