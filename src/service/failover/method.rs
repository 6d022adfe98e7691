//! `get_failover`, `set_failover`, and the action `carry_on` of `check_data`.

use std::net::Ipv4Addr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Service;
use crate::method::Method;
use roundel_base::access::Access;
use roundel_base::call::{Call, CallError, Reply};
use roundel_base::id::Id;
use roundel_base::pair::PairState;

use super::setting::{Automatic, Certificate, Chosen, LocalCertificate, NoFailover, ring_host};
use super::{Failover, LOCAL_NAME};
use crate::context::CallContext;
use crate::method::result::texts;
use crate::method::{Outcome, Part};
use crate::setting::Setting;
use crate::{methods, params};

/// The owner waits this often, and this long each time, for the mandate to be stored.
const POLLS: (u32, Duration) = (80, Duration::from_millis(50));

methods! {
    /// Reports the ring's address, and whether one board of two serves the files alone.
    get_failover: Read, Ring, Reads, Plain;
    /// Sets the ring's address, or switches failover on or off.
    set_failover: Admin, Ring, Changes, Plain;
}

params! {
    struct Change {
        /// false keeps one board of two from listing files alone
        on: Option<bool>,
        /// an IPv4 address, a host name, "auto" or "none"
        address: Option<String>,
        /// whether roundel.local has the ring's certificate
        local: Option<bool>,
    }
}

/// The ring's address, and the state of a ring of two.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FailoverView {
    pub address: Option<String>,
    pub fingerprint: Option<String>,
    pub incomplete: Option<Incomplete>,
    pub local: bool,
    pub name: Option<String>,
    pub on: bool,
    pub source: String,
    pub state: String,
    pub synced_ms: Option<u64>,
}

/// The files that this board does not have whole.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Incomplete {
    pub count: u64,
    pub files: Vec<String>,
}

async fn get_failover(
    failover: Failover<'_>,
    (): (),
    context: &CallContext,
) -> Outcome<FailoverView> {
    let may_use_files = failover.service.may_use_files(context.caller);
    Ok(failover.describe(may_use_files).await)
}

async fn set_failover(
    failover: Failover<'_>,
    params: Change,
    _: &CallContext,
) -> Outcome<FailoverView> {
    match params.address.as_deref() {
        None => {}
        Some("auto") => {
            // Programs have the current address, so a card keeps it for as long as it can.
            let current = failover.networks().and(failover.ring_address());
            let address =
                current.or(Automatic::get(&failover.state.program(), "").map(|it| it.address));
            failover
                .store(address.map(|it| Automatic::new(it, None)))
                .await?;
            failover.store::<Chosen>(None).await?;
        }
        Some("none") => failover.store(Some(Chosen { host: None })).await?,
        Some(text) => {
            let host = Some(failover.check_host(text).await?);
            failover.store(Some(Chosen { host })).await?;
        }
    }
    if let Some(is_on) = params.on {
        failover.store((!is_on).then_some(NoFailover {})).await?;
    }
    if let Some(is_local) = params.local {
        failover
            .store(is_local.then_some(LocalCertificate {}))
            .await?;
    }
    Ok(failover.describe(true).await)
}

impl<'a> Part<'a> for Failover<'a> {
    fn of(service: &'a Service, _: &'static Method) -> Self {
        service.failover()
    }
}

impl Failover<'_> {
    /// Gives the waiting board the mandate, and returns once it serves.
    pub(crate) async fn carry_on(&self) -> Result<Reply, CallError> {
        self.service.board.call(Call::CarryOn).await?;
        for _ in 0..POLLS.0 {
            if let PairState::Mandated(_) = self.service.objects().pair_state().await {
                return Ok(Reply::Done);
            }
            self.service.sleep(POLLS.1).await;
        }
        Err(CallError::unavailable(
            "the board could not store the decision yet; see `roundel status`",
        ))
    }

    async fn check_host(&self, text: &str) -> Result<String, CallError> {
        let host = text.trim().trim_end_matches('.').to_ascii_lowercase();
        let overview = self.service.overview().await?;
        let mut own = overview.members.iter().filter_map(|it| it.endpoint);
        let is_label = |it: &str| {
            let is_legal = |it: u8| it.is_ascii_alphanumeric() || it == b'-';
            (1..=63).contains(&it.len()) && it.bytes().all(is_legal) && !it.starts_with('-')
        };
        let is_valid = match host.parse::<Ipv4Addr>() {
            Ok(it) => {
                // Only a card takes the address itself. Elsewhere it may be that of a proxy.
                // Without a router there is no network to compare it with.
                let is_near = self.networks().is_none_or(|all| {
                    all.is_empty() || all.iter().any(|network| network.contains(it.into()))
                });
                let is_special = it.is_loopback() || it.is_link_local();
                matches!(it.octets(), [1..224, _, _, 1..=254]) && !is_special && is_near
            }
            Err(_) => {
                let last = host.rsplit_once('.').unwrap_or_default().1;
                let is_name = last.starts_with(|it: char| it.is_ascii_alphabetic());
                is_name && host.len() <= 253 && host.split('.').all(is_label)
            }
        };
        let reason = if !is_valid {
            "the ring's address is not valid; give auto, none, a free IPv4 address of your \
             router's network, or a full host name, without http:// and a port"
        } else if own.any(|it| it.ip().to_string() == host) {
            "that is the address of one board; choose one that no device has, and that your router \
             does not hand out"
        } else if matches!(
            self.service.keys().access,
            Access::Provisional | Access::Closed
        ) {
            "confirm the ring first, with `roundel key confirm`: until then anybody could send its \
             clients elsewhere"
        } else {
            return Ok(host);
        };
        Err(CallError::Invalid(reason.into()))
    }

    async fn describe(&self, names_files: bool) -> FailoverView {
        let (state, synced_ms) = match self.service.objects().pair_state().await {
            PairState::Ordinary => ("ordinary", None),
            PairState::Deciding => ("deciding", None),
            PairState::Comparing => ("comparing", None),
            PairState::Mandated(_) => ("alone", None),
            PairState::Waiting { synced_ms } => ("waiting", synced_ms),
        };
        let (program, port) = (self.state.program(), self.service.env().endpoint.port());
        // The certificate of an earlier address is about to be replaced.
        let host = ring_host(&program);
        let certified = Certificate::get(&program, "")
            .filter(|certificate| host.is_none() || certificate.host == host)
            .and_then(|certificate| certificate.certified());
        let source = match self.script_report() {
            _ if Chosen::get(&program, "").is_some() => "owner",
            _ if host.is_some() => "router",
            Some(_) => "pending",
            None => "manual",
        };
        let incomplete = self.service.objects().poll_incomplete().await;
        FailoverView {
            address: host.map(|it| format!("{it}:{port}")),
            fingerprint: certified.and_then(|it| Some(Id::of(it.cert.first()?).to_string())),
            incomplete: incomplete.map(|it| Incomplete {
                count: it.count,
                files: if names_files {
                    texts(it.names)
                } else {
                    Vec::new()
                },
            }),
            local: LocalCertificate::get(&program, "").is_some(),
            name: self
                .state
                .has_mdns()
                .then(|| format!("{LOCAL_NAME}:{port}")),
            on: NoFailover::get(&program, "").is_none(),
            source: source.into(),
            state: state.into(),
            synced_ms,
        }
    }
}
