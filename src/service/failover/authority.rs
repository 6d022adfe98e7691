//! The ring's certificate authority: `get_authority` and `drop_old_certificates`.
//!
//! Each board starts with an authority of its own. The first board that needs one for the ring
//! shares its own, so a browser that has accepted that board's certificate sees no change. If two
//! boards do that at once, the older definition counts. It is replaced once it is exposed.
//!
//! Clients of 583784b may have stored a self-signed certificate, and accept no other. A board that
//! has one goes on presenting it, and it is handed out together with the authority.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::method::Method;
use roundel_base::program::Program;
use roundel_wire::jsonrpc::Code;

use crate::certificate::{Authority, is_local};
use crate::context::CallContext;
use crate::method::{Outcome, Part};
use crate::setting::{Setting, Table};
use crate::{Failure, Service, Topic, methods, online_others, params};

/// The time in which the other boards learn of a new authority, or tell of an older one.
const SPREAD_TIME: Duration = Duration::from_secs(1);
/// The boards that are asked for their old certificates.
const BOARDS_MAX: usize = 64;

impl Setting for Authority {
    const TABLE: Table = Table::AUTHORITIES;
}

/// Returns the ring's authority, if it has one.
pub(crate) fn current(program: &Program) -> Option<Authority> {
    all(program).min_by_key(|it| Authority::version(program, &it.id))
}

fn all(program: &Program) -> impl Iterator<Item = Authority> {
    program
        .definitions()
        .filter_map(|it| Authority::read(it.0, it.1))
}

/// The authority of a service's ring.
pub(crate) struct RingAuthority<'a>(pub(crate) &'a Service);

impl RingAuthority<'_> {
    /// Returns the authority. It is created if there is none, or if others may have its key.
    pub(crate) async fn ensure(&self) -> Result<Authority, Failure> {
        let (service, state) = (self.0, self.0.failover_state());
        service.check_confirmed()?;
        let reason = "this board cannot create a certificate authority now; try again";
        let unavailable = || Failure::new(Code::Unavailable, reason);
        let system = state.system().ok_or_else(unavailable)?;
        let _only_writer = state.authority_lock.lock().await;
        let keeps = match state.authority() {
            Some(it) if !self.is_exposed::<Authority>(&it.id).await => return Ok(it),
            Some(_) => Vec::new(),
            None => {
                let members = service.overview().await?.members;
                Vec::from_iter(members.iter().take(BOARDS_MAX).map(|it| it.id.short()))
            }
        };
        let mut authority = system.share_authority().ok_or_else(unavailable)?;
        authority.keeps = keeps;
        self.store(&authority).await?;
        Ok(authority)
    }

    /// Returns whether a revoked board, or whoever has a leaked cluster key, may have a setting.
    pub(crate) async fn is_exposed<T: Setting>(&self, name: &str) -> bool {
        self.0.secrets().exposure().await.has_setting::<T>(name)
    }

    /// Stores an authority in place of all others.
    async fn store(&self, authority: &Authority) -> Result<(), Failure> {
        let (settings, program) = (self.0.settings(), self.0.env().program.borrow().clone());
        let others = all(&program).filter(|it| it.id != authority.id);
        let removals = others.filter_map(|it| settings.removal::<Authority>(&it.id));
        let changes = Vec::from_iter(removals.chain(settings.change(&authority.id, authority)));
        Ok(settings.apply(changes).await?)
    }

    /// Returns the self-signed certificates that the online boards still present.
    async fn old_certificates(&self, authority: &Authority) -> Result<Vec<Vec<u8>>, Failure> {
        let (service, overview) = (self.0, self.0.overview().await?);
        let others = online_others(&overview).filter(|it| authority.keeps(&it.id));
        let request = || Topic::Certificate.request(&[]).into();
        let calls = Vec::from_iter(others.map(|it| service.board.relay(it.id, request())));
        let replies = join_all(calls).await.into_iter();
        let answers = replies.filter_map(|answer| serde_json::from_slice(&answer?).ok());
        let own = self.old_certificate();
        let own = own.filter(|_| authority.keeps(&overview.id));
        Ok(own.into_iter().chain(answers).collect())
    }

    fn old_certificate(&self) -> Option<Vec<u8>> {
        self.0.failover_state().system()?.old_certificate()
    }

    /// Answers a relayed request, if it is one of this module.
    pub(crate) fn answer(&self, request: &[u8]) -> Option<Bytes> {
        Topic::Certificate.payload(request)?;
        let answer = serde_json::to_vec(&self.old_certificate());
        answer.ok().map(Bytes::from)
    }
}

impl<'a> Part<'a> for RingAuthority<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        RingAuthority(service)
    }
}

methods! {
    /// Returns the ring's certificate authority, with which clients verify every board.
    get_authority: Admin, Ring, Reads, Plain;
    /// Ends the self-signed certificates that updated boards have kept.
    drop_old_certificates: Admin, Ring, Changes, Plain;
}

params! {
    struct ForHost {
        /// the address or name at which a client will reach this board
        host: Option<String>,
    }
}

/// The result of `get_authority`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AuthorityView {
    pub id: String,
    /// The number of self-signed certificates in `pem`.
    pub old: usize,
    pub pem: String,
}

/// The result of `drop_old_certificates`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Dropped {
    pub dropped: bool,
}

async fn get_authority(
    ring: RingAuthority<'_>,
    params: ForHost,
    _: &CallContext,
) -> Outcome<AuthorityView> {
    let (service, state) = (ring.0, ring.0.failover_state());
    let host = params.host.map(|it| it.to_ascii_lowercase());
    let before = state.authority().map(|it| it.id);
    let mut authority = ring.ensure().await?;
    if before.as_ref() != Some(&authority.id) {
        service.sleep(SPREAD_TIME).await;
        authority = state.authority().unwrap_or(authority);
    }
    let mut others = ring.old_certificates(&authority).await?;
    let old_count = others.len();
    others.extend(state.certificate_outside(&authority));
    let imported = service.imported_certificate();
    let is_imported = host.as_ref().and_then(|it| imported.for_host(it)).is_some();
    if let Some(host) = host.filter(|it| !is_imported && !state.is_ring_address(it)) {
        let own = state
            .system()
            .and_then(|it| it.certificate_for(&host, &authority));
        others.extend(own.filter(|it| !is_local(&host) && !others.contains(it)));
    }
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    let encode = |der| pem::encode_config(&pem::Pem::new("CERTIFICATE", der), config);
    let pem = authority.certificate + &String::from_iter(others.into_iter().map(encode));
    Ok(AuthorityView {
        id: authority.id,
        old: old_count,
        pem,
    })
}

async fn drop_old_certificates(
    ring: RingAuthority<'_>,
    (): (),
    _: &CallContext,
) -> Outcome<Dropped> {
    let mut authority = ring.ensure().await?;
    authority.keeps.clear();
    ring.store(&authority).await?;
    Ok(Dropped { dropped: true })
}
