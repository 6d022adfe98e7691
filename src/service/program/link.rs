//! Links for control points: secret description URLs that offer the service `Bucket` for a prefix.
//!
//! A link is stored, counted and revoked like a webhook, and its requests have the rights of a
//! limited token. `http/link` handles them.

use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::access::{Caller, Scope};
use roundel_base::id::Id;
use roundel_base::rate::TokenBucket;
use roundel_wire::description;
use roundel_wire::jsonrpc::Code;

use super::catalog::Link;
use super::hook::{IssuedHook, new_secret};
use super::method::{OfName, revoke};
use super::{DefinitionName, Reach, Scripts};
use crate::context::CallContext;
use crate::method::result::Named;
use crate::method::{Outcome, Prefix, Required};
use crate::{Failure, Service, methods, params};

/// The average time between two requests that a link accepts on one board. A control point may
/// fetch both descriptions before each action.
const REQUEST_INTERVAL: Duration = Duration::from_millis(20);
/// The number of requests that a link accepts at once.
const BURST_MAX: u32 = 200;

impl Scripts<'_> {
    /// Returns the link with this secret.
    pub(crate) fn find_link(&self, secret: &str) -> Option<Arc<Link>> {
        let digest = Id::of(secret.as_bytes());
        self.service.catalog()?.links.get(&digest).cloned()
    }

    /// Returns the link through which a caller came, unless it has been revoked.
    pub(crate) fn link_of(&self, caller: Caller) -> Option<Arc<Link>> {
        let catalog = self.service.catalog()?;
        let mut links = catalog.links.values();
        links.find(|link| link.caller() == caller).cloned()
    }

    /// Counts a request. Returns `false` if it exceeds the link's rate.
    pub(crate) fn admit_link_request(&self, link: &Link) -> bool {
        self.admit_request(link.digest, TokenBucket::new(BURST_MAX, REQUEST_INTERVAL))
    }
}

methods! {
    /// Creates a link for a UPnP control point. Only over TLS or on the board itself.
    create_link: Admin, Ring, ChangesUnlessDry, Secret;
    /// Revokes a link, and ends its subscriptions.
    revoke_link: Admin, Ring, ChangesUnlessDry, Plain;
}

params! {
    struct NewLink {
        /// 1 to 64 letters, digits, '-' and '_'
        name: DefinitionName,
        /// "read" or "write"
        scope: String,
        /// text that its keys begin with; not empty
        prefix: Required<Prefix>,
    }
}

/// A link, and its use on this board.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LinkView {
    pub last_used_ago_s: Option<u64>,
    pub name: String,
    pub prefix: String,
    pub scope: String,
    pub uses: u64,
}

async fn create_link(
    service: &Service,
    params: NewLink,
    context: &CallContext,
) -> Outcome<IssuedHook> {
    let scope = Scope::from_word(&params.scope).filter(|it| *it < Scope::Admin);
    let scope =
        scope.ok_or_else(|| Failure::params("parameter 'scope' must be \"read\" or \"write\""))?;
    let prefix = params.prefix.0.0;
    if prefix.is_empty() {
        return Err(Failure::params(
            "a link travels in clear text, so it cannot have all keys; give a 'prefix'",
        ));
    } else if service.is_private() {
        let reason = "this ring is private, and a link travels in clear text; use a token, or \
                      run `roundel key private off` first";
        return Err(Failure::new(Code::Unavailable, reason));
    }
    let (name, secret) = (params.name.0, new_secret(service));
    let link = Link {
        name: name.clone(),
        digest: Id::of(secret.as_bytes()),
        scope,
        reach: Arc::new(Reach {
            prefix: Some(prefix),
            bucket: None,
        }),
    };
    service.add_credential(&name, &link, context).await?;
    Ok(IssuedHook {
        name: name.to_string(),
        path: format!("/link/{secret}{}", description::PATH),
    })
}

async fn revoke_link(service: &Service, params: OfName, context: &CallContext) -> Outcome<Named> {
    revoke::<Link>(service, &params.name, context).await
}

/// Lists the links by name, with their use on this board.
pub(super) fn list(service: &Service) -> Vec<LinkView> {
    let rows = service.settings().list::<Link>().into_iter().map(|link| {
        let (uses, last_used_ago_s) = service.scripts().usage(&link.digest);
        LinkView {
            last_used_ago_s,
            name: link.name.to_string(),
            prefix: link.prefix().to_owned(),
            scope: link.scope.to_string(),
            uses,
        }
    });
    rows.collect()
}
